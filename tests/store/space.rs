//! An idle store frees the space of deleted data, and then writes nothing more. The clock is simulated.

use esker::env::Background;
use esker::layers::random::Random;
use esker::options::CompactionStrategy;
use esker::testing::SimEnv;
use esker::{Db, KeyspaceOptions};
use std::sync::Arc;
use std::time::Duration;

const STORE: &str = "/store";
const VALUE: usize = 10_000;
const KEYS: u32 = 400;

fn open(env: &SimEnv, strategy: CompactionStrategy) -> Db {
    let options = KeyspaceOptions::new().compaction(strategy);
    // Memtables of slightly more than a mebibyte.
    Db::builder()
        .env(Arc::new(env.clone()))
        .memory_budget(8 << 20)
        .keyspace_defaults(options)
        .open(STORE)
        .unwrap()
}

fn strategies() -> [CompactionStrategy; 2] {
    [CompactionStrategy::default(), CompactionStrategy::tiered()]
}

/// The store's bytes on the disk.
fn size(env: &SimEnv) -> u64 {
    env.files().iter().map(|(_, len)| len).sum()
}

/// Writes values that do not compress.
fn fill(db: &Db, seed: u64) {
    let mut random = Random::new(seed);
    for i in 0..KEYS {
        db.put(i.to_be_bytes(), random.bytes(VALUE)).unwrap();
    }
}

/// A minute without writes. Background work runs twice a second, as the store's own threads would do it.
fn idle(env: &SimEnv, db: &Db) {
    for _ in 0..120 {
        env.advance(Duration::from_millis(500));
        while db.step_background().unwrap() {}
    }
}

/// Checks that the store writes nothing more, however long it is idle.
fn is_at_rest(env: &SimEnv, db: &Db) {
    let (before, stats) = (env.files(), db.stats());
    (0..10).for_each(|_| idle(env, db));
    assert_eq!(before.len(), env.files().len());
    let after = db.stats();
    assert_eq!(
        (stats.flushes, stats.compactions, stats.fsyncs),
        (after.flushes, after.compactions, after.fsyncs)
    );
}

#[test]
fn what_was_deleted_leaves_the_disk_though_nobody_flushes() {
    for strategy in strategies() {
        for how in ["one by one", "a range", "one by one, and opened again"] {
            let env = SimEnv::new();
            let mut db = open(&env, strategy);
            fill(&db, 1);
            while db.step_background().unwrap() {}
            assert!(size(&env) > 3 << 20);
            if how == "a range" {
                db.delete_range(..KEYS.to_be_bytes()).unwrap();
            } else {
                (0..KEYS).for_each(|i| db.delete(i.to_be_bytes()).unwrap());
            }
            if how.ends_with("again") {
                db.close().unwrap();
                db = open(&env, strategy);
            }
            idle(&env, &db);
            assert!(size(&env) < 200_000, "{strategy:?}, {how}: {} bytes are left", size(&env));
            is_at_rest(&env, &db);
        }
    }
}

#[test]
fn values_that_were_replaced_by_notes_leave_the_disk() {
    for (strategy, is_flushed) in strategies().into_iter().flat_map(|one| [(one, false), (one, true)]) {
        let (env, mut random) = (SimEnv::new(), Random::new(1));
        let db = open(&env, strategy);
        // Too short for value tables.
        (0..2000u32).for_each(|i| db.put(i.to_be_bytes(), random.bytes(4000)).unwrap());
        db.compact(..).unwrap();
        let compactions = db.stats().compactions;
        // As many short entries with new keys hide nothing.
        (0..2000u32).for_each(|i| db.put([&i.to_be_bytes()[..], b"/seen"].concat(), "yes").unwrap());
        db.flush().unwrap();
        idle(&env, &db);
        assert_eq!(db.stats().compactions, compactions);
        (0..2000u32).for_each(|i| db.put(i.to_be_bytes(), "archived").unwrap());
        if is_flushed {
            db.flush().unwrap();
        }
        idle(&env, &db);
        assert!(size(&env) < 1 << 20, "{} bytes", size(&env));
        is_at_rest(&env, &db);
    }
}

#[test]
fn versions_that_only_a_snapshot_needed_go_with_it() {
    for strategy in strategies() {
        for again in [false, true] {
            let env = SimEnv::new();
            let mut db = open(&env, strategy);
            fill(&db, 1);
            let snapshot = db.snapshot();
            fill(&db, 2);
            db.compact(..).unwrap();
            idle(&env, &db);
            assert!(size(&env) > 7 << 20, "the snapshot keeps what it sees");
            assert_eq!(snapshot.range(..).count(), KEYS as usize);
            drop(snapshot);
            if again {
                db.close().unwrap();
                db = open(&env, strategy);
            }
            idle(&env, &db);
            assert!(size(&env) < 5 << 20, "{strategy:?}, {again}: {} bytes are left", size(&env));
            assert_eq!(db.range(..).count(), KEYS as usize);
            is_at_rest(&env, &db);
        }
    }
}

