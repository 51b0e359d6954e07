//! Rebuild: a store that lost data fetches all its data from the other replicas.
//!
//! Until the rebuild is done, the store creates no versions, and only other rebuilds may read it. It takes writes of other
//! coordinators once all members know its address; see `node/ring_change.rs`.
//!
//! A partition is done when the rebuild has read enough of its other replicas to find every write that a quorum acknowledged.
//! That takes N − Q + 1 complete replicas, where Q is a quorum of N. The rebuild must also have read every member that answers
//! reads. It reads each member (a *source*) once, keyspace by keyspace, in the order of the storage keys.
//!
//! After a restore of all directories from a backup, all nodes are rebuilt at the same time and read each other. So a
//! partition is also done when all its other replicas were read, because there is no more data.
//!
//! A rebuild does not end by itself if acknowledged writes may be gone. That is so if a quorum of a partition's replicas lacks
//! data, and one of them is lost or started with an empty directory. The store then answers no reads until an operator
//! [accepts](Rebuild::accept) the loss.
//!
//! If a record of this store itself is damaged, the rebuild skips it. Reads of that key are refused until the record is
//! healed. For records that a source cannot read, see `damage.rs`.
//!
//! A store that joins a cluster copies each key from one member. If it becomes a replica of every key, it then
//! compares its data with each member, and copies the ranges that differ.
//!
//! A store that is already serving requests and gains partitions copies only those partitions. It copies each from one member
//! that has it. If that member fails, the copy begins again with another one, and skips what the store has by then.

mod damage;
mod ending;
mod known;
mod pace;
mod promises;
mod share;

pub(crate) use pace::Pace;

use crate::cluster_view::ClusterView;
use crate::component::Component;
use crate::event::Ticket;
use crate::id::{Address, NodeId};
use crate::message::{Message, QuestionId, Refusal};
use crate::outbox::Outbox;
use crate::state::ClusterState;
use crate::store::{
    COPIED_RECORDS, Copy, KeyspaceId, KeyspaceLeaves, LEAVES, Page, Record, StoreFailure, StoreOperation,
    StoreOutcome, first_key,
};
use crate::tree::CollectTree;
use damage::Damage;
use esker::Durability;
use known::{Known, next_leaves};
use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::time::Duration;

/// The largest number of ranges of leaves (small ranges of keys) in one request for a page. If there is little data, one page
/// holds the records of many ranges.
const RANGES: usize = 256;
/// The number of records in a page while this node serves clients. Requests wait while the node stores a page.
const RECORDS_IN_USE: u32 = 64;
/// An upper estimate of the processing time for a page on idle nodes. The rest of the fastest page's time counts as network
/// delay.
const PAGE_WORK: Duration = Duration::from_millis(5);
/// The longest pause after a page. A page may have been slow for other reasons than load.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// The pause after a source refused a page, its connection was lost, or a record could not be stored.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long to wait for a page.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The progress of copying from one source (another member).
#[derive(Debug, Default)]
struct SourceProgress {
    /// The index of the current keyspace.
    keyspace: usize,
    /// The storage key at which the next page begins.
    from: Vec<u8>,
    asked: Option<QuestionId>,
    /// The next values of `keyspace` and `from`. Set while the records of a page are being stored.
    after_page: Option<(usize, Vec<u8>)>,
    /// The number of records of the current page that are not stored yet.
    records_left: usize,
    next_try: Duration,
    /// When the current page was requested, and [`Rebuild::served`] at that time.
    requested: (Duration, u64),
    /// The pause after the current page, as a multiple of the time that the page takes.
    pause: u32,
    /// The shortest time that a page has taken.
    fastest: Option<Duration>,
    /// The leaves to request next, with this store's digests of them. Set from the time the store is asked for the digests until
    /// the request is sent.
    known: Option<Known>,
    done: bool,
    /// The leaves to copy. `None` for all data.
    gained: Option<KeyspaceLeaves>,
    /// Whether the source lacked data itself, or could not read some of its records.
    incomplete: bool,
    /// Whether the source was being rebuilt itself.
    was_rebuilding: bool,
    /// Whether this store has adopted the highest Paxos ballot that the source has promised; see `promises.rs`.
    has_promises: bool,
    /// The ticket of the store operation that records the source's ballot.
    promising: Option<Ticket>,
}

