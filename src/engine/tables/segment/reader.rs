//! [`SegmentTable`]: an open table of the format `segment`. The index answers all that is not about a value.

use super::cursor::SegmentCursor;
use super::index::Index;
use super::values::Values;
use esker_table::{
    Advice, BlockSource, Found, Fragments, LookupKey, Properties, ReadOptions, Result, Run, TableCursor,
    TableReader, Verify,
};
use std::sync::Arc;

pub(super) struct SegmentTable(Arc<Values>);

impl SegmentTable {
    pub(super) fn open(source: BlockSource) -> Result<SegmentTable> {
        Ok(SegmentTable(Arc::new(Values::open(source)?)))
    }

    fn ask_index<T>(&self, ask: impl FnOnce(&dyn TableReader) -> Result<T>) -> Result<T> {
        ask(&*self.0.index.table).map_err(|error| self.0.index.fail(error))
    }
}

impl TableReader for SegmentTable {
    fn properties(&self) -> &Properties {
        self.0.index.table.properties()
    }

    fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        let Some(found) = self.ask_index(|index| index.get(key, options))? else { return Ok(None) };
        Ok(Some(Found { value: self.0.load(&found.value, options)?, ..found }))
    }

    fn prefetch(&self, key: &LookupKey<'_>, options: &ReadOptions) {
        // The lookup reports an error.
        if let Ok(Some(found)) = self.0.index.table.get(key, options)
            && let Ok(handle) = self.0.index.handle(&found.value)
            && !self.0.source.is_cached(handle.offset)
        {
            self.0.source.advise(Advice::WillNeed, handle.offset, u64::from(handle.len));
        }
    }

    fn may_contain(&self, _: u64) -> Result<bool> {
        Ok(true)
    }

    fn cursor(self: Arc<Self>, options: &ReadOptions) -> Box<dyn TableCursor> {
        Box::new(SegmentCursor::new(self.0.clone(), options))
    }

    fn range_tombstones(&self) -> Result<Arc<Fragments>> {
        self.ask_index(|index| index.range_tombstones())
    }

    fn estimated_offset(&self, user_key: &[u8]) -> u64 {
        self.0.index.table.estimated_offset(user_key)
    }

    fn split_points(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
        self.ask_index(|index| index.split_points(parts))
    }

    /// The bytes between the values meant something only to the log.
    fn verify(&self) -> Result<()> {
        Index::open(&self.0.source)?;
        self.ask_index(|index| index.verify())?;
        let options = ReadOptions::default().with_verify(Verify::Always).with_fill_cache(false);
        let (mut cursor, mut run) = (SegmentCursor::new(self.0.clone(), &options), Run::new());
        cursor.first(&mut run, 1)?;
        while !run.is_empty() {
            cursor.next(&mut run, 1)?;
        }
        Ok(())
    }

    fn heap_bytes(&self) -> usize {
        self.0.index.table.heap_bytes()
    }

    fn describe(&self, line: &mut dyn FnMut(String)) -> Result<()> {
        let Index { start, segment, .. } = self.0.index;
        line(format!(
            "segment {segment} of the log; its index begins at {start}, and these offsets count from there:"
        ));
        self.ask_index(|index| index.describe(line))
    }
}
