//! [`OldTables`]: the tables that existed when the store was opened. Background work checks once whether they
//! are [outdated](crate::layers::CollectorFactory::is_outdated).

use crate::manifest::{FileMeta, Version};
use crate::sync::std_lock;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// The old tables of one keyspace.
#[derive(Debug)]
pub(crate) struct OldTables {
    /// The numbers of the old tables that were not checked yet.
    unchecked: Mutex<BTreeSet<u64>>,
}

impl OldTables {
    /// Treats every table in `version` as old and unchecked. `version` is the version at the time the store
    /// was opened.
    pub(crate) fn new(version: &Version) -> OldTables {
        let numbers = version.tables().map(|table| table.number);
        OldTables { unchecked: Mutex::new(numbers.collect()) }
    }

    /// The old tables that still exist and were not checked yet.
    pub(crate) fn unchecked(&self, version: &Version) -> Vec<Arc<FileMeta>> {
        let mut numbers = std_lock(&self.unchecked);
        if numbers.is_empty() {
            return Vec::new();
        }
        let tables: Vec<_> =
            version.tables().filter(|table| numbers.contains(&table.number)).cloned().collect();
        if tables.is_empty() {
            numbers.clear();
        }
        tables
    }

    pub(crate) fn note_checked(&self, number: u64) {
        std_lock(&self.unchecked).remove(&number);
    }
}
