//! [`ScanTombstones`]: the range tombstones that cover the keys of a scan.
//!
//! The newest tombstone that covers a key is the same for a whole *span* of keys. So the scan caches the last
//! span, and for most entries it only compares the key with the span's bounds. Without range tombstones there
//! is no cost at all. Only tables with range tombstones are consulted, and each is opened when the scan
//! reaches it. How far a tombstone reaches beyond the span is computed only when a source jumps over the
//! deleted range.

use super::bounds::Bounds;
use super::skipped_deletes::put;
use crate::error::Result;
use crate::memtable::{Interval, RangeDeleteIndex};
use crate::tables::{LevelView, SharedView};
use esker_table::key::compare_bytes;
use esker_table::range_tombstone::{self, Fragment};
use esker_table::stripes::Share;
use esker_table::{Fragments, SeqNo};
use std::sync::Arc;

/// The newest tombstone that covers a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cover {
    /// The tombstone deletes entries with smaller sequence numbers.
    pub(crate) seqno: SeqNo,
    /// The index of the memtable or run that holds the tombstone, among the scan's sources. 0 is the newest.
    /// A run that is no source has the index of the next older one.
    pub(crate) rank: usize,
}

/// The range tombstones of all sources of a scan.
#[derive(Default)]
pub(crate) struct ScanTombstones {
    sets: Vec<TombstoneSet>,
    snapshot: SeqNo,
    /// Whether the scan goes on without the tombstones of damaged tables.
    skips_damage: bool,
    /// Whether `span` and `cover` are set.
    known: bool,
    span: KeySpan,
    cover: Option<Cover>,
    /// The index in `sets` of the set that holds `cover`.
    set: usize,
}

/// Some range tombstones of a source. A source may have several sets.
struct TombstoneSet {
    rank: usize,
    content: SetContent,
}

enum SetContent {
    Memtable(Arc<RangeDeleteIndex>),
    Level(Share<LevelView>),
}

/// A range of keys, in buffers that are reused.
#[derive(Default)]
struct KeySpan {
    start: Vec<u8>,
    end: Vec<u8>,
    endless: bool,
}

impl KeySpan {
    fn contains(&self, key: &[u8]) -> bool {
        compare_bytes(&self.start, key).is_le() && (self.endless || compare_bytes(key, &self.end).is_lt())
    }

    fn set_all(&mut self) {
        self.start.clear();
        self.end.clear();
        self.endless = true;
    }

    fn start_at_least(&mut self, start: &[u8]) {
        if compare_bytes(&self.start, start).is_lt() {
            put(&mut self.start, start);
        }
    }

    fn end_at_most(&mut self, end: &[u8]) {
        if self.endless || compare_bytes(end, &self.end).is_lt() {
            put(&mut self.end, end);
            self.endless = false;
        }
    }
}

impl ScanTombstones {
    /// Creates an empty set for a scan at `snapshot`.
    pub(crate) fn new(snapshot: SeqNo, skips_damage: bool) -> ScanTombstones {
        ScanTombstones { snapshot, skips_damage, ..ScanTombstones::default() }
    }

    /// Adds range deletes of a memtable. Those that the memtable gains later are invisible to this scan.
    pub(crate) fn add_memtable(&mut self, rank: usize, index: Arc<RangeDeleteIndex>) {
        self.sets.push(TombstoneSet { rank, content: SetContent::Memtable(index) });
    }

    /// Adds the range tombstones of a sorted run, if it has any within the bounds.
    pub(crate) fn add_level(&mut self, rank: usize, view: &SharedView, bounds: &Bounds) {
        let mut with = view.with_tombstones().iter();
        if with.any(|&i| view.meta(i).overlaps(bounds.lower(), bounds.upper())) {
            self.sets.push(TombstoneSet { rank, content: SetContent::Level(view.share()) });
        }
    }

    /// Forgets the tombstones that are older than all of so many `sources`. They cover nothing that the scan
    /// meets.
    #[inline]
    pub(crate) fn keep_above(&mut self, sources: usize) {
        while self.sets.pop_if(|set| set.rank >= sources).is_some() {}
    }

    /// Whether there are no range tombstones.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    /// The newest visible tombstone that covers `user_key`.
    #[inline]
    pub(crate) fn covering(&mut self, user_key: &[u8]) -> Result<Option<Cover>> {
        if self.sets.is_empty() {
            return Ok(None);
        }
        if !(self.known && self.span.contains(user_key)) {
            self.locate(user_key)?;
        }
        Ok(self.cover)
    }

