//! [`Pool`]: one memory budget and one set of threads for many stores.
//!
//! Each store keeps the limits that it would have alone with the whole budget, so a single busy store can use
//! all of it. The pool applies the same limits to the sums. It adds them up whenever a sixteenth of the limit
//! of active memtables has been written.

use super::steps::run_task;
use super::threads::{self, NICENESS, catch_panic, serve};
use crate::batch::Ops;
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::fs::{Background, Env, LocalEnv};
use crate::memtable::ENTRY_BYTES;
use crate::sorted::sort_by_key;
use crate::store::{Core, Settings, Shared, SharedMemory};
use crate::sync::std_lock;
use crate::tables::Cache;
use crate::workers::{Fetchers, Sweep, Task, Workers, stand_in};
use crate::write::limits::WriteLimits;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::atomic::{
    AtomicUsize,
    Ordering::{Relaxed, SeqCst},
};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

/// How often a writer that waits for flushes looks again.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// The threads poll two hundred stores a second.
const PERIOD: Duration = Duration::from_millis(5);

thread_local! {
    static IS_IN_POOL: Cell<bool> = const { Cell::new(false) };
}

/// One memory budget and one set of background threads for many stores. Handles are cheap to clone. The
/// threads end when the last handle and the last store are gone.
///
/// The memtables of all stores share the budget, and the largest is flushed first. A quarter of the budget is
/// a block cache for all. The threads serve the stores in turn, so a long compaction of one store delays
/// those of the others. One under a [rate limit](crate::Db::set_compaction_rate) does not: it gets an extra
/// thread. Each limit has at most twice as many of those as the pool has for compactions.
///
/// The stores on one disk also share the fixed part of their reserves, and none keeps its MANIFEST open.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// use esker::{Db, memory::Pool};
/// let pool = Pool::new(64 << 20, 2)?;
/// for tenant in ["ada", "alan", "grace"] {
///     let db = Db::builder().pool(&pool).open(dir.path().join(tenant))?;
///     db.put("name", tenant)?;
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Pool(Arc<PoolState>);

struct PoolState {
    origin: Origin,
    shared: Shared,
    limits: WriteLimits,
    limits_memtables: bool,
    members: Arc<Members>,
    /// The estimated memory of the writes since the sums were checked.
    unchecked: AtomicUsize,
    /// Held while the sums are checked, so that two writers do not seal memtables for the same excess.
    checking: Mutex<()>,
}

/// The stores, by their numbers in the queue.
#[derive(Default)]
struct Members {
    by_number: Mutex<BTreeMap<u64, Weak<Core>>>,
    for_tasks: Mutex<Sweep<u64>>,
    for_syncs: Mutex<Sweep<u64>>,
}

/// Those of the `stores` that are not closed.
fn open(stores: Vec<Weak<Core>>) -> Vec<Arc<Core>> {
    stores.iter().filter_map(Weak::upgrade).filter(|core| core.store.health.check_open().is_ok()).collect()
}

impl Members {
    fn all(&self) -> Vec<Arc<Core>> {
        let all = std_lock(&self.by_number).values().cloned().collect();
        open(all)
    }

    /// The next stores of one of the sweeps.
    fn next(&self, sweep: &Mutex<Sweep<u64>>) -> Vec<Arc<Core>> {
        let next = {
            let all = std_lock(&self.by_number);
            std_lock(sweep).advance(&all, LocalEnv.monotonic(), PERIOD).into_iter().cloned().collect()
        };
        open(next)
    }

    fn get(&self, store: u64) -> Option<Arc<Core>> {
        let core = std_lock(&self.by_number).get(&store)?.upgrade();
        core.filter(|core| core.store.health.check_open().is_ok())
    }
}

impl Pool {
    /// Starts a pool. The arguments are those of [`Builder::memory_budget`](crate::Builder::memory_budget)
    /// and [`Builder::background_threads`](crate::Builder::background_threads). A pool starts at least two,
    /// so that no compaction holds up a flush. One more thread watches the logs, and starts up to 64
    /// others that sync them side by side.
    ///
    /// # Errors
    /// `Invalid` if an argument is out of range. `Io` if a thread cannot be started.
    pub fn new(memory_budget: usize, background_threads: usize) -> Result<Pool> {
        Pool::with_max_memtable_bytes(memory_budget, background_threads, usize::MAX)
    }

