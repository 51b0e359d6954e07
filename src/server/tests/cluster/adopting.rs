//! Tests of converting a plain keyspace to a replicated one (adoption) in a cluster that is already in use.

use super::cluster::{Cluster, esker, esker_cluster, http};
use super::process::{Process, Settings};

/// Starts two nodes. The first has one pair in the plain keyspace `old`, which is database 1.
fn with_plain_keyspace() -> Cluster {
    Cluster::start_at(2, |scratch, number| {
        let data = scratch.join(format!("node{number}"));
        if number == 0 {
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
    cluster.nodes[1].until("take a write", |node| in_old(node, "SET other value") == "OK");
    cluster.heal();
    assert_eq!(in_old(&cluster.nodes[1], "FLUSHDB"), "OK");
    let adopted = esker_cluster(cluster.nodes[0].settings.addresses.http, &["adopt", "old"]);
    assert!(String::from_utf8_lossy(&adopted.stderr).contains("has or had pairs"), "{adopted:?}");
    assert_eq!(in_old(&cluster.nodes[0], "GET key"), "value");
}

#[test]
fn pairs_are_adopted_after_a_period_was_settled() {
    let mut cluster = with_plain_keyspace();
    let empty_context = cluster.nodes[0].say("EK.GET absent").unwrap();
    assert_eq!(cluster.nodes[0].say("SET first write").unwrap().text(), "OK");
    cluster.nodes[0].until("have a watermark", |node| node.say("EK.GET absent").unwrap() != empty_context);
    let is_reported = |node: &Process| http(node, "/status").1.contains("`esker cluster adopt old`");
    assert!(is_reported(&cluster.nodes[0]));
    let adopted = esker_cluster(cluster.nodes[0].settings.addresses.http, &["adopt", "old"]);
    assert!(adopted.status.success() && !is_reported(&cluster.nodes[0]), "{adopted:?}");
    let mut connection = cluster.nodes[1].connect().unwrap();
    connection.say("SELECT 1").unwrap();
    assert_eq!(connection.say("GET key").unwrap().text(), "value");
}
