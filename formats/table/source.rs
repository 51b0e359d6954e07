//! Where a table reader gets its bytes.
//!
//! A [`ByteSource`] is a file of fixed length: mapped, read by position (as with `pread`), or in memory. A
//! [`BlockSource`] is a byte source with the block cache. A format reads its tables from a [`BlockSource`].
//!
//! The kernel may evict a mapped page at any moment and read it again, with whatever the device returns then.
//! So a checksum proves nothing about a map, only about a copy. A [`BlockSource`] hands out only copies. A
//! format verifies each before it uses it, and may then keep it for as long as it likes.

pub use crate::stripes::thread_number;
use crate::{Result, Slice, TableError};
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// A hint about how a part of a file will be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Advice {
    /// In random order, so that reading ahead is not worthwhile.
    Random,
    /// Once, from front to back.
    Sequential,
    /// Soon. The system may start to read now.
    WillNeed,
    /// Not again. The system may release the memory.
    DontNeed,
}

/// The bytes of one file. Nobody writes to it, but damage may make two reads of a range differ.
pub trait ByteSource: Send + Sync {
    /// The length in bytes.
    fn len(&self) -> u64;

    /// Whether there are no bytes at all.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads `len` bytes at `offset`. A [mapped](ByteSource::is_mapped) source returns them without copying.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file ends before the range does. Any error of the device.
    fn read(&self, offset: u64, len: usize) -> io::Result<Slice>;

    /// Whether [`read`](ByteSource::read) returns the file's own memory, which may change even while the
    /// caller holds it. The answer never changes.
    fn is_mapped(&self) -> bool;

    /// Returns a source that reads the same file by position (`pread`), if that is currently faster than the
    /// memory map. That is the case when the store's tables are larger than memory. The answer may change at
    /// any time. Returns `None` for a file that is not mapped.
    fn by_position(&self) -> Option<&dyn ByteSource> {
        None
    }

    /// Faults a range of a mapped file into memory, so that a device failure becomes an error instead of a
    /// signal. Call this before each read. For a file that is not mapped, this method may do nothing.
    ///
    /// # Errors
    /// The error of the device.
    fn populate(&self, offset: u64, len: usize) -> io::Result<()> {
        let _ = (offset, len);
        Ok(())
    }

    /// Gives a hint about how a range will be read. May do nothing.
    fn advise(&self, advice: Advice, offset: u64, len: u64) {
        let _ = (advice, offset, len);
    }

    /// [Populates](ByteSource::populate) a range of the map, and returns it. `None` if the file is not
    /// mapped, or is faster to read [by position](ByteSource::by_position). A map can override this method
    /// to save the reference count of a [`Slice`].
    ///
    /// # Errors
    /// As [`read`](ByteSource::read).
    fn mapped(&self, offset: u64, len: usize) -> io::Result<Option<Mapped<'_>>> {
        if !self.is_mapped() || self.by_position().is_some() {
            return Ok(None);
        }
        self.populate(offset, len)?;
        Ok(Some(Mapped(Memory::Shared(self.read(offset, len)?))))
    }
}

/// A range of a mapped file. It may change at any moment, so it can only be copied.
#[derive(Debug)]
pub struct Mapped<'a>(Memory<'a>);

#[derive(Debug)]
enum Memory<'a> {
    Borrowed(&'a [u8]),
    Shared(Slice),
}

impl<'a> Mapped<'a> {
    /// Wraps a populated range of a map.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Mapped<'a> {
        Mapped(Memory::Borrowed(bytes))
    }

    #[inline]
    fn bytes(&self) -> &[u8] {
        match &self.0 {
            Memory::Borrowed(bytes) => bytes,
            Memory::Shared(bytes) => bytes,
        }
    }

    /// The length in bytes.
    #[inline]
    pub fn len(&self) -> usize {
        self.bytes().len()
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Fills `copy` with the bytes from `at` on. Verify the copy before you use it.
    ///
    /// # Panics
    /// If there are not so many bytes.
    #[inline]
    pub fn copy_to(&self, at: usize, copy: &mut [u8]) {
        copy.copy_from_slice(&self.bytes()[at..at + copy.len()]);
        // The compiler takes the map for constant, and could otherwise read it in place of the copy.
        std::hint::black_box(copy);
    }

    /// Starts to load a part into the processor's cache, as far as it exists.
    #[inline]
    pub fn prefetch(&self, part: Range<usize>) {
        let bytes = self.bytes();
        crate::slice::prefetch(bytes.get(part.start..part.end.min(bytes.len())).unwrap_or_default());
    }
}

