//! [`KeptFiles`]: keeps a store from removing files while a program copies them.

use crate::Db;
use std::sync::atomic::Ordering;

/// While this exists, the store removes no table and no segment of its log. It keeps the store open.
#[derive(Debug)]
#[must_use = "the store removes files again when this is dropped"]
pub struct KeptFiles(Db);

#[doc(hidden)]
impl Db {
    /// Stops the removal of replaced tables and of old log segments, so the directory only grows. To copy a
    /// whole store, use [`checkpoint`](Db::checkpoint): the MANIFEST and the log still change.
    pub fn keep_files(&self) -> KeptFiles {
        let core = self.core();
        if core.is_inherited() {
            return KeptFiles(self.clone());
        }
        *core.locks.log_readers.lock() += 1;
        core.locks.table_keepers.fetch_add(1, Ordering::SeqCst);
        // Waits for a removal that has begun.
        core.remove_replaced();
        KeptFiles(self.clone())
    }

    /// How many files hold the live tables. Small tables may [share](crate::Builder::bundles_from) one.
    pub fn table_files(&self) -> u64 {
        self.core().store.versions.with_state(|state| state.files().count() as u64)
    }

    /// Removes the files of replaced and dropped tables now, instead of in the background. Those that a
    /// reader or [`keep_files`](Db::keep_files) holds stay. Does nothing if the store takes no writes.
    pub fn remove_unused_tables(&self) {
        let core = self.core();
        if core.store.health.check_writable().is_ok() {
            core.remove_replaced();
        }
    }
}

impl Drop for KeptFiles {
    fn drop(&mut self) {
        let core = self.0.core();
        if core.is_inherited() {
            return;
        }
        *core.locks.log_readers.lock() -= 1;
        core.locks.table_keepers.fetch_sub(1, Ordering::SeqCst);
        if core.store.health.check_writable().is_ok() {
            core.remove_old_segments();
            core.remove_obsolete();
        }
    }
}
