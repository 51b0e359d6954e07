//! Releases up to 0.1.4 made segments of the log their value tables. Those stay readable.

use esker::env::Env;
use esker::layers::random::Random;
use esker::testing::SimEnv;
use esker::tools::{Backups, InspectOptions, RepairOptions};
use esker::{Db, Readable};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// `tests/golden/README.md` says what it holds.
const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/golden/adopted-v5");

/// Its files that have two names: as a segment, and as a table.
const ADOPTED: [(&str, &str); 2] = [("000005.wal", "000009.sst"), ("000008.wal", "000012.sst")];

const SECRET: &[u8] = b"a short value that must leave the disk";

fn in_store(name: &str) -> std::path::PathBuf {
    Path::new("store").join(name)
}

fn golden() -> SimEnv {
    let env = SimEnv::new();
    env.create_dir_all("store".as_ref()).unwrap();
    for file in std::fs::read_dir(GOLDEN).unwrap().map(Result::unwrap) {
        env.write_file(Path::new("store").join(file.file_name()), &std::fs::read(file.path()).unwrap())
            .unwrap();
    }
    for (segment, table) in ADOPTED {
        env.remove_file(&in_store(table)).unwrap();
        env.hard_link(&in_store(segment), &in_store(table)).unwrap();
    }
    env
}

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).open("store").unwrap()
}

fn content() -> BTreeMap<Vec<u8>, Vec<u8>> {
    let long =
        (0..70u8).map(|key| (vec![key], [Random::new(key.into()).bytes(500), vec![key; 9000]].concat()));
    long.chain([(b"secret".to_vec(), SECRET.to_vec())]).collect()
}

fn assert_has(db: &Db, content: BTreeMap<Vec<u8>, Vec<u8>>) {
    let pairs = db.range(..).map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap());
    assert!(pairs.eq(content));
    assert!(db.verify().unwrap().is_intact());
}

/// The store without its old log.
fn flushed() -> SimEnv {
    let env = golden();
    let db = open(&env);
    db.pause_compaction().unwrap();
    db.flush().and_then(|()| db.keyspace("other")?.flush()).and_then(|()| db.close()).unwrap();
    assert!(env.read_file(in_store(ADOPTED[1].0)).is_err());
    env
}

fn repair(env: &SimEnv) -> esker::tools::RepairReport {
    esker::tools::repair("store", RepairOptions::new().env(Arc::new(env.clone()))).unwrap()
}

#[test]
fn a_reader_a_writer_and_their_copies_have_all_values() {
    let env = golden();
    let builder = || Db::builder().env(Arc::new(env.clone()));
    assert_has(&builder().read_only(true).open("store").unwrap(), content());
    let db = open(&env);
    db.checkpoint("checkpoint").and_then(|()| db.backup("backups")).unwrap();
    Backups::open_in(Arc::new(env.clone()), "backups").unwrap().restore(None, "restored").unwrap();
    assert_has(&db, content());
    for copy in ["checkpoint", "restored"] {
        assert_has(&builder().open(copy).unwrap(), content());
    }
}

#[test]
fn compaction_removes_a_short_value_from_an_adopted_segment() {
    let env = flushed();
    let tables_with_secret = || {
        let tables = env.files().into_iter().filter(|(path, _)| path.ends_with(".sst"));
        let read = tables.map(|(path, _)| env.read_file(path).unwrap());
        Vec::from_iter(read.filter(|bytes| memchr::memmem::find(bytes, SECRET).is_some()))
    };
    let (db, mut content) = (open(&env), content());
    assert!(tables_with_secret().iter().any(|bytes| bytes.starts_with(b"ESKERLOG")));
    db.delete("secret").and_then(|()| db.compact("secret"..="secret")).unwrap();
    assert!(tables_with_secret().is_empty());
    content.remove(&b"secret"[..]);
    assert_has(&db, content);
}

#[test]
fn recovery_does_not_cut_a_segment_that_is_also_a_table() {
    const HEADER_AND_LINK: u64 = 64 + 24;
    let env = golden();
    let tables = || ADOPTED.map(|(_, table)| env.read_file(in_store(table)).unwrap());
    let before = tables();
    // Without the records of the last segment, nothing proves that the one before was synced.
    env.truncate(&in_store("000011.wal"), HEADER_AND_LINK).unwrap();
    let db = open(&env);
    assert!(tables() == before);
    assert!(db.verify().unwrap().is_intact() && db.len().unwrap() > 60);
}

#[test]
fn a_repair_finds_the_values_without_the_index() {
    let env = flushed();
    let [cut, flipped] = ADOPTED.map(|(_, table)| in_store(table));
    env.truncate(&cut, env.file_len(&cut).unwrap() - 200).unwrap();
    env.flip(&flipped, env.file_len(&flipped).unwrap() - 300, 1).unwrap();
    assert_eq!(repair(&env).damaged_tables.len(), 2);
    assert_has(&open(&env), content());
}

#[test]
fn a_repair_finds_the_values_without_the_manifest() {
    let env = flushed();
    for (path, _) in
        env.files().iter().filter(|(path, _)| path.contains("MANIFEST") || path.ends_with(".mirror"))
    {
        env.remove_file(path.as_ref()).unwrap();
    }
    assert!(repair(&env).damaged_tables.is_empty());
    assert_has(&open(&env), content());
}

#[test]
fn inspection_shows_an_adopted_segment_as_a_table() {
    let inspect = |name: &str| {
        let (path, mut text) = (Path::new(GOLDEN).join(name), String::new());
        esker::tools::inspect(&path, InspectOptions::new(), &mut |said| text += &said.to_string()).unwrap();
        text
    };
    let (segment, table) = ADOPTED[0];
    assert!(inspect(table).contains("of the log; its index begins at"));
    assert!(inspect(segment).contains("batch of 1"));
}
