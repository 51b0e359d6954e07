//! The version and the features of the table that all codecs share.

use esker_table::FormatId;
use esker_table::codec::Compression;
use esker_table::footer::Features;
use esker_table::layout::tail::Expected;

/// The version that this crate writes, and the newest that it reads.
pub const VERSION: u32 = 2;

/// The incompatible feature bit for a table with a zstd-compressed block. It makes a build without zstd
/// reject the table on opening, instead of failing later during a scan.
pub const FEATURE_ZSTD: u32 = 1;

/// The tables of a format that this build can open.
pub(crate) fn expected(format: FormatId, name: &'static str) -> Expected {
    let incompatible = if Compression::Zstd(1).is_available() { FEATURE_ZSTD } else { 0 };
    Expected { format, name, version: VERSION, features: Features { incompatible, ..Features::default() } }
}
