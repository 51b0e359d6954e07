//! [`Reserve`]: the disk space that a store holds, because freeing space needs some.
//!
//! **The invariant:** even if others fill the disk, a store has the space to open, to flush what it has
//! accepted, and to take a range delete or a drop. Unless it is small and the disk was roomy, it also has the
//! space for one compaction.
//!
//! ```text
//!   ├── floor ──┼── to flush the memtables ──┼── for one compaction ──┼─────────── spare ───────────┤
//!   ├───────────────────────── allocated, in the reserve's file ─────────────┤├──────── free ───────┤
//! ```
//!
//! Four rules keep it:
//!
//! 1. The space is [allocated](ReserveFile). So other stores and programs cannot take it, and no late report
//!    can feign it.
//! 2. A write is accepted only if it fits into the *spare* part. `background/admission.rs` has the exceptions
//!    for deletes.
//! 3. Flushes and compactions [borrow](crate::fs::LendingEnv) from the file, down to the floor. They pay back
//!    when their inputs are removed. So a compaction whose inputs somebody keeps must fit into the spare part
//!    too.
//! 4. The floor is lent only to an opening, to the MANIFEST and to writes of a few blocks.
//!
//! Asking the system for each write would be slow, so writers get an *allowance* between two looks. The file
//! covers it too.

use crate::compaction::dead_space::DELETE_BYTES;
use crate::error::Result;
use crate::fs::{MIN_FLOOR, MIN_PIECE, ReserveFile};
use crate::lock_order::{Ranked, rank};
use crate::manifest::{SortedRun, Version};
use crate::sync::std_lock;
use crate::write::committer::Committer;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A new table takes at most 1/`TABLE_SHARE` of the space that the store can have, so that the reserve stays
/// a small part of it.
const TABLE_SHARE: u64 = 32;
const MIN_TABLE_BYTES: u64 = 256 << 10;
/// The margin is 1/`MARGIN_SHARE` of that space, within these bounds.
const MARGIN_SHARE: u64 = 64;
const MIN_MARGIN: u64 = 64 << 10;
const MAX_MARGIN: u64 = 32 << 20;
/// With this many spare margins, the disk has enough room.
const ENOUGH: u64 = 4;
/// The allowance is a quarter of the memtables, within these bounds.
const MIN_ALLOWED: u64 = 32 << 10;
const MAX_ALLOWED: u64 = 8 << 20;
/// One huge table must not keep the store from using the disk. A compaction gets at most a quarter of it, or
/// this many bytes.
const HUGE: u64 = 64 << 20;
/// A disk is *roomy* if it has `ROOMY` times the room for a compaction, and a store is *small* below `SMALL`
/// times that room. If both hold, only 1/`TABLE_SHARE` of the store's size is allocated for it.
const ROOMY: u64 = 64;
const SMALL: u64 = 16;
/// What the MANIFEST needs for a table, beside its keys.
const RECORD_BYTES: u64 = 128;
/// The usual unit of space.
const BLOCK: u64 = 4 << 10;
/// A compaction in slices splits each of up to `MAX_RUNS` runs, and some of the halves again. Each piece
/// wastes about a block.
const MAX_RUNS: u64 = 64;
const MORE_PIECES: u64 = 24;
/// What others have freed on a full disk shows after this time.
const UPDATE_EVERY: Duration = Duration::from_secs(1);

/// What a store knows about its need of disk space.
#[derive(Debug)]
pub(crate) struct Reserve {
    pub(crate) file: Arc<ReserveFile>,
    /// The size of all tables.
    table_bytes: AtomicU64,
    /// The least that a compaction needs: room for the largest table and the largest value table.
    compaction_bytes: AtomicU64,
    /// What the running compactions may write.
    promised: AtomicU64,
    /// The size of the deletes in tables.
    pub(crate) delete_bytes: AtomicU64,
    /// The long writes that are accepted, and not in a memtable yet.
    booked: AtomicU64,
    /// Whether the disk has just refused space that it reports as free, as under a quota.
    is_overstated: AtomicBool,
    /// When the disk's report was last made exact, and how many bytes the memtables had taken by then.
    updated: Mutex<(Duration, u64)>,
    pub(crate) attempts: Attempts,
    /// Held by a compaction that may need the reserve, which has room for only one. Locked after its claim.
    pub(crate) in_use: Ranked<(), { rank::IN_USE }>,
    /// Held by a compaction from its look at the disk to its promise, so that no two count on the same bytes.
    /// Locked after `in_use`.
    pub(crate) promising: Ranked<(), { rank::PROMISING }>,
}