    /// Like [`new`](Pool::new), with a [limit](crate::Builder::max_memtable_bytes) on the memtables of all
    /// its stores together.
    ///
    /// # Errors
    /// Those of [`new`](Pool::new).
    pub fn with_max_memtable_bytes(
        memory_budget: usize,
        background_threads: usize,
        max_memtable_bytes: usize,
    ) -> Result<Pool> {
        let background_threads = Some(background_threads);
        let settings =
            Settings { memory_budget, max_memtable_bytes, background_threads, ..Settings::default() };
        settings.check()?;
        let memory = SharedMemory { budget: memory_budget, cache: Cache::new(memory_budget / 4) };
        Pool::start(&settings, Some(memory), true)
    }

    pub(crate) fn start(
        settings: &Settings,
        memory: Option<SharedMemory>,
        limits_memtables: bool,
    ) -> Result<Pool> {
        let workers = Arc::new(Workers::new(Background::Threads, settings.threads().max(2)));
        let (members, unchecked, checking) = Default::default();
        let pool = PoolState {
            origin: Origin::default(),
            shared: Shared { workers, floors: memory.is_some().then(Arc::default), memory },
            limits: settings.limits(),
            limits_memtables,
            members,
            unchecked,
            checking,
        };
        let started = start_threads(&pool.shared.workers, &pool.members);
        started.map_err(|error| Error::io(Path::new("the pool"), "start a thread for", error))?;
        Ok(Pool(Arc::new(pool)))
    }

    /// The bytes in the memtables of all stores and in the shared block cache. 0 in a forked child, which
    /// cannot use the pool.
    pub fn used_bytes(&self) -> u64 {
        if self.0.origin.is_inherited() {
            return 0;
        }
        let of = |core: &Arc<Core>| active_weight(core) + core.committer.backpressure.sealed_bytes();
        let cached = self.0.shared.memory.as_ref().map_or(0, |memory| memory.cache.blocks.bytes_used());
        self.0.members.all().iter().map(of).sum::<usize>() as u64 + cached
    }

    /// Fails in a forked child, which has none of the threads.
    pub(crate) fn check_origin(&self) -> Result<()> {
        self.0.origin.check()
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.0.shared
    }

    /// Lets the threads serve a store until it is closed.
    pub(crate) fn join(&self, core: &Arc<Core>) {
        std_lock(&self.0.members.by_number).insert(core.committer.workers.store, Arc::downgrade(core));
        // Its recovered memtables may exceed the limit.
        self.0.unchecked.fetch_add(active_weight(core) + core.committer.backpressure.sealed_bytes(), Relaxed);
    }

    /// Keeps the threads from a store that is closing, and waits for those that are at work on it.
    pub(crate) fn leave(&self, core: &Core) {
        std_lock(&self.0.members.by_number).remove(&core.committer.workers.store);
        core.locks.has_left.store(true, SeqCst);
        // A callback on a thread of the pool may close a store. That thread cannot wait for itself.
        if !IS_IN_POOL.get() {
            drop(core.locks.serving.write());
        }
    }

    /// Waits until the memtables of all stores have room for a write.
    ///
    /// # Errors
    /// `Busy` instead of waiting, if `no_stall` is set.
    pub(crate) fn admit(&self, core: &Core, ops: &Ops<'_>, no_stall: bool) -> Result<()> {
        let (pool, bytes) = (&*self.0, ops.byte_len() + ops.count() as usize * ENTRY_BYTES);
        let is_due = |unchecked: usize| unchecked >= pool.limits.memtable_bytes / 16;
        if !pool.limits_memtables || !is_due(pool.unchecked.fetch_add(bytes, Relaxed) + bytes) {
            return Ok(());
        }
        let (why, mut stall) = ("the memtables of the pool wait to be flushed", None);
        loop {
            // A writer that must not wait does not wait for the check of another.
            let checking = (!no_stall).then(|| std_lock(&pool.checking));
            if !is_due(pool.unchecked.load(Relaxed)) || pool.has_room() {
                pool.unchecked.store(0, Relaxed);
                return Ok(());
            }
            drop(checking);
            if no_stall {
                return Err(Error::Busy { what: why });
            }
            stall.get_or_insert_with(|| core.committer.backpressure.stall(why));
            std::thread::sleep(LOOK_EVERY);
        }
    }
}

/// The bytes in the active memtables of a store, with their overheads.
fn active_weight(core: &Core) -> usize {
    core.committer.backpressure.active_bytes() + core.committer.backpressure.overhead()
}

