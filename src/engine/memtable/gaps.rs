//! [`Gaps`]: key ranges of a keyspace in which a reader found only deleted entries.
//!
//! Deletes, and the entries that they hide, stay until a flush or a compaction drops them. A scan has to step
//! over each of them. After it has stepped over many, it stores their range here as a *gap*, and later
//! readers jump over the gap. So finding the first entry of a queue takes the same time after a million
//! deletes as after none.
//!
//! ```text
//!   keys        a b c d e f g h │ k l m        a..h are deleted
//!   gaps        [a ── e)@90 [e ── i)@97        a reader at 97 or later jumps from a to k, one at 93 from a to e
//! ```
//!
//! A gap states a fact about one moment: at sequence number 90 there was no key from `a` up to `e`. For later
//! readers this holds until somebody puts a key there. So each writer checks the gaps after its insert,
//! before the entry becomes visible. If a gap contains the key, the writer *cuts* the gap: it splits the gap
//! around the key. A writer could miss a gap that is being recorded at that moment. So a reader first
//! publishes the gap unconfirmed, then checks the memtables for newer puts in it, and only then confirms it:
//!
//! ```text
//!   writer                                   reader
//!   update `max_seqno`, insert the entry     publish the gap, unconfirmed
//!   fence                                    fence
//!   is the key in a gap? then cut it         read `max_seqno`, look for newer puts in the gap
//!                                            is the gap unchanged? then confirm it
//! ```
//!
//! Both fences are sequentially consistent, so either the writer sees the gap or the reader sees the put.
//!
//! Two neighbouring gaps are joined if the newer one hides at least as many entries. The joined gap has the
//! newer sequence number, so readers at a slightly older sequence number cannot use it. They lose only the
//! older gap, which is the smaller one. Once neither is among the newest few, they are joined in any case.
//!
//! A gap with expired entries also has a time. Readers with an earlier instant may still see these entries,
//! and do not use it. Keys also vanish without a write, when a compaction drops expired or filtered ones. So
//! a gap has the *generation* of its reader's tables too, and readers of older tables do not use it.
//!
//! A snapshot also has gaps of its own. They need no checks, because a snapshot never changes.

use super::Memtable;
use super::tree::NewEntry;
use crate::entry::{is_delete, is_range_delete};
use crate::pin::Pinned;
use crate::sync::{Apart, AtomicU64, Mutex, Ordering, fence, lock, try_lock};
use esker_table::key::compare_bytes;
use esker_table::{SeqNo, Trailer};
use std::sync::{Arc, LazyLock};

/// The maximum number of gaps. It is enough for a few dozen queues in a keyspace.
const MAX_GAPS: usize = 256;

/// So many of the newest gaps are joined with their neighbours only if [`Gap::joins`] agrees.
const RECENT: usize = 4;

/// A gap is not recorded if its start key or end key is longer than this.
const LONGEST_KEY: usize = 1024;

/// A put into a gap splits it, which costs writers time. A gap that saves readers `n` steps is dropped after
/// about `n / STEPS_PER_CUT` such puts.
const STEPS_PER_CUT: u64 = 8;

/// A put into a gap also copies the list of gaps. To reflect that cost, such a put counts as
/// `1 + n / GAPS_PER_CUT` puts if the list has `n` gaps.
const GAPS_PER_CUT: usize = 64;

/// A new gap must save one step for so many gaps in the list.
const GAPS_PER_STEP: usize = 6;

/// The key ranges of a keyspace that are known to hold only deleted entries. Scans skip them. See the module
/// documentation.
pub(crate) struct Gaps {
    /// The lowest bit says whether there is any gap. The other bits count the changes of `list`. Every put
    /// reads this.
    state: Apart<AtomicU64>,
    list: LazyLock<Pinned<GapList>>,
    changing: Mutex<GapsWriter>,
}

#[derive(Default)]
struct GapsWriter {
    changes: u64,
    /// Identifies the active memtable. [`Gaps::link`] increments it.
    memtable: u64,
    /// The sequence number of the tables that were ingested last, or 0 if none were since the store was
    /// opened. Gaps are not accepted from readers that do not see these tables.
    floor: SeqNo,
    /// The total `steps` of the gaps that were refused for lack of room since a gap was last accepted.
    refused: u64,
}

