//! Settling: finds the latest period such that all members have all earlier writes. Tombstones from before
//! that period can then be removed.
//!
//! 1. Each member *prepares* the current period: it creates no more writes from before that period, and
//!    delivers all hints that its store keeps.
//! 2. When all members have prepared a period, each member *verifies* the period. Anti-entropy compares every
//!    range of keys with each other replica. No new writes from before the period can appear. So once a range
//!    was equal, this store has all such writes that the other replica has in that range.
//! 3. When all members have verified a period, it is *settled*.
//!
//! In its gossip, each member reports its last prepared, verified and settled period. There is no leader.
//! While a member is absent, no further period is settled. Periods count in the [time of
//! writes](crate::clocks).
//!
//! [`crate::store::Settlement`] says what the store does with a settled period.

#[cfg(test)]
mod model;

use crate::anti_entropy::AntiEntropy;
use crate::causality::{ConflictMode, Period, PeriodReport, Periods, Shift, millis_of, room_for_rewrites};
use crate::clocks::Clocks;
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::config::{NodeConfig, protected};
use crate::consensus::Ballot;
use crate::event::{Moment, Ticket};
use crate::id::NodeId;
use crate::outbox::Outbox;
use crate::store::{Settlement, StoreOperation, StoreOutcome};
use std::time::Duration;

/// The shortest time between two operations on the store. Each one waits for the disk.
const PAUSE: Duration = Duration::from_secs(1);

/// The progress of this node towards settled periods.
#[derive(Debug, Default)]
pub(crate) struct Settling {
    /// The length of the periods. `None` until the store has reported it.
    periods: Option<Periods>,
    /// The progress that the store keeps.
    stored: Settlement,
    storing: Option<Ticket>,
    /// The last period that this node has prepared: it promised to create no more writes from before the
    /// period, and its store had no hints left. This field is not persisted.
    prepared: Period,
    next_operation: Duration,
    /// The shift that the store keeps, and the last one that it was asked to keep.
    shift: Shift,
    asked_shift: Shift,
    /// When to ask the store for its highest counter again.
    next_look: Duration,
}

impl Settling {
    pub(crate) fn new(shift: Shift) -> Settling {
        Settling { shift, ..Settling::default() }
    }

    /// The progress that this node reports in its gossip.
    pub(crate) fn report(&self) -> PeriodReport {
        let Settlement { verified, settled, lone, .. } = self.stored;
        PeriodReport { prepared: self.prepared, verified, settled, lone: lone.promised }
    }

    /// The last settled period that the store knows, and the highest counter that a replica's watermark may
    /// cover.
    pub(crate) fn settled(&self) -> (Period, u64) {
        let settled = self.stored.settled;
        let watermark = self.periods.map_or(0, |periods| periods.watermark(settled));
        (settled, watermark.max(self.stored.lone.promised))
    }

    /// Tells the store that it has copied all lone writes up to the counter `lone`.
    pub(crate) fn inherit(&mut self, lone: u64, out: &mut Outbox<'_>) {
        self.ask(StoreOperation::Inherit(lone), out);
    }

    /// Returns whether this store has promised or settled every period that another member reports as
    /// settled. If not, the store could create a write from before a settled period, and other replicas would
    /// drop that write. The same holds for the lone writes.
    pub(crate) fn knows_settled(&self, view: &ClusterView) -> bool {
        let Settlement { promised, settled, lone, .. } = self.stored;
        let mut others = view.members.values().filter_map(|member| member.periods);
        others.all(|other| other.settled <= promised.max(settled) && other.lone <= lone.promised)
    }

    /// Forgets what was verified, because the store lacks data.
    pub(crate) fn verify_again(&mut self) {
        (self.stored.verified, self.storing) = (Period::default(), None);
    }

    /// The member with the least progress, if it is behind this node.
    pub(crate) fn waits_for(&self, view: &ClusterView) -> Option<NodeId> {
        let others = view.reports().map(|(node, report)| (node, report.unwrap_or_default()));
        let (node, least) = others.min_by_key(|(_, report)| (report.prepared, report.verified))?;
        let is_behind = least.prepared < self.prepared || least.verified < self.stored.verified;
        is_behind.then_some(node)
    }

