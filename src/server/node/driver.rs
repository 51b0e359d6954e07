//! The driver: a task that owns the [`Node`]. It passes events to the node and carries out the effects that
//! the node returns.
//!
//! The driver is a tokio task like those of the connections. A thread of its own would be slower: every
//! request would change threads twice on each of its replicas, which takes longer than the work itself.
//!
//! Most store operations run within this task, and their results go back to the node at once. [`StoreQueue`]
//! has the exceptions. When a write becomes durable, the engine reports it through the inbox, once for all
//! writes of a batch. Messages to other nodes and responses to callers are sent after each batch of events.
//!
//! New requests wait in a queue of their own, and all other items overtake them. Otherwise a crowd of clients
//! would hold up the answers of replicas, and gossip, until this node took the others for dead.
//!
//! A store operation may take long if it syncs, reads much data, or waits in a write stall. Before such an
//! operation, the driver moves its thread's other tasks to another thread.

use super::admission::Admission;
use super::clock::Clock;
use super::handle::{NodeHandle, Shared};
use super::identity::Opened;
use super::inbox::{Inbox, InboxItem, LastWrite, reject};
use super::notices::Notices;
use super::pending_commits::PendingCommits;
use super::responders::{PendingRequest, Responder, STOPPED, interrupted};
use super::store_queue::{Next, StoreQueue};
use super::traffic::Traffic;
use super::transport::Transport;
use super::view::View;
use crate::log::panic_message;
use crate::tasks;
use crate::tls::Tls;
use esker::Durability;
use esker_cluster::causality::Sibling;
use esker_cluster::formation;
use esker_cluster::message::Message;
use esker_cluster::request::{Rejection, Request, Response};
use esker_cluster::store::{Change, StoreFailure, StoreOperation, Vote};
use esker_cluster::{Effect, Event, Moment, Node, NodeConfig, NodeId, Notice, RequestId, Ticket};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Sleep;

/// The most items of each queue in a batch. Responses are sent at the end of the batch, so a longer batch
/// would delay its first responses.
const BATCH: usize = 64;

/// A batch begins no further requests once they have taken this long.
const REQUEST_TIME: Duration = Duration::from_millis(10);

/// The driver checks for a write stall once in this many writes. So a few writes may escape the throttle of a
/// few milliseconds when a stall begins, which does little harm.
const STALL_CHECK_INTERVAL: u64 = 16;

/// About how many bytes a record takes in addition to its value.
const RECORD_BYTES: usize = 64;

/// How long a stopping node waits for pending requests.
const PATIENCE: Duration = Duration::from_secs(2);

/// How long a node continues to receive messages after it has announced that it leaves. By then the other
/// nodes know.
const LEAVE_DELAY: Duration = Duration::from_millis(250);

/// A running node.
#[derive(Debug)]
pub struct Started {
    /// The node.
    pub handle: NodeHandle,
    /// Receives the reason if the node ends by itself. Then the process should exit. Receives an error if the
    /// node was stopped.
    pub fatal: oneshot::Receiver<String>,
}

/// Why a node cannot start.
#[derive(Debug)]
pub enum StartError {
    /// The cluster state in the store is damaged.
    Damaged(String),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let StartError::Damaged(what) = self;
        write!(
            f,
            "{what}; move the data directory away, and keep it: `esker scan` may still read its keys. Then restore a backup, or start a member of a cluster with `join`"
        )
    }
}

impl std::error::Error for StartError {}

/// Starts a node on an open store, without TLS. It takes only nodes of its own machine, and runs on the
/// current tokio runtime.
///
/// # Errors
/// If the cluster state in the store is damaged.
pub fn start(config: NodeConfig, opened: Opened) -> Result<Started, StartError> {
    start_with(config, opened, None, Admission::default())
}

