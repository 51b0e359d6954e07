//! [`Requester`]: makes one connection's requests to a replicated keyspace.

use super::node_requests::{NodeRequests, NodeResponses};
use crate::config::Siblings;
use crate::database::ReplicatedKeyspace;
use crate::server::Server;
use crate::tasks;
use esker::Slice;
use esker_cluster::causality::{ConflictMode, Context};
use esker_cluster::request::{Level, Operation, Request, Response};
use esker_cluster::store::{Change, KeyspaceId, Store};
use esker_redis::keyspace::{Outbox, Sent};
use esker_redis::{ErrorReply, Reply};
use esker_replicated::responses::{NO_KEYSPACE, all_written, unexpected};
use esker_replicated::{Connection, Env, Receipts, Rounds};
use std::collections::HashMap;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The most keys that one command may write. Each is a separate request, and all are sent at once.
const MAX_KEYS_WRITTEN: usize = 5000;

/// The consistency levels of reads and writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Levels {
    pub(crate) read: Level,
    pub(crate) write: Level,
}

/// A replicated keyspace, with the settings of a connection.
#[derive(Clone)]
pub(crate) struct Requester {
    pub(super) server: Arc<Server>,
    pub(crate) keyspace: Arc<ReplicatedKeyspace>,
    /// `None` while the node is not part of a cluster that has the keyspace.
    pub(super) id: Option<KeyspaceId>,
    pub(crate) levels: Levels,
    pub(super) siblings: Siblings,
    /// How many replicas acknowledged the last write, for `WAIT`. A write first resets it, so that it is 0
    /// after a failure.
    pub(super) acks: Arc<AtomicU32>,
}

impl Requester {
    pub(crate) fn id(&self) -> Result<KeyspaceId, ErrorReply> {
        self.id.ok_or(NO_KEYSPACE)
    }

    /// Precedes each final refusal for lack of consensus. A node that is still joining cannot give one.
    pub(super) fn check_joined(&self) -> Result<(), ErrorReply> {
        self.id()?;
        if self.keyspace.mode() == Some(ConflictMode::Linearizable) { Err(NO_KEYSPACE) } else { Ok(()) }
    }

    /// What a Redis command does if a key has several siblings.
    pub(super) fn siblings(&self) -> Siblings {
        let shows_newest = || self.server.node.cluster_state().is_some_and(|state| state.shows_newest());
        match self.siblings {
            Siblings::ByCluster if shows_newest() => Siblings::Newest,
            Siblings::ByCluster => Siblings::Error,
            chosen => chosen,
        }
    }

    /// The request that reads a key.
    pub(super) fn read(&self, key: Slice) -> Result<Request, ErrorReply> {
        Ok(self.keyspace.request(self.id()?, Operation::Get { key, context: None }, self.levels.read))
    }

    /// The request that writes a key. `context` is the causal context of what the writer has read.
    pub(super) fn write(
        &self,
        key: Slice,
        change: Change,
        context: Option<Context>,
    ) -> Result<Request, ErrorReply> {
        Ok(self.keyspace.request(self.id()?, Operation::Write { key, change, context }, self.levels.write))
    }

    /// Sends a request together with those of neighbouring commands. `answer` writes the reply when it is
    /// answered.
    pub(crate) fn send(
        &self,
        outbox: Outbox<'_>,
        request: Request,
        answer: impl FnOnce(Response, &mut Reply<'_>) -> Result<(), ErrorReply> + Send + 'static,
    ) -> Sent {
        NodeRequests::add(outbox, &self.keyspace.node, request, Box::new(answer))
    }

    /// Like [`send`](Requester::send), for a write. Records how many replicas have it.
    pub(crate) fn send_write(
        &self,
        outbox: Outbox<'_>,
        request: Request,
        answer: impl FnOnce(&Response, &Context, &mut Reply<'_>) + Send + 'static,
    ) -> Sent {
        let last_acks = self.acks.clone();
        self.send(outbox, request, move |response, reply| {
            last_acks.store(0, Ordering::Relaxed);
            let Response::Written { context, acks, .. } = &response else { return Err(unexpected(response)) };
            last_acks.store(*acks, Ordering::Relaxed);
            answer(&response, context, reply);
            Ok(())
        })
    }

    /// Sends requests on their own, all at once, and returns the responses in the same order.
    pub(super) async fn request_all(&self, requests: Vec<Request>) -> Vec<Response> {
        NodeResponses::request(&self.keyspace.node, requests, HashMap::new()).take_all().await
    }

    /// Sends the writes of one command on their own, and records how many replicas have all of them.
    pub(super) async fn write_all(&self, writes: Vec<Request>) -> Result<(), ErrorReply> {
        self.acks.store(0, Ordering::Relaxed);
        let count = writes.len();
        if count > MAX_KEYS_WRITTEN {
            return Err(ErrorReply::new(format!(
                "ERR {count} keys are more than the {MAX_KEYS_WRITTEN} that one command may write"
            )));
        }
        let (_, acks) = all_written(self.request_all(writes).await.into_iter(), "written")?;
        self.acks.store(acks, Ordering::Relaxed);
        Ok(())
    }
}

impl Env for Requester {
    fn store(&self) -> impl Deref<Target = Store> {
        self.keyspace.node.store().as_ref()
    }

    fn timeout(&self) -> Duration {
        self.keyspace.timeout
    }

    async fn ask(&self, keyspace: KeyspaceId, operation: Operation, timeout: Duration) -> Response {
        let request = Request { timeout, ..self.keyspace.request(keyspace, operation, Level::Quorum) };
        self.keyspace.node.request(request).await
    }

    fn now_ms(&self) -> u64 {
        self.keyspace.node.reached_ms()
    }

    fn now() -> Instant {
        Instant::now()
    }

    async fn sleep_until(end: Instant) {
        tokio::time::sleep_until(end.into()).await;
    }

    fn spawn(task: impl Future<Output = ()> + Send + 'static) {
        tasks::spawn(task);
    }
}

impl Connection for Requester {
    fn keyspace_id(&self) -> Result<KeyspaceId, ErrorReply> {
        self.id()
    }

    fn rounds(&self) -> &Rounds {
        &self.keyspace.rounds
    }

    fn receipts(&self) -> &Receipts {
        &self.keyspace.receipts
    }

    fn record_acks(&self, acks: u32) {
        self.acks.store(acks, Ordering::Relaxed);
    }
}
