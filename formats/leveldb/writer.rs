//! [`Writer`]: writes a table that LevelDB reads.

use crate::block_based::{Builder, Packing, codecs};
use crate::filter::FiltersBuilder;
use crate::{FILTER, FOOTER_LEN, MAGIC, SNAPPY, ZSTD_OR_ZLIB};
use esker_table::codec::Compression;
use esker_table::{RangeTombstone, Result, TableError, TableSummary, TableWriter, Trailer, WriteOptions};
use std::io::Write;

pub(crate) struct Writer<'a> {
    table: Builder<'a>,
    filters: Option<FiltersBuilder>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(out: Box<dyn Write + Send + 'a>, options: &WriteOptions) -> Writer<'a> {
        let filters = (options.filter_bits > 0).then(|| FiltersBuilder::new(options.filter_bits));
        Writer { table: Builder::new(out, options, Packing { compress, seqno_shift: 0 }), filters }
    }
}

/// LevelDB has no LZ4, so its fast codec takes that place.
fn compress(compression: Compression, plain: &[u8], out: &mut Vec<u8>) -> Option<u8> {
    match compression {
        Compression::None => None,
        Compression::Zstd(_) => codecs::pack(compression, plain, out).then_some(ZSTD_OR_ZLIB),
        _ => codecs::pack_snappy(plain, out).then_some(SNAPPY),
    }
}

impl TableWriter for Writer<'_> {
    fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        let block = self.table.offset();
        self.table.add(user_key, trailer, value)?;
        self.filters.iter_mut().for_each(|filters| filters.add(block, user_key));
        Ok(())
    }

    fn add_range_tombstone(&mut self, _: &RangeTombstone) -> Result<()> {
        Err(TableError::unsupported("a table of LevelDB cannot hold range deletes"))
    }

    fn estimated_size(&self) -> u64 {
        self.table.estimated_size() + self.filters.as_ref().map_or(0, FiltersBuilder::len)
    }

    fn entries(&self) -> u64 {
        self.table.entries()
    }

    fn finish(mut self: Box<Self>, collected: Vec<(String, Vec<u8>)>) -> Result<TableSummary> {
        let (properties, index) = self.table.end_data(&[], collected)?;
        if let Some(filters) = self.filters {
            self.table.add_meta(FILTER, &filters.finish())?;
        }
        let file_size = self.table.finish(index, |mut handles| {
            handles.resize(FOOTER_LEN - size_of::<u64>(), 0);
            [handles, MAGIC.to_le_bytes().to_vec()].concat()
        })?;
        Ok(TableSummary { file_size, properties })
    }
}
