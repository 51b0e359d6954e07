//! [`Watermark`]: up to which time the replicas have all writes, so that tombstones can be removed.
//!
//! Time is divided into periods of a few minutes. A period is *settled* when every replica has verified that
//! it has all writes from before the period, or later writes that replaced them. From then on, a replica
//! lacks such a write only if a later write replaced it.
//!
//! So the store need not record for each key which of those writes were replaced. Instead it adds a
//! *watermark* to the clock of each key. The watermark covers all writes from before the last settled period
//! that this store has verified. If an old hint, a restored backup or a returning replica brings back such a
//! write, the store drops it like any replaced value.
//!
//! So tombstones and expired values from before the watermark are no longer needed:
//!
//! - Reads do not show them.
//! - Compaction drops their records once nothing older of the key remains; see [`PrevFold`].
//! - Values that are stored separately are deleted first, by
//!   [`StoreOperation::RemoveEnded`](super::StoreOperation).

mod fold;
mod gained;
mod lone_writes;
mod settlement;
mod trust;

pub use fold::PREV_FOLD_NAME;
pub(crate) use fold::PrevFold;
pub use gained::KeyspaceLeaves;
pub(crate) use gained::add_leaves;
pub(crate) use gained::{GAINED_KEY, Gained};
pub use lone_writes::LoneWrites;
pub(crate) use settlement::SETTLEMENT_KEY;
pub use settlement::Settlement;

use crate::causality::{Dot, Ends, Period, Periods, SiblingSet, millis_of};
use crate::config::protected;
use crate::store::config::StoreConfig;
use crate::store::layout::leaf_of;
use crate::store::lock::{locked, read_locked, write_locked};
use crate::store::record::ReplacedDot;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use trust::DigestTrust;

/// The approximate memory limit for the storage keys of records that wait to be removed, in bytes. A key that
/// does not fit is skipped, and a later compaction finds its record again.
const ENDED_BYTES: usize = 16 << 20;

/// The watermark of a store: the counter up to which all writes count as known, except in the `gained`
/// leaves. The store shares this struct with its fold and its collector, which also report their findings
/// here.
#[derive(Debug)]
pub(crate) struct Watermark {
    /// Whether the watermark is added to clocks. Only tests switch that off.
    is_enforced: bool,
    /// Whether folds keep the oldest `prev`. Only tests switch that off.
    pub(crate) keeps_prev: bool,
    /// Whether gained leaves are exempt from the watermark. Only tests switch that off.
    excepts_gained: bool,
    periods: Periods,
    ends: RwLock<Ends>,
    has_shift: AtomicBool,
    /// The highest counter that a write or a compaction has met, to the millisecond.
    newest: AtomicU64,
    period: AtomicU32,
    /// The highest value that `period` had.
    highest: AtomicU32,
    /// See [`LoneWrites::verified`].
    verified_lone: AtomicU64,
    /// Records that can be removed once their separate values are deleted: the names of their engine
    /// keyspaces, and their storage keys.
    pub(crate) ended: Mutex<BTreeSet<(String, Vec<u8>)>>,
    gained: RwLock<Arc<Gained>>,
    has_gained: AtomicBool,
    pub(crate) table_digests: DigestTrust,
}

impl Default for Watermark {
    fn default() -> Watermark {
        Watermark::new(Periods::default(), Settlement::default())
    }
}

impl Watermark {
    pub(crate) fn new(periods: Periods, settlement: Settlement) -> Watermark {
        let period = settlement.watermark().0;
        Watermark {
            is_enforced: true,
            keeps_prev: true,
            excepts_gained: true,
            periods,
            ends: RwLock::new(Ends::new(periods)),
            has_shift: AtomicBool::new(false),
            newest: AtomicU64::new(0),
            period: AtomicU32::new(period),
            highest: AtomicU32::new(period),
            verified_lone: AtomicU64::new(settlement.lone.verified),
            ended: Mutex::default(),
            gained: RwLock::default(),
            has_gained: AtomicBool::new(false),
            table_digests: DigestTrust::default(),
        }
    }

    /// The watermark of a store that is being opened. Until the settlement is set it covers nothing, so
    /// compaction drops no records.
    pub(crate) fn of(config: &StoreConfig) -> Watermark {
        Watermark {
            is_enforced: protected!(config, Watermarks),
            keeps_prev: protected!(config, OldestPrev),
            excepts_gained: protected!(config, GainedLeaves),
            ..Watermark::new(config.periods, Settlement::default())
        }
    }

