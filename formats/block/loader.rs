//! [`BlockLoader`]: loads the blocks of a table.
//!
//! A block comes from the block cache, from the file's memory map, or from a read by position (`pread`). Only
//! the loader decides which.
//!
//! | the file | on a cache miss, the loader | the cache holds |
//! |---|---|---|
//! | is mapped | uses the map | decoded copies of compressed blocks |
//! | is mapped, but the tables are larger than memory | reads by position | all blocks; compressed ones stay compressed |
//! | is not mapped | reads by position | all blocks, decoded |
//!
//! If the tables are larger than memory, the cache keeps blocks compressed, because about twice as many then
//! fit. The extra cache hits save more time than decoding costs. The tables may outgrow memory, or fit again,
//! while a table is open. So the cache may hold blocks in both forms. Once the tables fit again, the loader
//! replaces a compressed block with the decoded one when the block is next read.
//!
//! The loader verifies a mapped block only on its first read, and a block read by position on every read. The
//! cache holds only verified blocks. With [`Verify::Always`], the loader verifies every block on every read
//! and bypasses the cache.

use crate::dict::prefetch_front;
use crate::handle::Handle;
use esker_table::codec::compression::{MAX_PLAIN_LEN, TAG_NONE, TAG_ZSTD};
use esker_table::layout::readahead::{Foresight, Readahead};
use esker_table::layout::stored;
use esker_table::layout::verified::Verified;
use esker_table::{BlockSource, CachedBlock, ReadOptions, Result, Slice, TableError, Verify};

/// How the caller reads the table. This decides what the loader reads ahead.
pub(crate) enum Access<'a> {
    /// A single block.
    Single,
    /// Blocks read by a cursor. Read-ahead starts if the cursor is found to be scanning.
    Cursor(&'a mut Foresight),
    /// All blocks from front to back. The loader does not use the cache for them.
    Sequential(&'a mut Readahead),
}

impl Access<'_> {
    fn is_long_scan(&self) -> bool {
        matches!(self, Access::Cursor(foresight) if !foresight.shall_keep())
    }
}

/// Loads the blocks of one table.
pub(crate) struct BlockLoader {
    source: BlockSource,
    /// Records which blocks and filter pages have had their checksum verified. Empty if the file is not
    /// mapped.
    verified: Verified,
    /// Where the data blocks end.
    data_end: u64,
    /// Whether the loader always looks for data blocks in the cache. False for a mapped file without
    /// compressed blocks: for such a file, the loader uses the cache only while it reads by position.
    is_always_cached: bool,
    /// Whether a data block is compressed.
    has_compressed: bool,
    /// Whether most data blocks are probably not compressed, so that the map is asked before the cache.
    is_mostly_plain: bool,
}

impl BlockLoader {
    /// A loader for a table whose data blocks end at `data_end`. `ordinals` is the number of blocks plus the
    /// number of filter pages. `has_compressed` says whether a data block is compressed.
    pub(crate) fn new(
        source: BlockSource,
        ordinals: usize,
        data_end: u64,
        has_compressed: bool,
        may_have_rows: bool,
    ) -> BlockLoader {
        let verified = Verified::new(if source.is_mapped() { ordinals } else { 0 });
        let is_always_cached = has_compressed || !source.is_mapped();
        let is_mostly_plain = may_have_rows || !has_compressed;
        BlockLoader { source, verified, data_end, is_always_cached, has_compressed, is_mostly_plain }
    }

    pub(crate) fn source(&self) -> &BlockSource {
        &self.source
    }

    pub(crate) fn verified(&self) -> &Verified {
        &self.verified
    }

    /// Where the data blocks end in the file.
    pub(crate) fn data_end(&self) -> u64 {
        self.data_end
    }