/// The attempts to free space.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// Held during one. Locked before any claim.
    pub(crate) running: Mutex<()>,
    /// The size of a write for which background work should make one, or 0.
    pub(crate) wanted: AtomicU64,
    /// Whether that write deletes.
    pub(crate) is_for_delete: AtomicBool,
    /// The size of the write for which the last one failed, or 0.
    pub(crate) refused: AtomicU64,
    /// The bytes that the memtables had taken at the last one, and whether it was for a delete.
    pub(crate) seen: Mutex<Option<(u64, bool)>>,
}

/// The disk at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Space {
    pub(crate) free: u64,
    /// The size of the reserve's file.
    pub(crate) held: u64,
    /// What both have above the floor.
    pub(crate) usable: u64,
    /// Those of the usable bytes that neither flushes nor running compactions will take.
    pub(crate) unpromised: u64,
    /// What the running compactions may write, including what they have written so far.
    pub(crate) promised: u64,
    /// The room for one compaction.
    pub(crate) for_compaction: u64,
    /// The room to flush the memtables.
    for_flush: u64,
    /// What writes may take.
    pub(crate) spare: u64,
    /// The unit in which `spare` is judged.
    pub(crate) margin: u64,
    /// The size at which a new table must end.
    pub(crate) table_bytes: u64,
    /// The size of the memtables.
    pub(crate) unflushed: u64,
}

impl Space {
    /// Whether so many margins would be spare after a write of `bytes` bytes, which is on the disk twice for
    /// a while.
    pub(crate) fn leaves(&self, margins: u64, bytes: u64) -> bool {
        self.spare > margins * self.margin + 2 * bytes
    }

    /// Whether nothing would have to be freed after such a write.
    pub(crate) fn is_enough_for(&self, bytes: u64) -> bool {
        self.leaves(ENOUGH, bytes)
    }

    fn allowance(&self) -> u64 {
        (self.unflushed / 4).clamp(MIN_ALLOWED, MAX_ALLOWED)
    }
}

/// Counts bytes as taken until it is dropped.
pub(crate) struct Promise<'a> {
    total: &'a AtomicU64,
    bytes: u64,
}

impl Reserve {
    pub(super) fn new(file: Arc<ReserveFile>) -> Reserve {
        Reserve {
            file,
            table_bytes: AtomicU64::new(0),
            compaction_bytes: AtomicU64::new(0),
            promised: AtomicU64::new(0),
            delete_bytes: AtomicU64::new(0),
            booked: AtomicU64::new(0),
            is_overstated: AtomicBool::new(false),
            updated: Mutex::default(),
            attempts: Attempts::default(),
            in_use: Ranked::default(),
            promising: Ranked::default(),
        }
    }

