//! Long values lie in value tables. Compactions do not copy them, their space comes back, and every feature
//! sees them whole.

use esker::env::Env;
use esker::hooks::{CompactionFilter, FilterDecision};
use esker::layers::random::Random;
use esker::operator::Append;
use esker::options::{ByLevel, CompactionStrategy, Compression};
use esker::testing::SimEnv;
use esker::tools::{Backups, RepairOptions};
use esker::{Db, Error, KeyspaceOptions, ReadOptions, Readable};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const LEN: usize = 10_000;
const KEYS: u32 = 400;
const LIVE: u64 = LEN as u64 * KEYS as u64;

type Content = BTreeMap<Vec<u8>, Vec<u8>>;

/// Tables so small that no value table counts as thin.
const LEVELED: CompactionStrategy =
    CompactionStrategy::Leveled { l0_trigger: 2, ratio: 4, table_bytes: 4 << 10 };

struct Store {
    env: SimEnv,
    db: Db,
    content: Content,
    random: Random,
}

fn open(env: &SimEnv, path: &str, options: KeyspaceOptions) -> Db {
    let builder = Db::builder().env(Arc::new(env.clone())).memory_budget(2 << 20);
    builder.keyspace_options("default", options).open(path).unwrap()
}

fn content(db: &Db) -> Content {
    let pair = |pair: esker::Result<(esker::Slice, esker::Slice)>| {
        pair.map(|(k, v)| (k.to_vec(), v.to_vec())).unwrap()
    };
    let content: Content = db.range(..).map(pair).collect();
    assert!(db.range(..).rev().map(pair).eq(content.clone().into_iter().rev()));
    assert!(content.iter().all(|(key, value)| db.get(key).unwrap().as_deref() == Some(value)));
    content
}

impl Store {
    fn new(options: KeyspaceOptions) -> Store {
        let env = SimEnv::new();
        Store { db: open(&env, "store", options), env, content: Content::new(), random: Random::new(1) }
    }

    /// Has every key once, in an order that makes all flushed tables overlap.
    fn filled(options: KeyspaceOptions) -> Store {
        let mut store = Store::new(options);
        (0..KEYS).for_each(|i| store.put(i * 151 % KEYS));
        store.db.flush().unwrap();
        store.work();
        store
    }

    fn put(&mut self, number: u32) {
        let value = self.random.bytes(LEN);
        self.db.put(number.to_be_bytes(), &value).unwrap();
        self.content.insert(number.to_be_bytes().into(), value);
        self.work();
    }

    fn work(&self) {
        while self.db.step_background().unwrap() {}
    }

    fn rest(&self) {
        for _ in 0..60 {
            self.env.advance(Duration::from_secs(1));
            self.work();
        }
    }

    fn tables(&self) -> Vec<(String, u64)> {
        self.env
            .files()
            .into_iter()
            .filter(|(path, _)| path.ends_with(".sst") && !path.contains("lost"))
            .collect()
    }

    fn table_bytes(&self) -> u64 {
        self.tables().iter().map(|(_, len)| len).sum()
    }

    fn value_tables(&self) -> u64 {
        self.db.stats().keyspaces[0].value_tables
    }

    fn reopen(&mut self, options: KeyspaceOptions) {
        self.db.clone().close().unwrap();
        self.db = open(&self.env, "store", options);
    }

    /// Damages one value of the largest value table. Returns the table's path, and the key.
    fn damage(&mut self, options: KeyspaceOptions) -> (String, Vec<u8>) {
        let (path, len) = self.tables().into_iter().max_by_key(|(_, len)| *len).unwrap();
        self.db.clone().close().unwrap();
        self.env.flip(&path, len / 2, 1).unwrap();
        self.db = open(&self.env, "store", options);
        let is_damaged = |key: &&Vec<u8>| matches!(self.db.get(key), Err(Error::Corruption { path: at, .. }) if path.ends_with(at.to_str().unwrap()));
        let [key] = self.content.keys().filter(is_damaged).collect::<Vec<_>>()[..] else {
            panic!("one value is damaged")
        };
        (path, key.clone())
    }

