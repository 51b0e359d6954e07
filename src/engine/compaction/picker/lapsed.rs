//! Rewrites tables in which half of the bytes belong to entries with an expiry that has passed.
//!
//! Other merges drop such entries too. But they may never come to a table, for example if keys only ascend. A rewrite frees at
//! least as many bytes as it writes. It leaves deletes where older tables may hold the keys, and other pickers bring those down.

use super::{Choice, Pick, PickContext, Reason};
use crate::manifest::Version;

/// The deepest such table, so that fewer deletes must be left in the tables above it.
pub(super) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let lapsed = version.tables().filter(|table| {
        table.half_expired_at.is_some_and(|millis| millis <= context.now_millis)
            && !(context.is_unreadable)(table)
    });
    let choice = Choice::rewrite(version, lapsed.last()?.number)?;
    Some(Pick { choice, reason: Reason::Lapsed, score: 0.5 })
}
