//! What subscriptions keep, and how readers learn that changes are lost.

use super::{builder, fill, kept, lines, open};
use esker::changes::{ChangeKind, seqno_at};
use esker::env::Env;
use esker::testing::{Fault, SimEnv};
use esker::tools::{Backups, RepairOptions};
use esker::{Db, Error};
use std::path::Path;
use std::sync::Arc;

#[test]
fn the_slowest_subscription_decides_what_stays() {
    let env = SimEnv::new();
    let db = open(&env);
    db.put("before", "").unwrap();
    assert_eq!(["fast", " slow one "].map(|name| seqno_at(db.keep_changes(name).unwrap())), [2, 2]);
    drop(db);
    // Some openings write nothing, and none of them knows of the readers.
    for count in [30, 0, 0, 30, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 40] {
        fill(&open(&env), count);
    }
    let db = open(&env);
    db.confirm_changes("fast", 102).unwrap();
    db.confirm_changes("fast", 50).unwrap();
    assert_eq!(seqno_at(db.keep_changes("fast").unwrap()), 102);
    assert_eq!(lines(&mut db.changes(2).unwrap()).len(), 100);
    let [slow, fast] = &db.subscriptions().unwrap()[..] else { panic!() };
    assert!(
        slow.name == " slow one " && slow.since == 2 && slow.bytes > 40_000 && fast.bytes < 4000,
        "{slow:?} {fast:?}"
    );

    let before = kept(&env).len();
    db.confirm_changes(" slow one ", 62).unwrap();
    assert!(kept(&env).len() < before / 2);
    assert!(matches!(db.changes(2), Err(Error::ChangesGone { .. })));
    assert_eq!(lines(&mut db.changes(62).unwrap()).len(), 40);
    assert!(db.release_changes(" slow one ").unwrap() && !db.release_changes(" slow one ").unwrap());
    assert_eq!(kept(&env), [""; 0]);

    // Each opening begins a segment. An idle reader does not keep them.
    drop(db);
    let db = open(&env);
    assert_eq!((kept(&env).len(), lines(&mut db.changes(102).unwrap()).len()), (0, 0));
    db.confirm_changes("fast", 102).unwrap();
    assert_eq!(kept(&env), [""; 0]);

    assert!(matches!(db.confirm_changes(" slow one ", 70), Err(Error::Invalid { .. })));
    assert!(matches!(db.confirm_changes("fast", 103), Err(Error::ChangesGone { .. })));
    for name in ["", "a\nb", &"n".repeat(256)] {
        assert!(matches!(db.keep_changes(name), Err(Error::Invalid { .. })));
    }
    drop(db);
    let db = builder(&env).read_only(true).open("store").unwrap();
    for refused in [
        db.keep_changes("new").map(drop),
        db.confirm_changes("fast", 102),
        db.release_changes("fast").map(drop),
    ] {
        assert!(matches!(refused, Err(Error::ReadOnly { .. })));
    }
}

#[test]
fn the_log_keeps_earlier_versions_from_writing_while_there_is_a_subscription() {
    let env = SimEnv::new();
    let is_guarded = || {
        let newest = env
            .files()
            .into_iter()
            .map(|(path, _)| path)
            .filter(|path| path.starts_with("/store/0") && path.ends_with(".wal"))
            .max();
        env.read_file(newest.unwrap()).unwrap()[20] == 2
    };
    let db = open(&env);
    assert!(!is_guarded());
    db.keep_changes("reader").unwrap();
    assert!(is_guarded());
    fill(&db, 30);
    assert!(is_guarded());
    drop(db);
    let db = open(&env);
    assert!(is_guarded());
    db.release_changes("reader").unwrap();
    drop(db);
    drop(open(&env));
    assert!(!is_guarded() && env.read_file("store/CHANGES").is_err());
}

/// Asserts that the subscription `reader` has lost its changes, and that a new one works.
fn assert_lost(db: &Db, why: &str) {
    let next = db.snapshot().seqno() + 1;
    for refused in
        [db.keep_changes("reader").map(drop), db.changes(next).map(drop), db.confirm_changes("reader", next)]
    {
        assert!(
            matches!(&refused, Err(Error::ChangesGone { what, .. }) if what.contains(why)),
            "{refused:?}"
        );
    }
    assert!(db.subscriptions().unwrap()[0].lost.is_some());
    db.release_changes("reader").unwrap();
    assert_eq!(seqno_at(db.keep_changes("reader").unwrap()), next);
    fill(db, 30);
    assert_eq!(lines(&mut db.changes(next).unwrap()).len(), 30);
}

