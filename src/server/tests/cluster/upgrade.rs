//! A cluster of the first release is upgraded node by node. `tests/upgrade/run` builds the old binary and runs this test.

use super::cluster::{Cluster, http, info};
use super::process::{Addresses, Process, Settings};
use super::repair::{own_keys, repair};

/// How many keys the test writes at each step.
const KEYS: usize = 500;

#[test]
fn a_cluster_of_the_first_release_is_upgraded_node_by_node() {
    let Some(old) = std::env::var_os("ESKER_FIRST_RELEASE") else {
        println!("skipped: tests/upgrade/run builds the first release, which this test needs");
        return;
    };
    let mut cluster = Cluster::start_at(3, |scratch, number| Settings {
        data: scratch.join(format!("node{number}")),
        addresses: Addresses::free(),
        join: Vec::new(),
        flags: Vec::new(),
        namespace: None,
        binary: Some(old.clone().into()),
    });
    let mut written = 0;
    let mut write = |nodes: &[Process], through: &[usize]| {
        for n in written..written + KEYS {
            let node = &nodes[through[n % through.len()]];
            assert_eq!(node.say(&format!("SET missed-{n} value-{n}")).unwrap().text(), "OK");
        }
        written += KEYS;
        written
    };
    write(&cluster.nodes, &[0, 1, 2]);
    for upgraded in 0..3 {
        let others: Vec<usize> = (0..3).filter(|node| *node != upgraded).collect();
        cluster.nodes[upgraded].signal("TERM");
        assert_eq!(cluster.nodes[upgraded].ends(), Some(0));
        write(&cluster.nodes, &others);
        cluster.nodes[upgraded].settings.binary = None;
        cluster.restart(upgraded);
        cluster.nodes[upgraded].until("be ready", |node| http(node, "/readyz").0 == 200);
        for node in &mut cluster.nodes {
            node.until("see all", |node| info(node, "cluster_nodes_down").as_deref() == Some("0"));
        }
        write(&cluster.nodes, &[0, 1, 2]);
        assert_eq!(cluster.nodes[upgraded].say(&format!("DEL missed-{upgraded}")).unwrap().text(), "1");
    }
    // The tables of the first release have no anti-entropy digests. Each node computes them before it compares its data with
    // other replicas.
    for node in &cluster.nodes {
        let said = repair(node);
        assert!(said.starts_with("all replicas are equal: "), "{said}");
    }
    let all = written;
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    assert_eq!(own_keys(&cluster.nodes[2], all), all - 3, "three keys were deleted");
}
