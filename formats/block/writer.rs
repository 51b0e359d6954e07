//! [`BlockWriter`]: writes a table from front to back.
//!
//! ```text
//!   data blocks │ index partitions │ zeros │ filter │ range tombstones │ index root │ properties │
//!   section table │ footer
//! ```
//!
//! The writer keeps in memory: the current block, an index entry for each block, an eight-byte hash of each
//! key for the filter, and the range tombstones.

use crate::block_builder::BlockBuilder;
use crate::dict::{Rows, RowsBuilder, has_rows};
use crate::filter;
use crate::handle::Handle;
use crate::index::{IndexBuilder, Partition, separator};
use crate::layout_choice::LayoutChoice;
use crate::packing::Packing;
use crate::sections;
use crate::{FEATURE_ZSTD, VERSION};
use esker_table::codec::Compression;
use esker_table::codec::compression::{MAX_PLAIN_LEN, TAG_LZ4, TAG_NONE, TAG_ZSTD};
use esker_table::filter::BloomBuilder;
use esker_table::footer::Features;
use esker_table::key::filter_hash;
use esker_table::layout::entries::Entries;
use esker_table::layout::gap::MAX_GAP;
use esker_table::layout::output::Output;
use esker_table::layout::sections::Section;
use esker_table::layout::stored;
use esker_table::layout::tombstones::Tombstones;
use esker_table::{
    FormatId, RangeTombstone, RawBlock, Result, TableError, TableSummary, TableWriter, Trailer, WriteOptions,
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

/// The limit on the total length of a block's keys. It is needed because the writer buffers keys in full,
/// even if they compress well. If the block size is larger, the block size is the limit. When the next entry
/// is another version of the same user key, the block size is first multiplied by [`VERSIONS_STRETCH`].
const KEY_BYTES: usize = 256 << 10;

/// The largest number of filter bits for each key. More would hardly reduce false positives.
const MAX_FILTER_BITS: u32 = 64;

/// Writes one table.
pub(crate) struct BlockWriter<'a> {
    out: Output<'a>,
    format: FormatId,
    compression: Compression,
    block_size: usize,
    filter_bits: u32,

    block: BlockBuilder,
    /// If there is one, it takes all entries but those with long values, unless `choice` prefers columns. It
    /// and `block` never both have entries.
    rows: Option<RowsBuilder>,
    choice: LayoutChoice,
    packing: Packing,
    body: Vec<u8>,
    index: IndexBuilder,
    blocks: u32,
    compressed: u64,
    features: Features,
    filter: BloomBuilder,

    entries: Entries,
    /// The last user key of the last written block.
    written_key: Option<Vec<u8>>,
    tombstones: Tombstones,
}

