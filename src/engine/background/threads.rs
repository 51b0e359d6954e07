//! [`Threads`]: the background threads of a store, and the loop that each of them runs.

use super::purge::is_purged;
use super::steps::{compact_step, flush_step, step};
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::keyspaces::KeyspaceState;
use crate::store::Core;
use crate::sync::std_lock;
use crate::workers::{Duty, Workers};
use crate::write::committer::Committer;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// How often a background thread polls for work that no write wakes it for: expired entries, files that readers released, and
/// deletes in a keyspace that has gone idle. Each poll that finds nothing doubles the interval, up to `LOOK_AT_REST`, unless a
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
    /// Starts the background threads. There are none if the store is read-only or in a pool, or if the environment leaves background
    /// work to the caller ([`crate::Background::Stepped`]).
    pub(crate) fn start(core: &Arc<Core>) -> Result<Threads> {
        let duties = &core.committer.workers.duties;
        if duties.is_empty() || core.committer.workers.are_shared {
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

/// The body of a background thread of one store.
fn run(core: &Arc<Core>, duty: Duty) {
    serve(
        &core.committer.workers,
        &*core.store.env,
        duty,
        || vec![core.clone()],
        |core| step_for(core, duty),
    );
}

/// Does one piece of the work of this duty. Returns whether there was any.
pub(super) fn step_for(core: &Core, duty: Duty) -> bool {
    let done = match duty {
        Duty::All => step(core),
        Duty::Flush => flush_step(core),
        Duty::Compaction => compact_step(core, duty),
        Duty::Sync => core.committer.serve_requests(),
    };
    // A failure was reported. The work is repeated later, for example when a full disk has space again.
    done.unwrap_or(false)
}

/// Calls `step` for each of the `stores` in turn whenever there may be work, until the workers are stopped.
pub(super) fn serve(
    workers: &Workers,
    env: &dyn Env,
    duty: Duty,
    stores: impl Fn() -> Vec<Arc<Core>>,
    step: impl Fn(&Core) -> bool,
) {
    // A single thread keeps its normal priority, because writers wait for its flushes, and its flushes wait for its merges.
    match duty {
        Duty::All | Duty::Sync => {}
        Duty::Flush => env.lower_priority(FLUSHES),
        Duty::Compaction => env.lower_priority(MERGES),
    }
    let mut look = LOOK_EVERY;
    while let Some(was_woken) = workers.wait_for_work(duty, look) {
        let must_look = was_woken || stores().iter().any(|core| is_timed(core, duty));
        look = if must_look { LOOK_EVERY } else { (look * 2).min(LOOK_AT_REST) };
        while !workers.are_stopped() && stores().iter().filter(|core| step(core)).count() > 0 {
            look = LOOK_EVERY;
        }
    }
}

/// Whether work of this duty may become due without a write. Nothing wakes a thread when entries expire, or when a full disk has
/// space again.
fn is_timed(core: &Core, duty: Duty) -> bool {
    let expires =
        |one: &Arc<KeyspaceState>| one.ttl_buckets.has_ttl() || (duty != Duty::Flush && is_purged(one));
    duty == Duty::Sync || core.all_keyspaces().iter().any(expires)
}