/// Starts the node of a server. It uses these certificates, if there are any.
///
/// # Errors
/// If the cluster state in the store is damaged.
pub(crate) fn start_with(
    config: NodeConfig,
    opened: Opened,
    tls: Option<Arc<Tls>>,
    admission: Admission,
) -> Result<Started, StartError> {
    let Opened { store, entropy } = opened;
    let bytes = store.cluster_state_bytes();
    let kept = bytes.as_deref().map(formation::kept).transpose().map_err(StartError::Damaged)?;
    let decisions =
        bytes.as_deref().map(formation::kept_decisions).transpose().map_err(StartError::Damaged)?;
    let clock = Clock::start();
    let now = clock.read();
    let node = Node::new(config, store.identity(), kept, store.hints_waiting(), store.marks(), entropy, now)
        .with_decisions(decisions.unwrap_or_default());
    let shared = Arc::new(Shared {
        clock,
        inbox: Inbox::new(),
        store,
        traffic: Traffic::default(),
        calls: Default::default(),
        tls,
        admission: watch::Sender::new(Arc::new(admission)),
        refusals: Default::default(),
        listener: OnceLock::new(),
    });
    let (views, view) =
        watch::channel(Arc::new(View { id: node.id(), state: None, undecided: BTreeSet::new() }));
    let (fatal_sender, fatal) = oneshot::channel();
    let transport = Transport::new(shared.clone());
    let mut driver = Driver {
        node,
        now,
        shared: shared.clone(),
        transport,
        views,
        published: None,
        notices: Notices::default(),
        pending_requests: HashMap::new(),
        last_request: 0,
        effects: Vec::new(),
        to_do: VecDeque::new(),
        pending_commits: PendingCommits::default(),
        store_queue: StoreQueue::new(shared.clone()),
        writes: 0,
        stalled: false,
        answers: Vec::new(),
        wake: Duration::ZERO,
        events: 0,
        fatal: None,
        left: None,
        stopping: None,
    };
    driver.publish();
    tasks::spawn(supervise(tokio::spawn(driver.run()), shared.clone(), fatal_sender));
    Ok(Started { handle: NodeHandle { shared, view }, fatal })
}

/// Waits for the driver to end, and rejects what is left in the inbox. If the driver ended by itself, sends
/// the reason.
async fn supervise(driver: JoinHandle<Option<String>>, shared: Arc<Shared>, fatal: oneshot::Sender<String>) {
    let why = match driver.await {
        Ok(why) => why,
        Err(ended) => ended.try_into_panic().ok().map(|panic| {
            format!("the node failed: {}; this is a bug in Esker, please report it", panic_message(&*panic))
        }),
    };
    shared.inbox.close().into_iter().for_each(reject);
    if let Some(why) = why {
        let _ = fatal.send(why);
    }
}

/// The state of a node that is stopping.
struct Stopping {
    until: Instant,
    /// The callers that wait for the node to stop.
    callers: Vec<oneshot::Sender<Result<(), StoreFailure>>>,
    /// What they want done before the store is closed.
    last_work: Vec<tasks::Boxed<()>>,
}

/// Identifies a view, so that the driver can tell when to publish a new one. Holds the node's id, the
/// cluster's id and epoch, and the number of keyspaces that cannot be used yet.
type Edition = (NodeId, Option<(u128, u64)>, usize);

struct Driver {
    node: Node,
    /// The last reading of the clock.
    now: Moment,
    shared: Arc<Shared>,
    transport: Transport,
    views: watch::Sender<Arc<View>>,
    /// The version of the view that was published last.
    published: Option<Edition>,
    notices: Notices,
    pending_requests: HashMap<u64, PendingRequest>,
    last_request: u64,
    /// The effects of one step. Empty between steps; kept to reuse its memory.
    effects: Vec<Effect>,
    /// Effects that were not carried out yet. Empty between events.
    to_do: VecDeque<Effect>,
    pending_commits: PendingCommits,
    store_queue: StoreQueue,
    /// How many writes the store has received.
    writes: u64,
    /// Whether the store was in a write stall at the last check.
    stalled: bool,
    /// The responses of the current batch.
    answers: Vec<(Responder, Response)>,
    /// When the next timer of the node expires.
    wake: Duration,
    /// The number of events in the current batch that came from `InboxItem::Messages` and
    /// `InboxItem::Requests`. Each such item holds many events.
    events: usize,
    fatal: Option<String>,
    /// When this node announced that it leaves.
    left: Option<Instant>,
    stopping: Option<Stopping>,
}

