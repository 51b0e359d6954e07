//! [`Replica`]: reads and writes this node's store, for coordinators and for other replicas.
//!
//! Invariants:
//! - A write is acknowledged only when it is as durable as requested.
//! - A read is answered only when every write that it shows is as durable as requested. So a power loss never
//!   removes a synced write that a reader has seen.
//! - If a visible write failed to become durable, reads of its key are refused until the store accepts writes
//!   again.
//! - A record that cannot be read never counts as missing. A read of its key is refused, and a page reports
//!   it.

mod clear;
mod pending;
mod questions;
mod vote_time;

pub(crate) use pending::NewVersion;
pub(crate) use vote_time::slow_disks;

use crate::causality::{SiblingSet, VectorClock};
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::{Notice, Ticket};
use crate::id::NodeId;
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::store::{Copy, KeyspaceId, Page, Record, StoreFailure, StoreOperation, StoreOutcome, Vote};
use esker::Slice;
use pending::{OperationKind, PageReader, PendingOperation, UndurableWrites, WaitingAnswer};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use vote_time::VoteTime;

type Key = (KeyspaceId, Slice);

/// A record that a replica cannot read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DamagedRecord {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: Slice,
    /// The replica whose record is damaged.
    pub(crate) node: NodeId,
    /// Whether an operator has accepted that it is healed from fewer replicas than have every write.
    pub(crate) is_loss_accepted: bool,
}

impl DamagedRecord {
    pub(crate) fn new(keyspace: KeyspaceId, key: Slice, node: NodeId) -> DamagedRecord {
        DamagedRecord { keyspace, key, node, is_loss_accepted: false }
    }
}

/// Counts the records sent to other nodes that copy data: nodes that join, take over partitions, rebuild, or
/// lack single keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopiedCounters {
    /// Records that were sent.
    pub records: u64,
    /// The bytes of their keys and values.
    pub bytes: u64,
}

/// Reads and writes this node's store, for coordinators and for other replicas.
#[derive(Debug, Default)]
pub(crate) struct Replica {
    pending: BTreeMap<Ticket, PendingOperation>,
    undurable: BTreeMap<Key, UndurableWrites>,
    /// Keys with a visible write that failed to become durable. After a restart, that write may be gone.
    failed_keys: BTreeSet<Key>,
    /// Answers that wait for all earlier writes: pages, and reads while a keyspace is being cleared.
    waiting_answers: Vec<WaitingAnswer>,
    /// The clears that this store knows, by keyspace. `None` until they are requested from the store.
    cleared: Option<BTreeMap<KeyspaceId, VectorClock>>,
    /// The number of clears in progress.
    clearing: usize,
    /// Queued steps of operations that visit all records.
    steps: VecDeque<(StoreOperation, PendingOperation)>,
    /// What was sent to nodes that copy data, since this node started.
    pub(crate) copied: CopiedCounters,
    /// The number of reads and writes of single keys, since this node started. Most of them are for clients'
    /// requests.
    pub(crate) served: u64,
    pub(crate) vote_time: VoteTime,
    /// Whether this node has all its data.
    pub(crate) ready: bool,
    /// Whether the node has verified its identity. That is so if the other members have reported what they
    /// remember of its store, if there was no need to ask them, or if the store took a new actor without
    /// their reports.
    pub(crate) identity_verified: bool,
    /// Why the store is read-only, if it is.
    pub(crate) read_only: Option<String>,
}

impl Replica {
    pub(crate) fn new(ready: bool) -> Replica {
        Replica { ready, ..Replica::default() }
    }

    /// Whether this replica may answer reads.
    pub(crate) fn answers_reads(&self) -> bool {
        self.ready && self.identity_verified
    }

    /// The number of operations in progress.
    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    /// The operation that has been in progress longest.
    pub(crate) fn oldest_pending(&self) -> Option<Ticket> {
        self.pending.keys().next().copied()
    }

    pub(crate) fn create_version(&mut self, version: NewVersion, out: &mut Outbox<'_>) {
        let NewVersion { question, keyspace, key, change, seen, copy, durability } = version;
        let (kind, wall_millis) = (OperationKind::NewVersion((keyspace, key.clone())), out.write_millis());
        let operation = StoreOperation::Mint { keyspace, key, change, seen, copy, durability, wall_millis };
        self.begin(operation, PendingOperation::new(out.sender.reply_to.clone(), question, kind), out);
    }

