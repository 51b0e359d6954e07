//! Compactions: their size, what runs beside them, and the shape that they leave.

use crate::ordered_key as key;
use esker::hooks::{CompactionFilter, FilterDecision};
use esker::layers::random::Random;
use esker::options::{ByLevel, CompactionStrategy, Compression};
use esker::stats::Event;
use esker::testing::SimEnv;
use esker::{Db, Error, KeyspaceOptions};
use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

const HOUR: Duration = Duration::from_secs(3600);

fn small_tables() -> KeyspaceOptions {
    KeyspaceOptions::new().compaction(CompactionStrategy::Leveled {
        l0_trigger: 2,
        ratio: 4,
        table_bytes: 16 << 10,
    })
}

fn builder() -> esker::Builder {
    Db::builder().memory_budget(1 << 20).keyspace_defaults(small_tables())
}

fn simulated() -> esker::Builder {
    builder().env(Arc::new(SimEnv::new()))
}

/// Writes about this many KiB, to random keys below `keys`.
fn write(db: &Db, random: &mut Random, kib: u64, keys: u64) {
    (0..kib).for_each(|_| db.put(key(random.below(keys)), random.bytes(1000)).unwrap());
}

/// Calls a function for each entry that a compaction passes on.
struct Calls<F>(F);

impl<F: Fn() + Send + Sync + 'static> CompactionFilter for Calls<F> {
    fn name(&self) -> &str {
        "calls"
    }

    fn filter(&self, _: &[u8], _: &[u8]) -> FilterDecision {
        self.0();
        FilterDecision::Keep
    }
}

#[test]
fn no_compaction_grows_with_the_store() {
    let largest = Arc::new(AtomicU64::new(0));
    let seen = largest.clone();
    let listener = move |event: &Event| {
        if let Event::CompactionEnd { bytes, .. } = event {
            seen.fetch_max(*bytes, Relaxed);
        }
    };
    let (db, mut random) = (simulated().listener(Arc::new(listener)).open("/db").unwrap(), Random::new(1));
    for _ in 0..200 {
        write(&db, &mut random, 100, u64::MAX);
        while db.step_background().unwrap() {}
    }
    db.compact(..).unwrap();
    assert_eq!(db.keyspace_stats().unwrap().entries, 20_000);
    assert!((1..2 << 20).contains(&largest.load(Relaxed)), "{largest:?}");
}

#[test]
fn overwrites_after_a_load_take_bounded_space() {
    let (db, mut random) = (simulated().open("/db").unwrap(), Random::new(2));
    const KEYS: u64 = 10_000;
    for n in 0..4 * KEYS {
        db.put(key(n * 7919 % KEYS), random.bytes(1000)).unwrap();
        if n % 100 == 0 {
            while db.step_background().unwrap() {}
            let entries = db.keyspace_stats().unwrap().entries;
            assert!(entries < 2 * KEYS, "{entries} after {n} puts");
        }
    }
}

#[test]
fn compact_rewrites_only_what_is_not_done() {
    for strategy in [CompactionStrategy::default(), CompactionStrategy::tiered()] {
        let (db, mut random) = (simulated().open("/db").unwrap(), Random::new(3));
        db.set_options(KeyspaceOptions::new().compaction(strategy)).unwrap();
        let writes = || {
            let before = db.stats().compaction_bytes;
            db.compact(..).unwrap();
            db.stats().compaction_bytes > before
        };
        write(&db, &mut random, 500, 500);
        db.put("long", random.bytes(50_000)).unwrap();
        assert_eq!([writes(), writes()], [true, false]);
        db.set_options(KeyspaceOptions::new().compression(ByLevel::all(Compression::None))).unwrap();
        assert_eq!([writes(), writes()], [true, false]);
        let snapshot = db.snapshot();
        write(&db, &mut random, 50, 500);
        assert!(writes());
        drop(snapshot);
        assert_eq!([writes(), writes()], [true, false]);
    }
}

#[test]
fn compact_copies_no_block_of_a_former_size() {
    let db = simulated()
        .keyspace_defaults(KeyspaceOptions::new().format(ByLevel::all("block".to_owned())).block_bytes(512))
        .open("/db")
        .unwrap();
    db.ingest(|writer| (0..20_000).try_for_each(|n| writer.put(key(n), Random::new(n % 20).bytes(100))))
        .unwrap();
    db.compact(..).unwrap();
    let size = || db.keyspace_stats().unwrap().levels.iter().map(|level| level.bytes).sum::<u64>();
    let before = size();
    // Only a large block holds a value twice.
    db.set_options(KeyspaceOptions::new().block_bytes(32 << 10)).unwrap();
    db.compact(..).unwrap();
    assert!(size() < before / 3);
}

