//! [`Cursor`]: ordered iteration. Entries can only be decoded forwards from a restart, so the cursor decodes
//! a *piece*, one or a few whole intervals of a block, and takes its runs from that in either direction.

use super::block::{Block, max_key_bytes};
use super::table::{IndexPlace, Table, check_lengths};
use esker_table::layout::position::Position;
use esker_table::layout::readahead::{Foresight, Readahead};
use esker_table::{ReadOptions, Result, Run, SeqNo, Slice, TableCursor, Trailer, key};
use std::ops::Range;
use std::sync::Arc;

/// A piece takes no further interval once it has this many entries.
const PIECE: usize = 64;

/// A decoded entry.
struct Item {
    /// The range of its user key in `Cursor::keys`.
    key: Range<usize>,
    /// With the stored kind.
    stored: Trailer,
    value: Range<usize>,
}

pub(super) struct Cursor {
    table: Arc<Table>,
    options: ReadOptions,
    foresight: Foresight,
    readahead: Readahead,
    /// The current block, with its bytes and the number of its intervals.
    block: Option<(IndexPlace, Slice, usize)>,
    /// The intervals of the piece.
    intervals: Range<usize>,
    items: Vec<Item>,
    keys: Vec<u8>,
    /// The items of the last run.
    position: Position<Range<usize>>,
}

impl Cursor {
    pub(super) fn new(table: Arc<Table>, options: &ReadOptions) -> Cursor {
        let (readahead, position) = (Readahead::new(table.file.source.len()), Position::Nowhere);
        let (foresight, block, intervals, items, keys) = Default::default();
        Cursor { table, options: *options, foresight, readahead, block, intervals, items, keys, position }
    }

    /// Moves to an empty piece at the start of a block. Returns `false` if there is no block.
    fn enter(&mut self, place: Option<IndexPlace>) -> Result<bool> {
        let before = self.block.take();
        self.intervals = 0..0;
        self.items.clear();
        let Some(place) = place else { return Ok(false) };
        let (file, handle) = (&self.table.file, place.handle);
        if let Some((_, bytes, intervals)) = before.filter(|(before, ..)| before.handle == handle) {
            self.block = Some((place, bytes, intervals));
            return Ok(true);
        }
        self.foresight.loads(&handle.range());
        let options = self.options.with_fill_cache(self.options.fill_cache && self.foresight.shall_keep());
        let bytes = file.cached(handle, &options, || {
            let stored = if options.sequential {
                self.readahead.read(&file.source, &handle.range())
            } else {
                self.foresight.read(&file.source, file.source.len())
            };
            file.unpack(handle, stored?, true)
        })?;
        let intervals = Block::parse(&bytes, handle.offset)?.intervals();
        self.block = Some((place, bytes, intervals));
        Ok(true)
    }

    /// Decodes a piece from interval `first` on: at least that interval, and more until it has `want`
    /// entries.
    fn decode(&mut self, first: usize, want: usize) -> Result<()> {
        self.items.clear();
        self.keys.clear();
        self.intervals = first..first;
        let Some((place, bytes, intervals)) = &self.block else { return Ok(()) };
        let (block, most) = (Block::parse(bytes, place.handle.offset)?, max_key_bytes(bytes.len()));
        while self.intervals.end < *intervals
            && (self.intervals.is_empty() || self.items.len() < want.min(PIECE))
        {
            let (mut interval, mut before) = (block.interval(self.intervals.end)?, 0);
            while let Some(entry) = interval.next()? {
                let start = self.keys.len();
                self.keys.extend_from_within(before..before + entry.shared);
                self.keys.extend_from_slice(entry.unshared);
                let split = self.table.file.split(&self.keys[start..]).filter(|_| start <= most);
                let (user_key, stored) = split.ok_or_else(|| block.malformed())?;
                self.items.push(Item { key: start..start + user_key.len(), stored, value: entry.value });
                before = start;
            }
            self.intervals.end += 1;
        }
        Ok(())
    }

    /// Decodes the piece in which the target would be. Returns the number of its items before the target, or
    /// `None` if the target is after all blocks.
    fn find(&mut self, user_key: &[u8], trailer: Trailer) -> Result<Option<usize>> {
        self.enter(self.table.locate(user_key, trailer.seqno())?)?;
        let Some((place, bytes, _)) = &self.block else { return Ok(None) };
        let table = Arc::clone(&self.table);
        let is_before =
            |key: &[u8], stored| key::compare(key, table.file.translate(stored).0, user_key, trailer).is_lt();
        let block = Block::parse(bytes, place.handle.offset)?;
        let first =
            block.search(|stored| table.file.split(stored).map(|(key, stored)| is_before(key, stored)))?;
        self.decode(first, 0)?;
        Ok(Some(self.items.partition_point(|item| is_before(&self.keys[item.key.clone()], item.stored))))
    }