impl GapsWriter {
    /// Returns whether to accept `gap`. A full list accepts a gap only if it saves more steps than some gap
    /// in the list. The steps of a refused gap are credited to the next candidate. So gaps that readers need
    /// now eventually replace gaps that saved many steps long ago.
    fn has_room(&mut self, list: &GapList, gap: &mut Gap) -> bool {
        if list.gaps.len() < MAX_GAPS {
            return true;
        }
        gap.steps = gap.steps.saturating_add(self.refused);
        let has_room = list.gaps.iter().any(|other| other.steps < gap.steps);
        self.refused = if has_room { 0 } else { gap.steps };
        has_room
    }
}

/// The gaps at one moment.
#[derive(Clone, Default)]
pub(crate) struct GapList {
    /// Ascending, not overlapping.
    gaps: Vec<Gap>,
    /// A gap that a reader is about to confirm.
    unconfirmed: Option<Gap>,
}

#[derive(Clone)]
struct Gap {
    /// Inclusive.
    start: Arc<[u8]>,
    /// Exclusive.
    end: Arc<[u8]>,
    /// Readers at this sequence number or later find no key here, if they are also at the time `millis` and
    /// the `generation`, or later.
    seqno: SeqNo,
    millis: u64,
    generation: u64,
    /// The approximate number of entries that readers stepped over to find this gap. If the list of gaps was
    /// full, this also includes the steps of earlier gaps that did not fit; see `has_room`.
    steps: u64,
    /// How many more puts may split the gap before it is dropped.
    cuts: u64,
}

/// The gaps of a keyspace, for the readers of one active memtable.
#[derive(Clone)]
pub(crate) struct GapsLink {
    pub(crate) gaps: Arc<Gaps>,
    memtable: u64,
}

impl GapsLink {
    /// Records a gap that a reader found. `memtables` are all memtables of its read state.
    pub(crate) fn learn<'m>(
        &self,
        found: &FoundGap<'_>,
        ingested: SeqNo,
        memtables: impl Iterator<Item = &'m Arc<Memtable>>,
    ) {
        self.gaps.learn(found, (self.memtable, ingested), memtables);
    }
}

/// A key range in which a reader found only deleted entries.
pub(crate) struct FoundGap<'a> {
    /// Inclusive.
    pub(crate) start: &'a [u8],
    /// Exclusive.
    pub(crate) end: &'a [u8],
    /// The number of entries that the reader stepped over.
    pub(crate) steps: u64,
    /// The reader's sequence number.
    pub(crate) seqno: SeqNo,
    /// The reader's time in milliseconds since 1970, or 0 if the range is empty at any time.
    pub(crate) millis: u64,
    /// The generation of the reader's tables.
    pub(crate) generation: u64,
}

impl Gaps {
    /// Creates an empty set of gaps.
    pub(crate) fn new() -> Gaps {
        Gaps { state: Apart(AtomicU64::new(0)), list: Pinned::lazy(), changing: Mutex::default() }
    }

