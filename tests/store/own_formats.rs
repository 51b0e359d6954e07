//! A program's table formats with the names and numbers that were free before 0.1.2.

use esker::options::ByLevel;
use esker::testing::SimEnv;
use esker::{Db, Error, KeyspaceOptions};
use esker_format_plain::PlainFormat;
use esker_table::{
    BlockSource, Capabilities, FormatId, Result, TableFormat, TableReader, TableWriter, WriteOptions,
};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Has the layout of `plain`, which `dict` cannot read, and counts its tables.
#[derive(Debug)]
struct Own {
    name: &'static str,
    id: u32,
    can_write: bool,
    tables: AtomicU32,
}

impl TableFormat for Own {
    fn id(&self) -> FormatId {
        FormatId(self.id)
    }

    fn name(&self) -> &'static str {
        self.name
    }

    fn capabilities(&self) -> Capabilities {
        PlainFormat::new().capabilities().with_write(self.can_write)
    }

    fn writer<'a>(
        &self,
        out: Box<dyn Write + Send + 'a>,
        options: &WriteOptions,
    ) -> Result<Box<dyn TableWriter + 'a>> {
        self.tables.fetch_add(1, Relaxed);
        PlainFormat::new().writer(out, options)
    }

    fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>> {
        PlainFormat::new().open(source)
    }
}

fn own(name: &'static str, id: u32, can_write: bool) -> Arc<Own> {
    Arc::new(Own { name, id, can_write, tables: AtomicU32::new(0) })
}

fn open(env: &SimEnv, format: &Arc<Own>) -> esker::Result<Db> {
    Db::builder().env(Arc::new(env.clone())).table_format(format.clone()).open("store")
}

#[test]
fn a_format_writes_exactly_the_keyspaces_that_choose_it() {
    for name in ["dict", "leveldb", "rocksdb", "mine"] {
        for id in [3, 4, 5, 77_000] {
            let (env, format) = (SimEnv::new(), own(name, id, true));
            let options = KeyspaceOptions::new().format(ByLevel::all(name.to_owned()));
            let db = open(&env, &format).unwrap();
            db.create_keyspace("chosen", options).unwrap().put("k", [1; 9000]).unwrap();
            db.put("k", [2; 9000]).and(db.flush()).and(db.close()).unwrap();
            assert_eq!(format.tables.load(Relaxed), 1, "{format:?}");
            let db = open(&env, &format).unwrap();
            assert_eq!(db.keyspace("chosen").unwrap().get("k").unwrap().unwrap(), [1; 9000]);
            assert_eq!(db.get("k").unwrap().unwrap(), [2; 9000]);
        }
    }
}

#[test]
fn a_dict_that_only_reads_leaves_the_built_in_tables_readable() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
    db.put("old", [1; 9000]).and(db.flush()).and(db.close()).unwrap();
    assert!(matches!(open(&env, &own("mine", 5, true)), Err(Error::Invalid { option: "table_format", .. })));
    let db = open(&env, &own("dict", 77_000, false)).unwrap();
    db.create_keyspace("other", KeyspaceOptions::new()).unwrap();
    db.put("new", "").and(db.compact_all()).unwrap();
    assert_eq!(db.get("old").unwrap().unwrap(), [1; 9000]);
}
