//! [`Threads`]: the background threads of a store, and the loop that each of them runs.

use super::admission::renew_allowance;
use super::purge::is_purged;
use super::scrub::scrub_step;
use super::steps::step_in_background;
use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::store::Core;
use crate::sync::std_lock;
use crate::workers::{Signal, Workers, stand_in};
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

/// The nice value of background threads, which gives readers and writers priority. With a higher one, flushes
/// would fall behind.
pub(super) const NICENESS: u8 = 3;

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
        if core.committer.workers.threads == 0 || core.committer.workers.are_shared {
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
        for number in 0..core.committer.workers.threads.min(AT_THE_START) {
            let (all, others) = (self.clone(), others.clone());
            self.spawn(core, "esker-background", move |core| {
                core.store.env.lower_priority(NICENESS);
                run(core, number, || others.call_once(|| all.start_others(core)));
            })?;
        }
        self.spawn(core, "esker-sync", |core| core.committer.run_sync_thread(|| renew_allowance(core)))
    }

    /// They inherit the priority of the calling thread.
    fn start_others(&self, core: &Arc<Core>) {
        for number in AT_THE_START..core.committer.workers.threads {
            if self.spawn(core, "esker-background", move |core| run(core, number, || {})).is_err() {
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
            core.store.env.lower_priority(NICENESS);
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

/// The body of the background thread with this number.
fn run(core: &Arc<Core>, number: usize, after_work: impl Fn()) {
    let workers = &core.committer.workers;
    let step = |core: &Core| {
        let has_worked = step_of(core, number);
        if has_worked {
            after_work();
        }
        has_worked
    };
    serve(workers, &workers.work, || vec![core.clone()], step, is_timed);
}

/// Does one piece of work on the thread with this number. Returns whether there was any.
pub(super) fn step_of(core: &Core, number: usize) -> bool {
    let may_compact = number > 0 || !core.committer.workers.keep_one_for_flushes();
    // A failure was reported. The work is repeated later, for example when a full disk has space again.
    step_in_background(core, may_compact).unwrap_or(false)
}

/// Calls `step` for each of the `stores` in turn whenever `work` is signalled, until the workers are stopped.
/// It also looks from time to time, and often while any store `is_timed`.
pub(super) fn serve(
    workers: &Workers,
    work: &Signal,
    stores: impl Fn() -> Vec<Arc<Core>>,
    step: impl Fn(&Core) -> bool,
    is_timed: impl Fn(&Core) -> bool,
) {
    let (mut look, mut seen) = (LOOK_EVERY, 0);
    while !workers.are_stopped() {
        work.wait(seen, Some(look));
        let must_look = work.count() != seen || stores().iter().any(|core| is_timed(core));
        look = if must_look { LOOK_EVERY } else { (look * 2).min(LOOK_AT_REST) };
        loop {
            seen = work.count();
            if workers.are_stopped() {
                return;
            }
            let mut has_worked = false;
            for core in stores() {
                has_worked |= step(&core);
                if workers.are_shared && stand_in::was_called() {
                    return workers.wake();
                }
            }
            if !has_worked {
                break;
            }
            look = LOOK_EVERY;
        }
    }
}

/// Whether work may become due without a write. Nothing wakes a thread when entries expire, or when a full
/// disk has space again.
pub(super) fn is_timed(core: &Core) -> bool {
    let expires = |one: &Arc<KeyspaceState>| one.ttl_buckets.has_ttl() || is_purged(one);
    core.store.health.is_short() || core.store.disk.is_full() || core.all_keyspaces().iter().any(expires)
}
