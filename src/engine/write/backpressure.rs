//! [`Backpressure`]: slows or stops writers while flushes and compactions are behind.
//!
//! Writers are slowed early and gently, so that they seldom have to stop. Each limited resource has a *soft*
//! and a *hard* limit. Between the two, the [rate](Pace) of all writers together falls. At the hard limit,
//! they wait for background work. The resources are the memory of the store's memtables, and the debt of each
//! keyspace.
//!
//! A slowed write waits for its turn in the [`Schedule`]. A stopped write continues as soon as background
//! work has brought all resources below their hard limits, and fails if background work fails. Writers wait
//! on a condition variable that background work signals.

use super::limits::WriteLimits;
use super::schedule::Schedule;
use super::unflushed::Unflushed;
use crate::batch::Ops;
use crate::context::StoreContext;
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::keyspaces::{Cause, KeyspaceState, Keyspaces, Memtables, Pace};
use crate::manifest::KeyspaceId;
use crate::memtable::ENTRY_BYTES;
use crate::sorted::FlatMap;
use crate::sync::{Apart, std_lock};
use crate::workers::{Signal, Workers};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The longest delay for a caller whose writes must not wait, such as a thread that serves many clients.
const MAX_ASKED_DELAY: Duration = Duration::from_millis(10);

/// With at most this many keyspaces, a look at all of them is quicker than finding those that a batch writes
/// to.
const FEW_KEYSPACES: usize = 16;

/// The counters of [`Filled`] may lack 1/`PRECISION` of the active bytes.
const PRECISION: usize = 1024;

/// Does a piece of background work and returns whether there was any. Writers call it if there are no
/// background threads.
pub(crate) type Step<'a> = &'a dyn Fn() -> Result<bool>;

/// Slows or stops writers. See the head of this file.
pub(crate) struct Backpressure {
    store: Arc<StoreContext>,
    pub(super) keyspaces: Arc<Keyspaces>,
    workers: Arc<Workers>,
    limits: WriteLimits,
    filled: Apart<Filled>,
    /// Bytes in sealed memtables that are not flushed yet, with their overheads.
    sealed_bytes: AtomicUsize,
    /// The overheads of the active memtables.
    overhead: AtomicUsize,
    /// The number of active and sealed memtables, without the blank one.
    memtables: AtomicUsize,
    /// One for each cause, and for a debt one for each keyspace. So no write queues behind those of another
    /// keyspace that is overrun.
    schedules: Mutex<FlatMap<(Cause, Option<KeyspaceId>), Schedule>>,
    /// The schedules go by real time from here on, because an environment's clock need not advance during a
    /// sleep.
    opened: Instant,
    /// For each writer that waits for something other than its pace, the reason.
    stopped: Mutex<Vec<&'static str>>,
    /// Background work signals its progress and its failures.
    pub(crate) progress: Signal,
    pub(crate) counters: StallCounters,
}

/// Counters that each commit reads. They change only under the commit lock, and seldom enough to stay in the
/// caches of all cores.
#[derive(Default)]
struct Filled {
    /// Bytes in active memtables.
    active_bytes: AtomicUsize,
    /// Bytes that the memtables have taken since the store was opened.
    taken_bytes: AtomicU64,
}

/// See [`Backpressure::stall`].
pub(crate) struct Stall<'a> {
    backpressure: &'a Backpressure,
    why: &'static str,
    began: Duration,
}

impl Drop for Stall<'_> {
    fn drop(&mut self) {
        let mut stopped = std_lock(&self.backpressure.stopped);
        if let Some(index) = stopped.iter().position(|why| *why == self.why) {
            stopped.swap_remove(index);
        }
        drop(stopped);
        self.backpressure.note_stall(self.why, self.began);
    }
}

/// Statistics about stalls.
#[derive(Debug, Default)]
pub(crate) struct StallCounters {
    pub(crate) stalls: AtomicU64,
    pub(crate) stalled_micros: AtomicU64,
    pub(crate) slowed: AtomicU64,
}

/// Fails if the keyspace is at a hard limit, and a full disk blocks its compactions.
fn check_room(keyspace: &KeyspaceState) -> Result<()> {
    if !matches!(keyspace.backlog.pace(), Pace::Stop { .. }) {
        return Ok(());
    }
    std_lock(&keyspace.backlog.lack_of_room).clone().map_or(Ok(()), Err)
}

