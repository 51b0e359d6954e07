//! [`RangeDeletes`]: the range deletes of a memtable.
//!
//! A range delete, here also called a *tombstone*, is a node of the arena on a linked stack. Its key is the
//! start of the range and its value the end. Older range deletes are grouped into *runs*, and readers search
//! each run by its [`RangeDeleteIndex`]. The youngest few are in no run yet. These are called *loose*, and
//! readers compare them one by one. Only writers build runs, so reads stay fast even if every second
//! operation is a range delete.
//!
//! ```text
//!   top ─► t9 ─► t8 ─► t7 ─► t6 ─► t5 ─► t4 ─► t3 ─► t2 ─► t1 ─► t0 ─► end
//!          ╰ loose ╯   ╰─ run of 3 ─╯    ╰─────── run of 5 ───────╯
//! ```
//!
//! Invariants:
//! - The runs cover the stack from some tombstone down to the bottom, and each of these tombstones is in
//!   exactly one run. A reader loads the runs first, and then the top of the stack. So on its way down from
//!   the top it always meets the first tombstone of the youngest run.
//! - A run is merged with the one before it when both have similar sizes. This keeps the number of runs and
//!   the work for each tombstone logarithmic. Runs longer than [`LONGEST`] are not merged, so that no writer
//!   is busy for long.
//! - The memory of the runs is nearly linear in the number of tombstones (with a logarithmic factor), and
//!   counts towards the memtable's used bytes.

use super::arena::{Arena, Node, Room};
use super::range_delete_index::RangeDeleteIndex;
use crate::entry;
use crate::pin::Pinned;
use crate::sync::{AtomicUsize, Mutex, Ordering, try_lock};
use esker_table::{SeqNo, Trailer};
use std::sync::{Arc, LazyLock};

/// A writer builds a new run once this many tombstones are loose, that is, not in any run.
#[cfg(not(loom))]
const RUN: usize = 16;
#[cfg(loom)]
const RUN: usize = 1;

/// A run with more tombstones than this is not merged again.
const LONGEST: usize = 1 << 18;

/// The range deletes of a memtable: a linked stack, with indexes over all but the newest few. See the module
/// documentation.
pub(super) struct RangeDeletes {
    arena: Arc<Arena>,
    /// A sentinel node on top of the stack. Its link refers to the youngest tombstone.
    top: Node,
    runs: LazyLock<Pinned<Vec<IndexedRun>>>,
    /// The number of tombstones, and how many of them are in runs. The difference is only a hint.
    pushed: AtomicUsize,
    covered: AtomicUsize,
    /// The memory of the runs in bytes.
    bytes: AtomicUsize,
    /// Held by the writer that builds runs.
    building: Mutex<()>,
}

#[derive(Clone)]
struct IndexedRun {
    youngest: Node,
    count: usize,
    index: Arc<RangeDeleteIndex>,
}

impl RangeDeletes {
    pub(super) fn new(arena: Arc<Arena>) -> RangeDeletes {
        let top = arena.node(b"", Trailer::FIRST, b"");
        RangeDeletes {
            arena,
            top,
            runs: Pinned::lazy(),
            pushed: AtomicUsize::new(0),
            covered: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            building: Mutex::new(()),
        }
    }

    fn youngest(&self) -> Option<Node> {
        self.arena.next(self.top)
    }

