//! Tests that stores of earlier releases open without loss, and stay intact after writes.

use crate::archive::{unpack, unpack_archive};
use crate::node::Node;
use crate::process::{Scratch, esker};
use serde_json::json;
use std::time::{Duration, UNIX_EPOCH};

#[test]
fn stores_of_0_1_0_open_whole() {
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

/// Checks a store that has the first `rounds` rounds of `library`. See the README of the archives.
fn has_rounds(path: &str, rounds: u8) {
    let db = esker::Db::open(path).unwrap();
    assert!(db.verify().unwrap().is_intact());
    let far = Some(UNIX_EPOCH + Duration::from_secs(4_000_000_000));
    for _ in ["as it was written", "written anew"] {
        let [counts, logs, sets, plain] =
            ["counts", "logs", "sets", "plain"].map(|name| db.keyspace(name).unwrap());
        for i in 0..500i64 {
            let value =
                |keyspace: &esker::Keyspace, kind| keyspace.get(format!("{kind}{i}")).unwrap().unwrap();
            assert_eq!(value(&counts, "c"), (i * i64::from(rounds)).to_be_bytes());
            assert_eq!(value(&logs, "l"), b"012"[..rounds.into()]);
            assert_eq!(value(&sets, "s"), b"\x02m0\x02m1\x02m2"[..3 * usize::from(rounds)]);
            for round in 0..rounds {
                let expiring = Some((format!("v{i}").as_str().into(), far));
                assert_eq!(db.get_expiring(format!("far/{round}/{i}")).unwrap(), expiring);
                assert_eq!(plain.get_expiring(format!("p/{round}/{i}")).unwrap(), expiring);
            }
        }
        (0..rounds).for_each(|round| {
            assert!(db.get(format!("tx/{round}")).unwrap().unwrap() == vec![round; 200_000])
        });
        assert_eq!(db.range(..).count(), 501 * usize::from(rounds));
        db.keyspaces().iter().for_each(|name| db.keyspace(name).unwrap().compact(..).unwrap());
    }
}

#[test]
fn the_store_and_the_backups_of_the_second_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let (store, backups) = (&scratch.path("library"), &scratch.path("library-backup"));
    let db = esker::Db::open(store).unwrap();
    let mut feed = db.changes(db.keep_changes("reader").unwrap()).unwrap();
    assert_eq!(
        std::iter::from_fn(|| feed.try_next().unwrap()).map(|batch| batch.changes.len()).sum::<usize>(),
        6002
    );
    drop((feed, db));

    let create = || esker(&["backup", "create", "--json", "--keep", "1", "--db", store, backups]).json(0);
    let (third, fourth) = (create(), create());
    assert!(third["copied_bytes"].as_u64().unwrap() < 5000, "the old files are shared: {third}");
    assert_eq!((&fourth["removed"], &fourth["others"]), (&json!([3]), &json!([1, 2])));
    has_rounds(store, 3);
    for (generation, rounds) in [("1", 1), ("2", 3), ("4", 3)] {
        esker(&["restore", "--db", &scratch.path(generation), "--generation", generation, backups]).text(0);
        has_rounds(&scratch.path(generation), rounds);
    }
    assert_eq!(
        esker(&["backup", "remove", "--json", "--generation", "2,1", backups]).json(0)["removed"],
        json!([1, 2])
    );
}

/// Checks the keys that all nodes of the second release have.
fn has_keys_of_a_node(node: &Node) {
    node.until(|status| status["ready"] == true);
    (21..=300).for_each(|i| assert_eq!(node.ask(&["GET", &format!("k:{i}")]), format!("v{i}")));
    (1..=50).for_each(|i| assert_eq!(node.ask(&["EXPIRETIME", &format!("e:{i}")]), ":4000000000"));
    (0..39)
        .for_each(|i| assert_eq!(node.ask(&["LINDEX", "{q}list", &i.to_string()]), format!("item{}", i + 2)));
    assert_eq!([node.ask(&["GET", "k:20"]), node.ask(&["GET", "{q}n"])], ["$-1", "26"]);
    assert_eq!(node.ask(&["GET", "long"]), "x".repeat(5000));
}

fn sorted_pairs(db: &str) -> Vec<String> {
    let mut pairs: Vec<String> = esker(&["scan", "--db", db]).text(0).lines().map(str::to_owned).collect();
    pairs.sort_unstable();
    pairs
}

#[test]
fn the_nodes_of_the_second_release_open_whole() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let pairs = sorted_pairs(&scratch.path("node-plain"));
    for name in ["node", "node-plain"] {
        has_keys_of_a_node(&Node::start(&scratch.path(name), &[]));
    }
    assert_eq!(
        esker(&["get", "--db", &scratch.path("node"), "--keyspace", "default.3", "other"]).text(0),
        "db3\n"
    );
    // These nodes are not started, because they would call each other's old ports.
    for member in ["cluster/n1", "cluster/n2", "cluster/n3"].map(|name| scratch.path(name)) {
        assert!(sorted_pairs(&member) == pairs, "{member}");
        esker(&["compact", "--db", &member]).text(0);
        assert!(sorted_pairs(&member) == pairs, "{member}, written anew");
    }
}

#[test]
fn a_cluster_backup_of_the_second_release_is_restored_and_stays_beside_new_ones() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let (node, backups) = (Node::start(&scratch.db(), &[]), &scratch.path("cluster-backup"));
    let cluster =
        |arguments: &[&str]| esker(&[&["cluster"], arguments, &[backups, "--at", &node.http]].concat());
    assert!(esker(&["backup", "list", backups]).sentence(2).contains("--dry-run"));
    assert!(cluster(&["restore"]).text(0).contains("334 keys; conflicts linearizable"));
    has_keys_of_a_node(&node);

    // A damaged backup is neither converted nor removed.
    let log = format!("{backups}/generation-1/c8bb6251737374ec/000002.wal");
    let intact = std::fs::read(&log).unwrap();
    std::fs::write(&log, &intact[1..]).unwrap();
    assert!(cluster(&["restore"]).err.contains("000002.wal has changed"));
    assert!(cluster(&["backup"]).err.contains("stays as it is"));
    std::fs::write(&log, intact).unwrap();

    assert!(cluster(&["backup", "--keep", "1"]).err.contains("is now generation 2"));
    assert!(!std::fs::exists(log).unwrap());
    assert_eq!(esker(&["backup", "verify", "--json", backups]).json(0)["intact"], json!([2, 3]));
    let second = Node::start(&scratch.path("second"), &[]);
    esker(&["cluster", "restore", "--generation", "2", backups, "--at", &second.http]).text(0);
    has_keys_of_a_node(&second);
}

#[test]
fn repair_refuses_a_member_of_several_nodes_unless_forced() {
    let scratch = Scratch::new();
    unpack_archive("esker-v2.tar.zst", scratch.dir.path());
    let [in_log, in_table, alone] = ["cluster/n1", "cluster/n2", "node"].map(|name| scratch.path(name));
    esker(&["compact", "--db", &in_table]).text(0);
    for db in [&in_log, &in_table, &alone] {
        std::fs::remove_file(format!("{db}/CURRENT")).unwrap();
    }
    esker(&["repair", "--db", &alone]).text(0);
    for member in [&in_log, &in_table] {
        assert!(esker(&["repair", "--db", member]).sentence(2).contains("a cluster of 3 nodes"));
        assert!(!std::fs::exists(format!("{member}/CURRENT")).unwrap());
        esker(&["repair", "--force", "--db", member]).text(0);
        assert_eq!(sorted_pairs(member).len(), 334);
    }
}
