//! Tests in which the first node is replaced after it was lost, or leaves the cluster.

use super::cluster::{Cluster, esker_cluster, http, info};
use super::growing::{drain_a_copy, dry_run, joins, own_id, text, while_writing};
use super::process::Process;
use super::repair::own_keys;
use std::process::Output;

const KEYS: usize = 500;

fn replace(at: &Process, node: &str, more: &[&str]) -> Output {
    esker_cluster(at.settings.addresses.http, &[&["replace", node], more].concat())
}

#[test]
fn a_new_node_replaces_the_first_one() {
    let mut cluster = Cluster::start(3);
    for n in 0..KEYS {
        assert_eq!(cluster.nodes[0].say(&format!("SET missed-{n} value-{n}")).unwrap().text(), "OK");
    }
    let lost = own_id(&cluster.nodes[0]);
    let refused = replace(&cluster.nodes[1], &lost, &[]);
    assert!(text(&refused.stderr).contains("is up"), "{refused:?}");
    assert!(text(&dry_run(&cluster.nodes[1], &["replace", &lost]).stdout).contains("is up"));
    cluster.nodes[0].kill();
    cluster.nodes[1].until("miss one", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    // Creating a keyspace needs a leader, so another node has to take over from the lost one.
    cluster.nodes[2].settings.flags.push("--databases=default,more".to_owned());
    cluster.restart(2);
    cluster.nodes[2].until("have both databases", |node| {
        let mut connection = node.connect().unwrap();
        ["SELECT 1", "SET a b"].iter().all(|line| connection.say(line).is_ok_and(|said| said.text() == "OK"))
    });

    let plan = dry_run(&cluster.nodes[1], &["replace", &lost]);
    assert!(text(&plan.stdout).contains("until then, 100.0 % of the keys are on 2 of 3 nodes"), "{plan:?}");
    let mut settings = joins(&cluster, "new");
    settings.join = vec![cluster.nodes[2].settings.addresses.peer];
    cluster.nodes[0] = Process::start(settings);
    // This succeeds once the new node's request to join has arrived.
    let mut replaced = None;
    cluster.nodes[1].until("take the new node", |node| {
        let output = replace(node, &lost, &[]);
        let is_done = output.status.success();
        replaced = Some(output);
        is_done
    });
    assert!(text(&replaced.unwrap().stdout).contains("has the place of"));
    cluster.nodes[0].until("have all data", |node| http(node, "/readyz").0 == 200);
    assert_eq!(own_id(&cluster.nodes[0]), lost);
    assert_eq!(own_keys(&cluster.nodes[0], KEYS), KEYS);
    let wrong = replace(&cluster.nodes[1], &lost, &["--with", "nowhere"]);
    assert!(text(&wrong.stderr).contains("HOST:PORT"), "{wrong:?}");
}

#[test]
fn the_first_node_leaves_while_the_cluster_is_written_to() {
    let mut cluster = Cluster::start(3);
    let mut written = 0;
    while_writing(&cluster.nodes[1], &mut written, || {
        let drained = drain_a_copy(&cluster.nodes[0]);
        assert!(drained.status.success(), "{drained:?}");
    });
    cluster.nodes[0].kill();
    cluster.nodes[2].until("forget it", |node| info(node, "cluster_known_nodes").as_deref() == Some("2"));
    assert_eq!(own_keys(&cluster.nodes[2], written), written);
}

#[test]
fn another_node_shows_how_far_an_emptied_one_is() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET key value").unwrap().text(), "OK");
    cluster.heal();
    // The emptied node copies from two nodes. One of them is down, so the copy stops at 50 %.
    let half = format!("node {} has copied 50 %", own_id(&cluster.nodes[2]));
    cluster.nodes[1..].iter_mut().for_each(Process::kill);
    std::fs::remove_dir_all(cluster.nodes[2].data()).unwrap();
    cluster.restart(2);
    let status = |node: &Process| text(&esker_cluster(node.settings.addresses.http, &["status"]).stdout);
    cluster.nodes[0].until("show the progress", |node| status(node).contains(&half));
    cluster.restart(1);
    cluster.nodes[0].until("show none", |node| !status(node).contains("has copied"));
}

#[test]
fn a_new_node_that_is_named_first_replaces_a_member_and_one_that_has_joined_is_told_the_way() {
    let mut cluster = Cluster::start(3);
    assert_eq!(cluster.nodes[0].say("SET missed-0 value-0").unwrap().text(), "OK");
    cluster.heal();
    let lost = own_id(&cluster.nodes[2]);
    cluster.nodes[2].kill();
    cluster.nodes[0].until("miss one", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    let member = cluster.nodes[1].settings.addresses.peer.to_string();
    let refused = replace(&cluster.nodes[0], &lost, &["--with", &member]);
    assert!(text(&refused.stderr).contains(&format!("esker cluster forget {lost}")), "{refused:?}");

    let settings = joins(&cluster, "new");
    let named = replace(&cluster.nodes[0], &lost, &["--with", &settings.addresses.peer.to_string()]);
    assert!(text(&named.stdout).contains("is kept for the node at"), "{named:?}");
    cluster.nodes[2] = Process::start(settings);
    cluster.nodes[2].until("have all data", |node| http(node, "/readyz").0 == 200);
    assert_eq!(own_id(&cluster.nodes[2]), lost);
    assert_eq!(own_keys(&cluster.nodes[2], 1), 1);
}
