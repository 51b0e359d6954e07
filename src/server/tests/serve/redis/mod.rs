//! Compares Esker with a real `redis-server`. Both get the same random commands, and must give the same replies, with the
//! exceptions in [exceptions].
//!
//! The commands depend only on a seed. `ESKER_REDIS_ROUNDS=2000 cargo test -p esker-server --test serve redis` runs more of them.
//! For each difference the test prints the seed and the commands before it.

mod answers;
mod exceptions;
mod generated;
mod requests;
mod scripts;
mod server;

use crate::process::Server;
use crate::siblings::two;
use answers::{Connection, show};
use esker_test_depth::by_depth;
pub(crate) use requests::Dice;
use requests::{Request, SHAPES, request};
use server::Redis;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::{Duration, Instant};

/// The number of requests in a sequence.
const LENGTH: usize = 60;

fn rounds() -> u64 {
    std::env::var("ESKER_REDIS_ROUNDS").map_or(by_depth(8, 40), |rounds| rounds.parse().unwrap())
}

/// Starts a Redis server. Returns `None` if `redis-server` is not installed, and the test is then skipped. In CI, panics instead.
fn redis() -> Option<Redis> {
    let redis = Redis::start();
    if redis.is_none() {
        let sentence = "NOT CHECKED: there is no `redis-server` on this machine to compare answers with; install it (Debian: apt-get install redis-server)";
        assert!(std::env::var_os("CI").is_none(), "{sentence}");
        // Written directly, because the test harness captures the usual output.
        let _ = writeln!(std::io::stderr(), "\n{sentence}");
    }
    redis
}

/// Two connections to each server, so that one connection can interfere with the other.
struct Pair {
    redis: [Connection; 2],
    esker: [Connection; 2],
    /// The commands since `MULTI`, if a transaction is open.
    queued: [Option<Vec<Request>>; 2],
    /// Whether an intended difference has left the servers in different states.
    is_apart: bool,
    sent: Vec<String>,
    began: Instant,
}

impl Pair {
    /// Opens the connections. `esker` has the node for each of the two Esker connections, and the nodes may differ.
    fn new(redis: &Redis, esker: [&Server; 2], resp3: bool) -> Pair {
        let mut pair = Pair {
            redis: [redis.connect(), redis.connect()],
            esker: esker.map(|node| Connection::tcp(node.resp)),
            queued: [None, None],
            is_apart: false,
            sent: Vec::new(),
            began: Instant::now(),
        };
        for connection in pair.redis.iter_mut().chain(&mut pair.esker) {
            if resp3 {
                connection.ask(&words("HELLO 3"));
            }
        }
        pair
    }

    /// Sends a request to both servers, and returns a description if the replies differ.
    fn play(&mut self, client: usize, request: &Request) -> Option<String> {
        self.sent.push(format!("{client}: {}", show_request(request)));
        let redis = self.redis[client].ask(request);
        let esker = self.esker[client].ask(request);
        let passed = self.began.elapsed();
        let name = request[0].to_ascii_lowercase();
        let agree = match &self.queued[client] {
            Some(queued) if name == b"exec" && redis.first() == Some(&b'*') && !is_nil(&esker) => {
                let (redis, esker) = (answers::parts(&redis), answers::parts(&esker));
                let answers = redis.iter().zip(&esker).zip(queued);
                redis.len() == esker.len()
                    && answers.into_iter().all(|((a, b), request)| agree(request, a, b, passed))
            }
            _ => agree(request, &redis, &esker, passed),
        };
        match (name.as_slice(), &mut self.queued[client]) {
            (_, Some(queued)) if redis == b"+QUEUED\r\n" => queued.push(request.clone()),
            (b"multi", none @ None) if redis == b"+OK\r\n" => *none = Some(Vec::new()),
            // `EXEC` ends the transaction even if it has too many arguments.
            (b"exec", open) => *open = None,
            (b"discard" | b"reset", open) if !answers::is_error(&redis) => *open = None,
            _ => {}
        }
        self.is_apart |= name == b"exec" && is_nil(&redis) != is_nil(&esker);
        if agree {
            return None;
        }
        Some(format!("{}\n  redis  {}\n  esker  {}", show_request(request), show(&redis), show(&esker)))
    }

    /// Compares the hits and misses of the two servers. Returns a description if they differ. Both clients must use one node.
    fn compare_lookups(&mut self) -> Option<String> {
        let [redis, esker] = [&mut self.redis[0], &mut self.esker[0]].map(|connection| {
            let info = String::from_utf8(connection.ask(&words("INFO stats"))).unwrap();
            info.lines().filter(|line| line.starts_with("keyspace_")).collect::<Vec<_>>().join(" ")
        });
        (redis != esker || redis.is_empty())
            .then(|| format!("INFO stats\n  redis  {redis}\n  esker  {esker}"))
    }

    /// Compares the value and expiry time of `key` in the two servers. Returns a description if they differ.
    fn compare_key(&mut self, key: &[u8]) -> Option<String> {
        ["GET", "LRANGE 0 -1", "PEXPIRETIME"].into_iter().find_map(|line| {
            let mut request = words(line);
            request.insert(1, key.to_vec());
            self.play(0, &request)
        })
    }
}

/// Whether this is the reply of an `EXEC` that did nothing.
fn is_nil(answer: &[u8]) -> bool {
    [&b"*-1\r\n"[..], b"_\r\n"].contains(&answer)
}

