//! What clients get from a node that does not know the time.

use super::cluster::Cluster;
use super::process::Process;

fn say(node: &Process, line: &str) -> String {
    node.say(line).unwrap().text()
}

#[test]
fn a_node_without_a_majority_of_clocks_sets_no_expiry() {
    let mut cluster = Cluster::start_with(3, &["--level=ONE"]);
    assert_eq!(say(&cluster.nodes[0], "SET kept value EX 600"), "OK");
    cluster.heal();
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let left: u64 = say(&cluster.nodes[0], "TTL kept").parse().unwrap();
    assert!((1..=600).contains(&left), "a node that is cut off keeps its time: {left}");
    let refusal = say(&cluster.nodes[0], "EXPIRE kept 900");
    assert!(refusal.starts_with("CLUSTERDOWN"), "it cannot rule out that its clocks stood still: {refusal}");

    cluster.restart(0);
    for line in ["SET key value PX 5000", "SETEX key 5 value", "EXPIRE kept 5", "EXPIREAT kept 5", "TIME"] {
        let refusal = say(&cluster.nodes[0], line);
        assert!(refusal.starts_with("CLUSTERDOWN this node does not know the time"), "{line}: {refusal}");
    }
    cluster.nodes[0].until("write without an expiry", |node| say(node, "SET key value") == "OK");

    cluster.restart(1);
    cluster.nodes[0].until("learn the time", |node| say(node, "SET key value PX 5000") == "OK");
}

#[test]
fn one_node_of_a_pair_sets_expiries_by_its_own_clock() {
    let mut cluster = Cluster::start_with(2, &["--level=ONE"]);
    assert_eq!(say(&cluster.nodes[0], "SET first value EX 600"), "OK");
    cluster.heal();
    cluster.nodes[1].kill();
    cluster.restart(0);
    assert!(!say(&cluster.nodes[0], "TIME").starts_with("CLUSTERDOWN"));
    cluster.nodes[0].until("set an expiry", |node| say(node, "SET key value EX 600") == "OK");
}
