//! [`InputMerger`]: merges the entries of all inputs in internal key order, once, from front to back.
//!
//! A [`RunReader`] reads one sorted run. It holds one open table and one block at a time, whatever the size
//! of the level. The merger keeps its inputs in a short list, ordered by their current entries. As long as
//! the same input has the smallest entry, a step usually costs one comparison of key [`head`]s (the first
//! eight bytes of a key).
//!
//! When one input has supplied many entries in a row, it *offers* its next block undecoded. The compaction
//! may then copy the block straight to the output:
//!
//! ```text
//!   input A    ...x y z ┃ block: first_key ... last_key ┃
//!   input B                                               ^ next entry: after last_key, so the block may be copied
//! ```

use crate::manifest::FileMeta;
use crate::memtable::MemtableCursor;
use crate::tables::{Table, TableCache, TableRuns, TableSlot};
use crate::{Error, Result};
use esker_table::key::{compare, head};
use esker_table::{FormatId, RawBlock, ReadOptions, Run, Trailer, Verify};
use std::collections::VecDeque;
use std::sync::Arc;

/// An input of a merge: entries in internal key order.
pub(crate) trait MergeInput {
    /// Whether there is a current entry.
    fn valid(&self) -> bool;
    /// The user key of the current entry, or of the first entry in the offered block.
    fn key(&self) -> &[u8];
    /// The trailer of the current entry. [`Trailer::FIRST`] for an offered block.
    fn trailer(&self) -> Trailer;
    /// The value of the current entry.
    fn value(&self) -> &[u8];
    /// Moves to the next entry. `alone` means that no other input has entries left, or that this input has
    /// supplied many entries in a row. The input may then offer a whole block.
    fn advance(&mut self, alone: bool) -> Result<()>;
}

/// Merges all inputs. See the head of this file.
pub(crate) struct InputMerger<S> {
    sources: Vec<S>,
    /// The first eight bytes of each input's current key, as a number.
    heads: Vec<u64>,
    /// The inputs that have a current entry, ascending by that entry.
    order: Vec<usize>,
    /// For how many steps the first input has stayed first.
    streak: u32,
}

/// An input may offer blocks after it has supplied this many entries in a row. That is about two blocks of
/// small entries.
const ALONE: u32 = 128;

impl<S: MergeInput> InputMerger<S> {
    /// Creates a merger. Each of `sources` must be positioned on its first entry.
    pub(crate) fn new(sources: Vec<S>) -> InputMerger<S> {
        let heads = sources.iter().map(|s| if s.valid() { head(s.key()) } else { 0 }).collect();
        let mut merging = InputMerger { heads, order: Vec::with_capacity(sources.len()), sources, streak: 0 };
        for i in (0..merging.sources.len()).filter(|&i| merging.sources[i].valid()) {
            let at = merging.order.partition_point(|&other| merging.is_before(other, i));
            merging.order.insert(at, i);
        }
        merging
    }

    /// The input with the next entry.
    pub(crate) fn top(&self) -> Option<&S> {
        self.order.first().map(|&i| &self.sources[i])
    }

    /// Moves to the next entry.
    pub(crate) fn advance(&mut self) -> Result<()> {
        let alone = self.order.len() == 1 || self.streak >= ALONE;
        self.step(|source| source.advance(alone))
    }

    fn step(&mut self, go: impl FnOnce(&mut S) -> Result<()>) -> Result<()> {
        let Some(&first) = self.order.first() else { return Ok(()) };
        go(&mut self.sources[first])?;
        if !self.sources[first].valid() {
            self.order.remove(0);
            self.streak = 0;
            return Ok(());
        }
        self.heads[first] = head(self.sources[first].key());
        if self.order.get(1).is_none_or(|&second| self.is_before(first, second)) {
            self.streak = self.streak.saturating_add(1);
            return Ok(());
        }
        self.streak = 0;
        let place = self.order[1..].partition_point(|&other| self.is_before(other, first));
        self.order[..=place].rotate_left(1);
        Ok(())
    }

