//! [`NewValues`]: writes long values to [value tables](super).

use crate::entry::{Entry, ValuePlace};
use crate::error::Result;
use crate::manifest::{AddedFile, FileMeta, MAX_LEVELS};
use crate::options::{Compression, KeyspaceOptions};
use crate::tables::{NewFiles, NewTable};
use esker_format_block::BlockFormat;
use esker_table::{SeqNo, Trailer, WriteOptions};
use std::sync::Arc;

/// A value of at least this many bytes is kept apart. Shorter ones would save little in compactions, and
/// would turn a scan into many small reads from the device.
pub(crate) const LONG: usize = 8 << 10;

/// A value table ends at this size. Space is freed one value table at a time.
pub(crate) const VALUE_TABLE_BYTES: u64 = 64 << 20;

/// The compression of value tables. A value stays in its table while its pointer goes down to the last level.
pub(crate) fn value_compression(options: &KeyspaceOptions) -> Compression {
    *options.compression.at(MAX_LEVELS - 1)
}

/// The value table that a job is writing.
pub(crate) struct NewValues<'a> {
    /// The properties that each table gets.
    collected: Vec<(String, Vec<u8>)>,
    options: WriteOptions,
    max_bytes: u64,
    table: Option<NewTable<'a>>,
    /// The bytes of its values.
    bytes: u64,
}

impl<'a> NewValues<'a> {
    pub(crate) fn new(
        collected: Vec<(String, Vec<u8>)>,
        compression: Compression,
        max_bytes: u64,
    ) -> NewValues<'a> {
        // No lookup comes in vain, so there is no filter.
        let options = WriteOptions::default().with_compression(compression).with_filter_bits(0);
        NewValues { collected, options, max_bytes: max_bytes.min(VALUE_TABLE_BYTES), table: None, bytes: 0 }
    }

    /// Stores the value of a put. Puts must come in the order of a table.
    pub(crate) fn add(
        &mut self,
        files: &mut NewFiles<'a>,
        key: &[u8],
        seqno: SeqNo,
        value: &[u8],
    ) -> Result<ValuePlace> {
        if self.bytes >= self.max_bytes {
            self.close(files)?;
        }
        let table = match &mut self.table {
            Some(table) => table,
            none => none.insert(files.create(&BlockFormat::new(), &self.options)?),
        };
        let (before, (kind, stored)) = (table.writer.estimated_size(), Entry::lasting(value).encode());
        table.add(key, Trailer::new(seqno, kind), &stored)?;
        // The value is longer than a block, so it was written at once, compressed.
        let bytes =
            u32::try_from(table.writer.estimated_size().saturating_sub(before)).unwrap_or(u32::MAX).max(1);
        self.bytes += u64::from(bytes);
        Ok(ValuePlace { table: table.number, bytes })
    }

    /// Finishes the value table, if there is one.
    pub(crate) fn close(&mut self, files: &mut NewFiles<'a>) -> Result<()> {
        let Some(table) = self.table.take() else { return Ok(()) };
        let bytes = std::mem::take(&mut self.bytes);
        let mut collected = self.collected.clone();
        collected.push(FileMeta::value_bytes_property(bytes));
        let meta = files.finish(table, collected, |_| {})?;
        files.done.push(AddedFile::value_table(Arc::new(meta)));
        Ok(())
    }
}