fn cost(nanos_per_byte: u64, bytes: usize) -> Duration {
    Duration::from_nanos(nanos_per_byte.saturating_mul(bytes as u64))
}

fn only_deletes(ops: &Ops<'_>) -> bool {
    ops.iter().all(|op| matches!(op.entry(), Some(Entry::Delete | Entry::RangeDelete { .. })))
}

impl Backpressure {
    pub(crate) fn new(
        store: Arc<StoreContext>,
        keyspaces: Arc<Keyspaces>,
        workers: Arc<Workers>,
        limits: WriteLimits,
    ) -> Backpressure {
        Backpressure {
            store,
            keyspaces,
            workers,
            limits,
            filled: Apart::default(),
            sealed_bytes: AtomicUsize::new(0),
            overhead: AtomicUsize::new(0),
            memtables: AtomicUsize::new(0),
            schedules: Mutex::default(),
            opened: Instant::now(),
            stopped: Mutex::default(),
            progress: Signal::default(),
            counters: StallCounters::default(),
        }
    }

    /// Delays or blocks a write, depending on how far flushes and compactions are behind. The caller passes
    /// `keyspace` if it knows that all operations are in that keyspace.
    ///
    /// # Errors
    /// `Busy` if writers are stopped and `no_stall` is set. The error of the background work that the write
    /// waits for, if that work fails. `ReadOnly` or `Closed` if the store stops accepting writes meanwhile.
    #[inline]
    pub(crate) fn wait(
        &self,
        keyspace: Option<&KeyspaceState>,
        ops: &Ops<'_>,
        no_stall: bool,
        step: Step<'_>,
    ) -> Result<()> {
        let busiest = if keyspace.is_none() { self.busiest(ops) } else { None };
        let Some(keyspace) = keyspace.or(busiest.as_deref()) else { return Ok(()) };
        match self.pace_of(keyspace) {
            Pace::Free => Ok(()),
            _ if self.is_way_out(keyspace, ops) => Ok(()),
            Pace::Slow { .. } if no_stall => Ok(()),
            Pace::Slow { nanos_per_byte, why } => {
                // The rates of background work count the bytes of memtables.
                let bytes = ops.byte_len() + ops.count() as usize * ENTRY_BYTES;
                self.delay(Some(keyspace), cost(nanos_per_byte, bytes), Duration::MAX, why, step)
            }
            Pace::Stop { why } if no_stall => {
                self.call_for_help(Some(keyspace));
                Err(Error::Busy { what: why.words() })
            }
            Pace::Stop { why } => match self.wait_for_room(keyspace, why.words(), step) {
                Err(error) if error.is_out_of_space() && only_deletes(ops) => Ok(()),
                waited => waited,
            },
        }
    }

    /// On a full disk, background work may need a delete to go on. So deletes do not wait for it. The disk
    /// bounds their size.
    #[cold]
    fn is_way_out(&self, keyspace: &KeyspaceState, ops: &Ops<'_>) -> bool {
        let lacks_space = || self.store.disk.check().is_err_and(|error| error.is_out_of_space());
        only_deletes(ops) && (lacks_space() || check_room(keyspace).is_err())
    }

    /// If writers are slowed, waits for the delay that a write of `bytes` bytes would get. Returns at once if
    /// writers are stopped.
    pub(crate) fn wait_if_slowed(&self, bytes: usize, step: Step<'_>) -> Result<()> {
        match self.pace(None) {
            Pace::Slow { nanos_per_byte, why } => {
                self.delay(None, cost(nanos_per_byte, bytes), MAX_ASKED_DELAY, why, step)
            }
            Pace::Free | Pace::Stop { .. } => Ok(()),
        }
    }

    /// Whether writers are slowed or stopped now.
    pub(crate) fn is_stalling(&self) -> bool {
        !matches!(self.pace(None), Pace::Free) || self.why_stopped().is_some()
    }

    /// The bytes a second to which writers are slowed now, if they are.
    pub(crate) fn slowed_rate(&self) -> Option<u64> {
        match self.pace(None) {
            Pace::Slow { nanos_per_byte, .. } => {
                Duration::from_secs(1).as_nanos().checked_div(nanos_per_byte.into()).map(|rate| rate as u64)
            }
            Pace::Free | Pace::Stop { .. } => None,
        }
    }

