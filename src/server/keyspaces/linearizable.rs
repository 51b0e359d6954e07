//! Transactions on linearizable keyspaces with several nodes.
//!
//! The first attempt guesses from this node's store what the keys hold. Its changes go to the cluster as a compare-and-set. If a
//! key holds something else, the cluster returns the current values, which are those of the next attempt. The proposer holds back
//! the writes of other nodes until then.

use super::fetched::{Fetched, Slot, Version};
use super::requester::Requester;
use super::responses::unexpected;
use esker::Slice;
use esker_cluster::consensus::{Group, KEPT_TURN, MAX_KEYS};
use esker_cluster::request::{self, AtomicKey, Condition, Level, Operation, Response};
use esker_cluster::store::{StoreOperation, StoreOutcome};
use esker_redis::ErrorReply;
use esker_redis::keyspace::{Attempt, Later, Transaction};
use esker_redis::value::{StoredValue, now_ms};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, timeout_at};

const CROSS_SLOT: ErrorReply = ErrorReply::fixed(
    "CROSSSLOT Keys in request don't hash to the same slot: on several nodes, keys that change together need the same hash tag, as \
     in {ada}.name and {ada}.mail",
);

/// A first attempt stops reading values from the local store after this many bytes.
const GUESSED_BYTES: usize = 8 << 20;

struct CompareAndSet {
    requester: Requester,
    fetched: Fetched<Vec<Slot<Slice>>>,
    /// How often the cluster has returned the current values. While this is 0, the values are only a guess.
    answers: u8,
    /// How many losses the request claims. The more it has, the longer the proposer waits for the next attempt.
    losses: u8,
    deadline: Instant,
    /// The lock on the keys' group, held until the command ends.
    _lock: Option<OwnedMutexGuard<()>>,
}

fn slot(key: Slice, held: Option<request::Version>) -> Slot<Slice> {
    let version = Version::Agreed(held.as_ref().map(|held| held.dot));
    Slot::new(key, held.map(|held| StoredValue { value: held.value, expires_at: held.expires_at }), version)
}

/// Prepares the first attempt. If the command may write, locks the group of `keys` against this node's other clients, and reads
/// the local values as a guess. Otherwise asks the cluster for the values.
pub(super) async fn begin(
    requester: Requester,
    keys: Vec<Slice>,
    may_write: bool,
) -> Result<Box<dyn Attempt>, ErrorReply> {
    let (count, deadline) = (keys.len(), Instant::now() + requester.keyspace.timeout);
    let lock = match Group::of_all(keys.iter().map(|key| &key[..])) {
        None if count > 0 => return Err(CROSS_SLOT),
        _ if count > MAX_KEYS => {
            return Err(ErrorReply::new(format!(
                "ERR {count} keys of one hash tag are more than the {MAX_KEYS} that can be used in one step"
            )));
        }
        Some(group) if may_write => {
            let lock = requester.keyspace.group_locks.of(group).lock_owned();
            Some(timeout_at(deadline, lock).await.map_err(|_| ErrorReply::CONTENDED)?)
        }
        _ => None,
    };
    let (mut slots, mut bytes) = (Vec::new(), 0);
    for key in keys {
        let guess = if may_write && bytes < GUESSED_BYTES { guess(&requester, &key) } else { None };
        bytes += guess.as_ref().map_or(0, |guess| guess.value.len());
        slots.push(slot(key, guess));
    }
    let attempt = Box::new(CompareAndSet {
        requester,
        fetched: Fetched(slots),
        answers: 0,
        losses: 0,
        deadline,
        _lock: lock,
    });
    if may_write { Ok(attempt) } else { attempt.commit().await?.ok_or(ErrorReply::CONTENDED) }
}

/// Reads `key` from the local store. The value may be stale.
fn guess(requester: &Requester, key: &Slice) -> Option<request::Version> {
    let read = StoreOperation::Read { keyspace: requester.id?, key: key.clone(), bodies: true };
    let (StoreOutcome::Set { set }, _) = requester.keyspace.node.store().execute(read) else { return None };
    let newest = set.newest().filter(|newest| newest.is_visible(now_ms()))?;
    Some(request::Version { value: newest.bytes()?.clone(), dot: newest.dot, expires_at: newest.expires_at })
}

impl Attempt for CompareAndSet {
    fn transaction(&mut self) -> &mut dyn Transaction {
        &mut self.fetched
    }

    fn commit(mut self: Box<Self>) -> Later<Option<Box<dyn Attempt>>> {
        Box::pin(async move {
            if self.time_left().is_zero() {
                return Err(ErrorReply::CONTENDED);
            }
            let atomic_key = |Slot { key, version, change, .. }| {
                let dot = if let Version::Agreed(dot) = version { dot } else { None };
                AtomicKey { key, condition: Condition::Holds(dot), change }
            };
            let keys: Vec<AtomicKey> = self.fetched.0.drain(..).map(atomic_key).collect();
            self.fetched.0.extend(keys.iter().map(|atomic| slot(atomic.key.clone(), None)));
            let (keyspace, operation) =
                (&self.requester.keyspace, Operation::Atomic { keys, losses: self.losses });
            match keyspace
                .node
                .request(keyspace.request(self.requester.id()?, operation, Level::Quorum))
                .await
            {
                Response::Written { acks, .. } => {
                    self.requester.acks.store(acks, Ordering::Relaxed);
                    Ok(None)
                }
                Response::Scanned { pairs, .. } => {
                    for (key, mut versions) in pairs {
                        if let Ok(at) = self.fetched.0.binary_search_by(|slot| slot.key.cmp(&key)) {
                            self.fetched.0[at] = slot(key, versions.pop());
                        }
                    }
                    self.answers = self.answers.saturating_add(1);
                    self.losses = self.answers;
                    Ok(Some(self as Box<dyn Attempt>))
                }
                other => Err(unexpected(other)),
            }
        })
    }

    fn is_confirmed(&self) -> bool {
        self.answers > 0 || self.fetched.0.is_empty()
    }

    fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    fn allow_for(&mut self, long_run: Duration) {
        self.deadline += long_run;
        if self.fetched.has_changes() {
            // Claim enough losses that the proposer waits for the next run, even if that takes twice as long.
            self.losses = self.losses.max((2.0 * long_run.div_duration_f64(KEPT_TURN)).sqrt().ceil() as u8);
        }
    }
}
