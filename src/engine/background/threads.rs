//! [`Threads`]: the background threads of a store, and the loop that each of them runs.

use super::purge::is_purged;
use super::steps::{compact_step, flush_step, step};
use crate::error::{Error, Result};
use crate::store::Core;
use crate::sync::std_lock;
use crate::write::committer::Committer;
use crate::write::keyspace_state::KeyspaceState;
use crate::write::workers::Duty;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// How often a background thread polls for work that no write wakes it for: expired entries, files that readers released, and
/// deletes in a keyspace that has gone quiet. Each poll that finds nothing doubles the interval, up to `LOOK_AT_REST`, unless a
/// keyspace has a time to live.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const LOOK_AT_REST: Duration = Duration::from_secs(8);

/// The nice values of the flush thread and the compaction threads, which give readers and writers priority. With higher values,
/// flushes would fall behind, and L0 would grow until writers stall.
const FLUSHES: u8 = 3;
const MERGES: u8 = 6;

/// The threads that nobody has waited for yet.
#[derive(Default)]
pub(crate) struct Threads(Mutex<Vec<JoinHandle<()>>>);

impl Threads {
    /// Starts the background threads. There are none if the store is read-only, or if the environment leaves background
    /// work to the caller ([`crate::Background::Stepped`]).
    pub(crate) fn start(core: &Arc<Core>) -> Result<Threads> {
        let duties = &core.committer.workers.duties;
        if duties.is_empty() {
            return Ok(Threads::default());
        }
        let spawn = |name: &str, work: Box<dyn FnOnce() + Send>| {
            let committer = core.committer.clone();
            let thread = core.store.env.spawn(name, Box::new(move || supervise(&committer, work)));
            thread.map_err(|error| Error::io(&core.store.dir, "start a thread for", error))
        };
        let mut threads = Vec::new();
        for &duty in duties {
            let core = core.clone();
            let name = if duty == Duty::Flush { "esker-flush" } else { "esker-background" };
            threads.push(spawn(name, Box::new(move || run(&core, duty)))?);
        }
        let committer = core.committer.clone();
        threads.push(spawn("esker-sync", Box::new(move || committer.run_sync_thread()))?);
        Ok(Threads(Mutex::new(threads)))
    }

    /// Waits for the threads, which must have been told to stop.
    pub(crate) fn join(&self) {
        for thread in std::mem::take(&mut *std_lock(&self.0)) {
            // A callback on one of these threads may have dropped the last handle. A thread cannot wait for its own end.
            if thread.thread().id() != thread::current().id() {
                let _ = thread.join();
            }
        }
    }
}

/// Runs the `body` of a background thread, then wakes all threads that wait for its work. A panic, most likely in a table
/// format, makes the store read-only.
fn supervise(committer: &Committer, body: impl FnOnce()) {
    if let Err(panic) = catch_unwind(AssertUnwindSafe(body)) {
        committer.fail(&Error::panicked("background work", &*panic));
    }
    committer.backpressure.progress.signal();
    committer.notify_done();
}

/// The body of a background thread.
fn run(core: &Arc<Core>, duty: Duty) {
    // A single thread keeps its normal priority, because writers wait for its flushes, and its flushes wait for its merges.
    match duty {
        Duty::All => {}
        Duty::Flush => core.store.env.lower_priority(FLUSHES),
        Duty::Compaction => core.store.env.lower_priority(MERGES),
    }
    let mut look = LOOK_EVERY;
    while let Some(was_woken) = core.committer.workers.wait_for_work(duty, look) {
        look = if was_woken { LOOK_EVERY } else { rest_after(core, duty, look) };
        loop {
            if core.committer.workers.are_stopped() {
                return;
            }
            let done = match duty {
                Duty::All => step(core),
                Duty::Flush => flush_step(core),
                Duty::Compaction => compact_step(core),
            };
            match done {
                Ok(true) => look = LOOK_EVERY,
                Ok(false) => break,
                // The failure was reported. The thread ends if the store will never accept writes again. Otherwise the
                // work is repeated later, for example when a full disk has space again.
                Err(_) if !core.store.health.has_ended() => break,
                Err(_) => return,
            }
        }
    }
}

/// Returns the next polling interval, given the previous interval `look`. Nothing wakes a thread when entries expire, so
/// the interval stays short if any keyspace has a time to live, or is purged by this thread.
fn rest_after(core: &Core, duty: Duty, look: Duration) -> Duration {
    let expires =
        |one: &Arc<KeyspaceState>| one.lifetimes.has_ttl() || (duty != Duty::Flush && is_purged(one));
    if core.all_keyspaces().iter().any(expires) { LOOK_EVERY } else { (look * 2).min(LOOK_AT_REST) }
}
