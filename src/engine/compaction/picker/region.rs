//! [`Region`]: the part of a keyspace that a compaction changes. Compactions run side by side if their
//! regions do not meet.
//!
//! A region is a range of keys in a range of runs, from the newest input to the oldest input or the output.
//! So no compaction takes another's inputs, writes where another writes, or carries newer entries past older
//! ones.
//!
//! ```text
//!   L0   ┌ [a───────────────────z] ┐
//!   L5   └ (the new run)           ┘
//!   L5     ┌ [a────h] ┐ ┌ [i────z] ┐        three regions that do not meet
//!   L6     └ [a─d][e─h]┘ └ [i────z] ┘
//! ```

use super::{Choice, InputRun, TableSpan};
use std::cmp::Reverse;

/// Orders runs from the newest to the oldest: the level, and the id of the run.
pub(super) type Age = (usize, Reverse<u64>);

/// See the head of this file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Region {
    /// `None` stands for all keys.
    span: Option<TableSpan>,
    newest: Age,
    oldest: Age,
}

impl Region {
    /// The whole keyspace.
    pub(crate) const ALL: Region =
        Region { span: None, newest: (0, Reverse(u64::MAX)), oldest: (usize::MAX, Reverse(0)) };

    /// The smallest region that has all inputs and outputs of `choice`.
    pub(crate) fn of(choice: &Choice) -> Region {
        let outputs: Vec<Age> = match choice {
            Choice::Compact(compaction) => vec![(compaction.output_level, Reverse(compaction.output_run))],
            Choice::Move { to_level, to_runs, .. } => {
                to_runs.iter().map(|&run| (*to_level, Reverse(run))).collect()
            }
            Choice::Drop { .. } => Vec::new(),
        };
        let ages = choice.inputs().iter().map(InputRun::age).chain(outputs);
        match (TableSpan::of_inputs(choice.inputs()), ages.clone().min(), ages.max()) {
            (Some(span), Some(newest), Some(oldest)) => Region::new(span, newest, oldest),
            _ => Region::ALL,
        }
    }

    /// The keys of `span` in two runs, and in those between them.
    pub(super) fn new(span: TableSpan, one: Age, other: Age) -> Region {
        Region { span: Some(span), newest: one.min(other), oldest: one.max(other) }
    }

    pub(crate) fn meets(&self, other: &Region) -> bool {
        self.newest <= other.oldest
            && other.newest <= self.oldest
            && self.span.as_ref().zip(other.span.as_ref()).is_none_or(|(a, b)| a.meets(b))
    }

    /// Whether it has all runs of `other`, and meets its keys.
    pub(crate) fn has_runs_of(&self, other: &Region) -> bool {
        self.meets(other) && self.newest <= other.newest && other.oldest <= self.oldest
    }

    /// Whether the region has only runs that are older than this one.
    pub(super) fn lies_below(&self, run: Age) -> bool {
        run < self.newest
    }
}