    fn repair(&mut self) -> esker::tools::RepairReport {
        self.db.clone().close().unwrap();
        let report =
            esker::tools::repair("store", RepairOptions::new().env(Arc::new(self.env.clone()))).unwrap();
        self.db = open(&self.env, "store", KeyspaceOptions::new());
        assert!(self.db.verify().unwrap().is_intact());
        report
    }
}

fn leveled() -> KeyspaceOptions {
    KeyspaceOptions::new().compaction(LEVELED)
}

#[test]
fn compactions_copy_pointers_and_sizes_count_the_values() {
    let store = Store::filled(leveled());
    let stats = store.db.stats();
    assert!(stats.compactions > 3 && stats.compaction_bytes < LIVE / 20, "{stats}");
    let in_levels: u64 = stats.keyspaces[0].levels.iter().map(|level| level.bytes).sum();
    let half = store.db.approximate_size(..(KEYS / 2).to_be_bytes()).unwrap();
    for size in [store.table_bytes(), in_levels, store.db.approximate_size(..).unwrap()] {
        assert!((LIVE..LIVE * 11 / 10).contains(&size), "{size}");
    }
    assert!((LIVE / 3..LIVE * 2 / 3).contains(&half), "{half}");
    assert!(content(&store.db) == store.content);
}

#[test]
fn space_stays_within_its_bounds_while_written_and_at_rest() {
    for strategy in [LEVELED, CompactionStrategy::default(), CompactionStrategy::tiered()] {
        let mut store = Store::filled(KeyspaceOptions::new().compaction(strategy));
        for _ in 0..3 * KEYS {
            let number = store.random.index(KEYS as usize) as u32;
            store.put(number);
            let dead = store.db.stats().keyspaces[0].dead_value_bytes;
            assert!(dead * 4 <= (store.table_bytes() - dead) * 3, "{strategy}: {dead} dead bytes");
        }
        store.rest();
        let all: u64 = store.env.files().iter().map(|(_, len)| len).sum();
        assert!(all < LIVE * 125 / 100, "{strategy}: {all} bytes");
        let compactions = store.db.stats().compactions;
        store.rest();
        assert_eq!(store.db.stats().compactions, compactions, "{strategy}");
        assert!(content(&store.db) == store.content);
    }
}

#[test]
fn a_compacted_range_leaves_no_deleted_value_on_the_disk() {
    let mut store = Store::filled(leveled());
    // Every value table gets dead values.
    (0..KEYS).step_by(5).for_each(|number| store.put(number));
    let key = 7u32.to_be_bytes();
    let secret = store.content.remove(&key[..]).unwrap();
    let is_on_disk = |store: &Store| {
        let holds = |bytes: Vec<u8>| bytes.windows(32).any(|bytes| bytes == &secret[..32]);
        store.tables().iter().any(|(path, _)| holds(store.env.read_file(path).unwrap()))
    };
    assert!(is_on_disk(&store));
    store.db.delete(key).unwrap();
    let before = store.db.stats().compaction_bytes;
    store.db.compact(key..=key).unwrap();
    assert!(!is_on_disk(&store));
    assert!(store.db.stats().compaction_bytes - before < LIVE / 4, "only one value table is rewritten");
    assert!(content(&store.db) == store.content);
}

#[test]
fn readers_keep_the_value_tables_that_they_need() {
    let mut store = Store::filled(leveled());
    let (old, snapshot, range) = (store.content.clone(), store.db.snapshot(), store.db.range(..));
    (0..KEYS).for_each(|number| store.put(number));
    store.db.compact(..).unwrap();
    assert!(old.iter().all(|(key, value)| snapshot.get(key).unwrap().as_deref() == Some(value)));
    drop(snapshot);
    store.db.compact(..).unwrap();
    store.reopen(leveled());
    assert!(store.table_bytes() < LIVE * 11 / 10);
    assert!(range.map(|pair| pair.unwrap().1.to_vec()).eq(old.into_values()));
}

#[test]
fn a_trickle_of_long_values_makes_few_files() {
    let mut store = Store::new(KeyspaceOptions::new());
    for number in 0..60 {
        store.put(number * 37 % 60);
        store.db.put("always", "overlaps").and_then(|()| store.db.put("", "")).unwrap();
        store.db.flush().unwrap();
    }
    store.rest();
    assert!((1..4).contains(&store.value_tables()), "{}", store.db.stats());
}

