//! [`Progress`]: moves the [watermark](super::watermark) of a store forward, and withdraws it when the store
//! loses data.

use super::engine::{no_stall, unlimited};
use super::failure::{self, Result, StoreFailure};
use super::hints::Hints;
use super::identity::Identity;
use super::keys::Records;
use super::layout;
use super::lock::locked;
use super::operation::StoreOutcome;
use super::replicated::ReplicatedKeyspace;
use super::watermark::{LoneWrites, SETTLEMENT_KEY, Settlement, Watermark};
use crate::causality::{Ends, Era, Shift};
use esker::{Durability, Slice, Writable};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

/// The number of records that are removed in one step.
const REMOVED_RECORDS: usize = 256;

/// Keeps the [`Settlement`] of a store.
pub(crate) struct Progress {
    records: Arc<Records>,
    pub(crate) watermark: Arc<Watermark>,
    /// The stored progress. Lock this before the stripes.
    settlement: Mutex<Settlement>,
    /// The period in which a damaged table was last found or replaced. Verifications of this and earlier
    /// periods do not count. `u32::MAX` while the engine replaces a damaged table.
    pub(crate) lost_since: AtomicU32,
}

impl Progress {
    pub(crate) fn new(records: Arc<Records>, watermark: Arc<Watermark>, stored: Settlement) -> Progress {
        Progress { records, watermark, settlement: Mutex::new(stored), lost_since: AtomicU32::new(0) }
    }

    pub(crate) fn settlement(&self) -> Settlement {
        *locked(&self.settlement)
    }

    /// Merges the node's `progress` into the stored progress, and returns the result. Ignores
    /// `progress.verified` if a damaged table was found or replaced in that period or later, or if the store
    /// is [empty](super::Identity::empty). When this returns, the result and all earlier writes are durable.
    pub(crate) fn settle(
        &self,
        progress: Settlement,
        hints: &Hints,
        wall_millis: u64,
    ) -> Result<StoreOutcome> {
        let periods = self.watermark.periods();
        let mut stored = locked(&self.settlement);
        let is_valid = progress.verified.0 > self.lost_since.load(Ordering::Acquire)
            && !self.records.author.identity().empty;
        let verified = if is_valid { progress.verified } else { stored.verified };
        let progress = Settlement { verified, ..progress };
        let settlement = stored.join(progress);
        if settlement == *stored {
            return Ok(self.outcome(settlement, hints));
        }
        self.keep(&mut stored, settlement)?;
        for replicated in self.records.keyspaces.all().values() {
            replicated.digests.settle(settlement.settled, periods.at(wall_millis));
        }
        Ok(self.outcome(settlement, hints))
    }

    pub(crate) fn outcome(&self, settlement: Settlement, hints: &Hints) -> StoreOutcome {
        let hinted = hints.waiting().into_keys().collect();
        StoreOutcome::Settled { settlement, periods: self.watermark.periods(), hinted }
    }

    /// Withdraws the watermark, because the store lost data. The node must verify all its data again.
    pub(crate) fn verify_again(&self) -> Result<()> {
        self.withdraw(&mut locked(&self.settlement))
    }

    /// Replaces the identity of the store. Withdraws the watermark first if the identity says that the store
    /// is empty.
    pub(crate) fn adopt(&self, identity: Identity) -> Result<()> {
        // The lock keeps a verification from being stored in between.
        let mut stored = locked(&self.settlement);
        if identity.empty && *stored != stored.withdrawn() {
            // The store may lack old writes that nothing replaced, so its watermark does not hold.
            self.withdraw(&mut stored)?;
        }
        self.records.author.adopt(identity)
    }

    /// Raises the store's [`LoneWrites`]. That is durable when this returns.
    pub(crate) fn raise_lone(&self, new: LoneWrites) -> Result<Settlement> {
        let mut stored = locked(&self.settlement);
        let mut settlement = *stored;
        settlement.lone.promised = settlement.lone.promised.max(new.promised);
        if self.lost_since.load(Ordering::Acquire) == 0 {
            settlement.lone.verified = settlement.lone.verified.max(new.verified);
        }
        if settlement != *stored {
            self.keep(&mut stored, settlement)?;
        }
        Ok(settlement)
    }