impl Driver {
    /// Runs the node until it is stopped or cannot continue. Returns the reason if it could not continue.
    async fn run(mut self) -> Option<String> {
        let shared = self.shared.clone();
        let (mut arrived, mut items, mut requests) = (Vec::new(), VecDeque::new(), VecDeque::new());
        // They keep their room in the inbox. So a store that is behind slows down the streams of other nodes.
        let mut held_messages = VecDeque::new();
        let mut timer = pin!(tokio::time::sleep(Duration::ZERO));
        while !self.is_finished() {
            let now = self.update_clock();
            let wake = self.node.next_wake(now);
            if items.is_empty() && requests.is_empty() {
                let wait = self.limit_wait(wake.saturating_sub(now.monotonic));
                arrival(&shared.inbox, wait, timer.as_mut()).await;
            }
            // Other ready tasks run first and may add to the inbox. Larger batches cost less per item.
            tokio::task::yield_now().await;
            shared.inbox.take(&mut arrived);
            for item in arrived.drain(..) {
                if item.waits_with_requests() { requests.push_back(item) } else { items.push_back(item) }
            }
            self.update_clock();
            self.wake = wake;
            for item in items.drain(..items.len().min(BATCH)) {
                let must_wait = self.store_queue.is_full() || !held_messages.is_empty();
                match item {
                    InboxItem::Messages(..) if must_wait => held_messages.push_back(item),
                    item => self.handle_item(item),
                }
            }
            while !self.store_queue.is_full()
                && let Some(item) = held_messages.pop_front()
            {
                self.handle_item(item);
            }
            self.begin_requests(&mut requests);
            self.end_batch();
        }
        items.into_iter().chain(requests).for_each(reject);
        self.finish().await
    }

    /// Handles as many of the waiting requests as belong into one batch.
    fn begin_requests(&mut self, requests: &mut VecDeque<InboxItem>) {
        let end = self.now.monotonic + REQUEST_TIME;
        for _ in 0..BATCH {
            let Some(item) = requests.pop_front() else { return };
            self.handle_item(item);
            if self.now.monotonic >= end {
                return;
            }
        }
    }

    /// Counts an event, and ends the batch if it has become too long.
    fn count_event(&mut self) {
        self.events += 1;
        if self.events >= BATCH {
            self.end_batch();
        }
    }

    /// Sends the messages and responses of the batch. A connection that waits for several responses gets all
    /// of them at once.
    fn end_batch(&mut self) {
        self.events = 0;
        let now = self.update_clock();
        // Timers run after each batch, so that a busy node also handles members, hints and deadlines in time.
        if now.monotonic >= self.wake {
            self.event(Event::Tick);
            self.wake = self.node.next_wake(now);
        }
        self.begin_ingest();
        self.shared.clock.follow(self.node.time_of_day());
        self.pending_commits.notify_when_durable(&self.shared);
        self.transport.flush();
        for (to, response) in self.answers.drain(..) {
            to.answer(response);
        }
    }

    /// Lets the store ingest what the node has copied. Nothing else slows ingests down when compactions are
    /// behind.
    fn begin_ingest(&mut self) {
        let is_due = self.node.has_copied()
            && self.stopping.is_none()
            && self.store_queue.takes_ingest()
            && !self.shared.store.is_stalled();
        if is_due && let Some((ticket, copied)) = self.node.take_copied() {
            self.store_queue.push_ingest(ticket, copied);
            self.work_off();
        }
    }