#[test]
fn writers_and_other_compactions_go_on_while_compact_is_stuck() {
    let dir = tempfile::tempdir().unwrap();
    let (db, mut random) = (builder().background_threads(2).open(dir.path()).unwrap(), Random::new(4));
    write(&db, &mut random, 300, 300);
    db.compact(..).unwrap();
    let (gate, (arrive, arrival)) = (Arc::new(Mutex::new(())), std::sync::mpsc::channel());
    let (in_filter, closed) = (gate.clone(), gate.lock().unwrap());
    let wait = move || {
        if thread::current().name() == Some("manual") {
            arrive.send(()).unwrap();
            drop(in_filter.lock());
        }
    };
    db.set_options(KeyspaceOptions::new().filter(Arc::new(Calls(wait)))).unwrap();
    thread::scope(|scope| {
        thread::Builder::new().name("manual".into()).spawn_scoped(scope, || db.compact(..).unwrap()).unwrap();
        arrival.recv().unwrap();
        // More runs than L0 may have.
        for _ in 0..40 {
            write(&db, &mut random, 10, 300);
            db.flush().unwrap();
        }
        assert!(db.keyspace_stats().unwrap().is_compacting);
        drop(closed);
    });
}

#[test]
fn a_stuck_compaction_does_not_keep_other_keyspaces_from_freeing_space() {
    const DISK_KIB: u64 = 12 << 10;
    let (env, mut random) = (SimEnv::new(), Random::new(7));
    env.set_capacity(Some(DISK_KIB << 10));
    let db = Db::builder().env(Arc::new(env)).open("/db").unwrap();
    let other = db.create_keyspace("other", KeyspaceOptions::new()).unwrap();
    write(&db, &mut random, 10, 10);
    db.compact(..).unwrap();
    let (gate, (arrive, arrival)) = (Arc::new(Mutex::new(())), std::sync::mpsc::channel());
    let (in_filter, closed) = (gate.clone(), gate.lock().unwrap());
    let wait = move || {
        arrive.send(()).unwrap();
        drop(in_filter.lock());
    };
    db.set_options(KeyspaceOptions::new().filter(Arc::new(Calls(wait)))).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| db.compact(..).unwrap());
        arrival.recv().unwrap();
        for n in 0..2 * DISK_KIB {
            other.put(key(n % 500), random.bytes(1000)).unwrap();
        }
        assert!(db.keyspace_stats().unwrap().is_compacting);
        drop(closed);
    });
    assert_eq!(other.range(..).count(), 500);
}

#[test]
fn a_stuck_compaction_keeps_no_long_values_of_other_keys_on_disk() {
    const LONG: usize = 1 << 20;
    let (env, mut random) = (SimEnv::new(), Random::new(8));
    let db = Db::builder().env(Arc::new(env.clone())).open("/db").unwrap();
    env.set_capacity(Some(1 << 40));
    for (name, len) in [("a", 20_000), ("z", LONG)] {
        db.put(name, random.bytes(len)).unwrap();
        db.compact(name..=name).unwrap();
    }
    let (gate, (arrive, arrival)) = (Arc::new(Mutex::new(())), std::sync::mpsc::channel());
    let (in_filter, closed) = (gate.clone(), gate.lock().unwrap());
    let wait = move || {
        arrive.send(()).unwrap();
        drop(in_filter.lock());
    };
    db.set_options(KeyspaceOptions::new().filter(Arc::new(Calls(wait)))).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| db.compact("a"..="a").unwrap());
        arrival.recv().unwrap();
        db.delete_range("y".."zz").unwrap();
        db.flush().unwrap();
        let free = || esker::env::Env::free_space(&env, "/db".as_ref()).unwrap();
        let before = free();
        while db.step_background().unwrap() {}
        assert!(free() > before + LONG as u64 / 2);
        drop(closed);
    });
}

