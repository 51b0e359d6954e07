//! Tests that keyspace options persist when another program opens the store, and that this program can change
//! them.

use crate::fs::filename::FileName;
use crate::fs::simulated::SimEnv;
use crate::layers::{Fold, Folded, Shadow};
use crate::manifest::encode_current;
use crate::options::{ByLevel, CompactionStrategy, Compression};
use crate::record::{LogHeader, LogKind, append_record, encode_header};
use crate::tools::RepairOptions;
use crate::{Builder, Db, Error, Keyspace, KeyspaceOptions};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

fn plain() -> KeyspaceOptions {
    KeyspaceOptions::new().format(ByLevel::all("plain".to_owned()))
}

fn ttl(seconds: u64) -> KeyspaceOptions {
    KeyspaceOptions::new().ttl(Duration::from_secs(seconds))
}

/// The current options, in one line.
fn said(db: &Db, name: &str) -> String {
    db.keyspace(name).unwrap().options().to_string()
}

/// The formats of a keyspace's tables.
fn formats(keyspace: &Keyspace) -> Vec<u32> {
    keyspace.state.version().tables().map(|table| table.format.0).collect()
}

#[test]
fn options_are_in_force_at_the_next_opening() {
    let dir = tempfile::tempdir().unwrap();
    let everything = KeyspaceOptions::new()
        .format(ByLevel::levels(["plain".into(), "block".into()]))
        .compression(ByLevel::levels([Compression::None, Compression::Lz4]))
        .filter_bits(ByLevel::levels([12, 8]))
        .block_bytes(512)
        .compaction(CompactionStrategy::Fifo { max_bytes: 1 << 30 })
        .ttl(Duration::from_millis(3_600_001));
    let db = Db::open(dir.path()).unwrap();
    db.create_keyspace("all", everything.clone()).unwrap();
    db.create_keyspace("none", KeyspaceOptions::new()).unwrap();
    db.close().unwrap();
    for read_only in [true, false, false] {
        let db = Db::builder().read_only(read_only).open(dir.path()).unwrap();
        assert_eq!(said(&db, "all"), everything.to_string());
        assert_eq!(said(&db, "none"), "");
    }
}

#[test]
fn what_is_not_given_stays_and_what_is_given_changes() {
    let dir = tempfile::tempdir().unwrap();
    Db::open(dir.path()).unwrap().create_keyspace("k", ttl(5).block_bytes(512)).unwrap();
    let give =
        |options: KeyspaceOptions| Db::builder().keyspace_options("k", options).open(dir.path()).unwrap();
    for (given, expected) in [
        (KeyspaceOptions::new(), "block_bytes 512, ttl 5s"),
        (plain(), "format plain, block_bytes 512, ttl 5s"),
        (KeyspaceOptions::new().block_bytes(4096), "format plain, block_bytes 4096, ttl 5s"),
        (KeyspaceOptions::new().no_ttl(), "format plain, block_bytes 4096, ttl none"),
    ] {
        assert_eq!(said(&give(given), "k"), expected);
        assert_eq!(said(&Db::open(dir.path()).unwrap(), "k"), expected, "it is recorded");
    }
}

/// Programs that give defaults change them for all keyspaces. Programs that give none keep the recorded ones.
#[test]
fn defaults_are_remembered_apart() {
    let dir = tempfile::tempdir().unwrap();
    let open = |builder: Builder| builder.open(dir.path()).unwrap();
    let both = |db: &Db| (said(db, "default"), said(db, "own"));
    let expect = |db: &Db, default: &str, own: &str| assert_eq!(both(db), (default.into(), own.into()));
    open(Db::builder().keyspace_defaults(plain())).create_keyspace("own", ttl(5)).unwrap();
    expect(&open(Db::builder()), "format plain", "format plain, ttl 5s");
    let db = open(Db::builder().keyspace_defaults(ttl(60).block_bytes(512)));
    expect(&db, "block_bytes 512, ttl 60s", "block_bytes 512, ttl 5s");
    drop(db);
    expect(&open(Db::builder()), "block_bytes 512, ttl 60s", "block_bytes 512, ttl 5s");
    // If a program gives a keyspace its own options, its defaults do not apply to that keyspace.
    let db = open(Db::builder().keyspace_defaults(plain()).keyspace_options("own", KeyspaceOptions::new()));
    expect(&db, "format plain", "ttl 5s");
}

