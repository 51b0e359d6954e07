//! [`Writers`]: clients that write and read all the time. If a node fails, a client repeats its request at
//! another one, like the usual Redis client libraries.
//!
//! Each key has only one writer, which writes increasing numbers to it. So every read shows whether an
//! acknowledged write is missing.

use super::connection::{Answer, Connection};
use esker::layers::random::Random;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How many times a client tries a request before it gives up.
const ATTEMPTS: u32 = 6;

/// The base of the exponential backoff. The pause after failed attempt `n` is `BACKOFF * 2^n`.
const BACKOFF: Duration = Duration::from_millis(10);

/// The longest time that a client waits for an answer.
const PATIENCE: Duration = Duration::from_secs(7);

/// The prefix that marks connection errors, in the style of the server's error codes.
const BROKEN: &str = "BROKEN";

/// The pause between two requests of a client.
const PACE: Duration = Duration::from_millis(2);

/// The size of a value.
pub(crate) const VALUE: usize = 1000;

/// The name of a key.
pub(crate) fn key(number: usize) -> String {
    format!("key-{number:08}")
}

/// A value that begins with this number.
pub(crate) fn value(number: u64) -> String {
    format!("{number:0<VALUE$}", number = format!("{number}."))
}

/// The highest number among the values of a key; `None` without a value.
pub(crate) fn number(answer: &Answer) -> Option<u64> {
    let Answer::List(values) = answer else { return None };
    let number = |value: &Answer| value.text().split_once('.').and_then(|(number, _)| number.parse().ok());
    values.iter().skip(1).filter_map(number).max()
}

/// The results that the clients observed.
#[derive(Default)]
pub(crate) struct Seen {
    /// Each key, with the last number that was acknowledged and the last one that its client sent.
    pub(crate) keys: Vec<(usize, u64, u64)>,
    /// The phase and the duration of each acknowledged write.
    pub(crate) took: Vec<(usize, Duration)>,
    /// Writes that were given up, with the last error.
    pub(crate) failed: Vec<String>,
    /// The errors of all failed attempts, including those whose retry succeeded.
    pub(crate) failed_attempts: Vec<String>,
    /// Reads that did not show the last acknowledged write.
    pub(crate) stale: Vec<String>,
    pub(crate) reads: usize,
}

impl Seen {
    /// Returns the 99th percentile of the write latencies in `phase`.
    pub(crate) fn p99(&self, phase: usize) -> Duration {
        let mut took: Vec<Duration> =
            self.took.iter().filter(|(at, _)| *at == phase).map(|(_, took)| *took).collect();
        took.sort_unstable();
        took.get(took.len() * 99 / 100).copied().unwrap_or_default()
    }
}

/// Running clients.
pub(crate) struct Writers {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<Seen>>,
}

#[derive(Default)]
struct Shared {
    /// The nodes that the clients use.
    nodes: RwLock<Vec<SocketAddr>>,
    phase: AtomicUsize,
    stops: AtomicBool,
}

impl Writers {
    /// Starts `clients` clients that connect to `node`. All `keys` keys must already hold the number 0.
    pub(crate) fn start(clients: usize, keys: usize, node: SocketAddr) -> Writers {
        let shared = Arc::new(Shared { nodes: RwLock::new(vec![node]), ..Shared::default() });
        let start = |number: usize| {
            let keys = (number..keys).step_by(clients).map(|key| (key, 0, 0)).collect();
            let seen = Seen { keys, ..Seen::default() };
            let mut client = Client {
                shared: shared.clone(),
                at: number,
                connection: None,
                random: Random::new(number as u64),
                seen,
            };
            std::thread::spawn(move || {
                while !client.shared.stops.load(Ordering::Relaxed) {
                    client.turn();
                    std::thread::sleep(PACE);
                }
                client.seen
            })
        };
        Writers { clients: (0..clients).map(start).collect(), shared }
    }

    /// Lets the clients use a further node.
    pub(crate) fn add(&self, node: SocketAddr) {
        self.shared.nodes.write().unwrap_or_else(PoisonError::into_inner).push(node);
    }