    /// Takes the sizes of all tables of the store.
    pub(super) fn note_tables(&self, versions: &[Arc<Version>]) {
        let runs = || versions.iter().flat_map(|version| version.runs());
        let value_tables = || versions.iter().flat_map(|version| version.value_tables());
        let largest = runs().map(|run| run.tables.extremes().max_size).max().unwrap_or(0);
        let largest_values = value_tables().map(|table| table.size).max().unwrap_or(0);
        self.table_bytes.store(versions.iter().map(|version| version.bytes()).sum(), Relaxed);
        let max_runs = versions.iter().map(|version| version.runs().count() as u64).max().unwrap_or(0);
        let for_pieces = if largest == 0 { 0 } else { (max_runs.min(MAX_RUNS) + MORE_PIECES) * BLOCK };
        self.compaction_bytes.store(largest + largest_values + for_pieces, Relaxed);
        let key_bytes = |run: &SortedRun| run.tables.first().map_or(0, |table| table.largest.len() as u64);
        let deletes = |run: &SortedRun| {
            let totals = run.tables.totals();
            (totals.deletes + 2 * totals.range_tombstones) * (key_bytes(run) + DELETE_BYTES)
        };
        self.delete_bytes.store(runs().map(deletes).sum(), Relaxed);
        let records = |run: &SortedRun| run.tables.len() as u64 * (RECORD_BYTES + 2 * key_bytes(run));
        let manifest = runs().map(records).sum::<u64>() + value_tables().count() as u64 * RECORD_BYTES;
        let with_mirror = 2 * (manifest + versions.len() as u64 * RECORD_BYTES);
        self.file.set_floor(MIN_FLOOR + 2 * with_mirror);

        self.file.allowed.store(0, Relaxed);
    }

    pub(crate) fn table_bytes(&self) -> u64 {
        self.table_bytes.load(Relaxed)
    }

    /// Asks the disk, and changes nothing. `None` if the environment does not know its free space.
    pub(super) fn measure(&self, committer: &Committer) -> Option<Space> {
        self.measure_with(committer, self.is_overstated.load(Relaxed))
    }

    fn measure_with(&self, committer: &Committer, is_overstated: bool) -> Option<Space> {
        let (reported, held) = self.file.free_and_held()?;
        let free = if is_overstated { 0 } else { reported };
        let whole = free.saturating_add(held + self.table_bytes());
        let usable = free.saturating_add(held).saturating_sub(self.file.floor());
        let unflushed = (committer.active_bytes() + committer.backpressure.sealed_bytes()) as u64;
        // Each keyspace may get a table and a value table, and each of those wastes a part of a block.
        let tables = 2 * committer.store.versions.with_state(|state| state.keyspaces.len() as u64);
        let for_flush = unflushed + unflushed / TABLE_SHARE + tables * BLOCK;
        let promised = self.promised.load(Relaxed);
        // A copy may be larger than its table.
        let for_compaction = (self.compaction_bytes.load(Relaxed) / 4 * 5).min(HUGE.max(whole / 4));
        Some(Space {
            free,
            held,
            usable,
            promised,
            for_compaction,
            for_flush,
            unpromised: usable.saturating_sub(for_flush + promised),
            spare: usable.saturating_sub(for_flush + promised.max(for_compaction)),
            margin: (whole / MARGIN_SHARE).clamp(MIN_MARGIN, MAX_MARGIN),
            table_bytes: (whole / TABLE_SHARE).max(MIN_TABLE_BYTES),
            unflushed,
        })
    }

    /// Gives the file the size that it needs before a write of `bytes` bytes, and measures the disk. What the
    /// file has too much stays for the next memtable, unless space is scarce. Only a caller that `may_wait`
    /// brings a late report up to date.
    pub(super) fn replenish(&self, committer: &Committer, bytes: u64, may_wait: bool) -> Option<Space> {
        let mut space = self.measure_with(committer, false)?;
        if may_wait && self.may_mislead(committer, &space, bytes) {
            self.update_report(committer);
            space = self.measure_with(committer, false)?;
        }
        let wanted = self.wanted(&space, bytes);
        self.file.wanted.store(wanted, Relaxed);
        let mut is_overstated = false;
        if space.held < wanted {
            // The log keeps the rest of its last loan. Otherwise each of its blocks would need a new one.
            let free = if bytes > 0 { space.free.saturating_sub(MIN_PIECE) } else { space.free };
            is_overstated = !self.file.grow(wanted, free);
        } else if space.free < space.held {
            self.file.shrink(wanted);
        }
        self.is_overstated.store(is_overstated, Relaxed);
        if is_overstated || space.free.saturating_add(space.held) < wanted {
            self.measure(committer)
        } else {
            Some(space)
        }
    }