/// Whether two replies are the same, or an exception explains the difference.
fn agree(request: &Request, redis: &[u8], esker: &[u8], passed: Duration) -> bool {
    answers::same(request, redis, esker, passed) || exceptions::explain(request, redis, esker).is_some()
}

fn show_request(request: &Request) -> String {
    let word = |word: &Vec<u8>| match word.len() {
        0 => "''".to_owned(),
        100.. => format!("<{} bytes>", word.len()),
        _ => word.escape_ascii().to_string(),
    };
    request.iter().map(word).collect::<Vec<_>>().join(" ")
}

fn words(line: &str) -> Request {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

/// Runs a sequence, and then compares all remaining keys.
fn sequence(redis: &Redis, esker: &Server, seed: u64) -> Result<(), String> {
    let mut dice = Dice::new(seed);
    let mut pair = Pair::new(redis, [esker; 2], seed % 2 == 1);
    let fail = |pair: &Pair, difference: String| {
        let before = pair.sent.join("\n    ");
        Err(format!("seed {seed}: {difference}\n  after\n    {before}"))
    };
    pair.play(0, &words("FLUSHALL"));
    for _ in 0..LENGTH {
        let client = usize::from(dice.below(4) == 0);
        let mut request = request(&mut dice);
        let name = String::from_utf8_lossy(&request[0]).to_lowercase();
        let names_database = name == "copy" && request.iter().any(|word| word.eq_ignore_ascii_case(b"db"));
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

fn compare(esker: &Server, redis: &Redis, seeds: impl Iterator<Item = u64>) {
    let mut differences = Vec::new();
    for seed in seeds {
        differences.extend(sequence(redis, esker, seed).err());
        // One difference is enough to fail. A few more help to find the reason.
        if differences.len() == 8 {
            break;
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

const FLAGS: [&str; 4] = ["--durability", "buffered", "--max-pair-bytes", "1MiB"];

#[test]
fn random_sequences_get_the_same_replies_from_a_plain_keyspace() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    compare(&Server::start_plain(&dir, &FLAGS), &redis, 0..rounds());
}

#[test]
fn random_sequences_get_the_same_replies_from_a_lone_node() {
    let Some(redis) = redis() else { return };
    let dir = tempfile::tempdir().unwrap();
    compare(&Server::start(&dir, &FLAGS), &redis, 1_000_000..1_000_000 + rounds());
}

/// Runs a random sequence of list requests for each seed. After each sequence, compares the lists in the two servers.
fn compare_lists(esker: [&Server; 2], redis: &Redis, seeds: impl Iterator<Item = u64>) {
    for seed in seeds {
        let (mut dice, mut pair) = (Dice::new(seed), Pair::new(redis, esker, seed % 2 == 1));
        let mut requests = vec![(0, words("FLUSHALL"))];
        requests.extend((0..LENGTH).map(|_| (dice.below(2), requests::list_request(&mut dice))));
        requests.extend(["DISCARD", "SCAN 0 TYPE list", "SCAN 0 TYPE string"].map(|line| (0, words(line))));
        let difference = requests.iter().find_map(|(client, request)| pair.play(*client, request));
        if let Some(difference) =
            difference.or_else(|| requests::LIST_KEYS.iter().find_map(|key| pair.compare_key(key)))
        {
            panic!("seed {seed}: {difference}\n  after\n    {}", pair.sent.join("\n    "));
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
fn lists_get_the_same_replies_from_a_linearizable_cluster() {
    let Some(redis) = redis() else { return };
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let nodes = two(&dirs, &[&FLAGS[..], &["--conflicts", "linearizable"]].concat());
    nodes.iter().for_each(|node| node.client().play("SET first write => +OK"));
    compare_lists(nodes.each_ref(), &redis, rounds()..rounds() + rounds() / 4);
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
    let esker = Server::start(&dir, &[&FLAGS[..], &["--script-time-limit", "60s"]].concat());
    for seed in 0..rounds() / 2 {
        let (mut dice, mut pair) = (Dice::new(seed), Pair::new(&redis, [&esker; 2], seed % 2 == 1));
        let mut requests = vec![words("FLUSHALL"), words("CONFIG RESETSTAT")];
        requests.extend(
            [generated::commands, generated::commands, generated::json, generated::functions]
                .map(|make| make(&mut dice)),
        );
        requests.extend((0..20).map(|_| requests::list_request(&mut dice)).chain([words("DISCARD")]));
        let difference = requests.iter().find_map(|request| {
            let script = String::from_utf8_lossy(request.get(1).unwrap_or(&request[0]));
            Some(format!("{}\n  in {script}", pair.play(0, request)?))
        });
        let difference =
            difference.or_else(|| requests::LIST_KEYS.iter().find_map(|key| pair.compare_key(key)));
        if let Some(difference) = difference.or_else(|| pair.compare_lookups()) {
            panic!("seed {seed}: {difference}");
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
    let tried: BTreeSet<&str> = SHAPES.iter().filter_map(|shape| shape.split(' ').next()).collect();
    let missing: Vec<_> =
        known.iter().filter(|name| !tried.contains(*name) && !exceptions::is_untried(name)).collect();
    assert!(missing.is_empty(), "commands without requests in `requests.rs`: {missing:?}");
}

#[test]
fn the_documentation_lists_every_exception() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/redis.md")).unwrap();
    let page = page.split_whitespace().collect::<Vec<_>>().join(" ");
    for exception in exceptions::EXCEPTIONS {
        let row = format!("| {} | {} |", exception.what, exception.why);
        assert!(page.contains(&row), "docs/redis.md lacks the row\n{row}");
    }
}
