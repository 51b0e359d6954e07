//! Two operators who know nothing of each other. Each asks any machine for any change, also while another one
//! is under way.

use crate::history::MachineId;
use crate::world::{ScheduledEvent, World};
use esker_cluster::{ClusterState, Event, NodeId};
use std::time::Duration;

impl World {
    /// An operator does something, and comes back later.
    pub(crate) fn operate(&mut self) {
        self.continue_outage();
        self.empty_former_members();
        let machine = self.random.index(self.plan.machines.len());
        if self.busy {
            match self.random.below(50) {
                0..=3 => self.ask_to_leave(machine),
                4..=5 => self.abort(machine),
                6 => self.begin_outage(machine),
                7 => {
                    let replicas = 3 + self.random.below(3) as u8;
                    self.ask_for_copies(machine, replicas);
                }
                // Only a process that wakes up can be more than one change behind, and ask for votes in a
                // ring that is gone.
                8..=20 if self.plan.is_linearizable() => self.begin_outage(machine),
                _ => {}
            }
        } else if !self.has_planned_copies() {
            self.ask_for_copies(machine, self.plan.replicas);
        }
        let pause = self.random.time(Duration::from_millis(100), Duration::from_secs(1));
        self.after(pause, ScheduledEvent::Operate);
    }

    /// Gives a command to a machine.
    pub(crate) fn command(&mut self, machine: MachineId, event: Event) {
        if self.machines[machine].paused_until <= self.now {
            self.trace.note(self.now, || format!("OPERATOR at machine {machine}: {event:?}"));
            self.step(machine, self.machines[machine].life, event);
        }
    }

    /// The node of a machine and the state that it knows, if it runs and has joined.
    pub(crate) fn known_at(&self, machine: MachineId) -> Option<(NodeId, &ClusterState)> {
        let node = &self.machines[machine].process.as_ref()?.node;
        Some((node.id(), node.cluster_state().filter(|_| node.status().cluster != 0)?))
    }

    /// How many machines are no members, or were told to leave.
    pub(crate) fn departures(&self) -> usize {
        let machines = &self.machines[..self.plan.machines.len()];
        let processes = machines.iter().filter_map(|machine| machine.process.as_ref());
        let draining = processes.filter(|process| process.node.status().draining).count();
        draining
            + machines.len().saturating_sub(self.state.as_ref().map_or(0, |state| state.voters().count()))
    }

    /// Drains a machine if three others stay, which survive the loss of one.
    fn ask_to_leave(&mut self, machine: MachineId) {
        if self.departures() < 2 && self.outage.is_none() && self.known_at(machine).is_some() {
            self.command(machine, Event::Drain);
        }
    }

    fn ask_for_copies(&mut self, machine: MachineId, replicas: u8) {
        let (name, replicas) = ("default".to_owned(), Some(replicas));
        self.command(machine, Event::ChangeKeyspace { name, mode: None, replicas });
    }

    /// Takes back the change that a machine knows of.
    fn abort(&mut self, machine: MachineId) {
        let Some((_, state)) = self.known_at(machine) else { return };
        let new = state.members.iter().map(|member| member.id).find(|id| state.is_new(*id));
        if let Some(node) = state.leaving().or(new) {
            self.command(machine, Event::Forget(node));
        } else if let Some(previous) = (3..=5).find(|copies| state.takes_back(&state.keyspaces[0], *copies)) {
            self.ask_for_copies(machine, previous);
        }
    }

    /// Machines that have left join again with an empty directory.
    pub(crate) fn empty_former_members(&mut self) {
        for machine in 0..self.plan.machines.len() {
            if self.known_at(machine).is_some_and(|(node, state)| !state.is_member(node)) {
                self.history.leaves += 1;
                self.machines[machine].wipe(&mut self.random);
                self.forget_synced(machine);
                self.gone(machine);
                self.start_later(machine);
            }
        }
    }
}
