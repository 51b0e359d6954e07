//! [`Builder`]: writes the blocks that all tables have. [`BlockBuilder`]: one [block](super::Block).

use super::file::{Handle, masked_crc};
use super::parts::OWN_PROPERTIES;
use esker_table::codec::{Compression, varint};
use esker_table::key::common_len;
use esker_table::layout::entries::Entries;
use esker_table::layout::output::Output;
use esker_table::{Kind, Properties, RangeTombstone, Result, SeqNo, TableError, Trailer, WriteOptions};
use std::collections::BTreeMap;
use std::io::Write;

/// The entries from one restart of a data block to the next.
const DATA_INTERVAL: usize = 16;

/// Builds a block from keys in ascending order.
#[derive(Debug)]
pub struct BlockBuilder {
    interval: usize,
    entries: usize,
    bytes: Vec<u8>,
    restarts: Vec<u32>,
    last_key: Vec<u8>,
}

impl BlockBuilder {
    fn new(interval: usize) -> BlockBuilder {
        BlockBuilder { interval, entries: 0, bytes: Vec::new(), restarts: vec![0], last_key: Vec::new() }
    }

    /// A block of these pairs, with whole keys.
    pub fn of(pairs: impl IntoIterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>) -> Vec<u8> {
        let mut block = BlockBuilder::new(1);
        pairs.into_iter().for_each(|(key, value)| block.add(key.as_ref(), value.as_ref()));
        block.finish()
    }

    fn add(&mut self, key: &[u8], value: &[u8]) {
        let is_restart = self.entries.is_multiple_of(self.interval);
        if is_restart && self.entries > 0 {
            self.restarts.push(self.bytes.len() as u32);
        }
        let shared = if is_restart { 0 } else { common_len(&self.last_key, key) };
        for number in [shared, key.len() - shared, value.len()] {
            varint::put(&mut self.bytes, number as u64);
        }
        self.bytes.extend_from_slice(&key[shared..]);
        self.bytes.extend_from_slice(value);
        key.clone_into(&mut self.last_key);
        self.entries += 1;
    }

    fn len(&self) -> usize {
        self.bytes.len() + 4 * self.restarts.len() + 4
    }

    /// Returns the block, and begins the next one.
    fn finish(&mut self) -> Vec<u8> {
        self.restarts.push(self.restarts.len() as u32);
        self.bytes.extend(self.restarts.drain(..).flat_map(u32::to_le_bytes));
        self.restarts.push(0);
        self.entries = 0;
        std::mem::take(&mut self.bytes)
    }
}

/// How a format writes blocks and entries.
#[derive(Clone, Copy, Debug)]
pub struct Packing {
    /// Fills the buffer with the payload of a compressed block, and returns its compression byte. `None`
    /// leaves the block as it is.
    pub compress: fn(Compression, &[u8], &mut Vec<u8>) -> Option<u8>,
    /// What the reader [adds](super::Dialect::seqno_shift) to every sequence number.
    pub seqno_shift: SeqNo,
}

/// Writes a table: entries, then [the index](Builder::end_data), then [named blocks](Builder::add_meta), then
/// the footer.
pub struct Builder<'a> {
    out: Output<'a>,
    packing: Packing,
    compression: Compression,
    block_size: usize,
    entries: Entries,
    data: BlockBuilder,
    index: BlockBuilder,
    named: BTreeMap<&'static str, Handle>,
    /// For a stored key, or a compressed block.
    scratch: Vec<u8>,
    /// Whether merge operands are accepted. Default false.
    pub takes_operands: bool,
}

