//! Histories of a linearizable keyspace while nodes are killed, paused and cut off.
//!
//! Clients read and write two keys that share a hash tag. In the history file, the field `key` holds the
//! command, and the field `value` holds the reply.

use super::cluster::{Cluster, info};
use super::connection::{Answer, Connection};
use super::history::{History, Operation, Outcome};
use super::is_full;
use super::network::{Network, cluster_on};
use super::process::{PATIENCE, Process};
use esker_linearizability::{Call, Pairs, check};
use esker_test_depth::skip;
use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

const FLAGS: [&str; 2] = ["--conflicts=linearizable", "--request-timeout=1s"];
const TAGS: usize = 4;

/// One client of one node.
struct Client {
    number: usize,
    node: SocketAddr,
    connection: Option<Connection>,
    history: Arc<History>,
    calls: [Vec<Call>; TAGS],
}

impl Client {
    /// Sends a command, and records it. `effect` gets the answer, if one is known, and returns the pairs that
    /// the command read and wrote.
    fn call(
        &mut self,
        tag: usize,
        line: &str,
        effect: impl FnOnce(Option<&Answer>) -> (Pairs, Pairs),
    ) -> Option<Answer> {
        let mut connection =
            self.connection.take().or_else(|| Connection::open(self.node, Duration::from_secs(2)).ok())?;
        let began = self.history.now();
        let answer = connection.say(line).ok();
        self.connection = answer.as_ref().map(|_| connection);
        let outcome = match &answer {
            Some(Answer::Error(error)) if !error.starts_with("UNKNOWN") => Outcome::Fail,
            Some(Answer::Error(_)) | None => Outcome::Unknown,
            Some(_) => Outcome::Ok,
        };
        let value = answer.as_ref().map(Answer::text).unwrap_or_default();
        self.history.record(
            &Operation { client: self.number, op: "atomic", key: line, value: &value },
            outcome,
            began,
        );
        let answer = answer.filter(|_| outcome == Outcome::Ok);
        if outcome != Outcome::Fail {
            let (found, wrote) = effect(answer.as_ref());
            self.calls[tag].push(Call {
                began,
                ended: answer.as_ref().map(|_| self.history.now()),
                found,
                wrote,
            });
        }
        answer
    }

    /// Reads both keys of a tag, and then writes both, or compares and sets the first one.
    fn step(&mut self, step: usize) {
        let (tag, new) = ((step + self.number) % TAGS, (step * 100 + self.number) as u64);
        let number = |answer: &Answer| answer.text().parse::<u64>().ok();
        let read = self.call(tag, &format!("MGET {{{tag}}}0 {{{tag}}}1"), |answer| match answer {
            Some(Answer::List(values)) => (values.iter().map(number).enumerate().collect(), Vec::new()),
            _ => Default::default(),
        });
        let Some(Answer::List(values)) = read else { return sleep(Duration::from_millis(20)) };
        match number(&values[0]).filter(|_| !step.is_multiple_of(3)) {
            Some(old) => self.call(tag, &format!("SET {{{tag}}}0 {new} IFEQ {old} GET"), |answer| {
                let found = answer.map_or(Some(old), number);
                (vec![(0, found)], Vec::from_iter((found == Some(old)).then_some((0, Some(new)))))
            }),
            None => self.call(tag, &format!("MSET {{{tag}}}0 {new} {{{tag}}}1 {new}"), |_| {
                (Vec::new(), vec![(0, Some(new)), (1, Some(new))])
            }),
        };
    }
}

