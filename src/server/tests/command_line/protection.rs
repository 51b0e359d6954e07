//! Options for keys and backups: data is never less protected than it seems.

use crate::node::Node;
use crate::process::{Ended, Scratch, command, esker};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use esker::layers::random::Random;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

fn with_variable(arguments: &[&str], key_file: &[u8]) -> Ended {
    Ended::of(command(arguments).env("ESKER_KEY_FILE", OsStr::from_bytes(key_file)).output().unwrap())
}

/// What a node says that does not start with this `ESKER_KEY_FILE`.
fn refusal_of_node(scratch: &Scratch, key_file: &[u8]) -> String {
    let listen = ["--listen-resp=127.0.0.1:0", "--listen-peer=127.0.0.1:0", "--listen-http=127.0.0.1:0"];
    let ended = with_variable(&[&["serve", "--data", &scratch.db()], &listen[..]].concat(), key_file);
    ended.sentence(2).to_owned()
}

#[test]
fn no_plain_store_is_created_in_silence() {
    let scratch = Scratch::new();
    assert!(refusal_of_node(&scratch, b"").contains("is empty"));
    assert!(refusal_of_node(&scratch, b"\xff").contains("not UTF-8"));
    let put = ["put", "--db", &scratch.db(), "k", "v"];
    assert!(esker(&[&put[..], &["--key-file", ""]].concat()).sentence(2).contains("--key-file"));
    assert!(!Path::new(&scratch.db()).exists());
    assert!(with_variable(&put, b"").sentence(2).contains("--key-file"));
    for misspelt in ["ESKER_KEYFILE", "ESKER_KEY", "ESKER_ENCRYPTION_KEY_FILE"] {
        let ended = Ended::of(command(&put).env(misspelt, "key").output().unwrap());
        assert!(ended.sentence(2).contains(misspelt));
    }
    assert!(!Path::new(&scratch.db()).exists());

    let key = scratch.path("key");
    fs::write(&key, Random::new(1).bytes(32)).unwrap();
    with_variable(&put, key.as_bytes()).text(0);
    let get = ["get", "--db", &scratch.db(), "k"];
    assert!(esker(&get).sentence(2).contains("--key-file"));
    assert_eq!(with_variable(&get, key.as_bytes()).text(0), "v\n");
}

#[test]
fn encrypt_leaves_no_plain_files_in_the_store() {
    let scratch = Scratch::with_pairs(b"k\tv\n");
    let (key, lost) = (scratch.path("key"), scratch.path("db/lost"));
    fs::write(&key, Random::new(1).bytes(32)).unwrap();
    fs::create_dir(&lost).and_then(|()| fs::write(format!("{lost}/000007.sst"), "plain")).unwrap();
    let encrypt = ["encrypt", "--db", &scratch.db(), "--key-file", &key];
    assert!(esker(&encrypt).sentence(2).contains("would stay plain"));
    fs::remove_dir_all(&lost).unwrap();
    esker(&encrypt).text(0);
}

#[test]
fn what_commands_create_is_private() {
    fn assert_private(path: &Path) {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
        path.read_dir().into_iter().flatten().for_each(|entry| assert_private(&entry.unwrap().path()));
    }
    let scratch = Scratch::new();
    let [db, backups, continuous, checkpoint, export, restored] =
        &["db", "backups", "continuous", "checkpoint", "export", "restored"].map(|name| scratch.path(name));
    esker(&["put", "--db", db, "k", "v"]).text(0);
    Node::start(db, &["--backup-to", continuous]).stop();
    esker(&["backup", "create", "--db", db, backups]).text(0);
    esker(&["checkpoint", "--db", db, checkpoint]).text(0);
    esker(&["export", "--to=rocksdb", "--db", db, export]).text(0);
    esker(&["restore", "--db", restored, backups]).text(0);
    for path in [db, backups, continuous, checkpoint, export, restored] {
        assert_private(Path::new(path));
    }
}

