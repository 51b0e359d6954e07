//! [`Disk`]: all that a store knows about its disk space, under one lock.
//!
//! The lock is held across calls that ask for the free space or resize the reserve, so that both are of one
//! moment. No other lock of the store is taken under it. A write within its allowance does not take it.

use super::reserve::{Lengths, Reserve};
use super::reserve_file::{MIN_FLOOR, MIN_PIECE};
use super::rule::{Facts, MAX_ALLOWED, Space, Usage};
use super::shared_floors::SharedFloors;
use super::shortage::{Retry, Shortage};
use super::tables::TableNeeds;
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::sync::std_lock;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// What others have freed on a full disk shows after this time.
const UPDATE_EVERY: Duration = Duration::from_secs(1);

/// With this much spare space, new tables do not end the allowance. So writers do not come for the lock just
/// when background work resizes the reserve.
const PLENTY: u64 = 1 << 30;

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct Disk {
    env: Arc<dyn Env>,
    pub(super) dir: PathBuf,
    state: Mutex<State>,
    /// Signalled when a [`Turn`] ends.
    turn_ended: Condvar,
    /// Writers need not look at the disk until the memtables have taken this many bytes.
    allowed: AtomicU64,
    /// The long writes that are accepted, and not in a memtable yet.
    for_writes: AtomicU64,
    /// What the running compactions may write. It grows only under the lock.
    for_compactions: AtomicU64,
    /// Whether there is a shortage.
    is_full: AtomicBool,
}

#[derive(Debug)]
struct State {
    reserve: Reserve,
    /// The length that it should have.
    wanted: u64,
    /// The spare space at the last look, less the tables that were added since.
    spare: u64,
    tables: TableNeeds,
    report: Report,
    shortage: Option<Shortage>,
    attempts: Attempts,
    /// For each kind of [`Work`], whether a thread has its turn.
    turns: [bool; 2],
}

/// How far the system's report of the free space can be trusted.
#[derive(Debug, Default)]
struct Report {
    /// Whether the disk has just refused space that it reports as free, as under a quota.
    is_overstated: bool,
    /// How often the store has freed space, and how many of these times the report is known to count.
    frees: u64,
    counted_frees: u64,
    /// When it was last made exact, and how many bytes the memtables had taken by then.
    updated_at: Duration,
    taken: u64,
}

/// A write that has no room.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Need {
    /// At least 1.
    pub(crate) bytes: u64,
    pub(crate) deletes: bool,
}

/// The attempts to free space.
#[derive(Debug, Default)]
struct Attempts {
    /// The write for which background work should make one.
    wanted: Option<Need>,
    /// The size of the write for which the last one failed, or 0.
    refused: u64,
    /// The last sequence number that the last one has seen, and whether it was for a delete.
    seen: Option<(u64, bool)>,
}

/// Work that only one thread does at a time.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    /// An attempt to free space. Its turn is taken before any claim.
    Freeing,
    /// A compaction that may need the reserve, which has room for only one. Its turn is taken after its
    /// claim.
    Borrowing,
}

/// The right to do some [`Work`], until it is dropped.
pub(crate) struct Turn<'a>(&'a Disk, Work);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.lock().turns[self.1 as usize] = false;
        self.0.turn_ended.notify_all();
    }
}

/// Counts bytes as taken until it is dropped.
pub(crate) struct Booking<'a> {
    total: &'a AtomicU64,
    bytes: u64,
}

impl Drop for Booking<'_> {
    fn drop(&mut self) {
        let before = self.total.fetch_sub(self.bytes, Relaxed);
        debug_assert!(before >= self.bytes, "more is given back than was booked");
    }
}

