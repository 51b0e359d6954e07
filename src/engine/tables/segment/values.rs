//! [`Values`]: loads the values of an adopted segment, through the block cache.

use super::index::{Handle, Index};
use esker_table::layout::stored;
use esker_table::{BlockSource, ReadOptions, Result, Slice, Verify};

/// The blocks of an open table, and its index.
pub(super) struct Values {
    pub(super) source: BlockSource,
    pub(super) index: Index,
}

impl Values {
    pub(super) fn open(source: BlockSource) -> Result<Values> {
        let index = Index::open(&source)?;
        Ok(Values { source, index })
    }

    /// The value that an entry of the index stands for.
    pub(super) fn load(&self, entry: &[u8], options: &ReadOptions) -> Result<Slice> {
        let (source, Handle { offset, len, .. }) = (&self.source, self.index.handle(entry)?);
        let uses_cache = options.verify != Verify::Always;
        if uses_cache && let Some(value) = source.cached(offset) {
            return Ok(value);
        }
        let block = source.read_at(offset, len as usize)?;
        stored::check(&block, offset)?;
        let value = stored::body(block, offset)?;
        let is_wanted = || if source.prefers_positions() { source.wants_too(offset) } else { source.wants() };
        if uses_cache && options.fill_cache && is_wanted() {
            source.insert(offset, &value);
        }
        Ok(value)
    }
}
