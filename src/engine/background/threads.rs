//! [`Threads`]: the background threads of a store, and the loop that each of them runs.

use super::admission::renew_allowance;
use super::purge::is_purged;
use super::scrub::scrub_step;
use super::steps::{compact_step, flush_step, step};
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::keyspaces::KeyspaceState;
use crate::store::Core;
use crate::sync::std_lock;
use crate::workers::{Duty, Workers, stand_in};
use crate::write::committer::Committer;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, Once};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// How often a background thread polls for work that no write wakes it for: expired entries, files that
/// readers released, and deletes in a keyspace that has gone idle. Each poll that finds nothing doubles the
/// interval, up to `LOOK_AT_REST`, unless a keyspace has a time to live.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const LOOK_AT_REST: Duration = Duration::from_secs(8);

/// The nice values of the flush thread and the compaction threads, which give readers and writers priority.
/// With higher values, flushes would fall behind, and L0 would grow until writers stall.
const FLUSHES: u8 = 3;
const COMPACTIONS: u8 = 6;

/// So many threads for flushes and compactions start with the store. The others start once those have had
/// work, as far as the system allows.
const AT_THE_START: usize = 2;

/// The threads that nobody has waited for yet.
#[derive(Clone, Default)]
pub(crate) struct Threads(Arc<Mutex<Vec<JoinHandle<()>>>>);

impl Threads {
    /// Starts the background threads. There are none if the store is read-only or in a pool, or if the
    /// environment leaves background work to the caller ([`crate::env::Background::Stepped`]).
    pub(crate) fn start(core: &Arc<Core>) -> Result<Threads> {
        core.caches.tables.set_workers(&core.committer.workers);
        let duties = &core.committer.workers.duties;
        if duties.is_empty() || core.committer.workers.are_shared {
            return Ok(Threads::default());
        }
        let threads = Threads::default();
        if let Err(error) = threads.start_first(core) {
            // Those that have started would keep the store open.
            core.committer.workers.stop();
            threads.join();
            return Err(error);
        }
        Ok(threads)
    }

    fn start_first(&self, core: &Arc<Core>) -> Result<()> {
        let others = Arc::new(Once::new());
        for &duty in core.committer.workers.duties.iter().take(AT_THE_START) {
            let name = if duty == Duty::Flush { "esker-flush" } else { "esker-background" };
            let (all, others) = (self.clone(), others.clone());
            self.spawn(core, name, move |core| {
                lower_priority(&*core.store.env, duty, 0);
                run(core, duty, || others.call_once(|| all.start_others(core, niceness(duty))))
            })?;
        }
        self.spawn(core, "esker-sync", |core| core.committer.run_sync_thread(|| renew_allowance(core)))
    }

    fn start_others(&self, core: &Arc<Core>, own_niceness: u8) {
        for &duty in core.committer.workers.duties.iter().skip(AT_THE_START) {
            let work = move |core: &Arc<Core>| {
                lower_priority(&*core.store.env, duty, own_niceness);
                run(core, duty, || {});
            };
            if self.spawn(core, "esker-background", work).is_err() {
                break;
            }
        }
    }

    /// Scrubbing mostly sleeps, so it has a thread of its own, in a pool too.
    pub(crate) fn start_scrubbing(&self, core: &Arc<Core>) -> Result<()> {
        if core.committer.workers.stepped {
            return Ok(());
        }
        self.spawn(core, "esker-scrub", |core| {
            core.store.env.lower_priority(COMPACTIONS);
            while core.scrubber.wait_for_work() {
                scrub_step(core);
            }
        })
    }

    fn spawn(
        &self,
        core: &Arc<Core>,
        name: &str,
        work: impl FnOnce(&Arc<Core>) + Send + 'static,
    ) -> Result<()> {
        let own = core.clone();
        let thread = core.store.env.spawn(name, Box::new(move || supervise(&own.committer, || work(&own))));
        std_lock(&self.0)
            .push(thread.map_err(|error| Error::io(&core.store.dir, "start a thread for", error))?);
        Ok(())
    }

    /// Waits for the threads, which must have been told to stop.
    pub(crate) fn join(&self) {
        // A thread may start others before it ends.
        for thread in std::iter::from_fn(|| std_lock(&self.0).pop()) {
            // A callback on one of these threads may have dropped the last handle. A thread cannot wait for
            // its own end.
            if thread.thread().id() != thread::current().id() {
                let _ = thread.join();
            }
        }
    }
}

/// Runs the `body` of a background thread, then wakes all threads that wait for its work. A panic, most
/// likely in a table format, makes the store read-only.
fn supervise(committer: &Committer, body: impl FnOnce()) {
    if let Err(panic) = catch_unwind(AssertUnwindSafe(body)) {
        committer.fail(&Error::panicked("background work", &*panic));
    }
    committer.backpressure.progress.signal();
    committer.notify_done();
}

pub(super) fn niceness(duty: Duty) -> u8 {
    match duty {
        // A single thread keeps its normal priority, because writers wait for its flushes, and its flushes
        // wait for its compactions.
        Duty::All | Duty::Sync => 0,
        Duty::Flush => FLUSHES,
        Duty::Compaction => COMPACTIONS,
    }
}

/// Gives the calling thread the priority of its duty. It has `inherited` the niceness of the thread that
/// started it.
pub(super) fn lower_priority(env: &dyn Env, duty: Duty, inherited: u8) {
    if niceness(duty) > inherited {
        env.lower_priority(niceness(duty) - inherited);
    }
}

/// The body of a background thread of one store.
fn run(core: &Arc<Core>, duty: Duty, after_work: impl Fn()) {
    serve(
        &core.committer.workers,
        duty,
        || vec![core.clone()],
        |core| {
            let has_worked = step_for(core, duty);
            if has_worked {
                after_work();
            }
            has_worked
        },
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
    duty: Duty,
    stores: impl Fn() -> Vec<Arc<Core>>,
    step: impl Fn(&Core) -> bool,
) {
    let mut look = LOOK_EVERY;
    while let Some(was_woken) = workers.wait_for_work(duty, look) {
        let must_look = was_woken || stores().iter().any(|core| is_timed(core, duty));
        look = if must_look { LOOK_EVERY } else { (look * 2).min(LOOK_AT_REST) };
        let mut has_worked = true;
        while has_worked && !workers.are_stopped() {
            has_worked = false;
            for core in stores() {
                has_worked |= step(&core);
                if workers.are_shared && stand_in::was_called() {
                    return workers.wake_for(duty);
                }
            }
            if has_worked {
                look = LOOK_EVERY;
            }
        }
    }
}

/// Whether work of this duty may become due without a write. Nothing wakes a thread when entries expire, or
/// when a full disk has space again.
fn is_timed(core: &Core, duty: Duty) -> bool {
    let expires =
        |one: &Arc<KeyspaceState>| one.ttl_buckets.has_ttl() || (duty != Duty::Flush && is_purged(one));
    duty == Duty::Sync
        || core.store.health.is_short()
        || core.store.disk.is_full()
        || core.all_keyspaces().iter().any(expires)
}