    /// The current gaps. A reader must load its sequence number before this call, or it must not use the
    /// result.
    pub(crate) fn list(&self) -> Option<Arc<GapList>> {
        self.has_any().then(|| self.list.load())
    }

    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.state.0.load(Ordering::Acquire) & 1 != 0
    }

    /// Makes `memtable` the active one. Called once, before writers get it.
    pub(crate) fn link(self: &Arc<Self>, memtable: &Memtable) -> GapsLink {
        // Other keyspaces have the same blank memtable.
        if !memtable.is_blank() {
            memtable.gaps.get_or_init(|| self.clone());
        }
        let mut changing = lock(&self.changing);
        changing.memtable += 1;
        GapsLink { gaps: self.clone(), memtable: changing.memtable }
    }

    /// Removes all gaps, because tables with this sequence number are being ingested. Called before the
    /// tables become visible.
    pub(crate) fn forget(&self, seqno: SeqNo) {
        let mut changing = lock(&self.changing);
        changing.floor = seqno;
        if self.has_any() {
            self.change(&mut changing, GapList::default());
        }
    }

    /// Cuts the gaps that hold the keys of new puts. Called after their insert, and before they become
    /// visible.
    #[inline]
    fn note_puts(&self, entries: &[NewEntry<'_>]) {
        fence(Ordering::SeqCst);
        if self.state.0.load(Ordering::Acquire) & 1 != 0 {
            self.cut(entries);
        }
    }

    #[inline(never)]
    fn cut(&self, entries: &[NewEntry<'_>]) {
        let puts =
            entries.iter().filter(|&&(_, trailer, _)| !is_delete(trailer) && !is_range_delete(trailer));
        let (keys, near) = (puts.map(|&(key, ..)| key), &mut 0);
        if !self.list.with(|list| keys.clone().any(|key| list.holds(key, near))) {
            return;
        }
        let mut changing = lock(&self.changing);
        let mut list = GapList::clone(&self.list.load());
        keys.for_each(|key| list.cut(key));
        self.change(&mut changing, list);
    }

    fn change(&self, changing: &mut GapsWriter, list: GapList) {
        let any = u64::from(!list.gaps.is_empty() || list.unconfirmed.is_some());
        self.list.store(Arc::new(list));
        changing.changes += 1;
        self.state.0.store(changing.changes << 1 | any, Ordering::Release);
        fence(Ordering::SeqCst);
    }

    /// Records a gap for a snapshot. These gaps belong to the snapshot alone.
    pub(crate) fn keep(&self, found: &FoundGap<'_>) {
        if !found.is_worth_noting() {
            return;
        }
        let mut changing = lock(&self.changing);
        let (kept, mut gap) = (self.list.load(), found.gap());
        if changing.has_room(&kept, &mut gap) {
            let mut list = GapList::clone(&kept);
            list.add(gap);
            self.change(&mut changing, list);
        }
    }

    /// Records a gap, unless another reader is recording one right now. `memtable` and `ingested` identify
    /// the read state that the reader used: the id of its active memtable, and the sequence number of its
    /// newest ingestion. `memtables` are all memtables of this state, the active one first.
    fn learn<'m>(
        &self,
        found: &FoundGap<'_>,
        (memtable, ingested): (u64, SeqNo),
        mut memtables: impl Iterator<Item = &'m Arc<Memtable>>,
    ) {
        if !found.is_worth_noting() {
            return;
        }
        // A reader that began during an ingestion may see the ingestion's sequence number, but not its
        // tables. So use the smaller of the two sequence numbers.
        let newest = ingested.min(found.seqno);
        let is_current = |changing: &GapsWriter| changing.memtable == memtable && changing.floor <= newest;
        let mut gap = found.gap();
        {
            let Some(mut changing) = try_lock(&self.changing) else { return };
            let shown = self.list.load();
            if !is_current(&changing) || shown.unconfirmed.is_some() || !changing.has_room(&shown, &mut gap) {
                return;
            }
            let mut list = GapList::clone(&shown);
            list.unconfirmed = Some(gap.clone());
            self.change(&mut changing, list);
        }
        let is_empty = memtables.all(|memtable| !memtable.may_have_newer_put(found));
        let mut changing = lock(&self.changing);
        let mut list = GapList::clone(&self.list.load());
        // All gaps may have been removed meanwhile, and another reader may have published its own gap. Leave
        // that one alone.
        if !list.unconfirmed.as_ref().is_some_and(|shown| Arc::ptr_eq(&shown.start, &gap.start)) {
            return;
        }
        // Writers may have cut the gap. Keep the rest.
        let left = list.unconfirmed.take().filter(|gap| gap.start < gap.end);
        if let Some(gap) = left
            && is_empty
            && is_current(&changing)
        {
            list.add(gap);
        }
        self.change(&mut changing, list);
    }
}

