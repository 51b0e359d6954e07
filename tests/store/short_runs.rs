//! Programs that open a store, do little, and close it.

use super::key;
use esker::testing::{Call, CrashMode, Fault, SimEnv};
use esker::{Db, Durability, Error, KeyspaceOptions, Readable, WriteBatch};
use std::sync::Arc;
use std::time::Duration;

fn open(env: &SimEnv) -> esker::Result<Db> {
    Db::builder().env(Arc::new(env.clone())).open("/store")
}

fn write(db: &Db, run: u64) -> esker::Result<()> {
    let mut batch = WriteBatch::new();
    (0..3).for_each(|n| _ = batch.put(key(3 * run + n), [run as u8; 100]));
    db.write(batch, Durability::Synced)
}

/// The calls of a run that change the disk.
fn changes(env: &SimEnv, work: impl FnOnce(&Db)) -> Vec<Call> {
    env.start_trace();
    let first = env.calls();
    let db = open(env).unwrap();
    work(&db);
    while db.step_background().unwrap() {}
    db.close().unwrap();
    // A look at the reserve gives it the length that it has.
    let is_change =
        |call: &Call| call.number >= first && call.op.changes() && !call.path.ends_with("ESKER-RESERVE");
    env.trace().into_iter().filter(is_change).collect()
}

#[test]
fn a_run_that_only_reads_changes_nothing() {
    let env = SimEnv::new();
    changes(&env, |db| {
        let hour = KeyspaceOptions::new().ttl(Duration::from_secs(3600));
        db.create_keyspace("sessions", hour).unwrap().put("token", "ada").unwrap();
        write(db, 0).unwrap();
    });
    env.advance(Duration::from_secs(10));
    assert_eq!(changes(&env, |db| assert_eq!(db.len().unwrap(), 3)), []);
}

#[test]
fn a_run_that_writes_takes_three_syncs_and_the_files_stay_short() {
    const RUNS: u64 = 1000;
    let env = SimEnv::new();
    changes(&env, |_| ());
    let mut syncs = 0;
    for run in 0..RUNS {
        let calls = changes(&env, |db| write(db, run).unwrap());
        assert!(calls.iter().all(|call| call.op != esker::testing::Op::Reserve), "{calls:?}");
        syncs += calls.iter().filter(|call| call.op.syncs()).count() as u64;
    }
    assert!((3 * RUNS..3 * RUNS + RUNS / 20).contains(&syncs), "{syncs}");
    let manifests = env.files().into_iter().filter(|(name, _)| name.contains("MANIFEST"));
    assert!(manifests.map(|(_, len)| len).sum::<u64>() < 20 << 10);
    assert_eq!(open(&env).unwrap().len().unwrap(), 3 * RUNS);
}

#[test]
fn no_failure_of_one_run_costs_a_write_of_the_next() {
    for fault in [Fault::Stop, Fault::Io, Fault::FailedSync, Fault::NoSpace] {
        for call in 0.. {
            let env = SimEnv::new();
            changes(&env, |db| write(db, 0).unwrap());
            env.fail_at(env.calls() + call, fault);
            let mut is_written = false;
            let before = env.calls();
            let _ = open(&env).and_then(|db| {
                is_written = write(&db, 1).is_ok();
                db.close()
            });
            if env.calls() <= before + call {
                break;
            }
            // The process dies, and the page cache keeps what no sync has written.
            let env = env.kill();
            let db = open(&env).unwrap();
            write(&db, 2).unwrap();
            let len = db.len().unwrap();
            assert!(len == 9 || (len == 6 && !is_written), "{fault:?} at {call}: {len}");
            let after = open(&env.power_loss(CrashMode::LoseAll)).unwrap();
            assert_eq!(after.len().unwrap(), len, "{fault:?} at {call}");
        }
    }
}

#[test]
fn a_log_that_has_lost_the_last_run_is_noticed() {
    let env = SimEnv::new();
    changes(&env, |db| write(db, 0).unwrap());
    let (log, _) = env.files().into_iter().find(|(name, _)| name.ends_with(".wal")).unwrap();
    let earlier = env.read_file(&log).unwrap();
    changes(&env, |db| write(db, 1).unwrap());
    env.write_file(&log, &earlier).unwrap();
    assert!(matches!(open(&env), Err(Error::Corruption { .. })));
}

#[test]
fn a_feed_gets_no_changes_of_an_earlier_run_from_the_same_segment() {
    let env = SimEnv::new();
    changes(&env, |db| write(db, 0).unwrap());
    let db = open(&env).unwrap();
    write(&db, 1).unwrap();
    assert!(matches!(db.changes(1), Err(Error::ChangesGone { .. })));
    assert!(db.changes(4).unwrap().next_timeout(Duration::ZERO).unwrap().is_some());
}

#[cfg(unix)]
#[test]
fn a_copy_made_of_hard_links_does_not_get_the_later_writes() {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    Db::open(dir.path()).and_then(|db| write(&db, 0)).unwrap();
    for entry in std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
        std::fs::hard_link(entry.path(), copy.path().join(entry.file_name())).unwrap();
    }
    Db::open(dir.path()).and_then(|db| write(&db, 1)).unwrap();
    assert_eq!([&dir, &copy].map(|dir| Db::open(dir.path()).unwrap().len().unwrap()), [6, 3]);
}

#[cfg(unix)]
#[test]
fn a_copy_made_of_symbolic_links_does_not_write_to_the_original() {
    let (dir, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    write(&Db::open(dir.path()).unwrap(), 0).unwrap();
    for file in std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
        let (from, to) = (file.path(), copy.path().join(file.file_name()));
        if from.extension().is_some_and(|extension| extension == "wal") {
            std::os::unix::fs::symlink(from, to).unwrap();
        } else {
            std::fs::copy(from, to).unwrap();
        }
    }
    write(&Db::open(copy.path()).unwrap(), 1).unwrap();
    assert_eq!([&dir, &copy].map(|dir| Db::open(dir.path()).unwrap().len().unwrap()), [3, 6]);
}

#[test]
fn a_run_that_only_flushes_removes_the_log_of_earlier_runs() {
    let env = SimEnv::new();
    changes(&env, |db| (0..100).for_each(|run| write(db, run).unwrap()));
    changes(&env, |db| db.flush().unwrap());
    let segments = env.files().into_iter().filter(|(name, _)| name.ends_with(".wal"));
    assert!(segments.map(|(_, len)| len).sum::<u64>() < 1 << 10);
}
