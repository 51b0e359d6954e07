//! What the passes over damaged tables have in common: the size of a step, its result, and the pause.

use crate::store::keyspace::KeyspaceId;
use crate::store::operation::Gaps;
use esker::Slice;

/// A step ends after it has read this many records, or more than [`READ_BYTES`] bytes of separate values.
const READ_RECORDS: usize = 256;
const READ_BYTES: usize = 4 << 20;
/// A step ends after it has found this many damaged keys.
const HEALED_KEYS: usize = 32;
/// The pause after a pass that has found damaged keys. They are healed meanwhile.
const PAUSE_MILLIS: u64 = 30_000;

/// The result of a step.
#[derive(Debug, Default)]
pub(crate) struct Mended {
    /// Keys that other replicas must heal.
    pub(crate) unreadable: Vec<(KeyspaceId, Slice)>,
    /// Those of each damaged table.
    pub(crate) gaps: Vec<Gaps>,
    /// Whether more work is ready, so that the next step can follow immediately.
    pub(crate) more: bool,
}

/// What a step has read so far.
#[derive(Default)]
pub(super) struct StepBudget {
    records: usize,
    damaged: usize,
    pub(super) bytes: usize,
}

impl StepBudget {
    pub(super) fn count_record(&mut self, is_damaged: bool) {
        self.records += 1;
        self.damaged += usize::from(is_damaged);
    }

    pub(super) fn is_spent(&self) -> bool {
        self.records >= READ_RECORDS || self.bytes > READ_BYTES || self.damaged >= HEALED_KEYS
    }
}

/// The pause before a pass. The default is none.
#[derive(Debug, Default)]
pub(super) struct Pause {
    end_millis: u64,
}

impl Pause {
    pub(super) fn beginning_at(wall_millis: u64) -> Pause {
        Pause { end_millis: wall_millis + PAUSE_MILLIS }
    }

    /// A clock that was set back does not prolong it.
    pub(super) fn lasts(&self, wall_millis: u64) -> bool {
        (1..=PAUSE_MILLIS).contains(&self.end_millis.saturating_sub(wall_millis))
    }
}
