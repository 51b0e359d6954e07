//! [`Replica`]: reads and writes this node's store, for coordinators and for other replicas.
//!
//! Invariants:
//! - A write is acknowledged only when it is as durable as requested.
//! - A read is answered only when every write that it shows is as durable as requested. So a power loss never removes a
//!   synced write that a reader has seen.
//! - If a visible write failed to become durable, reads of its key are refused until the store accepts writes again.
//! - A record that cannot be read never counts as missing. A read of its key is refused, and a page reports it.

mod clear;
mod comparison;
mod pending;
mod votes;

pub(crate) use pending::{NewVersion, VersionResult};

use crate::causality::{Sibling, SiblingSet, VectorClock};
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::{Notice, Ticket};
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::store::{
    CopiedLeaves, Copy, KeyspaceId, PAGE_BYTES, Page, Record, StoreFailure, StoreOperation, StoreOutcome,
};
use esker::{Durability, Slice};
use pending::{OperationKind, PageReader, PendingOperation, UndurableWrites, WaitingAnswer};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

type Key = (KeyspaceId, Slice);

/// Counts the records sent to other nodes that copy data: nodes that join, take over partitions, rebuild, or lack single keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopiedCounters {
    /// Records that were sent.
    pub records: u64,
    /// The bytes of their keys and values.
    pub bytes: u64,
}

impl CopiedCounters {
    fn add(&mut self, records: &[Record]) {
        let values = |record: &Record| -> usize {
            record.set.siblings().iter().filter_map(Sibling::bytes).map(|value| value.len()).sum()
        };
        self.records += records.len() as u64;
        self.bytes += records.iter().map(|record| record.key.len() + values(record)).sum::<usize>() as u64;
    }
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
    /// The number of reads and writes of single keys, since this node started. Most of them are for clients' requests.
    pub(crate) served: u64,
    /// Whether this node has all its data.
    pub(crate) ready: bool,
    /// Whether the node has verified its identity. That is so if the other members have reported what they remember of its store,
    /// if there was no need to ask them, or if the store took a new actor without their reports.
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

    pub(crate) fn read(
        &mut self,
        reply_to: &Address,
        question: QuestionId,
        key: Key,
        bodies: bool,
        out: &mut Outbox<'_>,
    ) {
        if !self.answers_reads() {
            out.send(reply_to, Message::ReadAnswer { question, result: Err(Refusal::NotReady) });
            return;
        }
        if self.failed_keys.contains(&key) {
            let why = self.read_only.clone().unwrap_or_default();
            let refusal = Refusal::Store(StoreFailure::ReadOnly(why));
            out.send(reply_to, Message::ReadAnswer { question, result: Err(refusal) });
            return;
        }
        self.served += 1;
        let operation = StoreOperation::Read { keyspace: key.0, key: key.1.clone(), bodies };
        let ticket = out.store(Component::Replica, operation);
        self.pending.insert(
            ticket,
            PendingOperation {
                reply_to: reply_to.clone(),
                question,
                kind: OperationKind::Read(key),
                stands_in_for: None,
            },
        );
    }

    pub(crate) fn write(
        &mut self,
        reply_to: &Address,
        question: QuestionId,
        key: Key,
        set: SiblingSet,
        durability: Durability,
        copy: Copy,
        out: &mut Outbox<'_>,
    ) {
        let wall_millis = out.now.wall_millis;
        let (keyspace, user_key) = (key.0, key.1.clone());
        let operation = StoreOperation::Join { keyspace, key: user_key, set, copy, durability, wall_millis };
        self.join(reply_to, question, key, operation, copy, out);
    }

    /// Replaces an unreadable record by `set`, which was joined from enough other replicas.
    pub(crate) fn heal(
        &mut self,
        reply_to: &Address,
        question: QuestionId,
        key: Key,
        set: SiblingSet,
        out: &mut Outbox<'_>,
    ) {
        let wall_millis = out.now.wall_millis;
        let operation = StoreOperation::Heal { keyspace: key.0, key: key.1.clone(), set, wall_millis };
        self.join(reply_to, question, key, operation, Copy::Own, out);
    }