#[test]
fn another_program_compacts_in_the_same_format() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::builder().keyspace_defaults(plain()).open(dir.path()).unwrap();
    db.put("k", "v").unwrap();
    db.flush().unwrap();
    let before = formats(&db);
    db.close().unwrap();
    let db = Db::open(dir.path()).unwrap();
    db.compact(..).unwrap();
    assert_eq!(formats(&db), before);
    db.set_options(KeyspaceOptions::new().format(ByLevel::all("block".to_owned()))).unwrap();
    db.compact(..).unwrap();
    assert_ne!(formats(&db), before, "other options count at once");
}

#[test]
fn options_of_an_open_keyspace_change() {
    let env = SimEnv::new();
    let open = || Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
    let db = open();
    let sessions = db.keyspace_or_create("sessions", KeyspaceOptions::new()).unwrap();
    let before = sessions.options();
    sessions.put("old", "1").unwrap();
    sessions.flush().unwrap();
    db.keyspace_or_create("sessions", ttl(60)).unwrap();
    assert_eq!((before.ttl, sessions.options().ttl), (None, Some(Duration::from_secs(60))));
    db.close().unwrap();
    // The age of older entries counts from when the time to live was set. Opening the store again does not
    // reset it.
    env.advance(Duration::from_secs(40));
    open().close().unwrap();
    env.advance(Duration::from_secs(21));
    let db = open();
    let sessions = db.keyspace("sessions").unwrap();
    sessions.put("new", "2").unwrap();
    while db.step_background().unwrap() {}
    assert_eq!((sessions.get("old").unwrap(), sessions.get("new").unwrap().is_some()), (None, true));
}

/// A fold that keeps the newer value.
struct Newer(&'static str);

impl Fold for Newer {
    fn name(&self) -> &str {
        self.0
    }

    fn fold(&self, _: &Shadow<'_>) -> Folded {
        Folded::Newer
    }
}

#[test]
fn what_cannot_change_is_refused_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let folded = || KeyspaceOptions::new().fold(Arc::new(Newer("a"))).kind("ledger");
    let keyspace = db.create_keyspace("k", folded()).unwrap();
    let new = KeyspaceOptions::new;
    for (options, option) in [
        (new().log(false), "log"),
        (new().kind("other"), "kind"),
        (new().fold(Arc::new(Newer("b"))), "fold"),
        (ttl(5), "ttl"),
        (new().block_bytes(1), "block_bytes"),
        (new().format(ByLevel::all("parchment".into())), "format"),
    ] {
        let error = keyspace.set_options(options).unwrap_err();
        assert!(matches!(&error, Error::Invalid { option: said, .. } if *said == option), "{error}");
    }
    keyspace.set_options(folded().log(true)).unwrap();
    keyspace.set_options(KeyspaceOptions::clone(&keyspace.options())).unwrap();
    assert_eq!(keyspace.options().to_string(), "");
}

/// If a program adds a fold, the values that it writes depend on the fold. So the next program must not write
/// without it.
#[test]
fn hooks_that_are_given_later_are_recorded_by_name() {
    let dir = tempfile::tempdir().unwrap();
    Db::open(dir.path()).unwrap().create_keyspace("k", KeyspaceOptions::new()).unwrap();
    let folded = KeyspaceOptions::new().fold(Arc::new(Newer("a")));
    Db::builder().keyspace_options("k", folded.clone()).open(dir.path()).unwrap().close().unwrap();
    let refused = Db::open(dir.path()).unwrap_err().to_string();
    assert!(refused.contains("the fold `a`"), "{refused}");
    // These options specify a kind that the keyspace does not have, so they do not apply.
    let by = move |_: &str| Some(folded.clone().kind("ledger"));
    assert!(Db::builder().keyspace_options_by(by).open(dir.path()).is_err());
}

#[test]
fn a_new_keyspace_keeps_what_its_creator_sets_and_the_fold_that_it_took_from_the_defaults() {
    let defaults = KeyspaceOptions::new().fold(Arc::new(Newer("a")));
    let builder = Db::builder().env(Arc::new(SimEnv::new())).keyspace_defaults(defaults);
    let db = builder.clone().keyspace_options("named", ttl(5).block_bytes(512)).open("store").unwrap();
    assert_eq!(db.create_keyspace("named", ttl(9)).unwrap().options().to_string(), "block_bytes 512, ttl 9s");
    db.create_keyspace("k", KeyspaceOptions::new()).unwrap();
    drop(db);
    let db = builder.keyspace_options("k", plain()).keyspace_options("named", plain()).open("store").unwrap();
    let has_fold = |name| db.keyspace(name).unwrap().options().fold.is_some();
    assert_eq!((has_fold("k"), has_fold("named")), (true, false));
}

