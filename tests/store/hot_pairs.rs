//! The cache of pairs, judged by the reads that reach the device.

use super::{key, noise};
use esker::memory::Pool;
use esker::operator::Counter;
use esker::testing::{Op, SimEnv};
use esker::{Builder, Db, KeyspaceOptions, ReadOptions, Readable as _};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const BUDGET: usize = 2 << 20;
const PAIRS: u64 = 40_000;
/// As many for this budget as 300,000 for 256 MiB. Nearly every block has one of them.
const HOT: Range<u64> = 0..2344;
/// With its key, a pair has 104 bytes.
const VALUE_BYTES: u64 = 96;

struct Store {
    env: SimEnv,
    db: Db,
    /// Makes the values differ from those of other stores.
    seed: u64,
}

impl Store {
    fn open(builder: Builder, memory: u64, seed: u64) -> Store {
        let env = SimEnv::new().with_memory_limit(Some(memory));
        let db = builder.memory_budget(BUDGET).env(Arc::new(env.clone())).open("store").unwrap();
        Store { env, db, seed }
    }

    fn filled(self) -> Store {
        let mut numbers = Vec::from_iter(0..PAIRS);
        numbers.sort_by_cached_key(|n| key(*n));
        self.db.ingest(|writer| numbers.iter().try_for_each(|&n| writer.put(key(n), self.value(n)))).unwrap();
        self
    }

    fn beyond_memory() -> Store {
        Store::open(Db::builder(), 0, 0).filled()
    }

    fn value(&self, n: u64) -> Vec<u8> {
        noise(self.seed + n, VALUE_BYTES)
    }

    /// The reads of the device during `work`.
    fn reads(&self, work: impl FnOnce()) -> usize {
        let first = self.env.calls();
        self.env.start_trace();
        work();
        self.env.trace().iter().filter(|call| call.number >= first && call.op == Op::Read).count()
    }

    /// Gets and checks each pair. Returns the reads of the device.
    fn pass_with(&self, numbers: Range<u64>, options: ReadOptions) -> usize {
        let db = self.db.with(options);
        self.reads(|| {
            for n in numbers {
                let value = db.get(key(n)).unwrap().map(|value| value.to_vec());
                assert_eq!(value, (n < PAIRS).then(|| self.value(n)));
            }
        })
    }

    fn pass(&self, numbers: Range<u64>) -> usize {
        self.pass_with(numbers, ReadOptions::new())
    }

    /// Two passes cache nearly all pairs. The others are for those that collide in the admission filter.
    fn warm(&self, numbers: Range<u64>) {
        for _ in 0..10 {
            self.pass(numbers.clone());
        }
    }
}

#[test]
fn two_reads_make_a_pair_hot_and_neither_scans_nor_single_gets_evict_it() {
    let store = Store::beyond_memory();
    let reads = [(); 10].map(|()| store.pass(HOT));
    assert!(reads[1] > 1000 && reads[2] < 25 && reads[9] == 0, "{reads:?}");
    for _ in 0..3 {
        assert_eq!(store.db.range(..).count() as u64, PAIRS);
    }
    store.pass(HOT.end..PAIRS);
    store.db.put("a later", "write").unwrap();
    let before = store.db.stats();
    assert_eq!(store.pass(HOT), 0);
    assert_eq!(store.db.stats().pair_cache_hits - before.pair_cache_hits, HOT.end);
    assert_eq!(store.reads(|| drop(store.db.multi_get(Vec::from_iter(HOT.map(key))))), 0);
    assert!(before.pair_cache_bytes < 220 * HOT.end, "{before}");
    assert!(before.cache_bytes <= before.cache_capacity, "{before}");
}

#[test]
fn new_hot_pairs_replace_old_ones_within_the_capacity() {
    let store = Store::beyond_memory();
    for first in (0..16_000).step_by(4000) {
        store.warm(first..first + 4000);
        let (reads, stats) = (store.pass(first..first + 4000), store.db.stats());
        assert!(reads < 40, "{reads} reads for the pairs from {first} on");
        assert!(stats.cache_bytes <= stats.cache_capacity, "{stats}");
    }
}

