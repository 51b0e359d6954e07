//! A keyspace that is filled with long values writes them once: its flushes adopt the log's segments as value
//! tables.

use esker::changes::ChangeKind;
use esker::env::Env;
use esker::layers::random::Random;
use esker::options::{ByLevel, Compression};
use esker::testing::{CrashMode, SimEnv};
use esker::tools::{InspectOptions, RepairOptions};
use esker::{Db, Durability, KeyspaceOptions, Readable, Writable, WriteBatch};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const LEN: usize = 10_000;

/// About twelve memtables.
const KEYS: u32 = 360;

struct Store {
    env: SimEnv,
    db: Db,
    content: BTreeMap<Vec<u8>, Vec<u8>>,
    random: Random,
}

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).memory_budget(2 << 20).open("store").unwrap()
}

impl Store {
    fn new() -> Store {
        let env = SimEnv::new();
        let db = open(&env);
        db.pause_compaction().unwrap();
        Store { db, env, content: BTreeMap::new(), random: Random::new(1) }
    }

    fn filled() -> Store {
        let mut store = Store::new();
        (0..KEYS).for_each(|number| store.put(number * 151 % KEYS));
        store.db.flush().unwrap();
        store
    }

    /// Half of a value compresses.
    fn value(&mut self) -> Vec<u8> {
        [self.random.bytes(LEN / 2), vec![0; LEN / 2]].concat()
    }

    fn put(&mut self, number: u32) {
        let value = self.value();
        self.db.put(number.to_be_bytes(), &value).unwrap();
        self.content.insert(number.to_be_bytes().into(), value);
        self.work();
    }

    fn work(&self) {
        while self.db.step_background().unwrap() {}
    }

    /// The paths and the bytes of the tables that were segments.
    fn adopted(&self) -> Vec<(String, Vec<u8>)> {
        let tables =
            self.env.files().into_iter().filter(|(path, _)| path.ends_with(".sst") && !path.contains("lost"));
        let read = tables.map(|(path, _)| (self.env.read_file(&path).unwrap(), path));
        read.filter(|(bytes, _)| bytes.starts_with(b"ESKERLOG")).map(|(bytes, path)| (path, bytes)).collect()
    }

    fn is_in_a_table(&self, text: &[u8]) -> bool {
        let mut tables = self.env.files().into_iter().filter(|(path, _)| path.ends_with(".sst"));
        tables.any(|(path, _)| {
            self.env.read_file(&path).unwrap().windows(text.len()).any(|bytes| bytes == text)
        })
    }

    fn assert_whole(&self) {
        let pairs =
            self.db.range(..).map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap());
        assert!(pairs.eq(self.content.clone()));
        assert!(self.db.verify().unwrap().is_intact());
    }

    fn repair(&mut self) -> esker::tools::RepairReport {
        let report =
            esker::tools::repair("store", RepairOptions::new().env(Arc::new(self.env.clone()))).unwrap();
        self.db = open(&self.env);
        report
    }
}

#[test]
fn long_values_are_written_once() {
    let mut store = Store::filled();
    let (stats, user_bytes) = (store.db.stats(), u64::from(KEYS) * LEN as u64);
    // Only the first memtable is logged whole and copied.
    assert!(stats.wal_bytes + stats.flush_bytes < user_bytes * 65 / 100, "{stats}");
    assert_eq!(stats.keyspaces[0].dead_value_bytes, 0);
    store.assert_whole();
    store.db.clone().close().unwrap();
    store.db = open(&store.env);
    store.assert_whole();
}

#[test]
fn batches_and_expiries_are_adopted_and_a_feed_sees_them_whole() {
    let mut store = Store::new();
    let mut feed = store.db.changes(1).unwrap();
    for number in (0..KEYS).step_by(3) {
        let (mut batch, values) = (WriteBatch::new(), [store.value(), store.value(), b"short".to_vec()]);
        let keys = [number, number + 1, number + 2].map(u32::to_be_bytes);
        batch.put(keys[0], &values[0]);
        batch.keyspace(&store.db).put_expiring(keys[1], &values[1], Duration::from_secs(1000)).unwrap();
        batch.put(keys[2], &values[2]);
        store.db.write(batch, Durability::Buffered).unwrap();
        store.content.extend(keys.map(Vec::from).into_iter().zip(values));
        store.work();
    }
    assert!(store.adopted().len() > 4);
    store.assert_whole();
    let mut fed = BTreeMap::new();
    for change in std::iter::from_fn(|| feed.try_next().unwrap()).flat_map(|batch| batch.changes) {
        let (ChangeKind::Put { key, value, .. } | ChangeKind::PutExpiring { key, value, .. }) = change.kind
        else {
            panic!("{change:?}")
        };
        fed.insert(key.to_vec(), value.to_vec());
    }
    assert!(fed == store.content);
}