impl<'a> Builder<'a> {
    /// Begins a table.
    pub fn new(out: Box<dyn Write + Send + 'a>, options: &WriteOptions, packing: Packing) -> Builder<'a> {
        Builder {
            out: Output::new(out),
            packing,
            compression: options.compression,
            block_size: options.block_size,
            entries: Entries::default(),
            data: BlockBuilder::new(DATA_INTERVAL),
            index: BlockBuilder::new(1),
            named: BTreeMap::new(),
            scratch: Vec::new(),
            takes_operands: false,
        }
    }

    /// The offset of the data block that takes the next entry.
    pub fn offset(&self) -> u64 {
        self.out.offset()
    }

    /// The number of entries so far.
    pub fn entries(&self) -> u64 {
        self.entries.counts.entries
    }

    /// The bytes of the data blocks and the index so far.
    pub fn estimated_size(&self) -> u64 {
        self.offset() + (self.data.len() + self.index.len()) as u64
    }

    /// The trailer that the file gets. The engine replaces the sequence number 0, which only ingested tables
    /// have.
    pub fn stored(&self, trailer: Trailer) -> Trailer {
        trailer.with_seqno(trailer.seqno().saturating_sub(self.packing.seqno_shift))
    }

    /// Adds a put or a delete.
    ///
    /// # Errors
    /// Those of [`TableWriter::add`](esker_table::TableWriter::add).
    pub fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        self.entries.check(user_key, trailer, value)?;
        let is_operand = self.takes_operands && trailer.kind() == Some(Kind::Merge);
        if !is_operand && !matches!(trailer.kind(), Some(Kind::Put | Kind::Delete)) {
            return Err(TableError::invalid(format!(
                "an entry of kind {} cannot be held",
                trailer.kind_number()
            )));
        }
        self.entries.add(user_key, trailer, value, self.entries.is_new_key(user_key));
        let stored = self.stored(trailer);
        user_key.clone_into(&mut self.scratch);
        self.scratch.extend_from_slice(&stored.0.to_le_bytes());
        self.data.add(&self.scratch, value);
        if self.data.len() >= self.block_size { self.end_block() } else { Ok(()) }
    }

    fn end_block(&mut self) -> Result<()> {
        if self.data.entries > 0 {
            let mut block = self.data.finish();
            let handle = self.write(&mut block, self.compression)?;
            self.index.add(&self.data.last_key, &handle.encoded());
            self.entries.counts.data_blocks += 1;
            self.entries.counts.data_bytes = self.offset();
            block.clear();
            self.data.bytes = block;
        }
        Ok(())
    }

    fn write(&mut self, block: &mut Vec<u8>, compression: Compression) -> Result<Handle> {
        let codec = (self.packing.compress)(compression, block, &mut self.scratch);
        let framed = if codec.is_some() { &mut self.scratch } else { block };
        let handle = Handle::new(self.out.offset(), framed.len() as u64)
            .ok_or_else(|| TableError::invalid("a block has 2 GiB"))?;
        framed.push(codec.unwrap_or(0));
        framed.extend(masked_crc(framed).to_le_bytes());
        self.out.write(framed).map(|_| handle)
    }

    /// Writes the last data block, the index and Esker's properties. Returns these properties, and the handle
    /// of the index.
    ///
    /// # Errors
    /// Those of [`TableWriter::finish`](esker_table::TableWriter::finish).
    pub fn end_data(
        &mut self,
        tombstones: &[RangeTombstone],
        collected: Vec<(String, Vec<u8>)>,
    ) -> Result<(Properties, Handle)> {
        self.end_block()?;
        let mut index = self.index.finish();
        let index = self.write(&mut index, self.compression)?;
        let (mut properties, mut encoded) = (self.entries.properties(tombstones), Vec::new());
        properties.set_collected(collected)?;
        properties.encode(&mut encoded);
        self.add_meta(OWN_PROPERTIES, &encoded).map(|()| (properties, index))
    }

    /// Writes a named block, uncompressed.
    ///
    /// # Errors
    /// `Io`.
    pub fn add_meta(&mut self, name: &'static str, block: &[u8]) -> Result<()> {
        let handle = self.write(&mut block.to_vec(), Compression::None)?;
        self.named.insert(name, handle);
        Ok(())
    }

    /// Writes the metaindex, and what `footer` makes of the handles of that and the index. Returns the length
    /// of the file.
    ///
    /// # Errors
    /// `Io`.
    pub fn finish(mut self, index: Handle, footer: impl FnOnce(Vec<u8>) -> Vec<u8>) -> Result<u64> {
        let mut block = BlockBuilder::of(self.named.iter().map(|(name, handle)| (name, handle.encoded())));
        let metaindex = self.write(&mut block, Compression::None)?;
        self.out.write(&footer([metaindex.encoded(), index.encoded()].concat()))?;
        self.out.flush()
    }
}
