//! Tests of whom a node takes for a peer, and that no client can cut the links between nodes.

use super::cluster::{Cluster, http, info};
use super::connection::{Answer, Connection};
use super::growing::joins;
use super::process::{Process, Settings};

const NO_COMMON_SECRET: &str = "have no secret in common";

fn flags(flags: &[&str]) -> Vec<String> {
    flags.iter().map(|flag| flag.to_string()).collect()
}

fn logged_in(node: &Process, login: &str) -> Connection {
    let mut connection = node.connect().unwrap();
    assert_eq!(connection.say(&format!("AUTH {login}")).unwrap().text(), "OK");
    connection
}

/// Starts a node that asks to join, and waits until it has logged the refusal.
#[track_caller]
fn is_refused(first: &Process, name: &str, options: &[&str], why: &str) -> Process {
    let join = vec![first.settings.addresses.peer];
    let data = first.data().with_file_name(name);
    let mut node = Process::start(Settings { join, flags: flags(options), ..Settings::new(data) });
    node.until("be refused", |node| node.log().contains(why));
    node
}

fn wait_for_value(node: &mut Process, login: &str, expected: &str) {
    node.until("read the key", |node| logged_in(node, login).say("GET card").unwrap().text() == expected);
}

#[test]
fn only_a_node_with_the_password_joins() {
    let scratch = tempfile::tempdir().unwrap();
    let settings =
        Settings { flags: flags(&["--password=right"]), ..Settings::new(scratch.path().join("first")) };
    let first = Process::start(settings);
    assert_eq!(logged_in(&first, "right").say("SET card 4111").unwrap().text(), "OK");
    let without = is_refused(&first, "without", &[], NO_COMMON_SECRET);
    assert!(matches!(without.say("GET card").unwrap(), Answer::Error(_)));
    assert!(http(&without, "/status").1.contains("peer_refused"));
    is_refused(&first, "wrong", &["--password=wrong"], NO_COMMON_SECRET);
    assert!(first.log().contains(NO_COMMON_SECRET));
    assert!(
        logged_in(&first, "right").say("CLUSTER INFO").unwrap().text().contains("cluster_known_nodes:1\r")
    );

    let cluster = Cluster { nodes: vec![first], scratch };
    let mut second =
        Process::start(Settings { flags: flags(&["--password=right"]), ..joins(&cluster, "second") });
    wait_for_value(&mut second, "right", "4111");
}

#[test]
fn users_without_a_password_need_a_secret_and_the_password_is_none_beside_one() {
    let scratch = tempfile::tempdir().unwrap();
    let users = scratch.path().join("users.toml");
    std::fs::write(&users, "[[users]]\nname = 'ada'\npassword = 'hers'\n").unwrap();
    let config = format!("--config={}", users.display());
    let start = |name: &str, options: &[&str]| {
        Process::start(Settings { flags: flags(options), ..Settings::new(scratch.path().join(name)) })
    };
    is_refused(&start("users", &[&config]), "alike", &[&config], "give all nodes the same `cluster-secret`");
    let first = start("secret", &["--password=known", "--cluster-secret=unknown"]);
    is_refused(&first, "client", &["--password=known"], NO_COMMON_SECRET);
}

#[test]
fn a_node_sends_nothing_to_a_stranger_at_the_address_of_a_member() {
    let mut cluster = Cluster::start_with(3, &["--cluster-secret=ours"]);
    cluster.nodes[0]
        .until("take a write", |node| node.say("SET card 4111").is_ok_and(|said| said.text() == "OK"));
    cluster.nodes[2].kill();
    let addresses = cluster.nodes[2].settings.addresses;
    let stranger =
        Process::start(Settings { addresses, ..Settings::new(cluster.scratch.path().join("stranger")) });
    cluster.nodes[0].until("refuse it", |node| http(node, "/status").1.contains(NO_COMMON_SECRET));
    assert_eq!(cluster.nodes[0].say("SET card 4222").unwrap().text(), "OK");
    let metrics = http(&stranger, "/metrics").1;
    assert!(metrics.lines().any(|line| line.ends_with("received_messages_total 0")), "{metrics}");
}

