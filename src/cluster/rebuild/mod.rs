//! Rebuild: a store that lost data fetches all its data from the other replicas.
//!
//! Until the rebuild is done, the store creates no versions, and only other rebuilds may read it. It takes
//! writes of other coordinators once all members know its address; see `node/ring_change.rs`.
//!
//! A partition is done when the rebuild has read enough of its other replicas to find every write that a
//! quorum acknowledged. That takes N − Q + 1 complete replicas, where Q is a quorum of N. The rebuild must
//! also have read every member that answers reads. It reads each member (a *source*) once, keyspace by
//! keyspace, in the order of the storage keys.
//!
//! After a restore of all directories from a backup, all nodes are rebuilt at the same time and read each
//! other. So a partition is also done when all its other replicas were read, because there is no more data.
//!
//! A rebuild does not end by itself if acknowledged writes may be gone. That is so if a quorum of a
//! partition's replicas lacks data, unless all its replicas were restored from copies. The store
//! then answers no reads until an operator [accepts](Rebuild::accept) the loss.
//!
//! If a record of this store itself is damaged, the rebuild skips it. Reads of that key are refused until the
//! record is healed. For records that a source cannot read, see `damage.rs`.
//!
//! A store that began empty reads each range from the nearest source first. The others follow behind it, and
//! send only the ranges whose digests differ. Any other store may have lost what its digests still count, so
//! it reads all sources in full.
//!
//! A store that joins a cluster copies each key from one member. If it becomes a replica of every key, it
//! then compares its data with each member, and copies the ranges that differ.
//!
//! A store that is already serving requests and gains partitions copies only those partitions. It copies each
//! from one member that has it. If that member fails, the copy begins again with another one, and skips what
//! the store has by then.
//!
//! A store in which anti-entropy finds many keys missing copies the differing leaves in the same way.

mod asking;
mod damage;
mod ending;
mod gathered;
mod known;
mod pace;
mod page_request;
mod promises;
mod share;
mod storing;
mod throttle;

pub(crate) use pace::Pace;
pub(crate) use throttle::Clients;

use crate::cluster_view::ClusterView;
use crate::config::NodeConfig;
use crate::event::Ticket;
use crate::id::{Address, NodeId};
use crate::message::QuestionId;
use crate::outbox::Outbox;
use crate::state::ClusterState;
use crate::store::{COPIED_RECORDS, KeyspaceId, KeyspaceLeaves, LEAVES, MAX_COPIED_RECORDS};
use crate::tree::CollectTree;
use crate::window::Window;
use damage::Damage;
use gathered::Gathered;
use known::Known;
use page_request::PageRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::ops::Range;
use std::time::Duration;
use storing::Load;
use throttle::Throttle;

