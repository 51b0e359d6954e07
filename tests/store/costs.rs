//! What a write waits for, and what a store takes beside its data.

use crate::{key, noise, ordered_key};
use esker::env::Env;
use esker::testing::{Op, SimEnv};
use esker::{Db, Durability, Error, KeyspaceOptions, Readable, Writable, WriteBatch, WriteOptions};
use std::sync::Arc;

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).memory_budget(64 << 20).open("/db").unwrap()
}

fn settle(db: &Db) {
    while db.step_background().unwrap() {}
}

fn bytes_of(env: &SimEnv, name: &str) -> u64 {
    env.files().iter().filter(|(path, _)| path.contains(name)).map(|(_, len)| len).sum()
}

#[test]
fn a_batch_waits_only_for_its_own_keyspaces() {
    let db = open(&SimEnv::new());
    let bulk = db.create_keyspace("bulk", KeyspaceOptions::new()).unwrap();
    bulk.pause_compaction().unwrap();
    (0..50).for_each(|round| bulk.put("row", key(round)).and_then(|()| bulk.flush()).unwrap());
    bulk.resume_compaction().unwrap();

    let (no_stall, mut batch) = (WriteOptions::new(Durability::Buffered).no_stall(true), WriteBatch::new());
    batch.put("row", "1").put("index", "1");
    db.write_with(&batch, no_stall).unwrap();
    batch.keyspace(&bulk).put("row", "1").unwrap();
    assert!(matches!(db.write_with(&batch, no_stall), Err(Error::Busy { .. })));
}

#[test]
fn a_busy_keyspace_does_not_keep_a_quiet_one_from_its_flush() {
    const BUDGET: u64 = 4 << 20;
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).memory_budget(BUDGET as usize).open("/db").unwrap();
    db.create_keyspace("quiet", KeyspaceOptions::new()).unwrap().put("row", "1").unwrap();
    // Background work runs only when the writer waits, so a memtable is always sealed.
    for number in 0..1000 {
        db.put(key(number % 20), [7; 20_000]).unwrap();
        assert!(bytes_of(&env, ".wal") < 2 * BUDGET, "after {number} puts");
    }
}

#[test]
fn scans_do_not_have_the_store_rewritten_for_a_few_rows() {
    const ROWS: u64 = 12_000;
    let env = SimEnv::new();
    let db = open(&env);
    db.ingest(|to| (0..ROWS).try_for_each(|row| to.put(ordered_key(row), noise(row, 1000)))).unwrap();
    let spread = |n: u64| ordered_key(n * 7919 % ROWS);
    (0..20).for_each(|n| db.put(spread(n), noise(n, 200)).unwrap());
    db.flush().unwrap();
    (0..60_000).for_each(|n| assert!(db.range(spread(n)..).take(3).count() > 0));
    settle(&db);
    assert!(db.stats().compaction_bytes < bytes_of(&env, ".sst") / 10, "{}", db.stats());
}

#[test]
fn an_ingest_into_many_keyspaces_flushes_them_together() {
    let env = SimEnv::new();
    let (db, mut batch) = (open(&env), WriteBatch::new());
    for n in 0..40 {
        let keyspace = db.create_keyspace(&n.to_string(), KeyspaceOptions::new()).unwrap();
        keyspace.put("live", "row").unwrap();
        batch.keyspace(&keyspace).put("loaded", "row").unwrap();
    }
    env.start_trace();
    db.ingest_batch(&batch).unwrap();
    let is_manifest = |path: &std::path::Path| path.to_string_lossy().contains("MANIFEST");
    let syncs = env.trace().into_iter().filter(|call| call.op == Op::Sync && is_manifest(&call.path)).count();
    assert!((2..10).contains(&syncs), "{syncs}");
}

#[test]
fn a_flush_gives_back_its_log_and_its_part_of_the_reserve_while_writes_go_on() {
    const MEMTABLE: u64 = (64 << 20) / 7;
    let env = SimEnv::new();
    env.set_capacity(Some(1 << 40));
    let (db, mut flushes) = (open(&env), 0);
    for row in 0..40_000 {
        db.put(key(row), noise(row, 1000)).unwrap();
        settle(&db);
        if db.stats().flushes > flushes {
            flushes += 1;
            let (log, reserve) =
                (bytes_of(&env, ".wal"), env.file_len("/db/ESKER-RESERVE".as_ref()).unwrap());
            assert!(log < MEMTABLE / 100 && (1..MEMTABLE / 4).contains(&reserve), "{log} and {reserve}");
        }
    }
    assert_eq!(flushes, 4);
}

#[test]
fn a_prepared_segment_that_somebody_removes_is_replaced() {
    let env = SimEnv::new();
    let db = open(&env);
    (0..3000).for_each(|row| db.put(key(row), noise(row, 1000)).unwrap());
    settle(&db);
    let segments = Vec::from_iter(env.files().into_iter().filter(|(path, _)| path.ends_with(".wal")));
    let [_, (prepared, ..2000)] = &segments[..] else { panic!("{segments:?}") };
    env.remove_file(prepared.as_ref()).unwrap();
    db.close().unwrap();
    assert_eq!(open(&env).len().unwrap(), 3000);
}
