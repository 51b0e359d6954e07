//! Tests of nodes that join during the first write or come from another cluster, and of new keyspaces.

use super::cluster::{Cluster, http, info};
use super::connection::Answer;
use super::growing::{members, wait_until_grown};
use super::is_full;
use super::process::{Addresses, PATIENCE, Process, Settings};
use esker_test_depth::by_depth;
use std::io::Write as _;
use std::net::TcpStream;
use std::time::{Duration, Instant};

fn settings(cluster: &Cluster, name: &str) -> Settings {
    Settings {
        join: vec![cluster.nodes[0].settings.addresses.peer],
        ..Settings::new(cluster.scratch.path().join(name))
    }
}

#[track_caller]
fn is_ok(answer: std::io::Result<Answer>) {
    assert_eq!(answer.unwrap(), Answer::Word("OK".to_owned()));
}

#[test]
fn a_node_can_join_during_the_first_write() {
    for round in 0..if is_full() { 12 } else { by_depth(1, 3) } {
        // Each key has two copies. So if the third node joins after the first write, it has to take over
        // partitions from the other two.
        let flags = ["--replicas", "2"];
        let mut cluster = Cluster::start_with(2, &flags);
        let mut racing = settings(&cluster, "racing");
        racing.flags = flags.map(str::to_owned).to_vec();
        let racing = Process::spawn(racing);
        std::thread::sleep(Duration::from_millis(30 * round));
        is_ok(cluster.nodes[round as usize % 2].say("SET first write"));
        cluster.nodes.push(racing);
        for node in &mut cluster.nodes {
            node.until("know three", |node| info(node, "cluster_known_nodes").as_deref() == Some("3"));
        }
        cluster.heal();
        assert_eq!(cluster.nodes[2].say("GET first").unwrap().text(), "write");
    }
}

#[test]
fn a_node_of_another_cluster() {
    let mut cluster = Cluster::start(3);
    is_ok(cluster.nodes[0].say("SET whose ours"));
    let other = Cluster::start(1);
    is_ok(other.nodes[0].say("SET whose theirs"));
    // A node of another cluster starts at the address of a member: once with `--join`, and once without.
    cluster.nodes[2].kill();
    let mut settings = other.nodes[0].settings.clone();
    settings.addresses = cluster.nodes[2].settings.addresses;
    drop(other.nodes.into_iter().next());
    let first = cluster.nodes[0].settings.addresses.peer;
    settings.join = vec![first];
    let mut stranger = Process::start(settings.clone());
    stranger.until("report the other cluster", |node| {
        http(node, "/status").1.contains("take the address out of `join`")
    });
    stranger.until("leave the member's clients alone", |node| {
        http(node, "/readyz").1.contains("has a member at its address")
    });
    assert_eq!(stranger.say("GET whose").unwrap().text(), "theirs");
    drop(stranger);
    settings.join = Vec::new();
    let stranger = Process::start(settings.clone());
    assert_eq!(stranger.say("GET whose").unwrap().text(), "theirs");
    drop(stranger);
    cluster.nodes[0].until("see one down", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    for node in &cluster.nodes[..2] {
        assert!(node.say("GET whose").unwrap().text().ends_with("ours"));
        is_ok(node.say("SET whose still_ours"));
        assert_eq!(info(node, "cluster_known_nodes").as_deref(), Some("3"));
    }
    // The node of the other cluster still works at an address that no member uses.
    settings.addresses = Addresses::free();
    let stranger = Process::start(settings);
    assert_eq!(stranger.say("GET whose").unwrap().text(), "theirs");
    drop(stranger);
    // The member returns. The node of the other cluster must not have changed any data.
    cluster.restart(2);
    cluster.heal();
    assert_eq!(cluster.nodes[2].say("GET whose").unwrap().text(), "still_ours");
}

#[test]
fn a_founder_that_lost_its_disk_never_answers_as_an_empty_store() {
    let mut cluster = Cluster::start(3);
    is_ok(cluster.nodes[0].say("SET old value"));
    cluster.heal();
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.nodes[0].data()).unwrap();
    cluster.nodes[1].until("see one down", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    cluster.restart(0);
    cluster.nodes[0].until("have the old key", |node| {
        let answer = node.say("GET old").unwrap().text();
        assert_ne!(answer, "", "{}", node.log());
        answer == "value"
    });
}

#[test]
fn a_founder_that_lost_its_disk_returns_to_its_cluster_with_the_nodes_that_joined_it() {
    let mut cluster = Cluster::start(3);
    is_ok(cluster.nodes[0].say("SET old value"));
    cluster.heal();
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.nodes[0].data()).unwrap();
    // The new node reaches the founder before the old members do.
    cluster.nodes[1..].iter().for_each(|node| node.signal("STOP"));
    cluster.restart(0);
    let mut new = Process::start(settings(&cluster, "new"));
    new.until("join the second cluster", |node| info(node, "cluster_known_nodes").as_deref() == Some("2"));
    cluster.nodes[1..].iter().for_each(|node| node.signal("CONT"));
    cluster.nodes.push(new);
    for node in &mut cluster.nodes {
        node.until("know four", |node| info(node, "cluster_known_nodes").as_deref() == Some("4"));
        node.until("have the old key", |node| node.say("GET old").is_ok_and(|value| value.text() == "value"));
    }
}