impl PoolState {
    /// Seals the largest memtables while the active ones exceed their limit. Returns whether the sealed ones
    /// are within theirs.
    fn has_room(&self) -> bool {
        // A store that cannot flush must not stop the others. Its own limits still hold.
        let mut stores = self.members.all();
        stores.retain(|core| core.store.health.check_writable().is_ok() && !core.store.disk.is_full());
        let mut active: Vec<_> = stores.iter().map(|core| (active_weight(core), core)).collect();
        sort_by_key(&mut active, |(bytes, _)| *bytes);
        let mut total: usize = active.iter().map(|(bytes, _)| bytes).sum();
        while let Some((bytes, largest)) = active.pop()
            && total >= self.limits.memtable_bytes
        {
            largest.committer.seal_largest_now();
            total -= bytes.saturating_sub(active_weight(largest));
        }
        stores.iter().map(|core| core.committer.backpressure.sealed_bytes()).sum::<usize>()
            < self.limits.sealed_bytes
    }
}

fn start_threads(workers: &Arc<Workers>, members: &Arc<Members>) -> std::io::Result<()> {
    for _ in 0..workers.threads {
        start_thread(workers.clone(), members.clone(), NICENESS)?;
    }
    let (workers, members) = (workers.clone(), members.clone());
    LocalEnv.spawn("esker-pool", Box::new(move || serve_syncs(&workers, &members))).map(drop)
}

/// Starts a thread for flushes and compactions, which adds `niceness` to that of the calling thread.
fn start_thread(workers: Arc<Workers>, members: Arc<Members>, niceness: u8) -> std::io::Result<()> {
    let work = move || {
        LocalEnv.lower_priority(niceness);
        let (its_workers, its_members) = (workers.clone(), members.clone());
        stand_in::offer(move || {
            let started = start_thread(its_workers.clone(), its_members.clone(), 0);
            started.map(|()| its_workers.queue.leave()).is_ok()
        });
        let step = |task: Task| {
            let core = members.get(task.store())?;
            let has_worked = guarded(&core, || run_task(&core, task));
            Some((core, has_worked))
        };
        serve(&workers.queue, || members.next(&members.for_tasks), step);
    };
    LocalEnv.spawn("esker-pool", Box::new(work)).map(drop)
}

/// Makes the writes of all stores durable, side by side, until the pool ends.
fn serve_syncs(workers: &Workers, members: &Members) {
    let (threads, mut looked_at) = (Arc::new(Fetchers::default()), Instant::now());
    while !workers.are_stopped() {
        // Nothing announces that a timed sync is due, or that a full disk has room again.
        if looked_at.elapsed() >= threads::LOOK_EVERY {
            looked_at = Instant::now();
            workers.syncs.push_later_ones();
            members.next(&members.for_syncs).iter().for_each(|core| core.committer.workers.wake_syncs());
        }
        for store in workers.syncs.take(threads::LOOK_EVERY.saturating_sub(looked_at.elapsed())) {
            match members.get(store) {
                Some(core) if core.committer.has_requests() => {
                    threads.run(&LocalEnv, Box::new(move || sync_step(&core)));
                }
                Some(core) => finish_syncs(&core),
                None => workers.syncs.finish(store),
            }
        }
    }
}

fn sync_step(core: &Core) {
    let workers = &core.committer.workers;
    if guarded(core, || core.committer.serve_requests().unwrap_or(false)) {
        workers.wake_syncs();
    }
    finish_syncs(core);
}

fn finish_syncs(core: &Core) {
    let workers = &core.committer.workers;
    if core.committer.has_planned_sync() || core.store.health.is_short() {
        workers.wake_syncs_later();
    }
    workers.syncs.finish(workers.store);
}

/// Runs a `step` of a store, unless that is leaving the pool. Returns whether there was any work.
fn guarded(core: &Core, step: impl FnOnce() -> bool) -> bool {
    IS_IN_POOL.set(true);
    let serving = core.locks.serving.try_read();
    serving.is_ok() && !core.locks.has_left.load(SeqCst) && catch_panic(core, step).unwrap_or(false)
}

impl Drop for PoolState {
    fn drop(&mut self) {
        if !self.origin.is_inherited() {
            self.shared.workers.stop();
        }
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let budget = self.0.shared.memory.as_ref().map(|memory| memory.budget);
        f.debug_struct("Pool").field("memory_budget", &budget).finish_non_exhaustive()
    }
}