    fn withdraw(&self, stored: &mut Settlement) -> Result<()> {
        self.keep(stored, stored.withdrawn())
    }

    /// Begins a new era, unless the store has this shift or a later one. That is durable when this returns.
    pub(crate) fn adopt_shift(&self, shift: Shift) -> Result<()> {
        let (stored, ends) = (locked(&self.settlement), self.watermark.ends());
        if ends.shift() >= Some(shift) {
            return Ok(());
        }
        let Settlement { promised, settled, .. } = *stored;
        let ends = ends.followed_by(Era { shift, settled: settled.min(promised), promised });
        self.write(*stored, &ends)?;
        self.watermark.set_ends(ends);
        // The digests keep their sums by end. A recount waits for the writes that still use the old ends.
        self.records.keyspaces.all().values().for_each(|replicated| replicated.digests.count_all_again());
        Ok(())
    }

    fn write(&self, settlement: Settlement, ends: &Ends) -> Result<()> {
        let (node, options) = (&self.records.engine.node, unlimited(Durability::Synced));
        node.with(options).put(SETTLEMENT_KEY, settlement.encode(ends)).map_err(failure::of_write)
    }

    fn keep(&self, stored: &mut Settlement, new: Settlement) -> Result<()> {
        let periods = self.watermark.periods();
        if new.counter_floor(periods) > stored.counter_floor(periods) {
            // A write holds its stripe lock from the time it gets its counter until it is visible. So if the
            // floor is raised under all stripe locks, no write with a lower counter can appear afterwards.
            let _stripes = self.records.stripes.lock_all();
            self.records.author.set_counter_floor(new.counter_floor(periods));
        }
        self.write(new, &self.watermark.ends())?;
        *stored = new;
        self.watermark.set(new);
        Ok(())
    }

    /// Removes a batch of records whose separate values expired before the watermark.
    pub(crate) fn remove_ended(&self) -> Result<()> {
        for _ in 0..REMOVED_RECORDS {
            let Some((heads, storage_key)) = locked(&self.watermark.ended).pop_first() else { break };
            self.remove_ended_record(&heads, &storage_key)
                .inspect_err(|_| self.watermark.note_ended(&heads, &storage_key))?;
        }
        Ok(())
    }

    /// Whether records wait for [`remove_ended`](Self::remove_ended).
    pub(crate) fn has_ended(&self) -> bool {
        !locked(&self.watermark.ended).is_empty()
    }

    fn remove_ended_record(&self, heads: &str, storage_key: &[u8]) -> Result<()> {
        let named = |replicated: &&Arc<ReplicatedKeyspace>| replicated.heads.name() == heads;
        let replicated = self.records.keyspaces.all().values().find(named).cloned();
        let key = layout::user_key(&Slice::copy_from(storage_key));
        let (Some(replicated), Some(key)) = (replicated, key) else { return Ok(()) };
        let mut stripe = self.records.stripes.lock_key(&key);
        let (before, set) = match replicated.read_previous(&stripe.storage_key) {
            Err(StoreFailure::Unreadable(_)) => return Ok(()),
            read => read?,
        };
        // Check again, because the key may have been written since it was queued for removal.
        if set.siblings().is_empty() && !before.separate.is_empty() {
            self.records.write(&replicated, &mut stripe, &before, &set, no_stall(Durability::Buffered))?;
        }
        Ok(())
    }

    /// Returns the value for the field `oldest` of [`StoreOutcome::Removed`].
    pub(crate) fn oldest_ended(&self, wall_millis: u64) -> Option<u64> {
        let keyspaces = self.records.keyspaces.all();
        let oldest = keyspaces.values().filter_map(|replicated| replicated.digests.oldest_end()).min()?;
        Some(self.watermark.periods().begin_of(oldest)).filter(|&since| since <= wall_millis)
    }
}
