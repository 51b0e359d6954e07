//! Compares Esker with a real `redis-server`. Both get the same random commands, and must give the same
//! replies, with the exceptions in [exceptions].
//!
//! The commands depend only on a seed.
//! `ESKER_REDIS_ROUNDS=2000 cargo test -p esker-server --test serve redis` runs more of them. For each
//! difference the test prints the seed and the commands before it.

mod answers;
mod collections;
mod exceptions;
mod families;
mod forms;
mod generated;
mod notifications;
mod pair;
mod population;
mod requests;
mod scripts;
mod server;
mod subscribers;

use crate::process::Server;
use answers::Connection;
use esker::layers::random::Random;
use esker_test_depth::{by_depth, skip};
use pair::{Pair, words};
use requests::{SHAPES, request};
use server::Redis;
use std::collections::BTreeSet;

/// The number of requests in a sequence.
const LENGTH: usize = 60;

/// A cluster is replaced after so many sequences. Each scans all keys, and passes the tombstones of the
/// earlier ones.
const ROUNDS_A_CLUSTER: u64 = 200;

fn rounds() -> u64 {
    std::env::var("ESKER_REDIS_ROUNDS").map_or(by_depth(8, 40), |rounds| rounds.parse().unwrap())
}

/// Starts a Redis server. Returns `None` if `redis-server` is not installed, and the test is then skipped.
fn redis() -> Option<Redis> {
    let redis = Redis::start();
    if redis.is_none() {
        skip("there is no `redis-server` to compare with");
    }
    redis
}

/// Runs a sequence, and then compares all remaining keys.
fn sequence(redis: &Redis, esker: &Server, seed: u64) -> Result<(), String> {
    let mut random = Random::new(seed);
    let mut pair = Pair::new(redis, [esker; 2], seed % 2 == 1);
    let fail = |pair: &Pair, difference: String| Err(pair.report(seed, &difference));
    pair.play(0, &words("FLUSHALL"));
    for _ in 0..LENGTH {
        let client = usize::from(random.index(4) == 0);
        let mut request = request(&mut random);
        let name = answers::name(&request);
        let names_database =
            name == "move" || name == "copy" && request.iter().any(|word| word.eq_ignore_ascii_case(b"db"));
        if pair.queued[client].is_some()
            && (exceptions::NOT_WITHIN_MULTI.contains(&name.as_str()) || names_database)
        {
            // A difference here would cause other differences in all later replies.
            request = words("PING");
        }
        if let Some(difference) = pair.play(client, &request) {
            return fail(&pair, difference);
        }
        if pair.is_apart {
            // The states of the servers differ from here on.
            return Ok(());
        }
    }
    for line in ["DISCARD", "UNWATCH", "SELECT 0", "DBSIZE", "KEYS *"] {
        if let Some(difference) = pair.play(0, &words(line)) {
            return fail(&pair, difference);
        }
    }
    for database in ["SELECT 0", "SELECT 1"] {
        pair.play(0, &words(database));
        if let Some(difference) = requests::KEYS.iter().find_map(|key| pair.compare_key(key)) {
            return fail(&pair, difference);
        }
    }
    Ok(())
}

fn compare(seeds: impl Iterator<Item = u64>, sequence: impl Fn(u64) -> Result<(), String>) {
    let mut differences = Vec::new();
    for seed in seeds {
        differences.extend(sequence(seed).err());
        // One difference is enough to fail. A few more help to find the reason.
        if differences.len() == 8 {
            break;
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

const FLAGS: [&str; 6] =
    ["--durability", "buffered", "--max-pair-bytes", "1MiB", "--script-time-limit", "60s"];

#[test]
fn random_sequences_get_the_same_replies_from_a_plain_keyspace() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    let esker = Server::start_plain(&dir, &FLAGS);
    compare(0..rounds(), |seed| sequence(&redis, &esker, seed));
}

#[test]
fn random_sequences_get_the_same_replies_from_a_lone_node() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    let esker = Server::start(&dir, &FLAGS);
    compare(1_000_000..1_000_000 + rounds(), |seed| sequence(&redis, &esker, seed));
}

#[test]
fn collections_get_the_same_replies_from_a_plain_keyspace() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    let esker = Server::start_plain(&dir, &FLAGS);
    compare(0..rounds(), |seed| collections::sequence(&redis, [&esker; 2], seed));
}