/// A block as a cache holds it.
#[derive(Clone, Debug)]
pub enum CachedBlock {
    /// The block as a format reads it, without compression and checksum.
    Decoded(Slice),
    /// A compressed block as it is stored in the file.
    Compressed(Slice),
}

impl CachedBlock {
    /// The bytes, in either form.
    #[inline]
    pub fn bytes(&self) -> &Slice {
        match self {
            CachedBlock::Decoded(bytes) | CachedBlock::Compressed(bytes) => bytes,
        }
    }
}

/// Memory that a reader has from a [`BlockCache`]. Dropping this gives it back.
pub type Reservation = Box<dyn Send + Sync>;

/// A cache of blocks. Many tables share it, and the engine keeps it within a budget.
pub trait BlockCache: Send + Sync {
    /// The decoded block of table `table` that starts at `offset`, if it is cached.
    fn get(&self, table: u64, offset: u64) -> Option<Slice>;

    /// Inserts a decoded block that the cache [wants](BlockCache::wants).
    fn insert(&self, table: u64, offset: u64, block: Slice);

    /// Like [`get`](BlockCache::get), but returns the block as it was inserted: decoded or compressed.
    fn get_block(&self, table: u64, offset: u64) -> Option<CachedBlock> {
        self.get(table, offset).map(CachedBlock::Decoded)
    }

    /// Like [`insert`](BlockCache::insert), but also accepts a compressed block. The default implementation
    /// keeps only decoded blocks.
    fn insert_block(&self, table: u64, offset: u64, block: CachedBlock) {
        if let CachedBlock::Decoded(block) = block {
            self.insert(table, offset, block);
        }
    }

    /// Whether the cache has this block. Unlike [`get_block`](BlockCache::get_block), it need not count as a
    /// use.
    fn contains(&self, table: u64, offset: u64) -> bool {
        self.get_block(table, offset).is_some()
    }

    /// Returns whether the cache would admit one more block now. A reader calls this once per block, before
    /// it decodes the block for the cache. If the answer is `true`, the reader inserts that block.
    fn wants(&self) -> bool {
        true
    }

    /// Whether a further block would evict nothing. The answer may be a little behind. The default is
    /// `false`.
    fn has_room(&self) -> bool {
        false
    }

    /// Like [`wants`](BlockCache::wants), for a block that is probably also in the OS page cache. The cache
    /// may remember each call, and admit a block only if it has been asked about that block before.
    fn wants_too(&self, table: u64, offset: u64) -> bool {
        let _ = (table, offset);
        self.wants()
    }

    /// Gives `bytes` bytes of the cache's capacity to a reader, for what it keeps itself. Returns `None` if
    /// the cache cannot spare them, which is the default.
    fn reserve(&self, bytes: usize) -> Option<Reservation> {
        let _ = bytes;
        None
    }
}

/// The bytes of one table, and the block cache.
#[derive(Clone)]
pub struct BlockSource {
    bytes: Arc<dyn ByteSource>,
    /// The length of the file, and whether it is mapped. Neither ever changes.
    len: u64,
    is_mapped: bool,
    cache: Option<Arc<dyn BlockCache>>,
    table: u64,
}

impl BlockSource {
    /// Reads from `bytes` without a cache.
    pub fn new(bytes: Arc<dyn ByteSource>) -> BlockSource {
        BlockSource { len: bytes.len(), is_mapped: bytes.is_mapped(), bytes, cache: None, table: 0 }
    }