    /// Keeps the clocks and the store in step. Returns whether a [`tick`](Self::tick) is due. None is before
    /// the store has the latest shift, because the members' reports may rest on that.
    pub(crate) fn tick_clocks(
        &mut self,
        clocks: &mut Clocks,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> bool {
        if view.members.len() < 2 {
            return false;
        }
        if out.now.monotonic >= self.next_look {
            self.next_look = out.now.monotonic + PAUSE;
            // This promises nothing. Its outcome is the highest counter.
            out.store(Component::Settling, StoreOperation::PromiseAll(Ballot::default()));
        }
        let shift = self.periods.map_or(self.shift, |periods| clocks.tick_shift(periods, out.now.monotonic));
        if self.storing.is_some() || out.now.monotonic < self.next_operation {
            return false;
        }
        if shift != self.shift {
            self.asked_shift = shift;
            self.ask(StoreOperation::KeepShift(shift), out);
        }
        shift == self.shift
    }

    /// Promises, verifies and settles periods as far as the members' reports allow. `reached_millis` is a
    /// time that the wall clocks of all members have reached. A settled period ends expired values for good,
    /// so the node goes no further than that time plus the shift.
    pub(crate) fn tick(
        &mut self,
        reached_millis: u64,
        config: &NodeConfig,
        anti_entropy: &mut AntiEntropy,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) {
        let Some(periods) = self.periods else { return self.store(Settlement::default(), out) };
        let reports = || view.reports().filter_map(|(_, report)| report);
        let mut next = self.stored;
        next.settled = reports().map(|other| other.settled).fold(next.settled, Period::max);
        next.lone.promised = reports().map(|other| other.lone).fold(next.lone.promised, u64::max);
        // Promise and verify only if every member has sent a report.
        if reports().count() == view.others().count() {
            let reached = reached_millis.saturating_add(self.shift.millis(periods));
            let dates_back =
                view.keyspaces.iter().any(|keyspace| keyspace.mode == ConflictMode::LastWriteWins);
            let room = if dates_back { room_for_rewrites(periods) } else { 0 };
            let present = periods.at(reached.min(out.write_millis()).saturating_sub(room));
            let prepared =
                reports().map(|other| other.prepared).fold(self.prepared.min(present), Period::min);
            if !protected!(config, Verification) {
                next.verified = next.verified.max(prepared);
            } else if prepared > next.verified {
                anti_entropy.verify(prepared, periods.watermark(prepared));
            }
            next.promised = next.promised.max(present);
            next.verified = next.verified.max(anti_entropy.verified());
            let verified = reports().map(|other| other.verified).fold(self.stored.verified, Period::min);
            next.settled = next.settled.max(verified.min(present));
        }
        // A promised period counts as prepared once this node's store has no hints left. The node learns that
        // only from the outcome of `StoreOperation::Settle`, so it repeats the operation until the hints are
        // gone.
        if next != self.stored || self.prepared < self.stored.promised {
            self.store(next, out);
        }
    }

    fn store(&mut self, settlement: Settlement, out: &mut Outbox<'_>) {
        self.ask(StoreOperation::Settle { settlement, wall_millis: out.write_millis() }, out);
    }

    fn ask(&mut self, operation: StoreOperation, out: &mut Outbox<'_>) {
        self.storing = Some(out.store(Component::Settling, operation));
        self.next_operation = out.now.monotonic + PAUSE;
    }

    /// Handles an outcome of the store. After a failure, a later tick tries again. Returns the nodes for
    /// which the store still keeps hints.
    pub(crate) fn on_store_outcome(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        clocks: &mut Clocks,
        now: Moment,
    ) -> Vec<NodeId> {
        let is_expected = self.storing.take_if(|expected| *expected == ticket).is_some();
        match outcome {
            StoreOutcome::Promised(Ballot(highest)) => clocks.writes.pass(millis_of(highest), now),
            StoreOutcome::Done if is_expected => self.shift = self.asked_shift,
            StoreOutcome::Settled { settlement, periods, hinted } if is_expected => {
                (self.stored, self.periods) = (settlement, Some(periods));
                clocks.writes.pass(millis_of(settlement.counter_floor(periods)), now);
                if hinted.is_empty() {
                    self.prepared = settlement.promised;
                }
                return hinted;
            }
            _ => {}
        }
        Vec::new()
    }
}
