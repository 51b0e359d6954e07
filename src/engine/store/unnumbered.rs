//! [`Unnumbered`]: what a continuous backup learns of the changes that have no sequence number: new
//! keyspaces, names, options and keys.

use crate::sync::std_lock;
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, Weak};

/// The continuous backup of a store.
pub(crate) trait Archiver: Send + Sync {
    /// Notes and syncs the end of the log. Its archive can then have all writes so far.
    fn add_sync_point(&self);
}

/// See the head of this file.
#[derive(Default)]
pub(crate) struct Unnumbered {
    archiver: Mutex<Option<Weak<dyn Archiver>>>,
    /// How often the recorded options of a keyspace have changed. It also shows a change that was undone.
    pub(crate) option_changes: AtomicU64,
}

impl Unnumbered {
    pub(crate) fn set_archiver(&self, archiver: Weak<dyn Archiver>) {
        *std_lock(&self.archiver) = Some(archiver);
    }

    /// Called before each such change. The log does not show where a change lies, so an archive ends at its
    /// last sync point before it. The caller may hold the lock `ddl` or `keys`, and no other. A failed sync
    /// makes the store read-only.
    pub(crate) fn announce(&self) {
        let archiver = std_lock(&self.archiver).as_ref().and_then(Weak::upgrade);
        if let Some(archiver) = archiver {
            archiver.add_sync_point();
        }
    }
}
