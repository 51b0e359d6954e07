//! [`TableReader`]: an open table.

use crate::writer::RawBlock;
use crate::{Fragments, LookupKey, Properties, Result, Slice, TableCursor, Trailer};
use std::sync::Arc;

/// Whether a read may use blocks that were verified earlier. Bytes from the file are verified in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Verify {
    /// A block is verified each time that it is loaded from the file. The cache holds verified copies, which
    /// are used as they are.
    #[default]
    OnLoad,
    /// Blocks are loaded from the file and verified, even if the cache has them. Filters, and the indexes of
    /// the `plain` format, may still come from the cache.
    Always,
}

/// Options for reading a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadOptions {
    /// Whether blocks may come from the cache.
    pub verify: Verify,
    /// Whether the reader may insert data blocks into the block cache. Compactions and long scans set this to
    /// false, because their blocks would displace others that are needed again.
    pub fill_cache: bool,
    /// Whether the caller will read the table from front to back. The reader then reads ahead, and releases
    /// the memory of what was read.
    pub sequential: bool,
    /// Whether cursors that move forwards skip damaged blocks, if the format can. Otherwise they return an
    /// error.
    pub skip_damaged: bool,
}

impl Default for ReadOptions {
    fn default() -> ReadOptions {
        ReadOptions { verify: Verify::OnLoad, fill_cache: true, sequential: false, skip_damaged: false }
    }
}

impl ReadOptions {
    /// Sets whether blocks may come from the cache.
    #[must_use]
    pub fn with_verify(mut self, verify: Verify) -> Self {
        self.verify = verify;
        self
    }

    /// Sets whether data blocks may enter the block cache.
    #[must_use]
    pub fn with_fill_cache(mut self, yes: bool) -> Self {
        self.fill_cache = yes;
        self
    }

    /// Sets whether cursors that move forwards skip damaged blocks.
    #[must_use]
    pub fn with_skip_damaged(mut self, yes: bool) -> Self {
        self.skip_damaged = yes;
        self
    }

    /// Sets whether the table will be read from front to back.
    #[must_use]
    pub fn with_sequential(mut self, yes: bool) -> Self {
        self.sequential = yes;
        self
    }
}

/// An entry that a lookup found.
#[derive(Clone, Debug)]
pub struct Found {
    /// Its sequence number and kind.
    pub trailer: Trailer,
    /// Its value (empty for a delete).
    pub value: Slice,
}

/// Where a lookup will read. Only the reader that has [announced](TableReader::announce) the lookup knows
/// what the bytes mean.
#[derive(Clone, Copy, Debug)]
pub struct Announced(pub [u8; 16]);

/// See [`TableReader::cursor_maker`].
pub type CursorMaker = Box<dyn Fn(&ReadOptions) -> Box<dyn TableCursor> + Send + Sync>;

/// An open table. All methods may be called from several threads at once.
///
/// The file may become damaged at any moment, also where it was read before. So every answer, including
/// "absent", must rest on bytes that were verified after they were [read](crate::BlockSource::read).
pub trait TableReader: Send + Sync {
    /// The table's properties. The reader has them in memory.
    fn properties(&self) -> &Properties;

    /// Returns the newest entry for `key` that is visible at `key.snapshot`. The entry may be a delete.
    /// Checks the filter first. Does not apply range tombstones.
    ///
    /// # Errors
    /// `Corruption` or `Io`. `Unsupported` if this build cannot decompress a block.
    fn get(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>>;

    /// Like [`get`](TableReader::get), but may skip the filter. Use it after calling
    /// [`may_contain`](TableReader::may_contain).
    ///
    /// # Errors
    /// As [`get`](TableReader::get).
    fn get_unfiltered(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Result<Option<Found>> {
        self.get(key, options)
    }

    /// Does the first half of [`get_unfiltered`](TableReader::get_unfiltered): finds where the entry would
    /// be, and starts to load that into the processor's cache. A caller with many keys announces several
    /// before it gets the first, so that they wait for memory together. `None`, the default, leaves all to
    /// `get_unfiltered`, which also reports any error.
    fn announce(&self, key: &LookupKey<'_>, options: &ReadOptions) -> Option<Announced> {
        let _ = (key, options);
        None
    }

    /// Does the second half of the lookup of `key`, which this reader has announced.
    ///
    /// # Errors
    /// As [`get`](TableReader::get).
    fn get_announced(
        &self,
        announced: Announced,
        key: &LookupKey<'_>,
        options: &ReadOptions,
    ) -> Result<Option<Found>> {
        let _ = announced;
        self.get_unfiltered(key, options)
    }

    /// Asks the device for the data that a lookup of `key` will read, and does not wait for it. If tables are
    /// not in memory, a caller with many keys calls this for each before the first lookup, so that their
    /// waits overlap. Does nothing by default.
    fn prefetch(&self, key: &LookupKey<'_>, options: &ReadOptions) {
        let _ = (key, options);
    }

    /// Whether the table may contain the key with this [`crate::key::filter_hash`]. `true` if there is no
    /// filter.
    ///
    /// # Errors
    /// `Corruption` or `Io` if the filter cannot be read.
    fn may_contain(&self, hash: u64) -> Result<bool>;

    /// A cursor over all entries. It has no position yet: the caller must first seek, or go to the first or
    /// last entry.
    fn cursor(self: Arc<Self>, options: &ReadOptions) -> Box<dyn TableCursor>;

    /// Returns a function that does what [`cursor`](TableReader::cursor) does. The engine asks for one for
    /// each [stripe](crate::stripes). If its cursors hold a [`Share`](crate::stripes::Share) of the table,
    /// scans on different cores write no common reference count. The default is `None`.
    fn cursor_maker(self: Arc<Self>) -> Option<CursorMaker> {
        None
    }

    /// The table's range tombstones.
    ///
    /// # Errors
    /// As [`get`](TableReader::get).
    fn range_tombstones(&self) -> Result<Arc<Fragments>>;

    /// Estimates the number of bytes in the file before the first entry of `user_key`. A greater key never
    /// gets a smaller estimate.
    fn estimated_offset(&self, user_key: &[u8]) -> u64;

    /// Up to `parts - 1` user keys that divide the table into parts of similar size. They are strictly
    /// ascending. Each is greater than the first user key and not greater than the last.
    ///
    /// # Errors
    /// As [`get`](TableReader::get).
    fn split_points(&self, parts: usize) -> Result<Vec<Vec<u8>>>;

    /// Finds the first entry at or after `(user_key, trailer)`. If a data block begins with that entry,
    /// returns the block as stored, for copying into another table. Returns `None` if there is no such entry,
    /// if the entry does not begin a block, or if the format does not support block copy.
    ///
    /// # Errors
    /// As [`get`](TableReader::get).
    fn raw_block_at(&self, user_key: &[u8], trailer: Trailer) -> Result<Option<RawBlock>> {
        let _ = (user_key, trailer);
        Ok(None)
    }

    /// Verifies the whole table, bypassing all caches. Reads every meaningful byte, and checks the checksums,
    /// the order, the counts, and that the index and the filter agree with the data.
    ///
    /// # Errors
    /// `Corruption` for the first damage found. `Io` and `Unsupported` as in [`get`](TableReader::get).
    fn verify(&self) -> Result<()>;

    /// The heap memory of this reader in bytes, without cached blocks and
    /// [reserved](crate::BlockCache::reserve) memory.
    fn heap_bytes(&self) -> usize;

    /// For tools: describes each part of the file in one line, with its offset, its length and its meaning.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    fn describe(&self, line: &mut dyn FnMut(String)) -> Result<()>;
}