    /// Starts a new phase of the test. Latencies are recorded per phase.
    pub(crate) fn begin(&self, phase: usize) {
        self.shared.phase.store(phase, Ordering::Relaxed);
    }

    /// Stops the clients after their last request.
    pub(crate) fn stop(mut self) -> Seen {
        self.shared.stops.store(true, Ordering::Relaxed);
        let mut all = Seen::default();
        for client in self.clients.drain(..) {
            let Seen { keys, took, failed, failed_attempts, stale, reads } = client.join().unwrap();
            all.keys.extend(keys);
            all.took.extend(took);
            all.failed.extend(failed);
            all.failed_attempts.extend(failed_attempts);
            all.stale.extend(stale);
            all.reads += reads;
        }
        all
    }
}

impl Drop for Writers {
    /// Clients also stop if a test fails.
    fn drop(&mut self) {
        self.shared.stops.store(true, Ordering::Relaxed);
    }
}

struct Client {
    shared: Arc<Shared>,
    /// The index of the node that the client uses, modulo the number of nodes.
    at: usize,
    connection: Option<Connection>,
    random: Random,
    seen: Seen,
}

impl Client {
    /// Writes one of the client's keys, or reads it.
    fn turn(&mut self) {
        let place = self.random.index(self.seen.keys.len());
        if self.random.one_in(4) { self.read(place) } else { self.write(place) }
    }

    fn write(&mut self, place: usize) {
        self.seen.keys[place].2 += 1;
        let (name, _, number) = self.seen.keys[place];
        let (phase, began) = (self.shared.phase.load(Ordering::Relaxed), Instant::now());
        match self.ask(&[b"SET", key(name).as_bytes(), value(number).as_bytes()]) {
            Ok(_) => {
                self.seen.keys[place].1 = number;
                self.seen.took.push((phase, began.elapsed()));
            }
            Err(error) => self.seen.failed.push(error),
        }
    }

    fn read(&mut self, place: usize) {
        let (name, acknowledged, _) = self.seen.keys[place];
        let Ok(answer) = self.ask(&[b"EK.GET", key(name).as_bytes()]) else { return };
        self.seen.reads += 1;
        let found = number(&answer);
        if found < Some(acknowledged) {
            self.seen.stale.push(format!("{}: {acknowledged} was acknowledged, not {found:?}", key(name)));
        }
    }

    /// Sends a request, and retries after temporary errors and broken connections, for up to `ATTEMPTS`
    /// attempts.
    fn ask(&mut self, args: &[&[u8]]) -> Result<Answer, String> {
        for attempt in 1..ATTEMPTS {
            match self.attempt(args) {
                Err(error) if is_for_now(&error) => std::thread::sleep(BACKOFF * (1 << attempt)),
                result => return result,
            }
        }
        self.attempt(args)
    }

    /// Sends a request once. After an error the next request goes to another node.
    fn attempt(&mut self, args: &[&[u8]]) -> Result<Answer, String> {
        let error = match self.connected().and_then(|connection| connection.ask(args)) {
            Ok(Answer::Error(error)) => error,
            Ok(answer) => return Ok(answer),
            Err(error) => format!("{BROKEN}: {error}"),
        };
        self.seen.failed_attempts.push(error.clone());
        (self.connection, self.at) = (None, self.at + 1);
        Err(error)
    }

    fn connected(&mut self) -> std::io::Result<&mut Connection> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let nodes = self.shared.nodes.read().unwrap_or_else(PoisonError::into_inner).clone();
                Connection::open(nodes[self.at % nodes.len()], PATIENCE)?
            }
        };
        Ok(self.connection.insert(connection))
    }
}

/// Whether a request that failed with this error can be repeated at another node.
fn is_for_now(error: &str) -> bool {
    [BROKEN, "CLUSTERDOWN", "LOADING", "TRYAGAIN"].iter().any(|code| error.starts_with(code))
}