/// A condition that a rebuild cannot resolve by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// These members cannot be reached, and may have the missing data.
    Absent(Vec<NodeId>),
    /// These replicas are lost or lack data, and are a quorum of some keys.
    Loss(Vec<NodeId>),
    /// This member cannot read some records, and too few other replicas have sent them.
    Damage(NodeId),
}

/// The rebuild of this node's store.
#[derive(Debug, Default)]
pub(crate) struct Rebuild {
    keyspaces: Vec<KeyspaceId>,
    /// Whether this rebuild copies only newly gained leaves into a store that is already serving requests.
    is_of_gained: bool,
    sources: BTreeMap<NodeId, SourceProgress>,
    /// The second pass of a joining store: the leaves to read from each member once all `sources` were read. Its requests carry
    /// this store's digests, so that members send only the leaves that differ. Damage in a source
    /// causes such a pass too.
    rest: BTreeMap<NodeId, KeyspaceLeaves>,
    /// Whether the second pass has begun: all data was copied once, and `rest` has replaced `sources`.
    reads_rest: bool,
    tickets: BTreeMap<Ticket, NodeId>,
    records: u64,
    /// How many reads and writes of single keys this node has done. If the number grows, the node serves clients.
    served: u64,
    /// Whether an operator accepted the loss of data that cannot be found.
    accepted: bool,
    /// The members that could send data when the sources of the gained leaves were chosen.
    senders: BTreeSet<NodeId>,
    /// What the rebuild waits for since its last tick, if only an operator can help.
    obstacle: Option<Obstacle>,
    /// Since when it has waited only for members that cannot be reached.
    absent_since: Option<Duration>,
    damage: Damage,
}

impl Rebuild {
    /// Begins a rebuild.
    pub(crate) fn begin(view: &ClusterView) -> Rebuild {
        Rebuild {
            keyspaces: view.keyspaces.iter().map(|keyspace| keyspace.id).collect(),
            sources: view.others().map(|node| (node, SourceProgress::default())).collect_tree(),
            ..Rebuild::default()
        }
    }

    /// Begins to copy the leaves that this store gains in the change that `state` has under way.
    pub(crate) fn of_gained(state: &ClusterState, view: &ClusterView) -> Rebuild {
        let gained = state.gained_by_source(view.me, |node| view.is_readable(node));
        let keyspaces: BTreeSet<KeyspaceId> =
            gained.values().flat_map(|leaves| leaves.keys().copied()).collect_tree();
        Rebuild {
            keyspaces: keyspaces.into_iter().collect(),
            is_of_gained: true,
            sources: sources_of(gained),
            senders: view.readable().collect_tree(),
            ..Rebuild::default()
        }
    }

    /// Begins to copy the data for a store that joins the cluster. The first pass copies each leaf from one member. That member
    /// may lack a write that a quorum acknowledged. So if the store becomes a replica of every key, a second pass reads the
    /// differing leaves from all members.
    pub(crate) fn of_new(state: &ClusterState, view: &ClusterView) -> Rebuild {
        let first = Rebuild::of_gained(state, view);
        let all: KeyspaceLeaves =
            first.keyspaces.iter().map(|id| (*id, iter::once(0..LEAVES).collect())).collect_tree();
        let rest = view.others().filter(|_| view.joins_all()).map(|node| (node, all.clone())).collect_tree();
        let keyspaces = view.keyspaces.iter().map(|keyspace| keyspace.id).collect();
        Rebuild { keyspaces, is_of_gained: false, rest, ..first }
    }

