//! Transactions on a keyspace with several copies and no consensus.
//!
//! They are not atomic. Each write carries the causal context of its read. So a concurrent write is kept as a
//! sibling. In the mode `last_write_wins` it wins over a change of the expiry, which is sent as a
//! [rewrite](Context::for_rewrite).

use super::requester::Requester;
use super::siblings::single_value;
use esker::Slice;
use esker_cluster::causality::{ConflictMode, Context};
use esker_cluster::request::{Level, Request};
use esker_cluster::store::Change;
use esker_redis::ErrorReply;
use esker_redis::keyspace::{Attempt, Later, Transaction};
use esker_redis::value::is_collection;
use esker_replicated::fetched::{Fetched, Slot, Version};
use esker_replicated::responses::{failed, found};

struct QuorumAttempt {
    requester: Requester,
    fetched: Fetched<Vec<Slot<Slice>>>,
    /// The causal context of each slot.
    contexts: Vec<Context>,
    rewrites: Rewrites,
}

/// Says whether a change must give way to concurrent writes.
type Rewrites = fn(&Change) -> bool;

pub(super) fn rewrites_of(command: &str) -> Rewrites {
    match command {
        // With `KEEPTTL`. It brings a new value.
        "set" => |_| false,
        // The fence of the collector of pages.
        "del" => |_| true,
        // An expiry in the past deletes as `DEL` does.
        _ => |change| *change != Change::Delete,
    }
}

/// Reads the keys from the replicas.
pub(super) async fn begin(
    requester: Requester,
    keys: Vec<Slice>,
    rewrites: Rewrites,
) -> Result<Box<dyn Attempt>, ErrorReply> {
    let reads = keys.iter().map(|key| requester.read(key.clone())).collect::<Result<_, _>>()?;
    let (siblings, mut slots, mut contexts) = (requester.siblings(), Vec::new(), Vec::new());
    for (key, response) in keys.into_iter().zip(requester.request_all(reads).await) {
        let (versions, context) = found(response)?;
        slots.push(Slot::new(key, single_value(versions, siblings)?, Version::Unknown));
        contexts.push(context);
    }
    Ok(Box::new(QuorumAttempt { requester, fetched: Fetched(slots), contexts, rewrites }))
}

/// Reads the keys from this node's store, for a `WATCH` before the ring is sealed. Whatever writes seals the
/// ring first.
pub(super) fn begin_unsealed(requester: Requester, keys: Vec<Slice>) -> Result<Box<dyn Attempt>, ErrorReply> {
    let slot = |key: Slice| {
        let Some(id) = requester.id else { return Ok(Slot::new(key, None, Version::unwritten())) };
        let seen = requester
            .keyspace
            .node
            .store()
            .see(id, &key, requester.keyspace.node.now_ms())
            .map_err(failed)?;
        Ok(Slot::of_seen(key, id, &seen))
    };
    let fetched = Fetched(keys.into_iter().map(slot).collect::<Result<_, ErrorReply>>()?);
    Ok(Box::new(QuorumAttempt { requester, fetched, contexts: Vec::new(), rewrites: |_| false }))
}

/// The request for a change that brings no new value.
fn rewrite(requester: &Requester, key: Slice, change: Change, read: Context) -> Result<Request, ErrorReply> {
    let is_marked = match (requester.keyspace.mode(), &change) {
        (Some(ConflictMode::LastWriteWins), _) => true,
        // A replaced header may have lost its pages.
        (Some(ConflictMode::Causal), Change::Put { value, .. }) => is_collection(value),
        _ => false,
    };
    if !is_marked {
        return requester.write(key, change, Some(read));
    }
    let request = requester.write(key, change, Some(read.for_rewrite()))?;
    // A fallback cannot tell whether the value was replaced.
    Ok(if request.level == Level::Any { Request { level: Level::One, ..request } } else { request })
}

impl Attempt for QuorumAttempt {
    fn transaction(&mut self) -> &mut dyn Transaction {
        &mut self.fetched
    }

    fn commit(self: Box<Self>) -> Later<Option<Box<dyn Attempt>>> {
        let QuorumAttempt { requester, fetched, contexts, rewrites } = *self;
        Box::pin(async move {
            let mut writes = Vec::new();
            for (slot, context) in fetched.0.into_iter().zip(contexts) {
                slot.check(&requester.server.redis.options)?;
                match slot.change {
                    Some(change) if rewrites(&change) => {
                        writes.push(rewrite(&requester, slot.key, change, context)?)
                    }
                    Some(change) => writes.push(requester.write(slot.key, change, Some(context))?),
                    None => {}
                }
            }
            requester.write_all(writes).await.map(|()| None)
        })
    }
}
