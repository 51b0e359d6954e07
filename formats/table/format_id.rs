//! [`FormatId`]: the number of a table format.

use std::fmt;

/// The number that identifies a table format. The MANIFEST stores it for every table. The common
/// [`crate::footer`] stores it too, in tables that use that footer.
///
/// Numbers below 1000 are reserved for Esker. Third-party formats choose a random larger number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FormatId(pub u32);

impl FormatId {
    /// `block`, which compresses whole blocks.
    pub const BLOCK: FormatId = FormatId(1);
    /// `plain`, uncompressed, with a hash index.
    pub const PLAIN: FormatId = FormatId(2);
    /// `leveldb`, LevelDB's tables.
    pub const LEVELDB: FormatId = FormatId(3);
    /// `rocksdb`, RocksDB's block-based tables.
    pub const ROCKSDB: FormatId = FormatId(4);
    /// `dict`, the default format, which compresses each value by itself.
    pub const DICT: FormatId = FormatId(5);
    /// `segment`, a segment of the engine's log that has become a table of long values.
    pub const SEGMENT: FormatId = FormatId(6);
    /// No format of its own: the footer of an encrypted table has this number. The table inside it may have
    /// any format.
    pub const ENCRYPTED: FormatId = FormatId(7);
}

impl fmt::Display for FormatId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
