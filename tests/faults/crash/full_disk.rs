//! A disk that is full for a while. Acknowledged writes stay, failed operations leave no files behind, and
//! writing resumes once there is space.

use esker::stats::Event;
use esker::testing::{CrashMode, Fault, Op, SimEnv};
use esker::{Db, Durability, Error, MIN_MEMORY_BUDGET, WriteBatch};
use esker_test_depth::by_depth;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

fn open(env: &SimEnv) -> Result<Db, Error> {
    Db::builder()
        .env(Arc::new(env.clone()))
        .memory_budget(MIN_MEMORY_BUDGET)
        .segment_bytes(8192)
        .open("store")
}

/// Writes these keys, every fourth one synced, and flushes and compacts now and then. Returns the
/// acknowledged keys and the first error.
fn write(db: &Db, keys: std::ops::Range<u32>) -> (BTreeSet<u32>, Result<(), Error>) {
    let mut acknowledged = BTreeSet::new();
    let mut each = |key: u32| -> Result<(), Error> {
        let mut batch = WriteBatch::new();
        batch.put(key.to_be_bytes(), [key as u8; 500]);
        db.write(batch, if key.is_multiple_of(4) { Durability::Synced } else { Durability::Buffered })?;
        acknowledged.insert(key);
        match key % 40 {
            25 => db.flush(),
            35 => db.compact(..),
            _ => Ok(()),
        }
    };
    let result = keys.clone().try_for_each(&mut each);
    (acknowledged, result)
}

fn keys(db: &Db) -> BTreeSet<u32> {
    db.range(..).map(|entry| u32::from_be_bytes(entry.unwrap().0[..].try_into().unwrap())).collect()
}

#[test]
fn writing_goes_on_once_there_is_space_again_wherever_it_was_missing() {
    let probe = SimEnv::new();
    let db = open(&probe).unwrap();
    let before = probe.calls();
    write(&db, 0..100).1.unwrap();
    let (after, mut failures) = (probe.calls(), 0);
    let stride = by_depth(7, 1);
    for at in (before..after).step_by(stride) {
        let env = SimEnv::new();
        let db = open(&env).unwrap();
        env.fail_from(at, Fault::NoSpace);
        let (mut acknowledged, result) = write(&db, 0..100);
        if let Err(error) = result {
            failures += 1;
            assert!(matches!(error, Error::Io { .. } | Error::ReadOnly { .. }), "call {at}: {error}");
        }
        // The disk stays full for some steps.
        for _ in 0..3 {
            let _ = db.step_background();
        }
        assert!(keys(&db).is_superset(&acknowledged), "call {at}: what was acknowledged is read on");
        env.clear_faults();
        env.advance(Duration::from_secs(10));
        // The first step resumes writing. The others catch up with background work.
        for _ in 0..3 {
            let _ = db.step_background();
        }
        let (more, result) = write(&db, 100..200);
        result.unwrap_or_else(|error| panic!("call {at}: there is space again, but {error}"));
        acknowledged.extend(more);
        assert!(keys(&db).is_superset(&acknowledged), "call {at}");
        assert!(db.verify().unwrap().is_intact(), "call {at}");
        let left = env.files().into_iter().find(|(path, _)| path.ends_with(".sst.tmp"));
        assert_eq!(left, None, "call {at}: a table that nothing names takes space");
        db.sync().unwrap();
        for after in [env.kill(), env.power_loss(CrashMode::LoseAll), env.power_loss(CrashMode::Subset(at))] {
            let db = open(&after).unwrap_or_else(|error| panic!("call {at}: {error}"));
            assert!(keys(&db).is_superset(&acknowledged), "call {at}, opened again");
        }
    }
    assert!(failures > 50 / stride, "{failures}");
}

#[test]
fn a_keyspace_that_cannot_be_dropped_for_want_of_space_is_as_it_was() {
    let begin = || {
        let env = SimEnv::new();
        let db = open(&env).unwrap();
        let old = db.create_keyspace("old", Default::default()).unwrap();
        (0..20u32).for_each(|key| old.put(key.to_be_bytes(), "v").unwrap());
        (env, db, old)
    };
    let (probe, db, _) = begin();
    let before = probe.calls();
    db.drop_keyspace("old").unwrap();
    let (after, mut refused) = (probe.calls(), 0);
    for at in before..after {
        let (env, db, old) = begin();
        env.fail_from(at, Fault::NoSpace);
        if db.drop_keyspace("old").is_ok() {
            continue;
        }
        refused += 1;
        env.clear_faults();
        let _ = db.step_background();
        old.put("more", "v").unwrap_or_else(|error| panic!("call {at}: {error}"));
        // The log continues, and segments that nothing needs are removed.
        write(&db, 0..200).1.unwrap();
        while db.step_background().unwrap() {}
        assert_eq!(old.range(..).count(), 21, "call {at}");
        let again = open(&env.kill()).unwrap();
        assert_eq!(again.keyspace("old").unwrap().range(..).count(), 21, "call {at}, opened again");
        db.drop_keyspace("old").unwrap();
    }
    assert!(refused > 1, "{refused}");
}

