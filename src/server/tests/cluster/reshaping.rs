//! A cluster grows and shrinks under load: it starts as one node with data, grows to three and then five
//! nodes, and shrinks back to three. Nodes are killed while they send or receive data, and restart with their
//! directories.
//!
//! The test checks that no acknowledged write is lost, that clients hardly notice the changes, and that
//! little more data moves than necessary. It prints the latencies but does not check them, because they
//! depend on other load on the machine.

use super::cluster::{Cluster, http};
use super::connection::{Answer, request};
use super::growing::{drain_at, joins, wait_until_grown};
use super::is_full;
use super::process::{PATIENCE, Process};
use super::writers::{Seen, VALUE, Writers, key, number, value};
use esker_test_depth::by_depth;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The limit on the data moved, as a multiple of the necessary minimum.
const MAX_MOVED: f64 = 1.05;

/// The least data that the nodes must report as copied, as a multiple of the necessary minimum. It is below
/// 1, because the test cannot count what a node sends just before it is killed.
const MIN_COPIED: f64 = 0.75;

/// The number of times that the test kills a node.
const KILLS: usize = 3;

/// The number of requests per pipeline, when the test writes all keys at the start and checks them at the
/// end.
pub(super) const BATCH: usize = 100;

/// How much data nodes sent to others that lacked it.
#[derive(Clone, Copy, Default)]
pub(super) struct Sent {
    /// The bytes of keys and values that moved.
    pub(super) copied: u64,
    /// The keys that anti-entropy sent. The keys that it fetched are part of `copied`.
    exchanged: u64,
}

impl Sent {
    pub(super) fn by(nodes: &[Process]) -> Sent {
        let mut sent = Sent::default();
        for metrics in nodes.iter().map(|node| http(node, "/metrics").1) {
            let value = |name: &str| -> u64 {
                let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
                value.and_then(|value| value.trim().parse().ok()).unwrap()
            };
            sent.copied += value("esker_copied_bytes_total");
            sent.exchanged += value("esker_anti_entropy_sent_keys_total");
        }
        sent
    }

    fn and(self, other: Sent) -> Sent {
        Sent { copied: self.copied + other.copied, exchanged: self.exchanged + other.exchanged }
    }
}

/// Returns the size of a key and its value.
fn pair_bytes() -> f64 {
    (key(0).len() + VALUE) as f64
}

fn status(node: &Process) -> Value {
    serde_json::from_str(&http(node, "/status").1).unwrap_or_default()
}

pub(super) fn is_changing(node: &Process) -> bool {
    status(node).pointer("/node/ring_change").is_some_and(Value::is_string)
}

/// Returns the fraction of all keys that each member stores, by member id. The fraction is 1 for a member
/// that has every key.
fn copies(node: &Process) -> BTreeMap<String, f64> {
    let status = status(node);
    let members = status.pointer("/node/members").and_then(Value::as_array).unwrap();
    let replicas = status.pointer("/node/replicas").and_then(Value::as_f64).unwrap();
    let all = replicas.min(members.len() as f64);
    let share = |member: &Value| member["share_per_mille"].as_f64().unwrap() / 1000.0;
    members.iter().map(|member| (member["id"].to_string(), share(member) * all)).collect()
}

/// One phase of the test: either a change of the cluster, or a quiet period.
struct Phase {
    name: &'static str,
    lasted: Duration,
    /// The minimum number of key and value bytes that the change had to move.
    least: f64,
    sent: Sent,
}

struct Life {
    cluster: Cluster,
    writers: Writers,
    keys: usize,
    /// The final counters of the processes that have left the cluster or were killed.
    sent_before: Sent,
    phases: Vec<Phase>,
}

impl Life {
    /// Starts a node, writes all keys, and starts the clients.
    fn begin(keys: usize, clients: usize) -> Life {
        let cluster = Cluster::start(1);
        let node = cluster.nodes[0].settings.addresses.resp;
        let written = value(0);
        in_batches(
            node,
            keys,
            |name| request(&[b"SET", name.as_bytes(), written.as_bytes()]),
            |_, answer| {
                assert_eq!(answer.text(), "OK");
            },
        );
        let writers = Writers::start(clients, keys, node);
        Life { cluster, writers, keys, sent_before: Sent::default(), phases: Vec::new() }
    }

    fn sent(&self) -> Sent {
        self.sent_before.and(Sent::by(&self.cluster.nodes))
    }

    fn phase(&mut self, name: &'static str, work: impl FnOnce(&mut Life)) {
        self.writers.begin(self.phases.len());
        let (had, sent, began) = (copies(&self.cluster.nodes[0]), self.sent(), Instant::now());
        work(self);
        let lasted = began.elapsed();
        let gained = |(id, has): (String, f64)| (has - had.get(&id).unwrap_or(&0.0)).max(0.0);
        let gained: f64 = copies(&self.cluster.nodes[0]).into_iter().map(gained).sum();
        let least = gained * self.keys as f64 * pair_bytes();
        let now = self.sent();
        let sent = Sent { copied: now.copied - sent.copied, exchanged: now.exchanged - sent.exchanged };
        self.phases.push(Phase { name, lasted, least, sent });
    }

