//! [`Stock`]: what the keyspaces of a store share, so that an idle one takes little memory.

use crate::manifest::{Footprint, Version};
use crate::memtable::Memtable;
use crate::options::KeyspaceOptions;
use crate::pin::Pinned;
use crate::read::ReadState;
use crate::sync::std_lock;
use crate::tables::TableCache;
use std::sync::{Arc, Mutex, Weak};

/// The memory of a keyspace without entries, and what its first table, each run and each table add to that.
/// An open table takes more.
const KEYSPACE_BYTES: u64 = 2300;
const VERSION_BYTES: u64 = 1500;
const RUN_BYTES: u64 = 550;
const TABLE_BYTES: u64 = 800;

/// See the head of this file.
pub(crate) struct Stock {
    pub(crate) tables: TableCache,
    /// The active memtable of each keyspace that has had no write since its last flush.
    pub(crate) blank: Arc<Memtable>,
    /// The read state of each keyspace that has never had an entry. Those of all others are its siblings.
    pub(super) unused: Pinned<ReadState>,
    last_options: Mutex<Weak<KeyspaceOptions>>,
}

impl Stock {
    pub(crate) fn new(tables: TableCache) -> Arc<Stock> {
        let blank = Arc::new(Memtable::new(0));
        let unused = ReadState::new(blank.clone(), Vec::new(), Version::empty(), &tables);
        Arc::new(Stock {
            tables,
            blank,
            unused: Pinned::new(Arc::new(unused)),
            last_options: Mutex::default(),
        })
    }

    /// Keyspaces that are created or opened one after the other share their options, if those are the same.
    pub(super) fn share(&self, options: KeyspaceOptions) -> Arc<KeyspaceOptions> {
        let last = std_lock(&self.last_options).upgrade();
        let shared = last.filter(|last| last.is_same_as(&options)).unwrap_or_else(|| Arc::new(options));
        *std_lock(&self.last_options) = Arc::downgrade(&shared);
        shared
    }

    /// About the memory of so many keyspaces, with the records of their tables and without their memtables.
    pub(crate) fn memory_of(keyspaces: u64, Footprint { sums, .. }: Footprint) -> u64 {
        keyspaces * KEYSPACE_BYTES
            + sums.versions * VERSION_BYTES
            + sums.runs * RUN_BYTES
            + sums.tables * TABLE_BYTES
            + sums.bound_bytes
    }
}