#[test]
fn closing_says_that_the_disk_was_full_to_the_end() {
    let env = SimEnv::new();
    let db = open(&env).unwrap();
    let unlogged = db.create_keyspace("unlogged", esker::KeyspaceOptions::new().log(false)).unwrap();
    unlogged.put("k", "v").unwrap();
    env.fail_from(env.calls(), Fault::NoSpace);
    assert!(db.put("k", "v").unwrap_err().is_out_of_space());
    let closed = db.close().unwrap_err();
    assert!(closed.is_out_of_space(), "{closed}");
    env.clear_faults();
    assert_eq!(open(&env).unwrap().keyspace("unlogged").unwrap().range(..).count(), 0);
}

#[test]
fn opening_needs_no_room_for_the_log_and_takes_none_if_it_fails() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
    for key in 0..2000u32 {
        db.put(key.to_be_bytes(), [1; 500]).unwrap();
    }
    // The process is killed while a megabyte of the log is not synced.
    let killed = env.kill();
    let reopen = |env: &SimEnv| Db::builder().env(Arc::new(env.clone())).open("store");
    let bytes = |env: &SimEnv| env.files().iter().map(|(_, len)| len).sum::<u64>();
    let probe = killed.kill();
    probe.start_trace();
    let _open = reopen(&probe).unwrap();
    let taken: u64 = probe.trace().iter().filter(|call| call.op == Op::Append).map(|call| call.len).sum();
    assert!(taken < 4096, "{taken} bytes were written");
    let mut refused = 0;
    for at in 0..probe.calls() {
        let env = killed.kill();
        let before = bytes(&env);
        env.fail_from(at, Fault::NoSpace);
        let Err(error) = reopen(&env) else { continue };
        refused += 1;
        assert!(error.is_out_of_space(), "call {at}: {error}");
        // CURRENT and the MANIFEST may have become a few bytes longer. The log has not, because opening only
        // cuts it.
        assert!(bytes(&env) <= before + 256, "call {at}: {:?}", env.files());
        env.clear_faults();
        assert_eq!(reopen(&env).unwrap().range(..).count(), 2000, "call {at}");
    }
    assert!(refused > 5, "{refused}");
}

#[test]
fn a_store_on_a_full_disk_says_when_it_takes_writes_again() {
    let (env, events) = (SimEnv::new(), Arc::new(Mutex::new(Vec::new())));
    let heard = events.clone();
    let listener = move |event: &Event| match event {
        Event::ReadOnly { .. } => heard.lock().unwrap().push("read-only"),
        Event::Writable => heard.lock().unwrap().push("writable"),
        _ => {}
    };
    let db = Db::builder().env(Arc::new(env.clone())).listener(Arc::new(listener)).open("store").unwrap();
    db.put("before", "1").unwrap();
    env.fail_from(env.calls(), Fault::NoSpace);
    let refused = db.put("first", "1").unwrap_err();
    assert!(refused.is_out_of_space(), "{refused}");
    let reason = db.stats().read_only.unwrap();
    assert!(reason.contains("no space") && reason.contains("by itself"), "{reason}");
    assert!(matches!(db.put("second", "1"), Err(Error::ReadOnly { .. })));
    let _ = db.step_background();
    assert!(db.stats().read_only.is_some());
    env.clear_faults();
    let _ = db.step_background();
    assert_eq!(db.stats().read_only, None);
    db.put("after", "1").unwrap();
    assert_eq!(*events.lock().unwrap(), ["read-only", "writable"]);
    for db in [db, open(&env.kill()).unwrap()] {
        let there = ["before", "first", "second", "after"].map(|key| db.contains_key(key).unwrap());
        assert_eq!(there, [true, false, false, true]);
    }
}

#[test]
fn a_sync_that_fails_ends_writing_for_good() {
    let env = SimEnv::new();
    let db = open(&env).unwrap();
    db.put("k", "v").unwrap();
    env.fail_from(env.calls(), Fault::FailedSync);
    assert!(db.sync().is_err());
    env.clear_faults();
    let _ = db.step_background();
    assert!(matches!(db.put("k", "w"), Err(Error::ReadOnly { .. })));
}

#[test]
fn a_repair_that_does_not_fit_takes_nothing() {
    let env = SimEnv::new();
    let db = open(&env).unwrap();
    write(&db, 0..200).1.unwrap();
    db.close().unwrap();
    let tables = env.files().into_iter().filter(|(path, _)| path.ends_with(".sst"));
    let (largest, len) = tables.max_by_key(|(_, len)| *len).unwrap();
    env.flip(&largest, len / 2, 1).unwrap();
    let repair = |env: &SimEnv| {
        esker::tools::repair("store", esker::tools::RepairOptions::new().env(Arc::new(env.clone())))
    };
    let probe = env.kill();
    assert!(!repair(&probe).unwrap().damaged_tables.is_empty());
    let mut refused = 0;
    for at in 0..probe.calls() {
        let env = env.kill();
        let before = env.files();
        env.fail_from(at, Fault::NoSpace);
        let Err(error) = repair(&env) else { continue };
        refused += 1;
        assert!(error.is_out_of_space(), "call {at}: {error}");
        // A file that the repair would replace may already have a second name in `lost`.
        let after: Vec<_> = env.files().into_iter().filter(|(path, _)| !path.contains("/lost/")).collect();
        assert_eq!(after, before, "call {at}");
    }
    assert!(refused > 5, "{refused}");
}
