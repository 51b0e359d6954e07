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
//! | choose the durability of a write, and wait for it | [`Durability`], [`Db::submit`], [`Db::barrier`], [`Commit`] |
//! | read | [`Keyspace::get`], [`Keyspace::range`], [`Cursor`], [`Snapshot`] |
//! | load sorted data in bulk | [`Keyspace::ingest`] |
//! | choose how data is stored and when it expires | [`KeyspaceOptions`], [`Keyspace::set_options`] |
//! | choose when tables are merged, and add table formats | [`CompactionStrategy`], [`Builder::table_format`] |
//! | add code to flushes and compactions | [`Fold`], [`CompactionFilter`], [`Collector`], [`View`] |
//! | copy and observe a store | [`Db::checkpoint`], [`Db::stats`], [`EventListener`] |
//! | check, repair and inspect a store | [`Db::verify`], [`repair`], [`inspect`] |

#![deny(unsafe_code)]

mod compaction;
mod db;
mod error;
mod event;
mod expiry;
mod fs;
mod hooks;
mod manifest;
mod memtable;
mod metrics;
pub mod operator;
mod options;
mod pin;
mod read;
mod record;
mod sync;
mod tables;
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

pub use db::{
    Builder, DEFAULT_KEYSPACE_NAME, DamagedLog, DamagedTable, Db, IngestWriter, InspectOptions, Inspected,
    Keyspace, KeyspaceStats, LevelStats, MIN_MEMORY_BUDGET, RecoveryReport, RepairOptions, RepairReport,
    Snapshot, Stats, TableInfo, TornLog, Transaction, TransactionOptions, TransactionRange, Unflushed,
    UnflushedEntry, UnreadableTable, VerifyReport, View, inspect, repair,
};
pub use db::{Eviction, MemoryUsage};
pub use event::{Event, EventListener};
pub use expiry::Expiry;
pub use options::{ByLevel, CompactionStrategy, Durability, KeyspaceOptions, Recovery, TableIo};
pub use read::{Cursor, KeyRange, Range, ReadOptions};
pub use write::{Commit, CommitFuture, WriteBatch, WriteOptions};

/// Makes the example in the repository's README a test.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
pub struct Readme;
