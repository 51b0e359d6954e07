//! [`Stalls`]: finds the work that makes no progress, whatever the cause.
//!
//! Each kind of work has a number that changes when it gets on. Work whose number has stayed the same for
//! half a minute has stalled. A repeated attempt must not change the number.

use super::cluster::Cluster;
use super::data::Data;
use crate::id::NodeId;
use crate::tree::CollectTree;
use std::collections::BTreeMap;
use std::time::Duration;

const STALLED_AFTER: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Something that should end by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// A change of the ring or of a keyspace.
    Change,
    /// The rebuild of this member.
    Rebuild(NodeId),
    /// The delivery of this node's hints to this member.
    Hints(NodeId),
    /// The repair that an operator has asked this node for.
    Repair,
    /// The storing of the next cluster state.
    State,
    /// The oldest operation that this node's store runs for a request.
    Store,
}

/// The work that is under way.
#[derive(Debug, Default)]
pub(super) struct Stalls {
    /// The number of each, and since when it has had it.
    watched: BTreeMap<Work, (u64, Duration)>,
    looked_at: Duration,
}

impl Stalls {
    /// `is_draining` says that this node wants to leave, which the cluster state may not show yet.
    pub(super) fn tick(&mut self, cluster: &Cluster, data: &Data, is_draining: bool, now: Duration) {
        if now < self.looked_at + LOOK_EVERY {
            return;
        }
        self.looked_at = now;
        let watch = |(work, number)| {
            let unchanged = self.watched.get(&work).filter(|(before, _)| *before == number);
            (work, unchanged.copied().unwrap_or((number, now)))
        };
        self.watched = under_way(cluster, data, is_draining).into_iter().map(watch).collect_tree();
    }

    /// The work that has stalled, and for how long it has made no progress.
    pub(super) fn stalled(&self) -> impl Iterator<Item = (Work, Duration)> {
        let idle = self.watched.iter().map(|(work, (_, since))| (*work, self.looked_at - *since));
        idle.filter(|(_, time)| *time >= STALLED_AFTER)
    }

    pub(super) fn has(&self, work: Work) -> bool {
        self.stalled().any(|(stalled, _)| stalled == work)
    }
}

/// This node's [steps](crate::membership::Note::steps).
pub(super) fn own_steps(cluster: &Cluster, data: &Data) -> u64 {
    let copied = data.copying.rebuild.as_ref().map_or(0, |rebuild| rebuild.steps());
    let delivered = if cluster.view.waits_for_hints() { data.handoff.totals().delivered } else { 0 };
    copied + data.anti_entropy.exchange.steps() + delivered
}

fn under_way(cluster: &Cluster, data: &Data, is_draining: bool) -> Vec<(Work, u64)> {
    let (view, mut works) = (&cluster.view, Vec::new());
    let steps = |node: NodeId| {
        if node == view.me {
            own_steps(cluster, data)
        } else {
            cluster.peers.note(node).map_or(0, |note| note.steps)
        }
    };
    if is_draining || cluster.state().is_some_and(|state| state.is_changing()) {
        works.push((
            Work::Change,
            view.members.keys().copied().map(steps).fold(view.epoch, u64::wrapping_add),
        ));
    } else if !cluster.formation.is_idle() {
        works.push((Work::State, view.epoch));
    }
    for &node in view.members.keys() {
        if view.is_reachable(node) && !view.is_readable(node) && view.joining != Some(node) {
            works.push((Work::Rebuild(node), steps(node)));
        }
    }
    for (node, _) in data.handoff.waiting().filter(|(node, _)| view.is_reachable(*node)) {
        works.push((Work::Hints(node), data.handoff.finished_for(node)));
    }
    if let Some(repair) = data.anti_entropy.repair_status().filter(|repair| !repair.done) {
        works.push((Work::Repair, repair.sent + repair.fetched));
    }
    works.extend(data.replica.oldest_pending().map(|ticket| (Work::Store, ticket.0)));
    works
}
