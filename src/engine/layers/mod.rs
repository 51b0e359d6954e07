//! What only Esker's other crates need: the cluster, the server, the tools, and the layer for RocksDB.
//!
//! **Nothing here is promised.** It may change in any release, and the documentation leaves it out. That also
//! holds for the methods that this module adds to [`Db`](crate::Db) and the other public types.

mod assembly;
mod builder;
mod conditions;
mod db;
mod kept_files;
mod keyspace;
mod options;
mod pool;
mod view;

pub use crate::conflicts::{KeyLocks, LockFailure, LockOwner, LockRequest};
pub use crate::error::shown;
pub use crate::fork::Origin;
pub use crate::fs::TableQuota;
pub use crate::fs::filename::{NEW_STORE, is_store_file};
pub use crate::hook::{Collector, CollectorFactory, EntryCount, Fold, Folded, Shadow};
pub use crate::options::fifo_tables::FifoTables;
pub use crate::store::directory::store_files_among;
pub use crate::tools::backup::cluster::ClusterBackup;
pub use crate::tools::backup::digest::BackupSource;
pub use assembly::{KeyspaceParts, TablePart};
pub use esker_table::codec::varint;
pub use esker_table::random;
pub use kept_files::KeptFiles;
pub use view::{TableInfo, Unflushed, UnflushedEntry, View};
