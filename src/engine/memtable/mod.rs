//! Memtables: the entries that are not in a table yet.
//!
//! | part | what it is |
//! |---|---|
//! | [`Memtable`] | the entries of one keyspace over a range of sequence numbers, in one arena |
//! | `arena` | the memory, with the nodes and blocks in it |
//! | [`Spare`] | the arena of a flushed memtable, for the next one |
//! | `tree`, `block` | the ordered index of the entries |
//! | `versions` | the entries of one key |
//! | `bloom` | a Bloom filter of the keys |
//! | `range_deletes` | the range deletes |
//! | [`RangeDeleteIndex`] | an index of some range deletes |
//! | [`Inserter`] | the room and the inserts of one write |
//! | [`MemtableCursor`] | iteration in both directions |
//! | [`Gaps`] | key ranges in which a reader found only deleted entries |
//!
//! Any number of threads insert and read at the same time. Every lookup that begins after an insert has
//! returned sees the entry. Lookups never wait, and a scan waits only to record a gap. A writer waits in
//! three cases only:
//! - Another thread is splitting a nearby block of the tree. This takes less than a microsecond.
//! - Another thread is changing the gaps, and the writer's key lies in a gap.
//! - An earlier writer is building an index of range deletes. Later writes cannot become visible until that
//!   writer finishes.
//!
//! A memtable has a fixed capacity and frees no memory before it is dropped. Writers check its space before
//! they write to the log. A memtable without space is *sealed*: a new one replaces it and takes the next
//! writes. Only a small one is copied into a larger one instead: see `growth`.

mod arena;
mod block;
mod bloom;
mod cursor;
mod gaps;
mod growth;
mod inserter;
mod range_delete_index;
mod range_deletes;
mod spare;
mod tree;
mod versions;

#[cfg(all(test, loom))]
mod loom_tests;
#[cfg(all(test, not(loom)))]
mod tests;

pub(crate) use cursor::MemtableCursor;
pub(crate) use gaps::{FoundGap, GapList, Gaps, GapsLink};
pub(crate) use inserter::{ENTRY_BYTES, Inserter, Size};
pub(crate) use range_delete_index::{Interval, RangeDeleteIndex};
pub(crate) use spare::Spare;

use crate::sync::{Apart, AtomicU64, Ordering};
use arena::{Arena, Lender};
use bloom::Filter;
use esker_table::stripes::Stripes;
use esker_table::{Found, LookupKey, SeqNo, Trailer};
use range_deletes::RangeDeletes;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use tree::EntryTree;

/// The largest capacity of a memtable. An arena counts units of 4 bytes in 32 bits, and needs some space
/// besides the entries.
pub(crate) const MAX_CAPACITY: usize = if usize::BITS > 32 { 15 << 30 } else { 512 << 20 };

/// A memtable gets huge pages once it has 1/`HUGE_SHARE` of its capacity, if that is at least `MIN_HUGE`
/// bytes. Each area of its arena then has a page that is only partly used, so small memtables must not get
/// any.
const HUGE_SHARE: usize = 16;
const MIN_HUGE: usize = 4 << 20;

/// The size from which a memtable of this capacity has huge pages.
fn huge_from(capacity: usize) -> usize {
    if capacity / HUGE_SHARE >= MIN_HUGE { capacity / HUGE_SHARE } else { usize::MAX }
}

/// The entries of one keyspace over a range of sequence numbers. See the head of this file.
pub(crate) struct Memtable {
    arena: Arc<Arena>,
    lenders: Stripes<OnceLock<Arc<Lender>>>,
    tree: EntryTree,
    filter: Filter,
    range_deletes: RangeDeletes,
    deletes: Apart<Deletes>,
    /// The bytes and nodes in use before the first entry.
    empty: (usize, u64),
    /// The limit of its [`size`](Memtable::size).
    capacity: usize,
    /// From this size on, the memtable asks for huge pages.
    huge_from: usize,
    /// The keyspace's gaps, if it records any. Set when the memtable becomes active.
    gaps: OnceLock<Arc<Gaps>>,
    /// Whether an entry has an expiry. Every read checks this, so it lies apart from the counters that each
    /// write changes.
    has_expiring: AtomicBool,
    /// About how many deleted keys scans have passed while it was active.
    pub(crate) deletes_passed: std::sync::atomic::AtomicU64,
    /// Whether it has a [`Spare`] arena, and so takes the memory of a full memtable from the start.
    pub(crate) is_reused: bool,
}

#[derive(Default)]
struct Deletes {
    /// The number of deletes of single keys, and of puts with an expiry.
    all: AtomicU64,
    /// The number of puts with an expiry.
    expiring: AtomicU64,
}

