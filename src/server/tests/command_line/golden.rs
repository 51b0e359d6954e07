//! Tests that stores of earlier releases open without loss, and stay intact after writes.

use crate::archive::{unpack, unpack_archive};
use crate::process::{Scratch, esker};

#[test]
fn stores_of_the_first_release_open_whole() {
    let scratch = Scratch::new();
    let files = unpack(scratch.dir.path());
    let stores: Vec<_> = files.iter().filter(|path| path.ends_with("CURRENT")).collect();
    assert_eq!(stores.len(), 8, "{files:?}");
    for store in stores.into_iter().map(|current| current.parent().unwrap()) {
        let db = store.to_str().unwrap();
        // Four stores differ only in the format of their tables, and have the same content.
        let own = store.with_extension("tsv");
        let is_one_of_four = !own.exists();
        let default = if is_one_of_four { scratch.dir.path().join("default.tsv") } else { own };
        let mut keyspaces = vec![("default", std::fs::read_to_string(default).unwrap())];
        if is_one_of_four {
            let second = std::fs::read_to_string(scratch.dir.path().join("second.tsv")).unwrap();
            keyspaces.push(("second", second));
        }
        let is_whole = |what: &str| {
            for (keyspace, content) in &keyspaces {
                let ended = esker(&["scan", "--db", db, "--keyspace", keyspace]);
                let found = ended.text(0);
                assert!(found == *content, "{db}, {keyspace}, {what}: {} lines", found.lines().count());
            }
        };
        is_whole("as it was written");
        esker(&["verify", "--db", db]).text(0);
        esker(&["put", "--db", db, "--keyspace", "third", "key", "value"]).text(0);
        is_whole("opened for writing");
        esker(&["compact", "--db", db]).text(0);
        is_whole("written anew");
        esker(&["verify", "--db", db]).text(0);
    }
}

#[test]
fn operands_expiries_subscriptions_and_backups_of_their_first_version_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("operands-v1.tar.zst", scratch.dir.path());
    let [store, backups, restored] =
        ["store", "backups", "restored"].map(|name| scratch.dir.path().join(name));
    esker(&["restore", "--db", restored.to_str().unwrap(), backups.to_str().unwrap()]).text(0);
    for (path, has_subscription) in [(store, true), (restored, false)] {
        let db = esker::Db::open(path).unwrap();
        if has_subscription {
            let mut feed = db.changes(db.keep_changes("reader").unwrap()).unwrap();
            assert_eq!(std::iter::from_fn(|| feed.try_next().unwrap()).count(), 28);
        }
        for _ in ["as it was written", "written anew"] {
            let value = |keyspace| db.keyspace(keyspace).unwrap().get("k").unwrap().unwrap();
            assert_eq!(value("counter"), 21i64.to_be_bytes());
            assert_eq!(value("append"), "123456");
            assert_eq!(value("set"), b"\x012\x013\x014\x015\x016");
            let year_3000 = std::time::UNIX_EPOCH + std::time::Duration::from_secs(32_503_680_000);
            for key in ["flushed", "logged"] {
                assert_eq!(db.get_expiring(key).unwrap(), Some(("v".into(), Some(year_3000))));
            }
            assert_eq!(db.range(..).count(), 2);
            db.keyspaces().iter().for_each(|name| db.keyspace(name).unwrap().compact(..).unwrap());
        }
    }
}
