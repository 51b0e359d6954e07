//! [`PlainCursor`]: ordered iteration. Each movement fills a [`Run`], a batch of neighbouring entries. Its
//! keys and values are borrowed from the data.

use crate::data::Reads;
use crate::entry::UNIT;
use crate::index::GROUP_ENTRIES;
use crate::reader::{Body, PlainTable};
use crate::window::Window;
use esker_table::layout::position::Position;
use esker_table::{ReadOptions, Result, Run, TableCursor, TableError, Trailer};
use std::ops::Range;
use std::sync::Arc;

/// A run covers at most this many bytes of data, because it stores positions in 32 bits. A multiple of
/// [`UNIT`].
const MAX_RUN_BYTES: u64 = 256 << 20;

/// When the cursor moves backwards, one run combines groups of the ordered index up to this many bytes.
const BACKWARDS_BYTES: u64 = 256 << 10;

/// Ordered iteration over a table's entries.
pub(crate) struct PlainCursor {
    table: Arc<PlainTable>,
    options: ReadOptions,
    window: Window,
    /// The cursor's position. The range holds the data offsets of the current run's entries.
    position: Position<Range<u64>>,
    /// Where to start searching the ordered index when moving backwards: the last group that begins before
    /// the current run, or any later group. `None` if unknown.
    hint: Option<u32>,
}

/// The cursor's state, borrowed for the duration of one movement.
struct Walk<'a> {
    table: &'a PlainTable,
    body: &'a Body,
    reads: Reads<'a>,
    window: &'a mut Window,
    position: &'a mut Position<Range<u64>>,
    hint: &'a mut Option<u32>,
}

impl PlainCursor {
    pub(crate) fn new(table: Arc<PlainTable>, options: &ReadOptions) -> PlainCursor {
        let window = Window::new(table.body.as_ref().map(|body| &body.data), options.sequential);
        PlainCursor { table, options: *options, window, position: Position::Nowhere, hint: None }
    }

    /// Runs `movement`, which moves the cursor. If it fails, clears the run and the position. If the table
    /// has no entries, only sets the position to `empty`.
    fn walk(
        &mut self,
        run: &mut Run,
        empty: Position<Range<u64>>,
        movement: impl FnOnce(&mut Walk<'_>, &mut Run) -> Result<()>,
    ) -> Result<()> {
        run.clear();
        let table = &*self.table;
        let Some(body) = &table.body else {
            self.position = empty;
            return Ok(());
        };
        let reads = table.reads(&self.options);
        let (window, position, hint) = (&mut self.window, &mut self.position, &mut self.hint);
        let moved = movement(&mut Walk { table, body, reads, window, position, hint }, run);
        if moved.is_err() {
            run.clear();
            self.position = Position::Nowhere;
            self.hint = None;
        }
        moved
    }
}

impl Walk<'_> {
    /// Fills the run with up to `want` entries, starting at data offset `from`. If there are none, moves to
    /// `Position::End`.
    fn forwards(&mut self, from: u64, run: &mut Run, want: usize) -> Result<()> {
        let data = &self.body.data;
        if from >= data.len() {
            *self.position = Position::End;
            return Ok(());
        }
        let (want, limit) = (want.max(1), from.saturating_add(MAX_RUN_BYTES));
        // This call may replace the window's bytes, so start the run only afterwards.
        self.window.entry(data, from, &self.reads)?;
        run.begin_borrowed(self.window.bytes_from(from));
        let end = self.window.fill(run, from, limit, want);
        *self.position = Position::Run(from..end);
        Ok(())
    }

    /// Fills the run with up to `want` entries that end at data offset `to`. If there are none, moves to
    /// `Position::Begin`.
    fn backwards(&mut self, to: u64, run: &mut Run, want: usize) -> Result<()> {
        if to == 0 {
            *self.position = Position::Begin;
            return Ok(());
        }
        let want = want.max(1);
        let last = self.table.group_before(self.body, to, *self.hint)?;
        let mut group = last.saturating_sub(u32::try_from(want / GROUP_ENTRIES).unwrap_or(u32::MAX));
        let mut from = self.table.group(self.body, group)?.1;
        while group < last && to.saturating_sub(from) > BACKWARDS_BYTES {
            group += (last - group).div_ceil(2);
            from = self.table.group(self.body, group)?.1;
        }
        self.fill_between(from, to, run)?;
        // The run was filled with whole groups, so it may hold more than `want` entries. Drop the extra ones
        // from the front.
        let surplus = run.len().saturating_sub(want);
        if surplus > 0 {
            from += run.value_range(surplus - 1).end.next_multiple_of(UNIT) as u64;
            run.keep(surplus, run.len());
        }
        // Each group has at least one entry. So `surplus` entries come from at most `surplus` groups.
        *self.hint = Some(last.min(group.saturating_add(surplus as u32)));
        *self.position = Position::Run(from..to);
        Ok(())
    }

    /// Fills the run with the entries from offset `from` to offset `to`. Both must be boundaries of entries,
    /// and there must be at least one entry.
    fn fill_between(&mut self, from: u64, to: u64, run: &mut Run) -> Result<()> {
        let astray = || TableError::corruption(from, "the index does not lead to the entries");
        // With an intact index, the range always fits into a run, because a group has at most one long entry.
        if from >= to || to - from > MAX_RUN_BYTES {
            return Err(astray());
        }
        self.window.bring_in(&self.body.data, from..to, &self.reads)?;
        run.begin_borrowed(self.window.bytes_from(from));
        let end = self.window.fill(run, from, to, usize::MAX);
        if end == to { Ok(()) } else { Err(astray()) }
    }
}

impl TableCursor for PlainCursor {
    fn seek(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        self.walk(run, Position::End, |walk, run| {
            walk.window.rewind(&walk.reads);
            let (at, _) = walk.table.lower_bound(walk.body, walk.window, user_key, trailer, &walk.reads)?;
            *walk.hint = None;
            walk.forwards(at, run, want)
        })
    }

    fn seek_before(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        self.walk(run, Position::Begin, |walk, run| {
            walk.window.rewind(&walk.reads);
            let (at, group) =
                walk.table.lower_bound(walk.body, walk.window, user_key, trailer, &walk.reads)?;
            *walk.hint = Some(group);
            walk.backwards(at, run, want)
        })
    }

    fn first(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.walk(run, Position::End, |walk, run| {
            walk.window.rewind(&walk.reads);
            *walk.hint = None;
            walk.forwards(0, run, want)
        })
    }

    fn last(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.walk(run, Position::Begin, |walk, run| {
            walk.window.rewind(&walk.reads);
            *walk.hint = Some(walk.body.groups - 1);
            walk.backwards(walk.body.data.len(), run, want)
        })
    }

    fn next(&mut self, run: &mut Run, want: usize) -> Result<()> {
        match self.position {
            Position::Begin => self.first(run, want),
            Position::End | Position::Nowhere => {
                run.clear();
                Ok(())
            }
            Position::Run(Range { end: to, .. }) => self.walk(run, Position::End, |walk, run| {
                *walk.hint = None;
                walk.forwards(to, run, want)
            }),
        }
    }

    fn prev(&mut self, run: &mut Run, want: usize) -> Result<()> {
        match self.position {
            Position::End => self.last(run, want),
            Position::Begin | Position::Nowhere => {
                run.clear();
                Ok(())
            }
            Position::Run(Range { start: from, .. }) => {
                self.walk(run, Position::Begin, |walk, run| walk.backwards(from, run, want))
            }
        }
    }
}
