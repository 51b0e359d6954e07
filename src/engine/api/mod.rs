//! The public handles [`Db`], [`Keyspace`] and [`Snapshot`], and the [`Builder`] that opens a store.
//!
//! The modules above this one add their own methods to the handles: `transaction`, `changes`, `tools`, `scope` and `typed`.

mod builder;
mod compactions;
mod conditions;
mod damaged;
mod db;
mod definitions;
mod fetch;
mod handle;
mod in_memory;
mod ingest;
mod ingest_batch;
mod ingest_files;
mod keys;
mod keyspace;
pub(crate) mod large;
mod new_runs;
mod reader;
mod scrubbing;
mod snapshot;
mod spilled;
mod stats;
mod table_files;
mod view;
mod writes;

pub use builder::Builder;
pub use damaged::UnreadableTable;
pub use db::Db;
pub(crate) use definitions::check_name;
pub use fetch::Fetch;
pub use ingest::IngestWriter;
pub use keyspace::Keyspace;
pub use snapshot::Snapshot;
pub(crate) use spilled::Spilled;
pub use stats::{EncryptionStats, KeyspaceStats, LevelStats, Stats};
pub use view::{TableInfo, Unflushed, UnflushedEntry, View};
