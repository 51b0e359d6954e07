//! [`TableFile`]: writes finished data blocks, and then all that follows them.
//!
//! ```text
//!   data blocks │ index partitions │ zeros │ filter │ range tombstones │ index root │ properties │
//!   section table │ footer
//! ```
//!
//! It keeps in memory: an index entry for each block, an eight-byte hash of each key for the filter, and the
//! range tombstones.

use crate::block_builder::BlockBuilder;
use crate::handle::{Handle, MAX_BLOCKS};
use crate::index::{IndexBuilder, Partition, separator};
use crate::packing::Packing;
use crate::version::{FEATURE_ZSTD, VERSION};
use crate::{filter, sections};
use esker_table::codec::Compression;
use esker_table::codec::compression::{MAX_PLAIN_LEN, TAG_NONE, TAG_ZSTD};
use esker_table::filter::BloomBuilder;
use esker_table::footer::Features;
use esker_table::key::filter_hash;
use esker_table::layout::entries::Entries;
use esker_table::layout::gap::MAX_GAP;
use esker_table::layout::output::Output;
use esker_table::layout::sections::Section;
use esker_table::layout::stored::{Flags, Storage};
use esker_table::layout::tombstones::Tombstones;
use esker_table::{FormatId, RawBlock, Result, TableError, TableSummary, Trailer, WriteOptions};
use std::io::Write;

/// The largest number of filter bits for each key. More would hardly reduce false positives.
const MAX_FILTER_BITS: u32 = 64;

/// A longer index partition is quicker to find in the cache than to verify for each lookup.
const MAX_PARTITION_IN_PIECES: usize = 2 << 10;

/// The approximate length of the properties, the section table and the footer.
const USUAL_END: u64 = 512;

/// The file of a new table.
pub(crate) struct TableFile<'a> {
    pub(crate) out: Output<'a>,
    pub(crate) packing: Packing,
    /// All entries so far, also those that are in no written block yet.
    pub(crate) entries: Entries,
    pub(crate) tombstones: Tombstones,
    filter: BloomBuilder,
    filter_bits: u32,
    index: IndexBuilder,
    blocks: u32,
    has_compressed_blocks: bool,
    features: Features,
    /// The last user key of the last written block.
    written_key: Option<Vec<u8>>,
}

impl<'a> TableFile<'a> {
    pub(crate) fn new(out: Box<dyn Write + Send + 'a>, options: &WriteOptions) -> TableFile<'a> {
        TableFile {
            out: Output::new(out),
            packing: Packing::new(options.block_size, options.fit_pages),
            entries: Entries::default(),
            tombstones: Tombstones::default(),
            filter: BloomBuilder::new(),
            filter_bits: options.filter_bits.min(MAX_FILTER_BITS),
            index: IndexBuilder::new(options.index_block_size),
            blocks: 0,
            has_compressed_blocks: false,
            features: Features::default(),
            written_key: None,
        }
    }

    /// Notes an entry of the next block.
    #[inline]
    pub(crate) fn count(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8], new_key: bool) {
        if new_key && self.filter_bits > 0 {
            self.filter.add(filter_hash(user_key));
        }
        self.entries.add(user_key, trailer, value, new_key);
    }

    /// Writes the body with the entries that were counted since the last block. `first` is the first of
    /// them. Returns the stored length.
    pub(crate) fn write_block(
        &mut self,
        body: &[u8],
        storage: Storage,
        first: (&[u8], Trailer),
    ) -> Result<u32> {
        if body.len() > MAX_PLAIN_LEN {
            // The codec no longer has the entries, so the table cannot be completed.
            self.out.fail();
            return Err(TableError::invalid(format!("a block of {} bytes is too long", body.len())));
        }
        self.leave_gap()?;
        let (offset, len, flags) = self.out.write_block_as(body, storage, true)?;
        self.enter_block(first, offset, len, flags)?;
        Ok(len)
    }