/// The pause after a source refused a page, its connection was lost, or a record could not be stored.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The progress of copying from one source (another member).
#[derive(Debug, Default)]
struct SourceProgress {
    /// The index of the current keyspace.
    keyspace: usize,
    /// The storage key at which the next page begins.
    from: Vec<u8>,
    asked: Option<QuestionId>,
    /// The last request for a page. It is open while `asked` has its number.
    request: Option<PageRequest>,
    /// Whether it has sent all of the current keyspace.
    is_at_end: bool,
    gathered: Gathered,
    /// The bytes of the keys and values in a page of [`COPIED_RECORDS`].
    usual_page_bytes: usize,
    /// The number of records in a page.
    window: Window<COPIED_RECORDS, MAX_COPIED_RECORDS>,
    /// Whether it waits for the store, for a nearer source to deliver the next leaves, or for its first
    /// gossip.
    is_held_back: bool,
    next_try: Duration,
    asked_at: Duration,
    /// The leaves to request next, with this store's digests of them. Set from the time the store is asked
    /// for the digests until the request is sent.
    known: Option<Known>,
    done: bool,
    /// The leaves to copy. `None` for all data.
    gained: Option<KeyspaceLeaves>,
    /// Whether the source lacked data itself, or could not read some of its records.
    incomplete: bool,
    /// Whether the source was being rebuilt itself.
    was_rebuilding: bool,
    /// Whether this store has adopted the highest Paxos ballot that the source has promised; see
    /// `promises.rs`.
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
    /// The second pass of a joining store: the leaves to read from each member once all `sources` were read.
    /// Its requests carry this store's digests, so that members send only the leaves that differ.
    rest: BTreeMap<NodeId, KeyspaceLeaves>,
    /// Whether all data was copied once, and `sources` are those of the second pass or of a rereading.
    reads_rest: bool,
    load: Load,
    /// How many bytes the sources may gather together. 0 if each record takes a store operation.
    buffer_bytes: usize,
    /// How many they may gather, given that a restart loses them.
    risked_bytes: usize,
    /// The memory of all records that have arrived.
    received_bytes: u64,
    records: u64,
    /// The pages and loads that were no repetition.
    steps: u64,
    /// Whether the store has refused the last load. Its pages then arrive again.
    repeats: bool,
    throttle: Throttle,
    /// Whether any page was refused, overdue, or not stored.
    has_failed: bool,
    /// Whether an operator accepted the loss of data that cannot be found.
    accepted: bool,
    /// The members that could send data when the sources of the gained leaves were chosen.
    senders: BTreeSet<NodeId>,
    /// What the rebuild waits for since its last tick, if only an operator can help.
    obstacle: Option<Obstacle>,
    /// Since when it has waited only for members that cannot be reached.
    absent_since: Option<Duration>,
    damage: Damage,
    /// The members whose gossip has said during this rebuild that they lack data. A page does not tell: a
    /// whole store also calls itself not ready while it verifies its identity.
    rebuilding: BTreeSet<NodeId>,
    /// The lowest [`Page::lone`](crate::store::Page::lone) so far.
    lone: Option<u64>,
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

    /// Begins to copy leaves in which this store lacks many keys of the replica `node`.
    pub(crate) fn of_differing(node: NodeId, keyspace: KeyspaceId, leaves: Vec<Range<u32>>) -> Rebuild {
        let gained = iter::once((keyspace, leaves)).collect_tree();
        let sources = sources_of(iter::once((node, gained)).collect_tree());
        Rebuild { keyspaces: vec![keyspace], is_of_gained: true, sources, ..Rebuild::default() }
    }

    /// Begins to copy the data for a store that joins the cluster. The first pass copies each leaf from one
    /// member. That member may lack a write that a quorum acknowledged. So if the store becomes a replica of
    /// every key, a second pass reads the differing leaves from all members.
    pub(crate) fn of_new(state: &ClusterState, view: &ClusterView) -> Rebuild {
        let first = Rebuild::of_gained(state, view);
        let all: KeyspaceLeaves =
            first.keyspaces.iter().map(|id| (*id, iter::once(0..LEAVES).collect())).collect_tree();
        let rest = view.others().filter(|_| view.joins_all()).map(|node| (node, all.clone())).collect_tree();
        let keyspaces = view.keyspaces.iter().map(|keyspace| keyspace.id).collect();
        Rebuild { keyspaces, is_of_gained: false, rest, ..first }
    }

    /// Whether the rebuild must begin again.
    pub(crate) fn is_outdated(&self, view: &ClusterView) -> bool {
        // A new leader's state may lack a keyspace that no majority had stored.
        self.keyspaces.iter().any(|id| view.keyspace(*id).is_none())
            || self.needs_other_sources(view)
            || self.damage.is_outdated(view)
    }

    /// Whether a source of gained leaves cannot send them, and the members have changed since it was chosen.
    fn needs_other_sources(&self, view: &ClusterView) -> bool {
        let unread = || self.sources.iter().filter(|(_, source)| source.gained.is_some() && !source.done);
        let is_gone = |node: &NodeId| !view.members.contains_key(node);
        unread().map(|(node, _)| node).chain(self.rest.keys()).any(is_gone)
            || !self.reads_rest
                && unread().any(|(node, _)| !view.is_readable(*node))
                && !view.readable().eq(self.senders.iter().copied())
    }

