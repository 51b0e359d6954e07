//! A cluster in two data centres, whose connection is cut. Each data centre has all keys, and continues at
//! `LOCAL_QUORUM`.
//!
//! Afterwards hints and anti-entropy both deliver the missed writes. No option turns hints off, so this test
//! cannot tell the two apart. `repair.rs` tests anti-entropy without hints.

use super::cluster::{Cluster, http, info};
use super::connection::Answer;
use super::is_full;
use super::network::Network;
use super::process::{Addresses, Process, Settings};
use esker_test_depth::skip;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The size of a value.
const VALUE: usize = 1000;

/// Returns the key of the write with this `number` through `node` in `phase`.
fn key(phase: &str, node: &Process, number: usize) -> String {
    format!("{phase}-{}-{number}", node.settings.addresses.resp)
}

/// Writes new keys through each of these nodes while `work` runs. No write may fail. Returns the latencies by
/// node.
fn write_meanwhile(nodes: &[&Process], phase: &str, work: impl FnOnce()) -> Vec<Vec<Duration>> {
    let is_over = AtomicBool::new(false);
    let write = |node: &Process| {
        let (mut connection, mut took, value) = (node.connect().unwrap(), Vec::new(), "v".repeat(VALUE));
        while !is_over.load(Ordering::Relaxed) {
            let line = format!("SET {} {value}", key(phase, node, took.len()));
            let began = Instant::now();
            assert_eq!(
                connection.say(&line).unwrap().text(),
                "OK",
                "a write to {:?}",
                node.settings.addresses
            );
            took.push(began.elapsed());
            thread::sleep(Duration::from_millis(2));
        }
        took
    };
    thread::scope(|scope| {
        let writers: Vec<_> = nodes.iter().map(|node| scope.spawn(|| write(node))).collect();
        work();
        is_over.store(true, Ordering::Relaxed);
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    })
}

/// Returns the 99th percentile of the write latencies.
fn p99(took: &[Vec<Duration>]) -> Duration {
    let mut all: Vec<Duration> = took.iter().flatten().copied().collect();
    all.sort_unstable();
    all[all.len() * 99 / 100]
}

/// The bytes that the nodes have sent to each other.
fn sent(cluster: &Cluster) -> u64 {
    let of = |node: &Process| {
        let metrics = http(node, "/metrics").1;
        let value = metrics.lines().find_map(|line| line.strip_prefix("esker_peer_sent_bytes_total "));
        value.and_then(|value| value.trim().parse::<u64>().ok()).unwrap()
    };
    cluster.nodes.iter().map(of).sum()
}

/// Returns whether a write at `EACH_QUORUM` through `node` is acknowledged.
fn writes_to_each(node: &Process) -> bool {
    !matches!(node.say("EK.SET first value LEVEL EACH_QUORUM").unwrap(), Answer::Error(_))
}

/// Checks that `reader` finds the values of the `writes` that `writer` took while the connection was cut.
fn check_missed(reader: &Process, writer: &Process, writes: usize) {
    let (mut connection, value) = (reader.connect().unwrap(), "v".repeat(VALUE));
    for name in (0..writes).map(|number| key("cut", writer, number)) {
        assert_eq!(connection.say(&format!("GET {name}")).unwrap().text(), value, "{name}");
    }
}

/// Starts two data centres of `local` nodes each. Each node is in its own zone, and stores every key.
fn start(network: &Network, local: usize) -> Cluster {
    Cluster::start_at(2 * local, |scratch, number| Settings {
        addresses: Addresses::at(network.ip(number)),
        flags: vec![
            format!("--dc=dc{}", number / local),
            format!("--zone=zone{number}"),
            format!("--replicas={}", 2 * local),
            "--level=LOCAL_QUORUM".to_owned(),
        ],
        namespace: Some(network.space(number)),
        ..Settings::new(scratch.join(format!("node{number}")))
    })
}

#[test]
fn each_data_centre_continues_while_their_connection_is_cut() {
    let (local, seconds) = if is_full() { (3, 60) } else { (2, 3) };
    let Some(network) = Network::make(2 * local) else {
        return skip("network namespaces need root, and the programs `ip` and `iptables`");
    };
    let mut cluster = start(&network, local);
    assert_eq!(cluster.nodes[0].say("SET first value").unwrap().text(), "OK");
    let writers = [&cluster.nodes[0], &cluster.nodes[local]];
    let quiet = write_meanwhile(&writers, "quiet", || thread::sleep(Duration::from_secs(seconds)));
    for (one, other) in (0..local).flat_map(|one| (local..2 * local).map(move |other| (one, other))) {
        network.cut(one, other);
        network.cut(other, one);
    }
    let cut = write_meanwhile(&writers, "cut", || thread::sleep(Duration::from_secs(seconds)));
    assert!(!writes_to_each(&cluster.nodes[0]));
    let others = local.to_string();
    for node in &mut cluster.nodes {
        node.until("miss the other side", |node| info(node, "cluster_nodes_down").as_ref() == Some(&others));
        node.until("be ready without the other side", |node| http(node, "/readyz").0 == 200);
    }
    let before = sent(&cluster);
    network.heal();
    let count = |took: &[Vec<Duration>]| took.iter().map(Vec::len).sum::<usize>();
    let (missed, all) = (count(&cut), 1 + count(&quiet) + count(&cut));
    for node in &mut cluster.nodes {
        node.until("have every key", |node| {
            node.say("DBSIZE").is_ok_and(|size| size.text() == all.to_string())
        });
        node.until("see all others", |node| info(node, "cluster_nodes_down").as_deref() == Some("0"));
    }
    let (moved, least) = (sent(&cluster) - before, (missed * VALUE * local) as u64);
    cluster.nodes[0].until("write at EACH_QUORUM", writes_to_each);
    check_missed(&cluster.nodes[local], &cluster.nodes[0], cut[0].len());
    check_missed(&cluster.nodes[0], &cluster.nodes[local], cut[1].len());
    let (usual, during) = (p99(&quiet), p99(&cut));
    let ratio = during.as_secs_f64() / usual.as_secs_f64();
    println!("  p99 of writes: {usual:?}, and {during:?} while the connection was cut: {ratio:.2} x");
    println!("  {missed} writes were missed, {least} bytes; afterwards the nodes sent {moved}");
    assert!(moved <= 2 * least, "{moved} bytes were sent for {least}");
    // Most nodes still run, but this data centre has no quorum.
    cluster.nodes[1..local].iter_mut().for_each(Process::kill);
    cluster.nodes[0].until("miss its local quorum", |node| http(node, "/readyz").1.contains("LOCAL_QUORUM"));
}