#[test]
fn a_node_without_a_store_starts_empty_only_on_a_new_place() {
    let scratch = Scratch::new();
    let [above, place, empty] = &["backups", "backups/shop", "empty"].map(|name| scratch.path(name));
    let refusal = |flags: &[&str]| {
        let listen = ["--listen-resp=127.0.0.1:0", "--listen-peer=127.0.0.1:0", "--listen-http=127.0.0.1:0"];
        let ended = esker(&[&["serve", "--data", empty], &listen[..], flags].concat());
        assert!(ended.status == 2 && !Path::new(empty).join("CURRENT").exists(), "{ended:?}");
        ended.err
    };
    fs::create_dir(above).unwrap();
    assert!(refusal(&["--backup-to", place]).contains("mount it"));
    fs::create_dir(place).unwrap();
    let node = Node::start(&scratch.db(), &["--backup-to", place]);
    // The first write creates a keyspace, so it gets a generation. The next one is only in the log.
    assert_eq!(node.ask(&["SET", "balance", "0"]), "+OK");
    node.until(|status| status["store"]["backup"]["lag_seconds"] == 0.0);
    assert_eq!(node.ask(&["SET", "balance", "100"]), "+OK");
    node.stop();
    assert!(refusal(&["--backup-to", place]).contains("set `backup-restore`"));
    for restore in ["--backup-restore=yes", "--backup-restore=no"] {
        assert!(refusal(&["--backup-to", above, restore]).contains("it holds `shop`"));
    }
    assert!(refusal(&["--backup-to", &format!("{place}/below")]).contains("lies within the backups"));
    assert!(refusal(&["--backup-to", empty]).contains("own directory"));

    fs::remove_dir_all(format!("{place}/trails")).unwrap();
    assert!(refusal(&["--backup-to", place, "--backup-restore=yes"]).contains("--accept-loss"));
    assert!(esker(&["restore", "--db", empty, place]).sentence(2).contains("has lost the log"));
    assert!(
        esker(&["restore", "--db", empty, place, "--accept-loss"]).sentence(0).contains("has lost the log")
    );
}

#[test]
fn a_restore_passes_over_no_newer_backup_of_the_other_kind() {
    let scratch = Scratch::new();
    let (place, restored) = (&scratch.path("backups"), &scratch.path("restored"));
    let node = Node::start(&scratch.db(), &[]);
    node.ask(&["SET", "early", "v"]);
    esker(&["cluster", "backup", place, "--at", &node.http]).text(0);
    node.stop();
    let node = Node::start(&scratch.db(), &["--backup-to", place]);
    node.ask(&["SET", "later", "v"]);
    node.stop();
    assert!(esker(&["cluster", "restore", place, "--dry-run"]).sentence(2).contains("`--generation 1`"));
    esker(&["cluster", "restore", place, "--dry-run", "--generation=1"]).text(0);

    let node = Node::start(&scratch.db(), &[]);
    node.ask(&["SET", "last", "v"]);
    esker(&["cluster", "backup", place, "--at", &node.http]).text(0);
    assert!(esker(&["restore", "--db", restored, place]).sentence(2).contains("is of a cluster"));
    esker(&["restore", "--db", restored, place, "--history=2"]).text(0);
}

#[test]
fn a_key_in_the_place_of_its_file_is_not_shown() {
    let scratch = Scratch::new();
    let key = Random::new(1).bytes(32);
    let get = |key_file: &str| esker(&["get", "--db", &scratch.db(), "--key-file", key_file, "k"]).err;
    for text in [key.iter().map(|byte| format!("{byte:02x}")).collect(), BASE64_STANDARD.encode(&key)] {
        for message in [get(&text), refusal_of_node(&scratch, text.as_bytes())] {
            assert!(message.contains("key-file") && !message.contains(&text[..8]), "{message}");
        }
    }
    let missing = scratch.path("a-volume-that-is-not-mounted/key");
    assert!(get(&missing).contains(&missing));
}

