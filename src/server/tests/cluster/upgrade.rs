//! A cluster of 0.1.4 is upgraded by the steps of the changelog. `tests/upgrade/run` builds the old binary
//! and runs these tests.

use super::cluster::{Cluster, http, info};
use super::growing::{drain, joins, members, wait_until_grown};
use super::process::{Process, Settings};
use super::repair::{own_keys, write_keys};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

const KEYS: usize = 500;

fn start_old(flags: &[&str]) -> Cluster {
    let folder = std::env::var_os("RELEASED_BINARIES").expect("run this test by tests/upgrade/run");
    let mut cluster = Cluster::start_at(3, |scratch, number| Settings {
        flags: flags.iter().map(|flag| flag.to_string()).collect(),
        binary: Some(PathBuf::from(&folder).join("esker-0.1.4")),
        ..Settings::new(scratch.join(format!("node{number}")))
    });
    cluster.nodes[0]
        .until("take a write", |node| node.say("SET first 1").is_ok_and(|said| said.text() == "OK"));
    cluster.heal();
    cluster
}

fn stop(node: &mut Process) {
    node.signal("TERM");
    assert_eq!(node.ends(), Some(0));
}

fn start_new(cluster: &mut Cluster, number: usize) {
    cluster.nodes[number].settings.binary = None;
    cluster.restart(number);
}

/// The hints that a node keeps for the others.
fn hints(node: &Process) -> u64 {
    let status: serde_json::Value = serde_json::from_str(&http(node, "/status").1).unwrap();
    let members = status["node"]["members"].as_array().unwrap();
    members.iter().map(|member| member["hints_for_it"].as_u64().unwrap()).sum()
}

#[test]
#[ignore = "needs a binary of 0.1.4, which tests/upgrade/run builds"]
fn a_cluster_of_0_1_4_is_upgraded_with_its_hints_and_then_changes() {
    let mut cluster = start_old(&[]);
    cluster.nodes[2].kill();
    write_keys(&cluster.nodes[0], 0..KEYS);
    cluster.nodes[0].until("keep the hints", |node| hints(node) >= KEYS as u64);
    cluster.nodes[..2].iter_mut().for_each(stop);

    start_new(&mut cluster, 0);
    assert!(hints(&cluster.nodes[0]) >= KEYS as u64);
    (1..3).for_each(|number| start_new(&mut cluster, number));
    cluster.heal();
    cluster.nodes[0].until("deliver the hints", |node| hints(node) == 0);

    cluster.nodes.push(Process::start(joins(&cluster, "new")));
    wait_until_grown(&mut cluster, 4);
    cluster.nodes[0].until("see the change end", |node| members(node).1);
    let drained = drain(&cluster.nodes.remove(0));
    assert!(drained.status.success(), "{drained:?}");
    wait_until_grown(&mut cluster, 3);
    cluster.nodes[..2].iter_mut().for_each(Process::kill);
    assert_eq!(own_keys(&cluster.nodes[2], KEYS), KEYS);
}

/// Clients add to two counters in one transaction, and all nodes are killed in the midst of their rounds.
#[test]
#[ignore = "needs a binary of 0.1.4, which tests/upgrade/run builds"]
fn a_cluster_of_0_1_4_is_upgraded_with_unfinished_rounds() {
    const CLIENTS: usize = 12;
    let mut cluster = start_old(&["--conflicts=linearizable"]);
    let acknowledged = [const { AtomicU64::new(0) }; CLIENTS];
    let connections = Vec::from_iter((0..CLIENTS).map(|client| cluster.nodes[client % 3].connect().unwrap()));
    std::thread::scope(|scope| {
        for ((client, mut connection), count) in connections.into_iter().enumerate().zip(&acknowledged) {
            scope.spawn(move || {
                let script = b"redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])";
                let [a, b] = ["a", "b"].map(|name| format!("{{{client}}}{name}"));
                while let Ok(answer) = connection.ask(&[b"EVAL", script, b"2", a.as_bytes(), b.as_bytes()]) {
                    let Ok(value) = answer.text().parse() else { return };
                    count.store(value, Ordering::Relaxed);
                }
            });
        }
        cluster.nodes[0]
            .until("count", |_| acknowledged.iter().all(|count| count.load(Ordering::Relaxed) >= 20));
        cluster.nodes.iter_mut().for_each(Process::kill);
    });
    (0..3).for_each(|number| start_new(&mut cluster, number));
    cluster.heal();
    for (client, count) in acknowledged.into_iter().map(AtomicU64::into_inner).enumerate() {
        let node = &cluster.nodes[(client + 1) % 3];
        let both = node.say(&format!("MGET {{{client}}}a {{{client}}}b")).unwrap().text();
        let value = (count..=count + 1).find(|value| both == format!("{value} {value}"));
        let value = value.unwrap_or_else(|| panic!("{both} after {count} were acknowledged"));
        assert_eq!(node.say(&format!("INCR {{{client}}}a")).unwrap().text(), (value + 1).to_string());
    }
}

#[test]
#[ignore = "needs a binary of 0.1.4, which tests/upgrade/run builds"]
fn a_node_of_0_1_4_is_turned_away_and_catches_up_after_its_upgrade() {
    const ADVICE: &str = "stop all nodes of the cluster, upgrade each";
    let mut cluster = start_old(&[]);
    for number in 0..2 {
        stop(&mut cluster.nodes[number]);
        start_new(&mut cluster, number);
    }
    for node in &mut cluster.nodes {
        node.until("say what to do", |node| node.log().contains(ADVICE));
    }
    cluster.nodes[0].until("report the node", |node| http(node, "/status").1.contains(ADVICE));
    cluster.nodes[0]
        .until("count it as down", |node| info(node, "cluster_nodes_down").as_deref() == Some("1"));
    cluster.nodes[0]
        .until("take a write", |node| node.say("SET first 2").is_ok_and(|said| said.text() == "OK"));
    write_keys(&cluster.nodes[0], 0..KEYS);
    assert_ne!(cluster.nodes[2].say("GET first").unwrap().text(), "1", "it has no quorum");

    stop(&mut cluster.nodes[2]);
    start_new(&mut cluster, 2);
    cluster.heal();
    cluster.nodes[0].until("deliver the hints", |node| hints(node) == 0);
    assert!(!http(&cluster.nodes[0], "/status").1.contains(ADVICE));
    cluster.nodes[..2].iter_mut().for_each(Process::kill);
    assert_eq!(own_keys(&cluster.nodes[2], KEYS), KEYS);
}
