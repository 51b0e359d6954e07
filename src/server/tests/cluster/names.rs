//! Tests of nodes that know each other by IPv6 addresses, or by host names.

use super::cluster::{Cluster, esker_cluster};
use super::growing::{own_id, text, wait_until_grown};
use super::process::{Addresses, Process, Settings};
use esker_test_depth::skip;
use std::net::{Ipv6Addr, TcpListener};
use std::os::unix::fs::{FileExt as _, symlink};
use std::path::Path;
use std::process::Command;

/// Starts a node, writes a key, and then lets a second node join. `adapt` may change each node's settings,
/// and returns the host that the node advertises.
fn grown(scratch: tempfile::TempDir, adapt: impl Fn(&mut Settings, usize) -> String) -> Cluster {
    let (mut cluster, mut flags) = (Cluster { nodes: Vec::new(), scratch }, Vec::new());
    for number in 0..2 {
        let (data, addresses) = (cluster.scratch.path().join(format!("node{number}")), Addresses::free());
        let mut settings = Settings { addresses, flags, ..Settings::new(data) };
        let peer = format!("{}:{}", adapt(&mut settings, number), addresses.peer.port());
        settings.flags.push(format!("--advertise-peer={peer}"));
        flags = vec![format!("--join={peer}")];
        cluster.nodes.push(Process::start(settings));
        if number == 0 {
            // Retry, because a node starts listening before it has formed its cluster.
            cluster.nodes[0].until("take a write", |node| node.say("SET key value").unwrap().text() == "OK");
        }
    }
    wait_until_grown(&mut cluster, 2);
    cluster
}

/// Checks that the status shows both nodes at `host`. Then drains the first node, and checks that the second
/// still has the key.
fn shrinks(mut cluster: Cluster, host: &str) {
    let at = cluster.nodes[1].settings.addresses.http;
    let status = text(&esker_cluster(at, &["status"]).stdout);
    for node in &cluster.nodes {
        assert!(status.contains(&format!("{host}:{}", node.settings.addresses.peer.port())), "{status}");
    }
    let drained = esker_cluster(at, &["drain", "--allow-fewer-copies", &own_id(&cluster.nodes[0])]);
    assert!(drained.status.success(), "{drained:?}");
    cluster.nodes[0].kill();
    cluster.nodes[1]
        .until("read alone", |node| node.say("GET key").is_ok_and(|value| value.text() == "value"));
}

#[test]
fn a_cluster_grows_and_shrinks_over_ipv6() {
    if TcpListener::bind("[::1]:0").is_err() {
        return skip("this machine has no IPv6");
    }
    let cluster = grown(tempfile::tempdir().unwrap(), |settings, _| {
        let Addresses { resp, peer, http } = &mut settings.addresses;
        for address in [resp, peer, http] {
            address.set_ip(Ipv6Addr::LOCALHOST.into());
        }
        "[::1]".to_owned()
    });
    shrinks(cluster, "[::1]");
}

#[test]
fn a_cluster_grows_and_shrinks_by_host_names() {
    shrinks(grown(tempfile::tempdir().unwrap(), |_, _| "localhost".to_owned()), "localhost");
}

#[test]
fn a_host_name_is_resolved_anew() {
    let mounts =
        Command::new("unshare").args(["--mount", "mount", "--bind", "/etc/hosts", "/etc/hosts"]).output();
    if !mounts.is_ok_and(|output| output.status.success()) {
        return skip("private host names need root, and the program `unshare`");
    }
    let scratch = tempfile::tempdir().unwrap();
    symlink(env!("CARGO_BIN_EXE_esker"), scratch.path().join("esker")).unwrap();
    let hosts = std::fs::File::create(scratch.path().join("hosts")).unwrap();
    hosts.write_all_at(b"127.0.0.1 node1.test\n127.0.0.1 node0.test\n", 0).unwrap();
    let mut cluster = grown(scratch, |settings, number| {
        settings.binary = Some(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/with-hosts"));
        format!("node{number}.test")
    });
    // The second node keeps its name, and gets another IP address. The first node keeps running.
    hosts.write_all_at(b"127.0.0.2", 0).unwrap();
    cluster.nodes[1].settings.addresses.peer.set_ip([127, 0, 0, 2].into());
    cluster.restart(1);
    cluster.heal();
}