/// The reserve and its loans.
impl Disk {
    /// It holds nothing until it is [opened](Disk::open).
    pub(crate) fn new(env: Arc<dyn Env>, dir: &Path) -> Arc<Disk> {
        let state = State {
            reserve: Reserve::new(&env, dir),
            wanted: 0,
            spare: 0,
            tables: TableNeeds::default(),
            // The last opening may have freed some.
            report: Report { frees: 1, ..Report::default() },
            shortage: None,
            attempts: Attempts::default(),
            turns: [false; 2],
        };
        Arc::new(Disk {
            env,
            dir: dir.to_owned(),
            state: Mutex::new(state),
            turn_ended: Condvar::new(),
            allowed: AtomicU64::new(0),
            for_writes: AtomicU64::new(0),
            for_compactions: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        std_lock(&self.state)
    }

    /// Takes over the reserve that the last opening has left, and shares its floor if there are `floors`. The
    /// caller must have locked the directory.
    pub(crate) fn open(&self, floors: Option<&SharedFloors>) {
        let is_known = self.free().is_some();
        if is_known && let Some(floors) = floors {
            floors.join(&*self.env, &self.dir);
        }
        self.lock().reserve.open(is_known);
    }

    /// Leaves the reserve to the next opening.
    pub(crate) fn close(&self) {
        self.lock().reserve.close();
    }

    /// Whether the reserve has any space, or the environment tells nothing about its space.
    pub(crate) fn has_floor(&self) -> bool {
        self.held() > 0 || self.free().is_none()
    }

    /// Gives the reserve at least the floor of an empty store.
    pub(crate) fn hold_floor(&self) {
        let mut state = self.lock();
        if let Some(free) = self.free() {
            state.reserve.hold_floor(free);
        }
    }

    /// Gives all of the reserve back.
    pub(crate) fn hold_nothing(&self) {
        self.lock().reserve.give_up();
    }

    /// Lets flushes take half of the least floor, until the next change of the tables.
    pub(crate) fn lower_floor(&self) {
        self.lock().reserve.set_floor(MIN_FLOOR / 2);
    }

    pub(crate) fn note_tables(&self, tables: TableNeeds) {
        let mut state = self.lock();
        let added = tables.bytes.saturating_sub(state.tables.bytes);
        state.spare = state.spare.saturating_sub(added);
        state.tables = tables;
        state.reserve.set_floor(tables.floor);
        if state.spare < PLENTY {
            self.allowed.store(0, Relaxed);
        }
    }

    /// The size of all tables.
    pub(crate) fn table_bytes(&self) -> u64 {
        self.lock().tables.bytes
    }

    /// Takes note that a file of the store has given its space back.
    pub(crate) fn note_removal(&self) {
        let mut state = self.lock();
        state.report.frees += 1;
        state.reserve.note_removal();
    }

    pub(super) fn free(&self) -> Option<u64> {
        self.env.free_space(&self.dir)
    }

    pub(super) fn held(&self) -> u64 {
        self.lock().reserve.held()
    }

    pub(super) fn floor(&self) -> u64 {
        self.lock().reserve.floor
    }

    /// See [`Reserve::lend`]. A loan ends the allowance.
    pub(super) fn lend(&self, bytes: u64, kept: u64) -> u64 {
        let mut state = self.lock();
        self.allowed.store(0, Relaxed);
        let lent = state.reserve.lend(bytes, kept);
        state.report.frees += u64::from(lent > 0);
        lent
    }

    pub(super) fn lengths(&self) -> Lengths {
        self.lock().reserve.lengths()
    }

    /// Takes free space for what it has lent since it had the lengths `before`, before another program does.
    /// The default is the length that it should have.
    pub(super) fn take_back_loans(&self, before: Option<Lengths>) {
        let mut state = self.lock();
        let before = before.unwrap_or_else(|| state.reserve.divide(state.wanted));
        state.reserve.grow_back(before, || self.free().unwrap_or(0));
    }
}

/// Looks at the disk.
impl Disk {
    /// Changes nothing. `None` if the environment does not know its free space.
    pub(crate) fn measure(&self, usage: Usage) -> Option<Space> {
        let state = self.lock();
        self.measure_in(&state, usage, state.report.is_overstated)
    }

    fn measure_in(&self, state: &State, usage: Usage, is_overstated: bool) -> Option<Space> {
        let reported = self.free()?;
        Some(Space::of(Facts {
            free: if is_overstated { 0 } else { reported },
            held: state.reserve.held(),
            floor: state.reserve.floor,
            booked: self.for_compactions.load(Relaxed),
            is_full: state.shortage.is_some(),
            tables: state.tables,
            usage,
        }))
    }

    /// Gives the reserve the size that it needs before a write of `bytes` bytes, and measures the disk. A
    /// caller that may wait for a late report to be brought up to date passes `log_bytes`.
    ///
    /// Shortening a file may wait for the device. So a write leaves that to others, unless space is scarce.
    pub(crate) fn replenish(&self, usage: Usage, bytes: u64, log_bytes: Option<u64>) -> Option<Space> {
        let mut state = self.lock();
        let mut space = self.measure_in(&state, usage, false)?;
        if log_bytes.is_some_and(|log_bytes| state.report.may_mislead(&space, bytes, log_bytes)) {
            state = self.update_report(state, usage.taken);
            space = self.measure_in(&state, usage, false)?;
        }
        let wanted = space.reserve_for(bytes.max(self.for_writes.load(Relaxed)));
        (state.wanted, state.spare) = (wanted, space.spare);
        state.report.is_overstated = false;
        if space.held < wanted {
            // The log keeps the rest of its last loan. Otherwise each of its blocks would need a new one.
            let free = if bytes > 0 { space.free.saturating_sub(MIN_PIECE) } else { space.free };
            state.report.is_overstated = !state.reserve.grow(wanted, free);
        } else if bytes == 0 || space.free < space.held {
            // The reserve may no longer cover the allowance.
            self.allowed.fetch_min(usage.taken + space.allowance(), Relaxed);
            state.report.frees += u64::from(state.reserve.shrink(wanted) > 0);
        }
        if state.report.is_overstated || space.free.saturating_add(space.held) < wanted {
            self.measure_in(&state, usage, state.report.is_overstated)
        } else {
            Some(space)
        }
    }

    /// That may take a sync, so the lock is released meanwhile.
    fn update_report<'a>(&'a self, state: MutexGuard<'a, State>, taken: u64) -> MutexGuard<'a, State> {
        let frees = state.report.frees;
        drop(state);
        self.env.update_free_space(&self.dir);
        let mut state = self.lock();
        let report = &mut state.report;
        report.counted_frees = report.counted_frees.max(frees);
        report.taken = report.taken.max(taken);
        report.updated_at = self.env.monotonic();
        state
    }

    /// Makes the report count what others have freed, unless that was just done.
    pub(crate) fn look_for_freed(&self, taken: u64) {
        let state = self.lock();
        if self.env.monotonic() >= state.report.updated_at + UPDATE_EVERY {
            drop(self.update_report(state, taken));
        }
    }
}

impl Report {
    /// Whether a late report could change a decision. It may count the unsynced log as free, and removed
    /// files as taken.
    fn may_mislead(&self, space: &Space, bytes: u64, log_bytes: u64) -> bool {
        let is_much = |bytes: u64| bytes > (space.spare / 2).max(space.margin / 4);
        (is_much(space.usage.taken.saturating_sub(self.taken)) && is_much(log_bytes))
            || (!space.is_enough_for(bytes) && self.frees > self.counted_frees)
    }
}

/// What writes and compactions may take.
impl Disk {
    /// Whether the allowance lasts until the memtables have `taken` so many bytes.
    #[inline]
    pub(crate) fn allows(&self, taken: u64) -> bool {
        taken < self.allowed.load(Relaxed)
    }

    /// Whether half of the largest allowance is gone by then.
    pub(crate) fn allows_little(&self, taken: u64) -> bool {
        !self.allows(taken + MAX_ALLOWED / 2)
    }

    /// Begins an allowance, after a look that has admitted a write without freeing.
    pub(crate) fn allow(&self, usage: Usage, space: Option<&Space>) {
        self.allowed.store(usage.taken + space.map_or(MAX_ALLOWED, Space::allowance), Relaxed);
    }

    /// Books the `bytes` of a long write, once `has_room` for them and for those of all other such writes.
    pub(crate) fn book_write(&self, bytes: u64, has_room: impl Fn(u64) -> Result<()>) -> Result<Booking<'_>> {
        let total = &self.for_writes;
        loop {
            let others = total.load(Relaxed);
            has_room(others + bytes)?;
            if total.try_update(Relaxed, Relaxed, |now| (now <= others).then_some(now + bytes)).is_ok() {
                return Ok(Booking { total, bytes });
            }
        }
    }

    /// Keeps writers and other compactions from the bytes that a compaction may write. `choose` gets the
    /// space, if `usage` is given and the space is known. It returns those bytes, or `None` to book nothing.
    pub(crate) fn book_compaction(
        &self,
        usage: Option<Usage>,
        choose: impl FnOnce(Option<Space>) -> Option<u64>,
    ) -> Option<Booking<'_>> {
        let state = self.lock();
        let space = usage.and_then(|usage| self.measure_in(&state, usage, state.report.is_overstated));
        let bytes = choose(space)?;
        self.for_compactions.fetch_add(bytes, Relaxed);
        if space.is_some_and(|space| !space.is_enough_for(bytes)) {
            self.allowed.store(0, Relaxed);
        }
        Some(Booking { total: &self.for_compactions, bytes })
    }