    /// Fills `run` from item `from` on, or from a later piece.
    fn forwards(&mut self, mut from: usize, run: &mut Run, want: usize) -> Result<()> {
        while from == self.items.len() {
            from = 0;
            match &self.block {
                Some((.., intervals)) if self.intervals.end < *intervals => {
                    self.decode(self.intervals.end, want)?
                }
                Some((place, ..)) => _ = self.enter(self.table.after(place.clone())?)?,
                None => {
                    self.position = Position::End;
                    return Ok(());
                }
            }
        }
        let len = self.run_len(self.items[from..].iter(), want);
        self.fill(from..from + len, run)
    }

    /// Fills `run` with the items before `to`, or from an earlier piece. Without a block, it begins at the
    /// end of the table.
    fn backwards(&mut self, mut to: usize, run: &mut Run, want: usize) -> Result<()> {
        while to == 0 {
            if self.intervals.start == 0 {
                if !self.enter(self.table.before(self.block.as_ref().map(|(place, ..)| place.clone()))?)? {
                    self.position = Position::Begin;
                    return Ok(());
                }
                self.intervals.start = self.block.as_ref().map_or(0, |(.., intervals)| *intervals);
            }
            self.decode(self.intervals.start.saturating_sub(1), 0)?;
            to = self.items.len();
        }
        let len = self.run_len(self.items[..to].iter().rev(), want);
        self.fill(to - len..to, run)
    }

    /// How many of these items make the next run. A value that is not in the block needs a run of its own.
    fn run_len<'i>(&self, items: impl Iterator<Item = &'i Item>, want: usize) -> usize {
        items.take(want).take_while(|item| !self.table.file.translate(item.stored).1).count().max(1)
    }

    fn fill(&mut self, items: Range<usize>, run: &mut Run) -> Result<()> {
        let Some((place, bytes, _)) = &self.block else { return Ok(()) };
        run.begin(bytes.clone());
        for Item { key, stored, value } in &self.items[items.clone()] {
            let key = &self.keys[key.clone()];
            if let (trailer, false) = self.table.file.translate(*stored) {
                check_lengths(key.len(), value.len())?;
                run.push([key], trailer, value.start, value.len());
            } else {
                let found = self.table.found(key, *stored, bytes.slice(value.clone()), place.handle)?;
                let len = found.value.len();
                run.begin(found.value);
                run.push([key], found.trailer, 0, len);
            }
        }
        self.position = Position::Run(items);
        Ok(())
    }

    /// Makes a move from the position that it gets. If it fails, the cursor has no position and the run is
    /// empty.
    fn moving(
        &mut self,
        run: &mut Run,
        step: impl FnOnce(&mut Cursor, &mut Run, Position<Range<usize>>) -> Result<()>,
    ) -> Result<()> {
        run.clear();
        let position = std::mem::replace(&mut self.position, Position::Nowhere);
        step(self, run, position).inspect_err(|_| run.clear())
    }
}

impl TableCursor for Cursor {
    fn seek(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        self.moving(run, |cursor, run, _| {
            let from = cursor.find(user_key, trailer)?;
            cursor.forwards(from.unwrap_or(0), run, want)
        })
    }

    fn seek_before(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        self.moving(run, |cursor, run, _| {
            let to = cursor.find(user_key, trailer)?;
            cursor.backwards(to.unwrap_or(0), run, want)
        })
    }

    fn first(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.moving(run, |cursor, run, _| {
            cursor.enter(cursor.table.locate(&[], SeqNo::MAX)?)?;
            cursor.forwards(0, run, want)
        })
    }

    fn last(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.moving(run, |cursor, run, _| {
            cursor.enter(None)?;
            cursor.backwards(0, run, want)
        })
    }

    fn next(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.moving(run, |cursor, run, position| match position {
            Position::Run(items) => cursor.forwards(items.end, run, want),
            Position::Begin => cursor.first(run, want),
            stays => {
                cursor.position = stays;
                Ok(())
            }
        })
    }

    fn prev(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.moving(run, |cursor, run, position| match position {
            Position::Run(items) => cursor.backwards(items.start, run, want),
            Position::End => cursor.last(run, want),
            stays => {
                cursor.position = stays;
                Ok(())
            }
        })
    }
}