impl Memtable {
    /// Creates an empty memtable. The [`Size`] of its entries may be at most `capacity`. The
    /// operating system provides memory as the memtable fills.
    ///
    /// If the system refuses the map, the memtable has no capacity at all. So a seal never fails, and its
    /// flush can give memory back. The next write finds the memtable full, and gets the error.
    pub(crate) fn new(capacity: usize) -> Memtable {
        Memtable::try_new(capacity).or_else(|_| Memtable::try_new(0)).expect("a tiny arena needs no map")
    }

    /// Like [`new`](Memtable::new), for a caller that needs the capacity.
    ///
    /// # Errors
    /// The system has refused the map.
    pub(crate) fn try_new(capacity: usize) -> std::io::Result<Memtable> {
        let capacity = capacity.min(MAX_CAPACITY);
        let arena = Arena::new(capacity, tree::blocks_for(capacity), bloom::words_for(capacity))?;
        Ok(Memtable::in_arena(Arc::new(arena), capacity))
    }

    /// The arena must be empty.
    fn in_arena(arena: Arc<Arena>, capacity: usize) -> Memtable {
        let (tree, filter) = (EntryTree::new(arena.clone()), Filter::new(arena.clone()));
        let range_deletes = RangeDeletes::new(arena.clone());
        let empty = (arena.used() + tree.used(), arena.nodes());
        Memtable {
            arena,
            lenders: Stripes::default(),
            tree,
            filter,
            range_deletes,
            deletes: Apart::default(),
            empty,
            capacity,
            huge_from: huge_from(capacity),
            gaps: OnceLock::new(),
            has_expiring: AtomicBool::new(false),
            deletes_passed: 0.into(),
            is_reused: false,
        }
    }

    /// Whether it can take entries of this size. Nobody else may add any until their [`Inserter`] is made.
    #[inline]
    pub(crate) fn has_room_for(&self, size: Size) -> bool {
        size.bytes <= self.capacity.saturating_sub(self.size())
    }