    fn quiet(&mut self, name: &'static str) {
        self.phase(name, |_| std::thread::sleep(Duration::from_millis(if is_full() { 5000 } else { 300 })));
    }

    /// Adds a node. Kills the node with the number `victim` while data moves.
    fn grow(&mut self, name: &'static str, flags: &[&str], victim: Option<usize>) {
        self.phase(name, |life| {
            let before = life.sent().copied;
            let mut settings = joins(&life.cluster, name);
            settings.flags = flags.iter().map(|&flag| flag.to_owned()).collect();
            life.cluster.nodes.push(Process::start(settings));
            if let Some(victim) = victim {
                life.kill_meanwhile(victim, before);
            }
            let count = life.cluster.nodes.len();
            wait_until_grown(&mut life.cluster, count);
            life.wait_until_stable();
        });
    }

    /// Lets the last node leave. Kills the node with the number `victim` while data moves.
    fn shrink(&mut self, name: &'static str, victim: Option<usize>) {
        self.phase(name, |life| {
            let (before, last) = (life.sent().copied, life.cluster.nodes.len() - 1);
            let leaver = life.cluster.nodes[last].settings.addresses.http;
            if let Some(victim) = victim {
                let draining = std::thread::spawn(move || drain_at(leaver));
                life.kill_meanwhile(victim, before);
                // The command ends if its node is killed, but the node continues to leave.
                let _ = draining.join().unwrap();
            }
            let drained = drain_at(leaver);
            assert!(drained.status.success(), "{drained:?}");
            life.sent_before = life.sent_before.and(Sent::by(&life.cluster.nodes[last..]));
            life.cluster.nodes.truncate(last);
            life.wait_until_stable();
        });
    }

    /// Kills the node `victim` once a quarter of all data has moved, and restarts it. Each change moves at
    /// least three quarters, so the kill interrupts the change.
    fn kill_meanwhile(&mut self, victim: usize, sent_before: u64) {
        let (end, quarter) = (Instant::now() + PATIENCE, (self.keys * VALUE / 4) as u64);
        while self.sent().copied < sent_before + quarter {
            assert!(Instant::now() < end, "no data moves");
            // Each poll takes some of the nodes' time, which a run with `ESKER_CLUSTER_FULL` would count as
            // latency.
            std::thread::sleep(Duration::from_millis(if is_full() { 500 } else { 2 }));
        }
        self.sent_before = self.sent_before.and(Sent::by(&self.cluster.nodes[victim..=victim]));
        self.cluster.nodes[victim].kill();
        // The change cannot end without the node.
        assert!(is_changing(&self.cluster.nodes[0]), "the node {victim} was killed too late");
        self.cluster.restart(victim);
    }

    fn wait_until_stable(&mut self) {
        for node in &mut self.cluster.nodes {
            node.until("see the change end", |node| {
                status(node).pointer("/node/ring_change").is_some_and(Value::is_null)
            });
        }
        // The nodes now delete the keys that they no longer own. Wait, so that this work counts towards the
        // change and not towards the quiet period after it.
        if is_full() {
            std::thread::sleep(Duration::from_secs(1) + Duration::from_micros(15) * self.keys as u32);
        }
    }
}

/// Sends one request per key, in pipelined batches. Calls `take` with each key's number and reply.
fn in_batches(
    node: SocketAddr,
    keys: usize,
    request: impl Fn(&str) -> Vec<u8>,
    mut take: impl FnMut(usize, Answer),
) {
    let mut connection = super::connection::Connection::open(node, PATIENCE).unwrap();
    for first in (0..keys).step_by(BATCH) {
        let batch = first..keys.min(first + BATCH);
        let requests: Vec<u8> = batch.clone().flat_map(|name| request(&key(name))).collect();
        connection.send(&requests).unwrap();
        batch.for_each(|name| take(name, connection.answer().unwrap()));
    }
}

/// Reads all keys at QUORUM, and checks that they have the last acknowledged numbers.
pub(super) fn check(node: &Process, seen: &Seen) {
    let known: BTreeMap<usize, (u64, u64)> =
        seen.keys.iter().map(|(name, acknowledged, last)| (*name, (*acknowledged, *last))).collect();
    let read = |name: &str| request(&[b"EK.GET", name.as_bytes(), b"LEVEL", b"QUORUM"]);
    let mut wrong = Vec::new();
    in_batches(node.settings.addresses.resp, known.len(), read, |name, answer| {
        let (acknowledged, last) = known[&name];
        if number(&answer).is_none_or(|found| found < acknowledged || found > last) {
            let found: String = answer.text().chars().take(200).collect();
            wrong.push(format!("{}: {acknowledged} was acknowledged, and {found} is there", key(name)));
        }
    });
    assert!(wrong.is_empty(), "{} keys are wrong: {}", wrong.len(), wrong[..wrong.len().min(5)].join("\n"));
}