#[test]
fn the_secret_changes_by_two_rolling_restarts() {
    let mut cluster = Cluster::start_with(3, &["--cluster-secret=old"]);
    cluster.nodes[0]
        .until("take a write", |node| node.say("SET card 4111").is_ok_and(|said| said.text() == "OK"));
    for options in [&["--cluster-secret=new", "--old-cluster-secret=old"][..], &["--cluster-secret=new"]] {
        for number in 0..3 {
            cluster.nodes[number].settings.flags = flags(options);
            cluster.restart(number);
            cluster.heal();
        }
    }
    assert!(cluster.nodes.iter().all(|node| !node.log().contains(NO_COMMON_SECRET)));
}

#[test]
fn a_member_with_another_secret_is_not_ready_and_nobody_advises_wiping_it() {
    let mut cluster = Cluster::start_with(3, &["--cluster-secret=right"]);
    cluster.nodes[0]
        .until("take a write", |node| node.say("SET card 4111").is_ok_and(|said| said.text() == "OK"));
    cluster.nodes[2].settings.flags = flags(&["--cluster-secret=wrong"]);
    cluster.restart(2);
    cluster.nodes[2].until("say why", |node| http(node, "/readyz").1.contains(NO_COMMON_SECRET));
    for node in &mut cluster.nodes {
        node.until("miss a member", |node| http(node, "/status").1.contains("mend the failed handshakes"));
        assert!(!http(node, "/status").1.contains("empty directory"));
    }
    // As a file or a tool may give it.
    cluster.nodes[2].settings.flags = flags(&["--cluster-secret=right\n"]);
    cluster.restart(2);
    cluster.heal();
}

#[test]
fn a_password_that_changes_in_the_file_is_the_new_secret() {
    let scratch = tempfile::tempdir().unwrap();
    let file = scratch.path().join("esker.toml");
    std::fs::write(&file, "password = 'revoked'").unwrap();
    let config = format!("--config={}", file.display());
    let mut first =
        Process::start(Settings { flags: flags(&[&config]), ..Settings::new(scratch.path().join("first")) });
    assert_eq!(logged_in(&first, "revoked").say("SET card 4111").unwrap().text(), "OK");
    std::fs::write(&file, "password = 'new'").unwrap();
    first.until("apply the change", |node| node.log().contains("are in force"));
    is_refused(&first, "late", &["--password=revoked"], NO_COMMON_SECRET);
    let cluster = Cluster { nodes: vec![first], scratch };
    wait_for_value(
        &mut Process::start(Settings { flags: flags(&[&config]), ..joins(&cluster, "second") }),
        "new",
        "4111",
    );
}

#[test]
fn a_key_that_is_too_long_is_refused_where_it_enters() {
    let mut cluster = Cluster::start(3);
    cluster.nodes[0]
        .until("take a write", |node| node.say("SET card 4111").is_ok_and(|said| said.text() == "OK"));
    cluster.heal();
    let node = &cluster.nodes[0];
    let longest = esker_cluster::store::MAX_USER_KEY_LEN;
    assert_eq!(node.connect().unwrap().ask(&[b"EXISTS", &vec![b'k'; longest]]).unwrap().text(), "0");
    let mut connection = node.connect().unwrap();
    for len in [longest + 1, 65_536, 500_000] {
        let key = vec![b'k'; len];
        for command in ["GET", "EXISTS", "MGET", "DEL", "TTL", "HLEN", "EK.GET"] {
            let answer = connection.ask(&[command.as_bytes(), &key]).unwrap().text();
            assert!(answer.contains(&format!("the limit is {longest}")), "{command} of {len}: {answer:.200}");
        }
    }
    for node in &cluster.nodes {
        assert_eq!(info(node, "cluster_nodes_down").as_deref(), Some("0"));
        assert!(http(node, "/status").1.contains(r#""malformed_streams":0"#));
    }
}