    /// Reads the clock. The driver calls this for each batch, and after each operation that may have blocked.
    /// All events between two calls get the same timestamp.
    fn update_clock(&mut self) -> Moment {
        self.now = self.shared.clock.read();
        self.now
    }

    /// Limits a wait so that a stopping node notices when its time is up.
    fn limit_wait(&self, wait: Duration) -> Duration {
        let Some(stopping) = &self.stopping else { return wait };
        let leave_delay_left = self.leave_delay_left();
        let left = stopping.until.saturating_duration_since(Instant::now());
        wait.min(if leave_delay_left.is_zero() { left } else { leave_delay_left })
    }

    /// Returns how much of `LEAVE_DELAY` remains since this node announced that it is stopping. Returns zero
    /// if it has not, or has no peers.
    fn leave_delay_left(&self) -> Duration {
        let others = self.views.borrow().state.as_ref().is_some_and(|state| state.members.len() > 1);
        let announced = self.left.filter(|_| others);
        announced.map_or(Duration::ZERO, |at| LEAVE_DELAY.saturating_sub(at.elapsed()))
    }

    /// Whether the driver can end. A stopping node first answers all pending requests, including writes that
    /// other nodes forwarded.
    fn is_finished(&self) -> bool {
        let is_done = || {
            self.pending_requests.is_empty()
                && self.node.is_idle()
                && self.store_queue.is_empty()
                && self.leave_delay_left().is_zero()
        };
        let stops = |s: &Stopping| Instant::now() >= s.until || is_done();
        self.fatal.is_some() || self.stopping.as_ref().is_some_and(stops)
    }

    /// Announces once that this node is about to stop.
    fn leave(&mut self) {
        if self.left.is_none() {
            self.left = Some(Instant::now());
            self.event(Event::Leave);
        }
    }

    fn handle_item(&mut self, item: InboxItem) {
        match item {
            InboxItem::Event(Event::Leave) => self.leave(),
            InboxItem::Event(event) => self.event(event),
            InboxItem::Messages(messages, _permit) => {
                for envelope in messages {
                    if matches!(envelope.message, Message::Gossip(_)) {
                        self.transport.heard(&envelope.reply_to);
                    }
                    self.event(Event::Received(envelope));
                    self.count_event();
                }
            }
            InboxItem::Broadcast(batch, _permit) => {
                let view = self.views.borrow().clone();
                let members = view.state.iter().flat_map(|state| &state.members);
                for member in members.filter(|member| member.id != view.id) {
                    self.transport.send_events(&member.peer_address, &batch);
                }
            }
            InboxItem::Durable(last, result) => self.durable(last, result),
            InboxItem::Returned(ticket, result) => {
                let outcome = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                if let Some(next) = self.store_queue.on_returned(ticket, outcome) {
                    self.go_on(ticket, next);
                }
                self.work_off();
            }
            InboxItem::PauseWrites(_waiter) => self.store_queue.pause_writes(),
            InboxItem::Request(request, answer) => self.request(request, Responder::One(answer)),
            InboxItem::Requests(requests) => {
                for (request, one) in requests {
                    self.request(request, Responder::Batch(one));
                    self.count_event();
                }
            }
            InboxItem::Call(call) => {
                call(&mut self.node);
                self.event(Event::Tick);
            }
            InboxItem::Stop(done, last_work) => {
                self.leave();
                let begun = || Stopping {
                    until: Instant::now() + PATIENCE,
                    callers: Vec::new(),
                    last_work: Vec::new(),
                };
                let stopping = self.stopping.get_or_insert_with(begun);
                stopping.callers.push(done);
                stopping.last_work.push(last_work);
            }
        }
    }

    fn request(&mut self, request: Request, to: Responder) {
        if self.stopping.is_some() {
            return to.answer(Response::Rejected(Rejection::NotReady(STOPPED.to_owned())));
        }
        let to =
            if self.views.borrow().is_alone() { to.after_sync(&self.shared.store, &request) } else { to };
        self.last_request += 1;
        let id = self.last_request;
        self.pending_requests.insert(id, PendingRequest { to, is_write: request.operation.is_write() });
        self.event(Event::Request { id: RequestId(id), request });
    }