#[test]
fn collections_get_the_same_replies_from_a_lone_node() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    let esker = Server::start(&dir, &FLAGS);
    compare(rounds()..2 * rounds(), |seed| collections::sequence(&redis, [&esker; 2], seed));
}

#[test]
fn collections_get_the_same_replies_from_a_linearizable_cluster() {
    let Some(redis) = redis() else { return };
    for first in (0..rounds()).step_by(ROUNDS_A_CLUSTER as usize) {
        let end = rounds().min(first + ROUNDS_A_CLUSTER);
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let nodes = linearizable(&dirs);
        let two_of_them = |seed: u64| [0, 1].map(|at| &nodes[(seed as usize + at) % 3]);
        let seeds = 2 * rounds() + first..2 * rounds() + end;
        compare(seeds, |seed| collections::sequence(&redis, two_of_them(seed), seed));
        compare_lists(two_of_them(0), &redis, rounds() + first / 4..rounds() + end / 4);
    }
}

fn linearizable(dirs: &[tempfile::TempDir; 3]) -> [Server; 3] {
    let flags = [&FLAGS[..], &["--conflicts", "linearizable"]].concat();
    let first = Server::start(&dirs[0], &flags);
    let peer = first.peer.to_string();
    let [second, third] =
        [1, 2].map(|at| Server::start(&dirs[at], &[&flags[..], &["--join", &peer]].concat()));
    let nodes = [first, second, third];
    for node in &nodes {
        while !node.client().say("CLUSTER INFO").contains("cluster_known_nodes:3") {
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    }
    nodes.iter().for_each(|node| node.client().play("SET first write => +OK"));
    nodes
}

#[test]
fn subscribers_get_the_same_messages() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    let esker = Server::start(&dir, &FLAGS);
    compare(0..rounds(), |seed| subscribers::sequence(&redis, &esker, seed));
}

#[test]
fn commands_on_collections_take_the_same_numbers_of_arguments() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    let esker = Server::start(&dir, &FLAGS);
    let (mut pair, mut differences) = (Pair::new(&redis, [&esker; 2], false), Vec::new());
    for name in collections::names() {
        let requests: Vec<_> = (0..8).map(|count| words(&(name.clone() + &" x".repeat(count)))).collect();
        differences.extend(pair.play_all(0, &requests));
        pair.play(0, &words("DEL x"));
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

/// Runs a random sequence of list requests for each seed. After each sequence, compares the lists in the two
/// servers.
fn compare_lists(esker: [&Server; 2], redis: &Redis, seeds: impl Iterator<Item = u64>) {
    for seed in seeds {
        let (mut random, mut pair) = (Random::new(seed), Pair::new(redis, esker, seed % 2 == 1));
        let mut requests = vec![(0, words("FLUSHALL"))];
        requests.extend((0..LENGTH).map(|_| (random.index(2), requests::list_request(&mut random))));
        requests.push((0, words("DISCARD")));
        let difference = requests.iter().find_map(|(client, request)| pair.play(*client, request));
        if let Some(difference) =
            difference.or_else(|| requests::LIST_KEYS.iter().find_map(|key| pair.compare_key(key)))
        {
            panic!("{}", pair.report(seed, &difference));
        }
        // A call that passes many tombstones returns early, with a cursor.
        for line in ["scan 0 TYPE list", "scan 0 TYPE string"] {
            let [redis, esker] = pair.connections(0).map(|server| collections::scan(server, words(line)));
            assert_eq!(redis, esker, "{}", pair.report(seed, line));
        }
    }
}

#[test]
fn lists_get_the_same_replies_from_a_single_copy() {
    let Some(redis) = redis() else { return };
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    compare_lists([&Server::start_plain(&dirs[0], &FLAGS); 2], &redis, 0..rounds() / 2);
    compare_lists([&Server::start(&dirs[1], &FLAGS); 2], &redis, rounds() / 2..rounds());
}

#[test]
fn scripts_get_the_same_replies() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    let esker = Server::start(&dir, &FLAGS);
    for resp3 in [false, true] {
        let mut pair = Pair::new(&redis, [&esker; 2], resp3);
        pair.play(0, &words("FLUSHALL"));
        let request = |script: &&str| ["EVAL", script, "2", "a", "b", "1", "x"].map(Vec::from).to_vec();
        let differences: Vec<_> =
            scripts::SCRIPTS.iter().filter_map(|script| pair.play(0, &request(script))).collect();
        assert!(differences.is_empty(), "{}", differences.join("\n\n"));
    }
}