impl<'a> BlockWriter<'a> {
    pub(crate) fn new(
        out: Box<dyn Write + Send + 'a>,
        options: &WriteOptions,
        format: FormatId,
    ) -> Result<BlockWriter<'a>> {
        if !options.compression.is_available() {
            return Err(TableError::unsupported("zstd was left out of this build (feature `zstd`)"));
        }
        let size = |bytes: usize| bytes.clamp(*BLOCK_SIZES.start(), *BLOCK_SIZES.end());
        Ok(BlockWriter {
            out: Output::new(out),
            format,
            rows: if format == FormatId::DICT {
                RowsBuilder::new(size(options.block_size), options)
            } else {
                None
            },
            choice: LayoutChoice::new(size(options.block_size), options.compression),
            compression: options.compression,
            block_size: size(options.block_size),
            filter_bits: options.filter_bits.min(MAX_FILTER_BITS),
            block: BlockBuilder::default(),
            packing: Packing::new(size(options.block_size), options.fit_pages),
            body: Vec::new(),
            index: IndexBuilder::new(size(options.index_block_size)),
            blocks: 0,
            compressed: 0,
            features: Features::default(),
            filter: BloomBuilder::new(),
            entries: Entries::default(),
            written_key: None,
            tombstones: Tombstones::default(),
        })
    }

    /// Closes the current block if the next entry does not belong in it.
    fn make_room(&mut self, user_key: &[u8], value_len: usize, new_key: bool) -> Result<()> {
        if self.block.is_empty() {
            self.packing.plan(self.out.offset());
            return Ok(());
        }
        let then = self.block.estimate_with(user_key, value_len);
        let stretched = self.block_size * VERSIONS_STRETCH;
        let (is_full, limit) = if new_key {
            (self.packing.is_full(self.block.estimate(), then), self.block_size)
        } else {
            (then > stretched, stretched)
        };
        if is_full
            || then > MAX_ESTIMATE
            || value_len > self.block_size
            || self.block.key_bytes() + user_key.len() > limit.clamp(KEY_BYTES, MAX_ESTIMATE)
        {
            self.flush()?;
            self.packing.plan(self.out.offset());
        }
        Ok(())
    }

    /// Writes the current block if it has entries.
    fn flush(&mut self) -> Result<()> {
        self.flush_rows()?;
        if self.block.is_empty() {
            return Ok(());
        }
        let (first_key, first_trailer) = (self.block.key(0).to_vec(), self.block.trailer(0));
        let estimate = self.block.estimate();
        self.leave_gap()?;
        self.body.clear();
        self.block.finish(&mut self.body);
        let body = std::mem::take(&mut self.body);
        if body.len() > MAX_PLAIN_LEN {
            // The builder no longer has the entries, so the table cannot be completed.
            self.out.fail();
            return Err(TableError::invalid(format!("a block of {} bytes is too long", body.len())));
        }
        let written = self.out.write_block(&body, self.compression);
        self.body = body;
        self.body.shrink_to(self.block_size.max(self.body.len()) * 2);
        let (offset, len, tag) = written?;
        self.packing.learn(estimate, len);
        self.enter_block(&first_key, first_trailer, offset, len, tag)
    }

    /// Writes the current block of rows if it has entries.
    fn flush_rows(&mut self) -> Result<()> {
        let Some(rows) = &mut self.rows else { return Ok(()) };
        let Some((first_key, first_trailer)) = rows.first().map(|(key, trailer)| (key.to_vec(), trailer))
        else {
            return Ok(());
        };
        let compression = rows.finish(&mut self.body);
        let (offset, len, tag) = self.out.write_block(&self.body, compression)?;
        self.enter_block(&first_key, first_trailer, offset, len, tag)
    }

    /// Whether this writer could have stored a block in this way.
    fn would_store(&self, stored: &[u8]) -> bool {
        let rows = Rows::parse(stored).filter(|_| self.rows.is_some());
        match (self.compression, stored::tag(stored)) {
            (compression, Some(TAG_NONE)) if has_rows(stored) => {
                rows.is_some_and(|rows| rows.was_to_compress() == (compression == Compression::Lz4))
            }
            (Compression::None, Some(TAG_NONE)) | (Compression::Lz4, Some(TAG_LZ4)) => true,
            (compression, tag) => matches!(compression, Compression::Zstd(_)) && tag == Some(TAG_ZSTD),
        }
    }

    /// Writes the gap before the next block, if there is one.
    fn leave_gap(&mut self) -> Result<()> {
        match self.packing.gap(self.out.offset()) {
            0 => Ok(()),
            gap => self.out.write(&[0; MAX_GAP][..gap]).map(drop),
        }
    }

    /// Adds a written data block to the index.
    fn enter_block(
        &mut self,
        first_key: &[u8],
        first_trailer: Trailer,
        offset: u64,
        len: u32,
        tag: u8,
    ) -> Result<()> {
        let Some(next) = self.blocks.checked_add(1) else {
            return Err(TableError::invalid("a table has too many blocks"));
        };
        let (key, trailer) = separator(self.written_key.as_deref(), first_key, first_trailer);
        self.index.add(key, trailer, Handle { offset, len, ordinal: self.blocks });
        self.blocks = next;
        if tag != TAG_NONE {
            self.compressed = sections::SOME_COMPRESSED;
        }
        if tag == TAG_ZSTD {
            self.features.incompatible |= FEATURE_ZSTD;
        }
        self.entries.counts.data_bytes += u64::from(len);
        self.entries.counts.data_blocks += 1;
        let written = self.written_key.get_or_insert_default();
        written.clear();
        written.extend_from_slice(self.entries.last_key());
        Ok(())
    }

    /// Writes the index partitions if there are several. Returns their section and the body of the root.
    fn write_partitions(&mut self) -> Result<(Option<Section>, Vec<u8>)> {
        let index = std::mem::replace(&mut self.index, IndexBuilder::new(0));
        let mut partitions = index.finish();
        if partitions.len() <= 1 {
            return Ok((None, partitions.pop().map_or_else(Vec::new, |partition| partition.body)));
        }
        let (start, count) = (self.out.offset(), partitions.len() as u64);
        let mut builder = BlockBuilder::default();
        for (number, Partition { key, trailer, body }) in partitions.into_iter().enumerate() {
            let (offset, len, _) = self.out.write_block(&body, Compression::None)?;
            let ordinal = self.blocks.saturating_add(number as u32);
            builder.add(&key, trailer, &Handle { offset, len, ordinal }.encode());
        }
        let mut root = Vec::new();
        builder.finish(&mut root);
        if root.len() > MAX_PLAIN_LEN {
            return Err(TableError::invalid("a table has too many blocks"));
        }
        let len = self.out.offset() - start;
        Ok((Some(Section { kind: sections::PARTITIONS, offset: start, len, extra: count }), root))
    }
}

