//! [`Replicas`]: a replicated keyspace whose requests go through the node.
//!
//! Reads, blind writes and deletes are one request for each key. They are sent together, along with those of
//! other commands in the same pipeline.

use super::node_requests::{FollowUp, NodeRequests};
use super::quorum;
use super::requester::Requester;
use super::siblings::single_value;
use crate::config::Siblings;
use crate::database::TO_LINEARIZABLE;
use esker::Slice;
use esker_cluster::consensus::Group;
use esker_cluster::request::{Operation, Response};
use esker_cluster::store::Change;
use esker_redis::keyspace::{Answer, AnswerAll, Attempt, KeyAccess, Later, Outbox, Put, Remote, Sent};
use esker_redis::{Args, ErrorReply, Reply};
use esker_replicated::linearizable;
use esker_replicated::responses::{all_written, found};
use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Which copies a replicated keyspace has, and how they agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copies {
    /// This node's store has the only copy.
    Single,
    /// This node is the only member of its cluster, and no write has sealed the ring yet.
    Unsealed,
    /// Other nodes have copies, or this node has no cluster yet.
    Quorum,
    /// Other nodes have copies, and requests go through consensus.
    Linearizable,
}

/// A replicated keyspace, reached through the node.
pub(super) struct Replicas {
    pub(super) requester: Requester,
    pub(super) copies: Copies,
}

impl Remote for Replicas {
    fn get(&self, outbox: Outbox<'_>, key: &[u8], counts: bool, answer: Answer) -> Result<Sent, ErrorReply> {
        let requester = &self.requester;
        let (siblings, lookups) = (requester.siblings(), counts.then(|| requester.server.lookups.clone()));
        Ok(requester.send(outbox, requester.read(key.into())?, move |response, reply| {
            let (versions, _) = found(response)?;
            lookups.iter().for_each(|lookups| lookups.count(!versions.is_empty()));
            answer(single_value(versions, siblings)?.as_ref(), reply)
        }))
    }