    /// Waits for the turn.
    pub(crate) fn take_turn(&self, work: Work) -> Turn<'_> {
        let waited = self.turn_ended.wait_while(self.lock(), |state| state.turns[work as usize]);
        waited.unwrap_or_else(PoisonError::into_inner).turns[work as usize] = true;
        Turn(self, work)
    }

    /// `None` if another thread has the turn.
    pub(crate) fn try_turn(&self, work: Work) -> Option<Turn<'_>> {
        let was_taken = std::mem::replace(&mut self.lock().turns[work as usize], true);
        (!was_taken).then(|| Turn(self, work))
    }

    pub(crate) fn is_at(&self, work: Work) -> bool {
        self.lock().turns[work as usize]
    }
}

/// The attempts to free space.
impl Disk {
    /// Asks for an attempt. Returns whether none was asked for yet.
    pub(crate) fn ask(&self, need: Need) -> bool {
        let wanted = &mut self.lock().attempts.wanted;
        let before = wanted.unwrap_or_default();
        let both = Need { bytes: before.bytes.max(need.bytes), deletes: before.deletes || need.deletes };
        wanted.replace(both).is_none()
    }

    /// Takes what was asked for, unless an attempt is running.
    pub(crate) fn take_asked(&self) -> Option<Need> {
        let mut state = self.lock();
        if state.turns[Work::Freeing as usize] { None } else { state.attempts.wanted.take() }
    }

