//! [`ClockNote`]: what a node's gossip says of its clocks. It travels as marks, which older nodes ignore.

use crate::causality::Lead;
use crate::id::NodeId;

const FLOOR: NodeId = NodeId(0x636c_6f63_6b32);
const JUMPS: NodeId = NodeId(0x636c_6f63_6b33);

/// What a node's gossip says of its clocks. Releases before 0.1.4 send none.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockNote {
    pub(super) lead: Lead,
    /// The least time of writes.
    pub(super) floor_millis: u64,
    /// How often the wall clock has jumped since the node started.
    pub(super) jumps: u64,
}

impl ClockNote {
    pub(super) fn to_marks(self) -> [(NodeId, u64); 3] {
        [self.lead.to_mark(), (FLOOR, self.floor_millis), (JUMPS, self.jumps)]
    }

    pub(super) fn among(marks: &[(NodeId, u64)]) -> Option<ClockNote> {
        let number = |id| marks.iter().find(|(mark, _)| *mark == id).map(|(_, number)| *number);
        let lead = marks.iter().find_map(Lead::of_mark)?;
        Some(ClockNote { lead, floor_millis: number(FLOOR)?, jumps: number(JUMPS)? })
    }
}
