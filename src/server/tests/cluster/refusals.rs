//! Changes of a cluster that would lose data are refused with an error message, and do no harm.

use super::cluster::{Cluster, esker_cluster, http, info};
use super::growing::{drain_at, dry_run, own_id, text};
use super::process::Process;
use super::repair::own_keys;

const KEYS: usize = 50;

fn with_keys(nodes: usize, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::start_with(nodes, flags);
    for n in 0..KEYS {
        assert_eq!(cluster.nodes[0].say(&format!("SET missed-{n} value-{n}")).unwrap().text(), "OK");
    }
    cluster.heal();
    cluster
}

/// Checks that `command` fails with a one-line error that contains `words`, and that the cluster's epoch does
/// not change.
#[track_caller]
fn is_refused(node: &Process, command: &[&str], words: &str) {
    let epoch = || {
        let status: serde_json::Value = serde_json::from_str(&http(node, "/status").1).unwrap();
        status["node"]["epoch"].as_u64().unwrap()
    };
    let before = epoch();
    let refused = esker_cluster(node.settings.addresses.http, command);
    let said = text(&refused.stderr);
    assert!(
        refused.status.code() == Some(2) && said.contains(words) && said.lines().count() == 1,
        "{refused:?}"
    );
    assert_eq!(epoch(), before);
}

#[test]
fn the_last_node_and_a_node_of_another_cluster_stay() {
    let (ours, theirs) = (with_keys(1, &[]), with_keys(1, &[]));
    is_refused(&ours.nodes[0], &["drain"], "the only node");
    let stranger = own_id(&theirs.nodes[0]);
    for command in ["drain", "replace", "forget"] {
        is_refused(&ours.nodes[0], &[command, &stranger], "no member");
    }
    for node in [&ours.nodes[0], &theirs.nodes[0]] {
        assert_eq!(own_keys(node, KEYS), KEYS);
        assert_eq!(node.say("SET key value").unwrap().text(), "OK");
    }
}

#[test]
fn the_only_copy_of_a_key_is_not_given_up() {
    let mut cluster = with_keys(2, &["--replicas=1"]);
    is_refused(&cluster.nodes[0], &["keyspace", "default", "--replicas", "0"], "give 1 to 16");
    let absent = own_id(&cluster.nodes[1]);
    cluster.nodes[1].kill();
    cluster.nodes[0].until("miss one", |node| http(node, "/status").1.contains("\"down\""));
    is_refused(&cluster.nodes[0], &["forget", &absent], "have no copy left");
    cluster.restart(1);
    cluster.heal();
    assert_eq!(own_keys(&cluster.nodes[0], KEYS), KEYS);
}

#[test]
fn a_drain_that_leaves_too_few_copies_needs_a_flag_or_fewer_replicas() {
    let mut cluster = with_keys(2, &[]);
    cluster.nodes[1].until("have a plan", |node| {
        let plan = dry_run(node, &["drain", "--allow-fewer-copies"]);
        text(&plan.stdout).contains("each key is on 1 of 3 nodes then: add 2")
    });
    let leaver = &cluster.nodes[1];
    assert_eq!(dry_run(leaver, &["drain"]).status.code(), Some(1));
    is_refused(leaver, &["drain"], "too few nodes are left for 3 copies");
    assert_eq!(info(&cluster.nodes[0], "cluster_known_nodes").as_deref(), Some("2"));
    for command in [&["keyspace", "default", "--replicas", "1"][..], &["drain"]] {
        let output = esker_cluster(leaver.settings.addresses.http, command);
        assert!(output.status.success(), "{output:?}");
    }
    cluster.nodes[1].kill();
    cluster.nodes[0].until("be alone", |node| info(node, "cluster_known_nodes").as_deref() == Some("1"));
    assert_eq!(own_keys(&cluster.nodes[0], KEYS), KEYS);
}

#[test]
fn of_two_drains_at_once_only_one_finds_enough_nodes() {
    let cluster = with_keys(3, &["--replicas=2"]);
    let start = |node: &Process| {
        let http = node.settings.addresses.http;
        std::thread::spawn(move || drain_at(http))
    };
    let mut outputs = [&cluster.nodes[1], &cluster.nodes[2]].map(start).map(|drain| drain.join().unwrap());
    outputs.sort_by_key(|output| output.status.code());
    assert!(outputs[0].status.success() && text(&outputs[1].stderr).contains("too few nodes"), "{outputs:?}");
}