    /// Whether to begin again with other sources: a source of gained leaves cannot send them, and the members have changed since
    /// it was chosen. Or a member may now have the records that were damaged.
    pub(crate) fn needs_other_sources(&self, view: &ClusterView) -> bool {
        let unread = || self.sources.iter().filter(|(_, source)| source.gained.is_some() && !source.done);
        let is_gone = |node: &NodeId| !view.members.contains_key(node);
        unread().map(|(node, _)| node).chain(self.rest.keys()).any(is_gone)
            || !self.accepted && self.damage.is_outdated(view)
            || (!self.reads_rest || self.damage.is_found())
                && unread().any(|(node, _)| !view.is_readable(*node))
                && !view.readable().eq(self.senders.iter().copied())
    }

    /// Returns whether this rebuild copies only newly gained leaves into a store that is already serving requests.
    pub(crate) fn is_of_gained(&self) -> bool {
        self.is_of_gained
    }

    /// Whether all sources were read.
    pub(crate) fn has_read_all(&self) -> bool {
        self.rest.is_empty() && self.sources.values().all(|source| source.done)
    }

    /// Accepts the loss of data that cannot be found. Members that cannot be reached are no longer waited for. Does nothing while
    /// there is no obstacle: the operator cannot have meant a loss that nobody has reported.
    pub(crate) fn accept(&mut self) {
        self.accepted |= self.obstacle().is_some();
    }

    /// Returns the condition that blocks the rebuild and needs an operator, if there is one.
    pub(crate) fn obstacle(&self) -> Option<&Obstacle> {
        self.obstacle.as_ref().or(self.damage.obstacle.as_ref())
    }

    /// The number of records stored so far.
    pub(crate) fn records(&self) -> u64 {
        self.records
    }

    /// Requests the next page from every idle source. `served` is the number of single-key reads and writes that this node has
    /// done. If that number grows, the node is serving clients, so the rebuild pauses between pages; see
    /// [`copy_pause`](crate::NodeConfig::copy_pause).
    pub(crate) fn tick(&mut self, served: u64, copy_pause: u32, view: &ClusterView, out: &mut Outbox<'_>) {
        self.damage.note_witnesses(view);
        let now = out.now.monotonic;
        self.served = served;
        if !self.is_of_gained && self.keyspaces.len() < view.keyspaces.len() {
            // Keyspaces are only ever added. The sources must be read for the new ones too.
            self.keyspaces = view.keyspaces.iter().map(|keyspace| keyspace.id).collect();
            self.sources.values_mut().for_each(|source| source.done = false);
        }
        self.follow_members(view);
        if !self.rest.is_empty() && self.sources.values().all(|source| source.done) {
            self.sources = sources_of(std::mem::take(&mut self.rest));
            self.reads_rest = true;
        }
        let unread = self.sources.values().filter(|source| !source.done).count();
        for (&node, source) in &mut self.sources {
            if source.asked.is_some() && now >= source.next_try {
                source.asked = None;
            }
            let busy = source.done || source.asked.is_some() || source.after_page.is_some();
            if busy || now < source.next_try || !view.is_in_step(node) {
                continue;
            }
            if !self.is_of_gained && source.ask_for_promises(node, view, out) {
                continue;
            }
            source.skip_others(&self.keyspaces);
            let (Some(&keyspace), Some(address)) = (self.keyspaces.get(source.keyspace), view.address(node))
            else {
                source.done = true;
                continue;
            };
            // A copy is urgent, and is throttled less, if it replaces lost data: the data of this whole store, or of a member that
            // is gone.
            let is_urgent = source.gained.is_none() || view.has_lost;
            let is_in_use = source.requested.1 != served && copy_pause > 0 && !is_urgent;
            let records = if is_in_use { RECORDS_IN_USE } else { COPIED_RECORDS };
            if let Some(message) = source.next_question(keyspace, records, view, out) {
                out.send(address, message);
                source.next_try = now + ANSWER_TIMEOUT;
                source.requested = (now, served);
                // Scale the pause by the number of copies that run at the same time. If the source is leaving, all other members
                // copy from it.
                let is_leaver = self.is_of_gained && view.is_copied_from(node);
                let copies = if is_leaver { view.members.len() - 1 } else { unread };
                // Smaller pages with longer pauses make a change up to four times as long, and do not lower the clients' p99.
                source.pause = copy_pause.saturating_mul(if is_urgent { 1 } else { copies as u32 });
            }
        }
    }

