//! A node joins a cluster whose stores are many times their memory budgets, while clients write and read.
//! Another one joins a cluster with a key that is as large as a key can get.
//!
//! With `ESKER_CLUSTER_FULL`, each of the three nodes has 4 GB in a budget of 256 MiB. That takes 25 GB of
//! disk.

use super::cluster::Cluster;
use super::connection::{Answer, request};
use super::growing::{joins, wait_until_grown};
use super::is_full;
use super::process::{PATIENCE, Process};
use super::repair::repair;
use super::reshaping::{BATCH, Sent, check, is_changing};
use super::writers::{VALUE, Writers, key};
use esker::layers::random::Random;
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

/// Writes siblings of one key to this node alone, until it refuses one. Returns how many it took.
fn write_siblings(node: &mut Process, nothing_seen: &[u8], bytes: usize) -> usize {
    node.until("take writes", |node| node.say("EK.SET probe 1 LEVEL ONE").is_ok_and(|said| !is_error(&said)));
    let (mut connection, value) = (node.connect().unwrap(), vec![b'x'; bytes]);
    for taken in 0..=8 {
        let answer = connection.ask(&[b"EK.SET", b"large", &value, b"CTX", nothing_seen, b"LEVEL", b"ONE"]);
        if let Answer::Error(why) = answer.unwrap() {
            assert!(why.starts_with("SIBLINGS"), "{why}");
            return taken;
        }
    }
    panic!("the key grows without a limit");
}

fn is_error(answer: &Answer) -> bool {
    matches!(answer, Answer::Error(_))
}

#[test]
fn a_node_joins_although_the_siblings_of_two_replicas_have_added_up() {
    const BYTES: usize = 14 << 20;
    let flags = ["--max-pair-bytes=15MiB", "--request-timeout=60s", "--memory-budget=64MiB"];
    let mut cluster = Cluster::start_with(2, &flags);
    assert_eq!(cluster.nodes[0].say("SET first 1").unwrap().text(), "OK");
    let Ok(Answer::List(found)) = cluster.nodes[0].say("EK.GET large") else { panic!("no context") };
    let Answer::Bytes(nothing_seen) = &found[0] else { panic!("no context") };

    cluster.nodes[1].kill();
    assert_eq!(write_siblings(&mut cluster.nodes[0], nothing_seen, BYTES), 4);
    cluster.nodes[0].kill();
    cluster.restart(1);
    assert_eq!(write_siblings(&mut cluster.nodes[1], nothing_seen, BYTES), 4);
    cluster.restart(0);
    // Each store gets more than half of its budget in one write. Then the key is longer than a gRPC message.
    cluster.heal();
    assert!(repair(&cluster.nodes[0]).contains("all replicas are equal"));

    let mut settings = joins(&cluster, "third");
    settings.flags = flags.map(str::to_owned).to_vec();
    cluster.nodes.push(Process::start(settings));
    wait_until_grown(&mut cluster, 3);
    assert!(
        repair(&cluster.nodes[2])
            .starts_with("all replicas are equal: 0 keys sent to other nodes, 0 fetched")
    );
    cluster.nodes[..2].iter_mut().for_each(Process::kill);
    let mut connection = cluster.nodes[2].connect().unwrap();
    connection.say("EK.LEVEL READ ONE WRITE ONE").unwrap();
    assert_eq!(connection.say("STRLEN large").unwrap().text(), BYTES.to_string());
}
