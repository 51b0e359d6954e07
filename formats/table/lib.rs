//! The contract between the engine and its table formats, and parts that formats share.
//!
//! A *table* is an immutable sorted file of entries. A *table format* defines the bytes of that file. This
//! crate only knows bytes: it opens no file and knows no path. The engine gives a format a [`BlockSource`] to
//! read from and an [`std::io::Write`] to write to, and adds the path to every [`TableError`].
//!
//! | part | what it is |
//! |---|---|
//! | [`key`] | sequence numbers, kinds, internal keys and their order |
//! | [`Slice`] | reference-counted bytes, such as a part of a cached block |
//! | [`TableFormat`] | a format: its number, what it can store, how to write and open its tables |
//! | [`TableWriter`] | writes a table from entries in order |
//! | [`TableReader`] | an open table: lookups, cursors, estimates, verification |
//! | [`TableCursor`], [`Run`] | ordered iteration, in batches of entries |
//! | [`BlockSource`] | a table's file, mapped, read by position or in memory, with the block cache |
//! | [`range_tombstone`] | range tombstones, cut into fragments for searching |
//! | [`codec`], [`filter`] | varints, checksums, compression; Bloom filters |
//! | [`layout`] | parts that Esker's own formats share |
//!
//! A new format needs about twenty lines of test code to run the conformance suite (crate
//! `esker-table-conformance`). The package `examples/whole-table-format` in Esker's repository is a complete
//! format, written as an example. It is less work to code only a block, by the crate `esker-format-block`.

pub mod codec;
mod counted;
pub mod cursor;
pub mod error;
pub mod filter;
pub mod footer;
pub mod format;
mod format_id;
pub mod key;
pub mod layout;
pub mod properties;
#[doc(hidden)]
pub mod random;
pub mod range_tombstone;
pub mod reader;
pub mod slice;
pub mod source;
#[doc(hidden)]
pub mod stripes;
pub mod writer;

pub use cursor::{Run, TableCursor};
pub use error::{Result, TableError};
pub use format::{Capabilities, EachEntry, TableFormat, WriteOptions};
pub use format_id::FormatId;
pub use key::{Kind, LookupKey, SeqNo, Trailer};
pub use properties::Properties;
pub use range_tombstone::{Fragments, RangeTombstone};
pub use reader::{Announced, CursorMaker, Found, ReadOptions, TableReader, Verify};
pub use slice::Slice;
pub use source::{Advice, BlockCache, BlockSource, ByteSource, CachedBlock, Mapped, Reservation};
pub use writer::{RawBlock, TableSummary, TableWriter};