#[test]
fn a_copy_and_a_repaired_store_have_the_options() {
    let dir = tempfile::tempdir().unwrap();
    let (store, copy) = (dir.path().join("store"), dir.path().join("copy"));
    let db = Db::open(&store).unwrap();
    let keyspace = db.create_keyspace("k", ttl(5)).unwrap();
    keyspace.set_options(plain()).unwrap();
    keyspace.put("k", "v").unwrap();
    keyspace.flush().unwrap();
    db.checkpoint(&copy).unwrap();
    db.close().unwrap();
    assert_eq!(said(&Db::open(&copy).unwrap(), "k"), "format plain, ttl 5s");
    for entry in std::fs::read_dir(&store).unwrap().map(Result::unwrap) {
        let name = entry.file_name();
        if matches!(FileName::parse(name.to_str().unwrap()), Some(FileName::Manifest(_) | FileName::Current))
        {
            std::fs::remove_file(entry.path()).unwrap();
        }
    }
    crate::tools::repair(&store, RepairOptions::default()).unwrap();
    assert_eq!(said(&Db::open(&store).unwrap(), "k"), "format plain, ttl 5s", "tables say it too");
}

/// Writes a store as 0.1.0 left it: a MANIFEST with these bytes, and CURRENT.
fn released(dir: &Path) {
    let payload = b"\x01\x01\x02\x02\x01\x00\x03\x01\x00\x04\x01\x00\x05\x01\x02\
        \x07\x11\x01\x01\x00\x02\x09\x01\x07default\x04\x01\x00\
        \x07\x12\x01\x01\x01\x02\x0a\x01\x06second\x02\x00\x04\x01\x00";
    let mut log =
        encode_header(&LogHeader { kind: LogKind::Manifest, number: 1, previous: 0, previous_end: 0 })
            .to_vec();
    append_record(&mut log, 1, 64, 0, &[payload]);
    std::fs::write(dir.join("MANIFEST-000001"), log).unwrap();
    std::fs::write(dir.join("CURRENT"), encode_current(1)).unwrap();
}

#[test]
fn a_store_of_the_first_release_has_the_defaults_until_it_gets_options() {
    let dir = tempfile::tempdir().unwrap();
    released(dir.path());
    let db = Db::open(dir.path()).unwrap();
    assert_eq!([said(&db, "default"), said(&db, "second")], ["format block"; 2]);
    assert_eq!((db.options().log, db.keyspace("second").unwrap().options().log), (true, false));
    assert_eq!((db.options().ttl, db.options().format.at(0).as_str()), (None, "block"));
    db.put("k", "v").unwrap();
    db.flush().unwrap();
    let new = db.create_keyspace("new", KeyspaceOptions::new()).unwrap();
    assert_eq!(new.options().format.at(0), "dict");
    db.set_options(ttl(5)).unwrap();
    db.close().unwrap();
    let db = Db::open(dir.path()).unwrap();
    assert_eq!(said(&db, "default"), "format block, ttl 5s");
    assert_eq!(db.keyspace("new").unwrap().options().format.at(0), "dict");
}

/// Release 0.1.1 recorded the time to live that a call had set, but not that it overruled the builder's.
#[test]
fn a_builder_does_not_shorten_the_time_to_live_that_an_early_release_has_recorded() {
    use crate::manifest::{KeyspaceEdit, KeyspaceRecord, VersionEdit, VersionSet};
    let dir = tempfile::tempdir().unwrap();
    let own = ttl(7).chosen().clone();
    let record = KeyspaceRecord { name: "default".to_owned(), log: true, own, ..KeyspaceRecord::default() };
    let edit = VersionEdit::of(KeyspaceEdit { id: 0, record: Some(record), ..KeyspaceEdit::default() });
    let (env, first) =
        (std::sync::Arc::new(crate::env::LocalEnv), VersionEdit { next_keyspace: Some(1), ..edit });
    VersionSet::create(env, dir.path(), &crate::encryption::Keys::NONE, first).unwrap();
    // The command line gives no options, and must not settle the question.
    Db::open(dir.path()).unwrap().close().unwrap();
    let opened_with = |seconds| {
        Db::builder().keyspace_options("default", ttl(seconds)).open(dir.path()).unwrap().options().ttl
    };
    assert_eq!([1, 1, 3].map(opened_with), [7, 7, 3].map(|seconds| ttl(seconds).ttl));
}