    /// Borrows the body of a block from the map, if it has been verified there. A borrow writes to no shared
    /// memory.
    #[inline(always)]
    fn borrow(&self, handle: Handle, options: &ReadOptions, may_be_compressed: bool) -> Option<&[u8]> {
        if options.verify == Verify::Always || !self.verified.get(handle.ordinal) {
            return None;
        }
        let stored = self.source.view(handle.offset, handle.len as usize)?;
        let (body, frame) = stored.split_last_chunk::<{ stored::FRAME }>()?;
        prefetch_front(body);
        // The frame lies in a cache line that a lookup would not read otherwise.
        (!may_be_compressed || frame[0] == TAG_NONE).then_some(body)
    }

    /// Borrows the body of an index partition from the map. If that fails, call
    /// [`partition`](Self::partition).
    #[inline(always)]
    pub(crate) fn borrow_partition(&self, handle: Handle, options: &ReadOptions) -> Option<&[u8]> {
        self.borrow(handle, options, false)
    }

    /// Borrows the body of a data block from the map. If that fails, call [`load`](Self::load).
    #[inline(always)]
    pub(crate) fn borrow_data(&self, handle: Handle, options: &ReadOptions) -> Option<&[u8]> {
        let is_worth = self.is_mostly_plain && !self.source.prefers_positions();
        is_worth.then(|| self.borrow(handle, options, self.has_compressed))?
    }

    /// Starts to load the front of a data block from the map into the processor's cache. That reads nothing,
    /// so it cannot fail.
    #[inline]
    pub(crate) fn prefetch_data(&self, handle: Handle) {
        if let Some(stored) = self.source.view(handle.offset, handle.len as usize) {
            prefetch_front(stored);
        }
    }

    /// Loads a data block. Returns its body.
    #[inline]
    pub(crate) fn body(
        &self,
        handle: Handle,
        options: &ReadOptions,
        mut access: Access<'_>,
    ) -> Result<Slice> {
        if let Access::Cursor(foresight) = &mut access
            && let Some(body) = self.borrow_data(handle, options)
        {
            // A verified block may have been evicted since.
            foresight.bring_in(&self.source, self.data_end);
            return self.source.read(handle.offset, body.len());
        }
        match self.load(handle, options, access)? {
            CachedBlock::Decoded(body) => Ok(body),
            CachedBlock::Compressed(stored) => stored::body(stored, handle.offset),
        }
    }

    /// Loads an index partition and returns its body. Partitions are never compressed, so the loader uses the
    /// map even if the tables are larger than memory. If the file is not mapped, the loader offers the
    /// partition to the cache even when `options.fill_cache` is false, because partitions are small and used
    /// often.
    #[inline]
    pub(crate) fn partition(&self, handle: Handle, options: &ReadOptions) -> Result<Slice> {
        if let Some(body) = self.borrow_partition(handle, options) {
            return self.source.read(handle.offset, body.len());
        }
        if self.source.is_mapped() {
            return stored::body(self.view(handle, options, Access::Single)?, handle.offset);
        }
        self.body(handle, &options.with_fill_cache(true), Access::Single)
    }

    /// Loads a data block. A compressed block comes back decoded only if the cache already holds it decoded,
    /// or this call adds it to the cache decoded. Otherwise it comes back as stored, because a lookup needs
    /// to decompress only a part of it.
    #[inline]
    pub(crate) fn load(
        &self,
        handle: Handle,
        options: &ReadOptions,
        access: Access<'_>,
    ) -> Result<CachedBlock> {
        let uses_cache = options.verify != Verify::Always && !matches!(access, Access::Sequential(_));
        if uses_cache
            && self.is_always_cached
            && let Some(block) = self.source.cached_block(handle.offset)
        {
            return match block {
                CachedBlock::Compressed(stored) if !access.is_long_scan() => {
                    self.decode_if_roomy(handle, stored, options)
                }
                _ => Ok(block),
            };
        }
        self.fetch(handle, options, access, uses_cache)
    }