#[test]
fn false_positives_of_filters_are_remembered() {
    let (store, absent) = (Store::beyond_memory(), PAIRS..PAIRS + 20_000);
    assert!(store.pass(absent.clone()) > 20);
    store.pass(absent.clone());
    let before = store.db.stats();
    assert_eq!(store.pass(absent), 0);
    let after = store.db.stats();
    let filter_pages = after.table_probes - before.table_probes;
    assert_eq!(after.cache_hits - before.cache_hits, filter_pages, "no other block is needed");
}

#[test]
fn read_options_are_respected() {
    let store = Store::beyond_memory();
    for _ in 0..3 {
        store.pass_with(HOT, ReadOptions::new().fill_cache(false));
    }
    assert_eq!(store.db.stats().pair_cache_bytes, 0);
    store.warm(HOT);
    assert_eq!(store.pass_with(HOT, ReadOptions::new().fill_cache(false)), 0);
    assert!(store.pass_with(HOT, ReadOptions::new().verify(true)) >= HOT.count());
}

#[test]
fn a_store_that_fits_into_memory_again_caches_no_pairs() {
    let store = Store::open(Db::builder(), 2 * BUDGET as u64, 0).filled();
    store.warm(HOT);
    assert!(store.db.stats().pair_cache_bytes > 0);
    store.db.delete_range(key(0)..[0xff; 8]).unwrap();
    store.db.put(key(0), store.value(0)).unwrap();
    store.db.compact(..).unwrap();
    store.warm(0..1);
    assert_eq!(store.db.stats().pair_cache_bytes, 0);
}

#[test]
fn the_stores_of_a_pool_share_the_memory_and_not_the_answers() {
    let pool = Pool::new(4 * BUDGET, 2).unwrap();
    let stores = [0, PAIRS].map(|seed| Store::open(Db::builder().pool(&pool), 0, seed).filled());
    for store in &stores {
        store.db.compact(..).unwrap();
        store.warm(HOT);
    }
    assert_eq!(stores.each_ref().map(|store| store.pass(HOT)), [0, 0]);
    let stats = stores[0].db.stats();
    assert!(stats.pair_cache_bytes > 2 * 200 * HOT.end && stats.cache_bytes <= BUDGET as u64, "{stats}");
}

#[test]
fn operands_are_cached_only_for_repeated_gets() {
    let options = KeyspaceOptions::new().merge_operator(Arc::new(Counter));
    let Store { db, .. } = Store::open(Db::builder().keyspace_options("default", options), 0, 0);
    db.pause_compaction().unwrap();
    for _ in 0..3 {
        db.merge("count", Counter::encode(1)).unwrap();
        db.flush().unwrap();
    }
    let get = || assert_eq!(db.get("count").unwrap().unwrap()[..], Counter::encode(3));
    for _ in 0..3 {
        assert_eq!(db.range(..).count(), 1);
    }
    get();
    assert_eq!(db.stats().pair_cache_bytes, 0);
    get();
    let before = db.stats();
    get();
    let after = db.stats();
    // The get asks the filter of the newest table, and then the chain asks those of all three.
    assert_eq!((after.cache_hits, after.cache_misses), (before.cache_hits + 4, before.cache_misses));
}

#[test]
fn a_cached_pair_obeys_snapshots_expiry_and_range_deletes() {
    let Store { db, env, .. } = Store::open(Db::builder(), 0, 0);
    db.put("a", "old").unwrap();
    let snapshot = db.snapshot();
    db.put_expiring("a", "new", Duration::from_secs(60)).unwrap();
    db.put("b", "kept").unwrap();
    db.flush().unwrap();
    for _ in 0..3 {
        assert_eq!(db.get("a").unwrap().unwrap(), "new");
        assert_eq!(db.get("b").unwrap().unwrap(), "kept");
        assert_eq!(snapshot.get("a").unwrap().unwrap(), "old");
        assert_eq!(snapshot.get("b").unwrap(), None);
    }
    assert_eq!(db.stats().pair_cache_hits, 4);
    env.advance(Duration::from_secs(61));
    db.delete_range("b".."c").unwrap();
    assert_eq!((db.get("a").unwrap(), db.get("b").unwrap()), (None, None));
}
