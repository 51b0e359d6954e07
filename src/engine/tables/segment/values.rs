//! [`Values`]: loads the values of an adopted segment, through the block cache.

use super::index::{Handle, Index};
use esker_table::codec::compression::TAG_NONE;
use esker_table::layout::stored;
use esker_table::layout::verified::Verified;
use esker_table::{BlockSource, ReadOptions, Result, Slice, Verify};

/// The blocks of an open table, and its index.
pub(super) struct Values {
    pub(super) source: BlockSource,
    pub(super) index: Index,
    /// The blocks whose checksums were right in the map.
    pub(super) verified: Verified,
}

impl Values {
    pub(super) fn open(source: BlockSource) -> Result<Values> {
        let index = Index::open(&source)?;
        // A damaged count must not decide how much memory is taken.
        let blocks = index.table.properties().entries.min(source.len() / stored::FRAME as u64);
        Ok(Values { source, index, verified: Verified::new(blocks as usize) })
    }

    /// The value that an entry of the index stands for.
    pub(super) fn load(&self, entry: &[u8], options: &ReadOptions) -> Result<Slice> {
        let (source, Handle { offset, len, ordinal }) = (&self.source, self.index.handle(entry)?);
        let trusts = options.verify != Verify::Always;
        if trusts && let Some(value) = source.cached(offset) {
            return Ok(value);
        }
        let is_larger_than_memory = source.prefers_positions();
        let uses_map = source.is_mapped() && !is_larger_than_memory;
        let block = if trusts && uses_map && self.verified.get(ordinal) {
            source.read(offset, len as usize)?
        } else {
            let block = source.read_at(offset, len as usize)?;
            stored::check(&block, offset)?;
            if uses_map {
                self.verified.set(ordinal);
            }
            block
        };
        let is_in_map = uses_map && stored::tag(&block) == Some(TAG_NONE);
        let value = stored::body(block, offset)?;
        let is_wanted = || if is_larger_than_memory { source.wants_too(offset) } else { source.wants() };
        if trusts && options.fill_cache && !is_in_map && is_wanted() {
            source.insert(offset, &value);
        }
        Ok(value)
    }
}
