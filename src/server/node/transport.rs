//! [`Transport`]: the outgoing connections to other nodes, with one task per address.
//!
//! The node never waits for another node. It appends messages to the queue of their address, and the task of
//! that address writes them to a stream. Each queue has a limit in bytes. Messages that find it full
//! are dropped and counted, as if the network had lost them. None is dropped for its own size: a long one is
//! sent in parts. Batches of events wait in the same queue, under a limit of their own, and are not counted:
//! their receiver notices a loss.
//!
//! ```text
//!   idle ──something to send──► connecting ──► connected: PeerFound
//!    ▲                             │ refused       │ broke
//!    └────── back-off ◄────────────┴───────────────┘
//!            PeerLost; the queue is dropped
//! ```

use super::admission::{Challenges, new_challenge};
use super::handle::Shared;
use super::traffic::count;
use crate::proto::peer::peer_client::PeerClient;
use crate::proto::peer::{Empty, Frames};
use crate::tasks;
use crate::tls::{NodeConnector, Tls, warn_once};
use bytes::Bytes;
use esker_cluster::message::Envelope;
use esker_cluster::message::encoding::encode;
use esker_cluster::{Address, Event};
use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::codegen::tokio_stream::Stream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};

/// The queue of one address is full with this many bytes.
const QUEUE_BYTES: usize = 64 << 20;
/// The same for batches of events. It is lower, because they delay the messages behind them.
const EVENT_BYTES: usize = 32 << 20;
/// About how many bytes are written to a stream at once.
const COALESCE_BYTES: usize = 256 << 10;
/// A longer message is sent in parts of this size.
const PART_BYTES: usize = 4 << 20;
/// The size limit of a batch of events, and so of what is written to a stream at once.
pub(crate) const FRAME_MAX: usize = 96 << 20;

/// Why this node and one of an earlier release do not talk.
pub(crate) const EARLIER_RELEASE: &str = "releases up to 0.1.4 speak another protocol than later ones: stop all nodes \
                                          of the cluster, upgrade each, and start them again";

const BACK_OFF_FIRST: Duration = Duration::from_millis(50);
const BACK_OFF_LAST: Duration = Duration::from_secs(2);
/// How long a task with nothing to send waits before it connects to a lost node again. This comes on top of
/// the back-off.
const RETRY: Duration = Duration::from_secs(1);
/// How often a closed port is tried meanwhile.
const KNOCK_EVERY: Duration = Duration::from_millis(50);
/// How long a new node without `join` gives a cluster to find its port open, and to claim it as a member.
pub(crate) const FOUND_AFTER: Duration = KNOCK_EVERY.saturating_mul(5);
/// A task without a connection and without messages ends after this time.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// If a connection breaks earlier than this, it counts as refused, so the back-off continues to grow.
const STABLE_AFTER: Duration = Duration::from_secs(1);
const CONNECT: Duration = Duration::from_secs(1);
/// How often an idle connection is pinged, and how long the other node has to answer. The timeout is long
/// because the machine may be busy, and losing a connection is worse than noticing late.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
const KEEP_ALIVE_PATIENCE: Duration = Duration::from_secs(5);
/// On a slow link, a ping waits behind what the system has buffered of a long message, and so would break
/// each connection that carries it. So the timeout doubles, up to this, while the node takes new connections.
const LONGEST_PATIENCE: Duration = Duration::from_secs(320);
/// A page or a hint that was lost with a connection is sent again within this time.
const RESENT_WITHIN: Duration = Duration::from_secs(60);
/// How long a stopping node waits for its last messages to be sent.
const FLUSH_WAIT: Duration = Duration::from_millis(300);
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 8 << 20;

/// The outgoing connections. The driver owns them.
pub(super) struct Transport {
    peers: HashMap<Address, PeerConnection>,
    shared: Arc<Shared>,
}

