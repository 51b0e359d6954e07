//! Changes to the directory of an open store: it is moved, the link to it is switched, or its LOCK is
//! removed. The store stays in its directory, and lets no other store write there.

use esker::stats::Event;
use esker::{Db, Error, MIN_MEMORY_BUDGET};
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Opens a store with small files. Also returns the events that it reports.
fn open(path: &Path) -> (Db, Arc<Mutex<Vec<Event>>>) {
    let events: Arc<Mutex<Vec<Event>>> = Arc::default();
    let heard = events.clone();
    let db = Db::builder()
        .memory_budget(MIN_MEMORY_BUDGET)
        .segment_bytes(64 << 10)
        .listener(Arc::new(move |event: &Event| heard.lock().unwrap().push(event.clone())))
        .open(path)
        .unwrap();
    (db, events)
}

/// Writes enough for several segments, tables and compactions.
fn fill(db: &Db, from: u32) {
    for i in from..from + 5000 {
        db.put(i.to_be_bytes(), [i as u8; 200]).unwrap();
    }
    db.flush().unwrap();
    db.compact(..).unwrap();
    db.put(from.to_be_bytes(), "in the log").unwrap();
}

/// Waits, as long as it takes, until the store has reported such an event.
fn hear(events: &Mutex<Vec<Event>>, is_meant: impl Fn(&Event) -> bool) {
    while !events.lock().unwrap().iter().any(&is_meant) {
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn names(path: &Path) -> Vec<PathBuf> {
    fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn a_store_stays_in_the_directory_that_its_path_led_to() {
    let base = tempfile::tempdir().unwrap();
    let at = |name: &str| base.path().join(name);
    let leads_elsewhere =
        |event: &Event| matches!(event, Event::BackgroundError { what } if what.contains("leads elsewhere"));
    fs::create_dir(at("v1")).unwrap();
    fs::create_dir(at("v2")).unwrap();
    symlink("v1", at("current")).unwrap();
    let (db, events) = open(&at("current"));
    fill(&db, 0);
    // A deployment switches the link.
    symlink("v2", at("next")).unwrap();
    fs::rename(at("next"), at("current")).unwrap();
    fill(&db, 5000);
    hear(&events, leads_elsewhere);
    db.checkpoint(at("copy")).unwrap();
    assert!(db.verify().unwrap().is_intact());
    db.close().unwrap();
    assert!(names(&at("v2")).is_empty());
    // Somebody moves the directory, and makes another in its place.
    let (db, events) = open(&at("v1"));
    fs::rename(at("v1"), at("moved")).unwrap();
    fs::create_dir(at("v1")).unwrap();
    fill(&db, 10_000);
    hear(&events, leads_elsewhere);
    assert!(matches!(Db::open(at("moved")), Err(Error::Locked { .. })));
    db.close().unwrap();
    assert!(names(&at("v1")).is_empty());
    for (store, count) in [("moved", 15_000), ("copy", 10_000)] {
        let db = Db::builder().create_if_missing(false).open(at(store)).unwrap();
        assert_eq!(db.range(..).count(), count, "{store}");
        assert!(db.verify().unwrap().is_intact());
    }
}

#[test]
fn a_removed_lock_lets_nobody_in() {
    let dir = tempfile::tempdir().unwrap();
    let (db, events) = open(dir.path());
    let lock = dir.path().join("LOCK");
    fs::remove_file(&lock).unwrap();
    for read_only in [false, true] {
        let refused = Db::builder().read_only(read_only).open(dir.path());
        assert!(matches!(refused, Err(Error::Locked { .. })));
    }
    assert!(matches!(Db::destroy(dir.path()), Err(Error::Locked { .. })));
    let repaired = esker::tools::repair(dir.path(), esker::tools::RepairOptions::new());
    assert!(matches!(repaired, Err(Error::Locked { .. })));
    hear(
        &events,
        |event| matches!(event, Event::BackgroundError { what } if what.contains("LOCK was removed")),
    );
    fill(&db, 0);
    // A program that locks only the file LOCK, as earlier versions do, can get in before the store notices.
    let other = loop {
        fs::remove_file(&lock).unwrap();
        let other = File::create(&lock).unwrap();
        if other.try_lock().is_ok() {
            break other;
        }
    };
    hear(&events, |event| matches!(event, Event::ReadOnly { .. }));
    assert!(matches!(db.put("k", "v"), Err(Error::ReadOnly { .. })));
    drop(other);
}

#[test]
fn the_writes_of_a_removed_log_are_saved() {
    for noticed_by in ["background work", "verify", "close"] {
        let dir = tempfile::tempdir().unwrap();
        let (db, events) = open(dir.path());
        fill(&db, 0);
        db.put("before", "").unwrap();
        for path in names(dir.path()).into_iter().filter(|path| path.extension().is_some_and(|x| x == "wal"))
        {
            fs::remove_file(path).unwrap();
        }
        match noticed_by {
            "background work" => hear(&events, |event| format!("{event:?}").contains("saves its writes")),
            "verify" => assert!(db.verify().unwrap().is_intact()),
            _ => {}
        }
        db.put("after", "").unwrap();
        db.close().unwrap();
        assert_eq!(Db::open(dir.path()).unwrap().range(..).count(), 5002, "{noticed_by}");
    }
}

#[test]
fn a_removed_directory_takes_no_more_writes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let (db, events) = open(&path);
    fs::remove_dir_all(&path).unwrap();
    hear(&events, |event| matches!(event, Event::ReadOnly { .. }));
    assert!(matches!(db.put("k", "v"), Err(Error::ReadOnly { .. })));
}

#[test]
fn a_store_that_is_still_held_says_by_what() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    db.put("k", "v").unwrap();
    let snapshot = db.snapshot();
    drop(db);
    let refused = Db::open(dir.path()).unwrap_err().to_string();
    assert!(refused.contains("this process itself, which has 1 handle"), "{refused}");
    assert!(refused.contains("and 1 snapshot"), "{refused}");
    drop(snapshot);
    Db::open(dir.path()).unwrap();
}

#[test]
fn an_iterator_from_before_a_flush_outlives_its_store() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Db::builder().memory_budget(MIN_MEMORY_BUDGET).open(dir.path()).unwrap();
    let fill = |db: &Db, value: u8| {
        (0..1000u32).for_each(|i| db.put(i.to_be_bytes(), [value]).unwrap());
        db.flush().unwrap();
    };
    fill(&open(), 1);
    let begun = {
        let db = open();
        let begun = db.range(..);
        fill(&db, 2);
        begun
    };
    let db = open();
    db.compact(..).unwrap();
    db.close().unwrap();
    // The next opening removes the old tables.
    open().close().unwrap();
    assert_eq!(begun.filter(|entry| entry.as_ref().unwrap().1 == [1][..]).count(), 1000);
}

#[test]
fn an_iterator_that_outlives_its_store_keeps_what_it_began_with() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Db::builder().memory_budget(MIN_MEMORY_BUDGET).open(dir.path()).unwrap();
    let count = 20_000u32;
    let fill = |db: &Db, value: u8| {
        (0..count).for_each(|i| db.put(i.to_be_bytes(), [value; 100]).unwrap());
        db.flush().unwrap();
    };
    fill(&open(), 1);
    let (fresh, begun) = {
        let db = open();
        let mut begun = db.range(..);
        begun.next();
        (db.range(..), begun)
    };
    let db = open();
    fill(&db, 2);
    db.compact(..).unwrap();
    db.close().unwrap();
    // This opening removes the old tables, although the iterators still need them.
    open().close().unwrap();
    for (left, expected) in [(fresh, count), (begun, count - 1)] {
        let values = left.map(|entry| entry.unwrap().1);
        assert_eq!(values.filter(|value| *value == [1; 100]).count() as u32, expected);
    }
}
