//! [`locked`]: runs work while its keys are locked in a local keyspace. [`Unwritten`]: why it may write
//! nothing.

use super::header_locks::Paused;
use crate::error_reply::{EVICTED, ErrorReply};
use crate::keyspace::{Keyspace, Later, Reach, Transaction};
use esker::Commit;

/// What runs in a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// One command that uses no watches.
    Command,
    /// A job, or `WATCH`.
    Watching,
}

/// Why nothing was written.
pub(crate) enum Unwritten {
    /// A key no longer holds what was read.
    Changed,
    /// A watched key was written, or has expired.
    WatchBroken,
    /// The keyspace needs this preparation first.
    Unprepared(Later<()>),
    /// A database is being flushed.
    Paused(Paused),
    Failed(ErrorReply),
}

impl From<ErrorReply> for Unwritten {
    fn from(error: ErrorReply) -> Unwritten {
        Unwritten::Failed(error)
    }
}

/// Returns the keys as a transaction needs them: sorted and distinct.
pub(crate) fn sorted<'k>(keys: impl Iterator<Item = &'k [u8]>) -> Vec<&'k [u8]> {
    let mut keys: Vec<&[u8]> = keys.collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// Runs `work` while `keys` are locked, and commits. Only a local keyspace can do that.
pub(crate) fn locked(
    keyspace: &dyn Keyspace,
    keys: &[&[u8]],
    purpose: Purpose,
    work: &mut dyn FnMut(&mut dyn Transaction) -> Result<(), Unwritten>,
) -> Result<Option<Commit>, Unwritten> {
    let Reach::Local(local) = keyspace.reach() else { return Err(Unwritten::WatchBroken) };
    let mut result = Ok(());
    let mut checked = |transaction: &mut dyn Transaction| {
        result = work(transaction).and_then(|()| match keyspace.preparation() {
            Some(preparation) if transaction.has_changes() => Err(Unwritten::Unprepared(preparation)),
            _ => Ok(()),
        });
        result.is_ok()
    };
    let commit = if purpose == Purpose::Command {
        local.update(keys, &mut checked)
    } else {
        local.transact(keys, &mut checked)
    };
    match commit {
        // The command must run again, and has nothing to wait for.
        Err(error) if error == EVICTED => Err(Unwritten::Unprepared(Box::pin(async { Ok(()) }))),
        commit => commit.map_err(Unwritten::Failed).and_then(|commit| result.map(|()| commit)),
    }
}