    fn join(
        &mut self,
        reply_to: &Address,
        question: QuestionId,
        key: Key,
        operation: StoreOperation,
        copy: Copy,
        out: &mut Outbox<'_>,
    ) {
        self.served += 1;
        let ticket = out.store(Component::Replica, operation);
        let stands_in_for = match copy {
            Copy::For(target) => Some(target),
            Copy::Own => None,
        };
        if copy == Copy::Own {
            self.undurable.entry(key.clone()).or_default().writes.insert(ticket);
        }
        self.pending.insert(
            ticket,
            PendingOperation {
                reply_to: reply_to.clone(),
                question,
                kind: OperationKind::Write(key),
                stands_in_for,
            },
        );
    }

    pub(crate) fn create_version(&mut self, version: NewVersion, out: &mut Outbox<'_>) {
        self.served += 1;
        let NewVersion { question, keyspace, key, change, seen, copy, durability } = version;
        let operation = StoreOperation::Mint {
            keyspace,
            key: key.clone(),
            change,
            seen,
            copy,
            durability,
            wall_millis: out.now.wall_millis,
        };
        let ticket = out.store(Component::Replica, operation);
        if copy == Copy::Own {
            self.undurable.entry((keyspace, key.clone())).or_default().writes.insert(ticket);
        }
        let reply_to = out.sender.reply_to.clone();
        self.pending.insert(
            ticket,
            PendingOperation {
                reply_to,
                question,
                kind: OperationKind::NewVersion((keyspace, key)),
                stands_in_for: None,
            },
        );
    }

    #[allow(clippy::too_many_arguments, reason = "the fields of one message")]
    pub(crate) fn page(
        &mut self,
        reply_to: &Address,
        question: QuestionId,
        keyspace: KeyspaceId,
        from: Vec<u8>,
        records: u32,
        bodies: bool,
        replica: Option<NodeId>,
        out: &mut Outbox<'_>,
    ) {
        // A node that is being rebuilt lacks data. It serves pages only to replicas that fetch records, not to scans.
        if !self.answers_reads() && replica.is_none() {
            self.page_answer(reply_to, question, Err(Refusal::NotReady), out);
            return;
        }
        let operation = StoreOperation::Page {
            keyspace,
            from,
            records: (records as usize).clamp(1, PAGE_RECORDS),
            bytes: PAGE_BYTES,
            bodies,
        };
        let reader = replica.map_or(PageReader::Scan, PageReader::Replica);
        self.begin_read(reply_to, question, OperationKind::Page(keyspace, reader), operation, out);
    }

    /// Sends a page of the records in `leaves` (small key ranges) to a node that is copying them.
    #[allow(clippy::too_many_arguments, reason = "the fields of one message")]
    pub(crate) fn copy_leaves(
        &mut self,
        reply_to: &Address,
        question: QuestionId,
        keyspace: KeyspaceId,
        leaves: Vec<CopiedLeaves>,
        from: Vec<u8>,
        records: u32,
        out: &mut Outbox<'_>,
    ) {
        if !self.answers_reads() {
            self.page_answer(reply_to, question, Err(Refusal::NotReady), out);
            return;
        }
        let (records, bytes) = ((records as usize).clamp(1, PAGE_RECORDS), PAGE_BYTES);
        let operation = StoreOperation::PageOf { keyspace, leaves, from, records, bytes };
        let kind = OperationKind::Page(keyspace, PageReader::Copier);
        self.begin_read(reply_to, question, kind, operation, out);
    }

    fn begin_read(
        &mut self,
        reply_to: &Address,
        question: QuestionId,
        kind: OperationKind,
        operation: StoreOperation,
        out: &mut Outbox<'_>,
    ) {
        let ticket = out.store(Component::Replica, operation);
        let pending = PendingOperation { reply_to: reply_to.clone(), question, kind, stands_in_for: None };
        self.pending.insert(ticket, pending);
    }

    /// Starts the next queued step of an operation over all records. Operations that arrived since the last step run first.
    pub(crate) fn tick(&mut self, out: &mut Outbox<'_>) {
        if let Some((operation, pending)) = self.steps.pop_front() {
            let ticket = out.store(Component::Replica, operation);
            self.pending.insert(ticket, pending);
        }
    }

