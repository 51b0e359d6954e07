//! [`BlockWriter`]: gives the entries of a table to its codec, and decides where the blocks end.

use crate::codec::{BlockCodec, NewEntry};
use crate::table_file::TableFile;
use esker_table::codec::Compression;
use esker_table::codec::compression::{MAX_PLAIN_LEN, TAG_LZ4, TAG_NONE, TAG_ZSTD};
use esker_table::layout::stored::{self, Flags};
use esker_table::{
    RangeTombstone, RawBlock, Result, TableError, TableSummary, TableWriter, Trailer, WriteOptions,
};
use std::cmp::Ordering;
use std::io::Write;

/// The permitted block sizes. Any other size is changed to the nearest permitted one.
const BLOCK_SIZES: std::ops::RangeInclusive<usize> = 64..=16 << 20;

/// The writer keeps the versions of a user key in one block, until the block reaches this multiple of the
/// block size.
const VERSIONS_STRETCH: usize = 4;

/// A block is closed before a further entry would make its estimated length larger than this. The true length
/// is at most three times the estimate, even with empty keys and values. A single entry may be longer, but
/// always fits. So no block is longer than [`MAX_PLAIN_LEN`].
const MAX_ESTIMATE: usize = MAX_PLAIN_LEN / 4;

/// The limit on the total length of a block's keys. It is needed because a run holds keys in full,
/// even if they compress well. If the block size is larger, the block size is the limit. When the next entry
/// is another version of the same user key, the block size is first multiplied by [`VERSIONS_STRETCH`].
const KEY_BYTES: usize = 256 << 10;

/// Writes one table.
pub(crate) struct BlockWriter<'a, C> {
    file: TableFile<'a>,
    codec: C,
    compression: Compression,
    block_size: usize,
    /// The first entry of the current block. There is no trailer while the block is empty.
    first_key: Vec<u8>,
    first_trailer: Option<Trailer>,
    /// The total length of the current block's keys.
    key_bytes: usize,
    body: Vec<u8>,
}

impl<'a, C: BlockCodec> BlockWriter<'a, C> {
    pub(crate) fn new(out: Box<dyn Write + Send + 'a>, options: &WriteOptions) -> Result<BlockWriter<'a, C>> {
        if !options.compression.is_available() {
            return Err(TableError::unsupported("zstd was left out of this build (feature `zstd`)"));
        }
        let permitted = |bytes: usize| bytes.clamp(*BLOCK_SIZES.start(), *BLOCK_SIZES.end());
        let options = options
            .clone()
            .with_block_size(permitted(options.block_size))
            .with_index_block_size(permitted(options.index_block_size));
        Ok(BlockWriter {
            file: TableFile::new(out, &options),
            codec: C::new(&options),
            compression: options.compression,
            block_size: options.block_size,
            first_key: Vec::new(),
            first_trailer: None,
            key_bytes: 0,
            body: Vec::new(),
        })
    }

    /// Whether the current block, which has entries, ends before this one.
    #[inline]
    fn ends_before(&self, entry: &NewEntry<'_>, new_key: bool) -> bool {
        if let Some(ends) = self.codec.ends_before(entry) {
            return ends;
        }
        let then = self.codec.size_with(entry);
        let stretched = self.block_size * VERSIONS_STRETCH;
        let (is_full, limit) = if new_key {
            (self.file.packing.is_full(self.codec.size(), then), self.block_size)
        } else {
            (then > stretched, stretched)
        };
        is_full
            || then > MAX_ESTIMATE
            || entry.value.len() > self.block_size
            || self.key_bytes + entry.key.len() > limit.clamp(KEY_BYTES, MAX_ESTIMATE)
    }

    /// Writes the current block if it has entries.
    fn flush(&mut self) -> Result<()> {
        let Some(first_trailer) = self.first_trailer.take() else { return Ok(()) };
        let size = self.codec.size();
        if let Err(error) = stored::make_room(size, &mut self.body) {
            self.file.out.fail();
            return Err(TableError::Io(error));
        }
        self.codec.finish(&mut self.body);
        self.key_bytes = 0;
        let storage = self.codec.storage(self.compression);
        let len = self.file.write_block(&self.body, storage, (&self.first_key, first_trailer))?;
        self.file.packing.learn(size, len);
        self.body.shrink_to(self.block_size.max(self.body.len()) * 2);
        Ok(())
    }

    /// Whether this writer could have stored a block in this way. Blocks of version 1 are written anew.
    fn would_store(&self, block: &RawBlock, flags: Flags) -> bool {
        if !flags.has_entries() {
            return false;
        }
        match (flags.tag(), self.compression) {
            (TAG_NONE, compression) => {
                let body = stored::body(block.stored.clone(), 0);
                body.is_ok_and(|body| self.codec.would_write(&body, compression))
            }
            (TAG_LZ4, Compression::Lz4) | (TAG_ZSTD, Compression::Zstd(_)) => true,
            _ => false,
        }
    }
}

impl<C: BlockCodec> TableWriter for BlockWriter<'_, C> {
    fn add(&mut self, key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        self.file.entries.check(key, trailer, value)?;
        let new_key = self.file.entries.is_new_key(key);
        let entry = NewEntry { key, trailer, value, previous_key: self.file.entries.last_key() };
        if self.first_trailer.is_some() && self.ends_before(&entry, new_key) {
            self.flush()?;
        }
        self.codec.add(&NewEntry { key, trailer, value, previous_key: self.file.entries.last_key() })?;
        if self.first_trailer.is_none() {
            self.file.packing.plan(self.file.out.offset());
            key.clone_into(&mut self.first_key);
            self.first_trailer = Some(trailer);
        }
        self.key_bytes += key.len();
        self.file.count(key, trailer, value, new_key);
        // A value longer than the block size has a block of its own.
        if value.len() > self.block_size { self.flush() } else { Ok(()) }
    }

    fn add_range_tombstone(&mut self, tombstone: &RangeTombstone) -> Result<()> {
        self.file.tombstones.add(tombstone)
    }

    fn add_raw_block(&mut self, block: &RawBlock) -> Result<bool> {
        let Some(flags) = Flags::of(&block.stored) else { return Ok(false) };
        if !self.would_store(block, flags) || block.counts.entries == 0 {
            return Ok(false);
        }
        match self.file.entries.last_key().cmp(&block.first_key) {
            _ if self.file.entries.first_key().is_none() => {}
            Ordering::Less => {}
            Ordering::Equal => return Ok(false),
            Ordering::Greater => {
                return Err(TableError::invalid("a block is not above the entry before"));
            }
        }
        let before = self.first_trailer.map(|_| self.codec.size());
        if !self.file.packing.suits(self.file.out.offset(), before, block.stored.len()) {
            return Ok(false);
        }
        if stored::check(&block.stored, 0).is_err() || block.stored.len() > MAX_PLAIN_LEN {
            return Err(TableError::invalid("a block to be copied has a wrong checksum"));
        }
        self.flush()?;
        self.file.copy_block(block, flags)?;
        Ok(true)
    }

    fn estimated_size(&self) -> u64 {
        self.file.estimate() + self.first_trailer.map_or(0, |_| self.codec.size()) as u64
    }

    fn entries(&self) -> u64 {
        self.file.entries.counts.entries
    }

    fn finish(mut self: Box<Self>, collected: Vec<(String, Vec<u8>)>) -> Result<TableSummary> {
        self.flush()?;
        self.file.finish(C::ID, collected)
    }
}