#[test]
fn a_large_compaction_is_divided_among_the_threads() {
    let dir = tempfile::tempdir().unwrap();
    let db = builder().background_threads(3).open(dir.path()).unwrap();
    db.pause_compaction().unwrap();
    write(&db, &mut Random::new(5), 300, u64::MAX);
    db.flush().unwrap();
    assert!(db.wait_for_compaction(HOUR).unwrap());
    let threads: Arc<Mutex<HashSet<ThreadId>>> = Arc::default();
    let seen = threads.clone();
    let note = move || _ = seen.lock().unwrap().insert(thread::current().id());
    db.set_options(KeyspaceOptions::new().filter(Arc::new(Calls(note)))).unwrap();
    db.compact(..).unwrap();
    assert_eq!((threads.lock().unwrap().len(), db.range(..).count()), (3, 300));
}

#[test]
fn compactions_keep_to_the_rate() {
    let db = simulated().open("/db").unwrap();
    assert!(matches!(db.set_compaction_rate(Some(100)), Err(Error::Invalid { .. })));
    db.set_compaction_rate(Some(500_000)).unwrap();
    write(&db, &mut Random::new(6), 500, u64::MAX);
    // A slow machine only makes it longer.
    let began = Instant::now();
    db.compact(..).unwrap();
    assert!(began.elapsed() > Duration::from_millis(700));
}

#[test]
fn many_small_flushes_end_in_few_tables() {
    let db = Db::builder().env(Arc::new(SimEnv::new())).open("/db").unwrap();
    for n in 0..200 {
        db.put(key(n), "value").unwrap();
        db.flush().unwrap();
        while db.step_background().unwrap() {}
    }
    assert!(db.wait_for_compaction(HOUR).unwrap());
    let levels = db.keyspace_stats().unwrap().levels;
    assert_eq!((levels.iter().map(|level| level.tables).sum::<u64>(), db.range(..).count()), (1, 200));
}

#[test]
fn a_flush_ends_though_writers_go_on() {
    const ROUNDS: u64 = 50;
    let store: Arc<std::sync::Mutex<Option<Db>>> = Arc::default();
    let written_to = store.clone();
    // During each flush, another memtable fills.
    let listener = move |event: &esker::stats::Event| {
        if let esker::stats::Event::FlushEnd { .. } = event
            && let Some(db) = &*written_to.lock().unwrap()
            && db.seqno() < ROUNDS
        {
            db.put("key", vec![1; esker::MIN_MEMORY_BUDGET / 5]).unwrap();
        }
    };
    let builder = Db::builder().env(Arc::new(SimEnv::new())).memory_budget(esker::MIN_MEMORY_BUDGET);
    let db = builder.listener(Arc::new(listener)).open("store").unwrap();
    db.put("first", "value").unwrap();
    *store.lock().unwrap() = Some(db.clone());
    db.flush().unwrap();
    store.lock().unwrap().take();
    assert_eq!(db.seqno(), 2);
}

#[test]
fn range_deletes_free_what_they_cover_while_writes_go_on() {
    for options in [small_tables(), KeyspaceOptions::new().compaction(CompactionStrategy::tiered())] {
        let db = simulated().memory_budget(64 << 20).keyspace_defaults(options).open("/db").unwrap();
        (0..2000).for_each(|n| db.put(key(n), crate::noise(n, 1000)).unwrap());
        db.compact(..).unwrap();
        // No table is covered whole.
        (0..2000).step_by(10).for_each(|n| db.delete_range(key(n)..key(n + 8)).unwrap());
        db.flush().unwrap();
        while db.step_background().unwrap() {}
        assert_eq!(db.keyspace_stats().unwrap().entries, 400);
    }
}

#[test]
fn tiny_tables_are_joined_without_a_rest_under_every_strategy() {
    let fifo = CompactionStrategy::Fifo { max_bytes: 1 << 30 };
    for strategy in [CompactionStrategy::default(), CompactionStrategy::tiered(), fifo] {
        let options = KeyspaceOptions::new().compaction(strategy).ttl(HOUR);
        let db = simulated().keyspace_defaults(options).open("/db").unwrap();
        for n in 0..400 {
            db.put(key(n), "value").and_then(|()| db.flush()).unwrap();
            while db.step_background().unwrap() {}
        }
        let tables: u64 = db.keyspace_stats().unwrap().levels.iter().map(|level| level.tables).sum();
        let stats = db.stats();
        assert!(tables < 80 && stats.compaction_bytes < stats.flush_bytes, "{strategy}: {stats}");
        assert_eq!(db.range(..).count(), 400);
    }
}
