//! Finds entries that are newer than a sequence number. A transaction uses this to check that what it read is
//! unchanged, and a read to learn whether a write that is not yet durable concerns it.
//!
//! The caller must hold a snapshot at or below that number. A compaction can then drop a newer entry only if
//! the key has no value with or without that entry.

use super::bounds::Bounds;
use super::get::table_for;
use super::read_state::ReadState;
use super::source::Source;
use crate::error::Result;
use crate::memtable::Memtable;
use crate::metrics::step;
use esker_table::key::MAX_SEQNO;
use esker_table::{LookupKey, ReadOptions, SeqNo, Trailer};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A short search of a memtable gives up after this many entries and range deletes.
const MAX_STEPS: usize = 256;

/// How long a search of a range may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// It takes a long range for written.
    Short,
    Exact,
}

/// The keys that a read can meet.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reach<'a> {
    Keys(&'a [&'a [u8]]),
    Within(&'a Bounds),
}

impl ReadState {
    /// Whether the memtables may have a write with one of these sequence numbers in reach.
    pub(crate) fn may_have_written(
        &self,
        reach: Reach<'_>,
        seqnos: &RangeInclusive<SeqNo>,
        search: Search,
    ) -> bool {
        let (first, last) = (*seqnos.start(), *seqnos.end());
        self.memtables().filter(|memtable| memtable.max_seqno() >= first).any(|memtable| match reach {
            Reach::Keys(keys) => keys.iter().any(|key| {
                let newest = memtable.get(&LookupKey::new(key, last)).map(|found| found.trailer.seqno());
                newest.max(memtable.covering_tombstone(key, last)) >= Some(first)
            }),
            Reach::Within(bounds) => {
                may_have_written_within(memtable, bounds, seqnos, search).unwrap_or(true)
            }
        })
    }

    /// Whether the key was written, or covered by a range delete, after `since`. Searches only memtables and
    /// tables with such writes.
    ///
    /// # Errors
    /// Those of [`get`](ReadState::get).
    pub(crate) fn is_changed(&self, key: &[u8], since: SeqNo) -> Result<bool> {
        let lookup = LookupKey::new(key, MAX_SEQNO);
        for memtable in self.memtables().filter(|memtable| memtable.max_seqno() > since) {
            let newest = memtable.get(&lookup).map(|found| found.trailer.seqno());
            if newest.max(memtable.covering_tombstone(key, MAX_SEQNO)) > Some(since) {
                return Ok(true);
            }
        }
        let slots = self.runs().iter().filter_map(|view| table_for(view, &lookup));
        for slot in slots.filter(|slot| slot.meta().max_seqno > since) {
            let table = slot.table()?;
            let mut newest = table.covering_tombstone(key, MAX_SEQNO)?;
            if table.may_contain(lookup.hash)? {
                let found = table.get(&lookup, &ReadOptions::default())?;
                newest = newest.max(found.map(|found| found.trailer.seqno()));
            }
            if newest > Some(since) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Finds a range delete after `since` for whose start and end `was_read` is true, and returns its start.
    ///
    /// # Errors
    /// Those of [`get`](ReadState::get).
    pub(crate) fn range_deleted(
        &self,
        since: SeqNo,
        mut was_read: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Option<Vec<u8>>> {
        let mut reaches_in = |(start, end, seqno): (&[u8], &[u8], SeqNo)| {
            step();
            (seqno > since && was_read(start, end)).then(|| start.to_vec())
        };
        for memtable in self.memtables().filter(|memtable| memtable.max_seqno() > since) {
            if let Some(start) = memtable.range_deletes().find_map(&mut reaches_in) {
                return Ok(Some(start));
            }
        }
        for (_, slot) in self.slots() {
            // No range delete of a table ends after its `largest`.
            let meta = slot.meta();
            if meta.range_tombstones > 0
                && reaches_in((&meta.smallest, &meta.largest, meta.max_seqno)).is_some()
                && let Some(start) =
                    slot.table()?.fragments()?.and_then(|all| all.ranges().find_map(&mut reaches_in))
            {
                return Ok(Some(start));
            }
        }
        Ok(None)
    }

    /// Finds a key within `bounds` that has an entry after `since`, and for which `counts` is true. Scans the
    /// bounds in all memtables and tables with such entries.
    ///
    /// # Errors
    /// Those of [`get`](ReadState::get).
    pub(crate) fn written_within(
        &self,
        bounds: &Bounds,
        since: SeqNo,
        counts: impl Fn(&[u8]) -> Result<bool>,
    ) -> Result<Option<Vec<u8>>> {
        let memtables = self.memtables().filter(|memtable| memtable.max_seqno() > since);
        let options = ReadOptions::default().with_fill_cache(false);
        let in_tables = self.runs().iter().flat_map(|view| {
            let slots = view.slots()[bounds.lower().map_or(0, |lower| view.first_not_before(lower))..].iter();
            let tables = slots
                .map(|slot| slot.meta())
                .take_while(|meta| meta.overlaps(bounds.lower(), bounds.upper()));
            tables.filter(|meta| meta.max_seqno > since).map(|meta| {
                let lower = bounds.lower.clone().max(Some(meta.smallest[..].into()));
                let bounds = Bounds { lower, ..bounds.clone() }.before(&meta.end());
                let tables = view.overlapping(bounds.lower(), bounds.upper());
                (Source::level(view, tables, &options, view.entries()), bounds)
            })
        });
        for (mut source, bounds) in
            memtables.map(|memtable| (Source::memtable(memtable, None), bounds.clone())).chain(in_tables)
        {
            source.seek(bounds.lower().unwrap_or_default(), Trailer::FIRST)?;
            while source.valid() && !bounds.is_above(source.key()) {
                if source.trailer().seqno() > since && !bounds.is_below(source.key()) && counts(source.key())?
                {
                    return Ok(Some(source.key().to_vec()));
                }
                source.next()?;
            }
        }
        Ok(None)
    }
}

fn may_have_written_within(
    memtable: &Arc<Memtable>,
    bounds: &Bounds,
    seqnos: &RangeInclusive<SeqNo>,
    search: Search,
) -> Result<bool> {
    let max_steps = if search == Search::Short { MAX_STEPS } else { usize::MAX };
    for (steps, (start, end, seqno)) in memtable.range_deletes().enumerate() {
        let meets = !bounds.is_above(start) && bounds.lower().is_none_or(|lower| lower < end);
        if steps == max_steps || meets && seqnos.contains(&seqno) {
            return Ok(true);
        }
    }
    let mut source = Source::memtable(memtable, None);
    source.seek(bounds.lower().unwrap_or_default(), Trailer::FIRST)?;
    for _ in 0..max_steps {
        if !source.valid() || bounds.is_above(source.key()) {
            return Ok(false);
        }
        if seqnos.contains(&source.trailer().seqno()) {
            break;
        }
        source.next()?;
    }
    Ok(true)
}
