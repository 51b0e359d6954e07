#![doc = include_str!("README.md")]
#![deny(unsafe_code)]
// A build for loom leaves out the other tests, which would take most of its time. Their helpers remain.
#![cfg_attr(loom, allow(dead_code, unused_imports))]

mod advice;
mod background;
mod batch;
mod compaction;
mod conflicts;
mod context;
pub mod encryption;
mod entry;
mod error;
mod event;
mod expiry;
mod fork;
mod fs;
mod hook;
mod image;
mod in_memory;
mod job;
mod key_file;
mod keyspaces;
mod lock_order;
mod manifest;
mod memtable;
mod metrics;
pub mod operator;
pub mod options;
mod pin;
mod read;
mod record;
mod retention;
mod salvage;
mod scrub;
mod sorted;
mod space;
mod store;
mod sync;
mod tables;
#[cfg(feature = "testing")]
pub mod testing;
mod value_tables;
mod wal;
mod watches;
mod workers;
mod write;

// These add methods to `Db` and `Keyspace`. Rustdoc shows them in the order of the modules, which is that of
// a user's tasks. Blank lines keep rustfmt from sorting them.
mod api;
pub mod typed;

mod transaction;

pub mod scope;

pub mod changes;
mod maintenance;
pub mod tools;

#[doc(hidden)]
pub mod layers;

pub use advice::Advice;
pub use api::{Builder, Db, IngestWriter, Keyspace, Snapshot};
pub use batch::WriteBatch;
pub use error::{Error, Result};
pub use esker_table::Slice;
pub use esker_table::key::{MAX_KEY_LEN, MAX_VALUE_LEN};
pub use expiry::Expiry;
#[doc(inline)]
pub use options::{Durability, KeyspaceOptions};
pub use read::{Cursor, KeyRange, Keys, Range, ReadOptions};
pub use scope::atomic::Atomic;
pub use scope::readable::Readable;
pub use scope::writable::Writable;
pub use store::{DEFAULT_KEYSPACE_NAME, MIN_MEMORY_BUDGET};
pub use transaction::{Isolation, Transaction, TransactionOptions};
pub use typed::keyspace::Typed;
pub use write::{Commit, WriteOptions};

/// The environment of a store: its files, its clock and its threads. Implement [`Env`](env::Env) to replace
/// them.
pub mod env {
    pub use crate::fs::{Background, DirLock, Env, LocalEnv, LockMode, LockState, WritableFile};
}

/// Code that runs in compactions.
///
/// The engine usually calls hooks on its background threads, which run at a low priority. So a hook should
/// not hold a lock that other threads wait for.
pub mod hooks {
    pub use crate::hook::{CompactionFilter, CompactionInfo, FilterDecision};
}

/// Limits: of a store in memory, and of the memory, threads and compactions of many stores together.
pub mod memory {
    pub use crate::background::Pool;
    pub use crate::compaction::RateLimit;
    pub use crate::in_memory::{Eviction, MemoryUsage};
    pub use crate::tables::Cache;
}

/// What a store tells about itself: statistics, events and reports.
pub mod stats {
    pub use crate::api::{EncryptionStats, KeyspaceStats, LevelStats, Stats};
    pub use crate::event::{Event, EventListener};
    pub use crate::job::{Job, JobKind, JobStage, JobTable};
    pub use crate::maintenance::UnreadableTable;
    pub use crate::read::Estimate;
    pub use crate::scrub::ScrubStats;
    pub use crate::store::{BackupStats, RecoveryReport};
    pub use crate::wal::TornLog;
}