#[test]
fn long_values_expire() {
    let (store, value) = (Store::new(leveled()), Random::new(2).bytes(LEN));
    store.db.put("lasting", &value).unwrap();
    (0..100u8).for_each(|i| store.db.put_expiring([i], &value, Duration::from_secs(10)).unwrap());
    store.db.compact(..).unwrap();
    assert!(content(&store.db).into_values().eq(vec![value; 101]));
    store.env.advance(Duration::from_secs(10));
    assert!(content(&store.db).len() == 1 && store.db.get([7]).unwrap().is_none());
    store.rest();
    assert!(content(&store.db).len() == 1 && store.table_bytes() < 2 * LEN as u64, "{}", store.db.stats());
}

#[test]
fn operands_apply_to_long_values() {
    let mut store = Store::filled(leveled().merge_operator(Arc::new(Append)));
    for (key, value) in store.content.iter_mut().step_by(3) {
        store.db.merge(key, "!").unwrap();
        value.push(b'!');
    }
    assert!(content(&store.db) == store.content);
    store.db.compact(..).unwrap();
    assert!(content(&store.db) == store.content);
    assert_eq!(store.db.stats().keyspaces[0].entries, u64::from(KEYS));
}

#[test]
fn short_operands_do_not_rewrite_long_values() {
    let mut store = Store::filled(leveled().merge_operator(Arc::new(Append)));
    store.rest();
    let written = |db: &Db| db.stats().flush_bytes + db.stats().compaction_bytes;
    let before = written(&store.db);
    for _ in 0..10 {
        for (key, value) in &mut store.content {
            store.db.merge(key, "!").unwrap();
            value.push(b'!');
        }
        store.db.flush().unwrap();
        store.work();
    }
    assert!(content(&store.db) == store.content);
    let written = written(&store.db) - before;
    assert!(written < LIVE / 4, "{written} bytes");
}

#[test]
fn compact_applies_short_operands_even_if_background_work_does_its_steps() {
    let mut store = Store::filled(leveled().merge_operator(Arc::new(Append)));
    store.db.compact(..).unwrap();
    for _ in 0..10 {
        for (key, value) in &mut store.content {
            store.db.merge(key, "!").unwrap();
            value.push(b'!');
        }
        store.db.flush().unwrap();
    }
    store.db.compact_with_progress(.., |_, _| while store.db.step_background().unwrap() {}).unwrap();
    assert_eq!(store.db.stats().keyspaces[0].entries, u64::from(KEYS));
    assert!(content(&store.db) == store.content);
}

#[test]
fn a_short_operand_that_shortens_a_long_value_frees_its_space() {
    struct Replace;
    impl esker::operator::MergeOperator for Replace {
        fn name(&self) -> &str {
            "replace"
        }

        fn merge(&self, _: &[u8], _: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
            Ok(operands[operands.len() - 1].to_vec())
        }
    }
    let mut store = Store::filled(leveled().merge_operator(Arc::new(Replace)));
    store.rest();
    for _ in 0..10 {
        for (key, value) in &mut store.content {
            store.db.merge(key, "!").unwrap();
            *value = b"!".to_vec();
        }
        store.db.flush().unwrap();
        store.work();
    }
    store.rest();
    assert!(content(&store.db) == store.content);
    let bytes: u64 = store.env.files().iter().map(|(_, len)| len).sum();
    assert!(bytes < LIVE / 4, "{bytes} bytes");
}

#[test]
fn keys_are_listed_counted_and_found_without_their_values() {
    let mut store = Store::filled(leveled());
    store.rest();
    // A read of this value would fail.
    let (_, damaged) = store.damage(leveled());
    let keys = || store.content.keys().cloned();
    assert!(store.db.keys().map(|key| key.unwrap().to_vec()).eq(keys()));
    assert!(store.db.keys().rev().map(|key| key.unwrap().to_vec()).eq(keys().rev()));
    assert_eq!(store.db.len().unwrap(), u64::from(KEYS));
    assert!(store.db.contains_key(&damaged).unwrap());
    assert!(store.db.snapshot().contains_key(&damaged).unwrap());
    assert!(store.db.range(..).any(|pair| pair.is_err()));
}