    /// Reads from `bytes` and keeps blocks in `cache` under the number `table`. No other table may use this
    /// number while the cache exists.
    pub fn with_cache(bytes: Arc<dyn ByteSource>, cache: Arc<dyn BlockCache>, table: u64) -> BlockSource {
        BlockSource { cache: Some(cache), table, ..BlockSource::new(bytes) }
    }

    /// Reads from bytes in memory, without a cache.
    pub fn from_memory(bytes: impl Into<Slice>) -> BlockSource {
        BlockSource::new(Arc::new(InMemory(bytes.into())))
    }

    /// The length of the table in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the file has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether the file is mapped, so that a read needs no system call.
    #[inline]
    pub fn is_mapped(&self) -> bool {
        self.is_mapped
    }

    /// The underlying bytes. What they return is no copy if they are [mapped](ByteSource::is_mapped).
    pub fn bytes(&self) -> &Arc<dyn ByteSource> {
        &self.bytes
    }

    /// A copy of the `len` bytes at `offset` of the file. Verify it before you use it, even if an earlier
    /// copy of the same range was intact.
    ///
    /// # Errors
    /// `Corruption` if the range does not lie within the file, because then the handle of the block is
    /// damaged. `Io` if the device failed, or there is no memory for the copy.
    #[inline]
    pub fn read(&self, offset: u64, len: usize) -> Result<Slice> {
        self.check(offset, len)?;
        if !self.is_mapped {
            return self.bytes.read(offset, len).map_err(TableError::Io);
        }
        self.bytes.populate(offset, len).map_err(TableError::Io)?;
        let mapped = self.bytes.read(offset, len).map_err(TableError::Io)?;
        Slice::try_copy_from(&mapped).map_err(TableError::Io)
    }

