//! [`ClockNote`]: what a node's gossip says of its clocks. It travels as marks, which older nodes ignore.

use crate::causality::Shift;
use crate::id::NodeId;

const FLOOR: NodeId = NodeId(0x636c_6f63_6b32);
const MONOTONIC: NodeId = NodeId(0x636c_6f63_6b33);
const ECHO: NodeId = NodeId(0x636c_6f63_6b34);

/// What a node's gossip says of its clocks. Releases before 0.1.4 send none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockNote {
    pub(super) shift: Shift,
    /// The least time of writes.
    pub(super) floor_millis: u64,
    pub(super) monotonic_millis: u64,
    /// Whether a majority has shown the time of the sender's wall clock.
    pub(super) is_confirmed: bool,
    /// The receiver's last `monotonic_millis`, plus the time since that arrived.
    pub(super) echo_millis: Option<u64>,
}

impl ClockNote {
    pub(super) fn to_marks(self) -> impl Iterator<Item = (NodeId, u64)> {
        let monotonic = self.monotonic_millis << 1 | u64::from(self.is_confirmed);
        let always = [self.shift.to_mark(), (FLOOR, self.floor_millis), (MONOTONIC, monotonic)];
        always.into_iter().chain(self.echo_millis.map(|millis| (ECHO, millis)))
    }

    pub(super) fn among(marks: &[(NodeId, u64)]) -> Option<ClockNote> {
        let number = |id| marks.iter().find(|(mark, _)| *mark == id).map(|(_, number)| *number);
        let monotonic = number(MONOTONIC)?;
        Some(ClockNote {
            shift: marks.iter().find_map(Shift::of_mark)?,
            floor_millis: number(FLOOR)?,
            monotonic_millis: monotonic >> 1,
            is_confirmed: monotonic & 1 != 0,
            echo_millis: number(ECHO),
        })
    }
}