    fn get_all(
        &self,
        outbox: Outbox<'_>,
        keys: Args<'_>,
        ignores_content: bool,
        answer: AnswerAll,
    ) -> Result<Sent, ErrorReply> {
        let (requester, (keys, positions)) = (&self.requester, distinct(keys.iter()));
        let reads = keys
            .into_iter()
            .map(|key| Ok((requester.read(key)?, None)))
            .collect::<Result<_, ErrorReply>>()?;
        let siblings = if ignores_content { Siblings::Newest } else { requester.siblings() };
        let lookups = requester.server.lookups.clone();
        let answer = move |responses: Vec<Response>, reply: &mut Reply<'_>| {
            let stored = |response| single_value(found(response)?.0, siblings);
            let values = responses.into_iter().map(stored).collect::<Result<Vec<_>, ErrorReply>>()?;
            let named: Vec<_> = positions.into_iter().map(|position| values[position].clone()).collect();
            named.iter().for_each(|stored| lookups.count(stored.is_some()));
            answer(&named, reply)
        };
        Ok(NodeRequests::add_all(outbox, &requester.keyspace.node, reads, Box::new(answer)))
    }

    /// Each pair is a separate write, and the reply reports the first error.
    fn put_all(&self, outbox: Outbox<'_>, puts: &[Put<'_>]) -> Result<Sent, ErrorReply> {
        let write = |put: &Put<'_>| {
            self.requester.write(
                put.key.into(),
                Change::Put { value: put.value.into(), expires_at: put.expires_at },
                None,
            )
        };
        // The writes run concurrently, so only the last value of each key is written.
        if let [earlier @ .., last] = puts
            && earlier.iter().all(|put| put.key == last.key)
        {
            // Later writes to the group share a round as long as this one is under way.
            let round = (self.copies == Copies::Linearizable)
                .then(|| self.requester.keyspace.rounds.keep_in_use(Group::of(last.key)));
            return Ok(self.requester.send_write(outbox, write(last)?, move |_, _, reply| {
                drop(round);
                reply.ok();
            }));
        }
        let (mut seen, requester) = (HashSet::new(), self.requester.clone());
        let writes =
            puts.iter().rev().filter(|put| seen.insert(put.key)).map(write).collect::<Result<_, _>>()?;
        Ok(Sent::Alone(Box::pin(
            async move { requester.write_all(writes).await.map(|()| b"+OK\r\n".to_vec()) },
        )))
    }

    /// Each delete covers only what was read, so a concurrent write is kept, unless the keyspace has the mode
    /// `last_write_wins`.
    fn delete_all(&self, outbox: Outbox<'_>, keys: Args<'_>) -> Result<Sent, ErrorReply> {
        let requester = &self.requester;
        let (id, level) = (requester.id()?, requester.levels.write);
        let delete = |key: Slice| {
            let (read, keyspace) = (requester.read(key.clone())?, requester.keyspace.clone());
            let follow_up: FollowUp = Box::new(move |response| match response {
                Response::Found { versions, context, .. } if !versions.is_empty() => {
                    // In a linearizable keyspace, a context would make the delete fail after a concurrent
                    // write.
                    let context = keyspace.by_consensus().is_none().then_some(context);
                    Ok(keyspace.request(id, Operation::Write { key, change: Change::Delete, context }, level))
                }
                other => Err(other),
            });
            Ok((read, Some(follow_up)))
        };
        let deletes = distinct(keys.iter()).0.into_iter().map(delete).collect::<Result<_, ErrorReply>>()?;
        let last_acks = requester.acks.clone();
        let answer = move |responses: Vec<Response>, reply: &mut Reply<'_>| {
            let acks_before = last_acks.swap(0, Ordering::Relaxed);
            let of_deletes =
                responses.into_iter().filter(|response| !matches!(response, Response::Found { .. }));
            let (deleted, acks) = all_written(of_deletes, "deleted")?;
            last_acks.store(if deleted == 0 { acks_before } else { acks }, Ordering::Relaxed);
            reply.size(deleted);
            Ok(())
        };
        Ok(NodeRequests::add_all(outbox, &requester.keyspace.node, deletes, Box::new(answer)))
    }

    /// Client libraries send commands with arbitrary keys. If their hash tags differ, each key gets its own
    /// request.
    fn can_join(&self, keys: &mut dyn Iterator<Item = &[u8]>) -> bool {
        self.copies == Copies::Linearizable && Group::of_all(keys).is_some()
    }

    fn is_busy(&self, key: &[u8]) -> bool {
        self.copies == Copies::Linearizable && self.requester.keyspace.rounds.is_in_use(&Group::of(key))
    }

    fn patience(&self) -> Duration {
        self.requester.keyspace.timeout
    }

    fn begin(
        &self,
        keys: &[&[u8]],
        access: KeyAccess,
        command: &str,
    ) -> Result<Later<Box<dyn Attempt>>, ErrorReply> {
        let (requester, keys) =
            (self.requester.clone(), keys.iter().map(|key| Slice::copy_from(key)).collect());
        match self.copies {
            Copies::Linearizable => Ok(Box::pin(linearizable::begin(
                requester,
                keys,
                access.writes(),
                linearizable::may_pop(&self.requester.server.redis.table, command),
            ))),
            Copies::Unsealed => Ok(Box::pin(async { quorum::begin_unsealed(requester, keys) })),
            _ if access == KeyAccess::Atomic => {
                requester.check_joined()?;
                Err(ErrorReply::new(format!(
                    "ERR {} reads and writes atomically, which the replicated keyspace `{}` cannot do: read with EK.GET and write with \
                 EK.SET and its context, or {TO_LINEARIZABLE}",
                    command.to_uppercase(),
                    self.requester.keyspace.name
                )))
            }
            _ => Ok(Box::pin(quorum::begin(requester, keys, quorum::rewrites_of(command)))),
        }
    }
}

/// Removes duplicates from `keys`. Returns the distinct keys and, for each original key, its index among
/// them.
fn distinct<'k>(keys: impl Iterator<Item = &'k [u8]>) -> (Vec<Slice>, Vec<usize>) {
    let (mut known, mut distinct, mut positions) = (HashMap::new(), Vec::new(), Vec::new());
    for key in keys {
        let position = *known.entry(key).or_insert(distinct.len());
        if position == distinct.len() {
            distinct.push(Slice::copy_from(key));
        }
        positions.push(position);
    }
    (distinct, positions)
}