#[test]
fn random_scripts_get_the_same_replies_and_count_the_same_hits() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    let esker = Server::start(&dir, &FLAGS);
    for seed in 0..rounds() / 2 {
        let (mut random, mut pair) = (Random::new(seed), Pair::new(&redis, [&esker; 2], seed % 2 == 1));
        let mut requests = vec![words("FLUSHALL"), words("CONFIG RESETSTAT")];
        requests.extend(
            [
                generated::commands,
                generated::commands,
                generated::json,
                generated::functions,
                generated::msgpack,
                generated::structs,
            ]
            .map(|make| make(&mut random)),
        );
        requests.extend((0..20).map(|_| requests::list_request(&mut random)).chain([words("DISCARD")]));
        let difference = requests.iter().find_map(|request| {
            let script = String::from_utf8_lossy(request.get(1).unwrap_or(&request[0]));
            Some(format!(
                "{}\n  in {script}",
                pair.play(0, request)
                    .or_else(|| pair.queued[0].is_none().then(|| pair.compare_lookups())?)?
            ))
        });
        let difference =
            difference.or_else(|| requests::LIST_KEYS.iter().find_map(|key| pair.compare_key(key)));
        if let Some(difference) = difference.or_else(|| pair.compare_lookups()) {
            panic!("{}", pair.report(seed, &difference));
        }
    }
}

#[test]
fn every_command_is_among_the_requests() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir, &FLAGS);
    let mut connection = Connection::tcp(server.resp);
    let list = String::from_utf8(connection.ask(&words("COMMAND LIST"))).unwrap();
    let known: BTreeSet<&str> =
        list.lines().filter(|line| line.starts_with(|c: char| c.is_ascii_lowercase())).collect();
    let mut tried = collections::names();
    tried.extend(
        SHAPES
            .iter()
            .chain(subscribers::SHAPES)
            .filter_map(|shape| shape.split(' ').next())
            .map(String::from),
    );
    let missing: Vec<_> =
        known.iter().filter(|name| !tried.contains(**name) && !exceptions::is_untried(name)).collect();
    assert!(missing.is_empty(), "commands without requests in `requests.rs` or `families.rs`: {missing:?}");
}

#[test]
fn the_documentation_lists_every_exception() {
    let read =
        |name| std::fs::read_to_string(format!("{}/../../docs/server/{name}.md", env!("CARGO_MANIFEST_DIR")));
    let page = ["redis", "streams"].map(|name| read(name).unwrap()).concat();
    let page = page.split_whitespace().collect::<Vec<_>>().join(" ");
    for exception in exceptions::EXCEPTIONS {
        let row = format!("| {} | {} |", exception.what, exception.why);
        assert!(page.contains(&row), "docs/server/redis.md lacks the row\n{row}");
    }
}