    /// Adds members that joined after the rebuild began as sources, because they may now be replicas of this store's keys. Drops
    /// the sources that were forgotten before they were read. Applies only to the rebuild of a whole store.
    fn follow_members(&mut self, view: &ClusterView) {
        if self.sources.values().any(|source| source.gained.is_none()) {
            self.sources.retain(|node, source| source.done || view.members.contains_key(node));
            for node in view.others().filter(|node| view.joining != Some(*node)) {
                self.sources.entry(node).or_default();
            }
        }
    }

    pub(crate) fn next_timer(&self, view: &ClusterView) -> Option<Duration> {
        if !self.rest.is_empty() && self.sources.values().all(|source| source.done) {
            return Some(Duration::ZERO);
        }
        // Unreachable sources need no timer, because an event arrives when they become reachable.
        self.sources
            .iter()
            .filter(|(node, source)| !source.done && source.after_page.is_none() && view.is_in_step(**node))
            .map(|(_, source)| source.next_try)
            .min()
    }

    /// Handles a page: stores its records.
    pub(crate) fn on_page(
        &mut self,
        question: QuestionId,
        ready: bool,
        result: Result<Page, Refusal>,
        out: &mut Outbox<'_>,
    ) {
        let found = self.sources.iter_mut().find(|(_, source)| source.asked == Some(question));
        let Some((&node, source)) = found else { return };
        source.asked = None;
        // Accept gained leaves only from a source that has all its data. A full rebuild also accepts pages from sources that lack
        // data.
        let Some(page) = result.ok().filter(|_| ready || source.gained.is_none()) else {
            source.next_try = out.now.monotonic + RETRY_DELAY;
            return;
        };
        source.next_try = out.now.monotonic;
        // Records that this source cannot read come from the other replicas.
        source.incomplete |= !ready || !page.is_whole();
        source.was_rebuilding |= !ready;
        let Some(&keyspace) = self.keyspaces.get(source.keyspace) else { return };
        self.damage.note(node, source, keyspace, &page);
        let Page { mut records, next, .. } = page;
        if self.is_of_gained {
            // Skip records without siblings. They hold only a clock, which the other replicas have anyway.
            records.retain(|record| !record.set.siblings().is_empty());
        }
        source.after_page =
            Some(next.map_or((source.keyspace + 1, Vec::new()), |next| (source.keyspace, next)));
        source.records_left = records.len();
        for Record { key, set } in records {
            let operation = StoreOperation::Join {
                keyspace,
                key,
                set,
                copy: Copy::Own,
                durability: Durability::Synced,
                wall_millis: out.write_millis(),
            };
            let ticket = out.store(Component::Rebuild, operation);
            self.tickets.insert(ticket, node);
        }
        advance(source, self.served, out.now.monotonic);
    }

    /// Handles the outcome of storing a record. After a failure the page is requested again, unless this store's own
    /// record is damaged.
    pub(crate) fn on_store_outcome(&mut self, ticket: Ticket, outcome: &StoreOutcome, now: Duration) {
        let mut known = self.sources.values_mut().filter_map(|source| source.known.as_mut());
        let is_of_digests = known.any(|known| known.on_store_outcome(ticket, outcome));
        match outcome {
            _ if is_of_digests => {}
            StoreOutcome::Promised(_) => self.on_promise_stored(ticket, now),
            StoreOutcome::Failed(StoreFailure::Unreadable(_)) => self.record_done(ticket, now),
            StoreOutcome::Failed(_) => self.record_failed(ticket, now),
            _ => {}
        }
    }

    /// Handles the report that the record with `ticket` became durable, or failed to.
    pub(crate) fn on_durable(&mut self, ticket: Ticket, is_durable: bool, now: Duration) {
        if !is_durable {
            return self.record_failed(ticket, now);
        }
        self.records += u64::from(self.tickets.contains_key(&ticket));
        self.record_done(ticket, now);
    }