    /// Handles a cache hit on a compressed block. If the tables fit into memory again and the caller may fill
    /// the cache, decodes the block and replaces the cached copy. Otherwise returns the block still
    /// compressed.
    fn decode_if_roomy(&self, handle: Handle, stored: Slice, options: &ReadOptions) -> Result<CachedBlock> {
        if !options.fill_cache || self.source.prefers_positions() {
            return Ok(CachedBlock::Compressed(stored));
        }
        let block = CachedBlock::Decoded(stored::body(stored, handle.offset)?);
        self.source.insert_block(handle.offset, block.clone());
        Ok(block)
    }

    /// Loads a block from the file and offers it to the cache.
    fn fetch(
        &self,
        handle: Handle,
        options: &ReadOptions,
        access: Access<'_>,
        uses_cache: bool,
    ) -> Result<CachedBlock> {
        // The "larger than memory" mode applies only to mapped files. An unmapped file is always read by
        // position, and its blocks are cached decoded.
        let is_larger_than_memory = self.source.is_mapped() && self.source.prefers_positions();
        if is_larger_than_memory
            && uses_cache
            && !self.is_always_cached
            && let Some(block) = self.source.cached_block(handle.offset)
        {
            return Ok(block);
        }
        let by_position = is_larger_than_memory || !self.source.is_mapped();
        let is_long_scan = access.is_long_scan();
        let stored =
            if by_position { self.read(handle, access)? } else { self.view(handle, options, access)? };
        let is_compressed = stored::tag(&stored) != Some(TAG_NONE);
        // An uncompressed block in the memory map needs no caching.
        let may_keep = uses_cache && options.fill_cache && (by_position || is_compressed);
        let keep = may_keep
            && (!is_long_scan || self.is_kept_by_scans(&stored))
            && if is_larger_than_memory { self.source.wants_too(handle.offset) } else { self.source.wants() };
        let block = if is_compressed && (is_larger_than_memory || !keep) {
            CachedBlock::Compressed(stored)
        } else {
            CachedBlock::Decoded(stored::body(stored, handle.offset)?)
        };
        if keep {
            self.source.insert_block(handle.offset, block.clone());
        }
        Ok(block)
    }

    /// A long scan takes only free room in the cache, and only for blocks that cost much to load again: a
    /// system call, or zstd.
    fn is_kept_by_scans(&self, stored: &[u8]) -> bool {
        if stored::tag(stored) == Some(TAG_ZSTD) && !self.source.prefers_positions() {
            return self.source.has_room();
        }
        self.source.keeps_scans()
    }

    /// The stored block in the map, verified.
    #[inline]
    fn view(&self, handle: Handle, options: &ReadOptions, access: Access<'_>) -> Result<Slice> {
        let (offset, len) = (handle.offset, handle.len as usize);
        let is_verified = options.verify != Verify::Always && self.verified.get(handle.ordinal);
        let is_in_memory = match access {
            Access::Single => is_verified,
            Access::Cursor(foresight) => foresight.bring_in(&self.source, self.data_end) || is_verified,
            Access::Sequential(ahead) => {
                ahead.populate(&self.source, &handle.range())?;
                true
            }
        };
        if !is_in_memory {
            self.source.populate(offset, len)?;
        }
        if !is_verified {
            check_len(handle)?;
            stored::check(&self.source.read(offset, len)?, offset)?;
            self.verified.set(handle.ordinal);
        }
        self.source.read(offset, len)
    }

    /// The stored block, read by position and verified.
    fn read(&self, handle: Handle, access: Access<'_>) -> Result<Slice> {
        check_len(handle)?;
        let stored = match access {
            Access::Single => self.source.read_at(handle.offset, handle.len as usize)?,
            Access::Cursor(foresight) => foresight.read(&self.source, self.data_end)?,
            Access::Sequential(ahead) => ahead.read(&self.source, &handle.range())?,
        };
        stored::check(&stored, handle.offset)?;
        Ok(stored)
    }
}

/// Refuses a handle if its block would be too long.
fn check_len(handle: Handle) -> Result<()> {
    if handle.len as usize > MAX_PLAIN_LEN + stored::FRAME {
        let what = format!("a block claims {} bytes", handle.len);
        return Err(TableError::corruption(handle.offset, what));
    }
    Ok(())
}
