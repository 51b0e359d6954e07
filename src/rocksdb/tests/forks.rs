//! A forked child inherits a store that keeps its log, and a locked key. Nothing that it does may write or
//! hang.
//!
//! This file uses `unsafe` to fork. The child never returns to the test harness, whose threads it lacks.

#![cfg(unix)]
#![allow(unsafe_code)]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker_rocksdb::*;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// A child that hangs is ended after so many seconds.
const PATIENCE: u32 = 120;

/// Runs `work` in a child. Returns its status.
fn in_child(work: impl FnOnce()) -> i32 {
    let mut status = -1;
    // SAFETY: see the head of this file. `waitpid` writes only `status`.
    unsafe {
        let child = libc::fork();
        if child == 0 {
            libc::alarm(PATIENCE);
            libc::_exit(i32::from(catch_unwind(AssertUnwindSafe(work)).is_err()));
        }
        assert_eq!(libc::waitpid(child, &raw mut status, 0), child);
    }
    status
}

#[test]
fn a_child_is_refused_at_once_and_leaves_the_files_alone() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::default().with_text("create_if_missing=true; WAL_ttl_seconds=1000").unwrap();
    let store =
        Arc::new(Store::open(dir.path(), &options, &[("default", &options)], Access::Write).unwrap().0);
    let family = store.default_family().clone();
    let locking = Arc::new(LockingStore::new(store.clone(), LockOptions::default()));
    let mut holder = Transaction::locking(&locking, WriteOptions::default(), TransactionOptions::default());
    holder.write(Write::Put, &family, b"key", b"parent").unwrap();
    let log = || std::fs::read(dir.path().join("LOG")).unwrap();
    let before = log();

    let mut all = Some((store, locking, holder));
    let status = in_child(|| {
        let (store, locking, holder) = all.take().unwrap();
        let put = locking.write_one(&WriteOptions::default(), Write::Put, &family, b"key", b"child");
        for refused in [put, store.compact(&family, None, None), store.stop_background_work(true)] {
            assert!(refused.unwrap_err().to_string().contains("forked"));
        }
        drop((holder, locking, store));
    });
    assert_eq!((status, log()), (0, before));

    let (store, _, mut holder) = all.unwrap();
    holder.commit().unwrap();
    assert_eq!(store.get(&ReadOptions::default(), &family, b"key").unwrap().unwrap(), "parent");
}
