//! Stores with thousands of keyspaces, most of which are idle.

use super::key;
use esker::testing::{SimEnv, steps};
use esker::{Db, Keyspace, KeyspaceOptions, Writable, WriteBatch};
use std::sync::Arc;
use std::time::{Duration, Instant};

fn create(db: &Db, count: usize) -> Vec<Keyspace> {
    (0..count).map(|n| db.create_keyspace(&format!("tenant-{n}"), KeyspaceOptions::new()).unwrap()).collect()
}

/// The steps that one keyspace causes from its creation to its drop, beside others that have a table each.
fn steps_beside(others: usize) -> u64 {
    let db = Db::builder().env(Arc::new(SimEnv::new())).memory_budget(1 << 20).open("/store").unwrap();
    create(&db, others).iter().for_each(|keyspace| keyspace.put("key", "value").unwrap());
    db.flush().unwrap();
    while db.step_background().unwrap() {}
    let before = (steps(), db.stats().flushes);
    let counted_by_stats = steps() - before.0;
    let busy = db.create_keyspace("busy", KeyspaceOptions::new()).unwrap();
    (0..20_000).for_each(|n| busy.put(key(n), [7; 100]).unwrap());
    busy.flush().and_then(|()| db.sync()).and_then(|()| db.drop_keyspace("busy")).unwrap();
    let counted = steps() - before.0 - counted_by_stats;
    assert!(db.stats().flushes > before.1 + 5);
    counted
}

#[test]
fn writes_flushes_and_drops_do_not_visit_the_idle_keyspaces() {
    let (few, many) = (steps_beside(100), steps_beside(2000));
    assert!(many < few + few / 4, "{few} steps beside 100 keyspaces, and {many} beside 2,000");
}

#[test]
fn a_keyspace_has_a_memtable_only_between_a_write_and_its_flush() {
    let db = Db::builder().env(Arc::new(SimEnv::new())).open("/store").unwrap();
    let keyspaces = create(&db, 1000);
    let write_all = || {
        let mut batch = WriteBatch::new();
        keyspaces.iter().for_each(|keyspace| batch.keyspace(keyspace).put("key", "value").unwrap());
        db.write(batch, esker::Durability::Buffered).unwrap();
        db.stats().keyspace_bytes
    };
    let (unused, written) = (db.stats().keyspace_bytes, write_all());
    assert!(written - unused > 1000 * 1024 && written - unused < 1000 * 8192, "{unused}, {written}");
    db.flush().unwrap();
    let flushed = db.stats().keyspace_bytes;
    assert_eq!(write_all() - flushed, written - unused);
}

#[test]
fn tiny_memtables_stay_within_the_budget_and_take_it_from_the_cache() {
    const BUDGET: u64 = 16 << 20;
    let db = Db::builder().env(Arc::new(SimEnv::new())).memory_budget(BUDGET as usize).open("/s").unwrap();
    let whole_cache = db.stats().cache_capacity;
    let keyspaces = create(&db, 2000);
    let unused = db.stats().keyspace_bytes;
    assert!(db.stats().cache_capacity + unused <= whole_cache + BUDGET / 32);
    keyspaces.iter().for_each(|keyspace| keyspace.put("key", "value").unwrap());
    let active = db.stats().keyspaces.iter().filter(|keyspace| keyspace.memtables[0].1 > 0).count() as u64;
    assert!(active > 100 && active * 3000 < BUDGET / 4, "{active} memtables");
    assert!(keyspaces.iter().all(|keyspace| keyspace.contains_key("key").unwrap()));
}

#[test]
fn background_threads_find_the_work_of_every_keyspace() {
    let env = SimEnv::new().with_background(esker::env::Background::Threads);
    let db = Db::builder().env(Arc::new(env.clone())).open("/store").unwrap();
    let keyspaces = create(&db, 300);
    let expiring = &keyspaces[150];
    expiring.set_options(KeyspaceOptions::new().ttl(Duration::from_secs(60))).unwrap();
    for round in 0..5 {
        keyspaces.iter().for_each(|keyspace| keyspace.put("key", [round]).unwrap());
        db.flush().unwrap();
    }
    let wait_until = |is_done: &dyn Fn() -> bool| {
        let began = Instant::now();
        while !is_done() {
            assert!(began.elapsed() < Duration::from_secs(60), "the work is not done");
            std::thread::sleep(Duration::from_millis(10));
        }
    };
    let runs = |keyspace: &Keyspace| {
        keyspace.keyspace_stats().unwrap().levels.iter().map(|level| level.runs).sum::<u64>()
    };
    // The clock stands still, so only the marks lead to these compactions.
    wait_until(&|| keyspaces.iter().all(|keyspace| runs(keyspace) < 5));
    // Nothing announces an expiry.
    env.advance(Duration::from_secs(100));
    wait_until(&|| runs(expiring) == 0);
}
