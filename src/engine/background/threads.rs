//! [`Threads`]: the background threads of a store, and the loop that each of them runs.

use super::admission::renew_allowance;
use super::scrub::scrub_step;
use super::steps::run_task;
use crate::error::{Error, Result};
use crate::store::Core;
use crate::sync::std_lock;
use crate::workers::{Queue, Task, stand_in};
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Once};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// How often a background thread polls for work that no write wakes it for: expired entries, files that
/// readers released, and deletes in a keyspace that has gone idle. Each poll that finds nothing doubles the
/// interval, up to `LOOK_AT_REST`, unless a keyspace has a time to live.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(500);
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
        for _ in 0..core.committer.workers.threads.min(AT_THE_START) {
            let (all, others) = (self.clone(), others.clone());
            self.spawn(core, "esker-background", move |core| {
                core.store.env.lower_priority(NICENESS);
                run(core, || others.call_once(|| all.start_others(core)));
            })?;
        }
        self.spawn(core, "esker-sync", |core| core.committer.run_sync_thread(|| renew_allowance(core)))
    }

    /// They inherit the priority of the calling thread.
    fn start_others(&self, core: &Arc<Core>) {
        for _ in AT_THE_START..core.committer.workers.threads {
            if self.spawn(core, "esker-background", move |core| run(core, || {})).is_err() {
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
        let thread = core.store.env.spawn(name, Box::new(move || supervise(&own, || work(&own))));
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

/// Runs the `body` of a background thread, then wakes all threads that wait for its work.
fn supervise(core: &Core, body: impl FnOnce()) {
    catch_panic(core, body);
    wake_waiters(core);
}

/// A panic in `work`, most likely in a table format, makes the store read-only.
pub(super) fn catch_panic<T>(core: &Core, work: impl FnOnce() -> T) -> Option<T> {
    let fail = |panic: Box<dyn Any + Send>| {
        core.committer.fail(&Error::panicked("background work", &*panic));
        wake_waiters(core);
    };
    catch_unwind(AssertUnwindSafe(work)).map_err(fail).ok()
}

fn wake_waiters(core: &Core) {
    core.committer.backpressure.progress.signal();
    core.committer.notify_done();
}

/// The body of a background thread of one store.
fn run(core: &Arc<Core>, after_work: impl Fn()) {
    let step = |task| {
        let has_worked = catch_panic(core, || run_task(core, task)).unwrap_or(false);
        if has_worked {
            after_work();
        }
        Some((core.clone(), has_worked))
    };
    serve(&core.committer.workers.queue, || vec![core.clone()], step);
}

/// Takes tasks until the queue is stopped, and polls some `stores` from time to time. `step` runs a task. It
/// returns its store, unless that is gone, and whether there was any work.
pub(super) fn serve(
    queue: &Queue,
    stores: impl Fn() -> Vec<Arc<Core>>,
    step: impl Fn(Task) -> Option<(Arc<Core>, bool)>,
) {
    queue.add_thread();
    let (mut look, mut looked_at) = (LOOK_EVERY, Instant::now());
    while !queue.is_stopped() && !stand_in::was_called() {
        if looked_at.elapsed() >= look {
            let stores = stores();
            stores.iter().for_each(|core| core.committer.workers.wake());
            look = if stores.iter().any(|core| is_timed(core)) {
                LOOK_EVERY
            } else {
                (look * 2).min(LOOK_AT_REST)
            };
            looked_at = Instant::now();
        }
        let Some(task) = queue.take(look.saturating_sub(looked_at.elapsed())) else { continue };
        let (core, has_worked) = step(task).unzip();
        let has_worked = has_worked == Some(true);
        if has_worked || core.is_some_and(|core| is_timed(&core)) {
            look = LOOK_EVERY;
        }
        queue.finish(task, has_worked, stand_in::was_called());
    }
}

/// Whether work may become due without a write. Nothing wakes a thread when entries expire, or when a full
/// disk has space again.
fn is_timed(core: &Core) -> bool {
    core.store.health.is_short()
        || core.store.disk.is_full()
        || core.timing.has_expiry.load(Ordering::Relaxed)
}
