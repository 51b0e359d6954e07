//! Tests of members that are gone for good, and are not replaced.

use super::cluster::{Cluster, esker_cluster, http, info};
use super::growing::{members, own_id, while_writing};
use super::process::Process;
use std::process::Output;

fn forget(at: &Process, node: &str) -> Output {
    esker_cluster(at.settings.addresses.http, &["forget", node])
}

#[test]
fn the_others_go_on_without_a_lost_member_and_copy_what_it_had() {
    let mut cluster = Cluster::start(5);
    let mut written = 0;
    while_writing(&cluster.nodes[1], &mut written, || std::thread::sleep(std::time::Duration::from_secs(1)));
    // The first node leads the cluster.
    let mut lost = cluster.nodes.remove(0);
    let id = own_id(&lost);
    let refused = forget(&cluster.nodes[0], &id);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("is up"), "{refused:?}");
    lost.kill();
    for node in &mut cluster.nodes {
        node.until("miss one", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    }
    while_writing(&cluster.nodes[0], &mut written, || {
        let forgotten = forget(&cluster.nodes[1], &id);
        assert!(String::from_utf8_lossy(&forgotten.stdout).contains("no member any more"), "{forgotten:?}");
    });
    println!("  {written} writes");
    cluster.nodes[0].until("have all copies again", |node| {
        let status: serde_json::Value = serde_json::from_str(&http(node, "/status").1).unwrap_or_default();
        status.pointer("/node/ring_change").is_some_and(serde_json::Value::is_null)
    });
    // The lost node returns, and is told to stop. It may end before a client can connect.
    lost = Process::spawn(lost.settings.clone());
    assert_ne!(lost.ends(), Some(0));
    assert!(lost.last_words().contains("an operator took it out"), "{}", lost.log());
    // Any other node can be lost now.
    cluster.nodes[3].kill();
    cluster.nodes[0].until("read all", |node| {
        (0..written).all(|n| {
            node.say(&format!("GET missed-{n}")).is_ok_and(|value| value.text() == format!("value-{n}"))
        })
    });
}

#[test]
fn all_keys_are_counted_while_those_of_a_lost_member_are_copied() {
    const KEYS: usize = 100;
    let mut cluster = Cluster::start(4);
    for n in 0..KEYS {
        assert_eq!(cluster.nodes[0].say(&format!("SET key-{n} value")).unwrap().text(), "OK");
    }
    cluster.heal();
    let id = own_id(&cluster.nodes[3]);
    cluster.nodes.remove(3).kill();
    cluster.nodes[0].until("forget it", |node| forget(node, &id).status.success());
    // There are as many members as copies now, but no member has every key yet.
    cluster.nodes[0].until("have all copies again", |node| {
        let count = node.say("DBSIZE").unwrap().text();
        assert!(count == KEYS.to_string() || count.starts_with("CLUSTERDOWN"), "{count}");
        members(node).1 && count == KEYS.to_string()
    });
}
