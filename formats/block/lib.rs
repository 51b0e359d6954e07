#![doc = include_str!("FORMAT.md")]
#![forbid(unsafe_code)]

mod block;
mod block_builder;
mod block_starts;
mod cursor;
mod data_block;
mod dict;
mod filter;
mod handle;
mod index;
mod index_walk;
mod layout_choice;
mod loader;
mod packing;
mod reader;
mod salvage;
mod sections;
mod table_reader;
#[cfg(feature = "testing")]
pub mod testing;
mod verify;
mod writer;

pub use dict::DictFormat;
pub use reader::BlockTable;

use data_block::DataBlock;
use esker_table::footer::Features;
use esker_table::layout::entries::Entries;
use esker_table::layout::tail::Expected;
use esker_table::{
    BlockSource, Capabilities, EachEntry, FormatId, Result, TableError, TableFormat, TableReader,
    TableWriter, WriteOptions,
};
use esker_table::{Slice, Trailer};
use std::io::Write;
use std::sync::Arc;

/// The version of the format that this crate writes, and the newest that it reads.
pub const VERSION: u32 = 1;

/// The incompatible feature bit for a table with a zstd-compressed block. It makes a build without zstd
/// reject the table on opening, instead of failing later during a scan.
pub const FEATURE_ZSTD: u32 = 1;

/// Returns the format, version and features that this build can open.
fn expected(format: &dyn TableFormat) -> Expected {
    let zstd = esker_table::codec::Compression::Zstd(1).is_available();
    let incompatible = if zstd { FEATURE_ZSTD } else { 0 };
    let features = Features { incompatible, ..Features::default() };
    Expected { format: format.id(), name: format.name(), version: VERSION, features }
}

/// The format `block`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlockFormat(());

impl BlockFormat {
    /// Returns the format.
    pub const fn new() -> BlockFormat {
        BlockFormat(())
    }

    /// Opens a table and returns the concrete reader type, for callers that know the format at compile time.
    ///
    /// # Errors
    /// As [`TableFormat::open`].
    pub fn open_table(&self, source: BlockSource) -> Result<Arc<BlockTable>> {
        Ok(Arc::new(BlockTable::open(source, self)?))
    }
}

/// Decodes and checks the body of a data block, and calls `entry` for every entry. The body is the
/// decompressed payload, without the frame. Arbitrary bytes are allowed, as in fuzzing.
///
/// # Errors
/// `Corruption` if the body is malformed.
pub fn decode_block(body: &[u8], mut entry: impl FnMut(&[u8], Trailer, &[u8])) -> Result<()> {
    let body = Slice::copy_from(body);
    let block = DataBlock::parse(&body, 0)?;
    let (mut entries, mut i) = (Entries::default(), 0);
    block.each(|key, trailer, value| {
        let bad = |what: &str| Err(TableError::corruption(0, format!("entry {i} of a block is {what}")));
        if !entries.are_before(key, trailer) {
            return bad("not above the one before");
        }
        if block.lower_bound(key, trailer).ok() != Some(i) {
            return bad("not found where it is");
        }
        entry(key, trailer, value);
        entries.add(key, trailer, value, true);
        i += 1;
        Ok(())
    })
}

/// The two formats differ only in their names, and in the data blocks that their writers choose.
macro_rules! table_format {
    ($format:ty, $id:expr, $name:literal) => {
        impl TableFormat for $format {
            fn id(&self) -> FormatId {
                $id
            }

            fn name(&self) -> &'static str {
                $name
            }

            fn capabilities(&self) -> Capabilities {
                Capabilities::ALL
            }

            fn writer<'a>(
                &self,
                out: Box<dyn Write + Send + 'a>,
                options: &WriteOptions,
            ) -> Result<Box<dyn TableWriter + 'a>> {
                Ok(Box::new(writer::BlockWriter::new(out, options, $id)?))
            }

            fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>> {
                Ok(Arc::new(BlockTable::open(source, self)?))
            }

            fn salvage(&self, source: BlockSource, each: &mut EachEntry<'_>) -> Result<bool> {
                salvage::salvage(&source, each).map(|()| true)
            }
        }
    };
}

table_format!(BlockFormat, FormatId::BLOCK, "block");
table_format!(DictFormat, FormatId::DICT, "dict");

/// Runs the example in the README as a test.
#[cfg(doctest)]
#[doc = include_str!("README.md")]
pub struct Readme;