#[test]
fn a_filter_or_another_format_gets_the_values_back() {
    struct Odd;
    impl CompactionFilter for Odd {
        fn name(&self) -> &str {
            "odd"
        }

        fn filter(&self, _: &[u8], value: &[u8]) -> FilterDecision {
            if value[LEN - 1] % 2 == 1 { FilterDecision::Keep } else { FilterDecision::Remove }
        }
    }
    let format = |name: &str| KeyspaceOptions::new().format(ByLevel::all(name.to_owned()));
    for options in [KeyspaceOptions::new().filter(Arc::new(Odd)), format("leveldb"), format("rocksdb")] {
        let mut store = Store::filled(leveled());
        store.content.retain(|_, value| options.filter.is_none() || value[LEN - 1] % 2 == 1);
        store.db.set_options(options).and_then(|()| store.db.compact(..)).unwrap();
        assert_eq!(store.value_tables(), 0);
        assert!(content(&store.db) == store.content);
    }
}

#[test]
fn a_whole_compaction_applies_a_new_compression() {
    let store = Store::new(leveled().compression(ByLevel::all(Compression::None)));
    (0..100u8).for_each(|i| store.db.put([i], [i; LEN]).unwrap());
    store.db.flush().unwrap();
    store.db.set_options(KeyspaceOptions::new().compression(ByLevel::all(Compression::Lz4))).unwrap();
    store.db.compact(..).unwrap();
    assert!(store.value_tables() > 0 && store.table_bytes() < 10 * LEN as u64, "{}", store.db.stats());
}

#[test]
fn ingested_values_survive_copies_and_the_loss_of_the_manifest() {
    let mut store = Store::filled(leveled());
    let ingested: Content =
        (100..300u32).map(|i| (i.to_be_bytes().into(), store.random.bytes(LEN))).collect();
    store.db.ingest(|writer| ingested.iter().try_for_each(|(key, value)| writer.put(key, value))).unwrap();
    store.content.extend(ingested);
    store.db.checkpoint("checkpoint").unwrap();
    store
        .db
        .backup("backups")
        .and_then(|_| Backups::open_in(Arc::new(store.env.clone()), "backups")?.restore(None, "restored"))
        .unwrap();
    store.db.clone().close().unwrap();
    for (path, _) in store.env.files().iter().filter(|(path, _)| {
        path.contains("store/MANIFEST") || (path.contains("store/") && path.ends_with(".mirror"))
    }) {
        store.env.remove_file(path.as_ref()).unwrap();
    }
    let report = store.repair();
    assert!(report.damaged_tables.is_empty() && store.value_tables() > 0, "{report}");
    for db in [open(&store.env, "checkpoint", leveled()), open(&store.env, "restored", leveled()), store.db] {
        assert!(content(&db) == store.content);
        db.compact(..).unwrap();
        assert!(content(&db) == store.content && db.verify().unwrap().is_intact());
    }
}

#[test]
fn a_repair_loses_only_the_damaged_value() {
    let mut store = Store::filled(leveled());
    store.rest();
    let (path, key) = store.damage(leveled());
    assert_eq!(store.db.verify().unwrap().problems.len(), 1);
    let before = store.tables();
    let report = store.repair();
    let [table] = &report.damaged_tables[..] else { panic!("{report}") };
    assert!(
        path.ends_with(table.path.to_str().unwrap()) && Some(table.kept + 1) == table.entries,
        "{report}"
    );
    let new: u64 = store.tables().iter().filter(|table| !before.contains(table)).map(|(_, len)| len).sum();
    assert!(new < LIVE / 4, "the other values stay where they are");
    store.content.remove(&key);
    assert!(content(&store.db) == store.content);
}

