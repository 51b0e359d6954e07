//! Closing and opening again: what a close guarantees, what it guarantees when it fails, and what many closes
//! leave behind.

use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Db, Durability, Error, KeyspaceOptions, MIN_MEMORY_BUDGET, Writable, WriteBatch, WriteOptions};
use std::sync::Arc;

fn open(env: &SimEnv) -> Result<Db, Error> {
    Db::builder()
        .env(Arc::new(env.clone()))
        .memory_budget(MIN_MEMORY_BUDGET)
        .segment_bytes(4096)
        .open("store")
}

fn put_synced(db: &Db, key: &str) {
    let mut batch = WriteBatch::new();
    batch.put(key, "value");
    db.write(batch, Durability::Synced).unwrap();
}

fn segments(env: &SimEnv) -> Vec<String> {
    env.files().into_iter().map(|(path, _)| path).filter(|path| path.ends_with(".wal")).collect()
}

#[test]
fn a_close_whose_syncs_fail_does_not_cost_the_store() {
    let probe = SimEnv::new();
    let db = open(&probe).unwrap();
    put_synced(&db, "first");
    let before = probe.calls();
    db.close().unwrap();
    for at in before..probe.calls() {
        let env = SimEnv::new();
        let db = open(&env).unwrap();
        put_synced(&db, "first");
        env.fail_at(at, Fault::FailedSync);
        let closed = db.close();
        env.clear_faults();
        let env = env.kill();
        let db = open(&env).unwrap_or_else(|e| panic!("call {at}, close {closed:?}: {e}"));
        put_synced(&db, "second");
        for mode in [CrashMode::LoseAll, CrashMode::KeepAll, CrashMode::Subset(at)] {
            let db = open(&env.power_loss(mode)).unwrap_or_else(|e| panic!("call {at}, {mode:?}: {e}"));
            assert!(
                db.contains_key("first").unwrap() && db.contains_key("second").unwrap(),
                "call {at}, {mode:?}"
            );
        }
    }
}

/// If the log cannot be synced, a power loss may take buffered writes. `close` must report that.
#[test]
fn a_close_after_a_failed_sync_reports_it() {
    let env = SimEnv::new();
    let db = open(&env).unwrap();
    db.put("key", "value").unwrap();
    env.fail_from(env.calls(), Fault::FailedSync);
    db.sync().unwrap_err();
    env.clear_faults();
    let closed = db.clone().close();
    assert!(matches!(closed, Err(Error::ReadOnly { .. })), "{closed:?}");
    db.close().unwrap();
    // Opened for reading, a store has nothing to lose.
    Db::builder().env(Arc::new(env)).read_only(true).open("store").unwrap().close().unwrap();
}

#[test]
fn a_store_that_is_opened_often_and_written_little_keeps_a_short_log() {
    for (writes, clean) in [(false, true), (false, false), (true, true), (true, false)] {
        let mut env = SimEnv::new();
        for round in 0..40 {
            let db = open(&env).unwrap();
            assert_eq!(
                db.range(..).count(),
                if writes { round } else { 0 },
                "writes {writes}, clean {clean}"
            );
            if writes {
                put_synced(&db, &format!("{round:02}"));
            }
            if clean {
                db.close().unwrap();
            } else {
                env = env.kill();
            }
            let left = segments(&env).len();
            assert!(left <= if writes { 10 } else { 2 }, "round {round}, writes {writes}: {left} segments");
        }
    }
}

#[test]
fn what_the_manifest_names_is_on_disk_whatever_was_flushed() {
    let env = SimEnv::new();
    let db = open(&env).unwrap();
    let other = db.create_keyspace("other", KeyspaceOptions::new()).unwrap();
    // Large enough to seal the memtable at once. The write is then synced.
    db.put("large", vec![1; MIN_MEMORY_BUDGET / 5]).unwrap();
    db.sync().unwrap();
    // The next write goes to a segment that has no file yet. Once `other` is dropped, nothing needs an
    // older segment.
    let mut batch = WriteBatch::new();
    batch.keyspace(&other).put("key", "value").unwrap();
    let known = segments(&env);
    db.submit(&batch, WriteOptions::new(Durability::Synced)).unwrap();
    assert_eq!(segments(&env), known, "the next segment has no file yet");
    drop(other);
    db.drop_keyspace("other").unwrap();
    db.flush().unwrap();
    let db = open(&env.power_loss(CrashMode::LoseAll)).unwrap();
    assert_eq!(db.get("large").unwrap().unwrap().len(), MIN_MEMORY_BUDGET / 5);
}