/// Injects faults under load, and checks that the history is linearizable. `faults` gets the cluster, the
/// number of the node to disturb, and a function that waits until the clients have made progress.
fn check_under(mut cluster: Cluster, name: &str, faults: impl Fn(&mut Cluster, usize, &dyn Fn())) {
    let (history, is_over) =
        (Arc::new(History::begin(cluster.scratch.path(), name)), Arc::new(AtomicBool::new(false)));
    let start = |number: usize| {
        let (node, is_over) = (cluster.nodes[number % 3].settings.addresses.resp, is_over.clone());
        let mut client =
            Client { number, node, connection: None, history: history.clone(), calls: Default::default() };
        spawn(move || {
            (0..).take_while(|_| !is_over.load(Ordering::Relaxed)).for_each(|step| client.step(step));
            client.calls
        })
    };
    let clients: Vec<_> = (0..5).map(start).collect();
    let progress = || {
        let goal = history.count("atomic", Outcome::Ok) + if is_full() { 3000 } else { 100 };
        let end = Instant::now() + PATIENCE;
        while history.count("atomic", Outcome::Ok) < goal {
            assert!(Instant::now() < end, "the majority makes no progress");
            sleep(Duration::from_millis(10));
        }
    };
    for round in 0..if is_full() { 6 } else { 1 } {
        progress();
        faults(&mut cluster, round % 3, &progress);
    }
    progress();
    is_over.store(true, Ordering::Relaxed);
    let calls: Vec<_> = clients.into_iter().map(|client| client.join().unwrap()).collect();
    let counts =
        [Outcome::Ok, Outcome::Fail, Outcome::Unknown].map(|outcome| history.count("atomic", outcome));
    println!("  {name}: {counts:?} calls succeeded, were refused, have an unknown outcome");
    for tag in 0..TAGS {
        check(calls.iter().flat_map(|calls| calls[tag].clone()).collect()).unwrap();
    }
}

#[test]
fn histories_with_kills_and_pauses_are_linearizable() {
    check_under(Cluster::start_with(3, &FLAGS), "linearizable-kills", |cluster, node, progress| {
        cluster.nodes[node].kill();
        progress();
        cluster.restart(node);
        cluster.heal();
        cluster.nodes[(node + 1) % 3].signal("STOP");
        progress();
        cluster.nodes[(node + 1) % 3].signal("CONT");
    });
}

/// Sends a command that must fail with one of `codes`, and returns the code.
#[track_caller]
fn error_code(node: &Process, command: &str, codes: &[&'static str]) -> &'static str {
    let answer = node.say(command).unwrap();
    let Answer::Error(error) = &answer else { panic!("the minority answered {command} with {answer:?}") };
    let code = codes.iter().copied().find(|code| error.starts_with(code));
    code.unwrap_or_else(|| panic!("{command}: {error}, and not one of {codes:?}"))
}

/// Reads and writes through a node that is cut off. The keys are new in each round, and are not part of the
/// history. Returns the keys whose writes were refused outright.
fn refused_writes(node: &mut Process, round: usize) -> Vec<String> {
    let (early, late) = (format!("early-{round}"), format!("late-{round}"));
    // The node may still try to reach the others. Then a write can have an unknown outcome, and may take
    // effect.
    let code = error_code(node, &format!("SET {early} v"), &["CLUSTERDOWN", "TIMEOUT", "UNKNOWN"]);
    error_code(node, "GET key", &["CLUSTERDOWN", "TIMEOUT"]);
    node.until("be alone", |node| info(node, "cluster_nodes_down").as_deref() == Some("2"));
    error_code(node, &format!("SET {late} v"), &["CLUSTERDOWN"]);
    error_code(node, "GET key", &["CLUSTERDOWN"]);
    if code == "UNKNOWN" { vec![late] } else { vec![early, late] }
}

/// Waits until the node answers a read of `key`, and checks that the key has no value.
fn assert_absent(node: &mut Process, key: &str) {
    node.until("read again", |node| match node.say(&format!("GET {key}")) {
        Ok(Answer::Nothing) => true,
        Ok(Answer::Error(_)) | Err(_) => false,
        Ok(value) => panic!("the refused write of {key} took effect: {value:?}"),
    });
}

#[test]
fn histories_with_one_way_partitions_are_linearizable() {
    let Some(network) = Network::make(3) else {
        return skip("network namespaces need root, and the programs `ip` and `iptables`");
    };
    let round = Cell::new(0);
    check_under(cluster_on(&network, &FLAGS), "linearizable-cuts", |cluster, node, progress| {
        network.cut((node + 1) % 3, node);
        progress();
        network.cut((node + 2) % 3, node);
        progress();
        let refused = refused_writes(&mut cluster.nodes[node], round.replace(round.get() + 1));
        network.heal();
        cluster.heal();
        for node in &mut cluster.nodes {
            refused.iter().for_each(|key| assert_absent(node, key));
        }
    });
}
