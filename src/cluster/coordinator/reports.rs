//! [`Reports`]: what the replicas say that the coordinator of an *overwrite*, a write without a context, has
//! missed.
//!
//! An overwrite at a majority must replace every write that a majority had acknowledged before it began. One
//! of the replicas that acknowledge the overwrite has each such write, and reports it unless the overwrite
//! has replaced it. The coordinator then takes a second round: it rewrites the value under a new dot, with a
//! context that covers the reports. Only then does the client get its answer.
//!
//! - A write is only ever replaced by a dot that was assigned later. So of overlapping writes, the last dot
//!   always stays.
//! - Only reports from before the client's answer count. So no write that begins after it is replaced.
//! - A replica at which the overwrite was *overtaken* may report a write that has seen it, and that must
//!   stay. A replica that is not ready may have lost writes. Neither is a *witness*, so the coordinator waits
//!   for others.

use crate::causality::{ConflictMode, Unseen, VectorClock};
use crate::id::NodeId;
use crate::request::Quota;

/// The reports of an overwrite's first round. In the common case there are none.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// Covers the reported writes that cannot have seen the overwrite.
    missed: VectorClock,
    /// Covers the reported writes that may have.
    overtaking: VectorClock,
    /// The replicas that have acknowledged the overwrite, but are no witnesses.
    doubtful: Vec<NodeId>,
}

/// What an overwrite with enough acknowledgements does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It has replaced all that it must.
    Complete,
    /// It needs further witnesses.
    Undecided,
    /// It must also replace what this clock covers.
    Missed(VectorClock),
}

impl Reports {
    pub(super) fn add(&mut self, node: NodeId, is_ready: bool, unseen: Option<Unseen>) {
        let is_overtaken = unseen.as_ref().is_some_and(|unseen| unseen.is_overtaken);
        if is_overtaken || !is_ready {
            self.doubtful.push(node);
        }
        match unseen {
            Some(unseen) if is_overtaken => self.overtaking.join(&unseen.clock),
            Some(unseen) => self.missed.join(&unseen.clock),
            None => {}
        }
    }

    /// Judges an overwrite whose `quota` is met by the replicas `acked`.
    pub(super) fn verdict(&self, quota: &Quota, acked: &[NodeId], mode: ConflictMode) -> Verdict {
        let mut missed = self.missed.clone();
        if !self.has_witnesses(quota, acked) {
            if !quota.has_all(acked) {
                return Verdict::Undecided;
            }
            // Nobody can tell more. In causal mode, a write that overlaps this one has replaced it, and now
            // decides what stays. In last-write-wins mode, the winner may as well be an earlier write from a
            // fast clock.
            if mode == ConflictMode::LastWriteWins {
                missed.join(&self.overtaking);
            }
        }
        if missed.is_empty() { Verdict::Complete } else { Verdict::Missed(missed) }
    }

    fn has_witnesses(&self, quota: &Quota, acked: &[NodeId]) -> bool {
        if self.doubtful.is_empty() {
            return true;
        }
        let witnesses: Vec<NodeId> =
            acked.iter().copied().filter(|node| !self.doubtful.contains(node)).collect();
        quota.meets_each_majority(&witnesses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Actor, Dot};
    use crate::request::Level;

    fn clock(actor: u64) -> VectorClock {
        VectorClock::from_iter([Dot { actor: Actor(actor), counter: 7 }])
    }

    /// The verdict at QUORUM, once the nodes from 1 to `acked` of so many `replicas` have acknowledged.
    fn verdict(reports: &Reports, acked: u64, replicas: u64, mode: ConflictMode) -> Verdict {
        let replicas: Vec<(NodeId, &str)> = (1..=replicas).map(|node| (NodeId(node), "dc1")).collect();
        let acked: Vec<NodeId> = (1..=acked).map(NodeId).collect();
        reports.verdict(&Quota::new(Level::Quorum, &replicas, "dc1").unwrap(), &acked, mode)
    }

    #[test]
    fn a_replica_that_is_not_ready_is_no_witness() {
        let mut reports = Reports::default();
        reports.add(NodeId(2), false, None);
        assert_eq!(verdict(&reports, 2, 3, ConflictMode::Causal), Verdict::Undecided);
        assert_eq!(verdict(&reports, 3, 4, ConflictMode::Causal), Verdict::Complete);
        reports.add(NodeId(3), true, Some(Unseen { clock: clock(3), is_overtaken: false }));
        assert_eq!(verdict(&reports, 3, 3, ConflictMode::Causal), Verdict::Missed(clock(3)));
    }

    #[test]
    fn a_write_that_may_have_seen_the_overwrite_stays() {
        let overtaken = || Some(Unseen { clock: clock(9), is_overtaken: true });
        let mut reports = Reports::default();
        reports.add(NodeId(2), true, overtaken());
        for mode in [ConflictMode::Causal, ConflictMode::LastWriteWins] {
            assert_eq!(verdict(&reports, 2, 3, mode), Verdict::Undecided);
            assert_eq!(verdict(&reports, 3, 3, mode), Verdict::Complete);
        }
        reports.add(NodeId(3), true, overtaken());
        assert_eq!(verdict(&reports, 3, 3, ConflictMode::Causal), Verdict::Complete);
        assert_eq!(verdict(&reports, 3, 3, ConflictMode::LastWriteWins), Verdict::Missed(clock(9)));
    }
}