    /// Whether a step is queued.
    pub(crate) fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Returns the absent replica for which the operation `ticket` stores a write, if this node acts as a fallback in that
    /// operation.
    pub(crate) fn stands_in_for(&self, ticket: Ticket) -> Option<NodeId> {
        self.pending.get(&ticket).and_then(|pending| pending.stands_in_for)
    }

    /// Handles the outcome of a store operation.
    pub(crate) fn on_store_outcome(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Option<VersionResult> {
        if let StoreOutcome::Failed(failure) = outcome {
            return self.on_failure(ticket, failure, out);
        }
        let pending = self.pending.get(&ticket)?;
        let (reply_to, question) = (pending.reply_to.clone(), pending.question);
        match (&pending.kind, outcome) {
            (OperationKind::Read(key), StoreOutcome::Set { set }) => {
                let answer = Message::ReadAnswer { question, result: Ok(set) };
                if self.clearing > 0 {
                    self.pending.remove(&ticket);
                    self.waiting_answers.push(WaitingAnswer { read: ticket, reply_to, message: answer });
                    self.send_waiting_answers(out);
                    return None;
                }
                match self.undurable.get_mut(key).filter(|undurable| undurable.writes.first < Some(ticket)) {
                    Some(undurable) => {
                        undurable.waiting.push(WaitingAnswer { read: ticket, reply_to, message: answer })
                    }
                    None => out.send(&reply_to, answer),
                }
                self.pending.remove(&ticket);
                None
            }
            (OperationKind::NewVersion(_), StoreOutcome::Minted { set, context, truncated }) => {
                Some(VersionResult::Created { question, set, context, truncated })
            }
            (OperationKind::NewVersion(_), StoreOutcome::Accepted) => {
                Some(VersionResult::Accepted { question })
            }
            (OperationKind::Prepare(_) | OperationKind::Promised, outcome) => {
                self.answer_vote(ticket, outcome, out);
                None
            }
            (OperationKind::Page(keyspace, reader), StoreOutcome::Page(page)) => {
                let records = match reader {
                    PageReader::Replica(node) => shared_with(page.records, *keyspace, *node, view),
                    PageReader::Scan | PageReader::Copier => page.records,
                };
                if *reader != PageReader::Scan {
                    self.copied.add(&records);
                }
                let is_doubtful =
                    |record: &Record| self.failed_keys.contains(&(*keyspace, record.key.clone()));
                let result = match records.iter().any(is_doubtful) {
                    true => Err(Refusal::Store(StoreFailure::ReadOnly(
                        self.read_only.clone().unwrap_or_default(),
                    ))),
                    false => Ok(Page { records, ..page }),
                };
                let answer = Message::PageAnswer { question, ready: self.answers_reads(), result };
                self.pending.remove(&ticket);
                self.waiting_answers.push(WaitingAnswer { read: ticket, reply_to, message: answer });
                self.send_waiting_answers(out);
                None
            }
            (OperationKind::CollectClock(..), StoreOutcome::Known { clock: more, next }) => {
                let Some(PendingOperation { kind: OperationKind::CollectClock(keyspace, mut clock), .. }) =
                    self.pending.remove(&ticket)
                else {
                    return None;
                };
                clock.join(&more);
                match next {
                    Some(next) => self.collect_clock(reply_to, question, (keyspace, clock), next),
                    None => {
                        let result = Ok(SiblingSet::from_parts(clock, Vec::new()));
                        out.send(&reply_to, Message::ReadAnswer { question, result });
                    }
                }
                None
            }
            (OperationKind::ReadClears, StoreOutcome::Cleared(cleared)) => {
                self.pending.remove(&ticket);
                for (keyspace, clock) in &cleared {
                    self.note_cleared(*keyspace, clock);
                    // The process may have ended before all cleared records were removed.
                    self.tidy(*keyspace, Vec::new(), out);
                }
                None
            }
            (&OperationKind::Clear(keyspace, _), StoreOutcome::Joined { changed: true }) => {
                self.tidy(keyspace, Vec::new(), out);
                None
            }
            (&OperationKind::RemoveCleared(keyspace), StoreOutcome::Tidied { next }) => {
                self.pending.remove(&ticket);
                if let Some(next) = next {
                    self.tidy(keyspace, next, out);
                }
                None
            }
            (OperationKind::Digests | OperationKind::ListKeys, outcome) => {
                if let Some(pending) = self.pending.remove(&ticket) {
                    Replica::answer_comparison(&pending, outcome, out);
                }
                None
            }
            // A write is answered when it is durable.
            _ => None,
        }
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
        for answer in std::mem::take(&mut self.waiting_answers) {
            if oldest.is_some_and(|oldest| oldest < answer.read) {
                self.waiting_answers.push(answer);
            } else {
                out.send(&answer.reply_to, answer.message);
            }
        }
    }

    fn page_answer(
        &self,
        reply_to: &Address,
        question: QuestionId,
        result: Result<Page, Refusal>,
        out: &mut Outbox<'_>,
    ) {
        out.send(reply_to, Message::PageAnswer { question, ready: self.answers_reads(), result });
    }

    fn on_failure(
        &mut self,
        ticket: Ticket,
        failure: StoreFailure,
        out: &mut Outbox<'_>,
    ) -> Option<VersionResult> {
        let pending = self.pending.remove(&ticket)?;
        if matches!(pending.kind, OperationKind::Digests | OperationKind::ListKeys) {
            Replica::refuse_comparison(&pending, failure, out);
            return None;
        }
        let PendingOperation { reply_to, question, kind, .. } = pending;
        if let StoreFailure::ReadOnly(why) = &failure {
            self.set_read_only(why.clone(), out);
        }
        let refusal = Refusal::Store(failure.clone());
        match kind {
            OperationKind::Read(_) | OperationKind::CollectClock(..) => {
                out.send(&reply_to, Message::ReadAnswer { question, result: Err(refusal) });
            }
            OperationKind::Clear(..) => {
                self.clearing -= 1;
                out.send(&reply_to, Message::WriteAnswer { question, result: Err(refusal) });
                self.send_waiting_answers(out);
            }
            OperationKind::ReadClears => self.cleared = None,
            // The removal of cleared records continues when the clears are read again, at the latest after a restart.
            OperationKind::RemoveCleared(_) | OperationKind::Digests | OperationKind::ListKeys => {}
            // The other node asks again.
            OperationKind::Promised => {}
            OperationKind::Page(..) | OperationKind::Prepare(_) => {
                self.page_answer(&reply_to, question, Err(refusal), out)
            }
            OperationKind::Write(key) => {
                self.finish_write(&key, ticket, Ok(()), out);
                out.send(&reply_to, Message::WriteAnswer { question, result: Err(refusal) });
            }
            OperationKind::NewVersion(key) => {
                self.finish_write(&key, ticket, Ok(()), out);
                return Some(VersionResult::Failed { question, failure });
            }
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
        let Some(PendingOperation { reply_to, question, kind, .. }) = self.pending.remove(&ticket) else {
            return;
        };
        if let Err(failure) = &result {
            self.set_read_only(failure.to_string(), out);
        }
        if let OperationKind::Clear(keyspace, clock) = kind {
            self.clearing -= 1;
            if result.is_ok() {
                self.note_cleared(keyspace, &clock);
            }
            out.send(&reply_to, Message::WriteAnswer { question, result: result.map_err(Refusal::Store) });
            self.send_waiting_answers(out);
        } else if let OperationKind::Write(key) | OperationKind::NewVersion(key) = kind {
            if result.is_err() {
                self.failed_keys.insert(key.clone());
            }
            self.finish_write(&key, ticket, result.clone(), out);
            let result = result.map_err(Refusal::Store);
            out.send(&reply_to, Message::WriteAnswer { question, result });
            self.send_waiting_answers(out);
        }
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

/// The largest number of records in a page. A page of this size does not delay other messages for long.
const PAGE_RECORDS: usize = 1000;

/// Keeps only the records that both this node and `node` store.
fn shared_with(records: Vec<Record>, keyspace: KeyspaceId, node: NodeId, view: &ClusterView) -> Vec<Record> {
    let is_shared =
        |record: &Record| [node, view.me].iter().all(|node| view.is_replica(keyspace, &record.key, *node));
    records.into_iter().filter(is_shared).collect()
}
