//! [`Bundles`]: which tables each [`Bundle`] still holds.

use super::edit::KeyspaceId;
use super::file_meta::{Bundle, FileMeta};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A bundle with the tables in it that versions name.
#[derive(Clone, Debug)]
pub(crate) struct LiveBundle {
    pub(crate) bundle: Arc<Bundle>,
    /// By number.
    pub(crate) tables: BTreeMap<u64, (KeyspaceId, Arc<FileMeta>)>,
    /// The length of a bundle with only these tables.
    pub(crate) live_bytes: u64,
}

impl LiveBundle {
    /// The percentage of its bytes that are live, rounded down, and its number.
    fn rank(&self) -> (u64, u64) {
        (self.live_bytes.saturating_mul(100) / self.bundle.len.max(1), self.bundle.number)
    }
}

/// The bundles of a store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bundles {
    by_number: BTreeMap<u64, LiveBundle>,
    /// The ranks of those that have dead tables.
    sparse: BTreeSet<(u64, u64)>,
}

impl Bundles {
    pub(crate) fn get(&self, number: u64) -> Option<&LiveBundle> {
        self.by_number.get(&number)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Bundle>> {
        self.by_number.values().map(|live| &live.bundle)
    }

    /// Those that have dead tables, the emptiest first.
    pub(crate) fn sparse(&self) -> impl Iterator<Item = &LiveBundle> {
        self.sparse.iter().filter_map(|&(_, number)| self.get(number))
    }

    /// Counts a table as live, if it is in a bundle.
    pub(super) fn add(&mut self, keyspace: KeyspaceId, table: &Arc<FileMeta>) {
        self.change(table, |live| {
            live.tables.insert(table.number, (keyspace, table.clone()));
            live.live_bytes = live.live_bytes.wrapping_add(Bundle::HEADER_LEN).wrapping_add(table.size);
        });
    }

    /// Counts a live table as dead, if it is in a bundle. A bundle without live tables is forgotten.
    pub(super) fn remove(&mut self, table: &FileMeta) {
        self.change(table, |live| {
            live.tables.remove(&table.number);
            live.live_bytes = live.live_bytes.wrapping_sub(Bundle::HEADER_LEN).wrapping_sub(table.size);
        });
    }

    fn change(&mut self, table: &FileMeta, change: impl FnOnce(&mut LiveBundle)) {
        let Some(bundle) = table.bundle() else { return };
        let empty =
            || LiveBundle { bundle: bundle.clone(), tables: BTreeMap::new(), live_bytes: Bundle::HEADER_LEN };
        let live = self.by_number.entry(bundle.number).or_insert_with(empty);
        self.sparse.remove(&live.rank());
        change(live);
        if live.tables.is_empty() {
            self.by_number.remove(&bundle.number);
        } else if live.live_bytes < live.bundle.len {
            self.sparse.insert(live.rank());
        }
    }
}