fn print(phases: &[Phase], seen: &Seen) {
    println!(
        "  phase                seconds   least MB   moved MB   ratio   exchanged   writes   p99 of writes"
    );
    for (number, Phase { name, lasted, least, sent }) in phases.iter().enumerate() {
        let (writes, moved) = (seen.took.iter().filter(|(at, _)| *at == number).count(), sent.copied as f64);
        println!(
            "  {name:20} {:7.1} {:10.2} {:10.2} {:7.3} {:11} {writes:8} {:12.2} ms",
            lasted.as_secs_f64(),
            least / 1e6,
            moved / 1e6,
            moved / least,
            sent.exchanged,
            seen.p99(number).as_secs_f64() * 1e3,
        );
    }
    // Every second phase is a change, between two quiet phases.
    for change in (1..phases.len()).step_by(2) {
        let ratio = |quiet: usize| seen.p99(change).as_secs_f64() / seen.p99(quiet).as_secs_f64();
        let (name, before, after) = (phases[change].name, ratio(change - 1), ratio(change + 1));
        println!("  {name:20} p99 {before:.2} x the quiet phase before, {after:.2} x the one after");
    }
}

/// Checks that nearly all writes succeeded, and that every read was right.
fn judge(seen: &Seen, clients: usize) {
    let (good, bad) = (seen.took.len(), seen.failed.len());
    println!(
        "  {good} writes succeeded, {bad} failed; {} attempts failed, the first one with {:?}; {} reads",
        seen.failed_attempts.len(),
        seen.failed_attempts.first(),
        seen.reads
    );
    assert!(seen.stale.is_empty(), "{:?}", seen.stale);
    // Each time a node is killed, one write of each client may have an unknown outcome.
    let is_unknown = |error: &String| error.starts_with("UNKNOWN");
    assert!(seen.failed.iter().all(is_unknown) && bad <= KILLS * clients, "{:?}", seen.failed);
    assert!(!is_full() || bad * 10_000 <= good + bad, "{:?}", seen.failed);
}

/// Checks that the nodes moved about as much data as the changes needed.
fn judge_moved(phases: &[Phase]) {
    let sent = phases.iter().fold(Sent::default(), |sum, phase| sum.and(phase.sent));
    let least = phases.iter().map(|phase| phase.least).sum::<f64>();
    let (copied, exchanged) = (sent.copied as f64, sent.exchanged as f64 * pair_bytes());
    println!(
        "  {:.3} x the least data moved, {:.3} x with anti-entropy",
        copied / least,
        (copied + exchanged) / least
    );
    assert!(copied > MIN_COPIED * least, "only {copied} bytes were counted instead of {least}");
    if is_full() {
        let moved = copied + exchanged;
        return assert!(moved <= MAX_MOVED * least, "{moved} bytes moved instead of {least}");
    }
    // The short run has so few keys that what is on its way counts. Anti-entropy sends such writes of
    // clients, and after a kill a page of 256 KiB may go again to each of four nodes.
    for Phase { name, least, sent, .. } in phases.iter().skip(1).step_by(2) {
        let again = if name.ends_with("killed") { 4 * (256 << 10) } else { 0 };
        let moved = sent.copied.saturating_sub(again) as f64;
        assert!(moved <= MAX_MOVED * least, "{name}: {} bytes moved instead of {least}", sent.copied);
    }
}

#[test]
fn a_cluster_grows_and_shrinks_under_load_while_nodes_are_killed() {
    let (keys, clients) = if is_full() { (200_000, 8) } else { (2000, by_depth(2, 4)) };
    let mut life = Life::begin(keys, clients);
    life.quiet("one node");
    for (name, then) in [("second", "two nodes"), ("third", "three nodes")] {
        life.grow(name, &[], None);
        life.writers.add(life.cluster.nodes.last().unwrap().settings.addresses.resp);
        life.quiet(then);
    }
    life.grow("fourth, killed", &[], Some(3));
    life.quiet("four nodes");
    life.grow("fifth, giver killed", &["--weight=2"], Some(1));
    life.quiet("five nodes");
    life.shrink("fifth leaves, killed", Some(4));
    life.quiet("four nodes again");
    life.shrink("fourth leaves", None);
    life.quiet("three nodes again");

    let Life { mut cluster, writers, phases, .. } = life;
    let seen = writers.stop();
    print(&phases, &seen);
    judge(&seen, clients);
    check(&cluster.nodes[0], &seen);
    cluster.nodes[1].kill();
    check(&cluster.nodes[2], &seen);
    judge_moved(&phases);
}
