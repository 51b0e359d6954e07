//! [`BlockCursor`]: ordered iteration, a run at a time.

use crate::block::{malformed_entry, malformed_header};
use crate::codec::{BlockCodec, Wanted};
use crate::handle::Handle;
use crate::index_walk::IndexWalk;
use crate::loader::Access;
use crate::reader::BlockTable;
use esker_table::layout::position::Position;
use esker_table::layout::readahead::{Foresight, Readahead};
use esker_table::stripes::Share;
use esker_table::{ReadOptions, Result, Run, Slice, TableCursor, TableError, Trailer, Verify};
use std::marker::PhantomData;
use std::ops::Range;

/// Ordered iteration over the entries of the table that `T` holds. Its blocks have the codec `C`.
pub(crate) struct BlockCursor<C, T> {
    table: Share<T>,
    codec: PhantomData<fn() -> C>,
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

impl<C: BlockCodec, T: AsRef<BlockTable>> BlockCursor<C, T> {
    pub(crate) fn new(table: Share<T>, options: &ReadOptions) -> BlockCursor<C, T> {
        let ahead = options.sequential.then(|| Readahead::new(table.as_ref().loader.data_end()));
        BlockCursor {
            table,
            codec: PhantomData,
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
        self.body = self.table.as_ref().loader.body(handle, &self.options, access)?;
        self.at = handle.offset;
        Ok(())
    }

    /// Fills the run with entries from `from` on. The block must have that entry.
    fn fill_forwards(&mut self, from: usize, run: &mut Run, want: usize) -> Result<()> {
        let entries = C::read_from(&self.body, from, self.wanted(want), run);
        self.position = Position::Run(self.ok(entries)?);
        Ok(())
    }

    /// Fills the run with the entries before `to`. `to` must be above 0.
    fn fill_backwards(&mut self, to: usize, run: &mut Run, want: usize) -> Result<()> {
        let entries = C::read_before(&self.body, to, self.wanted(want), run);
        self.position = Position::Run(self.ok(entries)?);
        Ok(())
    }

    #[inline]
    fn wanted(&self, want: usize) -> Wanted {
        Wanted { entries: want.max(1), may_stay_coded: self.allows_coded_values, at: self.at }
    }

    /// Turns the codec's `None` into an error.
    #[inline]
    fn ok<A>(&self, answer: Option<A>) -> Result<A> {
        answer.ok_or_else(|| malformed_entry(self.at))
    }

    fn len(&self) -> Result<usize> {
        C::count(&self.body).ok_or_else(|| malformed_header(self.at))
    }

    fn enter_front(&mut self, mut handle: Option<Handle>, run: &mut Run, want: usize) -> Result<()> {
        while let Some(block) = handle {
            let entered =
                self.load(block, Direction::Forwards).and_then(|()| self.fill_forwards(0, run, want));
            match entered {
                Err(error) if self.skips(&error) => {
                    run.clear();
                    handle = self.walk.next(self.table.as_ref(), &self.options)?;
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
            None => self.walk.seek(self.table.as_ref(), user_key, trailer, &self.options),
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
        let entries = self.ok(C::seek(&self.body, user_key, trailer, self.wanted(want), run))?;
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

impl<C: BlockCodec, T: AsRef<BlockTable> + Send + Sync> TableCursor for BlockCursor<C, T> {
    fn allow_coded_values(&mut self) {
        self.allows_coded_values = true;
    }

    fn announce(&mut self, user_key: &[u8], trailer: Trailer) {
        self.position = Position::Nowhere;
        // The seek reports an error.
        self.announced =
            self.walk.seek(self.table.as_ref(), user_key, trailer, &self.options).unwrap_or(None);
        if let Some(handle) = self.announced
            && self.options.verify != Verify::Always
        {
            // A hit of the cache starts to load the front of the block.
            let _ = self.load_unless_current(handle, Direction::Forwards);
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
            let next = self.walk.next(self.table.as_ref(), &self.options)?;
            self.enter_front(next, run, want)
        })
    }

    fn seek_before(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        moving!(self, run, {
            let Some(handle) = self.locate(user_key, trailer)? else {
                return self.enter_back(None, run, want);
            };
            self.load_unless_current(handle, Direction::Backwards)?;
            let before = self.ok(C::search(&self.body, user_key, trailer))?;
            if before > 0 {
                return self.fill_backwards(before, run, want);
            }
            let prev = self.walk.prev(self.table.as_ref(), &self.options)?;
            self.enter_back(prev, run, want)
        })
    }

    fn first(&mut self, run: &mut Run, want: usize) -> Result<()> {
        moving!(self, run, {
            let first = self.walk.first(self.table.as_ref(), &self.options)?;
            self.enter_front(first, run, want)
        })
    }

    fn last(&mut self, run: &mut Run, want: usize) -> Result<()> {
        moving!(self, run, {
            let last = self.walk.last(self.table.as_ref(), &self.options)?;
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
            let next = self.walk.next(self.table.as_ref(), &self.options)?;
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
            let prev = self.walk.prev(self.table.as_ref(), &self.options)?;
            self.enter_back(prev, run, want)
        })
    }
}
