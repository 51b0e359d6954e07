//! [`Transfers`]: sends keys to another replica, and fetches keys from it.

use super::AntiEntropyCounters;
use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::Ticket;
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::replica::DamagedRecord;
use crate::ring::Token;
use crate::store::{KeyspaceId, Page, Record, StoreFailure, StoreOperation, StoreOutcome};
use crate::window::Window;
use esker::Slice;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The bounds on the number of keys that are exchanged at the same time.
const MIN_EXCHANGED: usize = 32;
const MAX_EXCHANGED: usize = 1024;

/// A transfer of the keys that have one token, to or from the other replica. A token nearly always has just
/// one key.
///
/// The other replica may lack a key because it has deleted the key and dropped the tombstone. That is
/// possible for writes at or below the watermark (the highest counter of settled writes). So when this store
/// sends such a write, it also reads the key from the other replica. The clock in the answer shows whether
/// the write was replaced.
#[derive(Clone, Debug)]
pub(super) struct Transfer {
    token: Token,
    is_fetch: bool,
    /// The storage key at which to continue.
    from: Vec<u8>,
}

impl Transfer {
    /// Creates a transfer that sends this store's records for `token`.
    pub(super) fn send(token: Token) -> Transfer {
        Transfer { token, is_fetch: false, from: token.to_be_bytes().to_vec() }
    }

    /// Creates a transfer that fetches the other replica's records for `token`.
    pub(super) fn fetch(token: Token) -> Transfer {
        Transfer { is_fetch: true, ..Transfer::send(token) }
    }

    /// Extracts the records and the unreadable keys with this transfer's token from `page`. Also returns a
    /// follow-up transfer if more keys with the token remain after the page.
    fn split(&self, page: Page) -> (Vec<Record>, Vec<Slice>, Option<Transfer>) {
        let is_its = |key: &Slice| Token::of_key(key) == self.token;
        let next = page.next.filter(|next| next.starts_with(&self.token.to_be_bytes()));
        (
            page.records.into_iter().filter(|record| is_its(&record.key)).collect(),
            page.unreadable.into_iter().filter(is_its).collect(),
            next.map(|from| Transfer { from, ..self.clone() }),
        )
    }
}

/// The transfers of one comparison.
///
/// A transfer that fails is not repeated. The key still differs then, so a later round exchanges it.
#[derive(Debug)]
pub(super) struct Transfers {
    peer: NodeId,
    keyspace: KeyspaceId,
    waiting: VecDeque<Transfer>,
    /// Whether the exchange of a key failed. A later round tries again.
    pub(super) has_failed: bool,
    /// Those of the two replicas that have refused a key.
    pub(super) refusing: BTreeSet<NodeId>,
    /// Those of them that take no writes. They are offered no further key.
    pub(super) read_only: BTreeSet<NodeId>,
    /// Records that this store reads, to send them.
    reading: BTreeMap<Ticket, Transfer>,
    /// Records that were sent and not answered yet, with the recipients and times. Fetched records are sent
    /// to this node itself, so that it treats them like all writes of other nodes.
    sent: BTreeMap<QuestionId, (NodeId, Slice, Duration)>,
    /// Records that the other replica was asked for, with the times.
    fetching: BTreeMap<QuestionId, (Transfer, Duration)>,
    /// Keys that this store sends, and also reads from the other replica, which may have deleted them.
    checking: BTreeMap<QuestionId, Slice>,
    window: Window<MIN_EXCHANGED, MAX_EXCHANGED>,
    /// The highest counter of writes that are settled.
    watermark: u64,
    pub(super) unreadable: Vec<DamagedRecord>,
}

