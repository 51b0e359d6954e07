#![doc = include_str!("FORMAT.md")]
#![forbid(unsafe_code)]

mod block;
mod block_builder;
mod block_starts;
mod body;
mod codec;
mod columns;
mod cursor;
mod dict;
mod filter;
mod format;
mod handle;
mod index;
mod index_walk;
mod loader;
mod packing;
mod parts;
mod pinned;
mod reader;
mod salvage;
mod sections;
mod table_file;
mod table_reader;
#[cfg(feature = "testing")]
pub mod testing;
mod verify;
mod version;
mod writer;

pub use body::Body;
pub use codec::{BlockCodec, Lookup, NewEntry, Wanted};
pub use esker_table::layout::stored::Storage;
pub use format::{BlockFormat, CodecFormat, DictFormat};
pub use version::{FEATURE_ZSTD, VERSION};

/// Runs the example in the README as a test.
#[cfg(doctest)]
#[doc = include_str!("README.md")]
pub struct Readme;
