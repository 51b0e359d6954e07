//! Changes of a cluster that would lose data are refused with a sentence, and do no harm.

use super::cluster::{Cluster, esker_cluster, http, info};
use super::growing::{dry_run, own_id, text};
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

/// Checks that a command fails with one line that has these words, and that the state of the cluster stays.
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
    is_refused(&cluster.nodes[0], &["forget", &absent], "the only copy");
    cluster.restart(1);
    cluster.heal();
    assert_eq!(own_keys(&cluster.nodes[0], KEYS), KEYS);
}

#[test]
fn a_plan_says_that_it_leaves_fewer_copies_than_wanted() {
    let mut cluster = with_keys(2, &[]);
    cluster.nodes[1].until("have a plan", |node| {
        text(&dry_run(node, &["drain"]).stdout).contains("each key is on 1 of 3 nodes then: add 2")
    });
    assert_eq!(info(&cluster.nodes[0], "cluster_known_nodes").as_deref(), Some("2"));
}