#[test]
fn versions_go_also_if_they_were_compacted_while_a_snapshot_needed_them() {
    for writes_between in [false, true] {
        let env = SimEnv::new();
        let db = open(&env, CompactionStrategy::default());
        fill(&db, 1);
        let snapshot = db.snapshot();
        fill(&db, 2);
        idle(&env, &db);
        if writes_between {
            db.put("k", "v").unwrap();
            db.flush().unwrap();
            idle(&env, &db);
        }
        assert!(size(&env) > 7 << 20, "the snapshot keeps what it sees");
        drop(snapshot);
        idle(&env, &db);
        assert!(size(&env) < 5 << 20, "{} bytes are left", size(&env));
        is_at_rest(&env, &db);
    }
}

#[test]
fn a_store_that_is_flushed_after_each_write_is_not_at_rest() {
    let env = SimEnv::new();
    let db = open(&env, CompactionStrategy::default());
    let flushes = 40u32;
    for i in 0..flushes {
        (0..10u32).for_each(|key| db.put(key.to_be_bytes(), i.to_be_bytes()).unwrap());
        db.flush().unwrap();
        env.advance(Duration::from_millis(1000));
        while db.step_background().unwrap() {}
    }
    let compactions = db.stats().compactions;
    assert!(compactions <= u64::from(flushes) / 4 + 1, "{compactions} compactions for {flushes} flushes");
}

#[test]
fn what_was_overwritten_last_and_the_log_go_too() {
    let env = SimEnv::new();
    let db = open(&env, CompactionStrategy::default());
    fill(&db, 1);
    db.compact(..).unwrap();
    fill(&db, 2);
    idle(&env, &db);
    assert!(size(&env) < 5 << 20, "{} bytes are left", size(&env));
    is_at_rest(&env, &db);
}

#[test]
fn a_few_writes_a_minute_are_not_flushed_each_time() {
    let env = SimEnv::new();
    let db = open(&env, CompactionStrategy::default());
    fill(&db, 1);
    idle(&env, &db);
    let flushes = db.stats().flushes;
    for i in 0..20u32 {
        db.put(i.to_be_bytes(), "small").unwrap();
        db.delete((i + 100).to_be_bytes()).unwrap();
        idle(&env, &db);
    }
    assert!(db.stats().flushes <= flushes + 1, "{} flushes", db.stats().flushes - flushes);
}

#[test]
fn compact_returns_when_the_replaced_tables_are_gone() {
    let tables = |env: &SimEnv| env.files().iter().filter(|(path, _)| path.ends_with(".sst")).count();
    for background in [Background::Stepped, Background::Threads] {
        for strategy in strategies() {
            let env = SimEnv::new().with_background(background);
            let db = open(&env, strategy);
            for round in 0..50 {
                for _ in 0..round % 6 {
                    db.put("k", "v").and_then(|()| db.flush()).unwrap();
                }
                db.put("k", "v").and_then(|()| db.compact(..)).unwrap();
                assert_eq!(tables(&env), db.view().unwrap().tables().len(), "{strategy}, round {round}");
            }
        }
    }
}

#[test]
fn seeks_that_meet_several_runs_get_them_compacted() {
    let env = SimEnv::new();
    let db = open(&env, CompactionStrategy::default());
    // Tables of pointers would be compacted without any seek.
    db.set_options(KeyspaceOptions::new().format(esker::options::ByLevel::all("leveldb".to_owned())))
        .unwrap();
    fill(&db, 1);
    db.compact(..).unwrap();
    for key in [0u32, KEYS - 1] {
        db.put(key.to_be_bytes(), "newer").unwrap();
    }
    db.flush().unwrap();
    let tables_in_l0 = || db.view().unwrap().tables().iter().filter(|table| table.level == 0).count();
    let seek = |times: u32| {
        let mut cursor = db.cursor().unwrap();
        (0..times).for_each(|i| assert!(cursor.seek((i % KEYS).to_be_bytes()).unwrap()));
        drop(cursor);
        idle(&env, &db);
    };
    // Lookups have filters, and a few seeks are not worth a compaction.
    (0..10_000).for_each(|i| drop(db.get((i % KEYS).to_be_bytes()).unwrap()));
    seek(1000);
    assert_eq!(tables_in_l0(), 1);
    seek(4000);
    assert_eq!(tables_in_l0(), 0);
    assert_eq!(db.get(0u32.to_be_bytes()).unwrap().unwrap(), "newer");
    seek(5000);
    is_at_rest(&env, &db);
}