    /// Passes an event to the node, and carries out all effects.
    fn event(&mut self, event: Event) {
        self.step(event);
        self.work_off();
    }

    /// Carries out all effects, and the store operations that need not wait.
    fn work_off(&mut self) {
        loop {
            while let Some(effect) = self.to_do.pop_front() {
                self.apply(effect);
            }
            let Some((ticket, next)) = self.store_queue.next() else { return };
            self.go_on(ticket, next);
        }
    }

    fn go_on(&mut self, ticket: Ticket, next: Next) {
        match next {
            Next::Execute(operation) => self.store(ticket, operation),
            Next::Report(outcome) => self.step(Event::Stored { ticket, outcome }),
        }
    }

    fn step(&mut self, event: Event) {
        self.node.step(self.now, event, &mut self.effects);
        // The view is published before any response is sent, so that a caller that has its response also sees
        // the new view.
        self.publish();
        self.to_do.extend(self.effects.drain(..));
    }

    fn apply(&mut self, effect: Effect) {
        match effect {
            Effect::Send { to, envelope } => self.transport.send(&to, &envelope),
            // Digests are in memory. A copy needs them to ask for its next page during an ingest. A
            // settlement changes them.
            Effect::Store { ticket, operation: operation @ StoreOperation::Digests { .. } }
                if !self.store_queue.is_settling =>
            {
                self.store(ticket, operation)
            }
            Effect::Store { ticket, operation } => self.store_queue.push(ticket, operation),
            Effect::Respond { id, response } => {
                if let Some(waiter) = self.pending_requests.remove(&id.0) {
                    self.answers.push((waiter.to, response));
                }
            }
            Effect::Notice(notice) => self.notice(notice),
        }
    }

    fn notice(&mut self, notice: Notice) {
        if let Some(why) = self.notices.log(notice) {
            self.fatal.get_or_insert(why);
        }
    }

    fn store(&mut self, ticket: Ticket, operation: StoreOperation) {
        let durability = match &operation {
            StoreOperation::Mint { durability, .. } | StoreOperation::Join { durability, .. } => *durability,
            _ => Durability::Synced,
        };
        self.throttle_write(&operation);
        let (outcome, commit) = if may_block(&operation) {
            let outcome = run_blocking(|| self.shared.store.execute(operation));
            self.update_clock();
            outcome
        } else {
            self.shared.store.execute(operation)
        };
        self.step(Event::Stored { ticket, outcome });
        let Some(commit) = commit else { return };
        match commit.poll() {
            Some(result) => self.step(durable(ticket, result)),
            None => self.pending_commits.add(durability, ticket, commit),
        }
    }

    /// If flushes and compactions are behind, slows a write down by a few milliseconds at most.
    fn throttle_write(&mut self, operation: &StoreOperation) {
        let bytes = match operation {
            StoreOperation::Mint { change: Change::Put { value, .. }, .. } => value.len(),
            StoreOperation::Mint { .. } => 0,
            StoreOperation::Vote { vote: Vote::Accept { writes, .. }, .. } => {
                writes.iter().map(|write| write.change.value_len()).sum()
            }
            StoreOperation::Join { set, .. } => {
                set.siblings().iter().filter_map(Sibling::bytes).map(|bytes| bytes.len()).sum()
            }
            _ => return,
        };
        if self.writes.is_multiple_of(STALL_CHECK_INTERVAL) {
            self.stalled = self.shared.store.is_stalled();
        }
        self.writes += 1;
        if self.stalled {
            run_blocking(|| self.shared.store.keep_step(bytes + RECORD_BYTES));
            self.update_clock();
        }
    }

