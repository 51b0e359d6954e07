//! [`TableFormat`]: a table format, as the engine sees it.

use crate::codec::Compression;
pub use crate::format_id::FormatId;
use crate::{BlockSource, Result, TableReader, TableWriter, Trailer};
use std::fmt;
use std::io::Write;
use std::sync::Arc;

/// Describes what a format can store and do. Data that a format cannot store is either stored elsewhere by
/// the engine, or rejected. The tables of a keyspace need a format with `write`, `deletes` and `versions`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capabilities {
    /// The format can write tables, not only read them.
    pub write: bool,
    /// A table can hold entries of kind `Delete`.
    pub deletes: bool,
    /// A table can hold several entries of one user key, with different sequence numbers.
    pub versions: bool,
    /// A table can hold range tombstones. If not, the MANIFEST holds them. If the MANIFEST is lost, a repair
    /// cannot restore them.
    pub range_tombstones: bool,
    /// A table can hold [`crate::Properties`], including the output of collectors (engine hooks that see each
    /// entry of a new table). If false, the MANIFEST holds the properties, and readers may return empty ones.
    /// Either way, the writer's [`crate::TableSummary`] has the counts and the key bounds.
    pub properties: bool,
    /// [`TableWriter::add_raw_block`] and [`TableReader::raw_block_at`] work.
    pub block_copy: bool,
    /// A table can hold entries of the kinds `Merge`, `Combined` and `PutExpiry`, stored like puts. If false,
    /// the engine uses the `block` format for any table that may contain such entries.
    pub all_kinds: bool,
    /// A table can hold entries of the kind `ValuePointer`, stored like puts. The engine then keeps long
    /// values in value tables, which compactions need not copy.
    pub pointers: bool,
}

impl Capabilities {
    /// All capabilities that this version of the crate defines.
    pub const ALL: Capabilities = Capabilities {
        write: true,
        deletes: true,
        versions: true,
        range_tombstones: true,
        properties: true,
        block_copy: true,
        all_kinds: true,
        pointers: true,
    };
    /// No capabilities: the format is read-only, and its tables hold only one put per user key. Start from
    /// this value and add capabilities, so that your code still compiles when later versions define more.
    pub const NONE: Capabilities = Capabilities {
        write: false,
        deletes: false,
        versions: false,
        range_tombstones: false,
        properties: false,
        block_copy: false,
        all_kinds: false,
        pointers: false,
    };

    /// Sets whether the format can write tables.
    #[must_use]
    pub const fn with_write(mut self, yes: bool) -> Self {
        self.write = yes;
        self
    }

    /// Sets whether tables can hold entries of kind `Delete`.
    #[must_use]
    pub const fn with_deletes(mut self, yes: bool) -> Self {
        self.deletes = yes;
        self
    }

    /// Sets whether tables can hold several versions of a user key.
    #[must_use]
    pub const fn with_versions(mut self, yes: bool) -> Self {
        self.versions = yes;
        self
    }

    /// Sets whether tables can hold range tombstones.
    #[must_use]
    pub const fn with_range_tombstones(mut self, yes: bool) -> Self {
        self.range_tombstones = yes;
        self
    }

    /// Sets whether tables can hold properties and collected bytes.
    #[must_use]
    pub const fn with_properties(mut self, yes: bool) -> Self {
        self.properties = yes;
        self
    }

    /// Sets whether whole blocks can be copied from table to table.
    #[must_use]
    pub const fn with_block_copy(mut self, yes: bool) -> Self {
        self.block_copy = yes;
        self
    }

    /// Sets whether tables can hold operands and entries that expire. `false` also rules out pointers.
    #[must_use]
    pub const fn with_all_kinds(mut self, yes: bool) -> Self {
        self.all_kinds = yes;
        self.pointers &= yes;
        self
    }

    /// Sets whether tables can hold pointers to long values.
    #[must_use]
    pub const fn with_pointers(mut self, yes: bool) -> Self {
        self.pointers = yes;
        self
    }
}

