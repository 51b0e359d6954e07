//! Backups of running clusters, and restores into others.

use super::cluster::{Cluster, certify, esker, esker_cluster, flags, http, printed};
use super::connection::{Answer, request};
use super::encrypted::{assert_hidden, key_flag};
use super::growing::own_id;
use super::process::{Process, Settings};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::atomic::{AtomicUsize, Ordering};

const KEYS: usize = 1000;
const FAR: &str = "4102444800123";

fn run(node: &Process, arguments: &[&str]) -> Output {
    esker_cluster(node.settings.addresses.http, arguments)
}

#[track_caller]
fn expect(output: Output, status: i32, words: &str) {
    assert!(output.status.code() == Some(status) && printed(&output).contains(words), "{output:?}");
}

/// Returns a 1 KiB value that compresses badly.
fn value(seed: usize) -> String {
    (0..64)
        .map(|part| format!("{:016x}", xxhash_rust::xxh3::xxh3_64(format!("{seed} {part}").as_bytes())))
        .collect()
}

/// Sends `commands` in pipelines and returns the replies. Panics if a reply is an error.
fn all(node: &Process, commands: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    let encode = |line: &str| request(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    let requests: Vec<_> = commands.into_iter().map(|line| encode(line.as_ref())).collect();
    let (mut connection, mut answers) = (node.connect().unwrap(), Vec::new());
    for pipeline in requests.chunks(50) {
        connection.send(&pipeline.concat()).unwrap();
        for _ in pipeline {
            let answer = connection.answer().unwrap();
            assert!(!matches!(answer, Answer::Error(_)), "{answer}");
            answers.push(answer.text());
        }
    }
    answers
}

fn write_siblings(node: &Process) {
    let context = all(node, ["EK.GET twins"]).remove(0);
    for value in ["older", "newer"] {
        all(node, [format!("EK.SET twins {value} CTX {context}")]);
    }
}

#[track_caller]
fn has_siblings(node: &Process) {
    let found = all(node, ["EK.GET twins", "GET twins"]);
    assert!(
        found[0].split(' ').count() == 3 && found[0].contains("older") && found[1] == "newer",
        "{found:?}"
    );
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// Makes a backup, and returns how many bytes it copied.
fn back_up(node: &Process, to: &str) -> u64 {
    let output = run(node, &["backup", to, "--json"]);
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()["copied_bytes"].as_u64().unwrap()
}

/// Makes a backup while a client writes. Returns how many writes were acknowledged before it began.
fn back_up_under_load(cluster: &Cluster, to: &str) -> usize {
    let acknowledged = AtomicUsize::new(0);
    let write = || {
        let n = acknowledged.load(Ordering::SeqCst);
        all(&cluster.nodes[n % 3], (n..n + 10).map(|n| format!("SET load{n} {n}")));
        acknowledged.store(n + 10, Ordering::SeqCst);
    };
    (0..10).for_each(|_| write());
    std::thread::scope(|scope| {
        let backup = scope.spawn(|| {
            let before = acknowledged.load(Ordering::SeqCst);
            back_up(&cluster.nodes[1], to);
            before
        });
        while !backup.is_finished() {
            write();
        }
        backup.join().unwrap()
    })
}

fn start(nodes: usize) -> Cluster {
    let mut cluster =
        Cluster::start_with(nodes, &["--databases", "default,other", "--request-timeout", "9s"]);
    for node in &mut cluster.nodes {
        node.until("have the keyspaces", |node| run(node, &["keyspace", "other"]).status.success());
        node.until("see all alive", |node| http(node, "/status").1.matches("\"alive\"").count() == nodes);
    }
    cluster
}

#[test]
fn three_nodes_under_load_are_restored_into_five() {
    let scratch = tempfile::tempdir().unwrap();
    let to = scratch.path().to_str().unwrap();
    let mut three = start(3);
    let node = &three.nodes[0];
    expect(run(node, &["keyspace", "other", "--conflicts", "last_write_wins"]), 0, "last_write_wins");
    all(node, ["SELECT 1", "SET flushed x", "FLUSHDB", "SET kept y"]);
    all(node, ["SET deleted x", &format!("SET expires x PXAT {FAR}")]);
    write_siblings(node);
    all(node, (0..KEYS).map(|n| format!("EK.SET key{n} {} LEVEL ALL", value(n))));
    let first = back_up(node, to);
    let latest = |n: usize| value(if n < KEYS / 100 { n + KEYS } else { n });
    all(node, (0..KEYS / 100).map(|n| format!("EK.SET key{n} {} LEVEL ALL", latest(n))));
    let second = back_up(node, to);
    println!("the first backup copied {first} bytes, the second {second}");
    assert!((first / 200..first / 50).contains(&second));

    all(node, ["DEL deleted"]);
    let acknowledged = back_up_under_load(&three, to);
    three.nodes[2].kill();
    expect(run(&three.nodes[0], &["backup", to]), 2, "--allow-missing");
    expect(run(&three.nodes[0], &["backup", to, "--allow-missing"]), 0, "2 of 3 nodes as generation 4");
    three.nodes[1].kill();
    expect(run(&three.nodes[0], &["backup", to, "--allow-missing"]), 2, "may lack acknowledged writes");
    // The last node saves what it has. That replaces the other partial generation, but no whole one.
    let forced = run(&three.nodes[0], &["backup", to, "--force", "--keep", "1"]);
    assert!(printed(&forced).contains("100 % of the keys of `default`; every key has a copy"), "{forced:?}");
    expect(forced, 0, "removed: 1, 2, 4");
    let check = |more: &[&str]| esker(&[&["cluster", "restore", to, "--dry-run"], more].concat());
    expect(check(&["--generation", "5"]), 2, "pass --accept-loss");
    expect(check(&["--accept-loss"]), 0, "other: 1 key;");
    assert!(three.nodes.iter().all(|node| entries(&node.data().join("checkpoints")).is_empty()));
    drop(three);

    let five = start(5);
    expect(run(&five.nodes[3], &["restore", to, "--generation", "3"]), 0, "is complete");
    let node = &five.nodes[4];
    assert!(all(node, (0..KEYS).map(|n| format!("GET key{n}"))).into_iter().eq((0..KEYS).map(latest)));
    let loaded = all(node, (0..acknowledged).map(|n| format!("GET load{n}")));
    assert!(loaded.into_iter().eq((0..acknowledged).map(|n| n.to_string())));
    assert_eq!(all(node, ["EXISTS deleted", "PEXPIRETIME expires"]), ["0", FAR]);
    assert_eq!(all(node, ["SELECT 1", "EXISTS flushed", "GET kept"]), ["OK", "0", "y"]);
    has_siblings(node);
    expect(run(node, &["keyspace", "other"]), 0, "last_write_wins");
    expect(run(&five.nodes[3], &["restore", to, "--generation", "3"]), 2, "is not empty");
    expect(run(node, &["backup", to, "--keep", "1"]), 0, "another store or cluster: 3, 5");
}

#[test]
fn a_restored_linearizable_keyspace_goes_on_counting() {
    let scratch = tempfile::tempdir().unwrap();
    let to = scratch.path().to_str().unwrap();
    let mut old = Cluster::start_with(3, &["--conflicts=linearizable", "--request-timeout=9s"]);
    all(&old.nodes[0], ["SET hits 0"]);
    old.heal();
    (0..12).for_each(|n| drop(all(&old.nodes[n % 3], ["INCR hits"])));
    all(&old.nodes[1], ["MSET {a}x 10 {a}y 20 {a}gone 1", "RENAME {a}gone {a}z", "INCRBY {a}x 5"]);
    all(&old.nodes[2], [&format!("SET lock ada NX PXAT {FAR}"), "SET deleted 7", "DEL deleted"]);
    all(&old.nodes[0], (0..100).map(|n| format!("SET {{many}}{n} {n}")));
    back_up(&old.nodes[1], to);
    drop(old);

    // The new cluster is causal and has been in use, so the restore must change the mode of a sealed ring.
    let mut new = Cluster::start_with(2, &["--request-timeout=9s"]);
    all(&new.nodes[0], ["SET hits 99", "DEL hits"]);
    new.heal();
    expect(run(&new.nodes[1], &["restore", to]), 0, "105 keys; conflicts linearizable");
    let counts = (0..4).flat_map(|n| all(&new.nodes[n % 2], ["INCR hits"]));
    assert!(counts.eq(["13", "14", "15", "16"]));
    let node = &new.nodes[0];
    assert_eq!(all(node, ["MULTI", "DECR {a}x", "INCR {a}y", "INCR {a}z", "EXEC"])[4], "14 21 2");
    assert_eq!(all(node, ["INCR deleted", "EXISTS {a}gone", "INCR {many}99"]), ["1", "0", "100"]);
    assert_eq!(all(node, ["SET lock bob NX", "GET lock", "PEXPIRETIME lock"]), ["", "ada", FAR]);
}

fn alone(data: PathBuf, flags: &[&str]) -> Process {
    let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
    let settings = Settings { flags, ..Settings::new(data) };
    let mut node = Process::start(settings);
    node.until("be ready", |node| node.log().contains("/status"));
    node
}

/// Starts a node that has a table in the plain keyspace `plain`, which is database 1.
fn with_plain_table(data: PathBuf) -> Process {
    let db = esker::Db::open(&data).unwrap();
    db.create_keyspace("plain", esker::KeyspaceOptions::new())
        .unwrap()
        .put("large", value(0).repeat(8))
        .unwrap();
    db.flush().unwrap();
    db.close().unwrap();
    alone(data, &["--databases", "default,plain"])
}

fn damage_table(store: &Path) {
    let is_table = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().contains(".sst");
    let table = entries(store).into_iter().filter(is_table).min().unwrap();
    let file = fs::OpenOptions::new().write(true).open(table).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"damage", 100).unwrap();
}

#[test]
fn damage_is_found_and_a_failed_backup_keeps_the_last_one() {
    let scratch = tempfile::tempdir().unwrap();
    let (node, backup) = (with_plain_table(scratch.path().join("node")), scratch.path().join("backup"));
    let to = backup.to_str().unwrap();
    let check = || esker(&["cluster", "restore", to, "--dry-run"]);
    expect(check(), 2, "does not exist");
    expect(run(&node, &["backup", node.data().to_str().unwrap()]), 2, "other files");
    back_up(&node, to);
    damage_table(&backup.join("files"));
    expect(check(), 1, "its checksum is wrong");
    back_up(&node, to);
    expect(check(), 0, "intact");

    damage_table(node.data());
    for _ in 0..4 {
        expect(run(&node, &["backup", to]), 2, "is damaged");
    }
    expect(check(), 0, "plain: 1 key");
    let is_manifest = |path: &&PathBuf| path.to_str().unwrap().contains("MANIFEST");
    assert!(entries(&backup.join("files")).iter().filter(is_manifest).count() <= 3, "failures do not add up");
}

#[test]
fn a_backup_after_flushall_leaves_the_good_one() {
    let scratch = tempfile::tempdir().unwrap();
    let path = |name: &str| scratch.path().join(name).display().to_string();
    let (node, to) = (alone(path("node").into(), &[]), &path("backups"));
    for command in ["SET k precious", "FLUSHALL"] {
        all(&node, [command]);
        back_up(&node, to);
    }
    expect(esker(&["backup", "verify", to]), 0, "intact generations: 1, 2");
    expect(run(&node, &["restore", to, "--generation", "1"]), 0, "default: 1 key");
    assert_eq!(all(&node, ["GET k"]), ["precious"]);

    // A generation of a store in the same directory is never taken for one of a cluster, nor the other way
    // round.
    expect(esker(&["restore", "--db", &path("store"), to]), 2, "esker cluster restore");
    let id = &esker::tools::Backups::open(to).unwrap().generation(1).unwrap().nodes[0];
    expect(esker(&["restore", "--db", &path("store"), "--node", id, "--generation", "1", to]), 0, "");
    expect(esker(&["get", "--db", &path("store"), "k"]), 0, "precious");
    expect(esker(&["backup", "create", "--db", &path("store"), to]), 0, "generation 3");
    expect(esker(&["cluster", "restore", "--dry-run", to]), 2, "add `--generation 2` for the cluster");
    expect(esker(&["cluster", "restore", "--dry-run", "--generation", "3", to]), 2, "single store");
    expect(esker(&["backup", "list", to]), 0, &format!("cluster: {id}"));

    let cache = alone(path("cache").into(), &["--maxmemory", "16MiB", "--durability=none"]);
    expect(run(&cache, &["backup", to]), 2, "a cache");
}

/// A cluster whose restore has failed at a long pair, and the place of its backup.
fn half_restored(scratch: &Path, nodes: usize) -> (Cluster, String) {
    let old = with_plain_table(scratch.join("old"));
    let backup = scratch.join("backup").to_str().unwrap().to_owned();
    all(&old, ["SET small 1"]);
    back_up(&old, &backup);
    let new = Cluster::start_with(nodes, &["--max-pair-bytes", "4KiB", "--request-timeout=9s"]);
    expect(run(&new.nodes[0], &["restore", &backup]), 2, "raise `max-pair-bytes`");
    (new, backup)
}

#[test]
fn every_member_knows_of_an_unfinished_restore_until_it_is_abandoned() {
    let scratch = tempfile::tempdir().unwrap();
    let (mut new, backup) = half_restored(scratch.path(), 2);
    let to = backup.as_str();
    // Without its mark, the member hears of the restore from the node that takes it.
    new.nodes[1].kill();
    let options = esker_cluster::store::DirectoryOptions::default();
    let builder = esker::Db::builder().keyspace_options_by(move |name| options.of_keyspace(name));
    let store = builder.open(new.nodes[1].data()).unwrap();
    let mark = store.keyspace("esker.restore").unwrap().get("mark").unwrap().unwrap().to_vec();
    store.drop_keyspace("esker.restore").and_then(|()| store.close()).unwrap();
    new.restart(1);
    new.nodes[1].until("hear of it", |node| {
        node.say("GET small").is_ok_and(|reply| reply.text().contains("LOADING"))
    });
    // Releases up to 0.1.4 kept the mark in a file.
    std::fs::write(new.nodes[1].data().join("RESTORING"), mark).unwrap();
    new.restart(1);
    new.nodes[1].until("be ready", |node| {
        node.log().contains("/status") && node.say("DBSIZE").is_ok_and(|keys| keys.text() == "1")
    });
    for node in &new.nodes {
        expect(run(node, &["backup", to, "--force"]), 2, "a restore of generation 1 in");
        let refused = node.say("GET small").unwrap();
        assert!(refused.to_string().contains("LOADING"), "{refused}");
    }
    // Each copy of the store has the mark, and so has a node that starts from one.
    let copy = scratch.path().join("copy");
    esker::Db::open_reader(new.nodes[0].data()).unwrap().checkpoint(&copy).unwrap();
    expect(esker(&["scan", "--db", copy.to_str().unwrap()]), 2, "has not finished");
    assert!(
        esker::Db::open_reader(&copy)
            .unwrap()
            .keyspace("esker.restore")
            .unwrap()
            .contains_key("mark")
            .unwrap()
    );
    expect(run(&new.nodes[1], &["restore", "--abandon"]), 0, "");
    assert!(new.nodes.iter().all(|node| all(node, ["GET small"]) == ["1"]));
    back_up(&new.nodes[0], to);
}

#[test]
fn a_restore_continues_after_the_node_that_took_its_pairs_is_lost() {
    let scratch = tempfile::tempdir().unwrap();
    let (mut new, backup) = half_restored(scratch.path(), 3);
    let to = backup.as_str();
    let lost = own_id(&new.nodes[0]);
    new.nodes[0].kill();
    for node in 1..3 {
        new.nodes[node].settings.flags.retain(|flag| !["--max-pair-bytes", "4KiB"].contains(&flag.as_str()));
        new.restart(node);
    }
    let join = vec![new.nodes[1].settings.addresses.peer];
    new.nodes[0] = Process::start(Settings { join, ..Settings::new(scratch.path().join("new")) });
    new.nodes[1].until("take the new node", |node| run(node, &["replace", &lost]).status.success());
    new.nodes[0].until("be a member", |node| own_id(node) == lost);
    new.nodes[0].until("hear of it", |node| {
        node.say("GET small").is_ok_and(|reply| reply.text().contains("LOADING"))
    });
    expect(run(&new.nodes[0], &["restore", to]), 0, "the restore is complete");
    assert_eq!(all(&new.nodes[2], ["GET small"]), ["1"]);
    // It has ended, so it does not write over what clients have done since.
    expect(run(&new.nodes[1], &["restore", to]), 2, "not empty");
}

#[test]
fn a_mark_that_one_member_has_kept_lets_no_restore_write_into_a_cluster_in_use() {
    let scratch = tempfile::tempdir().unwrap();
    let (mut new, backup) = half_restored(scratch.path(), 3);
    let to = backup.as_str();
    new.nodes[2].kill();
    let store = esker::Db::open_reader(new.nodes[2].data()).unwrap();
    let mark = store.keyspace("esker.restore").unwrap().get("mark").unwrap().unwrap().to_vec();
    drop(store);
    expect(run(&new.nodes[0], &["restore", "--abandon"]), 2, "all nodes must answer");
    new.restart(2);
    new.nodes[0].until("abandon it", |node| run(node, &["restore", "--abandon"]).status.success());
    std::fs::write(new.nodes[2].data().join("RESTORING"), mark).unwrap();
    new.nodes[1]
        .until("take a write", |node| node.say("SET small 2").is_ok_and(|reply| reply.text() == "OK"));
    new.restart(2);
    new.nodes[2]
        .until("refuse the restore", |node| printed(&run(node, &["restore", to])).contains("not empty"));
    assert_eq!(all(&new.nodes[0], ["GET small"]), ["2"]);
    expect(run(&new.nodes[0], &["restore", "--abandon"]), 0, "");
    assert_eq!(all(&new.nodes[2], ["GET small"]), ["2"]);
}

#[test]
fn a_restore_with_a_plain_keyspace_continues_after_a_failure() {
    let scratch = tempfile::tempdir().unwrap();
    let (old, backup) = (with_plain_table(scratch.path().join("old")), scratch.path().join("backup"));
    let to = backup.to_str().unwrap();
    write_siblings(&old);
    all(&old, ["SELECT 1", &format!("SET expires x PXAT {FAR}")]);
    back_up(&old, to);

    let new = alone(scratch.path().join("new"), &["--max-pair-bytes", "4KiB"]);
    expect(run(&new, &["restore", to]), 2, "raise `max-pair-bytes`");
    drop(new);
    let new = alone(scratch.path().join("new"), &["--databases", "default,plain"]);
    expect(run(&new, &["restore", to]), 0, "continues an interrupted restore");
    has_siblings(&new);
    assert_eq!(all(&new, ["SELECT 1", "STRLEN large", "PEXPIRETIME expires"]), ["OK", "8192", FAR]);
}

#[test]
fn only_unrestricted_users_back_up_and_restore() {
    let scratch = tempfile::tempdir().unwrap();
    let path = |name: &str| scratch.path().join(name).display().to_string();
    let users = "password = 'secret'\n[[users]]\nname = 'reader'\npassword = 'x'\nread-only = true\n";
    fs::write(path("esker.toml"), users).unwrap();
    certify(&scratch.path().join("tls"));
    let mut flags = flags(&scratch.path().join("tls"));
    flags.extend(["--config", &path("esker.toml"), "--tls-optional", "http"].map(str::to_owned));
    let node = alone(path("node").into(), &flags.iter().map(String::as_str).collect::<Vec<_>>());
    all(&node, ["AUTH secret", "SET k v"]);
    for command in ["backup", "restore"] {
        let by = |user| run(&node, &[command, &path("backup"), "--ca", &path("tls/ca.pem"), "--user", user]);
        expect(by("wrong"), 2, "--user");
        expect(by("reader:x"), 2, "is restricted");
        expect(by("secret"), 0, "");
        assert_eq!(all(&node, ["AUTH secret", "DEL k"]), ["OK", "1"]);
    }
    for route in ["bytes", "checksum"] {
        assert_eq!(http(&node, &format!("/backup/{route}?id=x&file=CURRENT&offset=0&length=1")).0, 401);
    }
}

#[test]
fn nodes_with_keys_of_their_own_are_backed_up_and_restored() {
    let start = |nodes, first_key: u8| {
        Cluster::start_at(nodes, |scratch, number| Settings {
            flags: vec![key_flag(&scratch, first_key + number as u8)],
            ..Settings::new(scratch.join(format!("node{number}")))
        })
    };
    let mut old = start(3, 200);
    let set = |number| format!("SET secret-key-{number} secret-value-{number}");
    all(&old.nodes[0], (0..100).map(set));
    // The others keep hints for this node.
    old.nodes[2].kill();
    all(&old.nodes[0], (100..200).map(set));
    old.restart(2);
    old.nodes[0].until("see all", |node| run(node, &["status"]).status.success());

    let keys = Vec::from_iter(old.nodes.iter().map(|node| node.settings.flags[0].as_str()));
    let to = old.scratch.path().join("backups");
    let to = to.to_str().unwrap();
    expect(run(&old.nodes[0], &["backup", to]), 0, "an encrypted backup of 3");
    expect(run(&old.nodes[0], &["backup", to, keys[0]]), 2, "does not open this store");
    expect(run(&old.nodes[0], &[&["backup", to], &keys[..]].concat()), 0, "a verified backup of 3");

    let new = start(1, 210);
    expect(run(&new.nodes[0], &["restore", to]), 2, "no key was given");
    expect(run(&new.nodes[0], &[&["restore", to], &keys[..]].concat()), 0, "is complete");
    assert_eq!(
        all(&new.nodes[0], ["GET secret-key-7", "GET secret-key-199"]),
        ["secret-value-7", "secret-value-199"]
    );

    assert_hidden(old.scratch.path(), b"secret-");
    assert_hidden(new.scratch.path(), b"secret-");
}
