//! [`NodeHandle`]: access to a running node for the rest of the process.

use super::admission::Admission;
use super::clock::Clock;
use super::inbox::{Inbox, InboxItem, reject};
use super::responders::{BatchResponder, ResponseCallback, ResponseSink, STOPPED, interrupted};
use super::traffic::{Traffic, count};
use super::view::View;
use crate::metrics::Histogram;
use crate::tasks;
use crate::tls::{Tls, warn_once};
use bytes::Bytes;
use esker_cluster::ClusterState;
use esker_cluster::causality::ConflictMode;
use esker_cluster::message::encoding::{MalformedMessage, decode_shared};
use esker_cluster::request::{PendingToken, Rejection, Request, Response, SessionToken};
use esker_cluster::store::{KeyspaceDefinition, KeyspaceId, Store, StoreFailure};
use esker_cluster::{Address, Event, Node, NodeStatus, TimeOfDay};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};
use tokio::sync::{oneshot, watch};

/// How long a request waits for the node to find out the time, and how often it looks. A node that runs gives
/// up sooner.
const TIME_PATIENCE: Duration = Duration::from_secs(3);
const TIME_POLL: Duration = Duration::from_millis(5);

/// What the driver and all handles share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) clock: Clock,
    pub(super) inbox: Inbox,
    pub(super) store: Arc<Store>,
    pub(super) traffic: Traffic,
    pub(super) calls: Histogram,
    /// The certificates, if connections are encrypted.
    pub(super) tls: Option<Arc<Tls>>,
    pub(super) admission: watch::Sender<Arc<Admission>>,
    /// The addresses whose last handshake failed, each with a sentence for the operator.
    pub(super) refusals: Mutex<BTreeMap<Address, String>>,
    pub(super) listener: OnceLock<Weak<dyn Listener>>,
}

impl Shared {
    pub(super) fn admission(&self) -> Arc<Admission> {
        self.admission.borrow().clone()
    }

    pub(super) fn refusals(&self) -> MutexGuard<'_, BTreeMap<Address, String>> {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Hears what the subscribers of this node may want to know.
pub(crate) trait Listener: fmt::Debug + Send + Sync {
    /// Takes a batch of events from another node, and returns whether it can be decoded.
    fn on_batch(&self, batch: &[u8]) -> bool;

    /// Takes a write of a gRPC client, and its outcome. It runs in the driver's task.
    fn on_write(&self, write: &Request, outcome: &Response);
}

/// A running node. Clones refer to the same node.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    pub(super) shared: Arc<Shared>,
    pub(super) view: watch::Receiver<Arc<View>>,
}

/// Why messages from another node were refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameFault {
    /// The checksum of a message does not fit. Only the messages before it were accepted.
    Damaged,
    /// The node is stopped.
    Stopped,
}

impl fmt::Display for FrameFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FrameFault::Damaged => MalformedMessage::Checksum.fmt(f),
            FrameFault::Stopped => f.write_str(STOPPED),
        }
    }
}

impl std::error::Error for FrameFault {}

impl NodeHandle {
    /// The certificates of the node, if it has any.
    pub(crate) fn tls(&self) -> Option<&Arc<Tls>> {
        self.shared.tls.as_ref()
    }

    /// The cluster's time in milliseconds since 1970, as well as this node can tell. Many commands call it,
    /// so it must be quick.
    pub(crate) fn now_ms(&self) -> u64 {
        self.shared.clock.ask(TimeOfDay::estimate)
    }

    /// The time by which expiries are judged. It is never ahead of the cluster's.
    pub(crate) fn reached_ms(&self) -> u64 {
        self.shared.clock.ask(TimeOfDay::reached)
    }

    /// The time by which expiries are set.
    pub(crate) fn known_ms(&self) -> Result<u64, Rejection> {
        let known = self.shared.clock.ask(TimeOfDay::known);
        known.ok_or_else(|| Rejection::NotReady(TimeOfDay::UNKNOWN.to_owned()))
    }

