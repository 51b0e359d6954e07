//! Tests of `backup`, `restore` and `subscriptions`, and of `checkpoint` through a server.

use crate::node::Node;
use crate::process::{Scratch, esker, file_of};
use serde_json::json;

#[test]
fn generations_are_made_listed_verified_restored_and_removed() {
    let scratch = Scratch::with_pairs(b"a\t1\n");
    let (db, backups, old, new) =
        (&scratch.db(), &scratch.path("backups"), &scratch.path("old"), &scratch.path("new"));
    assert!(esker(&["backup", "list", backups]).sentence(2).contains(backups));
    assert!(esker(&["backup"]).sentence(2).contains("create"));
    esker(&["compact", "--db", db]).text(0);
    assert!(esker(&["backup", "create", "--db", db, backups]).text(0).starts_with("generation 1: "));
    assert_eq!(esker(&["backup", "create", "--json", "--db", db, backups]).json(0)["copied_bytes"], 0);
    esker(&["put", "--db", db, "a", "2"]).text(0);
    assert_eq!(
        esker(&["backup", "create", "--json", "--keep", "2", "--db", db, backups]).json(0)["removed"],
        json!([1])
    );
    assert_eq!(
        esker(&["backup", "list", backups]).text(0).lines().filter(|line| line.ends_with(db)).count(),
        2
    );
    assert_eq!(esker(&["backup", "verify", "--json", backups]).json(0)["intact"], json!([2, 3]));

    esker(&["restore", "--db", old, "--generation", "2", backups]).text(0);
    esker(&["restore", "--db", new, backups]).text(0);
    assert!(esker(&["restore", "--db", old, backups]).sentence(2).contains("replaces nothing"));
    assert_eq!(esker(&["get", "--db", old, "a"]).text(0), "1\n");
    assert_eq!(esker(&["get", "--db", new, "a"]).text(0), "2\n");

    assert!(esker(&["backup", "remove", backups]).sentence(2).contains("--generation"));
    esker(&["backup", "remove", "--generation", "3", backups]).text(0);
    let table = file_of(&scratch.path("backups/files"), |name| name.contains(".sst"));
    std::fs::write(&table, "short").unwrap();
    assert_eq!(esker(&["backup", "verify", "--json", backups]).json(1)["damaged"], json!([2]));
    let refused = esker(&["restore", "--db", &scratch.path("third"), backups]);
    assert!(refused.sentence(2).contains(table.to_str().unwrap()) && !refused.err.contains("esker repair"));
}

#[test]
fn a_store_that_a_server_has_open_is_copied_directly_or_through_the_server() {
    let scratch = Scratch::with_pairs(b"a\t1\n");
    let (db, backups, copy, restored) =
        (&scratch.db(), &scratch.path("backups"), &scratch.path("copy"), &scratch.path("restored"));
    esker(&["compact", "--db", db]).text(0);
    let node = Node::start(db, &[]);
    assert_eq!(node.ask(&["SET", "b", "2"]), "+OK");
    let (direct, own_backups) = (&scratch.path("direct"), &scratch.path("own-backups"));
    esker(&["checkpoint", "--db", db, direct]).text(0);
    esker(&["backup", "create", "--db", db, own_backups]).text(0);
    esker(&["restore", "--db", &scratch.path("own"), own_backups]).text(0);
    for store in [db, direct, &scratch.path("own")] {
        assert_eq!(esker(&["get", "--db", store, "b"]).text(0), "2\n");
    }
    // Simulate a checkpoint that a killed command left behind long ago.
    assert!(node.http("POST", "/checkpoint?name=borrowed-1000-1").starts_with("HTTP/1.1 200"));

    esker(&["checkpoint", "--db", db, "--at", &node.http, copy]).text(0);
    let create = || esker(&["backup", "create", "--json", "--db", db, "--at", &node.http, backups]).json(0);
    assert_eq!(create()["store"], json!(db));
    assert_eq!(node.ask(&["SET", "b", "3"]), "+OK");
    let second = create();
    assert!(second["copied_files"].as_u64() < second["files"].as_u64(), "{second}");
    assert!(std::path::Path::new(db).join("CHECKSUMS").exists());
    assert_eq!(std::fs::read_dir(scratch.path("db/checkpoints")).unwrap().count(), 0);
    let wrong = esker(&["backup", "create", "--db", copy, "--at", &node.http, backups]);
    assert!(wrong.sentence(2).contains("does not run on"));
    node.stop();

    assert_eq!(esker(&["get", "--db", copy, "b"]).text(0), "2\n");
    esker(&["restore", "--db", restored, backups]).text(0);
    let node = Node::start(restored, &[]);
    assert_eq!([node.ask(&["GET", "a"]), node.ask(&["GET", "b"])], ["1", "3"]);
}