    /// Passes an operation to the store.
    fn begin(&mut self, operation: StoreOperation, mut pending: PendingOperation, out: &mut Outbox<'_>) {
        if let StoreOperation::Join { copy: Copy::For(target), .. } = operation {
            pending.stands_in_for = Some(target);
        }
        pending.was_ready = self.answers_reads();
        let is_own = pending.stands_in_for.is_none()
            && !matches!(operation, StoreOperation::Mint { copy: Copy::For(_), .. });
        let is_vote = matches!(operation, StoreOperation::Vote { vote: Vote::Accept { .. }, .. });
        let ticket = out.store(Component::Replica, operation);
        if is_vote {
            self.vote_time.on_begun(ticket, out.now.monotonic);
        }
        match &pending.kind {
            OperationKind::Read(_) | OperationKind::Prepare(_) => self.served += 1,
            OperationKind::Write(key) | OperationKind::NewVersion(key) => {
                self.served += 1;
                if is_own {
                    self.undurable.entry(key.clone()).or_default().writes.insert(ticket);
                }
            }
            OperationKind::Clear(..) => self.clearing += 1,
            _ => {}
        }
        self.pending.insert(ticket, pending);
    }

    /// Starts the next queued step of an operation over all records. Operations that arrived since the last
    /// step run first.
    pub(crate) fn tick(&mut self, out: &mut Outbox<'_>) {
        if let Some((operation, pending)) = self.steps.pop_front() {
            self.begin(operation, pending, out);
        }
    }

    /// Whether a step is queued.
    pub(crate) fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Returns the absent replica for which the operation `ticket` stores a write, if this node acts as a
    /// fallback in that operation.
    pub(crate) fn stands_in_for(&self, ticket: Ticket) -> Option<NodeId> {
        self.pending.get(&ticket).and_then(|pending| pending.stands_in_for)
    }