    /// Returns whether this rebuild copies only newly gained leaves into a store that is already serving
    /// requests.
    pub(crate) fn is_of_gained(&self) -> bool {
        self.is_of_gained
    }

    /// Whether all sources were read.
    pub(crate) fn has_read_all(&self) -> bool {
        self.rest.is_empty() && self.sources.values().all(|source| source.done)
    }

    /// Accepts the loss of data that cannot be found. Members that cannot be reached are no longer waited
    /// for. Does nothing while there is no obstacle: the operator cannot have meant a loss that nobody has
    /// reported.
    pub(crate) fn accept(&mut self) {
        self.accepted |= self.obstacle().is_some();
    }

    /// Returns the condition that blocks the rebuild and needs an operator, if there is one.
    pub(crate) fn obstacle(&self) -> Option<&Obstacle> {
        self.obstacle.as_ref().or(self.damage.obstacle.as_ref())
    }

    /// The counter up to which a finished join has copied all [lone writes](crate::store::LoneWrites).
    pub(crate) fn lone(&self) -> Option<u64> {
        self.lone.filter(|lone| *lone > 0 && !self.accepted)
    }

    /// The number of records stored so far.
    pub(crate) fn records(&self) -> u64 {
        self.records
    }

    /// A number that grows as long as the copy gets on.
    pub(crate) fn steps(&self) -> u64 {
        self.steps
    }

    /// A source that has yet to send something, if possible one that was asked for it.
    pub(crate) fn awaited(&self) -> Option<NodeId> {
        let unread = self.sources.iter().filter(|(_, source)| !source.done);
        unread.min_by_key(|(_, source)| (source.asked.is_none(), source.is_held_back)).map(|(node, _)| *node)
    }

    /// The recent rate, in bytes of keys and values a second.
    pub(crate) fn rate(&self) -> u64 {
        self.throttle.rate as u64
    }

    /// Requests the next page from every idle source, and stores what has arrived.
    pub(crate) fn tick(
        &mut self,
        clients: Clients,
        config: &NodeConfig,
        view: &ClusterView,
        out: &mut Outbox<'_>,
    ) {
        self.tick_rereading(view, out.now.monotonic);
        self.note_rebuilding(view);
        // All others copy from a member that leaves, so they share one floor.
        let is_drain = self.sources.keys().any(|node| view.is_copied_from(*node));
        let copies = if is_drain { view.others().count() as u32 } else { 1 };
        self.throttle.tick(clients, config.copy_pause.saturating_mul(copies), out.now.monotonic);
        self.buffer_bytes = config.copy_buffer_bytes;
        if !self.is_of_gained && self.keyspaces.len() < view.keyspaces.len() {
            // New keyspaces come last. The sources must be read for them too.
            self.keyspaces = view.keyspaces.iter().map(|keyspace| keyspace.id).collect();
            self.sources.values_mut().for_each(|source| source.done = false);
        }
        self.follow_members(view);
        if !self.rest.is_empty() && self.sources.values().all(|source| source.done) {
            self.sources = sources_of(std::mem::take(&mut self.rest));
            self.reads_rest = true;
        }
        self.ask_sources(view, out);
        if self.begin_load(view, out) {
            self.ask_sources(view, out);
        }
    }

    /// Adds members that joined after the rebuild began as sources, because they may now be replicas of this
    /// store's keys. Drops the sources that were forgotten before they were read. Applies only to the rebuild
    /// of a whole store.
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
        // Sources that are unreachable or held back need no timer, because an event ends that.
        self.sources
            .iter()
            .filter(|(node, source)| !source.done && view.is_in_step(**node))
            .filter(|(_, source)| !source.is_held_back)
            .map(|(_, source)| source.next_try)
            .min()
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

/// Creates the initial progress for each source in `gained`, which maps a member to the leaves to copy from
/// it.
fn sources_of(gained: BTreeMap<NodeId, KeyspaceLeaves>) -> BTreeMap<NodeId, SourceProgress> {
    let source = |gained| SourceProgress { gained: Some(gained), ..SourceProgress::default() };
    gained.into_iter().map(|(node, gained)| (node, source(gained))).collect_tree()
}