    /// Whether there are no range deletes.
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.youngest().is_none()
    }

    /// The number of range deletes. One that is being inserted may be missing.
    pub(super) fn count(&self) -> u64 {
        self.pushed.load(Ordering::Relaxed) as u64
    }

    /// Deletes every key from `start` to `end` (exclusive).
    pub(super) fn insert(&self, start: &[u8], seqno: SeqNo, end: &[u8], room: &mut Room) {
        let node = self.arena.node_in(room, start, entry::range_delete(seqno), end);
        loop {
            let younger = self.youngest();
            self.arena.set_next(node, younger);
            if self.arena.exchange_next(self.top, younger, node) {
                break;
            }
        }
        let pushed = self.pushed.fetch_add(1, Ordering::Relaxed) + 1;
        if pushed.saturating_sub(self.covered.load(Ordering::Relaxed)) >= RUN {
            self.build();
        }
    }

    /// Iterates over up to `count` tombstones, from `youngest` towards the bottom of the stack.
    fn walk(&self, youngest: Option<Node>, count: usize) -> impl Iterator<Item = Node> + '_ {
        std::iter::successors(youngest, |&node| self.arena.next(node)).take(count)
    }

    /// Builds runs of the loose tombstones, unless another writer is already doing so. Repeats for tombstones
    /// that other writers have added meanwhile.
    #[cold]
    fn build(&self) {
        while self.build_run() {}
    }

    /// Builds one run if there are enough loose tombstones and no other writer builds. Returns whether it
    /// built one.
    fn build_run(&self) -> bool {
        let Some(_guard) = try_lock(&self.building) else { return false };
        let mut runs = Vec::clone(&self.runs.load());
        let top = self.youngest();
        let Some(youngest) = top else { return false };
        let covered = runs.last().map(|run| run.youngest);
        let mut count = self.walk(top, usize::MAX).take_while(|&node| Some(node) != covered).count();
        if count < RUN {
            return false;
        }

        while let Some(before) = runs.pop_if(|run| run.count <= (2 * count).min(LONGEST)) {
            count += before.count;
        }
        let index = Arc::new(RangeDeleteIndex::new(&self.arena, self.walk(top, count)));
        runs.push(IndexedRun { youngest, count, index });
        let covered = runs.iter().map(|run| run.count).sum();
        self.bytes.store(runs.iter().map(|run| run.index.bytes()).sum(), Ordering::Relaxed);
        self.runs.store(Arc::new(runs));
        self.covered.store(covered, Ordering::Relaxed);
        true
    }

    /// The memory of the runs in bytes.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Iterates over the tombstones that are not in `runs`.
    fn loose(&self, runs: &[IndexedRun]) -> impl Iterator<Item = Node> + '_ {
        let covered = runs.last().map(|run| run.youngest);
        self.walk(self.youngest(), usize::MAX).take_while(move |&node| Some(node) != covered)
    }

    /// Returns the sequence number of the newest tombstone that covers `user_key` and is visible at
    /// `snapshot`.
    #[inline]
    pub(super) fn covering(&self, user_key: &[u8], snapshot: SeqNo) -> Option<SeqNo> {
        if self.is_empty() {
            return None;
        }
        self.search(user_key, snapshot)
    }

    /// Not inlined, so that [`covering`](RangeDeletes::covering) is, and most gets make no call.
    #[inline(never)]
    fn search(&self, user_key: &[u8], snapshot: SeqNo) -> Option<SeqNo> {
        let runs = self.runs.load();
        let mut newest = None;
        for node in self.loose(&runs) {
            let seqno = self.arena.trailer(node).seqno();
            if seqno <= snapshot
                && newest < Some(seqno)
                && self.arena.key(node) <= user_key
                && user_key < self.arena.value(node)
            {
                newest = Some(seqno);
            }
        }
        for run in runs.iter().rev() {
            if newest < Some(run.index.newest().min(snapshot)) {
                newest = newest.max(run.index.covering(user_key, snapshot));
            }
        }
        newest
    }

    /// Returns indexes of all tombstones that a scan at `snapshot` sees. Builds a temporary index for the few
    /// tombstones that are not in a run yet, if the scan `meets` the range from their start to their end.
    pub(super) fn indexes(
        &self,
        snapshot: SeqNo,
        meets: impl Fn(&[u8], &[u8]) -> bool,
    ) -> Vec<Arc<RangeDeleteIndex>> {
        if self.is_empty() {
            return Vec::new();
        }
        let runs = self.runs.load();
        let mut loose = self
            .loose(&runs)
            .filter(|&node| self.arena.trailer(node).seqno() <= snapshot)
            .filter(|&node| meets(self.arena.key(node), self.arena.value(node)))
            .peekable();
        let loose = loose.peek().is_some().then(|| Arc::new(RangeDeleteIndex::new(&self.arena, loose)));
        let seen = runs.iter().rev().filter(|run| !run.index.is_hidden_from(snapshot));
        loose.into_iter().chain(seen.map(|run| run.index.clone())).collect()
    }

    /// All tombstones, as start, end and sequence number.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (&[u8], &[u8], SeqNo)> + '_ {
        self.walk(self.youngest(), usize::MAX)
            .map(|node| (self.arena.key(node), self.arena.value(node), self.arena.trailer(node).seqno()))
    }
}
