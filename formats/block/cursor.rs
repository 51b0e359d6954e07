//! [`BlockCursor`]: ordered iteration, a run at a time.

use crate::data_block::DataBlock;
use crate::handle::Handle;
use crate::index_walk::IndexWalk;
use crate::loader::Access;
use crate::reader::BlockTable;
use esker_table::layout::position::Position;
use esker_table::layout::readahead::{Foresight, Readahead};
use esker_table::{ReadOptions, Result, Run, Slice, TableCursor, TableError, Trailer, Verify};
use std::ops::Range;
use std::sync::Arc;

/// What [`BlockCursor::find`] returns for a damaged block that the read options say to skip. No entry has this index, so the seek
/// goes on in the next block.
const SKIPPED: usize = usize::MAX;

/// Ordered iteration over a table's entries.
pub(crate) struct BlockCursor {
    table: Arc<BlockTable>,
    options: ReadOptions,
    ahead: Option<Readahead>,
    foresight: Foresight,
    walk: IndexWalk,
    body: Slice,
    at: u64,
    /// The cursor's position. The range holds the indexes, within the block, of the current run's entries.
    position: Position<Range<usize>>,
}

/// The direction in which a cursor enters a block. A sequential cursor reads ahead only forwards.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Forwards,
    Backwards,
}

impl BlockCursor {
    pub(crate) fn new(table: Arc<BlockTable>, options: &ReadOptions) -> BlockCursor {
        let ahead = options.sequential.then(|| Readahead::new(table.loader.data_end()));
        BlockCursor {
            table,
            options: *options,
            ahead,
            foresight: Foresight::default(),
            walk: IndexWalk::new(),
            body: Slice::new(),
            at: 0,
            position: Position::Nowhere,
        }
    }

    fn load(&mut self, handle: Handle, direction: Direction) -> Result<()> {
        self.foresight.loads(&handle.range());
        let keep = self.options.fill_cache && self.foresight.shall_keep();
        let options = self.options.with_fill_cache(keep);
        let access = match self.ahead.as_mut().filter(|_| direction == Direction::Forwards) {
            Some(ahead) => Access::Sequential(ahead),
            None => Access::Cursor(&mut self.foresight),
        };
        self.body = self.table.loader.body(handle, &options, access)?;
        self.at = handle.offset;
        Ok(())
    }

    /// Fills the run with entries from `from` on. The block must have that entry.
    fn fill_forwards(&mut self, from: usize, run: &mut Run, want: usize) -> Result<()> {
        let block = DataBlock::parse(&self.body, self.at)?;
        let limit = block.len().min(from.saturating_add(want.max(1)));
        let to = block.fill(from, limit, run)?;
        self.position = Position::Run(from..to);
        Ok(())
    }

    /// Fills the run with the entries before `to`. `to` must be above 0.
    fn fill_backwards(&mut self, to: usize, run: &mut Run, want: usize) -> Result<()> {
        let block = DataBlock::parse(&self.body, self.at)?;
        let from = block.fitting_backwards(to, to.saturating_sub(want.max(1)))?;
        let to = block.fill(from, to, run)?;
        self.position = Position::Run(from..to);
        Ok(())
    }

    fn len(&self) -> Result<usize> {
        Ok(DataBlock::parse(&self.body, self.at)?.len())
    }

    fn enter_front(&mut self, mut handle: Option<Handle>, run: &mut Run, want: usize) -> Result<()> {
        while let Some(block) = handle {
            let entered =
                self.load(block, Direction::Forwards).and_then(|()| self.fill_forwards(0, run, want));
            match entered {
                Err(error) if self.skips(&error) => {
                    run.clear();
                    handle = self.walk.next(&self.table, &self.options)?;
                }
                entered => return entered,
            }
        }
        self.position = Position::End;
        Ok(())
    }

    /// Whether to skip a block that has this error.
    fn skips(&self, error: &TableError) -> bool {
        self.options.skip_damaged && error.is_corruption()
    }

