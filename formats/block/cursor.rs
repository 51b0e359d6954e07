//! [`BlockCursor`]: ordered iteration, a run at a time.

use crate::data_block::DataBlock;
use crate::dict::prefetch_front;
use crate::handle::Handle;
use crate::index_walk::IndexWalk;
use crate::loader::Access;
use crate::reader::BlockTable;
use esker_table::layout::position::Position;
use esker_table::layout::readahead::{Foresight, Readahead};
use esker_table::stripes::Share;
use esker_table::{ReadOptions, Result, Run, Slice, TableCursor, TableError, Trailer, Verify};
use std::ops::Range;

/// Ordered iteration over a table's entries.
pub(crate) struct BlockCursor {
    table: Share<BlockTable>,
    options: ReadOptions,
    ahead: Option<Readahead>,
    foresight: Foresight,
    walk: IndexWalk,
    body: Slice,
    at: u64,
    /// The cursor's position. The range holds the indexes, within the block, of the current run's entries.
    position: Position<Range<usize>>,
    /// The block for the seek that was announced. `walk` stands on it.
    announced: Option<Handle>,
    allows_coded_values: bool,
}

/// The direction in which a cursor enters a block. A sequential cursor reads ahead only forwards.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Forwards,
    Backwards,
}

impl BlockCursor {
    pub(crate) fn new(table: Share<BlockTable>, options: &ReadOptions) -> BlockCursor {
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
            announced: None,
            allows_coded_values: false,
        }
    }

    fn load(&mut self, handle: Handle, direction: Direction) -> Result<()> {
        self.foresight.loads(&handle.range());
        let access = match self.ahead.as_mut().filter(|_| direction == Direction::Forwards) {
            Some(ahead) => Access::Sequential(ahead),
            None => Access::Cursor(&mut self.foresight),
        };
        self.body = self.table.loader.body(handle, &self.options, access)?;
        self.at = handle.offset;
        Ok(())
    }

    /// Fills the run with entries from `from` on. The block must have that entry.
    fn fill_forwards(&mut self, from: usize, run: &mut Run, want: usize) -> Result<()> {
        let to = self.block()?.fill_up_to(from, want.max(1), run)?;
        self.position = Position::Run(from..to);
        Ok(())
    }

    /// Fills the run with the entries before `to`. `to` must be above 0.
    fn fill_backwards(&mut self, to: usize, run: &mut Run, want: usize) -> Result<()> {
        let block = self.block()?;
        let from = block.fitting_backwards(to, to.saturating_sub(want.max(1)))?;
        let to = block.fill(from, to, run)?;
        self.position = Position::Run(from..to);
        Ok(())
    }

    #[inline(always)]
    fn block(&self) -> Result<DataBlock<'_>> {
        Ok(DataBlock::parse(&self.body, self.at)?.with_coded_values(self.allows_coded_values))
    }

    fn len(&self) -> Result<usize> {
        Ok(self.block()?.len())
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

    /// Moves the walk to the block for `(user_key, trailer)`. `None` if the table is empty.
    #[inline]
    fn locate(&mut self, user_key: &[u8], trailer: Trailer) -> Result<Option<Handle>> {
        match self.announced.take() {
            Some(handle) => Ok(Some(handle)),
            None => self.walk.seek(&self.table, user_key, trailer, &self.options),
        }
    }

    /// A cursor that stays in its block need not load it again.
    #[inline]
    fn load_unless_current(&mut self, handle: Handle, direction: Direction) -> Result<()> {
        let is_current = handle.offset == self.at && !self.body.is_empty();
        if is_current && self.options.verify != Verify::Always {
            Ok(())
        } else {
            self.load(handle, direction)
        }
    }

    /// Fills the run from `(user_key, trailer)` on. Returns `false` if the block has no such entry, or is
    /// damaged and skipped.
    fn seek_in(
        &mut self,
        handle: Handle,
        (user_key, trailer): (&[u8], Trailer),
        run: &mut Run,
        want: usize,
    ) -> Result<bool> {
        match self.load_unless_current(handle, Direction::Forwards) {
            Err(error) if self.skips(&error) => {
                self.body = Slice::new();
                return Ok(false);
            }
            loaded => loaded?,
        }
        let entries = self.block()?.seek(user_key, trailer, run, want.max(1))?;
        let has_any = !entries.is_empty();
        self.position = Position::Run(entries);
        Ok(has_any)
    }
}

/// Runs `$body`, which moves the cursor. Clears the run and the position beforehand, and again if `$body`
/// fails.
macro_rules! moving {
    ($cursor:ident, $run:ident, $body:block) => {{
        $run.clear();
        $cursor.position = Position::Nowhere;
        let result = (|| $body)();
        $cursor.announced = None;
        if result.is_err() {
            $run.clear();
            $cursor.position = Position::Nowhere;
            $cursor.body = Slice::new();
        }
        result
    }};
}

impl TableCursor for BlockCursor {
    fn allow_coded_values(&mut self) {
        self.allows_coded_values = true;
    }

    fn announce(&mut self, user_key: &[u8], trailer: Trailer) {
        self.position = Position::Nowhere;
        // The seek reports an error.
        self.announced = self.walk.seek(&self.table, user_key, trailer, &self.options).unwrap_or(None);
        if let Some(handle) = self.announced
            && self.options.verify != Verify::Always
            && self.load_unless_current(handle, Direction::Forwards).is_ok()
        {
            prefetch_front(&self.body);
        }
    }

    fn seek(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        moving!(self, run, {
            let Some(handle) = self.locate(user_key, trailer)? else {
                return self.enter_front(None, run, want);
            };
            if self.seek_in(handle, (user_key, trailer), run, want)? {
                return Ok(());
            }
            let next = self.walk.next(&self.table, &self.options)?;
            self.enter_front(next, run, want)
        })
    }

    fn seek_before(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        moving!(self, run, {
            let Some(handle) = self.locate(user_key, trailer)? else {
                return self.enter_back(None, run, want);
            };
            self.load_unless_current(handle, Direction::Backwards)?;
            let before = self.block()?.lower_bound(user_key, trailer)?;
            if before > 0 {
                return self.fill_backwards(before, run, want);
            }
            let prev = self.walk.prev(&self.table, &self.options)?;
            self.enter_back(prev, run, want)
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
