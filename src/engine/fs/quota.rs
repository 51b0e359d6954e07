//! [`TableQuota`]: how the stores of a process share its maps and file descriptors.
//!
//! | use | maps | descriptors | beyond that |
//! |---|---|---|---|
//! | resident tables, which stay open | 1/4, two for each | | a table is read by pread, and evicted |
//! | reads by pread | | 1/4 up to 1,024, or 1/32 if that is more | a descriptor is evicted |
//! | files that must outlast their names | 5/8 | 1/2 | a file is readable while it has its name |
//!
//! The rest is for logs, new tables and the program.

use super::eviction::{Evictable, Lru, Permit, Permits};
use crate::fork::{self, Origin};
use esker_table::ByteSource;
use std::sync::{Arc, OnceLock};

/// The default of Linux's `vm.max_map_count`. It also serves for systems without such a limit.
const USUAL_MAPS: usize = 65_530;

/// The limit of open files if the environment knows none.
const FEW_FILES: u64 = 1024;

/// Reads by pread get up to this many descriptors, or one of `AMPLE_SHARE`. So a server keeps nearly all of a
/// high limit for its clients.
const USUAL_DESCRIPTORS: usize = 1024;
const AMPLE_SHARE: usize = 32;

/// Limits the tables that some stores keep open together. See
/// [`Env::table_quota`](crate::env::Env::table_quota).
#[derive(Debug)]
pub struct TableQuota {
    /// The limit for each of `resident`, `tables` and `descriptors`.
    max_open: usize,
    /// The limit for each of `held_maps` and `held_descriptors`.
    max_held: usize,
    resident: Permits,
    tables: Lru,
    descriptors: Lru,
    held_maps: Permits,
    held_descriptors: Permits,
}

/// The quota of a process, and that of its forked child. A child cannot use locks that its parent's threads
/// may have held.
struct Lineage {
    origin: Origin,
    quota: Arc<TableQuota>,
    child: OnceLock<Box<Lineage>>,
}

impl TableQuota {
    pub(super) fn new(max_open: usize, max_held: usize) -> Arc<TableQuota> {
        let (resident, tables, descriptors, held_maps, held_descriptors) = Default::default();
        Arc::new(TableQuota {
            max_open,
            max_held,
            resident,
            tables,
            descriptors,
            held_maps,
            held_descriptors,
        })
    }

    pub(super) fn unlimited() -> Arc<TableQuota> {
        TableQuota::new(usize::MAX, usize::MAX)
    }

    pub(super) fn of_process() -> Arc<TableQuota> {
        static FIRST: OnceLock<Box<Lineage>> = OnceLock::new();
        let new = || {
            let setting = std::fs::read_to_string("/proc/sys/vm/max_map_count").unwrap_or_default();
            let maps = setting.trim().parse().unwrap_or(USUAL_MAPS);
            // Open tables also take heap, so more maps allow no more of them.
            let quota = TableQuota::new(maps.min(USUAL_MAPS) / 8, maps / 8 * 5);
            Box::new(Lineage { origin: Origin::default(), quota, child: OnceLock::new() })
        };
        let mut process = fork::get_or_init(&FIRST, new);
        while process.origin.is_inherited() {
            process = fork::get_or_init(&process.child, new);
        }
        process.quota.clone()
    }

    /// Allows a table to stay open, and to be mapped. The advice for its data splits the map in two.
    pub(crate) fn resident(&self) -> Option<Permit> {
        self.resident.take(self.max_open)
    }

    /// Allows a map that keeps a file readable.
    pub(super) fn held_map(&self) -> Option<Permit> {
        self.held_maps.take(self.max_held)
    }

    /// Allows a descriptor that keeps a file readable.
    pub(crate) fn held_descriptor(&self, file_limit: Option<u64>) -> Option<Permit> {
        self.held_descriptors.take(self.max_held.min(files(file_limit) / 2))
    }

    /// Keeps a table open until it is evicted.
    pub(crate) fn cache_table<T: Send + Sync + 'static>(&self, place: &Arc<Evictable<T>>, table: Arc<T>) {
        self.tables.insert(place, table, self.max_open);
    }

    /// Keeps a file open until it is evicted.
    pub(super) fn cache_descriptor(
        &self,
        place: &Arc<Evictable<dyn ByteSource>>,
        file: Arc<dyn ByteSource>,
        file_limit: Option<u64>,
    ) {
        let files = files(file_limit);
        let share = (files / 4).min(USUAL_DESCRIPTORS).max(files / AMPLE_SHARE);
        self.descriptors.insert(place, file, self.max_open.min(share));
    }
}

fn files(limit: Option<u64>) -> usize {
    usize::try_from(limit.unwrap_or(FEW_FILES)).unwrap_or(usize::MAX)
}