#[test]
fn a_node_whose_last_writes_are_not_backed_up_ends_with_an_error() {
    let scratch = Scratch::with_pairs(b"a\t1\n");
    let backups = &scratch.path("backups");
    fs::write(backups, "no directory").unwrap();
    let node = Node::start(&scratch.db(), &["--backup-to", backups, "--shutdown-timeout=1s"]);
    assert_eq!(node.ask(&["SET", "k", "v"]), "+OK");
    assert_eq!(node.terminate(), Some(2));

    fs::remove_file(backups).unwrap();
    Node::start(&scratch.db(), &["--backup-to", backups]).stop();
    esker(&["restore", "--db", &scratch.path("restored"), backups]).text(0);
    assert_eq!(esker(&["get", "--db", &scratch.path("restored"), "k"]).text(0), "v\n");
}

#[test]
fn the_node_takes_no_more_writes_when_the_last_ones_are_sent() {
    let scratch = Scratch::with_pairs(b"a\t1\n");
    let backups = &scratch.path("backups");
    fs::create_dir(backups).unwrap();
    // The backup cannot finish while another process uses its directory.
    let in_use = esker::layers::ClusterBackup::begin(backups).unwrap();
    let node = Node::start(&scratch.db(), &["--backup-to", backups, "--shutdown-timeout=60s"]);
    assert_eq!(node.ask(&["SET", "k", "v"]), "+OK");
    let status = node.terminate_and(|node| {
        while !node.http("GET", "/status").contains(r#""node":null"#) {
            std::thread::sleep(Duration::from_millis(10));
        }
        drop(in_use);
    });
    assert_eq!(status, Some(0));
    esker(&["restore", "--db", &scratch.path("restored"), backups]).text(0);
    assert_eq!(esker(&["get", "--db", &scratch.path("restored"), "k"]).text(0), "v\n");
}

#[test]
fn log_whose_catalog_is_lost_fails_a_verification() {
    let scratch = Scratch::new();
    let backups = &scratch.path("backups");
    let db = esker::Db::open(scratch.db()).unwrap();
    db.backup(backups).unwrap();
    let backup = db.back_up_continuously(backups, esker::tools::ContinuousOptions::new()).unwrap();
    backup.wait(Duration::MAX).unwrap();
    db.put("k", "v").and_then(|()| backup.finish(Duration::MAX)).unwrap();
    fs::remove_file(scratch.path("backups/generations/000002")).unwrap();
    let verified = esker(&["backup", "verify", backups]);
    assert!(verified.text(1).contains("intact generations: 1") && verified.err.contains("later log"));
}

#[test]
fn the_catalog_of_an_encrypted_cluster_has_no_names() {
    let scratch = Scratch::new();
    let key = &scratch.path("key");
    let backups = &scratch.path("backups");
    fs::write(key, Random::new(1).bytes(32)).unwrap();
    let flags = ["--key-file", key, "--databases=secret-a,secret-b", "--zone=secret-z", "--dc=secret-d"];
    let node = Node::start(&scratch.db(), &flags);
    assert_eq!(node.ask(&["SET", "k", "v"]), "+OK");
    esker(&["cluster", "backup", backups, "--at", &node.http]).text(0);

    let catalog = fs::read_to_string(scratch.path("backups/generations/000001")).unwrap();
    let decoded = Vec::from_iter(catalog.split('"').flat_map(|text| BASE64_STANDARD.decode(text)).flatten());
    let all = format!("{catalog}{}", decoded.escape_ascii());
    assert!(all.contains("#0") && !all.contains("secret") && !all.contains(&node.peer), "{all}");
    let restore = esker(&["cluster", "restore", backups, "--dry-run", "--key-file", key]);
    for line in ["secret-a: 1 key", "secret-b: 0 keys"] {
        assert!(restore.text(0).contains(line), "{}", restore.text(0));
    }
    node.stop();
    let export = ["export", "--to=rocksdb", "--db", &scratch.db(), "--key-file", key, &scratch.path("out")];
    assert!(esker(&export).sentence(2).contains("the export is not"));
    esker(&[&export[..], &["--accept-loss"]].concat()).text(0);
}