    /// If the node is about to find out the time, returns a future that waits for the result.
    pub(crate) fn search_for_time(&self) -> Option<impl Future<Output = Result<(), Rejection>> + use<>> {
        let shared = self.shared.clock.is_sought().then(|| self.shared.clone())?;
        Some(async move {
            // The driver may not have read the clock since it has jumped.
            shared.inbox.tell(Event::Tick);
            let deadline = Instant::now() + TIME_PATIENCE;
            while shared.clock.is_sought() {
                if Instant::now() >= deadline {
                    return Err(Rejection::NotReady(TimeOfDay::UNKNOWN.to_owned()));
                }
                tokio::time::sleep(TIME_POLL).await;
            }
            Ok(())
        })
    }

    /// Sends a request and waits for the response. Dropping the future does not cancel the request.
    pub async fn request(&self, request: Request) -> Response {
        let was_write = request.operation.is_write();
        let (answer, answered) = oneshot::channel();
        self.request_with(request, move |response| drop(answer.send(response)));
        answered.await.unwrap_or_else(|_| interrupted(was_write))
    }

    /// Like [`request`](NodeHandle::request). The listener hears of a write, even if the future is dropped.
    pub(crate) async fn request_and_announce(&self, request: Request) -> Response {
        let listener = self.shared.listener.get().filter(|_| request.operation.is_write());
        let Some(listener) = listener.cloned() else { return self.request(request).await };
        let (answer, answered) = oneshot::channel();
        self.request_with(request.clone(), move |response| {
            if let Some(listener) = listener.upgrade() {
                listener.on_write(&request, &response);
            }
            drop(answer.send(response));
        });
        answered.await.unwrap_or_else(|_| interrupted(true))
    }

    /// Sends a request, and calls `answer` once with the response. `answer` runs in the driver's task, so it
    /// must not block. If the node is stopped, `answer` runs before this method returns.
    pub fn request_with(&self, request: Request, answer: impl FnOnce(Response) + Send + 'static) {
        let answer: ResponseCallback = Box::new(answer);
        self.push(InboxItem::Request(request, answer));
    }

    /// Sends several requests together. They may take effect in any order.
    pub(crate) fn request_all(&self, requests: Vec<Request>, answers: Arc<dyn ResponseSink>) {
        let one = |(number, request)| {
            let one = BatchResponder::new(&request, answers.clone(), number);
            (request, one)
        };
        self.push(InboxItem::Requests(requests.into_iter().enumerate().map(one).collect()));
    }

    fn push(&self, item: InboxItem) {
        if let Some(item) = self.shared.inbox.push(item) {
            reject(item);
        }
    }

    /// The status of the node and its cluster. `None` if the node is stopped.
    pub async fn status(&self) -> Option<NodeStatus> {
        self.call(|node| node.status()).await
    }

