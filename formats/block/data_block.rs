//! [`DataBlock`]: the body of a data block, in columns or in rows.

use crate::block::{Block, malformed_entry, malformed_header};
use crate::dict::{Rows, has_rows};
use esker_table::{Result, Run, Slice, TableError, Trailer};
use std::ops::Range;

/// A run ends early if its keys would exceed this many bytes in total. A run holds keys in full, so a small
/// block of keys with a long common prefix could otherwise expand to a huge run.
const MAX_RUN_KEYS: usize = 256 << 10;

/// A parsed body.
pub(crate) struct DataBlock<'a> {
    body: &'a Slice,
    at: u64,
    layout: Arranged<'a>,
    may_stay_coded: bool,
}

enum Arranged<'a> {
    Columns(Block<'a>),
    Rows(Rows<'a>),
}

impl<'a> DataBlock<'a> {
    /// Parses a body. `at` is the offset of the block in the file, for errors. All methods fail with
    /// `Corruption`.
    #[inline(always)]
    pub(crate) fn parse(body: &'a Slice, at: u64) -> Result<DataBlock<'a>> {
        let layout = if has_rows(body) {
            Arranged::Rows(Rows::parse(body).ok_or_else(|| malformed_header(at))?)
        } else {
            Arranged::Columns(Block::parse(body, at)?)
        };
        Ok(DataBlock { body, at, layout, may_stay_coded: false })
    }

    #[inline]
    fn ok<T>(&self, answer: Option<T>) -> Result<T> {
        answer.ok_or_else(|| malformed_entry(self.at))
    }

    /// The number of entries, at least 1.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match &self.layout {
            Arranged::Columns(block) => block.len(),
            Arranged::Rows(rows) => rows.len(),
        }
    }

    /// The number of entries before `(user_key, trailer)`.
    #[inline]
    pub(crate) fn lower_bound(&self, user_key: &[u8], trailer: Trailer) -> Result<usize> {
        self.ok(match &self.layout {
            Arranged::Columns(block) => block.lower_bound(user_key, trailer),
            Arranged::Rows(rows) => rows.search(user_key, trailer).map(|(before, _)| before),
        })
    }

    /// Lets runs keep their values coded.
    #[inline]
    pub(crate) fn with_coded_values(self, may_stay_coded: bool) -> DataBlock<'a> {
        DataBlock { may_stay_coded, ..self }
    }

    /// Makes `run` hold up to `want` entries at or after `(user_key, trailer)`, and returns their indexes.
    /// Leaves it alone if the block has none.
    #[inline]
    pub(crate) fn seek(
        &self,
        user_key: &[u8],
        trailer: Trailer,
        run: &mut Run,
        want: usize,
    ) -> Result<Range<usize>> {
        let Arranged::Rows(rows) = &self.layout else {
            let from = self.lower_bound(user_key, trailer)?;
            return Ok(from..if from < self.len() { self.fill_up_to(from, want, run)? } else { from });
        };
        let entries = self.ok(rows.seek(self.body, (user_key, trailer), run, want))?;
        if !entries.is_empty() {
            self.ok(rows.finish_values(run, self.may_stay_coded, self.at))?;
        }
        Ok(entries)
    }

    /// Like [`fill`](DataBlock::fill), with at most `want` entries.
    #[inline]
    pub(crate) fn fill_up_to(&self, from: usize, want: usize, run: &mut Run) -> Result<usize> {
        let limit = match &self.layout {
            Arranged::Columns(block) => block.len().min(from.saturating_add(want)),
            Arranged::Rows(rows) => rows.end_of_run(from, want),
        };
        self.fill(from, limit, run)
    }

    /// Makes `run` hold the entries `from..limit`, or the first of them, at least one. Returns the index
    /// after its last entry.
    #[inline]
    pub(crate) fn fill(&self, from: usize, limit: usize, run: &mut Run) -> Result<usize> {
        match &self.layout {
            Arranged::Columns(block) => {
                run.begin(self.body.clone());
                self.ok(block.fill(from, limit, run, MAX_RUN_KEYS))
            }
            Arranged::Rows(rows) => {
                self.ok(rows.fill(self.body, from, limit, run))?;
                self.ok(rows.finish_values(run, self.may_stay_coded, self.at)).map(|()| limit)
            }
        }
    }

    /// The first entry, at `limit` or later, from which one run can hold the entries before `to`. `to` must
    /// be above `limit`.
    #[inline]
    pub(crate) fn fitting_backwards(&self, to: usize, limit: usize) -> Result<usize> {
        match &self.layout {
            // Most blocks have short keys, so it is rarely necessary to add up their lengths.
            Arranged::Columns(block) if block.max_key_bytes(to - limit) > MAX_RUN_KEYS => {
                self.ok(block.fitting_backwards(to, limit, MAX_RUN_KEYS))
            }
            Arranged::Columns(_) => Ok(limit),
            Arranged::Rows(_) => Ok(Rows::start_of_run(limit, to)),
        }
    }

    /// Checks that the body is well formed, and calls `each` for every entry.
    pub(crate) fn each(&self, mut each: impl FnMut(&[u8], Trailer, &[u8]) -> Result<()>) -> Result<()> {
        if let Arranged::Columns(block) = &self.layout {
            block.check()?;
        }
        let (mut run, mut from) = (Run::new(), 0);
        while from < self.len() {
            from = self.fill(from, self.len(), &mut run)?;
            if let Arranged::Rows(rows) = &self.layout {
                rows.check(&run)
                    .ok_or_else(|| TableError::corruption(self.at, "the rows of a block are malformed"))?;
            }
            (0..run.len()).try_for_each(|i| each(run.key(i), run.trailer(i), run.value(i)))?;
        }
        Ok(())
    }
}