#[test]
fn a_repair_a_checkpoint_and_a_restore_tell_the_reader_to_begin_again() {
    let env = SimEnv::new();
    let db = open(&env);
    db.keep_changes("reader").unwrap();
    fill(&db, 30);
    db.checkpoint("copy").unwrap();
    db.backup("backups").unwrap();
    drop(db);
    Backups::open_in(Arc::new(env.clone()), "backups").unwrap().restore(None, "restored").unwrap();
    for copy in ["copy", "restored"] {
        assert_lost(&builder(&env).open(copy).unwrap(), "checkpoint or a backup");
    }
    let repair = || esker::tools::repair("store", RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
    repair();
    assert_eq!(lines(&mut open(&env).changes(1).unwrap()).len(), 30, "an intact store is not repaired");
    env.remove_file(Path::new("store/CURRENT")).unwrap();
    let table = env
        .files()
        .into_iter()
        .find(|(path, _)| path.starts_with("/store/") && path.ends_with(".sst"))
        .unwrap();
    env.flip(table.0, 100, 1).unwrap();
    repair();
    drop(open(&env));
    assert_eq!(kept(&env), [""; 0]);
    assert_lost(&open(&env), "repaired");
}

#[test]
fn damage_to_the_kept_log_is_an_error_that_names_the_file() {
    let whole = SimEnv::new();
    let db = open(&whole);
    db.keep_changes("reader").unwrap();
    fill(&db, 40);
    drop(db);
    let damages: [fn(&SimEnv, &str); 4] = [
        |env, path| env.remove_file(Path::new(path)).unwrap(),
        |env, path| env.flip(path, 600, 1).unwrap(),
        |env, path| env.truncate(Path::new(path), 64).unwrap(),
        |env, path| env.truncate(Path::new(path), 10).unwrap(),
    ];
    for (path, damage) in kept(&whole).iter().flat_map(|path| damages.map(|damage| (path, damage))) {
        let env = whole.kill();
        damage(&env, path);
        let db = builder(&env).read_only(true).open("store").unwrap();
        let error = db.changes(1).and_then(Iterator::collect::<Result<Vec<_>, _>>).unwrap_err();
        assert!(error.is_corruption() && error.to_string().contains(&path[1..]), "{path}: {error}");
    }
    whole.flip("store/CHANGES", 20, 1).unwrap();
    let error = builder(&whole).open("store").unwrap_err().to_string();
    assert!(error.contains("CHANGES") && error.contains("remove it"), "{error}");
    whole.remove_file(Path::new("store/CHANGES")).unwrap();
    assert_eq!(open(&whole).range(..).count(), 40);
}

#[test]
fn an_ingest_that_fails_at_any_call_is_reported_if_and_only_if_it_has_happened() {
    for at in 0.. {
        let env = SimEnv::new();
        let db = open(&env);
        db.keep_changes("reader").unwrap();
        db.keep_changes("other").unwrap();
        env.fail_at(env.calls() + at, Fault::Io);
        let _ = db.ingest(|tables| tables.put("k", "v"));
        if env.faults_fired() == 0 {
            break;
        }
        let seen = db.changes(1).unwrap().try_next().ok().flatten();
        let _ = db.put("later", "");
        if at % 2 == 0 || db.sync().is_err() {
            // This writes the file of the subscriptions again.
            db.release_changes("other").unwrap();
        }
        let db = open(&env.kill());
        let first = db.changes(1).unwrap().try_next().unwrap();
        assert!(seen.is_none() || seen == first, "call {at}");
        let is_reported = first.is_some_and(|batch| batch.changes[0].kind == ChangeKind::Ingested);
        assert_eq!(is_reported, db.contains_key("k").unwrap(), "call {at}");
    }
}

#[test]
fn a_reader_frees_a_full_disk() {
    let env = SimEnv::new();
    let db = open(&env);
    db.keep_changes("reader").unwrap();
    fill(&db, 40);
    db.put("last", "").unwrap();
    env.fail_from(env.calls(), Fault::NoSpace);
    assert!(db.put("too much", [0; 3000]).is_err());
    let mut feed = db.changes(1).unwrap();
    let durable = std::iter::from_fn(|| feed.try_next().unwrap());
    assert_eq!(durable.count(), 41, "what is written can still be synced");
    assert!(db.confirm_changes("reader", feed.position()).is_err());
    assert!(kept(&env).len() <= 1);

    env.clear_faults();
    while db.step_background().unwrap() {}
    assert!(lines(&mut feed).is_empty(), "the write that failed has had no effect");
    db.confirm_changes("reader", 41).unwrap();
    assert_eq!(seqno_at(open(&env.kill()).keep_changes("reader").unwrap()), 41);
}