    fn is_before(&self, a: usize, b: usize) -> bool {
        if self.heads[a] != self.heads[b] {
            return self.heads[a] < self.heads[b];
        }
        let (x, y) = (&self.sources[a], &self.sources[b]);
        compare(x.key(), x.trailer(), y.key(), y.trailer()).is_lt()
    }
}

impl InputMerger<RunReader> {
    /// The block that the first input offers, if no other input has an entry before the end of that block.
    pub(crate) fn offered(&self) -> Option<(&RawBlock, FormatId)> {
        let (block, format) = self.top()?.offered()?;
        let alone =
            self.order.get(1).is_none_or(|&second| self.sources[second].key() > block.last_key.as_slice());
        alone.then_some((block, format))
    }

    /// Moves past the offered block.
    pub(crate) fn skip_offered(&mut self) -> Result<()> {
        self.step(RunReader::skip_offered)
    }

    /// Reads the offered block entry by entry.
    pub(crate) fn open_offered(&mut self) -> Result<()> {
        self.streak = 0;
        self.step(RunReader::open_offered)
    }
}

impl MergeInput for MemtableCursor {
    fn valid(&self) -> bool {
        MemtableCursor::valid(self)
    }

    fn key(&self) -> &[u8] {
        MemtableCursor::key(self)
    }

    fn trailer(&self) -> Trailer {
        MemtableCursor::trailer(self)
    }

    fn value(&self) -> &[u8] {
        MemtableCursor::value(self)
    }

    fn advance(&mut self, _: bool) -> Result<()> {
        MemtableCursor::next(self);
        Ok(())
    }
}

/// Reads the entries of one sorted run.
pub(crate) struct RunReader {
    cache: TableCache,
    left: VecDeque<Arc<FileMeta>>,
    open: Option<OpenTable>,
    run: Run,
    at: usize,
    offer: Option<RawBlock>,
    /// How many offered blocks in a row the compaction declined to copy, capped at 10. Each refusal doubles
    /// the next `pause`.
    refused: u32,
    /// How many batches to read before the next offer.
    pause: u32,
    offers: bool,
}

struct OpenTable {
    _slot: Arc<TableSlot>,
    runs: TableRuns,
    /// The last entry that was read or copied. Set when a block is offered, because `runs` must then seek
    /// past this entry to continue.
    copied_to: Option<(Vec<u8>, Trailer)>,
}

/// Fails if the table uses a feature that this version can read but would lose when rewriting.
fn check_rewritable(table: &Table) -> Result<()> {
    if !table.properties().read_only {
        return Ok(());
    }
    let what = "the table uses a feature that this version can read past but not write, so it cannot be compacted; \
                open it with a newer Esker";
    Err(Error::Unsupported { path: table.path().to_owned(), what: what.to_owned() })
}

/// More entries than any block has, so that a batch ends with its block.
const WHOLE_BLOCK: usize = 1 << 20;

impl RunReader {
    /// Creates a reader positioned on the first entry of `tables` from the key `start` on. The tables must be
    /// ascending and must not overlap. If `offers` is set, the reader may offer whole blocks for copying.
    pub(crate) fn new(
        cache: &TableCache,
        tables: &[Arc<FileMeta>],
        start: &[u8],
        offers: bool,
    ) -> Result<RunReader> {
        let mut source = RunReader {
            cache: cache.clone(),
            left: tables.iter().skip_while(|table| table.ends_before(start)).cloned().collect(),
            open: None,
            run: Run::new(),
            at: 0,
            offer: None,
            refused: 0,
            pause: 0,
            offers,
        };
        source.next_table(start)?;
        Ok(source)
    }