    /// The sum of the [`Size`]s of its entries, including those that are being inserted.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        self.arena.counters.size.load(Ordering::Relaxed)
    }

    /// Whether it takes new huge pages as it grows.
    pub(crate) fn takes_huge_pages(&self) -> bool {
        !self.is_reused && self.huge_from <= self.size()
    }

    /// Takes the next huge pages, so that no writer waits while the system clears them.
    pub(crate) fn populate_ahead(&self) {
        self.arena.populate_ahead(self.tree.used());
    }

    /// Adds an entry for which it [has room](Memtable::has_room_for). For a range delete, the key is the
    /// start and the value is the end.
    pub(crate) fn insert(&self, user_key: &[u8], trailer: Trailer, value: &[u8]) {
        let entry = (user_key, trailer, value);
        Inserter::new(self, Size::of(entry), trailer.seqno()).insert(entry);
    }

    /// Like [`insert`](Memtable::insert), for a batch.
    #[cfg(test)]
    fn insert_batch<'a>(&self, entries: impl Iterator<Item = tree::NewEntry<'a>> + Clone) {
        let (mut size, newest) = (Size::default(), entries.clone().map(|entry| entry.1.seqno()).max());
        entries.clone().for_each(|entry| size += Size::of(entry));
        Inserter::new(self, size, newest.unwrap_or(0)).insert_batch(entries);
    }

    /// The newest entry of the key that the lookup's snapshot sees. The entry may be a delete. Range deletes
    /// are not applied. The value shares the memtable's memory.
    #[inline(always)]
    pub(crate) fn get(&self, key: &LookupKey<'_>) -> Option<Found> {
        if !self.filter.may_contain(key.hash) {
            return None;
        }
        let node = self.tree.find(key.user_key, key.trailer())?;
        Some(Found { trailer: self.arena.trailer(node), value: self.lender().lend(node, Arena::value) })
    }

    #[inline]
    fn lender(&self) -> &Arc<Lender> {
        self.lenders.mine().get_or_init(|| Arc::new(Lender(self.arena.clone())))
    }

    /// The newest sequence number, at or below `snapshot`, of a range delete that covers the key.
    #[inline]
    pub(crate) fn covering_tombstone(&self, user_key: &[u8], snapshot: SeqNo) -> Option<SeqNo> {
        self.range_deletes.covering(user_key, snapshot)
    }

    /// Estimates how many entries have keys from `from` to `to`, not counting range deletes. Large estimates
    /// are accurate to within a factor of about three. A key with many versions counts as a few entries.
    pub(crate) fn entries_between(&self, from: &[u8], to: &[u8]) -> u64 {
        let share = (self.tree.share_before(to) - self.tree.share_before(from)).max(0.0);
        let entries = self.entries().saturating_sub(self.range_deletes.count());
        (share * entries.min(self.tree.max_keys()) as f64) as u64
    }

    /// About the share of its keys from `from` up to `to`. `None` is no bound. This takes longer than
    /// [`entries_between`](Memtable::entries_between), and is accurate to a few hundredths of the memtable.
    pub(crate) fn share_between(&self, from: Option<&[u8]>, to: Option<&[u8]>) -> f64 {
        const SAMPLES: usize = 256;
        let spread = self.tree.spread(SAMPLES);
        let rank = |key: &[u8]| spread.partition_point(|&node| self.arena.key(node) < key);
        let (first, end) = (from.map_or(0, rank), to.map_or(spread.len() + 1, rank));
        end.saturating_sub(first) as f64 / (spread.len() + 1) as f64
    }

    /// Ascending keys that divide a sealed memtable into at most `parts` parts, with similar numbers of keys.
    pub(crate) fn borders(&self, parts: usize) -> Vec<&[u8]> {
        /// Blocks differ in size by half, but their sums do not.
        const BLOCKS_A_PART: usize = 256;
        let spread = self.tree.spread((parts - 1) * BLOCKS_A_PART);
        let nodes = (1..parts).filter_map(|part| spread.get(part * spread.len() / parts));
        let mut borders = Vec::from_iter(nodes.map(|&node| self.arena.key(node)));
        borders.dedup();
        borders
    }

    /// The deletes of keys that already had an entry here.
    pub(crate) fn later_deletes(&self) -> &versions::LaterDeletes {
        &self.tree.later_deletes.0
    }

    /// Returns indexes of the range deletes that a scan at `snapshot` sees. Those that it never `meets` may
    /// be missing.
    pub(crate) fn range_delete_indexes(
        &self,
        snapshot: SeqNo,
        meets: impl Fn(&[u8], &[u8]) -> bool,
    ) -> Vec<Arc<RangeDeleteIndex>> {
        self.range_deletes.indexes(snapshot, meets)
    }

    /// The number of range deletes.
    pub(crate) fn range_delete_count(&self) -> u64 {
        self.range_deletes.count()
    }

    /// All range deletes, as start, end and sequence number.
    pub(crate) fn range_deletes(&self) -> impl Iterator<Item = (&[u8], &[u8], SeqNo)> + '_ {
        self.range_deletes.ranges()
    }

    /// Returns an unpositioned cursor over all entries except range deletes.
    pub(crate) fn cursor(self: &Arc<Self>) -> MemtableCursor {
        MemtableCursor::new(self.clone(), None)
    }

    /// Like [`cursor`](Self::cursor), for a reader that needs only the newest version of each key that
    /// `snapshot` sees. The cursor leaves out nearly all others. It must not be sent to a version older than
    /// the snapshot.
    pub(crate) fn cursor_at(self: &Arc<Self>, snapshot: SeqNo) -> MemtableCursor {
        MemtableCursor::new(self.clone(), Some(Trailer::lookup(snapshot)))
    }

    /// The memory used by the entries and their index.
    #[inline]
    pub(crate) fn bytes_used(&self) -> usize {
        self.arena.used() + self.tree.used() + self.range_deletes.bytes() - self.empty.0
    }

    /// Like [`bytes_used`](Memtable::bytes_used), with what it takes while it is empty.
    pub(crate) fn memory(&self) -> usize {
        self.bytes_used() + self.empty.0 + size_of::<Memtable>()
    }

    /// The number of entries, including range deletes.
    pub(crate) fn entries(&self) -> u64 {
        self.arena.nodes() - self.empty.1
    }

    /// Whether an entry has an expiry. The answer covers the entries that were visible before the call.
    #[inline]
    pub(crate) fn has_expiring(&self) -> bool {
        self.has_expiring.load(Ordering::Relaxed)
    }

    /// The number of deletes of single keys. A put with an expiry counts too, because it turns into one.
    pub(crate) fn deletes(&self) -> u64 {
        self.deletes.0.all.load(Ordering::Relaxed)
    }

    /// The number of puts with an expiry.
    pub(crate) fn expiring(&self) -> u64 {
        self.deletes.0.expiring.load(Ordering::Relaxed)
    }

    /// Whether nothing was inserted.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries() == 0
    }

    /// The newest sequence number of the entries, including those that are being inserted. Zero if there are
    /// none.
    pub(crate) fn max_seqno(&self) -> SeqNo {
        self.arena.counters.max_seqno.load(Ordering::Relaxed)
    }
}
