//! An operator who makes the keyspace linearizable while clients use it.

use crate::history::MachineId;
use crate::plan::FaultKind;
use crate::world::{ScheduledEvent, World};
use esker_cluster::Event;
use std::time::Duration;

impl World {
    /// Asks any machine for the planned mode, until all machines have it.
    pub(crate) fn change_mode(&mut self) {
        if self.has_planned_mode() {
            return;
        }
        let (name, mode) = ("default".to_owned(), Some(self.plan.mode));
        let machine = self.random.index(self.plan.machines.len());
        self.command(machine, Event::ChangeKeyspace { name, mode, replicas: None });
        self.after(Duration::from_millis(300), ScheduledEvent::ChangeMode);
    }

    /// Cuts a machine off when the leader has stored the new mode, so that it may keep the old one.
    pub(crate) fn on_new_mode(&mut self) {
        if self.busy {
            let machine = self.random.index(self.plan.machines.len());
            self.network_fault(FaultKind::Isolate, machine);
        }
    }

    /// Whether a machine knows the planned mode. Always true if the schedule does not change the mode.
    pub(crate) fn knows_planned_mode(&self, machine: MachineId) -> bool {
        self.plan.first_mode.is_none()
            || self.known_at(machine).is_some_and(|(_, state)| state.keyspaces[0].mode == self.plan.mode)
    }

    pub(crate) fn has_planned_mode(&self) -> bool {
        (0..self.plan.machines.len()).all(|machine| self.knows_planned_mode(machine))
    }
}