impl FoundGap<'_> {
    fn is_worth_noting(&self) -> bool {
        self.start < self.end && self.start.len().max(self.end.len()) <= LONGEST_KEY
    }

    fn gap(&self) -> Gap {
        Gap {
            start: self.start.into(),
            end: self.end.into(),
            seqno: self.seqno,
            millis: self.millis,
            generation: self.generation,
            steps: self.steps,
            cuts: self.steps / STEPS_PER_CUT,
        }
    }
}

impl Gap {
    fn holds(&self, key: &[u8]) -> bool {
        compare_bytes(&self.start, key).is_le() && compare_bytes(key, &self.end).is_lt()
    }

    /// Merges two gaps. A reader may use the result only if it may use both gaps.
    fn joined(self, other: Gap) -> Gap {
        let steps = self.steps.saturating_add(other.steps);
        Gap {
            start: self.start.min(other.start),
            end: self.end.max(other.end),
            seqno: self.seqno.max(other.seqno),
            millis: self.millis.max(other.millis),
            generation: self.generation.max(other.generation),
            steps,
            // Both parts of a cut gap keep its allowance, so the sum alone would grow without end.
            cuts: self.cuts.saturating_add(other.cuts).min(steps / STEPS_PER_CUT),
        }
    }

    /// Whether to join two adjacent gaps. After a join, a reader whose instant lies between those of the gaps
    /// can no longer use the older gap. So the gaps are joined only if their instants are equal, or if the
    /// newer one hides at least as many entries.
    fn joins(&self, other: &Gap) -> bool {
        let instant = |gap: &Gap| (gap.seqno, gap.millis, gap.generation);
        let (older, newer) = if instant(self) <= instant(other) { (self, other) } else { (other, self) };
        newer.steps >= older.steps || instant(newer) == instant(older)
    }
}

impl GapList {
    /// To record another gap copies the list. A gap of fewer steps than this is not worth that.
    pub(crate) fn steps_to_copy(&self) -> u64 {
        (self.gaps.len() / GAPS_PER_STEP) as u64
    }

    /// The index of the first gap that ends after the key. `near` keeps the last answer, which is often right
    /// again.
    fn first_after(&self, key: &[u8], near: &mut usize) -> usize {
        let is_passed = |gap: &Gap| compare_bytes(&gap.end, key).is_le();
        let is_right = self.gaps.split_at_checked(*near).is_some_and(|(before, after)| {
            before.last().is_none_or(is_passed) && !after.first().is_some_and(is_passed)
        });
        if !is_right {
            *near = self.gaps.partition_point(is_passed);
        }
        *near
    }

    fn holds(&self, key: &[u8], near: &mut usize) -> bool {
        self.unconfirmed.iter().chain(self.gaps.get(self.first_after(key, near))).any(|gap| gap.holds(key))
    }

    /// Returns the largest range around `key` that is known to be empty for a reader at `seqno`, the time
    /// `millis` and this `generation`. The range may span adjacent gaps. For `near`, see
    /// [`first_after`](Self::first_after).
    pub(crate) fn around(
        &self,
        key: &[u8],
        seqno: SeqNo,
        millis: u64,
        generation: u64,
        near: &mut usize,
    ) -> Option<(&[u8], &[u8])> {
        let is_usable =
            |gap: &&Gap| gap.seqno <= seqno && gap.millis <= millis && gap.generation <= generation;
        let at = self.first_after(key, near);
        let gap = self.gaps.get(at).filter(|gap| is_usable(gap) && gap.holds(key))?;
        let (mut start, mut end) = (&gap.start, &gap.end);
        for before in self.gaps[..at].iter().rev().take_while(is_usable) {
            if before.end != *start {
                break;
            }
            start = &before.start;
        }
        for after in self.gaps[at + 1..].iter().take_while(is_usable) {
            if after.start != *end {
                break;
            }
            end = &after.end;
        }
        Some((start, end))
    }

