//! The tasks that find expired keys: one reads the keys whose timers are due, and one scans for keys that
//! have no timer.

use super::hub::Events;
use super::timers::Key;
use crate::tasks;
use esker_redis::keyspace::{self, Keyspace};
use esker_redis::{ErrorReply, Executor, Host, parse_integer};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// How many keys are read at the same time.
const READS_AT_ONCE: usize = 64;

/// The longest sleep, because the clock may be set.
const LONGEST_SLEEP_MS: u64 = 1000;

/// After a failure, a scan continues after this time.
const RETRY: Duration = Duration::from_secs(1);

/// Returns the keyspace that a database has now.
pub(crate) type Keyspaces = Arc<dyn Fn(usize) -> Option<Arc<dyn Keyspace>> + Send + Sync>;

/// Announces expired keys, until the future is dropped.
pub(crate) async fn watch_expiries(events: &Arc<Events>, keyspaces: Keyspaces) {
    let scans = async {
        loop {
            events.needs_scan.notified().await;
            for database in 0..events.post.keyspaces.len() {
                scan(events, &keyspaces, database).await;
            }
        }
    };
    tokio::join!(run_timers(events, &keyspaces), scans);
}

async fn run_timers(events: &Arc<Events>, keyspaces: &Keyspaces) {
    let sooner = events.state().timers.sooner.clone();
    loop {
        let now = events.node.now_ms();
        let due: Vec<_> =
            std::iter::from_fn(|| events.state().timers.take_due(now)).take(READS_AT_ONCE).collect();
        if due.is_empty() {
            let wait = events.state().timers.next_due().map_or(u64::MAX, |due| due.saturating_sub(now));
            let _ = timeout(Duration::from_millis(wait.min(LONGEST_SLEEP_MS)), sooner.notified()).await;
        }
        let read = |(timer, key): (_, Key)| {
            let (events, keyspace) = (events.clone(), keyspaces(key.0));
            tasks::spawn(async move {
                let found = match keyspace {
                    Some(keyspace) => keyspace::read(keyspace, key.1.to_vec()).await,
                    None => Err(ErrorReply::NO_DATABASE),
                };
                events.settle(timer, &key, found);
            })
        };
        for read in due.into_iter().map(read).collect::<Vec<_>>() {
            let _ = read.await;
        }
    }
}

/// Has each key of a database looked up. Takes about a quarter of the time, and leaves the rest to clients.
async fn scan(events: &Events, keyspaces: &Keyspaces, database: usize) {
    let mut cursor = b"0".to_vec();
    while events.state().times_all {
        let (Some(keyspace), began) = (keyspaces(database), Instant::now()) else { return };
        let mut executor = Executor::new(events.redis.clone(), Only(keyspace));
        let reply = executor.call(&[b"SCAN".as_slice(), &cursor, b"COUNT", b"500"]).await;
        let mut strings = strings(&reply);
        let Some(next) = strings.next() else {
            sleep(RETRY).await;
            continue;
        };
        for key in strings {
            events.state().timers.look_up(&(database, key.into()));
        }
        if next == b"0" {
            return;
        }
        cursor = next.to_vec();
        while events.state().timers.next_due() == Some(0) {
            sleep(Duration::from_millis(1)).await;
        }
        sleep(began.elapsed() * 3).await;
    }
}

/// The bulk strings in a reply that has only them and arrays.
fn strings(mut reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        loop {
            let line = reply.split_off(..memchr::memchr(b'\n', reply)? + 1)?;
            if let Some(len) = line.trim_ascii_end().strip_prefix(b"$") {
                let len = usize::try_from(parse_integer(len)?).ok()?;
                return reply.split_off(..len + 2)?.get(..len);
            }
        }
    })
}

/// A host with one keyspace.
struct Only(Arc<dyn Keyspace>);

impl Host for Only {
    fn keyspace(&self, _database: usize) -> Option<Arc<dyn Keyspace>> {
        Some(self.0.clone())
    }

    fn fork(&self) -> Box<dyn Host> {
        Box::new(Only(self.0.clone()))
    }
}