#[test]
fn compaction_removes_a_short_value_from_an_adopted_segment() {
    let (mut store, secret) = (Store::new(), Random::new(9).bytes(32));
    (0..KEYS / 2).for_each(|number| store.put(number));
    store.db.put("secret", &secret).unwrap();
    (KEYS / 2..KEYS).for_each(|number| store.put(number));
    let before = store.adopted();
    assert!(before.iter().any(|(_, bytes)| bytes.windows(32).any(|bytes| bytes == secret)));
    store.db.delete("secret").unwrap();
    store.db.compact("secret"..="secret").unwrap();
    assert!(!store.is_in_a_table(&secret));
    store.assert_whole();
}

#[test]
fn a_segment_with_the_writes_of_another_keyspace_is_not_adopted() {
    let (mut store, secret) = (Store::new(), Random::new(9).bytes(32));
    let other = store.db.keyspace_or_create("other", Default::default()).unwrap();
    (0..KEYS / 2).for_each(|number| store.put(number));
    other.put("secret", &secret).unwrap();
    (KEYS / 2..KEYS).for_each(|number| store.put(number));
    assert!(store.adopted().len() > 6 && !store.is_in_a_table(&secret));
    store.assert_whole();
}

#[test]
fn a_segment_of_overwritten_values_is_not_adopted() {
    let mut store = Store::new();
    (0..KEYS).for_each(|number| store.put(number % 10));
    assert!(store.adopted().is_empty());
    store.assert_whole();
}

#[test]
fn shorter_values_are_not_adopted() {
    let store = Store::new();
    (0..KEYS).for_each(|number| store.db.put(number.to_be_bytes(), [7; 8000]).unwrap());
    store.db.flush().unwrap();
    assert!(store.adopted().is_empty());
}

#[test]
fn values_that_were_packed_before_a_change_of_compression_get_the_new_one() {
    let compression = |codec| KeyspaceOptions::new().compression(ByLevel::all(codec));
    let mut store = Store::new();
    store.db.set_options(compression(Compression::None)).unwrap();
    // The last of three memtables is nearly full.
    (0..87).for_each(|number| store.put(number));
    store.db.set_options(compression(Compression::Lz4)).unwrap();
    store.db.compact(..).unwrap();
    let bytes = store.db.approximate_size(..).unwrap();
    assert!(bytes < 87 * LEN as u64 * 55 / 100, "{bytes}");
    store.assert_whole();
}

#[test]
fn recovery_does_not_cut_a_segment_that_is_also_a_table() {
    for mode in [CrashMode::LoseAll, CrashMode::KeepAll] {
        let mut store = Store::new();
        // Its write keeps all later segments in the log.
        let other = store.db.keyspace_or_create("other", Default::default()).unwrap();
        other.put("old", "").unwrap();
        (0..KEYS / 3).for_each(|number| store.put(number));
        store.db.sync().unwrap();
        let adopted = store.adopted();
        assert!(!adopted.is_empty());
        store.env = store.env.power_loss(mode);
        // Without the records of the last segment, nothing proves that the one before was synced.
        let (last, _) = store.env.files().into_iter().rfind(|(path, _)| path.ends_with(".wal")).unwrap();
        let (header_and_link, flushed) = (64 + 24, store.content.len() / 2);
        store.env.truncate(last.as_ref(), header_and_link).unwrap();
        store.db = open(&store.env);
        assert!(store.adopted() == adopted);
        assert!(store.db.verify().unwrap().is_intact() && store.db.len().unwrap() > flushed as u64);
    }
}

#[test]
fn a_repair_finds_the_values_without_the_index_or_the_manifest() {
    let mut store = Store::filled();
    store.db.clone().close().unwrap();
    let [(cut, whole), (flipped, bytes), ..] = &store.adopted()[..] else {
        panic!("two segments are adopted")
    };
    store.env.truncate(cut.as_ref(), whole.len() as u64 - 200).unwrap();
    store.env.flip(flipped, bytes.len() as u64 - 300, 1).unwrap();
    assert_eq!(store.repair().damaged_tables.len(), 2);
    store.assert_whole();

    store.db.clone().close().unwrap();
    for (path, _) in
        store.env.files().iter().filter(|(path, _)| path.contains("MANIFEST") || path.ends_with(".mirror"))
    {
        store.env.remove_file(path.as_ref()).unwrap();
    }
    assert!(store.repair().damaged_tables.is_empty() && store.adopted().len() > 6);
    store.assert_whole();
}

#[test]
fn inspection_shows_an_adopted_segment_as_a_table() {
    let (store, dir) = (Store::filled(), tempfile::tempdir().unwrap());
    let inspect = |name: &str| {
        let (path, mut text) = (dir.path().join(name), String::new());
        std::fs::write(&path, &store.adopted()[0].1).unwrap();
        esker::tools::inspect(&path, InspectOptions::new(), &mut |said| text += &said.to_string()).unwrap();
        text
    };
    assert!(inspect("000099.sst").contains("of the log; its index begins at"));
    assert!(inspect("000099.wal").contains("batch of 1"));
}
