#![doc = include_str!("README.md")]
//!
//! ## Where to look
//!
//! | task | see |
//! |---|---|
//! | open a store and set its options | [`Db::open`], [`Builder`] |
//! | keep a store or a cache in memory | [`Db::in_memory`], [`Builder::in_memory_limited`] |
//! | use several keyspaces in a store | [`Db::keyspace_or_create`], [`Keyspace`] |
//! | write, one by one or atomically | [`Keyspace::put`], [`Keyspace::delete`], [`Keyspace::delete_range`], [`WriteBatch`] |
//! | read and write without losing another thread's write | [`Db::transaction`], [`Transaction`], [`Keyspace::update`], [`Keyspace::merge`] |
//! | let an entry expire | [`Keyspace::put_expiring`] |
//! | choose the durability of a write, and wait for it | [`Durability`], [`Db::submit`], [`Db::barrier`], [`Commit`] |
//! | read | [`Keyspace::get`], [`Keyspace::range`], [`Range::after`], [`Cursor`], [`Snapshot`] |
//! | load sorted data in bulk | [`Keyspace::ingest`] |
//! | choose how data is stored and when it expires | [`KeyspaceOptions`], [`Keyspace::set_options`] |
//! | choose when tables are merged, and add table formats | [`CompactionStrategy`], [`Builder::table_format`] |
//! | add code to flushes and compactions | [`Fold`], [`CompactionFilter`], [`Collector`], [`View`] |
//! | copy and observe a store | [`Db::checkpoint`], [`Db::stats`], [`EventListener`] |
//! | follow the writes to a store | [`Db::changes`], [`Db::keep_changes`], [`Keyspace::watch`] |
//! | back up and restore a store | [`Db::backup`], [`Backups`] |
//! | check, repair and inspect a store | [`Db::verify`], [`repair`], [`inspect`] |

#![deny(unsafe_code)]

mod api;
mod background;
mod changes;
mod compaction;
mod entry;
mod error;
mod event;
mod expiry;
mod fs;
mod hooks;
mod in_memory;
mod manifest;
mod memtable;
mod metrics;
pub mod operator;
mod options;
mod pin;
mod read;
mod record;
mod remains;
mod retention;
mod store;
mod sync;
mod tables;
mod tools;
mod transaction;
mod wal;
mod write;

pub use error::{Error, Result};
pub use esker_table::Slice;
pub use esker_table::codec::Compression;
pub use esker_table::key::{MAX_KEY_LEN, MAX_VALUE_LEN};
pub use fs::{Background, DirLock, Env, LocalEnv, LockMode, LockState, SpareTime, WritableFile};
pub use hooks::{
    Collector, CollectorFactory, CompactionFilter, EntryCount, FilterDecision, Fold, Folded, Shadow,
};
#[cfg(feature = "testing")]
pub mod testing;

pub use api::{
    Builder, Db, IngestWriter, Keyspace, KeyspaceStats, LevelStats, Snapshot, Stats, TableInfo, Unflushed,
    UnflushedEntry, UnreadableTable, View,
};
pub use changes::{Change, ChangeBatch, ChangeKind, Changes, Subscription};
pub use event::{Event, EventListener};
pub use expiry::Expiry;
pub use in_memory::{Eviction, MemoryUsage};
pub use options::{ByLevel, CompactionStrategy, Durability, KeyspaceOptions, Recovery, TableIo};
pub use read::{Cursor, KeyRange, Range, ReadOptions};
pub use remains::DamagedTable;
pub use store::{DEFAULT_KEYSPACE_NAME, MIN_MEMORY_BUDGET, RecoveryReport};
pub use tools::{
    BackupCheck, BackupReport, BackupSource, Backups, ClusterBackup, DamagedLog, Generation, InspectOptions,
    Inspected, RepairOptions, RepairReport, VerifyReport, inspect, repair,
};
pub use transaction::{Transaction, TransactionOptions, TransactionRange};
pub use wal::TornLog;
pub use write::{Commit, CommitFuture, WriteBatch, WriteOptions};

/// Makes the example in the repository's README a test.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
pub struct Readme;
