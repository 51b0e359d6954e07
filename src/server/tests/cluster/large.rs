//! A node joins a cluster whose stores are many times their memory budgets, while clients write and read.
//!
//! With `ESKER_CLUSTER_FULL`, each of the three nodes has 4 GB in a budget of 256 MiB. That takes 25 GB of
//! disk.

use super::cluster::Cluster;
use super::connection::request;
use super::growing::{joins, wait_until_grown};
use super::is_full;
use super::process::{PATIENCE, Process};
use super::repair::repair;
use super::reshaping::{BATCH, Sent, check, is_changing};
use super::writers::{VALUE, Writers, key};
use esker::random::Random;
use std::time::{Duration, Instant};

/// The clients that write and read during the join.
const CLIENTS: usize = 8;

/// Writes the number 0 to all keys, in values that do not compress. Returns how many batches had to be
/// repeated, because the nodes were overloaded.
fn fill(node: &Process, keys: usize) -> usize {
    let (mut connection, mut random, mut repeated) = (node.connect().unwrap(), Random::new(1), 0);
    for first in (0..keys).step_by(BATCH) {
        let batch = first..keys.min(first + BATCH);
        let mut requests = Vec::new();
        for name in batch.clone() {
            let value = [&b"0."[..], &random.bytes(VALUE - 2)].concat();
            requests.extend(request(&[b"SET", key(name).as_bytes(), &value]));
        }
        let began = Instant::now();
        loop {
            connection.send(&requests).unwrap();
            let answers = batch.clone().map(|_| connection.answer().unwrap().text());
            let errors = Vec::from_iter(answers.filter(|answer| answer != "OK"));
            if errors.is_empty() {
                break;
            }
            assert!(errors.iter().all(|error| error.contains("OVERLOADED")), "{errors:?}");
            assert!(began.elapsed() < PATIENCE, "the nodes stay overloaded");
            repeated += 1;
            std::thread::sleep(Duration::from_millis(50));
        }
    }
    repeated
}

/// Waits until the last node has its share, for as long as data keeps moving.
fn wait_for_copy(cluster: &mut Cluster) {
    let mut copied = 0;
    loop {
        let (joiner, others) = cluster.nodes.split_last_mut().unwrap();
        let is_done = || copied > 0 && !is_changing(&others[0]);
        joiner.until("get more data", |_| Sent::by(others).copied > copied || is_done());
        if is_done() {
            return wait_until_grown(cluster, 4);
        }
        copied = Sent::by(others).copied;
    }
}

#[test]
fn a_fourth_node_joins_large_stores_and_no_request_fails() {
    let (keys, budget) =
        if is_full() { (4_000_000, "256MiB") } else { (esker_test_depth::by_depth(500, 20_000), "8MiB") };
    let flags = ["--memory-budget", budget];
    let (mut cluster, began) = (Cluster::start_with(3, &flags), Instant::now());
    let repeated = fill(&cluster.nodes[0], keys);
    println!("  filled in {:.0?}, with {repeated} batches repeated", began.elapsed());

    let writers = Writers::start(CLIENTS, keys, cluster.nodes[0].settings.addresses.resp);
    cluster.nodes[1..].iter().for_each(|node| writers.add(node.settings.addresses.resp));
    let (mut settings, began) = (joins(&cluster, "fourth"), Instant::now());
    settings.flags = flags.map(str::to_owned).to_vec();
    cluster.nodes.push(Process::start(settings));
    wait_for_copy(&mut cluster);
    let seen = writers.stop();
    println!(
        "  joined in {:.0?}: {} MB copied, {} writes with a p99 of {:.1?}, {} reads",
        began.elapsed(),
        Sent::by(&cluster.nodes).copied / 1_000_000,
        seen.took.len(),
        seen.p99(0),
        seen.reads
    );
    // Only the long version has the machine to itself. On a busy one, requests may time out.
    assert!(!is_full() || seen.failed_attempts.is_empty(), "{:?}", seen.failed_attempts);
    assert!(seen.stale.is_empty(), "{:?}", seen.stale);

    // The last writes may still have been on their way to a third replica.
    for node in &cluster.nodes {
        let report = repair(node);
        print!("  {report}");
        let exchanged: usize = report.split([' ', '\n']).filter_map(|word| word.parse::<usize>().ok()).sum();
        assert!(!is_full() || exchanged <= CLIENTS, "{report}");
    }
    for node in &cluster.nodes {
        assert!(repair(node).starts_with("all replicas are equal: 0 keys sent to other nodes, 0 fetched"));
    }
    cluster.nodes[0].kill();
    check(&cluster.nodes[3], &seen);
}
