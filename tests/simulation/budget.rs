//! [`Budget`]: limits how many faults may coincide. At most one replica of any key may be destroyed at a
//! time: wiped, replaced by a copy, or damaged by flipped bits. The next replica may follow when the
//! destroyed one has all its data again.

use crate::history::MachineId;

/// Limits how many faults may coincide.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// The machine whose replicas are destroyed.
    destroyed: Option<MachineId>,
}

impl Budget {
    /// Whether this machine's replicas may be destroyed now.
    pub(crate) fn may_destroy(&self, machine: MachineId) -> bool {
        self.destroyed.is_none_or(|destroyed| destroyed == machine)
    }

    /// Records that this machine's replicas are destroyed.
    pub(crate) fn destroy(&mut self, machine: MachineId) {
        self.destroyed = Some(machine);
    }

    /// The machine whose replicas are destroyed.
    pub(crate) fn destroyed(&self) -> Option<MachineId> {
        self.destroyed
    }

    /// Records that the destroyed replicas are complete again.
    pub(crate) fn rebuilt(&mut self) {
        self.destroyed = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_machine_is_destroyed_at_a_time() {
        let mut budget = Budget::default();
        assert!(budget.may_destroy(0) && budget.may_destroy(1));
        budget.destroy(0);
        assert!(budget.may_destroy(0) && !budget.may_destroy(1));
        budget.rebuilt();
        assert!(budget.may_destroy(1));
    }
}
