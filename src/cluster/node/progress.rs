//! The progress of the members that copy data. Each measures its own, and gossip tells the others.

use super::{Node, NodeStatus};
use crate::id::NodeId;
use crate::membership::CopyProgress;
use crate::rebuild::Pace;
use std::time::Duration;

/// The time between two measurements. A node that copies data checks its timers after each page, which is too often to measure.
const MEASURE_EVERY: Duration = Duration::from_millis(100);

/// Measures the progress of this node's copying.
#[derive(Debug, Default)]
pub(super) struct Meter {
    pace: Pace,
    next_at: Duration,
    /// The last measurement. `None` if the node copies nothing.
    pub(super) progress: Option<CopyProgress>,
}

impl Node {
    pub(super) fn tick_progress(&mut self, now: Duration) {
        let Some(rebuild) = &self.rebuild else {
            self.meter = Meter::default();
            return;
        };
        if now >= self.meter.next_at {
            let share = rebuild.share_done();
            let seconds_left = self.meter.pace.seconds_left(share, now);
            self.meter.progress = Some(CopyProgress { per_mille: (share * 1000.0) as u16, seconds_left });
            self.meter.next_at = now + MEASURE_EVERY;
        }
    }

    /// The progress of a member, if it is up and copies data.
    pub(super) fn progress_of(&self, node: NodeId) -> Option<CopyProgress> {
        if node == self.identity.node {
            return self.meter.progress;
        }
        self.membership.as_ref()?.note(node)?.copying.filter(|_| self.view.is_reachable(node))
    }
}

impl NodeStatus {
    /// Describes the ring change that is under way, with the progress of the slowest member.
    pub fn progress(&self) -> Option<String> {
        let change = self.ring_change.as_ref()?;
        let copying = self.members.iter().filter_map(|member| member.copying);
        let slowest = copying.max_by_key(|progress| progress.seconds_left.unwrap_or(u32::MAX));
        Some(slowest.map_or_else(|| change.clone(), |progress| format!("{change}: {progress}")))
    }
}
