//! Rewrites the tables that an interrupted compaction has left [clipped](crate::compaction::Steps).
//!
//! Their files are larger than what they hold, and they count for more entries and long values than they
//! have. And only the outputs of their compaction can tell a repair of the clip. So this comes before all
//! else. It is little work: at most one table of each run.

use super::{Choice, OVERDUE, Pick, PickContext, Reason};
use crate::manifest::Version;

/// See the head of this file. A running compaction has claimed the tables that it has clipped.
pub(crate) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let clipped = version.tables().filter(|table| table.clipped && table.own);
    let mut rewrites = clipped.filter_map(|table| Choice::rewrite(version, table.number));
    let choice = rewrites.find(|choice| context.can_run(choice))?;
    Some(Pick { choice, reason: Reason::Clipped, score: OVERDUE })
}