/// Sets a feature bit in the header of the newest segment. A program that does not know the feature may only
/// read the log.
#[test]
fn a_log_that_this_version_cannot_write_beside_is_read_and_not_written() {
    let env = SimEnv::new();
    let db = open(&env).unwrap();
    put_synced(&db, "key");
    db.close().unwrap();
    let newest = segments(&env).pop().unwrap();
    let mut bytes = env.read_file(&newest).unwrap();
    bytes[20] |= 1;
    let crc = esker_table::codec::checksum::crc32c(&bytes[..60]);
    bytes[60..64].copy_from_slice(&crc.to_le_bytes());
    env.write_file(&newest, &bytes).unwrap();
    let files = env.files();
    assert!(
        matches!(open(&env).unwrap_err(), Error::Unsupported { path, .. } if newest.ends_with(path.to_str().unwrap()))
    );
    assert_eq!(env.files(), files);
    let db = Db::builder().env(Arc::new(env.clone())).read_only(true).open("store").unwrap();
    assert_eq!(db.get("key").unwrap().unwrap(), b"value");
}

/// A store with two keyspaces, and enough in their memtables to be worth a flush.
fn filled(env: &SimEnv) -> Db {
    let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
    let other = db.keyspace_or_create("other", KeyspaceOptions::new()).unwrap();
    for number in 0..FILLED {
        db.put(number.to_be_bytes(), [1; 2000]).unwrap();
        other.put(number.to_be_bytes(), [2; 2000]).unwrap();
    }
    db
}

const FILLED: u64 = 400;

/// Returns how many bytes the opening has put into memtables.
fn reopen_filled(env: &SimEnv, what: &str) -> u64 {
    let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap_or_else(|e| panic!("{what}: {e}"));
    for (name, byte) in [("default", 1), ("other", 2)] {
        let pairs = db.keyspace(name).unwrap().range(..).map(Result::unwrap);
        assert_eq!(pairs.filter(|(_, value)| *value == [byte; 2000]).count() as u64, FILLED, "{what}");
    }
    db.stats().memtable_bytes
}

#[test]
fn a_close_leaves_nothing_to_replay_and_loses_nothing_wherever_it_fails() {
    let probe = SimEnv::new();
    let db = filled(&probe);
    db.sync().unwrap();
    let before = probe.calls();
    assert!(reopen_filled(&probe.power_loss(CrashMode::LoseAll), "not closed") > FILLED * 4000);
    db.close().unwrap();
    let calls = before..probe.calls();
    assert!(reopen_filled(&probe, "closed") < 2000);
    for at in calls {
        let env = SimEnv::new();
        let db = filled(&env);
        db.sync().unwrap();
        env.fail_from(at, Fault::FailedSync);
        let closed = db.close();
        env.clear_faults();
        reopen_filled(&env.power_loss(CrashMode::Subset(at)), &format!("call {at}, close {closed:?}"));
    }
}

#[test]
fn a_close_that_cannot_write_a_table_still_syncs_the_log() {
    let mut failed_flushes = 0;
    for call in 0.. {
        let env = SimEnv::new();
        let db = filled(&env);
        // With one keyspace to flush, the flush itself has no reason to sync the log.
        db.drop_keyspace("other").unwrap();
        (0..FILLED).for_each(|number| db.put(number.to_le_bytes(), [3; 2000]).unwrap());
        let at = env.calls() + call;
        env.fail_at(at, Fault::Io);
        let closed = db.close();
        if env.calls() <= at {
            break;
        }
        env.clear_faults();
        let db = Db::builder().env(Arc::new(env.power_loss(CrashMode::LoseAll))).open("store").unwrap();
        if closed.is_ok() {
            assert_eq!(db.get((FILLED - 1).to_le_bytes()).unwrap().unwrap(), [3; 2000], "call {call}");
            failed_flushes += u64::from(db.stats().memtable_bytes > FILLED * 2000);
        }
    }
    assert!(failed_flushes > 0);
}
