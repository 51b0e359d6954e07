//! [`Pair`]: sends the same requests to Redis and Esker, and compares the replies.

use super::answers::{self, Connection, is_nil, show};
use super::requests::Request;
use super::server::Redis;
use super::{exceptions, forms};
use crate::process::Server;
use std::time::{Duration, Instant};

/// Two connections to each server, so that one connection can interfere with the other.
pub(super) struct Pair {
    pub(super) redis: [Connection; 2],
    esker: [Connection; 2],
    /// The commands since `MULTI`, if a transaction is open.
    pub(super) queued: [Option<Vec<Request>>; 2],
    /// Whether an intended difference has left the servers in different states.
    pub(super) is_apart: bool,
    sent: Vec<String>,
    began: Instant,
}

impl Pair {
    /// Opens the connections. `esker` has the node for each of the two Esker connections, and the nodes may
    /// differ.
    pub(super) fn new(redis: &Redis, esker: [&Server; 2], resp3: bool) -> Pair {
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

    /// The connections of a client to Redis and to Esker.
    pub(super) fn connections(&mut self, client: usize) -> [&mut Connection; 2] {
        [&mut self.redis[client], &mut self.esker[client]]
    }

    pub(super) fn passed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Records requests for the report.
    pub(super) fn note(&mut self, client: usize, how: &str, requests: &[Request]) {
        self.sent.push(format!(
            "{client}: {how}{}",
            requests.iter().map(show_request).collect::<Vec<_>>().join("; ")
        ));
    }

    /// Adds the requests so far to the description of a difference.
    pub(super) fn report(&self, seed: u64, difference: &str) -> String {
        format!("seed {seed}: {difference}\n  after\n    {}", self.sent.join("\n    "))
    }

    /// Sends a request to both servers, and returns a description if the replies differ.
    pub(super) fn play(&mut self, client: usize, request: &Request) -> Option<String> {
        self.play_all(client, std::slice::from_ref(request))
    }

    /// Like [`play`](Pair::play), for a pipeline.
    pub(super) fn play_all(&mut self, client: usize, requests: &[Request]) -> Option<String> {
        self.note(client, "", requests);
        let [redis, esker] = self.connections(client).map(|server| server.ask_all(requests));
        (0..requests.len()).find_map(|at| self.judge(client, &requests[at], &redis[at], &esker[at]))
    }

    fn judge(&mut self, client: usize, request: &Request, redis: &[u8], esker: &[u8]) -> Option<String> {
        let passed = self.passed();
        let name = request[0].to_ascii_lowercase();
        let differ = |request, a, b| (!agree(request, a, b, passed)).then(|| describe(request, a, b));
        let (of_redis, of_esker) = (answers::parts(redis), answers::parts(esker));
        let difference = match &self.queued[client] {
            Some(queued) if name == b"exec" && !of_redis.is_empty() && of_redis.len() == of_esker.len() => {
                let first = (0..queued.len()).find_map(|at| differ(&queued[at], of_redis[at], of_esker[at]));
                first.map(|difference| format!("in a transaction, {difference}"))
            }
            _ => differ(request, redis, esker),
        };
        match (name.as_slice(), &mut self.queued[client]) {
            (_, Some(queued)) if redis == b"+QUEUED\r\n" => queued.push(request.clone()),
            (b"multi", none @ None) if redis == b"+OK\r\n" => *none = Some(Vec::new()),
            // `EXEC` ends the transaction even if it has too many arguments.
            (b"exec", open) => *open = None,
            (b"discard" | b"reset", open) if !answers::is_error(redis) => *open = None,
            _ => {}
        }
        self.is_apart |= name == b"exec" && is_nil(redis) != is_nil(esker);
        difference
    }

    /// Compares the hits and misses of the two servers. Returns a description if they differ. Both clients
    /// must use one node.
    pub(super) fn compare_lookups(&mut self) -> Option<String> {
        let [redis, esker] = [&mut self.redis[0], &mut self.esker[0]].map(|connection| {
            let info = String::from_utf8(connection.ask(&words("INFO stats"))).unwrap();
            info.lines().filter(|line| line.starts_with("keyspace_")).collect::<Vec<_>>().join(" ")
        });
        (redis != esker || redis.is_empty())
            .then(|| format!("INFO stats\n  redis  {redis}\n  esker  {esker}"))
    }

    /// Compares the value and expiry time of `key` in the two servers. Returns a description if they differ.
    pub(super) fn compare_key(&mut self, key: &[u8]) -> Option<String> {
        let [kind, _] = self.connections(0).map(|server| server.ask(&vec![b"TYPE".to_vec(), key.to_vec()]));
        let reads: &[&str] = match forms::content(&kind) {
            b"list" => &["LLEN K", "LRANGE K 0 -1"],
            b"hash" => &["HLEN K", "HGETALL K"],
            b"set" => &["SCARD K", "SMEMBERS K"],
            b"zset" => &["ZCARD K", "ZRANGE K 0 -1 WITHSCORES", "ZSCAN K 0 COUNT 100000"],
            b"stream" => &["XINFO STREAM K FULL COUNT 0"],
            _ => &["GET K"],
        };
        ["TYPE K", "PEXPIRETIME K"].iter().chain(reads).find_map(|line| {
            let request = words(line).into_iter().map(|word| if word == b"K" { key.to_vec() } else { word });
            self.play(0, &request.collect())
        })
    }
}

/// Whether two replies are the same, or an exception explains the difference.
pub(super) fn agree(request: &Request, redis: &[u8], esker: &[u8], passed: Duration) -> bool {
    forms::same(request, redis, esker, passed) || exceptions::explain(request, redis, esker).is_some()
}

/// Describes a difference. Of long replies, it shows the part where they begin to differ.
pub(super) fn describe(request: &Request, redis: &[u8], esker: &[u8]) -> String {
    let from = redis.iter().zip(esker).take_while(|(a, b)| a == b).count().saturating_sub(200);
    format!("{}\n  redis  {}\n  esker  {}", show_request(request), show(&redis[from..]), show(&esker[from..]))
}

fn show_request(request: &Request) -> String {
    let word = |word: &Vec<u8>| match word.len() {
        0 => "''".to_owned(),
        100.. => format!("<{} bytes>", word.len()),
        _ => word.escape_ascii().to_string(),
    };
    let more = if request.len() > 40 { format!(" <{} words in all>", request.len()) } else { String::new() };
    request.iter().take(40).map(word).collect::<Vec<_>>().join(" ") + &more
}

pub(super) fn words(line: &str) -> Request {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}
