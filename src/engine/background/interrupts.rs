//! When a compaction gives up or hurries, so that nobody waits for its rate limit.
//!
//! One that gives up removes what it has written. Background work picks anew, and a manual compaction repeats
//! its step.

use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::space::Work;
use crate::store::Core;
use std::sync::atomic::Ordering;

pub(super) const INTERRUPTED: Error = Error::Busy { what: "the compaction was interrupted" };

/// Fails if the compactions of a keyspace must give up.
pub(super) fn check(keyspace: &KeyspaceState) -> Result<()> {
    if keyspace.stop.load(Ordering::Acquire) {
        return Err(Error::Closed);
    }
    // Otherwise a program that drops tables all the time would let no compaction end, and stop its own
    // writers for good.
    if keyspace.claims.are_wanted() && !keyspace.backlog.debt().slows_writers() {
        Err(INTERRUPTED)
    } else {
        Ok(())
    }
}

/// Whether somebody waits for a claim of the keyspace, for space, or for the close.
pub(super) fn is_urgent(core: &Core, keyspace: &KeyspaceState) -> bool {
    (keyspace.claims.are_wanted() && keyspace.backlog.debt().slows_writers())
        || core.store.disk.is_at(Work::Freeing)
        || core.locks.is_catching_up.load(Ordering::Relaxed)
}

/// Takes the result of a step, which says whether more may follow. After an interrupt, more does.
pub(super) fn go_on(step: Result<bool>) -> Result<bool> {
    if matches!(step, Err(Error::Busy { .. })) { Ok(true) } else { step }
}

/// Runs a compaction of `keyspace`, which returns whether there was any work. Hides the errors after which
/// background work goes on.
pub(super) fn tolerate(keyspace: &KeyspaceState, compact: impl FnOnce() -> Result<bool>) -> Result<bool> {
    let damaged = keyspace.unreadable.count();
    match go_on(compact()) {
        // A damaged table was found. The next pick avoids it.
        Err(_) if keyspace.unreadable.count() > damaged => Ok(true),
        // The store is closing, or the keyspace was dropped.
        Err(Error::Closed) => Ok(false),
        done => done,
    }
}