    /// Writes a block of another table, which has these flags.
    pub(crate) fn copy_block(&mut self, block: &RawBlock, flags: Flags) -> Result<()> {
        self.leave_gap()?;
        let offset = self.out.write(&block.stored)?;
        self.entries.add_part(&block.first_key, &block.last_key, block.last_trailer, &block.counts);
        if self.filter_bits > 0 {
            block.hashes.iter().for_each(|&hash| self.filter.add(hash));
        }
        self.enter_block((&block.first_key, Trailer::FIRST), offset, block.stored.len() as u32, flags)
    }

    /// Writes the gap before the next block, if there is one.
    fn leave_gap(&mut self) -> Result<()> {
        match self.packing.gap(self.out.offset()) {
            0 => Ok(()),
            gap => self.out.write(&[0; MAX_GAP][..gap]).map(drop),
        }
    }

    /// Adds a written data block to the index.
    fn enter_block(&mut self, first: (&[u8], Trailer), offset: u64, len: u32, flags: Flags) -> Result<()> {
        if self.blocks == MAX_BLOCKS {
            self.out.fail();
            return Err(TableError::invalid("a table has too many blocks"));
        }
        let (key, trailer) = separator(self.written_key.as_deref(), first.0, first.1);
        let handle = Handle { offset, len, ordinal: self.blocks, is_in_pieces: flags.is_in_pieces() };
        self.index.add(key, trailer, handle);
        self.blocks += 1;
        self.has_compressed_blocks |= flags.tag() != TAG_NONE;
        if flags.tag() == TAG_ZSTD {
            self.features.incompatible |= FEATURE_ZSTD;
        }
        self.entries.counts.data_bytes += u64::from(len);
        self.entries.counts.data_blocks += 1;
        self.entries.last_key().clone_into(self.written_key.get_or_insert_default());
        Ok(())
    }

    /// The approximate length of the file if no block followed.
    pub(crate) fn estimate(&self) -> u64 {
        let filter = filter::estimate(&self.filter, self.filter_bits);
        self.out.offset() + (self.index.estimate() + filter + self.tombstones.estimate()) as u64 + USUAL_END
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
        for (ordinal, Partition { key, trailer, body }) in (self.blocks..).zip(partitions) {
            let is_short = body.len() <= MAX_PARTITION_IN_PIECES;
            let storage = if is_short { Storage::InPieces } else { Storage::Whole(Compression::None) };
            let (offset, len, flags) = self.out.write_block_as(&body, storage, false)?;
            let handle = Handle { offset, len, ordinal, is_in_pieces: flags.is_in_pieces() };
            builder.add(&key, trailer, &handle.encode());
        }
        let mut root = Vec::new();
        builder.finish(&mut root);
        if root.len() > MAX_PLAIN_LEN {
            return Err(TableError::invalid("a table has too many blocks"));
        }
        let len = self.out.offset() - start;
        Ok((Some(Section { kind: sections::PARTITIONS, offset: start, len, extra: count }), root))
    }

    /// See [`esker_table::TableWriter::finish`].
    pub(crate) fn finish(
        mut self,
        format: FormatId,
        collected: Vec<(String, Vec<u8>)>,
    ) -> Result<TableSummary> {
        let mut records = Vec::new();
        if self.blocks > 0 {
            let compressed = if self.has_compressed_blocks { sections::SOME_COMPRESSED } else { 0 };
            let extra = u64::from(self.blocks) | compressed;
            records.push(Section { kind: sections::DATA, offset: 0, len: self.out.offset(), extra });
        }
        let (partitions, root) = self.write_partitions()?;
        let levels = 1 + u64::from(partitions.is_some());
        records.extend(partitions);
        records.extend(filter::write(&std::mem::take(&mut self.filter), self.filter_bits, &mut self.out)?);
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
        let file_size = self.out.finish(format, VERSION, self.features, records)?;
        Ok(TableSummary { file_size, properties })
    }
}
