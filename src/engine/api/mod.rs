//! The public handles [`Db`], [`Keyspace`] and [`Snapshot`], and the [`Builder`] that opens a store.
//!
//! The modules above this one add their own methods to the handles: `transaction`, `changes` and `tools`.

mod builder;
mod damaged;
mod db;
mod definitions;
mod handle;
mod in_memory;
mod ingest;
mod keyspace;
mod snapshot;
mod stats;
mod view;
mod writes;

pub use builder::Builder;
pub use damaged::UnreadableTable;
pub use db::Db;
pub use ingest::IngestWriter;
pub use keyspace::Keyspace;
pub use snapshot::Snapshot;
pub use stats::{KeyspaceStats, LevelStats, Stats};
pub use view::{TableInfo, Unflushed, UnflushedEntry, View};