    /// Returns whether `ticket` belongs to a record of a page that has other records still being stored.
    pub(crate) fn is_within_page(&self, ticket: Ticket) -> bool {
        let source = self.tickets.get(&ticket).and_then(|node| self.sources.get(node));
        source.is_some_and(|source| source.records_left > 1)
    }

    /// Counts a record as done.
    fn record_done(&mut self, ticket: Ticket, now: Duration) {
        let Some(node) = self.tickets.remove(&ticket) else { return };
        if let Some(source) = self.sources.get_mut(&node) {
            source.records_left = source.records_left.saturating_sub(1);
            advance(source, self.served, now);
        }
    }

    fn record_failed(&mut self, ticket: Ticket, now: Duration) {
        let Some(node) = self.tickets.remove(&ticket) else { return };
        self.tickets.retain(|_, other| *other != node);
        if let Some(source) = self.sources.get_mut(&node) {
            source.after_page = None;
            source.records_left = 0;
            source.next_try = now + RETRY_DELAY;
        }
    }

    /// Handles a lost connection to this address.
    pub(crate) fn on_connection_lost(&mut self, address: &Address, view: &ClusterView, now: Duration) {
        for (node, source) in &mut self.sources {
            if view.address(*node) == Some(address) && source.asked.take().is_some() {
                source.next_try = now + RETRY_DELAY;
            }
        }
    }
}

/// Creates the initial progress for each source in `gained`, which maps a member to the leaves to copy from it.
fn sources_of(gained: BTreeMap<NodeId, KeyspaceLeaves>) -> BTreeMap<NodeId, SourceProgress> {
    let source = |gained| SourceProgress { gained: Some(gained), ..SourceProgress::default() };
    gained.into_iter().map(|(node, gained)| (node, source(gained))).collect_tree()
}

impl SourceProgress {
    /// Returns the request for the next page. When copying selected leaves, first asks the store for its digests of them, and
    /// returns `None` until they have arrived.
    fn next_question(
        &mut self,
        keyspace: KeyspaceId,
        records: u32,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) -> Option<Message> {
        let known = self.known.take_if(|known| known.is_ready());
        if let Some(gained) = self.gained.as_ref()
            && known.is_none()
        {
            let leaves = next_leaves(gained, keyspace, &self.from).take(RANGES.min(records as usize));
            self.known.get_or_insert_with(|| Known::ask(keyspace, leaves, view, out));
            return None;
        }
        let (question, from) = (out.question(Component::Rebuild), self.from.clone());
        self.asked = Some(question);
        Some(match known {
            Some(Known { leaves, .. }) => Message::CopyLeaves { question, keyspace, leaves, from, records },
            None => Message::Page { question, keyspace, from, records, bodies: true, replica: Some(view.me) },
        })
    }

    /// Advances `keyspace` and `from` to the next gained leaf, past the leaves that need not be copied.
    fn skip_others(&mut self, keyspaces: &[KeyspaceId]) {
        let Some(gained) = &self.gained else { return };
        while let Some(keyspace) = keyspaces.get(self.keyspace) {
            let next =
                next_leaves(gained, *keyspace, &self.from).next().map(|leaves| first_key(leaves.start));
            if let Some(first) = next {
                self.from = first.to_vec().max(std::mem::take(&mut self.from));
                return;
            }
            self.keyspace += 1;
            self.from.clear();
        }
    }
}

/// Moves `source` to its next page once all records of the current page are stored. If the node is serving clients, delays the
/// next request, so that the clients have the node to themselves for a while.
fn advance(source: &mut SourceProgress, served: u64, now: Duration) {
    let Some(next) = source.after_page.take_if(|_| source.records_left == 0) else { return };
    (source.keyspace, source.from) = next;
    let (requested_at, served_before) = source.requested;
    if served != served_before {
        let took = now.saturating_sub(requested_at);
        let fastest = source.fastest.map_or(took, |fastest| fastest.min(took));
        source.fastest = Some(fastest);
        // Subtract the network delay, because both nodes are idle during it. Estimate the delay from the fastest page so far.
        let work = took - fastest.saturating_sub(PAGE_WORK);
        source.next_try = now + work.saturating_mul(source.pause).min(LONGEST_PAUSE);
    }
}