    pub(crate) fn periods(&self) -> Periods {
        self.periods
    }

    pub(crate) fn ends(&self) -> Ends {
        if self.has_shift.load(Ordering::Acquire) {
            read_locked(&self.ends).clone()
        } else {
            Ends::new(self.periods)
        }
    }

    /// This must come before a settlement that was reached under `ends`.
    pub(crate) fn set_ends(&self, ends: Ends) {
        let mut now = write_locked(&self.ends);
        self.has_shift.store(ends.shift().is_some(), Ordering::Release);
        *now = ends;
    }

    /// Notes a counter that the store holds. The time of writes must pass it, or the watermark never would.
    pub(crate) fn note_counter(&self, counter: u64) {
        // Most writers only read the cache line.
        if millis_of(counter) > millis_of(self.newest_counter()) {
            self.newest.fetch_max(counter, Ordering::Relaxed);
        }
    }

    pub(crate) fn newest_counter(&self) -> u64 {
        self.newest.load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self, settlement: Settlement) {
        self.highest.fetch_max(settlement.watermark().0, Ordering::AcqRel);
        self.period.store(settlement.watermark().0, Ordering::Release);
        self.verified_lone.store(settlement.lone.verified, Ordering::Release);
    }

    pub(crate) fn verified_lone(&self) -> u64 {
        self.verified_lone.load(Ordering::Acquire)
    }

    /// The highest counter that the watermark covers; 0 if there is none.
    fn counter(&self) -> u64 {
        let settled = self.periods.watermark(Period(self.period.load(Ordering::Acquire)));
        settled.max(self.verified_lone())
    }

    /// Returns the highest counter that the watermark covers for `storage_key` in the engine keyspace
    /// `heads`. Returns 0 if there is no watermark, or if the key is in a gained leaf.
    pub(crate) fn counter_of(&self, heads: &str, storage_key: &[u8]) -> u64 {
        let is_gained =
            || self.has_gained.load(Ordering::Acquire) && self.gained().has(heads, leaf_of(storage_key));
        match self.counter() {
            0 => 0,
            _ if is_gained() => 0,
            counter => counter,
        }
    }

    /// Adds the watermark to `set`, the sibling set of one key. Removes the tombstones and expired values
    /// from before the watermark.
    pub(crate) fn apply(&self, heads: &str, storage_key: &[u8], set: &mut SiblingSet) {
        match self.counter_of(heads, storage_key) {
            0 => {}
            counter => {
                let covered = if self.is_enforced { counter } else { 0 };
                set.raise_watermark(covered, |sibling| self.has_ended(&sibling.into()));
            }
        }
    }

    /// Returns the gained leaves, which are exempt from the watermark.
    pub(crate) fn gained(&self) -> Arc<Gained> {
        read_locked(&self.gained).clone()
    }

    pub(crate) fn set_gained(&self, gained: Gained) {
        let mut now = write_locked(&self.gained);
        self.has_gained.store(!gained.is_empty() && self.excepts_gained, Ordering::Release);
        *now = Arc::new(gained);
    }

    /// Whether the watermark covers a write.
    fn covers(&self, dot: Dot) -> bool {
        dot.counter <= self.counter()
    }

    /// Returns whether `sibling` is no longer needed: it is a tombstone that was written before the
    /// watermark, or a value that expired before the watermark.
    fn has_ended(&self, sibling: &ReplacedDot) -> bool {
        // The period comes first: a later one may belong to another shift.
        let passed = Period(self.period.load(Ordering::Acquire));
        sibling.end(&self.ends()).is_some_and(|end| end <= passed)
    }

    /// Whether the watermark covers everything from before a period.
    pub(crate) fn has_passed(&self, period: Period) -> bool {
        period.0 <= self.period.load(Ordering::Acquire)
    }

    /// Like `has_passed`, but uses the highest watermark since the store was opened, even if that watermark
    /// was withdrawn later.
    pub(crate) fn had_passed(&self, period: Period) -> bool {
        period.0 <= self.highest.load(Ordering::Acquire)
    }

    /// Queues a record for removal. All its siblings are obsolete, but compaction cannot drop it until the
    /// store has deleted its separate values.
    pub(crate) fn note_ended(&self, heads: &str, storage_key: &[u8]) {
        let mut ended = locked(&self.ended);
        if ended.len() < ENDED_BYTES / (size_of::<(String, Vec<u8>)>() + heads.len() + storage_key.len()) {
            ended.insert((heads.to_owned(), storage_key.to_vec()));
        }
    }
}