    /// Adds a gap. Joins it with gaps that it overlaps, and with neighbours if [`Gap::joins`] agrees.
    fn add(&mut self, mut gap: Gap) {
        let first = self.gaps.partition_point(|other| other.end <= gap.start);
        let after = self.gaps.partition_point(|other| other.start < gap.end);
        for other in self.gaps.drain(first..after.max(first)) {
            gap = gap.joined(other);
        }
        let mut at = first;
        loop {
            if let Some(before) = at.checked_sub(1)
                && self.gaps[before].end == gap.start
                && self.gaps[before].joins(&gap)
            {
                gap = gap.joined(self.gaps.remove(before));
                at = before;
            } else if let Some(after) = self.gaps.get(at)
                && after.start == gap.end
                && after.joins(&gap)
            {
                gap = gap.joined(self.gaps.remove(at));
            } else {
                break;
            }
        }
        self.gaps.insert(at, gap);
        self.join_old();
        self.drop_least();
    }

    /// Joins neighbours that are not among the [`RECENT`] newest gaps. A queue with random keys leaves two
    /// pieces with each job, and readers that would lose by the join are gone by now.
    fn join_old(&mut self) {
        if self.gaps.len() < 2 * RECENT {
            return;
        }
        let mut seqnos: Vec<SeqNo> = self.gaps.iter().map(|gap| gap.seqno).collect();
        let old = *seqnos.select_nth_unstable(self.gaps.len() - RECENT - 1).1;
        self.gaps.dedup_by(|after, before| {
            let joins = before.end == after.start && before.seqno.max(after.seqno) <= old;
            if joins {
                *before = before.clone().joined(after.clone());
            }
            joins
        });
    }

    /// Removes a key from the gap that holds it.
    fn cut(&mut self, key: &[u8]) {
        if let Some(gap) = self.unconfirmed.as_mut().filter(|gap| gap.holds(key)) {
            gap.end = key.into();
        }
        let at = self.first_after(key, &mut 0);
        if !self.gaps.get(at).is_some_and(|gap| gap.holds(key)) {
            return;
        }
        let cost = 1 + (self.gaps.len() / GAPS_PER_CUT) as u64;
        let mut gap = self.gaps.remove(at);
        if gap.cuts < cost {
            return;
        }
        // It is unknown how the steps divide between the two parts.
        (gap.cuts, gap.steps) = (gap.cuts - cost, gap.steps / 2);
        let after: Arc<[u8]> = successor(key).into();
        if after < gap.end {
            self.gaps.insert(at, Gap { start: after, ..gap.clone() });
        }
        if &*gap.start < key {
            self.gaps.insert(at, Gap { end: key.into(), ..gap });
        }
        self.drop_least();
    }

    fn drop_least(&mut self) {
        while self.gaps.len() > MAX_GAPS {
            let least = (0..self.gaps.len()).min_by_key(|&i| (self.gaps[i].steps, self.gaps[i].cuts));
            self.gaps.remove(least.unwrap_or(0));
        }
    }
}

/// The smallest key after this one.
fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

impl Memtable {
    /// Cuts the gaps that hold keys which these new entries put.
    #[inline]
    pub(super) fn note_puts(&self, entries: &[NewEntry<'_>]) {
        if let Some(gaps) = self.gaps.get() {
            gaps.note_puts(entries);
        }
    }

    /// Whether the range holds a put that the reader did not see. Also returns `true` if the search takes
    /// much longer than the reader took to find the range.
    fn may_have_newer_put(self: &Arc<Self>, found: &FoundGap<'_>) -> bool {
        // Any writer that missed the gap has already updated `max_seqno`. So if the reader saw everything up
        // to `max_seqno`, no writer missed the gap.
        if self.max_seqno() <= found.seqno {
            return false;
        }
        let mut cursor = self.cursor();
        let mut valid = cursor.seek(found.start, Trailer::FIRST);
        for _ in 0..found.steps.saturating_mul(4).saturating_add(256) {
            if !valid || cursor.key() >= found.end {
                return false;
            }
            let trailer = cursor.trailer();
            if trailer.seqno() > found.seqno && !is_delete(trailer) {
                return true;
            }
            valid = if trailer.seqno() > found.seqno { cursor.next() } else { cursor.next_slot() };
        }
        true
    }
}

#[cfg(all(test, not(loom)))]
#[path = "gaps_tests.rs"]
mod tests;