/// Options for writing a table. A format ignores those that do not apply to it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct WriteOptions {
    /// Compression of data blocks.
    pub compression: Compression,
    /// A data block is closed when it reaches this size in bytes, before compression. Default 4096.
    pub block_size: usize,
    /// Filter bits per user key; 0 writes no filter. Default 10.
    pub filter_bits: u32,
    /// An index block is closed when it reaches this size in bytes. A table that needs several index blocks
    /// gets a second index level. A lookup verifies one such block. Default 512.
    pub index_block_size: usize,
    /// Whether the writer tries to keep each data block within one page of the OS page cache. Use this for a
    /// table that is mostly read from the device. Most blocks are then 0.75 to 1.5 times `block_size`.
    /// Padding makes the table a few per cent larger, 12.5 % at most. Default false.
    pub fit_pages: bool,
}

impl Default for WriteOptions {
    fn default() -> WriteOptions {
        WriteOptions {
            compression: Compression::None,
            block_size: 4096,
            filter_bits: 10,
            index_block_size: 512,
            fit_pages: false,
        }
    }
}

impl WriteOptions {
    /// Sets the compression of data blocks.
    #[must_use]
    pub fn with_compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self
    }

    /// Sets the size in bytes at which a data block is closed.
    #[must_use]
    pub fn with_block_size(mut self, bytes: usize) -> Self {
        self.block_size = bytes;
        self
    }

    /// Sets the filter bits per user key.
    #[must_use]
    pub fn with_filter_bits(mut self, bits: u32) -> Self {
        self.filter_bits = bits;
        self
    }

    /// Sets the size in bytes at which an index block is closed.
    #[must_use]
    pub fn with_index_block_size(mut self, bytes: usize) -> Self {
        self.index_block_size = bytes;
        self
    }

    /// Sets whether the writer pads data blocks so that they avoid crossing page boundaries.
    #[must_use]
    pub fn with_fit_pages(mut self, yes: bool) -> Self {
        self.fit_pages = yes;
        self
    }
}

/// A callback that receives the user key, the trailer and the value of an entry.
pub type EachEntry<'a> = dyn FnMut(&[u8], Trailer, &[u8]) + 'a;

/// A table format: a plugin of the engine.
///
/// A format has no state. The engine uses one value for all tables of the format.
pub trait TableFormat: Send + Sync + fmt::Debug {
    /// The format's number. It never changes.
    fn id(&self) -> FormatId;

    /// The name by which users choose the format: lower case, without spaces.
    fn name(&self) -> &'static str;

    /// What the format can store and do.
    fn capabilities(&self) -> Capabilities;

    /// Whether a file that ends with `tail` looks like a table of this format. `tail` is the last 64 bytes,
    /// or the whole file if it is shorter. Tools call this for files that no MANIFEST names. The default
    /// checks the common [`crate::footer`].
    fn recognizes(&self, tail: &[u8]) -> bool {
        crate::footer::Footer::format_of(tail) == Some(self.id())
    }

    /// Starts a table. The writer writes `out` from front to back. The caller syncs and closes the file.
    ///
    /// # Errors
    /// `Unsupported` if the format is read-only or does not support the options.
    fn writer<'a>(
        &self,
        out: Box<dyn Write + Send + 'a>,
        options: &WriteOptions,
    ) -> Result<Box<dyn TableWriter + 'a>>;

    /// Opens a table.
    ///
    /// # Errors
    /// - `Corruption` with an offset if the file is damaged or is not a table.
    /// - `Unsupported` if the table has another format, or uses a feature that this version does not support.
    /// - `Io` if the device failed.
    fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>>;

    /// Reads what it can from a damaged file, even if [`open`](TableFormat::open) rejects the file. Repair
    /// uses this. Calls `each` for every entry in the parts that are known to be intact. Returns `false` if
    /// the format does not support salvage, which is the default.
    ///
    /// # Errors
    /// `Io` if the device failed.
    fn salvage(&self, source: BlockSource, each: &mut EachEntry<'_>) -> Result<bool> {
        let _ = (source, each);
        Ok(false)
    }
}
