//! Checkpoints: which directories they replace, which files they need, and which writes they have.

use esker::env::Env;
use esker::testing::SimEnv;
use esker::{Db, Error, KeyspaceOptions};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

#[test]
fn what_a_crash_left_of_a_checkpoint_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path().join("store")).unwrap();
    db.put("k", "v").unwrap();
    let (copy, tmp) = (dir.path().join("copy"), dir.path().join("copy.tmp"));
    std::fs::create_dir(&tmp).unwrap();
    std::fs::write(tmp.join("000001.wal"), "half").unwrap();
    std::fs::write(tmp.join("unfinished-checkpoint"), "").unwrap();
    db.checkpoint(&copy).unwrap();
    assert!(!tmp.exists());
    assert!(
        std::fs::read_dir(&copy).unwrap().all(|file| file.unwrap().file_name() != "unfinished-checkpoint")
    );
    assert!(Db::open(&copy).unwrap().contains_key("k").unwrap());
}

#[test]
fn a_checkpoint_never_replaces_another_store() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path().join("store")).unwrap();
    let (copy, tmp) = (dir.path().join("copy"), dir.path().join("copy.tmp"));
    let mut other = Some(Db::open(&tmp).unwrap());
    other.as_ref().unwrap().put("k", "the only copy").unwrap();
    for _ in 0..2 {
        let refused = db.checkpoint(&copy).unwrap_err();
        assert!(matches!(&refused, Error::NotEmpty { path, .. } if *path == tmp), "{refused}");
        assert!(!copy.exists());
        // The next time, the other store is closed.
        drop(other.take());
    }
    assert_eq!(Db::open(&tmp).unwrap().get("k").unwrap().unwrap(), "the only copy");
}

#[test]
fn a_segment_that_is_missing_is_no_checkpoint_without_it() {
    let env = SimEnv::new();
    let open = || Db::builder().env(Arc::new(env.clone())).segment_bytes(1 << 12).open("store").unwrap();
    let wals = |env: &SimEnv| {
        let mut wals: Vec<String> = env.files().into_iter().map(|(path, _)| path).collect();
        wals.retain(|path| path.starts_with("/store/") && path.ends_with(".wal"));
        wals
    };
    for missing in 0..3 {
        let db = open();
        for i in 0..40u32 {
            db.put(i.to_be_bytes(), [1; 400]).unwrap();
        }
        let wals = wals(&env);
        assert!(wals.len() > 3, "{wals:?}");
        let lost = &wals[[0, 1, wals.len() - 1][missing]];
        let rename = |from: &str, to: &str| env.rename(Path::new(from), Path::new(to)).unwrap();
        rename(lost, "store/away");
        let error = db.checkpoint("copy").unwrap_err();
        assert!(
            matches!(&error, Error::MissingFile { path, .. } if lost.ends_with(path.to_str().unwrap())),
            "{error}"
        );
        rename("store/away", lost);
        // The store itself still works.
        db.put("after", "it").unwrap();
        db.checkpoint(format!("copy{missing}")).unwrap();
    }
}

#[test]
fn writes_to_a_keyspace_without_a_log_while_the_store_is_closed_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let late: Arc<std::sync::Mutex<Option<esker::Keyspace>>> = Arc::default();
    let writer = late.clone();
    // At this event, `close` has flushed the keyspace once. The write comes after that flush, and before
    // `close` stops writers.
    let listener = move |event: &esker::stats::Event| {
        let writer = match event {
            esker::stats::Event::FlushEnd { .. } => writer.lock().unwrap().take(),
            _ => None,
        };
        if let Some(keyspace) = writer {
            let write = move || keyspace.put("late", "v").unwrap();
            std::thread::spawn(write).join().unwrap();
        }
    };
    let open = |db: esker::Builder| db.open(dir.path()).unwrap();
    let db = open(Db::builder().listener(Arc::new(listener)));
    let keyspace = db.create_keyspace("unlogged", KeyspaceOptions::new().log(false)).unwrap();
    keyspace.put("early", "v").unwrap();
    *late.lock().unwrap() = Some(keyspace.clone());
    db.close().unwrap();
    let db = open(Db::builder());
    let keyspace = db.keyspace("unlogged").unwrap();
    assert!(keyspace.contains_key("early").unwrap());
    assert!(keyspace.contains_key("late").unwrap(), "an acknowledged write was lost by a clean close");
}

/// The copy would not open.
#[test]
fn a_segment_with_a_damaged_header_is_an_error() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
    db.put("k", "v").unwrap();
    let is_log = |path: &String| path.ends_with(".wal");
    let log = env.files().into_iter().map(|(path, _)| path).find(is_log).unwrap();
    let bytes = env.read_file(&log).unwrap();
    let mut damaged = bytes.clone();
    damaged[20] ^= 1;
    env.write_file(&log, &damaged).unwrap();
    let refused = db.checkpoint("copy").unwrap_err();
    assert!(refused.is_corruption(), "{refused}");
    env.write_file(&log, &bytes).unwrap();
    db.checkpoint("copy").unwrap();
}

/// A thread writes each number to a keyspace without a log first, and then to one with a log.
#[test]
fn a_checkpoint_has_all_writes_up_to_a_moment() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path().join("store")).unwrap();
    let unlogged = db.create_keyspace("unlogged", KeyspaceOptions::new().log(false)).unwrap();
    let is_over = AtomicBool::new(false);
    let counts = std::thread::scope(|scope| {
        scope.spawn(|| {
            for i in (0..u32::MAX).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                unlogged.put(i.to_be_bytes(), "").unwrap();
                db.put(i.to_be_bytes(), "").unwrap();
            }
        });
        let copies = (0..5).map(|round| {
            std::thread::sleep(Duration::from_millis(5));
            let path = dir.path().join(format!("copy{round}"));
            db.checkpoint(&path)?;
            let copy = Db::open(&path)?;
            Ok((copy.keyspace("unlogged")?.range(..).count(), copy.range(..).count()))
        });
        let counts: Result<Vec<_>, Error> = copies.collect();
        is_over.store(true, Ordering::Relaxed);
        counts.unwrap()
    });
    assert!(counts.iter().all(|(first, second)| *first == *second || *first == second + 1), "{counts:?}");
}
