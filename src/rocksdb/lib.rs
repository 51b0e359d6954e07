//! RocksDB's behaviour on Esker. Programs reach it through the C interface in `esker-librocksdb`;
//! `docs/library/from-rocksdb.md` in Esker's repository says how, and what differs.
//!
//! ```
//! use esker_rocksdb::{Access, Options, ReadOptions, Store, WriteOptions};
//! # let dir = tempfile::tempdir().unwrap();
//! let options = Options::default().with_text("create_if_missing=true; merge_operator=stringappend")?;
//! let (store, _) = Store::open(dir.path(), &options, &[("default", &options)], Access::Write)?;
//! let family = store.default_family();
//! store.put(&WriteOptions::default(), family, b"key", b"a")?;
//! store.merge(&WriteOptions::default(), family, b"key", b"b")?;
//! assert_eq!(store.get(&ReadOptions::default(), family, b"key")?.unwrap(), b"a,b");
//! # Ok::<(), esker_rocksdb::Status>(())
//! ```
//!
//! Every call that can fail returns a [`Status`] with RocksDB's code for that case.
#![forbid(unsafe_code)]

mod backup;
mod batch;
mod errands;
mod family;
mod hooks;
mod indexed_batch;
mod iterator;
mod listeners;
mod options;
mod quota;
mod statistics;
mod status;
mod store;
mod table_file;
mod threads;
mod transaction;
mod ttl;

pub use backup::{BackupInfo, Backups};
pub use batch::{Batch, Op, Write};
pub use family::Family;
pub use hooks::{Logger, Prefix};
pub use indexed_batch::IndexedBatch;
pub use iterator::Iter;
pub use listeners::{Listener, Notice};
pub use options::{IterBound, MemoryEnv, Options, ReadOptions, Treatment, WriteOptions};
pub use quota::Quota;
pub use statistics::{Histogram, Statistics, Ticker, Timed};
pub use status::{Code, Result, Status};
pub use store::{Access, LiveFile, Store, Updates};
pub use table_file::TableFile;
pub use transaction::{LockOptions, LockingStore, Transaction, TransactionOptions};

/// Locks a mutex. No panic leaves the data behind these half changed.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// The wall clock, in seconds since 1970.
fn now_seconds() -> u64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs())
}
