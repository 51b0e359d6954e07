//! RocksDB, whose keyspaces are column families.

use super::{Pair, Subject};
use crate::peer::Result;
use esker::memory::Pool;
use rocksdb::{ColumnFamily, DB, DEFAULT_COLUMN_FAMILY_NAME, Options, WriteBatch, WriteOptions};
use std::path::Path;

struct Rocks {
    db: DB,
    names: Vec<String>,
}

pub(super) fn open(dir: &Path, _: Option<&Pool>) -> Result<Box<dyn Subject>> {
    let (mut options, names) = (Options::default(), vec![DEFAULT_COLUMN_FAMILY_NAME.to_owned()]);
    options.create_if_missing(true);
    Ok(Box::new(Rocks { db: DB::open_cf(&options, dir, &names)?, names }))
}

impl Rocks {
    fn family(&self, keyspace: usize) -> Result<&ColumnFamily> {
        Ok(self.db.cf_handle(&self.names[keyspace]).ok_or("the column family is gone")?)
    }
}

impl Subject for Rocks {
    fn create(&mut self, name: &str) -> Result<()> {
        self.names.push(name.to_owned());
        Ok(self.db.create_cf(name, &Options::default())?)
    }

    fn drop_last(&mut self, name: &str) -> Result<()> {
        self.names.pop();
        Ok(self.db.drop_cf(name)?)
    }

    fn put(&self, keyspace: usize, (key, value): &Pair) -> Result<()> {
        Ok(self.db.put_cf(self.family(keyspace)?, key, value)?)
    }

    fn write_durably(&self, pairs: &[Pair]) -> Result<()> {
        let (mut batch, mut options) = (WriteBatch::default(), WriteOptions::default());
        pairs.iter().for_each(|(key, value)| batch.put(key, value));
        options.set_sync(true);
        Ok(self.db.write_opt(batch, &options)?)
    }

    fn get(&self, keyspace: usize, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.db.get_cf(self.family(keyspace)?, key)?)
    }
}
