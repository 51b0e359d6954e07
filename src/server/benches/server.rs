//! Measures what TLS and consensus cost in a cluster of three processes:
//! `cargo bench -p esker-server --bench server`.

#![allow(clippy::unwrap_used, reason = "a measurement that cannot go on fails here")]
#![allow(dead_code, reason = "the tests use more of their modules")]

#[path = "../tests/cluster/cluster.rs"]
mod cluster;
#[path = "../tests/cluster/connection.rs"]
mod connection;
#[path = "../tests/cluster/ports.rs"]
mod ports;
#[path = "../tests/cluster/process.rs"]
mod process;

use cluster::{Cluster, secured};
use connection::{Answer, request};
use std::time::{Duration, Instant};

/// Makes the waits for a node poll seldom.
fn is_full() -> bool {
    true
}

fn main() {
    compare_and_set_beside_a_quorum_put();
    throughput_with_and_without_tls();
}

/// Prints the latencies of commands on a causal and on a linearizable keyspace. One client sends them to each
/// node in turn. Each ratio compares with the first kind, a `SET` at QUORUM.
fn compare_and_set_beside_a_quorum_put() {
    let rounds = 6000;
    let clusters = [Cluster::start(3), Cluster::start_with(3, &["--conflicts=linearizable"])];
    let mut clients =
        clusters.each_ref().map(|cluster| [0, 1, 2].map(|n| cluster.nodes[n].connect().unwrap()));
    // A proposer skips the prepare for a key that it has just written. So `IFEQ` is also timed on keys
    // written long before.
    for n in 0..rounds {
        assert_eq!(clients[1][n % 3].say(&format!("SET old-{n} v")).unwrap().text(), "OK");
    }
    let kinds = [
        (0, "SET new-# v"),
        (1, "INCR used-%"),
        (1, "SET new-# v NX"),
        (0, "GET new-#"),
        (1, "GET new-#"),
        (1, "SET new-# w IFEQ v"),
        (1, "SET old-# w IFEQ v"),
    ];
    let mut took = kinds.map(|_| Vec::<Duration>::new());
    // Alternate between the kinds of commands, in batches of 200.
    for first in (0..rounds).step_by(200) {
        for ((cluster, command), took) in kinds.iter().zip(&mut took) {
            for n in first..first + 200 {
                let line = command.replace('#', &n.to_string()).replace('%', &(n % 20).to_string());
                let began = Instant::now();
                let answer = clients[*cluster][n % 3].say(&line).unwrap().text();
                took.push(began.elapsed());
                assert!(!answer.is_empty() && !answer.contains(' '), "{line}: {answer}");
            }
        }
    }
    let percentiles = took.map(|mut took| {
        took.sort_unstable();
        (took[rounds / 2], took[rounds * 99 / 100])
    });
    let put = percentiles[0];
    for ((cluster, command), (p50, p99)) in kinds.into_iter().zip(percentiles) {
        let mode = ["causal", "linearizable"][cluster];
        let (ratio50, ratio99) = (p50.div_duration_f64(put.0), p99.div_duration_f64(put.1));
        println!("  {mode:13} {command:18} p50 {p50:?} ({ratio50:.2} x), p99 {p99:?} ({ratio99:.2} x)");
    }
}

/// Measures the requests per second with twelve clients. Each client sends pipelines of `depth` requests.
fn throughput(cluster: &Cluster, command: &[&[u8]], depth: usize) -> f64 {
    let began = Instant::now();
    let client = |number: usize| {
        let (mut connection, mut answered) = (cluster.nodes[number % 3].connect().unwrap(), 0);
        while began.elapsed() < Duration::from_secs(1) {
            let encode = |n: usize| {
                let key = format!("key-{number}-{}", n % 256);
                request(&[&[command[0], key.as_bytes()], &command[1..]].concat())
            };
            connection.send(&(answered..answered + depth).flat_map(encode).collect::<Vec<u8>>()).unwrap();
            (0..depth).for_each(|_| assert!(!matches!(connection.answer().unwrap(), Answer::Error(_))));
            answered += depth;
        }
        answered
    };
    let answered: usize = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..12).map(|number| scope.spawn(move || client(number))).collect();
        clients.into_iter().map(|client| client.join().unwrap()).sum()
    });
    answered as f64 / began.elapsed().as_secs_f64()
}

/// Prints the throughput with and without TLS. Each figure is the median of five rounds, which alternate
/// between the two clusters.
fn throughput_with_and_without_tls() {
    let clusters = [Cluster::start(3), secured(3)];
    let (set, get): (&[&[u8]], &[&[u8]]) = (&[b"SET", &[b'v'; 100]], &[b"GET"]);
    for (command, depth) in [(set, 32), (set, 1), (get, 32), (get, 1)] {
        let rounds = [(); 5].map(|()| clusters.each_ref().map(|cluster| throughput(cluster, command, depth)));
        let [plain, tls] = [0, 1].map(|which| {
            let mut rates = rounds.map(|round| round[which]);
            rates.sort_by(f64::total_cmp);
            rates[2]
        });
        let name = command[0].escape_ascii();
        println!(
            "  {name}, {depth:2} at once: {plain:7.0} a second, with TLS {tls:7.0}: {:.2} x",
            tls / plain
        );
    }
}