    /// Gives back what the file has too much.
    pub(super) fn trim(&self, space: &Space) {
        self.file.allowed.store(0, Relaxed);
        self.file.shrink(self.wanted(space, 0));
    }

    fn wanted(&self, space: &Space, bytes: u64) -> u64 {
        let stored = self.table_bytes() + space.unflushed;
        let mut to_free = space.for_compaction + space.margin.min(stored / TABLE_SHARE);
        if space.usable / ROOMY > to_free && stored / SMALL < space.for_compaction {
            to_free = to_free.min(stored / TABLE_SHARE);
        }
        let accepted = if space.leaves(0, bytes) { bytes } else { 0 };
        let ahead = (2 * space.allowance().max(accepted)).min(space.spare / 4).max(2 * MIN_ALLOWED);
        self.file.floor() + space.for_flush + to_free + ahead
    }

    /// Whether a late report could change a decision. It may count the unsynced log as free, and removed
    /// files as taken.
    fn may_mislead(&self, committer: &Committer, space: &Space, bytes: u64) -> bool {
        let written = committer.backpressure.taken_bytes().saturating_sub(std_lock(&self.updated).1);
        let is_much = |bytes: u64| bytes > (space.spare / 2).max(space.margin / 4);
        (is_much(written) && is_much(committer.log_bytes()))
            || (!space.is_enough_for(bytes) && self.file.has_freed.load(Relaxed))
    }

    fn update_report(&self, committer: &Committer) {
        let store = &committer.store;
        // Others wait here, so that they do not act on the old report.
        let mut updated = std_lock(&self.updated);
        self.file.has_freed.store(false, Relaxed);
        let taken = committer.backpressure.taken_bytes();
        store.env.update_free_space(&store.dir);
        *updated = (store.env.monotonic(), taken);
    }

    /// Makes the report count what others have freed, unless that was just done.
    pub(crate) fn look_for_freed(&self, committer: &Committer) {
        let (at, _) = *std_lock(&self.updated);
        if committer.store.env.monotonic() >= at + UPDATE_EVERY {
            self.update_report(committer);
        }
    }

    /// Whether a write of this size is within the allowance.
    #[inline]
    pub(crate) fn allows(&self, committer: &Committer, bytes: u64) -> bool {
        committer.backpressure.taken_bytes() + bytes < self.file.allowed.load(Relaxed)
    }

    /// Lets writers go on until they may have used half of what is spare beyond so many margins.
    pub(crate) fn allow(&self, committer: &Committer, space: Option<&Space>, margins: u64) {
        let bytes = space.map_or(MAX_ALLOWED, |space| {
            debug_assert!(space.leaves(margins, 0), "an allowance out of the reserve: {space:?}");
            ((space.spare - margins * space.margin) / 4).min(space.allowance())
        });
        self.file.allowed.store(committer.backpressure.taken_bytes() + bytes, Relaxed);
    }

    /// Keeps writers and other compactions from the `bytes` that a compaction may write.
    pub(crate) fn promise(&self, bytes: u64) -> Promise<'_> {
        debug_assert!(self.promising.try_lock().is_none(), "two compactions may count on the same bytes");
        self.promised.fetch_add(bytes, Relaxed);
        self.file.allowed.store(0, Relaxed);
        Promise { total: &self.promised, bytes }
    }

    /// Books the `bytes` of a long write, once `has_room` for them and for those of all other such writes.
    pub(crate) fn book(&self, bytes: u64, has_room: impl Fn(u64) -> Result<()>) -> Result<Promise<'_>> {
        loop {
            let others = self.booked.load(Relaxed);
            has_room(others + bytes)?;
            if self.booked.try_update(Relaxed, Relaxed, |now| (now <= others).then_some(now + bytes)).is_ok()
            {
                return Ok(Promise { total: &self.booked, bytes });
            }
        }
    }
}

impl Drop for Promise<'_> {
    fn drop(&mut self) {
        let before = self.total.fetch_sub(self.bytes, Relaxed);
        debug_assert!(before >= self.bytes, "more is given back than was promised");
    }
}