/// The driver's side of the connection to one peer address: the current batch, the send queue, and the task
/// that sends.
struct PeerConnection {
    queue: Arc<Queue>,
    task: JoinHandle<()>,
    /// `bytes` holds the encoded messages of the current batch, back to back. `ends` holds the end offset of
    /// each message.
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Transport {
    pub(super) fn new(shared: Arc<Shared>) -> Transport {
        Transport { peers: HashMap::new(), shared }
    }

    /// Starts the task of an address, unless it runs.
    fn open(&mut self, to: &str) {
        if self.peers.get(to).is_none_or(|peer| peer.task.is_finished()) {
            let to = Address::from(to);
            self.peers.insert(to.clone(), PeerConnection::new(&to, &self.shared));
        }
    }

    /// Queues a batch of events for an address.
    pub(super) fn send_events(&mut self, to: &str, batch: &Bytes) {
        self.open(to);
        if let Some(peer) = self.peers.get(to)
            && batch.len() <= FRAME_MAX
        {
            peer.queue.push_events(batch);
        }
    }

    /// Adds a message to the batch of its address.
    pub(super) fn send(&mut self, to: &Address, envelope: &Envelope) {
        self.open(to);
        let Some(peer) = self.peers.get_mut(to) else { return };
        encode(envelope, &mut peer.bytes);
        peer.ends.push(peer.bytes.len());
    }

    /// Notes that a message arrived from the node at this address, so the node is reachable. This ends the
    /// back-off of the address's task.
    pub(super) fn heard(&self, from: &Address) {
        if let Some(peer) = self.peers.get(from) {
            peer.queue.heard.notify_waiters();
        }
    }

    /// Passes each batch to the task of its address.
    pub(super) fn flush(&mut self) {
        for peer in self.peers.values_mut().filter(|peer| !peer.ends.is_empty()) {
            let batch = Bytes::from(std::mem::take(&mut peer.bytes));
            let dropped = peer.queue.push(&batch, &peer.ends);
            count(&self.shared.traffic.frames_dropped, dropped);
            peer.ends.clear();
        }
    }

    /// Ends all tasks once their queues are sent, or after a short time.
    pub(super) async fn finish(&mut self) {
        self.flush();
        self.peers.values().for_each(|peer| peer.queue.close());
        let tasks: Vec<JoinHandle<()>> = self.peers.drain().map(|(_, peer)| peer.task).collect();
        let until = Instant::now() + FLUSH_WAIT;
        while Instant::now() < until && tasks.iter().any(|task| !task.is_finished()) {
            sleep(Duration::from_millis(2)).await;
        }
        tasks.iter().for_each(JoinHandle::abort);
    }
}

impl PeerConnection {
    fn new(to: &Address, shared: &Arc<Shared>) -> PeerConnection {
        let queue = Arc::new(Queue::default());
        let peer = Peer { address: to.clone(), queue: queue.clone(), shared: shared.clone() };
        PeerConnection { queue, task: tasks::spawn(peer.run()), bytes: Vec::new(), ends: Vec::new() }
    }
}

#[derive(Default)]
struct QueueState {
    /// With each, whether it is a batch of events.
    frames: VecDeque<(Bytes, bool)>,
    bytes: usize,
    event_bytes: usize,
    closed: bool,
    waker: Option<Waker>,
}

/// Encoded messages that wait to be sent to one peer address.
#[derive(Default)]
struct Queue {
    waiting: Mutex<QueueState>,
    /// Notified when gossip arrives from the node at this address.
    heard: Notify,
}

impl Queue {
    fn waiting(&self) -> MutexGuard<'_, QueueState> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends messages, which are in `batch` and end at `ends`. Returns how many did not fit.
    fn push(&self, batch: &Bytes, ends: &[usize]) -> usize {
        let mut waiting = self.waiting();
        let (mut start, mut dropped) = (0, 0);
        for &end in ends {
            let frame = batch.slice(start..end);
            start = end;
            if waiting.bytes >= QUEUE_BYTES {
                dropped += 1;
            } else {
                waiting.bytes += frame.len();
                waiting.frames.push_back((frame, false));
            }
        }
        let waker = waiting.waker.take();
        drop(waiting);
        if let Some(waker) = waker {
            waker.wake();
        }
        dropped
    }

    fn push_events(&self, batch: &Bytes) {
        let mut waiting = self.waiting();
        if waiting.event_bytes == 0 || waiting.event_bytes + batch.len() <= EVENT_BYTES {
            waiting.event_bytes += batch.len();
            waiting.frames.push_back((batch.clone(), true));
        }
        if let Some(waker) = waiting.waker.take() {
            waker.wake();
        }
    }

    fn close(&self) {
        let mut waiting = self.waiting();
        waiting.closed = true;
        if let Some(waker) = waiting.waker.take() {
            waker.wake();
        }
    }

    /// Whether the queue is closed and empty.
    fn is_over(&self) -> bool {
        let waiting = self.waiting();
        waiting.closed && waiting.frames.is_empty()
    }

    fn clear(&self) -> usize {
        let mut waiting = self.waiting();
        (waiting.bytes, waiting.event_bytes) = (0, 0);
        std::mem::take(&mut waiting.frames).iter().filter(|(_, is_events)| !is_events).count()
    }

