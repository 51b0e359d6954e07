//! [`Writer`]: writes a table that RocksDB reads.

use crate::{Purpose, SEQNO_SHIFT, TOMBSTONES, codecs, filter, footer, properties};
use esker_format_leveldb::block_based::{BlockBuilder, Builder, Handle, Packing};
use esker_format_leveldb::{Tail, bloom_hash};
use esker_table::codec::{Compression, varint};
use esker_table::layout::tombstones::Tombstones;
use esker_table::{
    Kind, Properties, RangeTombstone, Result, TableSummary, TableWriter, Trailer, WriteOptions,
};
use std::collections::BTreeMap;
use std::io::Write;

pub(crate) struct Writer<'a> {
    table: Builder<'a>,
    options: WriteOptions,
    hashes: Vec<u32>,
    tombstones: Tombstones,
    purpose: Purpose,
    operands: u64,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(
        out: Box<dyn Write + Send + 'a>,
        options: &WriteOptions,
        purpose: Purpose,
    ) -> Writer<'a> {
        let mut table =
            Builder::new(out, options, Packing { compress: codecs::compress, seqno_shift: SEQNO_SHIFT });
        table.takes_operands = purpose != Purpose::Store;
        Writer {
            table,
            options: options.clone(),
            hashes: Vec::new(),
            tombstones: Tombstones::default(),
            purpose,
            operands: 0,
        }
    }

    /// The block of RocksDB's own properties. Its compactions check the counts.
    fn facts(&self, own: &Properties, index: Handle) -> Vec<u8> {
        let compression = match self.options.compression {
            Compression::None => "NoCompression",
            Compression::Lz4 => "LZ4",
            _ => "ZSTD",
        };
        let numbers = [
            ("data.size", own.data_bytes),
            ("deleted.keys", own.deletes + own.range_tombstones),
            ("format.version", footer::WRITTEN.into()),
            ("index.size", index.len.into()),
            ("merge.operands", self.operands),
            ("num.data.blocks", own.data_blocks),
            ("num.entries", own.entries + own.range_tombstones),
            ("num.range-deletions", own.range_tombstones),
            ("raw.key.size", own.key_bytes + 8 * own.entries),
            ("raw.value.size", own.value_bytes),
        ];
        let texts = [
            ("block.based.table.index.type", "\0\0\0\0"),
            ("comparator", properties::BYTEWISE),
            ("compression", compression),
        ];
        let mut all =
            BTreeMap::from(texts.map(|(name, text)| (format!("rocksdb.{name}"), text.as_bytes().to_vec())));
        for (name, number) in numbers {
            varint::put(all.entry(format!("rocksdb.{name}")).or_default(), number);
        }
        if self.purpose == Purpose::Ingest {
            all.insert("rocksdb.external_sst_file.version".to_owned(), 2u32.to_le_bytes().into());
            all.insert("rocksdb.external_sst_file.global_seqno".to_owned(), 0u64.to_le_bytes().into());
        }
        BlockBuilder::of(all)
    }
}

impl TableWriter for Writer<'_> {
    fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        self.table.add(user_key, trailer, value)?;
        self.operands += u64::from(trailer.kind() == Some(Kind::Merge));
        let hash = (self.options.filter_bits > 0).then(|| bloom_hash(user_key, Tail::Signed));
        self.hashes.extend(hash.filter(|hash| self.hashes.last() != Some(hash)));
        Ok(())
    }

    fn add_range_tombstone(&mut self, tombstone: &RangeTombstone) -> Result<()> {
        self.tombstones.add(tombstone)
    }

    fn estimated_size(&self) -> u64 {
        self.table.estimated_size()
            + (self.hashes.len() * self.options.filter_bits as usize / 8 + self.tombstones.estimate()) as u64
    }

    fn entries(&self) -> u64 {
        self.table.entries()
    }

    fn finish(mut self: Box<Self>, collected: Vec<(String, Vec<u8>)>) -> Result<TableSummary> {
        let (properties, index) = self.table.end_data(self.tombstones.as_slice(), collected)?;
        if !self.hashes.is_empty() {
            self.table.add_meta(filter::WHOLE, &filter::build(&self.hashes, self.options.filter_bits))?;
        }
        if properties.range_tombstones > 0 {
            let trailer = |seqno| self.table.stored(Trailer::new(seqno, Kind::RangeDelete)).0.to_le_bytes();
            let pairs = self
                .tombstones
                .as_slice()
                .iter()
                .map(|range| ([&range.start[..], &trailer(range.seqno)].concat(), &range.end));
            self.table.add_meta(TOMBSTONES, &BlockBuilder::of(pairs))?;
        }
        self.table.add_meta(properties::BLOCK, &self.facts(&properties, index))?;
        Ok(TableSummary { file_size: self.table.finish(index, footer::encode)?, properties })
    }
}
