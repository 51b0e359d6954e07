//! Tests of data directories that were emptied or copied.

use super::cluster::{Cluster, http};
use super::growing::{joins, wait_until_grown};
use super::history::History;
use super::is_full;
use super::load::Load;
use super::process::{Addresses, Process};
use super::reshaping::Sent;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn an_emptied_directory_is_rebuilt() {
    let nodes = if is_full() { 5 } else { 3 };
    let mut cluster = Cluster::start(nodes);
    let history = Arc::new(History::begin(cluster.scratch.path(), "emptied"));
    let load = Load::start(&cluster, &history, 4);
    std::thread::sleep(Duration::from_secs(1));
    cluster.nodes[1].kill();
    std::fs::remove_dir_all(cluster.nodes[1].data()).unwrap();
    cluster.restart(1);
    std::thread::sleep(Duration::from_secs(1));
    load.stop();
    cluster.heal();
    assert!(cluster.nodes[1].log().contains("rebuild"), "{}", cluster.nodes[1].log());
    // While another node is down, reads at QUORUM need the rebuilt node. So they show whether it has all
    // data.
    cluster.nodes[2].kill();
    history.check(&cluster);
    cluster.restart(2);
    cluster.heal();
    cluster.nodes[0].kill();
    history.check(&cluster);
}

#[test]
fn no_node_is_safe_to_stop_while_an_idle_member_has_lost_its_directory() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[2].connect().unwrap().say("SET k v").unwrap().text(), "OK");
    cluster.nodes[0].until("be safe to stop", |node| http(node, "/safe-to-stop").0 == 200);
    std::fs::remove_dir_all(cluster.nodes[2].data()).unwrap();
    cluster.nodes[0].until("refuse", |node| http(node, "/safe-to-stop").1.contains("takes no writes"));
    assert_eq!(http(&cluster.nodes[0], "/readyz").0, 200);
    assert!(http(&cluster.nodes[2], "/status").1.contains("start it with an empty directory"));

    cluster.nodes[2].kill();
    cluster.restart(2);
    cluster.nodes[0].until("be safe to stop", |node| http(node, "/safe-to-stop").0 == 200);
}

#[test]
fn a_lost_disk_is_fetched_once_and_arrives_as_tables() {
    const KEYS: u64 = 400;
    const BYTES: u64 = KEYS * 10_000;
    let pair = |n| (format!("key-{n}"), format!("{n:010}").repeat(1000));
    let mut cluster = Cluster::start_with(3, &["--memory-budget=16MiB", "--level=ALL"]);
    let mut connection = cluster.nodes[0].connect().unwrap();
    for (key, value) in (0..KEYS).map(pair) {
        assert_eq!(connection.say(&format!("SET {key} {value}")).unwrap().text(), "OK");
    }
    cluster.nodes[2].kill();
    std::fs::remove_dir_all(cluster.nodes[2].data()).unwrap();
    cluster.nodes[2].settings.flags = vec!["--memory-budget=16MiB".to_owned(), "--level=ONE".to_owned()];
    cluster.restart(2);
    cluster.nodes[2].until("have all data", |node| http(node, "/readyz").0 == 200);
    let copied = Sent::by(&cluster.nodes).copied;
    assert!((BYTES..BYTES * 12 / 10).contains(&copied), "{copied} bytes were fetched for {BYTES}");
    let status: serde_json::Value = serde_json::from_str(&http(&cluster.nodes[2], "/status").1).unwrap();
    let logged = status["store"]["writes"].as_u64().unwrap();
    assert!(logged < KEYS / 2, "{logged} writes went through the log");

    cluster.nodes[..2].iter_mut().for_each(Process::kill);
    let mut connection = cluster.nodes[2].connect().unwrap();
    for (key, value) in (0..KEYS).map(pair) {
        assert!(connection.say(&format!("GET {key}")).unwrap().text() == value, "{key}");
    }
}

#[test]
fn the_emptied_directory_of_the_node_that_began_the_cluster() {
    let mut cluster = Cluster::start(3);
    let history = Arc::new(History::begin(cluster.scratch.path(), "emptied-founder"));
    let load = Load::start(&cluster, &history, 2);
    std::thread::sleep(Duration::from_secs(1));
    load.stop();
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.nodes[0].data()).unwrap();
    cluster.nodes[0].settings.join = vec![cluster.nodes[1].settings.addresses.peer];
    cluster.restart(0);
    cluster.heal();
    cluster.nodes[2].kill();
    history.check(&cluster);
}

#[test]
fn a_copied_directory_at_another_address_ends_with_a_sentence() {
    let mut cluster = Cluster::start(3);
    let history = Arc::new(History::begin(cluster.scratch.path(), "copied"));
    let load = Load::start(&cluster, &history, 2);
    std::thread::sleep(Duration::from_secs(1));
    cluster.nodes[1].kill();
    let mut settings = cluster.nodes[1].settings.clone();
    settings.data = cluster.scratch.path().join("copy");
    settings.addresses = Addresses::free();
    let copied = Command::new("cp").arg("-a").arg(cluster.nodes[1].data()).arg(&settings.data).status();
    assert!(copied.unwrap().success());
    cluster.restart(1);
    std::thread::sleep(Duration::from_millis(500));
    let mut copy = Process::spawn(settings);
    let status = copy.ends();
    println!("  {}", copy.last_words());
    assert_ne!(status, Some(0));
    assert!(copy.last_words().contains("directory was copied"), "{}", copy.log());
    load.stop();
    cluster.heal();
    history.check(&cluster);
}

/// Copies the files of a directory into another one, which keeps its inode and its creation time.
fn copy_files(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status().unwrap().success());
}

#[test]
fn the_first_node_rebuilds_after_a_rollback_to_when_it_was_alone() {
    let mut cluster = Cluster::start_with(1, &["--conflicts=linearizable"]);
    let (data, snapshot) = (cluster.nodes[0].data().to_owned(), cluster.scratch.path().join("snapshot"));
    assert_eq!(cluster.nodes[0].say("SET key old").unwrap().text(), "OK");
    cluster.nodes[0].kill();
    copy_files(&data, &snapshot);
    cluster.restart(0);
    for name in ["second", "third"] {
        cluster.nodes.push(Process::start(joins(&cluster, name)));
    }
    wait_until_grown(&mut cluster, 3);
    cluster.nodes[0].until("take a write", |node| node.say("SET key new").unwrap().text() == "OK");

    cluster.nodes[0].kill();
    assert!(Command::new("find").arg(&data).args(["-mindepth", "1", "-delete"]).status().unwrap().success());
    copy_files(&snapshot, &data);
    cluster.nodes[0].settings.join = vec![cluster.nodes[1].settings.addresses.peer];
    cluster.restart(0);
    cluster.nodes[0].until("have the new value", |node| {
        let value = node.say("GET key").unwrap().text();
        assert_ne!(value, "old", "{}", node.log());
        value == "new"
    });
    wait_until_grown(&mut cluster, 3);
    assert!(cluster.nodes[0].log().contains("older copy of itself"), "{}", cluster.nodes[0].log());
}
