//! Tells the rollbacks in place that a cluster must detect from those that it cannot.
//!
//! Only a mark that another node has heard reveals such a rollback. Without one, the cluster is as if the
//! lost writes had never been made. A leader may then use an epoch again, whose first state nobody else has
//! stored.

use crate::history::MachineId;
use crate::world::World;
use esker_cluster::NodeId;
use esker_cluster::message::{Envelope, Message};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Rollbacks {
    /// The directories that were rolled back in place and not opened since, by their creation times.
    pub(crate) in_place: BTreeSet<u64>,
    /// The highest mark of each node that has reached a running process.
    heard: BTreeMap<NodeId, u64>,
}

impl World {
    pub(crate) fn note_marks(&mut self, to: MachineId, envelope: &Envelope) {
        if let Message::Gossip(gossip) = &envelope.message
            && self.machines[to].process.is_some()
        {
            for &(node, mark) in &gossip.marks {
                let heard = self.rollbacks.heard.entry(node).or_default();
                *heard = mark.max(*heard);
            }
        }
    }

    /// If `machine` has started after a rollback that no mark reveals, forgets the states that were lost with
    /// it. One that still arrives somewhere counts again.
    pub(crate) fn forget_unseen_states(&mut self, machine: MachineId) {
        let machine = &self.machines[machine];
        let Some(process) = &machine.process else { return };
        let identity = process.store.identity();
        let is_revealed = self.rollbacks.heard.get(&identity.node).is_some_and(|&mark| mark > identity.claim);
        if self.rollbacks.in_place.remove(&machine.born) && !is_revealed {
            let kept = process.node.cluster_state().map_or(0, |state| state.epoch);
            self.epochs
                .retain(|id, state| state.epoch <= kept || self.holders[id].iter().ne([&identity.node]));
        }
    }
}
