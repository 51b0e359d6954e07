//! Tests of nodes that leave their cluster, and return with their old directory.

use super::cluster::{Cluster, info};
use super::growing::{drain, drain_a_copy, wait_until_grown};
use super::process::Process;

#[test]
fn a_node_that_left_joins_again() {
    let mut cluster = Cluster::start(3);
    for n in 0..100 {
        assert_eq!(cluster.nodes[0].say(&format!("SET key-{n} old-value")).unwrap().text(), "OK");
    }
    let leaver = cluster.nodes.pop().unwrap();
    let drained = drain_a_copy(&leaver);
    assert!(drained.status.success(), "{drained:?}");
    let settings = leaver.settings.clone();
    drop(leaver);
    cluster.nodes[0].until("forget it", |node| info(node, "cluster_known_nodes").as_deref() == Some("2"));
    for n in 0..50 {
        cluster.nodes[0].say(&format!("DEL key-{n}")).unwrap();
        assert_eq!(cluster.nodes[0].say(&format!("SET key-{} new-value", n + 50)).unwrap().text(), "OK");
    }
    let mut returned = Process::start(settings);
    returned.until("say that it joins anew", |node| node.log().contains("it joins as a new one"));
    cluster.nodes.push(returned);
    wait_until_grown(&mut cluster, 3);
    for n in 0..100 {
        // Only this node answers.
        let answer = cluster.nodes[2].say(&format!("EK.GET key-{n} LEVEL ONE")).unwrap().text();
        assert_eq!((answer.contains("old-value"), answer.contains("new-value")), (false, n >= 50), "key-{n}");
    }
}

#[test]
fn members_without_data_leave_at_once() {
    let mut cluster = Cluster::start(5);
    for left in (3..5).rev() {
        let leaver = cluster.nodes.pop().unwrap();
        let drained = drain(&leaver);
        assert!(drained.status.success(), "{drained:?}");
        let settings = leaver.settings.clone();
        drop(leaver);
        let known = left.to_string();
        cluster.nodes[0]
            .until("forget it", |node| info(node, "cluster_known_nodes").as_ref() == Some(&known));
        if left == 3 {
            cluster.nodes.push(Process::start(settings));
        }
    }
    cluster.nodes[3].until("join again", |node| info(node, "cluster_known_nodes").as_deref() == Some("4"));
    let refused = drain(&cluster.nodes[0]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("leads the cluster"), "{refused:?}");
}