    /// Opens tables until one has an entry from the key `start` on.
    fn next_table(&mut self, start: &[u8]) -> Result<()> {
        loop {
            self.open = None;
            self.run.clear();
            self.at = 0;
            let Some(meta) = self.left.pop_front() else { return Ok(()) };
            let slot = self.cache.slot(&meta);
            let table = slot.table()?.into_owned();
            check_rewritable(&table)?;
            // What is read here gets new checksums. So it must not come from the cache, which has none.
            let options = ReadOptions::default()
                .with_verify(Verify::Always)
                .with_fill_cache(false)
                .with_sequential(true);
            let mut runs = table.runs(&options);
            if meta.smallest.as_slice() < start {
                runs.seek(start, Trailer::FIRST, &mut self.run, WHOLE_BLOCK)?;
            } else {
                runs.first(&mut self.run, WHOLE_BLOCK)?;
            }
            self.open = Some(OpenTable { _slot: slot, runs, copied_to: None });
            if !self.run.is_empty() {
                return Ok(());
            }
        }
    }

    /// Offers the next block if it begins right after the entry `(key, trailer)`. Returns whether there is an
    /// offer.
    fn try_offer(&mut self, key: Vec<u8>, trailer: Trailer) -> Result<bool> {
        let Some(open) = &mut self.open else { return Ok(false) };
        if let Some(after) = trailer.0.checked_sub(1) {
            self.offer = open.runs.table().raw_block_at(&key, Trailer(after))?;
        }
        if self.offer.is_some() || open.copied_to.is_some() {
            open.copied_to = Some((key, trailer));
        }
        Ok(self.offer.is_some())
    }

    /// Reads the entries after the last entry that was read or copied.
    fn refill(&mut self) -> Result<()> {
        let Some(open) = &mut self.open else { return Ok(()) };
        self.at = 0;
        match open.copied_to.take() {
            None => open.runs.next(&mut self.run, WHOLE_BLOCK)?,
            Some((key, trailer)) => {
                let after = Trailer(trailer.0.saturating_sub(1));
                open.runs.seek(&key, after, &mut self.run, WHOLE_BLOCK)?;
            }
        }
        if self.run.is_empty() { self.next_table(&[]) } else { Ok(()) }
    }

    /// Returns the undecoded block that the reader offers for copying, and its format. While there is an
    /// offer, the block replaces the current entry.
    pub(super) fn offered(&self) -> Option<(&RawBlock, FormatId)> {
        Some((self.offer.as_ref()?, self.open.as_ref()?.runs.table().meta().format))
    }

    fn skip_offered(&mut self) -> Result<()> {
        let Some(block) = self.offer.take() else { return Ok(()) };
        self.refused = 0;
        if self.try_offer(block.last_key, block.last_trailer)? { Ok(()) } else { self.refill() }
    }

    fn open_offered(&mut self) -> Result<()> {
        if self.offer.take().is_none() {
            return Ok(());
        }
        self.refused = (self.refused + 1).min(10);
        self.pause = 1 << self.refused;
        self.refill()
    }
}

impl MergeInput for RunReader {
    #[inline]
    fn valid(&self) -> bool {
        self.at < self.run.len() || self.offer.is_some()
    }

    #[inline]
    fn key(&self) -> &[u8] {
        match &self.offer {
            None => self.run.key(self.at),
            Some(block) => &block.first_key,
        }
    }

    #[inline]
    fn trailer(&self) -> Trailer {
        match &self.offer {
            None => self.run.trailer(self.at),
            Some(_) => Trailer::FIRST,
        }
    }

    #[inline]
    fn value(&self) -> &[u8] {
        if self.offer.is_some() { &[] } else { self.run.value(self.at) }
    }

    #[inline]
    fn advance(&mut self, alone: bool) -> Result<()> {
        self.at += 1;
        if self.at < self.run.len() {
            return Ok(());
        }
        if self.offers && alone && !self.run.is_empty() {
            if self.pause > 0 {
                self.pause -= 1;
            } else {
                let last = self.run.len() - 1;
                if self.try_offer(self.run.key(last).to_vec(), self.run.trailer(last))? {
                    self.run.clear();
                    self.at = 0;
                    return Ok(());
                }
            }
        }
        self.refill()
    }
}