    /// Returns where the deleted range around `user_key` ends in this direction, and of how many pieces it
    /// consists up to there. Its start is inclusive, and its end exclusive. Call this right after
    /// [`covering`](ScanTombstones::covering) has returned a tombstone for that key. Tombstones of the same
    /// memtable or table cover the range without gaps, and all of them are at least as new as the returned
    /// tombstone.
    pub(crate) fn reach(&self, user_key: &[u8], forward: bool) -> Result<(&[u8], u64)> {
        let reach = match &self.sets[self.set].content {
            SetContent::Memtable(index) => index.reach(user_key, self.newest(), self.snapshot, forward),
            SetContent::Level(view) => self.row(view, user_key)?.and_then(|(all, i)| {
                let joins = |left: usize, next: usize| {
                    all[left].end == all[left + 1].start && self.is_as_new(&all[next])
                };
                let more = if forward {
                    (i + 1..all.len()).take_while(|&j| joins(j - 1, j)).count()
                } else {
                    (0..i).rev().take_while(|&j| joins(j, j)).count()
                };
                let to = if forward { &all.get(i + more)?.end } else { &all.get(i - more)?.start };
                Some((to.as_slice(), more as u64 + 1))
            }),
        };
        Ok(reach.unwrap_or((if forward { &self.span.end } else { &self.span.start }, 1)))
    }

    fn newest(&self) -> SeqNo {
        self.cover.map_or(0, |cover| cover.seqno)
    }

    fn is_as_new(&self, fragment: &Fragment) -> bool {
        fragment.newest(self.snapshot) >= Some(self.newest())
    }

    /// Finds the table that may hold `user_key`. Returns all its fragments, and the index of the fragment for
    /// the key. Fragments are non-overlapping key ranges, each with all the tombstones that cover it.
    fn row<'a>(&self, view: &'a LevelView, user_key: &[u8]) -> Result<Option<(&'a [Fragment], usize)>> {
        let Some(fragments) = table_fragments(view, user_key, &mut KeySpan::default())? else {
            return Ok(None);
        };
        let all = fragments.as_slice();
        Ok(Some((all, all.partition_point(|f| f.end.as_slice() <= user_key))))
    }

    #[cold]
    fn locate(&mut self, user_key: &[u8]) -> Result<()> {
        self.known = false;
        self.cover = None;
        self.span.set_all();
        for (number, set) in self.sets.iter().enumerate() {
            let interval = match &set.content {
                SetContent::Memtable(index) => index.interval(user_key, self.snapshot),
                SetContent::Level(view) => match table_fragments(view, user_key, &mut self.span) {
                    Ok(Some(fragments)) => interval_of(fragments.span_at(user_key), self.snapshot),
                    Ok(None) => continue,
                    Err(error) if self.skips_damage && error.is_corruption() => continue,
                    Err(error) => return Err(error),
                },
            };
            interval.start.into_iter().for_each(|start| self.span.start_at_least(start));
            interval.end.into_iter().for_each(|end| self.span.end_at_most(end));
            if let Some(seqno) = interval.seqno.filter(|&seqno| self.cover.is_none_or(|c| c.seqno < seqno)) {
                self.cover = Some(Cover { seqno, rank: set.rank });
                self.set = number;
            }
        }
        self.known = true;
        Ok(())
    }
}

fn interval_of(span: range_tombstone::Span<'_>, snapshot: SeqNo) -> Interval<'_> {
    Interval { start: span.start, end: span.end, seqno: span.fragment.and_then(|f| f.newest(snapshot)) }
}

/// Finds the table of `view` that may cover `user_key`, and returns its range tombstones. Also narrows
/// `span`, so that it excludes the tombstones of the run's other tables.
fn table_fragments<'a>(
    view: &'a LevelView,
    user_key: &[u8],
    span: &mut KeySpan,
) -> Result<Option<&'a Arc<Fragments>>> {
    let table = view.first_not_before(user_key);
    let with = view.with_tombstones();
    let at = with.partition_point(|&i| i < table);
    let Some(&i) = with.get(at) else {
        // No table at or after the key has range tombstones. Start the span at the key, so that it does not
        // matter where the earlier tombstones end.
        span.start_at_least(user_key);
        return Ok(None);
    };
    let smallest = view.meta(i).smallest.as_slice();
    if user_key < smallest {
        match at.checked_sub(1).map(|before| view.meta(with[before])) {
            None => {}
            Some(before) if before.largest_exclusive => span.start_at_least(&before.largest),
            Some(_) => span.start_at_least(user_key),
        }
        span.end_at_most(smallest);
        return Ok(None);
    }
    span.start_at_least(smallest);
    if let Some(&next) = with.get(at + 1) {
        span.end_at_most(&view.meta(next).smallest);
    }
    view.slot(i).fragments()
}