    /// Calls methods of the node, in the driver's task. `None` if the node is stopped.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Node) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.shared.inbox.push(InboxItem::Call(Box::new(move |node| drop(answer.send(call(node))))));
        answered.await.ok()
    }

    /// Seals the ring as the first write would: assigns the keys to the members. Returns once this node knows
    /// the sealed ring.
    ///
    /// # Errors
    /// If the node is stopped.
    pub async fn seal(&self) -> Result<(), String> {
        let mut views = self.views();
        self.shared.inbox.tell(Event::Seal);
        let sealed = views.wait_for(|view| view.state.as_ref().is_some_and(|state| state.ring.is_some()));
        sealed.await.map(drop).map_err(|_| STOPPED.to_owned())
    }

    /// Passes an operator's command to the node. The status of the node shows the result.
    pub(crate) fn tell(&self, event: Event) {
        self.shared.inbox.tell(event);
    }

    /// Defines a replicated keyspace. It exists once [`keyspace`](NodeHandle::keyspace) returns it, which
    /// needs a majority of the members.
    ///
    /// # Errors
    /// If the node has not joined a cluster yet, or is stopped.
    pub async fn define_keyspace(&self, name: &str, mode: ConflictMode, replicas: u8) -> Result<(), String> {
        let name = name.to_owned();
        let defined = self.call(move |node| node.define_keyspace(&name, mode, replicas)).await;
        defined.unwrap_or_else(|| Err(STOPPED.to_owned()))
    }

    /// The node's store.
    pub fn store(&self) -> &Arc<Store> {
        &self.shared.store
    }

    /// How long the gets, puts and deletes of gRPC clients have taken.
    pub(crate) fn calls(&self) -> &Histogram {
        &self.shared.calls
    }

    /// Counters of the traffic with other nodes.
    pub fn traffic(&self) -> &Traffic {
        &self.shared.traffic
    }

    /// What the node knows about its cluster. This does not wait for the driver.
    pub fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }

    /// Returns a channel that receives each new view. The channel closes when the node stops.
    pub fn views(&self) -> watch::Receiver<Arc<View>> {
        self.view.clone()
    }

    /// Waits until the node has stopped.
    pub(crate) async fn stopped(&self) {
        let _ = self.views().wait_for(|_| false).await;
    }

    /// The replicated keyspace of this name.
    pub fn keyspace(&self, name: &str) -> Option<KeyspaceDefinition> {
        self.view.borrow().keyspace(name).cloned()
    }

    /// The state that the members agree on. `None` until the node is a member.
    pub fn cluster_state(&self) -> Option<Arc<ClusterState>> {
        self.view.borrow().state.clone()
    }

    /// The id of the replicated keyspace of this name.
    pub fn keyspace_id(&self, name: &str) -> Option<KeyspaceId> {
        self.view.borrow().keyspace(name).map(|keyspace| keyspace.id)
    }

    /// The id of the replicated keyspace of this name, if this node's store has the only copy. Its keys may
    /// then be changed directly in the store, under the store's locks.
    pub fn single_copy(&self, name: &str) -> Option<KeyspaceId> {
        let view = self.view.borrow();
        view.keyspace(name).filter(|_| view.is_alone()).map(|keyspace| keyspace.id)
    }

    /// Returns the id of the keyspace `name` if its requests go through consensus: it is linearizable, and
    /// the cluster has other members.
    pub(crate) fn by_consensus(&self, name: &str) -> Option<KeyspaceId> {
        let view = self.view.borrow();
        let has_others = || view.state.as_ref().is_some_and(|state| state.members.len() > 1);
        view.keyspace(name)
            .filter(|keyspace| keyspace.mode == ConflictMode::Linearizable && has_others())
            .map(|keyspace| keyspace.id)
    }

    /// Adjusts `request` to give the session guarantees of `token`. Leaves a request to a linearizable
    /// keyspace unchanged, because it has those guarantees anyway.
    pub(crate) fn in_session(&self, token: SessionToken, request: &mut Request) -> PendingToken {
        let is_it = |keyspace: &KeyspaceDefinition| {
            keyspace.id == request.keyspace && keyspace.mode == ConflictMode::Linearizable
        };
        if self.cluster_state().is_some_and(|state| state.keyspaces.iter().any(is_it)) {
            token.unused()
        } else {
            token.apply(request)
        }
    }

    /// Receives messages from another node. Waits while too many earlier messages are not handled yet.
    ///
    /// # Errors
    /// If a message was damaged, or the node is stopped. An intact message that this node cannot use is
    /// dropped, as if the network had lost it.
    pub async fn receive(&self, frames: Vec<Bytes>) -> Result<(), FrameFault> {
        let traffic = &self.shared.traffic;
        let (mut messages, mut bytes, mut fault) = (Vec::with_capacity(frames.len()), 0, None);
        for frame in frames {
            let len = frame.len();
            match decode_shared(frame) {
                Ok(envelope) => {
                    bytes += len;
                    messages.push(envelope);
                }
                Err(MalformedMessage::Checksum) => {
                    self.count_malformed();
                    fault = Some(FrameFault::Damaged);
                    break;
                }
                // The link is sound, and the requests of other clients need it.
                Err(unusable) => {
                    count(&traffic.frames_dropped, 1);
                    warn_once(format!("a message from another node is dropped: {unusable}"));
                }
            }
        }
        count(&traffic.frames_in, messages.len());
        count(&traffic.bytes_in, bytes);
        if !messages.is_empty() {
            let permit = self.shared.inbox.reserve(bytes).await.ok_or(FrameFault::Stopped)?;
            if self.shared.inbox.push(InboxItem::Messages(messages, permit)).is_some() {
                return Err(FrameFault::Stopped);
            }
        }
        fault.map_or(Ok(()), Err)
    }

    /// What other nodes must prove.
    pub(crate) fn admission(&self) -> Arc<Admission> {
        self.shared.admission()
    }

    /// Changes what other nodes must prove. Connections that are open stay so.
    pub(crate) fn set_admission(&self, admission: Admission) {
        self.shared.admission.send_replace(Arc::new(admission));
    }

    /// Says for each node with which the last handshake failed why it did.
    pub(crate) fn refusals(&self) -> BTreeMap<Address, String> {
        self.shared.refusals().clone()
    }

    /// Sends a batch of events to all other members. It is dropped if too many are waiting.
    pub(crate) fn send_events(&self, batch: Bytes) {
        if let Some(permit) = self.shared.inbox.try_reserve_events(batch.len()) {
            self.shared.inbox.push(InboxItem::Broadcast(batch, permit));
        }
    }

    /// Sets the listener. Until then, events are dropped.
    pub(crate) fn on_events(&self, listener: Weak<impl Listener + 'static>) {
        let _ = self.shared.listener.set(listener);
    }

    /// Receives a batch of events from another node. Returns `false` if it cannot be decoded.
    pub(crate) fn receive_events(&self, batch: &[u8]) -> bool {
        self.shared.listener.get().and_then(Weak::upgrade).is_none_or(|listener| listener.on_batch(batch))
    }

    /// Counts a stream from another node that was closed because its bytes could not be decoded.
    pub(crate) fn count_malformed(&self) {
        count(&self.shared.traffic.malformed, 1);
    }

    /// Accepts writes again after the disk was full.
    ///
    /// # Errors
    /// If the visible writes cannot be made durable. Then the node continues to refuse writes.
    pub(crate) async fn recover(&self) -> esker::Result<()> {
        let db = self.store().db().clone();
        let settled = tasks::blocking(move || db.barrier(esker::Durability::Synced)?.wait());
        settled.await.unwrap_or(Err(esker::Error::Closed))?;
        self.shared.inbox.tell(Event::Recovered);
        Ok(())
    }

    /// Tells the other nodes that this one is about to stop, so that they send it no new work. The node
    /// continues the work that it already has.
    pub fn leave(&self) {
        self.shared.inbox.tell(Event::Leave);
    }

    /// Stops the node. It tells the other nodes, waits a moment for pending requests, sends its last
    /// messages, and closes the store. Other handles stay valid, but every request is rejected.
    ///
    /// # Errors
    /// If the store could not be closed cleanly. It is closed nevertheless.
    pub async fn stop(self) -> Result<(), StoreFailure> {
        self.stop_with(Box::pin(async {})).await
    }

    /// Like [`stop`](NodeHandle::stop), and awaits `last_work` between the node's last write and the closing
    /// of the store. Drops it if the node has ended already.
    pub(crate) async fn stop_with(self, last_work: tasks::Boxed<()>) -> Result<(), StoreFailure> {
        let (done, stopped) = oneshot::channel();
        self.shared.inbox.push(InboxItem::Stop(done, last_work));
        // The channel is closed if the node was stopped already.
        stopped.await.unwrap_or(Ok(()))
    }
}
