//! Machines that are gone for good. An operator removes each from the cluster. Later a new one joins in its
//! place.

use crate::history::{Loss, MachineId};
use crate::machine::Machine;
use crate::world::{ScheduledEvent, World};
use esker_cluster::{Event, NodeId};
use std::time::Duration;

impl World {
    pub(crate) fn is_gone_for_good(&self, machine: MachineId) -> bool {
        self.gone_for_good.is_some_and(|(gone, _)| gone == machine) || self.recovery.gone.contains(&machine)
    }

    /// Whether all others know that a node is no member any more. A member that does not know this would take
    /// the new machine for the lost node, and give it that node's identity.
    fn all_know_loss(&self, gone: MachineId, node: NodeId) -> bool {
        let knows = |machine: &Machine| {
            let state = machine.process.as_ref().and_then(|process| process.node.cluster_state());
            machine.id == gone || state.is_some_and(|state| !state.is_member(node))
        };
        self.machines[..self.plan.machines.len()].iter().all(knows)
    }

    /// Whether all machines have all of their data. Otherwise a loss could take the last copy of something.
    fn is_whole(&self) -> bool {
        self.has_all_members() && self.machines[..self.plan.machines.len()].iter().all(Machine::is_ready)
    }

    /// Destroys a machine for good. If one is destroyed already, asks the others to go on without it, and
    /// then starts a new one in its place.
    pub(crate) fn lose_for_good(&mut self) {
        let machine = self.random.index(self.plan.machines.len());
        let process = self.machines[machine].process.as_ref();
        let node = process.map(|process| process.node.id());
        match (self.gone_for_good, node) {
            (None, Some(node)) if !self.healed && self.is_whole() => {
                self.crash(machine, Loss::Directory);
                self.forget_synced(machine);
                self.gone_for_good = Some((machine, node));
            }
            (Some((gone, node)), _) if self.all_know_loss(gone, node) => {
                self.gone_for_good = None;
                self.history.leaves += 1;
                self.machines[gone].wipe(&mut self.random);
                self.start_later(gone);
            }
            (Some((_, gone)), Some(_)) => {
                let life = self.machines[machine].life;
                self.step(machine, life, Event::Forget(gone));
            }
            _ => {}
        }
        let pause = self.random.time(Duration::from_millis(200), Duration::from_secs(1));
        self.after(pause, ScheduledEvent::Lose);
    }
}