    fn enter_back(&mut self, handle: Option<Handle>, run: &mut Run, want: usize) -> Result<()> {
        let Some(handle) = handle else {
            self.position = Position::Begin;
            return Ok(());
        };
        self.load(handle, Direction::Backwards)?;
        self.fill_backwards(self.len()?, run, want)
    }

    /// Loads the block for `(user_key, trailer)`. Returns the number of entries in that block before the key,
    /// [`SKIPPED`] if the block is damaged and skipped, or `None` if the table is empty.
    fn find(&mut self, user_key: &[u8], trailer: Trailer, direction: Direction) -> Result<Option<usize>> {
        let Some(handle) = self.walk.seek(&self.table, user_key, trailer, &self.options)? else {
            return Ok(None);
        };
        // A cursor that stays in its block need not load it again.
        if handle.offset != self.at || self.body.is_empty() || self.options.verify == Verify::Always {
            match self.load(handle, direction) {
                Err(error) if direction == Direction::Forwards && self.skips(&error) => {
                    self.body = Slice::new();
                    return Ok(Some(SKIPPED));
                }
                loaded => loaded?,
            }
        }
        DataBlock::parse(&self.body, self.at)?.lower_bound(user_key, trailer).map(Some)
    }
}

/// Runs `$body`, which moves the cursor. Clears the run and the position beforehand, and again if `$body` fails.
macro_rules! moving {
    ($cursor:ident, $run:ident, $body:block) => {{
        $run.clear();
        $cursor.position = Position::Nowhere;
        let result = (|| $body)();
        if result.is_err() {
            $run.clear();
            $cursor.position = Position::Nowhere;
            $cursor.body = Slice::new();
        }
        result
    }};
}

impl TableCursor for BlockCursor {
    fn seek(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        moving!(self, run, {
            match self.find(user_key, trailer, Direction::Forwards)? {
                Some(i) if i != SKIPPED && i < self.len()? => self.fill_forwards(i, run, want),
                Some(_) => {
                    let next = self.walk.next(&self.table, &self.options)?;
                    self.enter_front(next, run, want)
                }
                None => self.enter_front(None, run, want),
            }
        })
    }

    fn seek_before(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        moving!(self, run, {
            match self.find(user_key, trailer, Direction::Backwards)? {
                Some(0) => {
                    let prev = self.walk.prev(&self.table, &self.options)?;
                    self.enter_back(prev, run, want)
                }
                Some(i) => self.fill_backwards(i, run, want),
                None => self.enter_back(None, run, want),
            }
        })
    }

    fn first(&mut self, run: &mut Run, want: usize) -> Result<()> {
        moving!(self, run, {
            let first = self.walk.first(&self.table, &self.options)?;
            self.enter_front(first, run, want)
        })
    }

    fn last(&mut self, run: &mut Run, want: usize) -> Result<()> {
        moving!(self, run, {
            let last = self.walk.last(&self.table, &self.options)?;
            self.enter_back(last, run, want)
        })
    }

    fn next(&mut self, run: &mut Run, want: usize) -> Result<()> {
        let to = match &self.position {
            Position::Begin => return self.first(run, want),
            Position::End | Position::Nowhere => {
                run.clear();
                return Ok(());
            }
            Position::Run(entries) => entries.end,
        };
        moving!(self, run, {
            if to < self.len()? {
                return self.fill_forwards(to, run, want);
            }
            let next = self.walk.next(&self.table, &self.options)?;
            self.enter_front(next, run, want)
        })
    }

    fn prev(&mut self, run: &mut Run, want: usize) -> Result<()> {
        let from = match &self.position {
            Position::End => return self.last(run, want),
            Position::Begin | Position::Nowhere => {
                run.clear();
                return Ok(());
            }
            Position::Run(entries) => entries.start,
        };
        moving!(self, run, {
            if from > 0 {
                return self.fill_backwards(from, run, want);
            }
            let prev = self.walk.prev(&self.table, &self.options)?;
            self.enter_back(prev, run, want)
        })
    }
}
