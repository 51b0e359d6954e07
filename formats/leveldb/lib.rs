#![doc = include_str!("README.md")]
#![forbid(unsafe_code)]

pub mod block_based;
mod filter;
mod writer;

/// The earlier name of [`block_based`].
pub use block_based as family;
pub use filter::{BlockFilters, Tail, bloom_hash};

use block_based::{BlockFile, Dialect, Filter, Handle, Parts, Table, codecs, masked_crc};
use esker_table::codec::compression::DecompressError;
use esker_table::codec::varint::Reader;
use esker_table::{
    BlockSource, Capabilities, FormatId, Result, Slice, TableError, TableFormat, TableReader, TableWriter,
    WriteOptions,
};
use std::io::Write;
use std::sync::Arc;

/// The last eight bytes of a table, little-endian.
pub const MAGIC: u64 = 0xdb47_7524_8b80_fb57;

/// The length of the footer: the handles of the metaindex and the index, zeros, and [`MAGIC`].
pub const FOOTER_LEN: usize = 48;

/// The name of the filter in the metaindex. Its predecessor without the `2` hashed differently on different
/// processors.
const FILTER: &str = "filter.leveldb.BuiltinBloomFilter2";

const SNAPPY: u8 = 1;
/// Zstandard in LevelDB, and zlib in Minecraft's fork.
const ZSTD_OR_ZLIB: u8 = 2;
/// Zlib without its header and checksum, in Minecraft's fork.
const DEFLATE: u8 = 4;

/// The format of LevelDB's tables.
///
/// ```
/// use esker_format_leveldb::LevelDbFormat;
/// use esker_table::{BlockSource, Kind, LookupKey, ReadOptions, TableFormat, Trailer, WriteOptions};
/// let mut file = Vec::new();
/// let mut writer = LevelDbFormat::new().writer(Box::new(&mut file), &WriteOptions::default())?;
/// writer.add(b"key", Trailer::new(1, Kind::Put), b"value")?;
/// writer.finish(Vec::new())?;
/// let table = LevelDbFormat::new().open(BlockSource::from_memory(file))?;
/// assert_eq!(table.get(&LookupKey::new(b"key", 1), &ReadOptions::default())?.unwrap().value, b"value");
/// # Ok::<(), esker_table::TableError>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct LevelDbFormat;

impl LevelDbFormat {
    /// The format.
    pub const fn new() -> LevelDbFormat {
        LevelDbFormat
    }
}

impl TableFormat for LevelDbFormat {
    fn id(&self) -> FormatId {
        FormatId::LEVELDB
    }

    fn name(&self) -> &'static str {
        "leveldb"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::NONE.with_write(true).with_deletes(true).with_versions(true).with_properties(true)
    }

    fn recognizes(&self, tail: &[u8]) -> bool {
        tail.ends_with(&MAGIC.to_le_bytes())
    }

    fn writer<'a>(
        &self,
        out: Box<dyn Write + Send + 'a>,
        options: &WriteOptions,
    ) -> Result<Box<dyn TableWriter + 'a>> {
        Ok(Box::new(writer::Writer::new(out, options)))
    }

    fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>> {
        let (footer, at) = block_based::footer(&source, FOOTER_LEN)?;
        let mut fields = Reader::new(&footer);
        let handles = Handle::decode(&mut fields).zip(Handle::decode(&mut fields));
        let Some((metaindex, index)) = handles.filter(|_| self.recognizes(&footer)) else {
            return Err(TableError::corruption(at, "the file does not end like a table of LevelDB"));
        };
        let file = BlockFile::new(source, Box::new(LevelDb));
        let parts = Parts::read(&file, metaindex, index)?;
        if parts.find("rocksdb.properties").is_some() {
            return Err(TableError::unsupported(
                "this is an old table of RocksDB; read it with the format `rocksdb`",
            ));
        }
        let filter =
            parts.find(FILTER).map(|at| Box::new(BlockFilters::new(at, Tail::Unsigned)) as Box<dyn Filter>);
        Ok(Arc::new(Table::open(file, parts, filter, None)?))
    }
}

struct LevelDb;

impl Dialect for LevelDb {
    fn checksum(&self, framed: &[u8], _offset: u64) -> u32 {
        masked_crc(framed)
    }

    fn decompress(&self, codec: u8, payload: &[u8], _is_data: bool) -> Result<Slice, DecompressError> {
        match codec {
            SNAPPY => codecs::snappy(payload),
            ZSTD_OR_ZLIB if payload.starts_with(&codecs::ZSTD_MAGIC) => codecs::zstd(payload),
            ZSTD_OR_ZLIB => codecs::stream("zlib", flate2::bufread::ZlibDecoder::new(payload), None),
            DEFLATE => codecs::deflate(payload, &[], None),
            _ => Err(DecompressError::Unavailable(format!(
                "a block has compression {codec}, which LevelDB does not have"
            ))),
        }
    }
}
