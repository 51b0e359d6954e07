//! Rewrites tables of which [much has expired](crate::expiry::ExpiryTally::half_expired_at), by the expiry of
//! single entries.
//!
//! Other compactions drop such entries too. But some tables may never be compacted, for example if keys are
//! written in ascending order. A rewrite leaves deletes where older tables may hold the keys, and other
//! pickers move those deletes to deeper levels.

use super::{Choice, Pick, PickContext, Reason, by_age};
use crate::manifest::Version;

/// Picks the deepest such table first. Later rewrites of the tables above it then need to keep fewer deletes.
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    for (level, run) in by_age(version).rev().filter(|(_, run)| run.tables.extremes().has_expiring) {
        let expired = run.tables.iter().rfind(|table| {
            table.half_expired_at.is_some_and(|millis| context.expired.has_passed(table.min_seqno, millis))
                && !(context.is_unreadable)(table)
                && context.is_table_free(level, run.id, table)
        });
        if let Some(table) = expired {
            let choice = Choice::rewrite(version, table.number)?;
            return Some(Pick { choice, reason: Reason::ExpiredEntries, score: 0.5 });
        }
    }
    None
}