#[test]
#[cfg(unix)]
fn a_node_backs_up_continuously_and_a_mistaken_delete_is_undone() {
    let scratch = Scratch::with_pairs(b"a\t1\n");
    let (db, backups) = (&scratch.db(), &scratch.path("backups"));
    let restore = |name: &str, until: &[&str]| {
        esker(&[&["restore", "--json", "--db", &scratch.path(name), backups], until].concat())
    };
    let get = |name: &str, key: &str| esker(&["get", "--db", &scratch.path(name), key]);
    let has_all = |status: &serde_json::Value| status["store"]["backup"]["lag_seconds"] == 0.0;
    let node = Node::start(db, &["--backup-to", backups]);
    node.until(has_all);
    assert_eq!(node.ask(&["SET", "order", "paid"]), "+OK");
    let before = node.until(has_all)["store"]["backup"]["seqno"].to_string();
    assert_eq!(node.ask(&["DEL", "order"]), ":1");
    // A node that stops sends its last writes.
    node.stop();

    restore("now", &["--until", "now"]).json(0);
    assert_eq!((get("now", "a").text(0), get("now", "order").text(1)), ("1\n", ""));
    restore("before", &["--until-seqno", &before]).json(0);
    assert_eq!(get("before", "order").text(0), "paid\n");
    assert!(restore("early", &["--until", "2001-01-01 00:00 UTC"]).sentence(2).contains("that old"));
    assert!(restore("early", &["--until", "2031-01-01 00:00"]).sentence(2).contains("time zone"));
}

#[test]
#[cfg(unix)]
fn a_node_that_has_lost_its_disk_restores_first_or_reports_a_rival() {
    let scratch = Scratch::new();
    let backups = &scratch.path("backups");
    std::fs::create_dir(backups).unwrap();
    let restoring = ["--backup-to", backups, "--backup-restore=yes"];
    for (disk, count) in [("first", ":1"), ("second", ":2"), ("second", ":3")] {
        let node = Node::start(&scratch.path(disk), &restoring);
        assert_eq!(node.ask(&["INCR", "orders"]), count);
        node.stop();
    }
    // Only a node that has another store starts beside these backups.
    Node::start(&scratch.path("empty"), &[]).stop();
    let empty = Node::start(&scratch.path("empty"), &restoring[..2]);
    empty.until(|status| status.to_string().contains("rival_history"));
    empty.stop();

    let target = &scratch.path("it's $HOME");
    let refused = esker(&["restore", "--db", target, backups]);
    assert_eq!(refused.text(2), "");
    let commands = Vec::from_iter(refused.err.lines().filter(|line| line.contains("--history")));
    assert_eq!(commands.len(), 2, "{}", refused.err);
    assert!(std::process::Command::new("sh").args(["-c", commands[0]]).output().unwrap().status.success());
    assert_eq!(esker(&["get", "--db", target, "orders"]).text(0), "3\n");

    let histories = esker(&["backup", "list", "--histories", "--json", backups]).json(0);
    assert!(histories[0]["replaced"] == true && histories[1]["parent"]["history"] == histories[0]["history"]);
    esker(&["backup", "remove", "--history", &histories[2]["history"].to_string(), backups]).text(0);
    let last = esker(&["backup", "remove", "--history", &histories[1]["history"].to_string(), backups]);
    assert!(last.sentence(2).contains("no rival"));
    assert_eq!(esker(&["restore", "--json", "--db", &scratch.db(), backups]).json(0)["warnings"], json!([]));
}

#[test]
fn a_restore_checks_its_key_before_it_copies() {
    let scratch = Scratch::with_pairs(b"a\t1\n");
    let (db, backups, target) = (&scratch.db(), &scratch.path("backups"), &scratch.path("restored"));
    let [key, wrong] = &[1, 2].map(|seed| {
        let path = scratch.path(&format!("key{seed}"));
        std::fs::write(&path, esker::layers::random::Random::new(seed).bytes(32)).map(|()| path).unwrap()
    });
    esker(&["backup", "create", "--db", db, backups]).text(0);
    esker(&["encrypt", "--db", db, "--key-file", key]).text(0);
    esker(&["backup", "create", "--db", db, "--key-file", key, backups]).text(0);
    let restore =
        |key: &str, choice: &str| esker(&["restore", "--db", target, "--key-file", key, choice, backups]);
    for choice in ["--until=now", "--generation=2", "--history=2"] {
        assert!(restore(wrong, choice).sentence(2).contains("does not fit"));
        assert!(!std::path::Path::new(target).exists());
    }
    let plain = ["restore", "--db", target, "--key-file", key, "--generation=1", backups];
    for more in [&[][..], &["--until=now"]] {
        assert!(esker(&[&plain[..], more].concat()).sentence(2).contains("is not encrypted"));
    }
    let accepted = esker(&[&plain[..], &["--encrypt-existing"]].concat());
    assert!(accepted.sentence(0).contains("was not encrypted"));
}

#[test]
fn commands_keep_the_changes_of_a_subscription_until_it_is_released() {
    let scratch = Scratch::new();
    let db = &scratch.db();
    esker::Db::open(db).unwrap().keep_changes("index").unwrap();
    esker(&["put", "--db", db, "a", "1"]).text(0);
    esker(&["compact", "--db", db]).text(0);
    esker(&["delete", "--db", db, "a"]).text(0);
    assert!(
        esker(&["subscriptions", "--db", db])
            .text(0)
            .starts_with("index: keeps the changes from number 1 on")
    );
    let store = esker::Db::builder().read_only(true).open(db).unwrap();
    assert_eq!(
        store
            .changes(1)
            .unwrap()
            .filter(|batch| batch.as_ref().unwrap().changes[0].kind.key() == Some(b"a"))
            .count(),
        2
    );
    drop(store);

    assert!(esker(&["subscriptions", "--db", db, "--release", "other"]).sentence(1).contains("`other`"));
    esker(&["subscriptions", "--db", db, "--release", "index"]).text(0);
    assert_eq!(esker(&["subscriptions", "--db", db, "--json"]).json(0), json!([]));
    assert_eq!(std::fs::read_dir(scratch.path("db/kept-log")).unwrap().count(), 0);
}
