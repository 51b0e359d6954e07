//! Tests of plain keyspaces in a cluster, and of converting them to replicated ones (adoption).

use super::cluster::{Cluster, esker, esker_cluster, http, printed};
use super::growing::{drain, joins, members, wait_until_grown};
use super::process::{Process, Settings};

/// Starts two nodes. The second joins with one pair in the plain keyspace `old`, which is database 1.
fn with_plain_keyspace() -> Cluster {
    Cluster::start_at(2, |scratch, number| {
        let data = scratch.join(format!("node{number}"));
        if number == 1 {
            let put = esker(&["put", "--db", data.to_str().unwrap(), "--keyspace", "old", "key", "value"]);
            assert!(put.status.success(), "{put:?}");
        }
        let flags = vec!["--databases=default,old".to_owned()];
        Settings { flags, ..Settings::new(data) }
    })
}

#[test]
fn a_keyspace_that_was_flushed_adopts_nothing() {
    let mut cluster = with_plain_keyspace();
    let in_old = |node: &Process, line: &str| {
        let mut connection = node.connect().unwrap();
        connection.say("SELECT 1").unwrap();
        connection.say(line).unwrap().text()
    };
    cluster.nodes[0].until("take a write", |node| in_old(node, "SET other value") == "OK");
    cluster.heal();
    assert_eq!(in_old(&cluster.nodes[0], "FLUSHDB"), "OK");
    let adopted = esker_cluster(cluster.nodes[1].settings.addresses.http, &["adopt", "old"]);
    assert!(String::from_utf8_lossy(&adopted.stderr).contains("has or had pairs"), "{adopted:?}");
    assert_eq!(in_old(&cluster.nodes[1], "GET key"), "value");
}

#[test]
fn pairs_are_adopted_after_a_period_was_settled() {
    let mut cluster = with_plain_keyspace();
    let empty_context = cluster.nodes[1].say("EK.GET absent").unwrap();
    assert_eq!(cluster.nodes[1].say("SET first write").unwrap().text(), "OK");
    cluster.nodes[1].until("have a watermark", |node| node.say("EK.GET absent").unwrap() != empty_context);
    let is_reported = |node: &Process| http(node, "/readyz").1.contains("`esker cluster adopt old`");
    assert!(is_reported(&cluster.nodes[1]));
    assert!(printed(&drain(&cluster.nodes[1])).contains("only this node has the plain keyspace `old`"));
    let adopted = esker_cluster(cluster.nodes[1].settings.addresses.http, &["adopt", "old"]);
    assert!(adopted.status.success() && !is_reported(&cluster.nodes[1]), "{adopted:?}");
    let mut connection = cluster.nodes[0].connect().unwrap();
    connection.say("SELECT 1").unwrap();
    assert_eq!(connection.say("GET key").unwrap().text(), "value");
}

#[test]
fn a_loaded_node_takes_members_only_after_the_adoption() {
    let mut cluster = Cluster::start_at(1, |scratch, _| {
        let data = scratch.join("loaded");
        assert!(esker(&["put", "--db", data.to_str().unwrap(), "price", "10"]).status.success());
        Settings::new(data)
    });
    let at = cluster.nodes[0].settings.addresses.http;
    let advice = format!("`esker cluster adopt default --at {at}`");
    assert!(printed(&esker_cluster(at, &["join", "--dry-run"])).contains(&advice));
    let mut second = Process::start(joins(&cluster, "second"));
    second.until("be told to wait", |node| http(node, "/readyz").1.contains(&advice));
    assert_eq!(members(&cluster.nodes[0]).0.len(), 1);
    assert_eq!(http(&cluster.nodes[0], "/readyz").0, 200);

    assert!(esker_cluster(at, &["adopt", "default"]).status.success());
    cluster.nodes.push(second);
    wait_until_grown(&mut cluster, 2);
    assert_eq!(cluster.nodes[1].say("GET price").unwrap().text(), "10");
}