    /// Tells the node that all writes up to `last` are durable or have failed. `result` is the result of the
    /// last one.
    fn durable(&mut self, last: LastWrite, result: esker::Result<()>) {
        while let Some((ticket, commit)) = self.pending_commits.next(last) {
            // The log becomes durable in order, so an earlier write has a result by now, unless the log has
            // failed.
            let own = commit.poll().unwrap_or_else(|| result.clone());
            self.event(durable(ticket, own));
        }
        self.event(durable(last.ticket, result));
    }

    /// Publishes what the node knows about its cluster, if that has changed.
    fn publish(&mut self) {
        let (id, state) = (self.node.id(), self.node.cluster_state());
        let undecided = self.node.undecided_keyspaces();
        let edition = (id, state.map(|state| (state.cluster, state.epoch)), undecided.len());
        if self.published != Some(edition) {
            let view = View { id, state: state.cloned().map(Arc::new), undecided: undecided.clone() };
            // The store's identity says `alone` only after this step, so a crash repeats the work.
            let store = &self.shared.store;
            if view.is_alone()
                && !self.views.borrow().is_alone()
                && !store.identity().alone
                && let Err(failure) = run_blocking(|| store.complete_transactions(self.now.wall_millis))
            {
                self.effects.clear();
                let why = format!(
                    "open transactions cannot be completed: {failure}; mend that, and start the node again"
                );
                return self.notice(Notice::Fatal(why));
            }
            self.published = Some(edition);
            // Whoever sees further members must not go by this node's clock any more.
            self.shared.clock.follow(self.node.time_of_day());
            self.views.send_replace(Arc::new(view));
        }
    }

    /// Responds to all pending requests, sends what is left, and closes the store.
    async fn finish(mut self) -> Option<String> {
        self.end_batch();
        for (_, waiter) in self.pending_requests.drain() {
            waiter.to.answer(interrupted(waiter.is_write));
        }
        for item in self.shared.inbox.close() {
            reject(item);
        }
        self.transport.finish().await;
        self.store_queue.close().await;
        while let Some(work) = self.stopping.as_mut().and_then(|stopping| stopping.last_work.pop()) {
            work.await;
        }
        let closed = run_blocking(|| self.shared.store.close());
        if let Err(failure) = &closed {
            tracing::error!("the store was not closed cleanly: {failure}");
        }
        for done in self.stopping.into_iter().flat_map(|stopping| stopping.callers) {
            let _ = done.send(closed.clone());
        }
        self.fatal
    }
}

/// Waits until the inbox has an item, or the time is over.
async fn arrival(inbox: &Inbox, wait: Duration, mut timer: Pin<&mut Sleep>) {
    let until = tokio::time::Instant::now() + wait;
    // Keep a timer that fires too early: one spurious wake-up is cheaper than resetting the timer for every
    // batch.
    if timer.is_elapsed() || timer.deadline() > until {
        timer.as_mut().reset(until);
    }
    poll_fn(|context| match inbox.poll_arrival(context) {
        Poll::Ready(()) => Poll::Ready(()),
        Poll::Pending => timer.as_mut().poll(context),
    })
    .await;
}

/// Whether an operation may wait for a sync, or may read much from the device.
fn may_block(operation: &StoreOperation) -> bool {
    matches!(
        operation,
        StoreOperation::Adopt(_)
            | StoreOperation::KeepClusterState { .. }
            | StoreOperation::KeepLeft
            | StoreOperation::KeepShift(_)
            | StoreOperation::Inherit(_)
            | StoreOperation::Heal { .. }
            | StoreOperation::Clear { .. }
    )
}

/// Creates the event that tells the node whether the write with `ticket` became durable.
fn durable(ticket: Ticket, result: esker::Result<()>) -> Event {
    let result = result.map_err(|error| match error {
        esker::Error::ReadOnly { reason } => StoreFailure::ReadOnly(reason),
        other => StoreFailure::ReadOnly(other.to_string()),
    });
    Event::Durable { ticket, result }
}

/// Runs work that may block. On a runtime with several threads, the other tasks of this thread move to
/// another thread first.
fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => tokio::task::block_in_place(work),
        _ => work(),
    }
}
