//! Renamed keyspaces, beside power losses, readers, feeds and the builder's options.

use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Db, Error, KeyspaceOptions};
use std::sync::Arc;
use std::time::Duration;

#[test]
fn a_new_name_never_survives_without_the_earlier_writes() {
    let open = |env| Db::builder().env(Arc::new(env)).open("store").unwrap();
    for calls in 0.. {
        let env = SimEnv::new();
        let db = open(env.clone());
        db.create_keyspace("old", KeyspaceOptions::new()).unwrap().put("k", "v").unwrap();
        env.fail_from(env.calls() + calls, Fault::NoSpace);
        let is_done = db.rename_keyspace("old", "new").is_ok();
        let db = open(env.power_loss(CrashMode::LoseAll));
        match db.keyspace("new") {
            Ok(new) => assert!(new.contains_key("k").unwrap() && db.keyspace("old").is_err()),
            Err(_) => assert!(!is_done && db.keyspace("old").is_ok()),
        }
        if is_done {
            break;
        }
    }
}

#[test]
fn handles_and_readers_follow_and_the_old_name_is_free() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let typed = |db: &Db, name| db.typed_keyspace::<u8, u8>(name, KeyspaceOptions::new()).unwrap();
    let written = typed(&db, "old");
    let reader = Db::open_reader(dir.path()).unwrap();
    let read = typed(&reader, "old");
    let feed = read.watch(1).unwrap();
    db.rename_keyspace("old", "new").and(written.put(1, &2)).unwrap();
    assert!(matches!(reader.catch_up(), Err(Error::Invalid { .. })));
    drop(feed);
    reader.catch_up().unwrap();
    assert_eq!((written.raw().name(), read.raw().name(), read.get(1).unwrap()), ("new", "new", Some(2)));
    assert!(typed(&db, "old").is_empty().unwrap());
    written.raw().set_options(KeyspaceOptions::new().block_bytes(512)).unwrap();
    db.drop_keyspace("old").and(db.close()).unwrap();
    assert_eq!(typed(&Db::open(dir.path()).unwrap(), "new").get(1).unwrap(), Some(2));
}

#[test]
fn a_name_that_would_mislead_a_feed_or_bring_other_options_is_refused() {
    let brief = KeyspaceOptions::new().ttl(Duration::from_secs(1));
    let db = Db::builder().keyspace_options("brief", brief).in_memory().unwrap();
    let old = db.create_keyspace("old", KeyspaceOptions::new()).unwrap();
    for (from, to) in [("old", "brief"), ("old", ""), ("default", "new")] {
        assert!(matches!(db.rename_keyspace(from, to), Err(Error::Invalid { .. })), "{from} to {to}");
    }
    assert!(matches!(db.rename_keyspace("old", "default"), Err(Error::KeyspaceExists { .. })));
    let _feed = old.watch("").unwrap();
    assert!(matches!(db.rename_keyspace("old", "new"), Err(Error::Invalid { .. })));
    assert_eq!(db.keyspaces(), ["default", "old"]);
}

#[test]
fn a_feed_knows_a_keyspace_only_by_its_last_name() {
    for drops in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::open(dir.path()).unwrap();
        let keyspace = db.create_keyspace("draft", KeyspaceOptions::new()).unwrap();
        db.put("keeps the log", "").unwrap();
        let since = db.seqno() + 1;
        keyspace.ingest(|to| to.put("a", "")).unwrap();
        db.rename_keyspace("draft", "live").unwrap();
        let mut feed = db.changes(since).unwrap();
        keyspace.put("b", "").and_then(|()| db.sync()).unwrap();
        if drops {
            db.drop_keyspace("live").unwrap();
        }
        let changes = std::iter::from_fn(|| feed.try_next().unwrap()).flat_map(|batch| batch.changes);
        let names: Vec<String> = changes.map(|change| change.keyspace.to_string()).collect();
        assert_eq!(names, vec!["live"; 2 + usize::from(drops)]);
    }
}
