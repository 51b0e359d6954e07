#![doc = include_str!("README.md")]
//!
//! ## Where to look
//!
//! | task | see |
//! |---|---|
//! | open a store and set its options | [`Db::open`], [`Builder`] |
//! | read a store that another process writes | [`Db::open_reader`], [`Db::catch_up`] |
//! | keep a store or a cache in memory | [`Db::in_memory`], [`Builder::in_memory_limited`] |
//! | use several keyspaces in a store | [`Db::keyspace_or_create`], [`Keyspace`] |
//! | use keys and values with types | [`Db::typed_keyspace`], [`Typed`] |
//! | read | [`Readable`], [`Range::after`], [`Cursor`], [`Snapshot`] |
//! | write, one by one or atomically | [`Writable`], [`WriteBatch`] |
//! | read and write without losing another thread's write | [`Db::transaction`], [`Transaction`], [`Atomic`], [`Keyspace::merge`] |
//! | name a keyspace in a snapshot, a transaction or a batch | [`scope`] |
//! | let an entry expire | [`Keyspace::put_expiring`], [`Atomic::set_expiry`], [`Atomic::increment`] |
//! | choose the durability of a write, and wait for it | [`Durability`], [`Keyspace::with`], [`Db::submit`], [`Db::barrier`] |
//! | load data in bulk | [`Keyspace::ingest`], [`Keyspace::ingest_files`], [`Db::ingest_files_in`], [`Db::pause_compaction`], [`WriteOptions::unlogged`] |
//! | choose how data is stored and when it expires | [`KeyspaceOptions`], [`Keyspace::set_options`], [`options`] |
//! | add table formats, or code to flushes and compactions | [`Builder::table_format`], [`hooks`] |
//! | share memory and threads among stores | [`memory::Pool`] |
//! | encrypt a store | [`Builder::encryption_key`], [`Db::change_key`], [`encryption`] |
//! | observe a store | [`Db::stats`], [`stats`] |
//! | follow the writes to a store | [`Db::changes`], [`Db::keep_changes`], [`Keyspace::watch`] |
//! | copy, back up, check and repair a store | [`Db::checkpoint`], [`Db::backup`], [`Db::verify`], [`Db::set_scrubbing`], [`tools`] |

#![deny(unsafe_code)]
// A build for loom leaves out the other tests, which would take most of its time. Their helpers remain.
#![cfg_attr(loom, allow(dead_code, unused_imports))]

mod api;
mod background;
mod batch;
pub mod changes;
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
pub mod scope;
mod scrub;
mod store;
mod sync;
mod tables;
#[cfg(feature = "testing")]
pub mod testing;
pub mod tools;
mod transaction;
pub mod typed;
mod value_tables;
mod wal;
mod watches;
mod workers;
mod write;

pub use api::{Builder, Db, IngestWriter, Keyspace, Snapshot};
pub use batch::WriteBatch;
pub use error::{Error, Result};
pub use esker_table::Slice;
pub use esker_table::key::{MAX_KEY_LEN, MAX_VALUE_LEN};
#[doc(hidden)]
pub use esker_table::random;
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

/// The environment of a store: its files, its clock and its threads. Implement [`Env`] to replace them.
pub mod env {
    pub use crate::fs::{Background, DirLock, Env, LocalEnv, LockMode, LockState, TableQuota, WritableFile};
}

/// Code that runs in flushes and compactions, and the views of a keyspace that such code needs.
///
/// The engine usually calls hooks on its background threads, which run at a low priority. So a hook should not hold a lock that other
/// threads wait for.
pub mod hooks {
    pub use crate::api::{TableInfo, Unflushed, UnflushedEntry, View};
    pub use crate::hook::*;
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
    pub use crate::api::{EncryptionStats, KeyspaceStats, LevelStats, Stats, UnreadableTable};
    pub use crate::event::{Event, EventListener};
    pub use crate::job::{Job, JobKind, JobStage, JobTable};
    pub use crate::scrub::ScrubStats;
    pub use crate::store::{BackupStats, RecoveryReport};
    pub use crate::wal::TornLog;
}

/// For `esker-rocksdb`: the table of key locks, and the test for a fork that must come before any lock. Programs use [`Transaction::lock`].
#[doc(hidden)]
pub mod locks {
    pub use crate::conflicts::{KeyLocks, LockFailure, LockOwner, LockRequest};
    pub use crate::fork::Origin;
}

// Released programs find these names here.
#[doc(hidden)]
pub use {
    changes::{Change, ChangeBatch, ChangeKind, Changes, Subscription},
    env::*,
    fs::SpareTime,
    hooks::*,
    memory::{Eviction, MemoryUsage},
    options::{ByLevel, CompactionStrategy, Compression, Recovery, TableIo},
    scope::{CommitFuture, TransactionRange},
    stats::*,
    tools::*,
};