    /// Handles the outcome of a store operation. Returns the outcome of a new version, with its question:
    /// this node's coordinator needs it before the version is durable.
    pub(crate) fn on_store_outcome(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Option<(QuestionId, StoreOutcome)> {
        if let StoreOutcome::Failed(failure) = outcome {
            return self.on_failure(ticket, failure, out);
        }
        let pending = self.pending.get_mut(&ticket)?;
        match (&pending.kind, outcome) {
            (OperationKind::NewVersion(_), outcome) => return Some((pending.question, outcome)),
            (&OperationKind::Clear(keyspace, _), StoreOutcome::Joined { changed: true, .. }) => {
                self.tidy(keyspace, Vec::new(), out)
            }
            (OperationKind::Write(_), StoreOutcome::Joined { unseen, .. }) => pending.unseen = unseen,
            // A write is answered when it is durable.
            (kind, _) if kind.is_write() => {}
            (_, outcome) => {
                let pending = self.pending.remove(&ticket)?;
                self.on_read(ticket, pending, outcome, view, out);
            }
        }
        None
    }

    /// Handles the outcome of an operation that does not have to become durable.
    fn on_read(
        &mut self,
        read: Ticket,
        pending: PendingOperation,
        outcome: StoreOutcome,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) {
        let PendingOperation { reply_to, question, kind, was_ready, .. } = pending;
        let message = match (kind, outcome) {
            (OperationKind::Read(key), _) if self.failed_keys.contains(&key) => {
                Message::ReadAnswer { question, result: Err(self.doubt()) }
            }
            (OperationKind::Read(key), StoreOutcome::Set { set }) => {
                let message = Message::ReadAnswer { question, result: Ok(set) };
                if self.clearing > 0 {
                    return self.send_after_writes(WaitingAnswer { read, reply_to, message }, out);
                }
                match self.undurable.get_mut(&key).filter(|undurable| undurable.writes.first < Some(read)) {
                    Some(undurable) => {
                        return undurable.waiting.push(WaitingAnswer { read, reply_to, message });
                    }
                    None => message,
                }
            }
            (OperationKind::Prepare(key), _) if self.failed_keys.contains(&key) => {
                Message::PageAnswer { question, ready: self.answers_reads(), result: Err(self.doubt()) }
            }
            // The answer to a proposer shows only votes that are durable.
            (OperationKind::Prepare(key), StoreOutcome::Page(page)) => {
                let message = Message::PageAnswer { question, ready: true, result: Ok(page) };
                let Some(undurable) = self.undurable.get_mut(&key) else {
                    return out.send(&reply_to, message);
                };
                // A driver may run operations out of order. So the answer also waits for writes with later
                // tickets.
                let read = undurable.writes.last().map_or(read, |last| Ticket(last.0 + 1));
                return undurable.waiting.push(WaitingAnswer { read, reply_to, message });
            }
            (OperationKind::Page(keyspace, reader), StoreOutcome::Page(page)) => {
                let result = self.page_for(reader, keyspace, page, view);
                let message =
                    Message::PageAnswer { question, ready: was_ready && self.answers_reads(), result };
                // A driver may read a page beside other operations. So the answer also waits for writes with
                // later tickets.
                let read = self.pending.keys().next_back().map_or(read, |last| Ticket(last.0 + 1));
                return self.send_after_writes(WaitingAnswer { read, reply_to, message }, out);
            }
            (OperationKind::CollectClock(keyspace, mut clock), StoreOutcome::Known { clock: more, next }) => {
                clock.join(&more);
                if let Some(next) = next {
                    let (kind, operation) = clear::collect_clock(keyspace, clock, next);
                    return self
                        .steps
                        .push_back((operation, PendingOperation::new(reply_to, question, kind)));
                }
                Message::ReadAnswer { question, result: Ok(SiblingSet::from_parts(clock, Vec::new())) }
            }
            (OperationKind::ReadClears, StoreOutcome::Cleared(cleared)) => {
                return self.on_clears_read(&cleared, out);
            }
            (OperationKind::RemoveCleared(keyspace), StoreOutcome::Tidied { next: Some(next) }) => {
                return self.tidy(keyspace, next, out);
            }
            (_, StoreOutcome::Promised(ballot)) => Message::Promised { question, ballot },
            // Comparisons may show writes that are not durable yet. That does no harm: they only decide what
            // is exchanged.
            (_, StoreOutcome::Keys(list)) => Message::KeyList { question, result: Ok(list) },
            (_, StoreOutcome::Gaps(list)) => Message::GapList { question, result: Ok(list) },
            // Without digests, the store must recompute them first: they may be wrong.
            (_, StoreOutcome::Digests(parts)) => {
                Message::CompareAnswer { question, result: parts.ok_or(Refusal::NotReady) }
            }
            _ => return,
        };
        out.send(&reply_to, message);
    }

    /// Returns the part of `page` that `reader` gets.
    fn page_for(
        &mut self,
        reader: PageReader,
        keyspace: KeyspaceId,
        mut page: Page,
        view: &ClusterView,
    ) -> Result<Page, Refusal> {
        if let PageReader::Replica(node) = reader {
            let stores = |node, record: &Record| view.is_replica(keyspace, &record.key, node);
            page.records.retain(|record| stores(node, record) && stores(view.me, record));
        }
        if reader != PageReader::Scan {
            self.copied.records += page.records.len() as u64;
            self.copied.bytes += page
                .records
                .iter()
                .map(|record| (record.key.len() + record.set.value_bytes()) as u64)
                .sum::<u64>();
        }
        let is_doubtful = |record: &Record| self.failed_keys.contains(&(keyspace, record.key.clone()));
        if !self.failed_keys.is_empty() && page.records.iter().any(is_doubtful) {
            Err(self.doubt())
        } else {
            Ok(page)
        }
    }

    /// The refusal to show a key whose write failed to become durable.
    fn doubt(&self) -> Refusal {
        Refusal::Store(StoreFailure::ReadOnly(self.read_only.clone().unwrap_or_default()))
    }

    /// Sends an answer once all earlier writes are durable.
    fn send_after_writes(&mut self, answer: WaitingAnswer, out: &mut Outbox<'_>) {
        self.waiting_answers.push(answer);
        self.send_waiting_answers(out);
    }

    /// Records that the store accepts writes again. All visible writes are durable.
    pub(crate) fn recovered(&mut self) {
        self.read_only = None;
        self.failed_keys.clear();
        // Force the clears to be read again, which also resumes the removal of cleared records.
        self.cleared = None;
    }

    /// Records that the store is read-only, and informs the operator the first time.
    fn set_read_only(&mut self, why: String, out: &mut Outbox<'_>) {
        if self.read_only.is_none() {
            let what = format!("no writes are taken here, other replicas take them: {why}");
            out.notice(Notice::Warning(what));
        }
        self.read_only = Some(why);
    }

    /// Sends the answers that no longer wait for a write.
    fn send_waiting_answers(&mut self, out: &mut Outbox<'_>) {
        if self.waiting_answers.is_empty() {
            return;
        }
        let oldest =
            self.pending.iter().find(|(_, pending)| pending.kind.is_write()).map(|(ticket, _)| *ticket);
        let is_due = |answer: &mut WaitingAnswer| oldest.is_none_or(|oldest| oldest >= answer.read);
        for answer in self.waiting_answers.extract_if(.., is_due) {
            out.send(&answer.reply_to, answer.message);
        }
    }

    fn on_failure(
        &mut self,
        ticket: Ticket,
        failure: StoreFailure,
        out: &mut Outbox<'_>,
    ) -> Option<(QuestionId, StoreOutcome)> {
        self.vote_time.on_failure(ticket);
        let pending = self.pending.remove(&ticket)?;
        if let StoreFailure::ReadOnly(why) = &failure
            && !matches!(pending.kind, OperationKind::Digests | OperationKind::ListKeys)
        {
            self.set_read_only(why.clone(), out);
        }
        self.send_waiting_answers(out);
        match &pending.kind {
            OperationKind::NewVersion(key) => {
                self.finish_write(key, ticket, Ok(()), out);
                return Some((pending.question, StoreOutcome::Failed(failure)));
            }
            OperationKind::Write(key) => self.finish_write(key, ticket, Ok(()), out),
            OperationKind::ReadClears => self.cleared = None,
            _ => {}
        }
        pending.refuse(Refusal::Store(failure), self.answers_reads(), out);
        if let OperationKind::Clear(..) = pending.kind {
            self.clearing -= 1;
        }
        None
    }

    /// Handles the durability of a write.
    pub(crate) fn on_durable(
        &mut self,
        ticket: Ticket,
        result: Result<(), StoreFailure>,
        out: &mut Outbox<'_>,
    ) {
        self.vote_time.on_durable(ticket, out.now.monotonic);
        let Some(pending) = self.pending.remove(&ticket) else { return };
        let PendingOperation { reply_to, question, kind, was_ready, wants_report, unseen, .. } = pending;
        if let Err(failure) = &result {
            self.set_read_only(failure.to_string(), out);
        }
        match kind {
            OperationKind::Clear(keyspace, clock) => {
                self.clearing -= 1;
                if result.is_ok() {
                    self.note_cleared(keyspace, &clock);
                }
            }
            OperationKind::Write(key) | OperationKind::NewVersion(key) => {
                if result.is_err() {
                    self.failed_keys.insert(key.clone());
                }
                self.finish_write(&key, ticket, result.clone(), out);
            }
            _ => return,
        }
        let ready = was_ready && self.answers_reads();
        let answer = if result.is_ok() && wants_report && (unseen.is_some() || !ready) {
            Message::WriteReport { question, ready, unseen }
        } else {
            Message::WriteAnswer { question, result: result.map_err(Refusal::Store) }
        };
        out.send(&reply_to, answer);
        self.send_waiting_answers(out);
    }

    /// Removes a finished write of a key, and sends the answers that waited only for it.
    fn finish_write(
        &mut self,
        key: &Key,
        ticket: Ticket,
        result: Result<(), StoreFailure>,
        out: &mut Outbox<'_>,
    ) {
        let Some(undurable) = self.undurable.get_mut(key) else { return };
        undurable.writes.remove(ticket);
        let oldest = undurable.writes.first;
        let mut kept = Vec::new();
        for answer in std::mem::take(&mut undurable.waiting) {
            match (&result, &answer.message) {
                // The write that the answer shows may be gone after a restart.
                (Err(failure), Message::ReadAnswer { question, .. }) if answer.read > ticket => {
                    let refused = Err(Refusal::Store(failure.clone()));
                    out.send(&answer.reply_to, Message::ReadAnswer { question: *question, result: refused });
                }
                (Err(failure), &Message::PageAnswer { question, ready, .. }) if answer.read > ticket => {
                    let result = Err(Refusal::Store(failure.clone()));
                    out.send(&answer.reply_to, Message::PageAnswer { question, ready, result });
                }
                _ if oldest.is_some_and(|oldest| oldest < answer.read) => kept.push(answer),
                _ => out.send(&answer.reply_to, answer.message),
            }
        }
        undurable.waiting = kept;
        if oldest.is_none() {
            self.undurable.remove(key);
        }
    }
}
