//! [`ClockNote`]: what a node's gossip says of its clocks. It travels as marks, which older nodes ignore.

use crate::causality::Shift;
use crate::id::NodeId;

const FLOOR: NodeId = NodeId(0x636c_6f63_6b32);
const MONOTONIC: NodeId = NodeId(0x636c_6f63_6b33);
const ECHO: NodeId = NodeId(0x636c_6f63_6b34);
const CONFIRMED: NodeId = NodeId(0x636c_6f63_6b35);

/// What a node's gossip says of its clocks. Releases before 0.1.4 send none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockNote {
    pub(super) shift: Shift,
    /// The least time of writes.
    pub(super) floor_millis: u64,
    pub(super) monotonic_millis: u64,
    /// The sender's time of day, if a majority has shown it. Its own wall clock may be wrong.
    pub(super) confirmed_millis: Option<u64>,
    /// The receiver's last `monotonic_millis`, plus the time since that arrived.
    pub(super) echo_millis: Option<u64>,
}

impl ClockNote {
    pub(super) fn to_marks(self) -> impl Iterator<Item = (NodeId, u64)> {
        let always = [self.shift.to_mark(), (FLOOR, self.floor_millis), (MONOTONIC, self.monotonic_millis)];
        let optional = [(ECHO, self.echo_millis), (CONFIRMED, self.confirmed_millis)];
        always.into_iter().chain(optional.into_iter().filter_map(|(id, millis)| Some((id, millis?))))
    }

    pub(super) fn among(marks: &[(NodeId, u64)]) -> Option<ClockNote> {
        let number = |id| marks.iter().find(|(mark, _)| *mark == id).map(|(_, number)| *number);
        Some(ClockNote {
            shift: marks.iter().find_map(Shift::of_mark)?,
            floor_millis: number(FLOOR)?,
            monotonic_millis: number(MONOTONIC)?,
            confirmed_millis: number(CONFIRMED),
            echo_millis: number(ECHO),
        })
    }
}