#[test]
fn compactions_go_on_around_a_damaged_value_table_until_it_is_given_up() {
    let mut store = Store::filled(leveled());
    let (path, key) = store.damage(leveled().keep_unreadable(true));
    assert!(matches!(store.db.compact(..), Err(Error::Corruption { .. })));
    for number in (0..2 * KEYS).map(|i| i * 7 % KEYS).filter(|n| n % 4 != 0 && n.to_be_bytes()[..] != key) {
        store.put(number);
    }
    store.rest();
    let [table] = &store.db.unreadable_tables()[..] else { panic!("one table is damaged") };
    assert!(
        path.ends_with(&format!("{:06}.sst", table.number))
            && table.first_key <= key
            && key <= table.last_key
    );
    assert!(store.db.get(&key).is_err() && store.table_bytes() < LIVE * 13 / 10);
    let readable = store
        .db
        .with(ReadOptions::new().snapshot(&store.db.snapshot()).skip_damaged(true))
        .range(..)
        .map(|pair| pair.unwrap().0.to_vec());
    assert!(readable.eq(store.content.keys().filter(|other| **other != key).cloned()));
    store.db.give_up_unreadable(table.number);
    store.work();
    assert!(store.db.unreadable_tables().is_empty() && store.db.verify().unwrap().is_intact());
    store.content.remove(&key);
    assert!(content(&store.db) == store.content);
}

#[test]
fn a_value_table_that_cannot_be_opened_keeps_its_values_when_it_is_given_up() {
    let mut store = Store::filled(leveled());
    let (path, len) = store.tables().into_iter().max_by_key(|(_, len)| *len).unwrap();
    store.env.flip(&path, len - 20, 1).unwrap();
    store.reopen(leveled().keep_unreadable(true));
    assert!(store.content.keys().filter(|key| store.db.get(key).is_err()).count() > 10);
    assert!(store.db.compact(..).is_err());
    store.db.give_up_unreadable(store.db.unreadable_tables()[0].number);
    store.work();
    assert!(content(&store.db) == store.content);
}

#[test]
fn values_come_back_by_themselves_in_small_steps() {
    let foreign = KeyspaceOptions::new().format(ByLevel::all("rocksdb".to_owned()));
    // The steps follow the size of tables, and FIFO's are larger than this store.
    let fifo = KeyspaceOptions::new().compaction(CompactionStrategy::Fifo { max_bytes: 2 * LIVE });
    for (options, most) in [(foreign, LIVE / 10), (fifo, LIVE)] {
        let store = Store::filled(leveled());
        store.db.set_options(options).unwrap();
        let mut written = store.db.stats().compaction_bytes;
        while store.db.step_background().unwrap() {
            let before = std::mem::replace(&mut written, store.db.stats().compaction_bytes);
            assert!(written - before < most, "{} bytes in one step", written - before);
        }
        assert!(store.value_tables() == 0 && content(&store.db) == store.content);
    }
}

#[test]
fn a_repair_takes_lost_values_from_the_log_and_no_deleted_key() {
    let mut store = Store::new(leveled());
    // An unflushed keyspace keeps the log.
    store.db.create_keyspace("other", KeyspaceOptions::new()).unwrap().put("k", "v").unwrap();
    store.put(1);
    store.db.put(2u32.to_be_bytes(), "deleted").unwrap();
    store.put(3);
    store.db.delete(2u32.to_be_bytes()).and_then(|()| store.db.compact(..)).unwrap();
    store.db.clone().close().unwrap();
    let (path, _) = store.tables().into_iter().max_by_key(|(_, len)| *len).unwrap();
    store.env.remove_file(path.as_ref()).unwrap();
    assert_eq!(store.repair().damaged_tables.len(), 1);
    assert!(content(&store.db) == store.content);
}

#[test]
fn a_few_long_values_among_many_short_ones_are_freed_at_rest() {
    for (is_deleted, is_flushed) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut store = Store::new(KeyspaceOptions::new());
        (0..20_000u32).for_each(|n| store.db.put(n.to_be_bytes(), n.to_le_bytes()).unwrap());
        (0..40).for_each(|n| store.put(n * 500));
        store.db.compact(..).unwrap();
        for key in store.content.keys() {
            if is_deleted { store.db.delete(key) } else { store.db.put(key, "archived") }.unwrap();
        }
        if is_flushed {
            store.db.flush().unwrap();
        }
        assert!(store.value_tables() > 0);
        store.rest();
        assert_eq!(store.value_tables(), 0, "deleted: {is_deleted}, flushed: {is_flushed}");
    }
}
