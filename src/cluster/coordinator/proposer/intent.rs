//! [`Intent`]: a get, a write or an atomic request in one common form: a list of keys, each with a condition
//! and an optional change.

use crate::causality::{Context, Dot, Sibling, VectorClock};
use crate::consensus::{Group, MAX_KEYS, is_journal};
use crate::request::{AtomicKey, Condition, Operation, Rejection, Request, Response, Version};
use crate::store::{Change, KeyspaceId, MAX_ATOMIC_BYTES, MAX_USER_KEY_LEN};
use esker::Slice;
use std::collections::BTreeSet;
use std::time::Duration;

/// A valid request for a linearizable keyspace. Its level and durability have no effect.
#[derive(Clone, Debug)]
pub(in crate::coordinator) struct Intent {
    pub(in crate::coordinator) request: Request,
    pub(in crate::coordinator) group: Group,
    pub(in crate::coordinator) keys: Vec<AtomicKey>,
    pub(in crate::coordinator) deadline: Duration,
}

/// Returns the combined length of a key and its new value, in bytes.
pub(super) fn pair_len(key: &AtomicKey) -> usize {
    key.key.len() + key.change.as_ref().map_or(0, Change::value_len)
}

pub(super) fn too_large() -> Rejection {
    Rejection::Invalid(format!(
        "the keys with their old and new values have more than {MAX_ATOMIC_BYTES} bytes: use fewer keys at once"
    ))
}

impl Intent {
    pub(in crate::coordinator) fn of(request: Request, now: Duration) -> Result<Intent, Rejection> {
        let keys = match &request.operation {
            Operation::Get { key, .. } => vec![AtomicKey::read(key.clone())],
            Operation::Write { key, change, context } => {
                let newest =
                    |context: &Context| context.clock().entries().iter().copied().max_by_key(|dot| dot.age());
                let condition = context.as_ref().map(newest).map_or(Condition::Any, Condition::Holds);
                vec![AtomicKey { key: key.clone(), condition, change: Some(change.clone()) }]
            }
            Operation::Atomic { keys, .. } => keys.clone(),
            Operation::Scan { .. } | Operation::Clear => {
                let what = "a linearizable keyspace cannot be cleared in one step: delete the keys";
                return Err(Rejection::Invalid(what.to_owned()));
            }
        };
        let (group, deadline) = (check(&keys)?, now + request.timeout);
        Ok(Intent { request, group, keys, deadline })
    }

    pub(in crate::coordinator) fn keyspace(&self) -> KeyspaceId {
        self.request.keyspace
    }

    /// Identifies the group among those of all keyspaces.
    pub(super) fn group_id(&self) -> (KeyspaceId, Group) {
        (self.keyspace(), self.group.clone())
    }

    pub(in crate::coordinator) fn is_write(&self) -> bool {
        self.request.operation.is_write()
    }

    /// Returns the keys of the request, followed by the journal's key if the group has a journal.
    pub(in crate::coordinator) fn keys_to_read(&self) -> Vec<Slice> {
        self.keys.iter().map(|key| &key.key).chain(self.group.journal()).cloned().collect()
    }

    /// Builds the response for a request that writes nothing. `held` yields the chosen write of each key,
    /// none of which has expired.
    pub(in crate::coordinator) fn unchanged<'s>(
        &self,
        mut held: impl Iterator<Item = Option<&'s Sibling>>,
        replied: u32,
    ) -> Response {
        let version = |held: &Sibling| {
            Some(Version { value: held.bytes()?.clone(), dot: held.first_dot(), expires_at: held.expires_at })
        };
        let versions = |held: Option<&Sibling>| Vec::from_iter(held.and_then(version));
        match self.request.operation {
            Operation::Get { .. } => {
                let held = held.next().flatten();
                Response::Found {
                    versions: versions(held),
                    context: context_of(held.map(Sibling::first_dot)),
                    replied,
                }
            }
            Operation::Write { .. } => Response::Rejected(Rejection::Conflict),
            _ => {
                let keys = self.keys.iter().map(|key| key.key.clone());
                Response::Scanned { pairs: keys.zip(held.map(versions)).collect(), next: None }
            }
        }
    }

    /// Builds the response for a request whose changes were chosen under `dot`.
    pub(in crate::coordinator) fn written(&self, dot: Dot, acks: u32) -> Response {
        Response::Written { context: context_of((self.keys.len() == 1).then_some(dot)), acks, fallbacks: 0 }
    }
}

/// Returns the context of a key whose current value or tombstone has the id `dot`.
fn context_of(dot: Option<Dot>) -> Context {
    Context::from(VectorClock::from_iter(dot))
}

/// Checks the keys of a request, and returns their group.
fn check(keys: &[AtomicKey]) -> Result<Group, Rejection> {
    let names = || keys.iter().map(|key| &key.key[..]);
    let what = match Group::of_all(names()) {
        _ if keys.len() > MAX_KEYS => {
            format!("{} keys are more than the {MAX_KEYS} of one atomic request", keys.len())
        }
        None => {
            "the keys of an atomic request need the same hash tag, as in {ada}.name and {ada}.mail".to_owned()
        }
        Some(_) if names().collect::<BTreeSet<_>>().len() < keys.len() => "a key is named twice".to_owned(),
        Some(_) if names().any(is_journal) => "keys that end with `\\0esker.journal` are reserved".to_owned(),
        Some(group) if names().chain([&group.key()[..]]).any(|key| key.len() > MAX_USER_KEY_LEN) => {
            format!("a key or its hash tag is too long; the limit is {MAX_USER_KEY_LEN} bytes")
        }
        Some(_) if keys.len() > 1 && keys.iter().map(pair_len).sum::<usize>() > MAX_ATOMIC_BYTES => {
            return Err(too_large());
        }
        Some(group) => return Ok(group),
    };
    Err(Rejection::Invalid(what))
}