impl Transfers {
    pub(super) fn new(peer: NodeId, keyspace: KeyspaceId, watermark: u64) -> Transfers {
        Transfers {
            peer,
            keyspace,
            waiting: VecDeque::new(),
            has_failed: false,
            refusing: BTreeSet::new(),
            read_only: BTreeSet::new(),
            reading: BTreeMap::new(),
            sent: BTreeMap::new(),
            fetching: BTreeMap::new(),
            checking: BTreeMap::new(),
            window: Window::for_long_records(),
            watermark,
            unreadable: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, transfer: Transfer) {
        self.waiting.push_back(transfer);
    }

    /// Begins waiting transfers. Returns whether all are done.
    pub(super) fn advance(&mut self, view: &ClusterView, out: &mut Outbox<'_>) -> bool {
        let Some(address) = view.address(self.peer) else { return false };
        while self.in_progress() < self.window.records()
            && let Some(transfer) = self.waiting.pop_front()
        {
            let recipient = if transfer.is_fetch { view.me } else { self.peer };
            if !self.read_only.contains(&recipient) {
                self.begin(transfer, address, view.me, out);
            }
        }
        self.in_progress() == 0
    }

    /// How many more keys it could begin within a round trip. `None` while enough are waiting.
    pub(super) fn wanted(&self) -> Option<usize> {
        Some(self.window.records()).filter(|&window| self.waiting.len() < window)
    }

    fn in_progress(&self) -> usize {
        self.reading.len() + self.sent.len() + self.fetching.len() + self.checking.len()
    }

    fn begin(&mut self, transfer: Transfer, address: &Address, me: NodeId, out: &mut Outbox<'_>) {
        let (keyspace, from, bodies) = (self.keyspace, transfer.from.clone(), true);
        if transfer.is_fetch {
            let question = out.question(Component::AntiEntropy);
            let replica = Some(me);
            out.send(address, Message::Page { question, keyspace, from, records: 1, bodies, replica });
            self.fetching.insert(question, (transfer, out.now.monotonic));
        } else {
            let operation = StoreOperation::Page { keyspace, from, records: 1, bytes: 0, bodies };
            self.reading.insert(out.store(Component::AntiEntropy, operation), transfer);
        }
    }

    /// Handles a page that this node's store has read, by sending its records to the other replica.
    pub(super) fn on_store_outcome(
        &mut self,
        ticket: Ticket,
        outcome: StoreOutcome,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) {
        let Some(transfer) = self.reading.remove(&ticket) else { return };
        match outcome {
            StoreOutcome::Page(page) => self.pass_on(&transfer, page, view.me, self.peer, view, out),
            _ => self.has_failed = true,
        }
    }

    /// Sends the records of a transfer from one of the two replicas to the other.
    fn pass_on(
        &mut self,
        transfer: &Transfer,
        page: Page,
        from: NodeId,
        to: NodeId,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) {
        let Some(address) = view.address(to) else {
            self.has_failed = true;
            return;
        };
        let (records, unreadable, rest) = transfer.split(page);
        self.waiting.extend(rest);
        unreadable.into_iter().for_each(|key| self.is_damaged(key, from));
        for Record { key, set } in records {
            self.window.note_record(key.len() + set.value_bytes());
            if to == self.peer && set.siblings().iter().any(|sibling| sibling.dot.counter <= self.watermark) {
                let (question, keyspace, key) =
                    (out.question(Component::AntiEntropy), self.keyspace, key.clone());
                self.checking.insert(question, key.clone());
                out.send(address, Message::Read { question, keyspace, key, bodies: true });
            }
            let question = out.question(Component::AntiEntropy);
            out.send(address, Message::known(question, self.keyspace, key.clone(), set, false));
            self.sent.insert(question, (to, key, out.now.monotonic));
        }
    }

    pub(super) fn on_answer(
        &mut self,
        answer: Message,
        view: &ClusterView,
        counters: &mut AntiEntropyCounters,
        out: &mut Outbox<'_>,
    ) {
        match answer {
            Message::WriteAnswer { question, result } => {
                let Some((to, key, at)) = self.sent.remove(&question) else { return };
                match result {
                    Ok(()) if to == view.me => counters.fetched += 1,
                    Ok(()) => {
                        counters.sent += 1;
                        self.window.note_answer(1, out.now.monotonic.saturating_sub(at));
                    }
                    Err(Refusal::Store(StoreFailure::Unreadable(_))) => self.is_damaged(key, to),
                    Err(refusal) => {
                        self.refusing.insert(to);
                        if matches!(refusal, Refusal::Store(StoreFailure::ReadOnly(_))) {
                            self.read_only.insert(to);
                        }
                    }
                }
            }
            Message::ReadAnswer { question, result } => {
                let Some(key) = self.checking.remove(&question) else { return };
                self.has_failed |= result.is_err();
                if let (Ok(set), Some(address)) = (result, view.address(view.me)) {
                    let question = out.question(Component::AntiEntropy);
                    out.send(address, Message::known(question, self.keyspace, key.clone(), set, false));
                    self.sent.insert(question, (view.me, key, out.now.monotonic));
                }
            }
            Message::PageAnswer { question, result, .. } => {
                let Some((transfer, at)) = self.fetching.remove(&question) else { return };
                self.window.note_answer(1, out.now.monotonic.saturating_sub(at));
                match result {
                    Ok(page) => self.pass_on(&transfer, page, self.peer, view.me, view, out),
                    Err(_) => self.has_failed = true,
                }
            }
            _ => {}
        }
    }

    fn is_damaged(&mut self, key: Slice, node: NodeId) {
        self.unreadable.push(DamagedRecord::new(self.keyspace, key, node));
    }
}
