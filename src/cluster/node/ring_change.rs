//! [`RingChange`]: this node's part in a change of the ring. It tracks who knows the new state, and runs
//! *full comparisons*: the node exchanges all keys that differ with all other members. Changes of the ring
//! wait for these comparisons; see `formation/growth.rs` and `formation/shrinking.rs`.
//!
//! - A node that leaves its cluster creates no more versions, and compares its data. Then it announces that
//!   it is drained.
//! - Every member compares its data when partitions move, or when the number of copies or the mode of a
//!   keyspace changes. It begins once all members know of the change.

use super::cluster::Cluster;
use super::data::Data;
use super::departure::Departure;
use crate::cluster_view::ClusterView;
use crate::formation::{is_successor, spared};
use crate::id::NodeId;
use crate::membership::MemberInfo;
use crate::outbox::Outbox;
use crate::state::Reshaping;
use crate::tree::CollectTree;
use std::collections::BTreeSet;
use std::time::Duration;

/// The shortest time between the beginnings of two comparisons.
const PAUSE: Duration = Duration::from_secs(1);

/// A comparison of all data with all other members.
#[derive(Debug)]
struct FullComparison {
    /// The epoch in which it began.
    epoch: u64,
    /// When it began.
    since: Duration,
}

/// How far this node is with the current epoch.
#[derive(Debug, Default)]
pub(super) struct RingChange {
    /// The id of the coordinator's last task that may have begun in an earlier epoch.
    pub(super) last_old_task: u64,
    /// Whether this node has learned, since it started, that all members have stored a state with its
    /// address.
    was_agreed: bool,
    comparison: Option<FullComparison>,
}

impl RingChange {
    /// Whether this node may have replaced a node that still runs, and whose requests some members still
    /// accept. The two nodes must not both count towards quorums. So this node acknowledges no writes until
    /// all members know its address.
    pub(super) fn may_have_twin(&self, view: &ClusterView, is_ready: bool) -> bool {
        !is_ready && !self.was_agreed && view.joining != Some(view.me)
    }

    /// Tracks whether a majority, and later all members, know the current state. Drops the former ring once
    /// all members do.
    pub(super) fn tick_agreement(&mut self, cluster: &mut Cluster, data: &Data) {
        let Cluster { view, peers, .. } = cluster;
        self.was_agreed &= !view.address_mismatch;
        if view.may_remove {
            return;
        }
        if !view.is_decided && cluster.formation.is_state_decided() {
            view.is_decided = true;
            if view.former_ring.is_some() {
                view.update_shared_leaves();
            }
        }
        let may_skip = view.is_decided && !view.absent.is_empty();
        let knows = |info: &MemberInfo| is_successor(view.epoch, info.status.ring_epoch);
        let all_know_but = |but: &BTreeSet<NodeId>| {
            peers.list.is_some()
                && view.others().all(|node| but.contains(&node) || peers.info(node).is_some_and(knows))
        };
        let all_know = all_know_but(&BTreeSet::new());
        view.is_agreed |= all_know || may_skip && all_know_but(&view.absent);
        if view.is_agreed && view.ring.is_some() {
            cluster.absence.min_epoch = view.epoch;
        }
        if view.is_agreed {
            view.forget_former();
        }
        if all_know {
            self.was_agreed |= !view.address_mismatch;
            view.may_remove = data.coordinator.has_ended(self.last_old_task);
        }
    }

    /// Starts a comparison if one is needed. Starts over if the members have changed since.
    pub(super) fn tick_comparison(&mut self, cluster: &Cluster, data: &mut Data, out: &mut Outbox<'_>) {
        let (view, now) = (&cluster.view, out.now.monotonic);
        // A comparison waits until all members know of a move. From then on, every write needs enough
        // replicas of both rings. Before a change of the conflict mode, the comparison also waits for this
        // node's earlier requests, so that it sees their writes.
        let is_pause = view.resize.is_some_and(|resize| resize.is_pause());
        let waits = !view.is_agreed || is_pause && !data.coordinator.has_ended(self.last_old_task);
        let has_swept = data.sweep_journals(!waits, cluster, out);
        if waits || !has_swept || !(view.retires || view.is_moving()) {
            self.comparison = None;
            return data.anti_entropy.end_exchange();
        }
        if self.comparison.as_ref().is_some_and(|comparison| now < comparison.since + PAUSE) {
            return;
        }
        if self.is_comparison_outdated(cluster) {
            let spared = match cluster.state() {
                Some(state) if view.is_moving() => spared(state),
                // The others have all other keys, and must get those of this node.
                _ => [view.me].into_iter().collect_tree(),
            };
            data.anti_entropy.begin_exchange(view, spared);
            self.comparison = Some(FullComparison { epoch: view.epoch, since: now });
        }
    }

    /// Whether a new comparison is needed: none has begun, or the epoch or the members have changed since it
    /// began.
    fn is_comparison_outdated(&self, cluster: &Cluster) -> bool {
        self.comparison.as_ref().is_none_or(|comparison| {
            comparison.epoch != cluster.view.epoch || cluster.peers.changed_at > comparison.since
        })
    }

    /// Whether this node has exchanged its data with the members. Absent members do not count.
    fn has_compared(&self, cluster: &Cluster, data: &Data) -> bool {
        let view = &cluster.view;
        let has_hints = || data.handoff.waiting().any(|(node, _)| !view.absent.contains(&node));
        !self.is_comparison_outdated(cluster)
            && data.anti_entropy.exchange.awaited(view).is_none()
            && !(view.waits_for_hints() && has_hints())
    }

    /// Whether this node wants to leave the cluster, and the others have everything that it has.
    pub(super) fn is_drained(&self, cluster: &Cluster, data: &Data) -> bool {
        cluster.view.retires && data.coordinator.open() == 0 && self.has_compared(cluster, data)
    }

    /// Whether this node is ready for the next step of the current ring change. If no change is under way,
    /// returns whether this node wants to start one by leaving and moving its partitions to other members.
    pub(super) fn has_done_its_part(&self, cluster: &Cluster, data: &Data, departure: &Departure) -> bool {
        let view = &cluster.view;
        match view.copied_change() {
            Some(change) => {
                let is_me = change == Reshaping::Leaves(view.me);
                view.is_agreed && (is_me || data.copying.has_copied == Some(change))
            }
            None if view.is_moving() => self.has_compared(cluster, data),
            None => !view.is_copying && departure.wants_to_give_up(cluster),
        }
    }
}
