//! [`Place`]: where a script reads and writes its keys. A write succeeds only if the keys still hold the values that the script
//! read.

use super::caller::Seen;
use crate::database::{PlainKeyspace, ReplicatedKeyspace, ServedKeyspace, StoredValue, Workspace};
use crate::resp::command::check_atomic;
use crate::resp::context::{CommandContext, Completion};
use crate::resp::error_reply::ErrorReply;
use crate::resp::replicated::{run_after_seal, update_of_outcome};
use esker::Commit;
use esker_cluster::store::{self, KeyspaceId, StoreFailure};
use std::sync::Arc;

/// Where a script reads and writes.
pub(super) enum Place<'a> {
    Plain(&'a Arc<PlainKeyspace>),
    /// A replicated keyspace of which this node has the only copy.
    SingleCopy(&'a Arc<ReplicatedKeyspace>, KeyspaceId),
    /// The workspace of the transaction to which the script belongs.
    Transaction,
    /// A database to which nothing was ever written.
    Absent,
}

/// The advice in the error message when a keyspace does not support scripts.
const WITHOUT: &str = "use a plain keyspace or a single node";

/// Why nothing was written.
pub(super) enum Unwritten {
    /// A key no longer holds what the script has read.
    Changed,
    Failed(ErrorReply),
}

impl From<esker::Error> for Unwritten {
    fn from(error: esker::Error) -> Unwritten {
        Unwritten::Failed(error.into())
    }
}

impl From<StoreFailure> for Unwritten {
    fn from(failure: StoreFailure) -> Unwritten {
        Unwritten::Failed(failure.into())
    }
}

fn is_same(before: Option<&StoredValue>, now: Option<&StoredValue>) -> bool {
    match (before, now) {
        (Some(before), Some(now)) => {
            before.expires_at == now.expires_at && before.value.as_ref() == now.value.as_ref()
        }
        (None, None) => true,
        _ => false,
    }
}

impl<'a> Place<'a> {
    /// Returns where a script on the selected database reads and writes. The inner `Err` means that the ring must be sealed first
    /// (its keys assigned to nodes). It holds the completion that does so and runs the command again.
    pub(super) fn of(context: &CommandContext<'a>) -> Result<Result<Place<'a>, Completion>, ErrorReply> {
        if context.workspace.is_some() {
            return Ok(Ok(Place::Transaction));
        }
        check_atomic(context, &context.command.name.to_uppercase(), WITHOUT)?;
        let database = context.database()?;
        Ok(match database.keyspace() {
            ServedKeyspace::Plain(keyspace) => Ok(Place::Plain(keyspace)),
            ServedKeyspace::Replicated(keyspace) => match keyspace.single_copy() {
                Some(id) => Ok(Place::SingleCopy(keyspace, id)),
                None if database.is_absent() => Ok(Place::Absent),
                None => Err(run_after_seal(keyspace)),
            },
        })
    }

    /// Reads a key.
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
        Ok(match self {
            Place::Plain(keyspace) => keyspace.get(key)?,
            Place::SingleCopy(keyspace, id) => keyspace.get_here(*id, key)?,
            Place::Absent | Place::Transaction => None,
        })
    }

    /// Writes the changes in `workspace` if all keys in `seen` still hold the values that the script read. The check and the
    /// write are atomic.
    pub(super) fn write(&self, seen: &Seen, workspace: &Workspace) -> Result<Option<Commit>, Unwritten> {
        let keys: Vec<&[u8]> = seen.keys().map(Vec::as_slice).collect();
        // A script that only reads one key has nothing to compare.
        if keys.len() < 2 && !workspace.is_changed() {
            return Ok(None);
        }
        let same = |now: &mut dyn Iterator<Item = Option<&StoredValue>>| {
            seen.values().zip(now).all(|(before, now)| is_same(before.as_ref(), now))
        };
        match self {
            Place::Plain(keyspace) => keyspace.modify_many(keys.iter().copied(), |now| {
                if !same(&mut now.iter().map(Option::as_ref)) {
                    return Err(Unwritten::Changed);
                }
                Ok(keys.iter().map(|key| workspace.outcome(key)).collect())
            }),
            Place::SingleCopy(keyspace, id) => {
                if keyspace.single_copy() != Some(*id) {
                    let why = "TRYAGAIN another node joined while the script ran, and nothing of it was done";
                    return Err(Unwritten::Failed(ErrorReply::fixed(why)));
                }
                let written = keyspace.update_all_here(*id, &keys, |now: &[store::Seen]| {
                    let now: Vec<Option<StoredValue>> = now.iter().map(stored).collect();
                    if !same(&mut now.iter().map(Option::as_ref)) {
                        return Err(Unwritten::Changed);
                    }
                    Ok((keys.iter().map(|key| update_of_outcome(workspace.outcome(key))).collect(), ()))
                });
                written.map(|((), commit)| commit)
            }
            Place::Absent | Place::Transaction => Ok(None),
        }
    }
}

fn stored(seen: &store::Seen) -> Option<StoredValue> {
    seen.value.clone().map(|(value, expires_at)| StoredValue { value, expires_at })
}
