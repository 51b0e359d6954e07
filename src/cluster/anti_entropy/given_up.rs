//! [`GivenUp`]: removes the keys of partitions that this node gave up to others.

use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::Ticket;
use crate::outbox::Outbox;
use crate::store::{KeyspaceDefinition, KeyspaceId, StoreOperation, StoreOutcome};
use std::ops::Range;
use std::time::Duration;

/// The pause between two steps, so that other work continues.
const PAUSE: Duration = Duration::from_millis(5);

/// The removal of the keys that this node gave up, in small steps.
#[derive(Debug, Default)]
pub(super) struct GivenUp {
    /// The last epoch for which a removal began.
    epoch: u64,
    /// The removals that have not finished. The last one in the list runs first.
    removals: Vec<Removal>,
    /// The operation in progress.
    ticket: Option<Ticket>,
    next_step: Duration,
}

#[derive(Debug)]
struct Removal {
    keyspace: KeyspaceId,
    leaves: Vec<Range<u32>>,
    /// The storage key at which the next step begins.
    from: Vec<u8>,
}

impl GivenUp {
    /// Begins to remove the keys of partitions that this node does not store in the current epoch. Does
    /// nothing if a removal already began in this epoch. Call this only once no other node needs those keys
    /// from this node.
    pub(super) fn begin(&mut self, view: &ClusterView) {
        if self.epoch == view.epoch || self.ticket.is_some() {
            return;
        }
        self.epoch = view.epoch;
        let removal = |keyspace: &KeyspaceDefinition| Removal {
            keyspace: keyspace.id,
            leaves: view.given_up_leaves(keyspace),
            from: Vec::new(),
        };
        let has_leaves = |removal: &Removal| !removal.leaves.is_empty();
        self.removals = view.keyspaces.iter().map(removal).filter(has_leaves).collect();
    }

    /// When the next step is due, if there is one.
    pub(super) fn next_timer(&self) -> Option<Duration> {
        (self.ticket.is_none() && !self.removals.is_empty()).then_some(self.next_step)
    }

    /// Starts the next step if it is due. Cancels the removal if `epoch` has changed since the last
    /// [`begin`](GivenUp::begin), because this node may be a replica of the keys again.
    pub(super) fn tick(&mut self, epoch: u64, out: &mut Outbox<'_>) {
        if self.epoch != epoch {
            self.removals.clear();
        }
        if self.next_timer().is_none_or(|at| out.now.monotonic < at) {
            return;
        }
        self.ticket = self.removals.last().map(|Removal { keyspace, leaves, from }| {
            let (keyspace, leaves, from) = (*keyspace, leaves.clone(), from.clone());
            out.store(Component::AntiEntropy, StoreOperation::RemoveLeaves { keyspace, leaves, from })
        });
    }

    /// Handles the outcome of a step. Returns whether `ticket` belongs to a step. After a failure, a later
    /// anti-entropy round restarts the removal.
    pub(super) fn on_store_outcome(&mut self, ticket: Ticket, outcome: &StoreOutcome, now: Duration) -> bool {
        if self.ticket.take_if(|expected| *expected == ticket).is_none() {
            return false;
        }
        self.next_step = now + PAUSE;
        match (outcome, self.removals.last_mut()) {
            (StoreOutcome::Tidied { next: Some(next) }, Some(removal)) => removal.from.clone_from(next),
            (StoreOutcome::Failed(_), _) => {
                self.removals.clear();
                self.epoch = 0;
            }
            _ => drop(self.removals.pop()),
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;
    use crate::event::Moment;
    use crate::outbox::Sender;

    #[test]
    fn a_removal_ends_with_its_epoch() {
        let (mut sender, mut effects) = (Sender::new(1, NodeId(1), "n1:1"), Vec::new());
        let now = Moment { monotonic: Duration::from_secs(1), wall_millis: 0 };
        let mut out = sender.outbox(now, &mut effects);
        let removal = Removal { keyspace: KeyspaceId(1), leaves: vec![0..4, 8..9], from: Vec::new() };
        let mut given_up = GivenUp { epoch: 7, removals: vec![removal], ..GivenUp::default() };
        given_up.tick(7, &mut out);
        let ticket = given_up.ticket.unwrap();
        let next = StoreOutcome::Tidied { next: Some(vec![1]) };
        assert!(given_up.on_store_outcome(ticket, &next, now.monotonic));
        // In the next epoch the node may be a replica of these keys again, so the removal must stop.
        out.now.monotonic += PAUSE;
        given_up.tick(8, &mut out);
        assert_eq!((given_up.ticket, given_up.next_timer()), (None, None));
        assert_eq!(effects.len(), 1);
    }
}
