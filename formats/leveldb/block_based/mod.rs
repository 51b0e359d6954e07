//! What RocksDB's tables have inherited from LevelDB's. The formats `leveldb` and `rocksdb` are built from
//! these parts.
//!
//! ```text
//!   data block ... │ named blocks: filter, properties, ... │ metaindex │ index │ footer
//!
//!   each block:      payload │ u8 compression │ u32 checksum
//! ```
//!
//! The footer has the [handles](Handle) of the metaindex and the index. The metaindex has those of the named
//! blocks. The index has that of each data block, under a *separator*: a key at or after the block's last
//! one, and before the next block's first.
//!
//! A [`Dialect`] and a [`Filter`] supply what differs between the two formats.

mod block;
mod builder;
pub mod codecs;
mod cursor;
mod file;
mod index;
mod parts;
mod table;
mod table_reader;

pub use block::Block;
pub use builder::{BlockBuilder, Builder, Packing};
pub use file::{BlockFile, Dialect, Handle, Lazy, footer, masked_crc, u32_at};
pub use index::{Index, IndexShape};
pub use parts::Parts;
pub use table::{Filter, Table};
