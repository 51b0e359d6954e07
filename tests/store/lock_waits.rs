//! An opening can wait until the store is closed elsewhere.

use esker::{Atomic, Db, Error};
use std::time::Duration;

#[test]
fn runs_that_overlap_take_turns_from_the_creation_on() {
    let dir = tempfile::tempdir().unwrap();
    let run = || {
        let db = Db::builder().wait_for_lock(Duration::MAX).open(dir.path().join("new")).unwrap();
        db.increment("runs", 1, None).unwrap()
    };
    let mut counts =
        std::thread::scope(|scope| [(); 8].map(|()| scope.spawn(run)).map(|one| one.join().unwrap()));
    counts.sort_unstable();
    assert_eq!(counts, [1, 2, 3, 4, 5, 6, 7, 8]);
}

#[test]
fn the_wait_ends_at_its_limit() {
    let dir = tempfile::tempdir().unwrap();
    let _open = Db::open(dir.path()).unwrap();
    let second = Db::builder().wait_for_lock(Duration::from_millis(30)).open(dir.path());
    assert!(matches!(second, Err(Error::Locked { .. })));
}
