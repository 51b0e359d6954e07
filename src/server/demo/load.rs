//! [`LoadClients`]: clients that write and read without a pause, and remember which writes were acknowledged.

use super::client::{Client, Reply};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// What the clients did since the last call of [`LoadClients::take`].
#[derive(Clone, Debug, Default)]
pub(super) struct LoadStats {
    pub(super) writes: usize,
    pub(super) reads: usize,
    /// The errors.
    pub(super) failures: Vec<String>,
    /// The latencies in microseconds.
    took: Vec<u64>,
}

impl LoadStats {
    /// Returns the latency quantile `part`, for example 0.99 for the 99th percentile.
    pub(super) fn quantile(&mut self, part: f64) -> Duration {
        self.took.sort_unstable();
        let at = (self.took.len().saturating_sub(1) as f64 * part) as usize;
        Duration::from_micros(self.took.get(at).copied().unwrap_or(0))
    }

    pub(super) fn add(&mut self, other: LoadStats) {
        self.writes += other.writes;
        self.reads += other.reads;
        self.failures.extend(other.failures);
        self.took.extend(other.took);
    }
}

#[derive(Debug, Default)]
struct Seen {
    second: LoadStats,
    acknowledged: Vec<(String, String)>,
}

/// Client threads that put continuous load on the cluster.
#[derive(Debug)]
pub(super) struct LoadClients {
    seen: Arc<Mutex<Seen>>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

/// How long a client waits before it reconnects.
const PAUSE: Duration = Duration::from_millis(20);

impl LoadClients {
    /// Starts one client for each port. Each client writes its own new keys, and reads existing ones from
    /// `keys`.
    ///
    /// # Errors
    /// If a thread cannot be created.
    pub(super) fn start(ports: &[u16], keys: &Arc<Vec<String>>) -> io::Result<LoadClients> {
        let mut traffic = LoadClients { seen: Arc::default(), stop: Arc::default(), threads: Vec::new() };
        for (number, &port) in ports.iter().enumerate() {
            let (seen, stop, keys) = (traffic.seen.clone(), traffic.stop.clone(), keys.clone());
            let client = move || work(number, port, &keys, &seen, &stop);
            traffic.threads.push(std::thread::Builder::new().spawn(client)?);
        }
        Ok(traffic)
    }

    /// Returns the statistics collected since the previous call, and resets them.
    pub(super) fn take(&self) -> LoadStats {
        std::mem::take(&mut self.seen.lock().unwrap_or_else(PoisonError::into_inner).second)
    }

    /// Stops the clients. Returns all pairs whose writes were acknowledged.
    pub(super) fn stop(mut self) -> Vec<(String, String)> {
        self.halt();
        std::mem::take(&mut self.seen.lock().unwrap_or_else(PoisonError::into_inner).acknowledged)
    }

    fn halt(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

impl Drop for LoadClients {
    fn drop(&mut self) {
        self.halt();
    }
}

fn work(number: usize, port: u16, keys: &[String], seen: &Mutex<Seen>, stop: &AtomicBool) {
    let mut connection = None;
    let mut i = 0usize;
    while !stop.load(Ordering::Relaxed) {
        i += 1;
        let (key, value) =
            (format!("outage/{number}/{i:06}"), format!("written as number {i} of client {number}"));
        let read = keys.get(i.wrapping_mul(7919) % keys.len().max(1)).map_or("", String::as_str);
        let written = timed(&mut connection, port, &["SET", &key, &value], |reply| {
            *reply == Reply::Word("OK".to_owned())
        });
        let found =
            timed(&mut connection, port, &["GET", read], |reply| matches!(reply, Reply::Bytes(Some(_))));
        let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
        if written.is_ok() {
            seen.second.writes += 1;
            seen.acknowledged.push((key, value));
        }
        seen.second.reads += usize::from(found.is_ok());
        for outcome in [written, found] {
            match outcome {
                Ok(took) => seen.second.took.push(took.as_micros() as u64),
                Err(why) => seen.second.failures.push(why),
            }
        }
    }
}

/// Sends a request and measures the latency. After an error the next request uses a new connection.
fn timed(
    connection: &mut Option<Client>,
    port: u16,
    words: &[&str],
    good: impl Fn(&Reply) -> bool,
) -> Result<Duration, String> {
    let began = Instant::now();
    let answer = connection
        .take()
        .map_or_else(|| Client::connect(port), Ok)
        .and_then(|mut client| client.ask(words).inspect(|_| *connection = Some(client)));
    match answer {
        Ok(reply) if good(&reply) => Ok(began.elapsed()),
        Ok(reply) => Err(format!("{} answered {}", words.first().unwrap_or(&""), reply.text())),
        Err(error) => {
            std::thread::sleep(PAUSE);
            Err(error.to_string())
        }
    }
}
