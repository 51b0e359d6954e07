//! [`BlockLoader`]: loads the blocks of a table.
//!
//! A block comes from the block cache, from the file's memory map, or from a read by position (`pread`). Only
//! the loader decides which.
//!
//! | the file | on a cache miss, the loader | the cache holds |
//! |---|---|---|
//! | is mapped | copies from the map | all blocks, decoded |
//! | is mapped, but the tables are larger than memory | reads by position | all blocks; compressed ones stay compressed |
//! | is not mapped | reads by position | all blocks, decoded |
//!
//! If the tables are larger than memory, the cache keeps blocks compressed, because about twice as many then
//! fit. The extra cache hits save more time than decoding costs. The tables may outgrow memory, or fit again,
//! while a table is open. So the cache may hold blocks in both forms. Once the tables fit again, the loader
//! replaces a compressed block with the decoded one when the block is next read.
//!
//! A lookup in a mapped file needs no cache for a block in pieces. It copies the few that it reads.
//!
//! The loader verifies each block that it takes from the file, so the cache holds only verified blocks. With
//! [`Verify::Always`], it bypasses the cache.

use crate::handle::Handle;
use esker_table::codec::compression::{MAX_PLAIN_LEN, TAG_NONE, TAG_ZSTD};
use esker_table::layout::readahead::{Foresight, Readahead};
use esker_table::layout::stored::{self, FRAME, Flags};
use esker_table::{BlockSource, CachedBlock, Mapped, ReadOptions, Result, Slice, TableError, Verify};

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
    /// Where the data blocks end.
    data_end: u64,
}

impl BlockLoader {
    /// A loader for a table whose data blocks end at `data_end`.
    pub(crate) fn new(source: BlockSource, data_end: u64) -> BlockLoader {
        BlockLoader { source, data_end }
    }

    pub(crate) fn source(&self) -> &BlockSource {
        &self.source
    }

    /// Where the data blocks end in the file.
    pub(crate) fn data_end(&self) -> u64 {
        self.data_end
    }

    /// Loads a data block. Returns its body.
    #[inline]
    pub(crate) fn body(&self, handle: Handle, options: &ReadOptions, access: Access<'_>) -> Result<Slice> {
        match self.load(handle, options, access)? {
            CachedBlock::Decoded(body) => Ok(body),
            CachedBlock::Compressed(stored) => stored::body(stored, handle.offset),
        }
    }

    /// The payload of a block, if a lookup can copy [pieces](esker_table::layout::pieces) of it from the map.
    #[inline]
    pub(crate) fn in_pieces(&self, handle: Handle) -> Result<Option<Mapped<'_>>> {
        if !handle.is_in_pieces {
            return Ok(None);
        }
        self.source.mapped(handle.offset, (handle.len as usize).saturating_sub(FRAME))
    }

    /// The body of a block from the file. Checks it in every way in which it can be read.
    pub(crate) fn verified_body(&self, handle: Handle, access: Access<'_>) -> Result<Slice> {
        let by_position = !self.source.is_mapped() || self.source.prefers_positions();
        let stored = self.read(handle, access, by_position)?;
        if Flags::of(&stored).is_none_or(|flags| flags.is_in_pieces() != handle.is_in_pieces) {
            return Err(TableError::corruption(
                handle.offset,
                "the index and a block disagree on its pieces",
            ));
        }
        stored::check_pieces(&stored, handle.offset)?;
        stored::body(stored, handle.offset)
    }

    /// A data block as it is stored, from the file.
    pub(crate) fn stored(&self, handle: Handle) -> Result<Slice> {
        self.read(handle, Access::Single, true)
    }

    /// Loads an index partition and returns its body. Partitions are small and used often. So the loader
    /// offers them to the cache even when `options.fill_cache` is false, and copies them from the map even if
    /// the tables are larger than memory.
    #[inline]
    pub(crate) fn partition(&self, handle: Handle, options: &ReadOptions) -> Result<Slice> {
        let uses_cache = options.verify != Verify::Always;
        if uses_cache && let Some(body) = self.source.cached(handle.offset) {
            return Ok(body);
        }
        let body = stored::body(self.read(handle, Access::Single, false)?, handle.offset)?;
        if uses_cache {
            self.source.keep(handle.offset, &body);
        }
        Ok(body)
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
        if uses_cache && let Some(block) = self.source.cached_block(handle.offset) {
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
        let by_position = is_larger_than_memory || !self.source.is_mapped();
        let is_long_scan = access.is_long_scan();
        let stored = self.read(handle, access, by_position)?;
        let is_compressed = stored::tag(&stored) != Some(TAG_NONE);
        let keep = uses_cache
            && options.fill_cache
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

    /// A copy of the stored block, verified.
    fn read(&self, handle: Handle, access: Access<'_>, by_position: bool) -> Result<Slice> {
        check_len(handle)?;
        let (offset, len) = (handle.offset, handle.len as usize);
        let stored = match access {
            Access::Single if by_position => self.source.read_at(offset, len)?,
            Access::Cursor(foresight) if by_position => foresight.read(&self.source, self.data_end)?,
            Access::Sequential(ahead) if by_position => ahead.read(&self.source, &handle.range())?,
            Access::Single => self.source.read(offset, len)?,
            Access::Cursor(foresight) => {
                foresight.bring_in(&self.source, self.data_end);
                self.source.read(offset, len)?
            }
            Access::Sequential(ahead) => {
                ahead.populate(&self.source, &handle.range())?;
                self.source.read(offset, len)?
            }
        };
        stored::check(&stored, offset)?;
        Ok(stored)
    }
}

/// Refuses a handle if its block would be too long.
fn check_len(handle: Handle) -> Result<()> {
    if handle.len as usize > MAX_PLAIN_LEN + FRAME {
        let what = format!("a block claims {} bytes", handle.len);
        return Err(TableError::corruption(handle.offset, what));
    }
    Ok(())
}