    /// Takes note of an attempt that has seen the writes up to `seqno`.
    pub(crate) fn note_attempt(&self, need: Need, seqno: u64, is_enough: bool) {
        let attempts = &mut self.lock().attempts;
        attempts.refused = if is_enough { 0 } else { need.bytes };
        attempts.seen = attempts.seen.max(Some((seqno, need.deletes)));
    }

    /// The size of the write for which the last attempt has failed, or 0.
    pub(crate) fn refused(&self) -> u64 {
        self.lock().attempts.refused
    }

    /// Whether an attempt has seen the writes up to `seqno`, and tried as hard as `need` deserves.
    pub(crate) fn has_tried(&self, need: Need, seqno: u64) -> bool {
        self.lock().attempts.seen >= Some((seqno, need.deletes))
    }
}

/// The disk is *full* from when nothing is left to free, or a table does not fit, until there is room again.
/// Meanwhile no writer waits for background work, and pickers choose what saves space.
impl Disk {
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Acquire)
    }

    /// Takes note that nothing is left to free.
    pub(crate) fn note_full(&self, error: &Error) {
        let shortage = &mut self.lock().shortage;
        shortage.get_or_insert_with(|| Shortage { error: error.clone(), retry: None });
        self.is_full.store(true, Release);
    }

    /// Begins a pause of flushes and compactions, because one has met a shortage. Returns whether the disk
    /// had room until now.
    pub(crate) fn note_misfit(&self, error: &Error) -> bool {
        let now = self.env.monotonic();
        let retry =
            if error.is_out_of_space() { Retry::after_pause(now, self.free()) } else { Retry::soon(now) };
        let shortage = &mut self.lock().shortage;
        *shortage = Some(Shortage { error: error.clone(), retry: Some(retry) });
        !self.is_full.swap(true, Release)
    }

    /// Takes note that a table did fit.
    pub(crate) fn note_fit(&self) {
        if let Some(shortage) = &mut self.lock().shortage {
            shortage.retry = None;
        }
    }

    /// Takes note that the disk reports enough room. Returns whether that has ended a shortage.
    pub(crate) fn note_room(&self) -> bool {
        let shortage = &mut self.lock().shortage;
        let has_ended = shortage.take_if(|shortage| shortage.retry.is_none()).is_some();
        self.is_full.store(shortage.is_some(), Release);
        has_ended
    }

    /// Ends a pause if the disk has more space now.
    pub(crate) fn look_for_space(&self) {
        if self.is_full()
            && let Some(free) = self.free()
            && let Some(Shortage { retry: Some(retry), .. }) = &mut self.lock().shortage
        {
            retry.note_free_space(free);
        }
    }

    fn retry_at(&self) -> Option<Duration> {
        if self.is_full() { Some(self.lock().shortage.as_ref()?.retry?.at) } else { None }
    }

    /// Whether flushes and compactions must pause.
    pub(crate) fn is_paused(&self) -> bool {
        self.retry_at().is_some_and(|at| self.env.monotonic() < at)
    }

    /// Whether a pause is over, and no table has been tried since. The shortage may then be long past.
    pub(crate) fn is_retry_due(&self) -> bool {
        self.retry_at().is_some_and(|at| self.env.monotonic() >= at)
    }

    /// A writer calls this before it waits for flushes or compactions.
    ///
    /// # Errors
    /// Why the disk is full.
    pub(crate) fn check(&self) -> Result<()> {
        if !self.is_full() {
            return Ok(());
        }
        self.lock().shortage.as_ref().map_or(Ok(()), |shortage| Err(shortage.error.clone()))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::fs::simulated::SimEnv;
    use std::io::ErrorKind::StorageFull;

    #[test]
    fn after_a_failure_only_a_table_that_fits_ends_the_shortage() {
        const MIB: u64 = 1 << 20;
        let (env, error) = (SimEnv::new(), Error::io(Path::new("table"), "write", StorageFull.into()));
        let disk = Disk::new(Arc::new(env.clone()), Path::new("/"));
        let is_paused_with = |free| {
            env.set_capacity(Some(free));
            disk.look_for_space();
            disk.is_paused()
        };
        assert!(!is_paused_with(MIB) && disk.check().is_ok());
        assert!(disk.note_misfit(&error) && disk.check().is_err());
        disk.note_full(&error);
        assert!(is_paused_with(2 * MIB) && !is_paused_with(3 * MIB));
        assert!(!disk.note_room() && disk.is_full() && disk.is_retry_due());
        assert!(disk.check().is_err());
        assert!(!disk.note_misfit(&error), "known already");
        env.advance(Duration::from_secs(14));
        assert!(disk.is_paused());
        env.advance(Duration::from_secs(1));
        assert!(!disk.is_paused());
        disk.note_fit();
        assert!(disk.note_room() && !disk.is_full() && disk.check().is_ok());
    }
}
