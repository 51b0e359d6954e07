//! Tests of nodes that cannot reach each other. Each node has its own network namespace with a packet filter.
//!
//! ```text
//!   clients (bridge, .1) ──┬── namespace 0 (.10)     each namespace filters incoming packets
//!                          ├── namespace 1 (.11)
//!                          └── namespace 2 (.12)
//! ```

use super::cluster::Cluster;
use super::history::History;
use super::is_full;
use super::load::Load;
use super::process::{Addresses, Settings};
use esker_test_depth::{by_depth, skip};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// One network namespace per node. Dropping the value removes the namespaces.
///
/// The namespaces use `198.18.{subnet}.0/24`, from the range that RFC 2544 reserves for tests. The bridge's
/// name contains the subnet number, so creating the bridge reserves the subnet. A test therefore never uses a
/// subnet that another process is using, or that a killed test left behind.
pub(super) struct Network {
    subnet: u8,
    nodes: usize,
}

fn run(line: &str) -> bool {
    let mut words = line.split_whitespace();
    let program = words.next().unwrap_or_default();
    Command::new(program).args(words).output().is_ok_and(|output| output.status.success())
}

fn bridge_of(subnet: u8) -> String {
    format!("esker{subnet}")
}

impl Network {
    /// Creates the namespaces for `nodes` nodes. Returns `None` if this user cannot create namespaces, or if
    /// tools are missing.
    pub(super) fn make(nodes: usize) -> Option<Network> {
        let network = Network { subnet: Network::reserve()?, nodes };
        let bridge = &bridge_of(network.subnet);
        let mut made = run("iptables --version")
            && run(&format!("ip addr add 198.18.{}.1/24 dev {bridge}", network.subnet))
            && run(&format!("ip link set {bridge} up"));
        for number in 0..nodes {
            let (space, outside) = (network.space(number), format!("{bridge}v{number}"));
            made = made
                && run(&format!("ip netns add {space}"))
                && run(&format!("ip link add {outside} type veth peer name eth0 netns {space}"))
                && run(&format!("ip link set {outside} master {bridge} up"))
                && run(&format!(
                    "ip -n {space} addr add 198.18.{}.{}/24 dev eth0",
                    network.subnet,
                    10 + number
                ))
                && run(&format!("ip -n {space} link set eth0 up"))
                && run(&format!("ip -n {space} link set lo up"))
                && run(&format!("ip netns exec {space} iptables -L INPUT"));
        }
        made.then_some(network)
    }

    /// Creates the bridge of the first free subnet.
    fn reserve() -> Option<u8> {
        for subnet in 0..=u8::MAX {
            let bridge = bridge_of(subnet);
            if run(&format!("ip link add {bridge} type bridge")) {
                return Some(subnet);
            }
            if !run(&format!("ip link show {bridge}")) {
                return None;
            }
        }
        None
    }

    pub(super) fn space(&self, number: usize) -> String {
        format!("{}n{number}", bridge_of(self.subnet))
    }

    pub(super) fn ip(&self, number: usize) -> [u8; 4] {
        [198, 18, self.subnet, 10 + number as u8]
    }

    /// From now on `to` receives nothing from `from`.
    pub(super) fn cut(&self, from: usize, to: usize) {
        let [a, b, c, d] = self.ip(from);
        let space = self.space(to);
        assert!(run(&format!("ip netns exec {space} iptables -A INPUT -s {a}.{b}.{c}.{d} -j DROP")));
    }

    pub(super) fn heal(&self) {
        for number in 0..self.nodes {
            assert!(run(&format!("ip netns exec {} iptables -F INPUT", self.space(number))));
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for number in 0..self.nodes {
            // Delete the interface explicitly. Otherwise it would outlive the namespace for a moment, and its
            // name would stay taken.
            run(&format!("ip link del {}v{number}", bridge_of(self.subnet)));
            run(&format!("ip netns del {}", self.space(number)));
        }
        run(&format!("ip link del {}", bridge_of(self.subnet)));
    }
}

pub(super) fn cluster_on(network: &Network, flags: &[&str]) -> Cluster {
    Cluster::start_at(network.nodes, |scratch, number| Settings {
        addresses: Addresses::at(network.ip(number)),
        flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
        namespace: Some(network.space(number)),
        ..Settings::new(scratch.join(format!("node{number}")))
    })
}

/// Applies each entry of `cuts` in turn under load, and heals the network after each. An entry lists the
/// `(from, to)` directions to block. The nodes that still have a quorum must keep accepting writes.
fn cut_and_heal(name: &str, nodes: usize, cuts: &[&[(usize, usize)]]) {
    let Some(network) = Network::make(nodes) else {
        return skip("network namespaces need root, and the programs `ip` and `iptables`");
    };
    let mut cluster = cluster_on(&network, &[]);
    let history = Arc::new(History::begin(cluster.scratch.path(), name));
    let load = Load::start(&cluster, &history, 2 * nodes);
    std::thread::sleep(Duration::from_secs(1));
    for cut in cuts {
        cut.iter().for_each(|(from, to)| network.cut(*from, *to));
        std::thread::sleep(Duration::from_secs(1));
        std::thread::sleep(Duration::from_secs(if is_full() { 10 } else { 3 }));
        history.wait_for("add", 10);
        network.heal();
        std::thread::sleep(Duration::from_secs(1));
    }
    load.stop();
    cluster.heal();
    history.check(&cluster);
    drop(cluster);
}

#[test]
fn one_node_cut_off() {
    let both_ways: &[(usize, usize)] = &[(0, 2), (1, 2), (2, 0), (2, 1)];
    let first: &[(usize, usize)] = &[(0, 1), (0, 2), (1, 0), (2, 0)];
    let cuts = [both_ways, first];
    cut_and_heal("cut-off", 3, if is_full() { &cuts } else { &cuts[..1] });
}

#[test]
fn cut_in_one_direction() {
    // `deaf`: node 2 receives nothing. `mute`: nothing from node 1 arrives. `half`: only the direction from
    // node 0 to node 1 is cut.
    let deaf: &[(usize, usize)] = &[(0, 2), (1, 2)];
    let mute: &[(usize, usize)] = &[(1, 0), (1, 2)];
    let half: &[(usize, usize)] = &[(0, 1)];
    let cuts = [deaf, mute, half];
    cut_and_heal("one-way", 3, if is_full() { &cuts } else { &cuts[..by_depth(1, 2)] });
}

#[test]
#[ignore = "five nodes under load need an idle machine"]
fn two_of_five_cut_off() {
    let mut cut = Vec::new();
    for few in [3, 4] {
        (0..3).for_each(|many| cut.extend([(few, many), (many, few)]));
    }
    cut_and_heal("two-of-five", 5, &[&cut]);
}
