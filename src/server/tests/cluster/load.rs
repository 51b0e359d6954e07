//! [`Load`]: clients that write until they are stopped, and record the results.

use super::cluster::Cluster;
use super::connection::{Answer, Connection};
use super::history::{History, Operation, Outcome, elements};
use super::is_full;
use esker::layers::random::Random;
use esker_test_depth::skip;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// Longer than the server's own timeout, so that clients get the server's `UNKNOWN` error.
const ANSWER: Duration = Duration::from_secs(7);

/// The number of keys that `add` starts with. It uses further keys once their values are full.
const SETS: u64 = 24;

/// A value of this many bytes is full: `add` goes on with another key.
const FULL: usize = 6000;

/// Running clients.
pub(crate) struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
    /// `redis-benchmark` processes that add load if `ESKER_CLUSTER_FULL` is set. Their requests are not
    /// recorded.
    crowd: Vec<Child>,
}

/// Starts one `redis-benchmark` per node, if the program is installed. Each process ends when its node ends.
fn crowd(nodes: &[SocketAddr]) -> Vec<Child> {
    let begin = |node: &SocketAddr| {
        let (host, port) = (node.ip().to_string(), node.port().to_string());
        let mut command = Command::new("redis-benchmark");
        command.args(["-h", &host, "-p", &port, "-t", "set,get", "-c", "4", "-r", "10000", "-d", "100"]);
        command
            .args(["-n", "100000000", "-q"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command.spawn().inspect_err(|_| skip("the extra load needs the program `redis-benchmark`")).ok()
    };
    nodes.iter().filter_map(begin).collect()
}

struct Client {
    number: usize,
    nodes: Vec<SocketAddr>,
    at: usize,
    connection: Option<Connection>,
    history: Arc<History>,
    random: Random,
    count: u64,
    pace: Duration,
}

impl Load {
    /// Starts this many clients. They are spread over the nodes. When its connection fails, a client changes
    /// to the next node. Returns once there are acknowledged writes that a fault could lose.
    pub(crate) fn start(cluster: &Cluster, history: &Arc<History>, clients: usize) -> Load {
        let nodes: Vec<SocketAddr> = cluster.nodes.iter().map(|node| node.settings.addresses.resp).collect();
        let stop = Arc::new(AtomicBool::new(false));
        let clients = (0..clients).map(|number| {
            let mut client = Client {
                number,
                nodes: nodes.clone(),
                at: number,
                connection: None,
                history: history.clone(),
                random: Random::new(number as u64),
                count: 0,
                pace: Duration::from_millis(2) + super::pause(),
            };
            let stop = stop.clone();
            std::thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    client.turn();
                    std::thread::sleep(client.pace);
                }
            })
        });
        let clients = clients.collect();
        let load = Load { clients, stop, crowd: if is_full() { crowd(&nodes) } else { Vec::new() } };
        history.wait_for("add", 1);
        history.wait_for("set", 1);
        load
    }

    /// Stops the clients after their last reply.
    pub(crate) fn stop(mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.clients.drain(..).for_each(|client| client.join().unwrap());
    }
}

impl Drop for Load {
    /// Clients also stop if a test fails.
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for child in &mut self.crowd {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Returns the outcome of a write that failed with `error`. The write may have taken effect only if the error
/// is `UNKNOWN`.
fn outcome_of(error: &str) -> Outcome {
    if error.starts_with("UNKNOWN") { Outcome::Unknown } else { Outcome::Fail }
}

impl Client {
    fn turn(&mut self) {
        match self.random.below(4) {
            0 => self.set(),
            1 => self.get(),
            _ => self.add(),
        }
    }

    /// Sends a request to the client's current node. If no connection can be opened, the request has failed.
    /// If the connection breaks later, the result is unknown.
    fn ask(&mut self, args: &[&[u8]]) -> Result<Answer, Outcome> {
        if self.connection.is_none() {
            let address = self.nodes[self.at % self.nodes.len()];
            match Connection::open(address, ANSWER) {
                Ok(connection) => self.connection = Some(connection),
                Err(error) => {
                    self.history.told(&format!("connecting: {error}"));
                    self.at += 1;
                    return Err(Outcome::Fail);
                }
            }
        }
        let Some(connection) = &mut self.connection else { return Err(Outcome::Fail) };
        connection.ask(args).map_err(|error| {
            self.history.told(&format!("waiting: {error}"));
            self.connection = None;
            self.at += 1;
            Outcome::Unknown
        })
    }

    fn done(&mut self, answer: Result<Answer, Outcome>) -> Outcome {
        match answer {
            Ok(Answer::Error(error)) => {
                self.history.told(&error);
                outcome_of(&error)
            }
            Ok(_) => Outcome::Ok,
            Err(outcome) => outcome,
        }
    }

    /// A key that no other client writes.
    fn own_key(&mut self) -> String {
        let place = self.random.below(8);
        format!("own-{}-{place}", self.number)
    }

    fn set(&mut self) {
        self.count += 1;
        let (key, value) = (self.own_key(), self.count.to_string());
        let call = self.history.now();
        let answer = self.ask(&[b"SET", key.as_bytes(), value.as_bytes()]);
        let outcome = self.done(answer);
        let what = Operation { client: self.number, op: "set", key: &key, value: &value };
        self.history.record(&what, outcome, call);
    }

    fn get(&mut self) {
        let key = self.own_key();
        let call = self.history.now();
        let answer = self.ask(&[b"GET", key.as_bytes()]);
        let value = answer.as_ref().map(Answer::text).unwrap_or_default();
        let outcome = match self.done(answer) {
            Outcome::Ok => Outcome::Ok,
            _ => Outcome::Fail,
        };
        let what = Operation { client: self.number, op: "get", key: &key, value: &value };
        self.history.record(&what, outcome, call);
    }

    fn add(&mut self) {
        self.count += 1;
        let mine = format!("{}.{}", self.number, self.count);
        let mut key = format!("set-{}", self.random.below(SETS));
        let call = self.history.now();
        let (context, mut value) = loop {
            let Ok(Answer::List(found)) = self.ask(&[b"EK.GET", key.as_bytes()]) else { return };
            let mut all: Vec<String> =
                found[1..].iter().flat_map(|v| elements(v.text().as_bytes())).collect();
            all.sort();
            all.dedup();
            let value = all.join(",");
            if value.len() < FULL {
                break (found[0].text(), value);
            }
            key.push('+');
        };
        value.push(',');
        value.push_str(&mine);
        let answer = self.ask(&[b"EK.SET", key.as_bytes(), value.as_bytes(), b"CTX", context.as_bytes()]);
        let outcome = self.done(answer);
        let what = Operation { client: self.number, op: "add", key: &key, value: &mine };
        self.history.record(&what, outcome, call);
    }
}
