//! The public handles [`Db`], [`Keyspace`] and [`Snapshot`], and the [`Builder`] that opens a store.
//!
//! The modules above this one add their own methods to the handles: `transaction`, `changes`, `tools`,
//! `scope`, `typed`, `maintenance` and `layers`.

// Rustdoc shows `impl` blocks in the order of their modules. Blank lines keep rustfmt from sorting them.
mod builder;
mod in_memory;
mod reader;
mod writes;

mod keyspace;

mod fetch;

mod definitions;

mod db;
mod ingest;
mod ingest_batch;
mod ingest_files;

// These add no public method to `Db` or `Keyspace`.
mod batch_bytes;
mod handle;
mod hidden_writes;
pub(crate) mod large;
mod new_runs;
mod snapshot;
mod spilled;
mod stats;
mod table_files;
#[cfg(all(test, not(loom)))]
#[cfg(feature = "tracing")]
mod tracing_tests;

pub use batch_bytes::BatchOp;
pub use builder::Builder;
pub use db::Db;
pub(crate) use definitions::check_name;
pub use fetch::Fetch;
pub use ingest::IngestWriter;
pub use keyspace::Keyspace;
pub use snapshot::Snapshot;
pub(crate) use spilled::Spilled;
pub use stats::{EncryptionStats, KeyspaceStats, LevelStats, Stats};
pub(crate) use table_files::TableFiles;
