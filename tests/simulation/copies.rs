//! An operator who changes the number of copies of each key. In the end, each key has the planned number
//! again.

use crate::plan::Focus;
use crate::world::{ScheduledEvent, World};
use esker_cluster::{ClusterState, Event};
use std::time::Duration;

impl World {
    /// Asks a machine for another number of copies.
    pub(crate) fn resize(&mut self) {
        let replicas = if self.healed { self.plan.replicas } else { 1 + self.random.below(5) as u8 };
        let machine = self.random.index(self.plan.machines.len());
        if self.machines[machine].process.is_some() && !self.has_copies(replicas) {
            let (life, name) = (self.machines[machine].life, "default".to_owned());
            self.trace.note(self.now, || format!("machine {machine} shall change to {replicas} copies"));
            let event = Event::ChangeKeyspace { name, mode: None, replicas: Some(replicas) };
            self.step(machine, life, event);
        }
        let pause = self.random.time(Duration::from_millis(300), Duration::from_secs(3));
        self.after(pause, ScheduledEvent::Resize);
    }

    /// Whether each key has this number of copies, and no change of the number is under way.
    fn has_copies(&self, replicas: u8) -> bool {
        let has = |state: &ClusterState| state.keyspaces[0].replicas == replicas && state.resize.is_none();
        self.state.as_ref().is_some_and(has)
    }

    /// Whether each key has the planned number of copies. Always true if the schedule does not change the
    /// number.
    pub(crate) fn has_planned_copies(&self) -> bool {
        !matches!(self.plan.focus, Focus::Copies | Focus::Operators) || self.has_copies(self.plan.replicas)
    }
}