    /// Why writers of a keyspace are slowed or stopped now, if they are.
    pub(crate) fn stall_of(&self, keyspace: &KeyspaceState) -> Option<&'static str> {
        match self.pace_of(keyspace) {
            Pace::Free => self.why_stopped(),
            Pace::Slow { why, .. } | Pace::Stop { why } => Some(why.words()),
        }
    }

    fn why_stopped(&self) -> Option<&'static str> {
        // A forked child may have inherited the lock while it was held.
        if self.store.health.origin.is_inherited() { None } else { std_lock(&self.stopped).last().copied() }
    }

    /// Counts the calling writer as stopped, until the result is dropped. That calls the listeners, so no
    /// lock may be held then.
    pub(crate) fn stall(&self, why: &'static str) -> Stall<'_> {
        self.counters.stalls.fetch_add(1, Ordering::Relaxed);
        std_lock(&self.stopped).push(why);
        Stall { backpressure: self, why, began: self.store.env.monotonic() }
    }

    /// Returns the keyspace in `ops` that slows writers most. `None` means that none does.
    fn busiest(&self, ops: &Ops<'_>) -> Option<Arc<KeyspaceState>> {
        let keyspaces = self.keyspaces.read();
        if let Ops::Single(op) = ops {
            return keyspaces.by_id.get(&op.keyspace).cloned();
        }
        if keyspaces.iter().len() <= FEW_KEYSPACES
            && keyspaces.iter().all(|one| self.pace_of(one) == Pace::Free)
        {
            return None;
        }
        let named: BTreeSet<KeyspaceId> = ops.iter().map(|op| op.keyspace).collect();
        let named = named.into_iter().filter_map(|id| keyspaces.by_id.get(&id));
        named.max_by_key(|keyspace| self.pace_of(keyspace)).cloned()
    }

    #[inline(always)]
    fn pace(&self, keyspace: Option<&KeyspaceState>) -> Pace {
        keyspace.map_or_else(|| self.slowest_pace(), |keyspace| self.pace_of(keyspace))
    }

    fn slowest_pace(&self) -> Pace {
        let keyspaces = self.keyspaces.read();
        keyspaces.iter().map(|keyspace| self.pace_of(keyspace)).max().unwrap_or(Pace::Free)
    }

    #[inline]
    fn pace_of(&self, keyspace: &KeyspaceState) -> Pace {
        let memtables = Memtables {
            sealed_bytes: self.sealed_bytes() as u64,
            sealed_limit: self.limits.sealed_bytes as u64,
            active_bytes: self.active_bytes() as u64,
            active_limit: self.limits.memtable_bytes as u64,
        };
        keyspace.backlog.pace().max(memtables.pace(keyspace.backlog.flush_rate()))
    }

    /// Waits for the turn of a write, or until background work has caught up or failed.
    #[cold]
    fn delay(
        &self,
        keyspace: Option<&KeyspaceState>,
        cost: Duration,
        patience: Duration,
        why: Cause,
        step: Step<'_>,
    ) -> Result<()> {
        // A store without threads does the same however fast it runs.
        let now = if self.workers.stepped { Duration::ZERO } else { self.opened.elapsed() };
        let queue = (why, keyspace.filter(|_| Cause::DEBTS.contains(&why)).map(|keyspace| keyspace.id));
        let Some(wait) = std_lock(&self.schedules).entry(queue).or_default().book(cost, patience, now) else {
            return Ok(());
        };
        self.counters.slowed.fetch_add(1, Ordering::Relaxed);
        if self.workers.stepped {
            self.call_for_help(keyspace);
            std_lock(&self.schedules).clear();
            return step().map(|_| ());
        }
        let began = self.store.env.monotonic();
        self.call_for_help(keyspace);
        while let Some(left) = (now + wait).checked_sub(self.opened.elapsed()) {
            let seen = self.progress.count();
            if self.pace(keyspace) == Pace::Free || self.store.health.check_writable().is_err() {
                break;
            }
            self.progress.wait(seen, Some(left));
        }
        if self.pace(keyspace) == Pace::Free {
            std_lock(&self.schedules).remove(&queue);
        }
        self.note_stall(why.words(), began);
        Ok(())
    }

    fn call_for_help(&self, keyspace: Option<&KeyspaceState>) {
        keyspace.inspect(|keyspace| self.keyspaces.agenda.hurry(keyspace.id));
        self.workers.wake();
    }

    #[cold]
    fn wait_for_room(&self, keyspace: &KeyspaceState, why: &'static str, step: Step<'_>) -> Result<()> {
        let began = self.store.env.monotonic();
        self.counters.stalls.fetch_add(1, Ordering::Relaxed);
        std_lock(&keyspace.backlog.lack_of_room).take();
        loop {
            let seen = self.progress.count();
            self.store.health.check_writable()?;
            if !matches!(self.pace_of(keyspace), Pace::Stop { .. }) {
                break;
            }
            // If a flush is about to be tried, its outcome decides, and not an old error.
            if self.sealed_bytes() == 0 || !self.store.disk.is_retry_due() {
                self.store.disk.check()?;
            }
            check_room(keyspace)?;
            self.call_for_help(Some(keyspace));
            if !self.workers.stepped {
                self.progress.wait(seen, None);
            } else if !step()? {
                check_room(keyspace)?;
                break;
            }
        }
        self.note_stall(why, began);
        Ok(())
    }

    fn note_stall(&self, reason: &'static str, began: Duration) {
        let waited = self.store.env.monotonic().saturating_sub(began);
        self.counters.stalled_micros.fetch_add(waited.as_micros() as u64, Ordering::Relaxed);
        self.store.events.emit(&Event::Stalled { reason, waited });
    }

    pub(crate) fn sealed_bytes(&self) -> usize {
        self.sealed_bytes.load(Ordering::Relaxed)
    }

    /// Bytes in the active memtables.
    pub(crate) fn active_bytes(&self) -> usize {
        self.filled.0.active_bytes.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn taken_bytes(&self) -> u64 {
        self.filled.0.taken_bytes.load(Ordering::Relaxed)
    }

    /// Takes note that a commit has let the active memtables grow to so many bytes.
    #[inline]
    pub(super) fn note_growth(&self, bytes: usize) {
        if bytes - self.active_bytes() >= bytes / PRECISION {
            self.set_active_bytes(bytes);
        }
    }

    pub(super) fn set_active_bytes(&self, bytes: usize) {
        let taken = self.taken_bytes() + bytes.saturating_sub(self.active_bytes()) as u64;
        self.filled.0.taken_bytes.store(taken, Ordering::Relaxed);
        self.filled.0.active_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Takes note that a memtable has come or gone. The caller holds the commit lock.
    pub(super) fn note_memtables(&self, unflushed: &Unflushed) {
        let before = self.overhead.swap(unflushed.overhead, Ordering::Relaxed);
        if self.memtables.swap(unflushed.len(), Ordering::Relaxed) < unflushed.len() {
            // Its flush will take a block on the disk, however little it holds.
            let taken = self.taken_bytes() + unflushed.overhead.saturating_sub(before) as u64;
            self.filled.0.taken_bytes.store(taken, Ordering::Relaxed);
        }
    }

    /// The overheads of the active memtables, in bytes.
    pub(crate) fn overhead(&self) -> usize {
        self.overhead.load(Ordering::Relaxed)
    }

    /// The number of active and sealed memtables, without the blank one.
    pub(crate) fn memtables(&self) -> usize {
        self.memtables.load(Ordering::Relaxed)
    }

    pub(super) fn add_sealed_bytes(&self, bytes: usize) {
        self.sealed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn remove_sealed_bytes(&self, bytes: usize) {
        self.sealed_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    #[test]
    fn a_writer_that_a_pause_holds_up_counts_as_stalled() {
        let dir = tempfile::tempdir().unwrap();
        let db = crate::Db::open(dir.path()).unwrap();
        std::thread::scope(|scope| {
            let _pause = db.core().committer.pause();
            scope.spawn(|| db.put("key", "value").unwrap());
            while !db.is_stalled() {
                std::thread::yield_now();
            }
        });
        assert_eq!((db.is_stalled(), db.stats().stalls), (false, 1));
    }
}
