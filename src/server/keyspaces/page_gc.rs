//! Runs the [`Collector`] of unused pages over all databases, in the background.

use super::choice::{Choice, Kind};
use super::replicas::Copies;
use super::requester::Levels;
use crate::config::Siblings;
use crate::server::Server;
use crate::tasks::blocking;
use esker_cluster::request::Level;
use esker_redis::Collector;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The shortest pause between two passes: over plain keyspaces, whose pages are together, and over replicated
/// ones.
const PAUSE: Duration = Duration::from_secs(1);
const REPLICATED_PAUSE: Duration = Duration::from_secs(15);

/// A pass that finds little to remove is followed by a pause this many times as long.
const IDLE_FACTOR: u32 = 50;

/// Removes unused pages, and counts the cached ones within the memory budget, until the future is dropped.
pub(crate) async fn collect_pages(server: Arc<Server>) {
    let mut passes =
        Vec::from_iter((0..server.databases.count()).map(|_| (Instant::now(), Collector::default())));
    loop {
        sleep(PAUSE).await;
        server.db.lend_memory(server.redis.cached_page_bytes());
        for (database, (due, next)) in
            passes.iter_mut().enumerate().filter(|(_, (due, _))| *due <= Instant::now())
        {
            let began = Instant::now();
            let Some((choice, collector)) = pass(&server, database, std::mem::take(next)).await else {
                continue;
            };
            let pause =
                began.elapsed() * if collector.removed > collector.seen / 4 { 1 } else { IDLE_FACTOR };
            *due = Instant::now()
                + pause.max(if choice.kind == Kind::Plain { Duration::ZERO } else { REPLICATED_PAUSE });
            *next = collector.next_pass();
        }
    }
}

/// Chooses the keyspace, if its writers can be fenced. During a restore, pages may arrive before their
/// header.
fn choose(server: &Server, database: usize) -> Option<Choice> {
    // Without consensus, any one replica may have a header that the others lack.
    let choice = Choice::of(server, database, Levels { read: Level::All, write: Level::All })?;
    let is_reliable = match choice.kind {
        Kind::Plain => true,
        Kind::Absent | Kind::Replicated(Copies::Unsealed, _) => false,
        // A command that began before the last other member left holds no header lock.
        Kind::Replicated(Copies::Single, _) => server.databases.get(database)?.replicated().rounds.is_idle(),
        Kind::Replicated(Copies::Quorum | Copies::Linearizable, _) => server.events.none_takes_restore(),
    };
    (is_reliable && !server.is_restoring.load(Ordering::Relaxed)).then_some(choice)
}

async fn pass(
    server: &Arc<Server>,
    database: usize,
    mut collector: Collector,
) -> Option<(Choice, Collector)> {
    let (choice, mut goes_on) = (choose(server, database)?, true);
    let keyspace = choice.keyspace_with(server, &Arc::default(), Siblings::Error)?;
    while goes_on && choose(server, database) == Some(choice) {
        let (began, redis, keyspace) = (Instant::now(), server.redis.clone(), keyspace.clone());
        // A keyspace that cannot be read is reported to those who read it.
        (goes_on, collector) =
            blocking(move || (collector.step(&redis, &keyspace) == Ok(true), collector)).await.ok()?;
        if goes_on {
            sleep(began.elapsed()).await;
        }
    }
    Some((choice, collector))
}
