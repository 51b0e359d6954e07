//! [`SegmentFormat`]: the format of a value table that was a segment of the log. Only releases up to 0.1.4
//! write it.
//!
//! ```text
//!   ┌────────┬──────────────────────────────────────┬──────────────────────────┐
//!   │ header │ commits, with values as blocks ▒▒▒▒  │ last record: index footer│
//!   └────────┴──────────────────────────────────────┴──────────────────────────┘
//! ```
//!
//! The index is a table in the format `block`. Under the key and the sequence number of each value, it says
//! where the value's block is. `manifest/FORMAT.md` has the bytes.

mod cursor;
mod index;
mod reader;
mod salvage;
mod values;

use esker_table::{
    BlockSource, Capabilities, EachEntry, FormatId, Result, TableError, TableFormat, TableReader,
    TableWriter, WriteOptions,
};
use std::io::Write;
use std::sync::Arc;

/// The format `segment`. No keyspace can choose it.
#[derive(Debug)]
pub(crate) struct SegmentFormat;

impl TableFormat for SegmentFormat {
    fn id(&self) -> FormatId {
        FormatId::SEGMENT
    }

    fn name(&self) -> &'static str {
        "segment"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::NONE.with_versions(true).with_properties(true)
    }

    fn writer<'a>(
        &self,
        _: Box<dyn Write + Send + 'a>,
        _: &WriteOptions,
    ) -> Result<Box<dyn TableWriter + 'a>> {
        Err(TableError::unsupported("tables of the format `segment` can only be read"))
    }

    fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>> {
        Ok(Arc::new(reader::SegmentTable::open(source)?))
    }

    fn salvage(&self, source: BlockSource, each: &mut EachEntry<'_>) -> Result<bool> {
        salvage::salvage(&source, each).map(|()| true)
    }
}
