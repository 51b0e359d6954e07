#![doc = include_str!("README.md")]
#![forbid(unsafe_code)]

mod blob;
mod codecs;
mod dialect;
mod filter;
mod footer;
mod properties;
mod writer;

pub use blob::{BlobFiles, blob_file_len};
/// The earlier name of [`TableProperties`].
pub use properties::TableProperties as Facts;
pub use properties::{BYTEWISE, TableProperties, check_comparator};

use dialect::RocksDb;
use esker_format_leveldb::block_based::{BlockFile, Parts, Table};
use esker_table::{
    BlockSource, Capabilities, FormatId, Result, SeqNo, TableError, TableFormat, TableReader, TableWriter,
    WriteOptions,
};
use footer::Footer;
use std::io::Write;
use std::sync::Arc;

/// What the reader adds to the sequence numbers in a file.
pub const SEQNO_SHIFT: SeqNo = 1;

const TOMBSTONES: &str = "rocksdb.range_del";

/// The format of RocksDB's block-based tables.
///
/// ```
/// use esker_format_rocksdb::RocksDbFormat;
/// use esker_table::{BlockSource, Kind, LookupKey, ReadOptions, TableFormat, Trailer, WriteOptions};
/// let mut file = Vec::new();
/// let mut writer = RocksDbFormat::new().writer(Box::new(&mut file), &WriteOptions::default())?;
/// writer.add(b"key", Trailer::new(1, Kind::Put), b"value")?;
/// writer.finish(Vec::new())?;
/// let table = RocksDbFormat::new().open(BlockSource::from_memory(file))?;
/// assert_eq!(table.get(&LookupKey::new(b"key", 1), &ReadOptions::default())?.unwrap().value, b"value");
/// # Ok::<(), esker_table::TableError>(())
/// ```
#[derive(Clone, Default)]
pub struct RocksDbFormat {
    blobs: Option<BlobFiles>,
    purpose: Purpose,
}

/// What the written tables are for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// A store of Esker. They take no operands, because the format cannot hold all that the engine makes of
    /// them.
    #[default]
    Store,
    /// A store of RocksDB. They take plain operands too.
    Export,
    /// The same, for RocksDB to ingest. Each key must have one entry, with the sequence number
    /// [`SEQNO_SHIFT`].
    Ingest,
}

impl RocksDbFormat {
    /// The format. It refuses to read a value that is in a blob file.
    pub const fn new() -> RocksDbFormat {
        RocksDbFormat { blobs: None, purpose: Purpose::Store }
    }

    /// The format that writes tables for this purpose.
    pub const fn writing_for(purpose: Purpose) -> RocksDbFormat {
        RocksDbFormat { blobs: None, purpose }
    }

    /// The format for the tables of one store, which has these blob files.
    pub fn with_blobs(blobs: BlobFiles) -> RocksDbFormat {
        RocksDbFormat { blobs: Some(blobs), purpose: Purpose::Store }
    }

    /// Opens a table, and also returns what it says about itself.
    ///
    /// # Errors
    /// Those of [`TableFormat::open`].
    pub fn open_with_facts(&self, source: BlockSource) -> Result<(Arc<dyn TableReader>, TableProperties)> {
        let footer = Footer::read(&source)?;
        let file = BlockFile::new(source.clone(), Box::new(RocksDb::new(footer, &[], None)));
        let mut parts = Parts::read(&file, footer.metaindex, footer.index.unwrap_or_default())?;
        let lacks_index =
            || TableError::corruption(footer.metaindex.offset, "the metaindex does not name the index");
        parts.index = footer.index.or(parts.find("rocksdb.index")).ok_or_else(lacks_index)?;
        parts.tombstones = parts.find(TOMBSTONES);
        let facts = TableProperties::read(&file, &parts)?;
        facts.check()?;
        (parts.shape, parts.is_partitioned) = facts.index()?;
        parts.remark = format!(
            "format_version {}; sequence numbers are one higher than in the file\n{facts}",
            footer.version
        );
        let dictionary =
            parts.find("rocksdb.compression_dict").map(|at| file.meta(at)).transpose()?.unwrap_or_default();
        let file = BlockFile::new(source, Box::new(RocksDb::new(footer, &dictionary, self.blobs.clone())));
        let (filter, known) = (filter::of(&parts, &facts), facts.properties(parts.tombstones.is_some()));
        Ok((Arc::new(Table::open(file, parts, filter, known)?), facts))
    }
}

impl std::fmt::Debug for RocksDbFormat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RocksDbFormat")
    }
}

impl TableFormat for RocksDbFormat {
    fn id(&self) -> FormatId {
        FormatId::ROCKSDB
    }

    fn name(&self) -> &'static str {
        "rocksdb"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::ALL.with_block_copy(false).with_all_kinds(false)
    }

    fn recognizes(&self, tail: &[u8]) -> bool {
        footer::is_known(tail)
    }

    fn writer<'a>(
        &self,
        out: Box<dyn Write + Send + 'a>,
        options: &WriteOptions,
    ) -> Result<Box<dyn TableWriter + 'a>> {
        Ok(Box::new(writer::Writer::new(out, options, self.purpose)))
    }

    fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>> {
        self.open_with_facts(source).map(|(table, _)| table)
    }
}