#[test]
fn a_founder_that_took_a_write_after_it_lost_its_disk_takes_no_node_when_it_is_started_again() {
    let mut cluster = Cluster::start(3);
    is_ok(cluster.nodes[0].say("SET old value"));
    cluster.heal();
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.nodes[0].data()).unwrap();
    cluster.nodes[1..].iter().for_each(|node| node.signal("STOP"));
    cluster.restart(0);
    is_ok(cluster.nodes[0].say("SET early value"));
    cluster.nodes[1..].iter().for_each(|node| node.signal("CONT"));
    assert_ne!(cluster.nodes[0].ends(), Some(0));
    cluster.restart(0);
    cluster.nodes[0]
        .until("not be ready", |node| http(node, "/readyz").1.contains("a member at its address"));
    let mut new = Process::start(settings(&cluster, "new"));
    new.until("be refused", |node| http(node, "/readyz").1.contains("two clusters have a member at"));
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(info(&cluster.nodes[0], "cluster_known_nodes").as_deref(), Some("1"));
}

#[test]
fn a_new_node_takes_commands_as_soon_as_it_takes_connections() {
    let scratch = tempfile::tempdir().unwrap();
    let node = Process::spawn(Settings::new(scratch.path().join("node")));
    let end = Instant::now() + PATIENCE;
    let mut connection = std::iter::repeat_with(|| node.connect())
        .take_while(|_| Instant::now() < end)
        .find_map(Result::ok)
        .unwrap();
    is_ok(connection.say("SET a 1"));
}

#[test]
fn a_database_whose_keyspace_is_undecided_does_not_look_empty() {
    let mut cluster = Cluster::start(1);
    let mut client = cluster.nodes[0].connect().unwrap();
    is_ok(client.say("SET key value"));
    is_ok(client.say("SELECT 1"));
    cluster.nodes.push(Process::start(settings(&cluster, "second")));
    wait_until_grown(&mut cluster, 2);
    cluster.nodes[0].until("see the change end", |node| members(node).1);
    assert_eq!(client.say("EXISTS key").unwrap().text(), "0");

    // The leader defines a keyspace only once it knows that a majority has its last state. A node that stops
    // in order tells it so.
    cluster.nodes[1].signal("TERM");
    cluster.nodes[1].ends();
    let mut restore = TcpStream::connect(cluster.nodes[0].settings.addresses.http).unwrap();
    write!(restore, "POST /restore/keyspace?name=default.1 HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    cluster.nodes[0]
        .until("refuse reads", |_| client.say("EXISTS key").unwrap().to_string().contains("ask again later"));
    is_ok(cluster.nodes[0].say("SELECT 1"));
    let flushed = client.say("FLUSHALL").unwrap().to_string();
    assert!(flushed.contains("ask again later"), "{flushed}");

    cluster.nodes[1] = Process::start(cluster.nodes[1].settings.clone());
    cluster.nodes[0]
        .until("take writes", |_| client.say("SET key value").unwrap().to_string().contains("OK"));
    assert_eq!(client.say("GET key").unwrap().text(), "value");
}