    /// A range of the map, from which a lookup can copy the few bytes that it needs. That is cheaper than the
    /// cache. `None` if the file is not mapped, [prefers positions](BlockSource::prefers_positions), or is
    /// known to be damaged.
    ///
    /// # Errors
    /// As [`read`](BlockSource::read).
    #[inline]
    pub fn mapped(&self, offset: u64, len: usize) -> Result<Option<Mapped<'_>>> {
        if !self.is_mapped {
            return Ok(None);
        }
        self.check(offset, len)?;
        self.bytes.mapped(offset, len).map_err(TableError::Io)
    }

    /// Returns whether the file is mapped but currently faster to read by position. See
    /// [`ByteSource::by_position`].
    #[inline]
    pub fn prefers_positions(&self) -> bool {
        self.bytes.by_position().is_some()
    }

    /// As [`read`](BlockSource::read), but reads by position if that is faster at present.
    ///
    /// # Errors
    /// As [`read`](BlockSource::read).
    pub fn read_at(&self, offset: u64, len: usize) -> Result<Slice> {
        let Some(file) = self.bytes.by_position() else { return self.read(offset, len) };
        self.check(offset, len)?;
        file.read(offset, len).map_err(TableError::Io)
    }

    #[inline]
    fn check(&self, offset: u64, len: usize) -> Result<()> {
        if offset.checked_add(len as u64).is_none_or(|end| end > self.len) {
            return Err(self.beyond_the_end(offset, len));
        }
        Ok(())
    }

    #[cold]
    fn beyond_the_end(&self, offset: u64, len: usize) -> TableError {
        TableError::corruption(offset, format!("{len} bytes expected, but the file ends at {}", self.len))
    }

    /// Brings a range of a mapped file into memory with one request, ahead of the reads of its parts.
    ///
    /// # Errors
    /// As [`read`](BlockSource::read).
    pub fn populate(&self, offset: u64, len: usize) -> Result<()> {
        self.check(offset, len)?;
        self.bytes.populate(offset, len).map_err(TableError::Io)
    }

    /// See [`ByteSource::advise`].
    pub fn advise(&self, advice: Advice, offset: u64, len: u64) {
        self.bytes.advise(advice, offset, len);
    }

    /// The block that starts at `offset`, if the cache has it.
    #[inline]
    pub fn cached_block(&self, offset: u64) -> Option<CachedBlock> {
        self.cache.as_ref()?.get_block(self.table, offset)
    }

    /// Whether the cache has the block that starts at `offset`.
    pub fn is_cached(&self, offset: u64) -> bool {
        self.cache.as_ref().is_some_and(|cache| cache.contains(self.table, offset))
    }

    /// The decoded block that starts at `offset`, if the cache has it.
    #[inline]
    pub fn cached(&self, offset: u64) -> Option<Slice> {
        match self.cached_block(offset)? {
            CachedBlock::Decoded(block) => Some(block),
            CachedBlock::Compressed(_) => None,
        }
    }

    /// Whether the cache would keep a block: see [`BlockCache::wants`].
    #[inline]
    pub fn wants(&self) -> bool {
        self.cache.as_ref().is_some_and(|cache| cache.wants())
    }

    /// Whether a long scan should keep its blocks too: the file is not mapped, and the cache [has
    /// room](BlockCache::has_room).
    #[inline]
    pub fn keeps_scans(&self) -> bool {
        !self.is_mapped && self.has_room()
    }

    /// Whether there is a cache that [has room](BlockCache::has_room).
    #[inline]
    pub fn has_room(&self) -> bool {
        self.cache.as_ref().is_some_and(|cache| cache.has_room())
    }

    /// Whether the cache would keep a block that the page cache holds as well: see [`BlockCache::wants_too`].
    #[inline]
    pub fn wants_too(&self, offset: u64) -> bool {
        self.cache.as_ref().is_some_and(|cache| cache.wants_too(self.table, offset))
    }

    /// See [`BlockCache::reserve`].
    pub fn reserve(&self, bytes: usize) -> Option<Reservation> {
        self.cache.as_ref()?.reserve(bytes)
    }

    /// Inserts a decoded block that the cache [wants](BlockSource::wants).
    pub fn insert(&self, offset: u64, block: &Slice) {
        self.insert_block(offset, CachedBlock::Decoded(block.clone()));
    }

    /// Inserts a block that the cache [wants](BlockSource::wants).
    pub fn insert_block(&self, offset: u64, block: CachedBlock) {
        if let Some(cache) = &self.cache {
            cache.insert_block(self.table, offset, block);
        }
    }

    /// Inserts a decoded block if the cache [wants](BlockSource::wants) it.
    pub fn keep(&self, offset: u64, block: &Slice) {
        if self.wants() {
            self.insert(offset, block);
        }
    }
}

impl std::fmt::Debug for BlockSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockSource")
            .field("table", &self.table)
            .field("len", &self.len())
            .field("mapped", &self.is_mapped())
            .field("cached", &self.cache.is_some())
            .finish()
    }
}

/// A file in memory. It counts as mapped, since reading copies nothing.
struct InMemory(Slice);

impl ByteSource for InMemory {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let start = usize::try_from(offset).map_err(|_| io::ErrorKind::UnexpectedEof)?;
        let end = start.checked_add(len).filter(|&end| end <= self.0.len());
        Ok(self.0.slice(start..end.ok_or(io::ErrorKind::UnexpectedEof)?))
    }

    fn is_mapped(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_outside_is_corruption() {
        let source = BlockSource::from_memory(vec![1u8, 2, 3]);
        assert_eq!(source.read(1, 2).unwrap(), [2u8, 3]);
        assert!(source.read(2, 2).unwrap_err().is_corruption());
        assert!(source.read(u64::MAX, 2).unwrap_err().is_corruption());
        assert!(source.populate(2, 2).unwrap_err().is_corruption());
    }

    #[test]
    fn no_read_returns_a_part_of_the_map() {
        let map = Slice::from(vec![1u8, 2, 3]);
        let source = BlockSource::from_memory(map.clone());
        for read in [source.read(1, 2).unwrap(), source.read_at(1, 2).unwrap()] {
            assert_eq!(read, [2u8, 3]);
            assert!(!map.as_ptr_range().contains(&read.as_ptr()));
        }
    }
}
