#![doc = include_str!("FORMAT.md")]
#![forbid(unsafe_code)]

mod block;
mod block_builder;
mod cursor;
mod filter;
mod handle;
mod index;
mod loader;
mod packing;
mod reader;
mod salvage;
mod sections;
#[cfg(feature = "testing")]
pub mod testing;
mod verify;
mod writer;

pub use reader::BlockTable;

use block::Block;
use esker_table::footer::Features;
use esker_table::layout::tail::Expected;
use esker_table::{
    BlockSource, Capabilities, EachEntry, FormatId, Result, TableError, TableFormat, TableReader,
    TableWriter, WriteOptions,
};
use esker_table::{Trailer, key};
use std::io::Write;
use std::sync::Arc;

/// The version of the format that this crate writes, and the newest that it reads.
pub const VERSION: u32 = 1;

/// The incompatible feature bit for a table with a zstd-compressed block. It makes a build without zstd reject the
/// table on opening, instead of failing later during a scan.
pub const FEATURE_ZSTD: u32 = 1;

/// Returns the format, version and features that this build can open.
fn expected() -> Expected {
    let zstd = esker_table::codec::Compression::Zstd(1).is_available();
    let incompatible = if zstd { FEATURE_ZSTD } else { 0 };
    let features = Features { incompatible, ..Features::default() };
    Expected { format: FormatId::BLOCK, name: "block", version: VERSION, features }
}

/// The format `block`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlockFormat(());

impl BlockFormat {
    /// Returns the format.
    pub const fn new() -> BlockFormat {
        BlockFormat(())
    }

    /// Does nothing; kept for compatibility. A hash index does not speed up lookups, so writers never add one, and
    /// readers skip it in older tables.
    #[must_use]
    pub const fn with_hash_index(self, _yes: bool) -> BlockFormat {
        self
    }

    /// Opens a table and returns the concrete reader type, for callers that know the format at compile time.
    ///
    /// # Errors
    /// As [`TableFormat::open`].
    pub fn open_table(&self, source: BlockSource) -> Result<Arc<BlockTable>> {
        Ok(Arc::new(BlockTable::open(source)?))
    }
}

/// Decodes and checks the body of a data block, and calls `entry` for every entry. The body is the
/// decompressed payload, without the frame. Arbitrary bytes are allowed, as in fuzzing.
///
/// # Errors
/// `Corruption` if the body is malformed.
pub fn decode_block(body: &[u8], mut entry: impl FnMut(&[u8], Trailer, &[u8])) -> Result<()> {
    let block = Block::parse(body, 0)?;
    block.check()?;
    let mut last: Option<(Vec<u8>, Trailer)> = None;
    for i in 0..block.len() {
        let (key, trailer) = (block.key_vec(i)?, block.trailer(i));
        if last.is_some_and(|(last, before)| key::compare(&last, before, &key, trailer).is_ge()) {
            return Err(TableError::corruption(
                0,
                format!("entry {i} of a block is not above the one before"),
            ));
        }
        if block.lower_bound(&key, trailer) != Some(i) {
            return Err(TableError::corruption(0, format!("entry {i} of a block is not found where it is")));
        }
        entry(&key, trailer, block.ok(block.value(i))?);
        last = Some((key, trailer));
    }
    Ok(())
}

impl TableFormat for BlockFormat {
    fn id(&self) -> FormatId {
        FormatId::BLOCK
    }

    fn name(&self) -> &'static str {
        "block"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::ALL
    }

    fn writer<'a>(
        &self,
        out: Box<dyn Write + Send + 'a>,
        options: &WriteOptions,
    ) -> Result<Box<dyn TableWriter + 'a>> {
        if !options.compression.is_available() {
            return Err(TableError::unsupported("zstd was left out of this build (feature `zstd`)"));
        }
        Ok(Box::new(writer::BlockWriter::new(out, options)))
    }

    fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>> {
        Ok(self.open_table(source)?)
    }

    fn salvage(&self, source: BlockSource, each: &mut EachEntry<'_>) -> Result<bool> {
        salvage::salvage(&source, each)?;
        Ok(true)
    }
}

/// Runs the example in the README as a test.
#[cfg(doctest)]
#[doc = include_str!("README.md")]
pub struct Readme;
