//! A forked child inherits a busy store, with all its handles. Nothing that it does may write or hang.
//!
//! This file uses `unsafe` to fork. The child never returns to the test harness, whose threads it lacks.

#![allow(unsafe_code)]

use esker::memory::Pool;
use esker::{Db, Durability, Error, KeyspaceOptions, Readable, WriteBatch, WriteOptions};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// A child that hangs is ended after so many seconds.
const PATIENCE: u32 = 120;

/// Returns `None` in the child. The parent waits for the child, and gets its status.
fn fork() -> Option<i32> {
    let mut status = -1;
    // SAFETY: see the head of this file. `waitpid` writes only `status`.
    unsafe {
        let child = libc::fork();
        if child == 0 {
            libc::alarm(PATIENCE);
            return None;
        }
        assert_eq!(libc::waitpid(child, &raw mut status, 0), child);
    }
    Some(status)
}

fn exit(is_good: bool) -> ! {
    // SAFETY: it takes a number, and ends the process.
    unsafe { libc::_exit(i32::from(!is_good)) }
}

#[track_caller]
fn refused<T>(result: esker::Result<T>) {
    assert!(matches!(result, Err(Error::Forked)), "{:?}", result.map(drop));
}

fn try_calls(db: &Db) {
    refused(db.put("child", ""));
    refused(db.delete_range(..));
    refused(db.get("k"));
    refused(db.snapshot().get("k"));
    refused(db.first());
    refused(db.view());
    refused(db.transaction(|tx| tx.put("child", "")));
    refused(db.ingest(|to| to.put("child", "")));
    refused(db.create_keyspace("child", KeyspaceOptions::new()));
    refused(db.drop_keyspace("passing"));
    refused(db.drop_tables(..));
    refused(db.sync());
    refused(db.flush());
    refused(db.compact(..));
    refused(db.pause_compaction());
    refused(db.step_background());
    refused(db.wait_for_compaction(Duration::MAX));
    refused(db.keep_changes("child"));
    refused(db.watch(""));
    refused(db.verify());
    refused(db.checkpoint(db.path().join("copy")));
    refused(db.backup(db.path().join("backup")));
    assert!(db.stats().read_only.unwrap().contains("forked"));
    assert!(db.options().log && db.keyspaces()[0] == "default" && db.compaction_due().is_none());
    db.purge_expired_keys();
    drop(db.keep_files());
}

/// Forks while it has one handle of each kind. Returns the status of the child.
fn fork_with_handles(db: &Db, pool: &Pool) -> i32 {
    let (snapshot, mut range, mut cursor) = (db.snapshot(), db.range(..), db.cursor().unwrap());
    let (tx, mut watch, kept) = (db.begin(), db.watch("").unwrap(), db.keep_files());
    tx.lock("k").and_then(|()| tx.put("child", "")).unwrap();
    let submit =
        || db.submit(WriteBatch::new().put("k", "v"), WriteOptions::new(Durability::Synced).deferred(true));
    let (mut future, commit) = (submit().unwrap().into_future(), submit().unwrap());
    let own = tempfile::tempdir().unwrap();
    if let Some(status) = fork() {
        return status;
    }
    let tried = catch_unwind(AssertUnwindSafe(|| {
        try_calls(db);
        refused(snapshot.get("k"));
        refused(range.next().unwrap());
        refused(cursor.next());
        refused(tx.commit());
        refused(watch.next().unwrap());
        refused(commit.wait());
        let polled = std::pin::Pin::new(&mut future).poll(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(polled, Poll::Ready(Err(Error::Forked))));
        refused(Db::builder().pool(pool).open(own.path()));
        drop((snapshot, range, cursor, watch, kept));
        db.clone().close().unwrap();

        assert!(matches!(Db::open(db.path()), Err(Error::Locked { .. })));
        Db::open(own.path()).and_then(|own| own.put("k", "v")).unwrap();
    }));
    exit(tried.is_ok())
}

#[test]
fn a_child_of_a_busy_parent_fails_at_once() {
    let (dir, pool) = (tempfile::tempdir().unwrap(), Pool::new(1 << 20, 2).unwrap());
    let db = Db::builder().pool(&pool).open(dir.path()).unwrap();
    let is_done = AtomicBool::new(false);
    let rounds = || (0u32..).take_while(|_| !is_done.load(Ordering::Relaxed));
    let (statuses, written) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| rounds().inspect(|n| db.put(format!("parent/{n}"), "").unwrap()).count());
        scope.spawn(|| {
            rounds().for_each(|_| drop((db.snapshot(), db.stats(), db.options(), db.begin().lock("l"))))
        });
        let statuses: Vec<i32> =
            (0..20).map(|_| fork_with_handles(&db, &pool)).take_while(|&status| status == 0).collect();
        is_done.store(true, Ordering::Relaxed);
        (statuses, writer.join().unwrap())
    });
    assert_eq!(statuses.len(), 20);
    db.close().unwrap();
    let db = Db::open(dir.path()).unwrap();
    assert_eq!((db.prefix("parent/").count(), db.get("child").unwrap()), (written, None));
}

#[test]
fn a_child_from_within_an_ingest_leaves_the_files_to_its_parent_and_reads_beside_it() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    db.put("a", "").unwrap();
    let mut status = None;
    let ingested = db.ingest(|to| to.put("b", "").inspect(|()| status = fork()));
    if status.is_none() {
        drop(db);
        let seen = Db::open_reader(dir.path()).and_then(|reader| reader.len());
        exit(matches!((ingested, seen), (Err(Error::Forked), Ok(1))));
    }
    assert_eq!((status, ingested.unwrap()), (Some(0), 1));
    db.close().unwrap();
    assert_eq!(Db::open(dir.path()).unwrap().len().unwrap(), 2);
}

#[test]
fn a_child_does_not_keep_the_lock_of_its_dead_parent() {
    use std::io::{Read, Write};
    let dir = tempfile::tempdir().unwrap();
    let (mut ours, mut childs) = std::os::unix::net::UnixStream::pair().unwrap();
    let Some(status) = fork() else {
        let db = Db::open(dir.path());
        // SAFETY: see the head of this file.
        if unsafe { libc::fork() } == 0 {
            drop(ours);
            let _ = childs.write_all(b"!").and_then(|()| childs.read(&mut [0]));
        }
        exit(db.is_ok())
    };
    ours.read_exact(&mut [0]).unwrap();
    assert_eq!(status, 0);
    Db::open(dir.path()).unwrap();
}