    /// Waits until there is something to send, or the queue is closed.
    async fn ready(&self) {
        poll_fn(|context| {
            let mut waiting = self.waiting();
            if waiting.closed || !waiting.frames.is_empty() {
                return Poll::Ready(());
            }
            waiting.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
    }
}

/// The messages of a queue, as a gRPC stream.
struct FrameStream {
    /// Holds the messages back until the other node has proved itself. If its sender is dropped instead, the
    /// stream ends without any.
    gate: Option<oneshot::Receiver<()>>,
    /// What is left of a message that is being sent in parts.
    rest: Bytes,
    queue: Arc<Queue>,
    shared: Arc<Shared>,
}

impl FrameStream {
    fn next_part(&mut self) -> Frames {
        let part = self.rest.split_to(self.rest.len().min(PART_BYTES));
        count(&self.shared.traffic.bytes_out, part.len());
        if !self.rest.is_empty() {
            return Frames { part, ..Frames::default() };
        }
        count(&self.shared.traffic.frames_out, 1);
        Frames { frames: vec![part], ..Frames::default() }
    }
}

impl Stream for FrameStream {
    type Item = Frames;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Frames>> {
        if let Some(gate) = &mut self.gate {
            if ready!(Pin::new(gate).poll(context)).is_err() {
                return Poll::Ready(None);
            }
            self.gate = None;
        }
        if !self.rest.is_empty() {
            return Poll::Ready(Some(self.next_part()));
        }
        let mut waiting = self.queue.waiting();
        let is_long = |(frame, is_events): &mut (Bytes, bool)| !*is_events && frame.len() > PART_BYTES;
        if let Some((frame, _)) = waiting.frames.pop_front_if(is_long) {
            waiting.bytes -= frame.len();
            drop(waiting);
            self.rest = frame;
            return Poll::Ready(Some(self.next_part()));
        }
        if waiting.frames.is_empty() {
            if waiting.closed {
                return Poll::Ready(None);
            }
            waiting.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        let (mut frames, mut bytes, mut events, mut event_bytes) = (Vec::new(), 0, Vec::new(), 0);
        while let Some((frame, is_events)) = waiting.frames.pop_front() {
            let (list, sum) =
                if is_events { (&mut events, &mut event_bytes) } else { (&mut frames, &mut bytes) };
            *sum += frame.len();
            list.push(frame);
            if bytes + event_bytes + waiting.frames.front().map_or(0, |(next, _)| next.len()) > COALESCE_BYTES
            {
                break;
            }
        }
        waiting.bytes -= bytes;
        waiting.event_bytes -= event_bytes;
        drop(waiting);
        count(&self.shared.traffic.frames_out, frames.len());
        count(&self.shared.traffic.bytes_out, bytes);
        Poll::Ready(Some(Frames { frames, events, part: Bytes::new() }))
    }
}

/// The task that connects to one peer address, sends the queued messages, and reconnects after a failure.
struct Peer {
    address: Address,
    queue: Arc<Queue>,
    shared: Arc<Shared>,
}

impl Peer {
    async fn run(self) {
        let (mut failures, mut used) = (0u32, Instant::now());
        let mut patience = KEEP_ALIVE_PATIENCE;
        loop {
            if self.pause(failures).await {
                used = Instant::now();
            } else if used.elapsed() >= IDLE_LIMIT {
                self.shared.refusals().remove(&self.address);
                return;
            }
            if self.queue.is_over() {
                return;
            }
            let lasted = self.connection(patience).await;
            patience = next_patience(patience, lasted);
            if self.queue.is_over() {
                return;
            }
            if lasted >= STABLE_AFTER {
                used = Instant::now();
                failures = 0;
            }
            failures = failures.saturating_add(1);
            count(&self.shared.traffic.disconnects, 1);
            count(&self.shared.traffic.frames_dropped, self.queue.clear());
            self.shared.inbox.tell(Event::PeerLost(self.address.clone()));
        }
    }

    /// Waits until the next connection is due. Returns whether that is because there is something to send.
    async fn pause(&self, failures: u32) -> bool {
        if failures == 0 {
            return timeout(IDLE_LIMIT, self.queue.ready()).await.is_ok();
        }
        let back_off = async {
            let doubled = BACK_OFF_FIRST * (1 << (failures - 1).min(10));
            // A message from the other node ends this wait early. After a restart, that node sends first and
            // waits for a reply.
            let _ = timeout(doubled.min(BACK_OFF_LAST), self.queue.heard.notified()).await;
            timeout(RETRY, self.queue.ready()).await.is_ok()
        };
        tokio::select! {
            has_messages = back_off => has_messages,
            Some(()) = self.port_opens(failures) => false,
        }
    }

    /// Waits until the port takes connections. `None` if the name has no address, or if connections keep
    /// failing although the port is open.
    async fn port_opens(&self, failures: u32) -> Option<()> {
        let addresses: Vec<SocketAddr> = lookup_host(&*self.address).await.ok()?.collect();
        if failures > 1 && is_open(&addresses).await {
            return None;
        }
        loop {
            sleep(KNOCK_EVERY).await;
            if is_open(&addresses).await {
                return Some(());
            }
        }
    }

    /// Connects, and sends until the connection ends. Returns how long it lasted.
    async fn connection(&self, patience: Duration) -> Duration {
        let address = &self.address;
        let mut answer = match self.open_stream(patience).await {
            Ok(answer) => answer,
            Err(status) => {
                self.note_failure(&status);
                return Duration::ZERO;
            }
        };
        self.shared.refusals().remove(address);
        let since = Instant::now();
        count(&self.shared.traffic.connects, 1);
        self.shared.inbox.tell(Event::PeerFound(address.clone()));
        match answer.message().await {
            Ok(_) => tracing::debug!("the stream to peer {address} ended"),
            Err(status) if status.code() == Code::InvalidArgument => {
                tracing::warn!("peer {address} refuses the messages of this node: {}", status.message());
            }
            Err(status) => tracing::debug!("the connection to peer {address} broke: {status}"),
        }
        since.elapsed()
    }

    /// Connects, does the handshake, and begins to send. Returns the response, which ends with the stream.
    async fn open_stream(&self, patience: Duration) -> Result<Streaming<Empty>, Status> {
        let connected = connect(&self.address, self.shared.tls.as_ref(), patience).await;
        let mut client = PeerClient::new(connected.map_err(|error| Status::unavailable(cause(&error)))?);
        let theirs = client.greet(Empty {}).await?.into_inner().challenge;
        let mine = new_challenge().ok_or_else(|| Status::unavailable("the system gives no random bytes"))?;
        let challenges = Challenges { callee: &theirs, caller: &mine };
        let admission = self.shared.admission();
        let (opener, gate) = oneshot::channel();
        let mut request = Request::new(FrameStream {
            gate: Some(gate),
            rest: Bytes::new(),
            queue: self.queue.clone(),
            shared: self.shared.clone(),
        });
        *request.metadata_mut() = admission.introduce(&challenges);
        let response = client.exchange(request).await?;
        admission.trust(&challenges, response.metadata()).map_err(Status::unauthenticated)?;
        // If the stream is gone already, the response says why.
        let _ = opener.send(());
        Ok(response.into_inner())
    }

    /// Logs why no stream was opened, and keeps the reason for `status` if an operator must act.
    fn note_failure(&self, status: &Status) {
        let address = &self.address;
        let why = match status.code() {
            Code::Unauthenticated => status.message(),
            Code::Unimplemented => EARLIER_RELEASE,
            // A node that takes only TLS sends the HTTP/2 error INADEQUATE_SECURITY, which the library turns
            // into this status.
            Code::PermissionDenied => {
                "it takes only TLS; set `tls-cert`, `tls-key` and `tls-ca` for this one too"
            }
            _ => {
                tracing::debug!("peer {address} cannot be reached: {}", status.message());
                self.shared.refusals().remove(address);
                return;
            }
        };
        let sentence = format!("the node at {address} cannot be reached: {why}");
        warn_once(sentence.clone());
        self.shared.refusals().insert(address.clone(), sentence);
    }
}

/// The timeout of pings for the connection after one that had `patience`, and that has ended after `lasted`.
/// A long message is sent again soon, so a connection that has far outlived its timeout ended for another
/// reason.
fn next_patience(patience: Duration, lasted: Duration) -> Duration {
    if (patience..patience + RESENT_WITHIN).contains(&lasted) {
        LONGEST_PATIENCE.min(2 * patience)
    } else {
        KEEP_ALIVE_PATIENCE
    }
}

async fn is_open(addresses: &[SocketAddr]) -> bool {
    matches!(timeout(FOUND_AFTER / 2, TcpStream::connect(addresses)).await, Ok(Ok(_)))
}

async fn connect(
    address: &str,
    tls: Option<&Arc<Tls>>,
    patience: Duration,
) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .tcp_nodelay(true)
        .connect_timeout(CONNECT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(patience)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW);
    match tls {
        Some(tls) => endpoint.connect_with_connector(NodeConnector::new(tls.clone(), address)).await,
        None => endpoint.connect().await,
    }
}

/// The innermost error, which says what happened.
fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_connections_that_end_soon_after_their_timeout_make_it_longer() {
        let next = |patience, lasted| {
            next_patience(Duration::from_secs(patience), Duration::from_secs(lasted)).as_secs()
        };
        assert_eq!([next(5, 8), next(160, 170), next(320, 330)], [10, 320, 320]);
        assert_eq!([next(80, 0), next(80, 3600)], [5, 5]);
    }
}