impl TableWriter for BlockWriter<'_> {
    fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        self.entries.check(user_key, trailer, value)?;
        let new_key = self.entries.is_new_key(user_key);
        if self.rows.is_some() && !self.block.is_empty() {
            // If that ends the block, the entry may begin one of rows.
            self.make_room(user_key, value.len(), new_key)?;
        }
        let may_be_row = self.block.is_empty() && !self.choice.wants_columns();
        let is_full = match self.rows.as_mut().filter(|rows| may_be_row && rows.takes(value.len())) {
            Some(rows) => {
                rows.add(self.entries.last_key(), user_key, trailer, value);
                rows.is_full()
            }
            None => {
                self.flush_rows()?;
                self.make_room(user_key, value.len(), new_key)?;
                // A value longer than the block size has a block of its own.
                let is_long = value.len() > self.block_size;
                if is_long {
                    self.block.reserve(user_key, value.len(), &mut self.body).map_err(TableError::Io)?;
                }
                self.block.add(user_key, trailer, value);
                is_long
            }
        };
        if self.rows.is_some() {
            self.choice.add(self.entries.last_key(), user_key, trailer, value);
        }
        if new_key && self.filter_bits > 0 {
            self.filter.add(filter_hash(user_key));
        }
        self.entries.add(user_key, trailer, value, new_key);
        if is_full { self.flush() } else { Ok(()) }
    }

    fn add_range_tombstone(&mut self, tombstone: &RangeTombstone) -> Result<()> {
        self.tombstones.add(tombstone)
    }

    fn add_raw_block(&mut self, block: &RawBlock) -> Result<bool> {
        if !self.would_store(&block.stored) || block.counts.entries == 0 {
            return Ok(false);
        }
        match self.entries.last_key().cmp(&block.first_key) {
            _ if self.entries.first_key().is_none() => {}
            Ordering::Less => {}
            Ordering::Equal => return Ok(false),
            Ordering::Greater => {
                return Err(TableError::invalid("a block is not above the entry before"));
            }
        }
        let before = (!self.block.is_empty()).then(|| self.block.estimate());
        if !self.packing.suits(self.out.offset(), before, block.stored.len()) {
            return Ok(false);
        }
        if stored::check(&block.stored, 0).is_err() || block.stored.len() > MAX_PLAIN_LEN {
            return Err(TableError::invalid("a block to be copied has a wrong checksum"));
        }
        self.flush()?;
        self.leave_gap()?;
        let offset = self.out.write(&block.stored)?;
        self.entries.add_part(&block.first_key, &block.last_key, block.last_trailer, &block.counts);
        if self.filter_bits > 0 {
            block.hashes.iter().for_each(|&hash| self.filter.add(hash));
        }
        let tag = stored::tag(&block.stored).unwrap_or(TAG_NONE);
        self.enter_block(&block.first_key, Trailer::FIRST, offset, block.stored.len() as u32, tag)?;
        Ok(true)
    }

    fn estimated_size(&self) -> u64 {
        let block = if self.block.is_empty() { 0 } else { self.block.estimate() };
        let block = block + self.rows.as_ref().map_or(0, RowsBuilder::estimate);
        let filter = self.filter.built_len(self.filter_bits);
        let rest = block + self.index.estimate() + filter + filter / 63 + self.tombstones.estimate();
        self.out.offset() + rest as u64 + 512
    }

    fn entries(&self) -> u64 {
        self.entries.counts.entries
    }

    fn finish(mut self: Box<Self>, collected: Vec<(String, Vec<u8>)>) -> Result<TableSummary> {
        self.flush()?;
        let mut records = Vec::new();
        if self.blocks > 0 {
            let extra = u64::from(self.blocks) | self.compressed;
            records.push(Section { kind: sections::DATA, offset: 0, len: self.out.offset(), extra });
        }
        let (partitions, root) = self.write_partitions()?;
        let levels = 1 + u64::from(partitions.is_some());
        records.extend(partitions);
        let built = std::mem::take(&mut self.filter).build(self.filter_bits);
        records.extend(filter::write(&built, &mut self.out)?);
        if let Some(body) = self.tombstones.encode() {
            records.push(self.out.write_section(sections::TOMBSTONES, &body, 0)?);
        }
        // Write the root after the filter, so that one read of the end of the file gets everything needed to
        // open the table.
        if !root.is_empty() {
            records.push(self.out.write_section(sections::ROOT, &root, levels)?);
        }
        let mut properties = self.entries.properties(self.tombstones.as_slice());
        records.push(self.out.write_properties(sections::PROPERTIES, &mut properties, collected)?);
        let file_size = self.out.finish(self.format, VERSION, self.features, records)?;
        Ok(TableSummary { file_size, properties })
    }
}
