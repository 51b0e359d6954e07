//! [`SegmentCursor`]: the entries of an adopted segment. Each value is a block of its own, so a batch has one
//! entry.

use super::values::Values;
use esker_table::{ReadOptions, Result, Run, TableCursor, Trailer};
use std::sync::Arc;

pub(super) struct SegmentCursor {
    values: Arc<Values>,
    index: Box<dyn TableCursor>,
    entry: Run,
    options: ReadOptions,
}

impl SegmentCursor {
    pub(super) fn new(values: Arc<Values>, options: &ReadOptions) -> SegmentCursor {
        let index = values.index.table.clone().cursor(options);
        SegmentCursor { values, index, entry: Run::new(), options: *options }
    }

    /// Moves in the index, and puts the entry that is there into `run`.
    fn go(
        &mut self,
        run: &mut Run,
        step: impl FnOnce(&mut dyn TableCursor, &mut Run) -> Result<()>,
    ) -> Result<()> {
        run.clear();
        step(&mut *self.index, &mut self.entry).map_err(|error| self.values.index.fail(error))?;
        if !self.entry.is_empty() {
            let value = self.values.load(self.entry.value(0), &self.options)?;
            let len = value.len();
            run.begin(value);
            run.push([self.entry.key(0)], self.entry.trailer(0), 0, len);
        }
        Ok(())
    }
}

impl TableCursor for SegmentCursor {
    fn seek(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, _: usize) -> Result<()> {
        self.go(run, |index, entry| index.seek(user_key, trailer, entry, 1))
    }

    fn seek_before(&mut self, user_key: &[u8], trailer: Trailer, run: &mut Run, _: usize) -> Result<()> {
        self.go(run, |index, entry| index.seek_before(user_key, trailer, entry, 1))
    }

    fn first(&mut self, run: &mut Run, _: usize) -> Result<()> {
        self.go(run, |index, entry| index.first(entry, 1))
    }

    fn last(&mut self, run: &mut Run, _: usize) -> Result<()> {
        self.go(run, |index, entry| index.last(entry, 1))
    }

    fn next(&mut self, run: &mut Run, _: usize) -> Result<()> {
        self.go(run, |index, entry| index.next(entry, 1))
    }

    fn prev(&mut self, run: &mut Run, _: usize) -> Result<()> {
        self.go(run, |index, entry| index.prev(entry, 1))
    }
}
