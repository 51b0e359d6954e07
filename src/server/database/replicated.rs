//! [`ReplicatedKeyspace`]: a keyspace that the cluster replicates.
//!
//! If the node is alone in its cluster, its store has the only copy. Then commands use the store directly,
//! and read-modify-writes are atomic. Otherwise requests go to the node, which coordinates them.

use crate::node::NodeHandle;
use esker::{Durability, Slice};
use esker_cluster::causality::{ConflictMode, Context};
use esker_cluster::request::{Level, Operation, Request, Response};
use esker_cluster::store::{Change, KeyspaceId};
use esker_replicated::{Receipts, Rounds};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// A replicated keyspace, as one node serves it.
#[derive(Debug)]
pub(crate) struct ReplicatedKeyspace {
    pub(crate) node: NodeHandle,
    pub(crate) name: String,
    pub(crate) durability: Durability,
    pub(crate) timeout: Duration,
    pub(crate) rounds: Rounds,
    pub(crate) receipts: Receipts,
}

impl ReplicatedKeyspace {
    pub(crate) fn new(
        node: NodeHandle,
        name: &str,
        durability: Durability,
        timeout: Duration,
    ) -> ReplicatedKeyspace {
        let receipts = Receipts::new(RandomState::new().hash_one(name));
        ReplicatedKeyspace {
            node,
            name: name.to_owned(),
            durability,
            timeout,
            rounds: Rounds::default(),
            receipts,
        }
    }

    /// Returns another handle to this keyspace, whose writes use `Durability::Synced`.
    pub(crate) fn synced(&self) -> ReplicatedKeyspace {
        ReplicatedKeyspace::new(self.node.clone(), &self.name, Durability::Synced, self.timeout)
    }

    /// The id of the keyspace. `None` while the node is not part of a cluster that has it.
    pub(crate) fn id(&self) -> Option<KeyspaceId> {
        self.node.keyspace_id(&self.name)
    }

    /// The conflict mode, if the id is known.
    pub(crate) fn mode(&self) -> Option<ConflictMode> {
        self.node.view().keyspace(&self.name).map(|definition| definition.mode)
    }

    /// The id of the keyspace, if this node's store has the only copy.
    pub(crate) fn single_copy(&self) -> Option<KeyspaceId> {
        self.node.single_copy(&self.name)
    }

    /// Returns the id of the keyspace if its requests go through consensus: it is linearizable, and the
    /// cluster has other members.
    pub(crate) fn by_consensus(&self) -> Option<KeyspaceId> {
        self.node.by_consensus(&self.name)
    }

    /// Whether this node's store has every key, apart from writes that have not arrived yet. That is so if
    /// each key has a replica on every member, the store is not being rebuilt, and the keys of a lost member
    /// are not still being copied.
    pub(crate) async fn has_every_key(&self) -> bool {
        if self.single_copy().is_some() {
            return true;
        }
        let (Some(state), Some(keyspace)) = (self.node.cluster_state(), self.node.keyspace(&self.name))
        else {
            return false;
        };
        state.members.len() <= usize::from(keyspace.replicas)
            && state.lost().is_none()
            && self.node.status().await.is_some_and(|status| status.ready)
    }

    pub(crate) fn request(&self, keyspace: KeyspaceId, operation: Operation, level: Level) -> Request {
        let (durability, timeout) = (self.durability, self.timeout);
        Request { keyspace, operation, level, sloppy: false, durability, timeout }
    }

    /// Reads a key.
    pub(crate) async fn get(&self, keyspace: KeyspaceId, key: Slice, level: Level) -> Response {
        self.node.request(self.request(keyspace, Operation::Get { key, context: None }, level)).await
    }

    /// Writes a key.
    pub(crate) async fn write(
        &self,
        keyspace: KeyspaceId,
        key: Slice,
        change: Change,
        context: Option<Context>,
        level: Level,
    ) -> Response {
        self.node.request(self.request(keyspace, Operation::Write { key, change, context }, level)).await
    }

    /// Reads a page of keys.
    pub(crate) async fn scan(
        &self,
        keyspace: KeyspaceId,
        from: Vec<u8>,
        limit: usize,
        level: Level,
    ) -> Response {
        let operation = Operation::Scan { from, limit, values: false };
        self.node.request(self.request(keyspace, operation, level)).await
    }
}
