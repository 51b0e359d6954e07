//! [`Settings`]: what a store is opened with, and how its memory budget is divided.

use crate::batch::MAX_TIME_HEADER_LEN;
use crate::compaction::RateLimit;
use crate::encryption::MasterKey;
use crate::error::{Error, Result};
use crate::event::EventListener;
use crate::fs::{Background, Env, LocalEnv};
#[cfg(not(loom))]
use crate::memtable::Memtable;
use crate::options::{ByLevel, Durability, KeyspaceOptions, Recovery, TableIo};
use crate::record::MAX_PAYLOAD_LEN;
use crate::space::SharedFloors;
use crate::tables::{Cache, FormatRegistry};
use crate::workers::Workers;
use crate::write::limits::WriteLimits;
use esker_table::TableFormat;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The smallest memory budget, in bytes.
pub const MIN_MEMORY_BUDGET: usize = 1 << 20;

/// By default a store has one compaction thread for each core, and for this much of its budget, within
/// `COMPACTION_THREADS`.
const BUDGET_A_THREAD: usize = 32 << 20;
const COMPACTION_THREADS: (usize, usize) = (2, 32);

/// The bounds of the length of a segment of the log, unless the program chooses it.
const MIN_SEGMENT: u64 = 1 << 20;
const MAX_SEGMENT: u64 = 64 << 20;

/// So many small tables are worth a bundle. Fewer are synced side by side in about the same time.
const BUNDLES_FROM: usize = 16;

/// Returns the key that a key is a part of.
pub(crate) type KeyOwner = fn(&[u8]) -> Option<&[u8]>;

/// What a store is opened with. [`Builder`](crate::Builder) explains each field.
#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) env: Arc<dyn Env>,
    pub(crate) master_key: Option<MasterKey>,
    pub(crate) encrypts_existing: bool,
    pub(crate) create_if_missing: bool,
    pub(crate) error_if_exists: bool,
    pub(crate) lock_wait: Duration,
    pub(crate) allow_other_files: bool,
    pub(crate) bundles_from: usize,
    pub(crate) keep_changed_options: bool,
    pub(crate) paused: Vec<String>,
    pub(crate) stop_if_removed: bool,
    pub(crate) key_owner: Option<KeyOwner>,
    pub(crate) read_only: bool,
    /// Whether a store that is read-only takes no lock.
    pub(crate) is_reader: bool,
    pub(crate) reserve_space: bool,
    /// `None` if the store has a limit of its own.
    pub(crate) compaction_rate: Option<RateLimit>,
    /// The block cache, unless the store has its own.
    pub(crate) cache: Option<Cache>,
    pub(crate) strict_budget: bool,
    pub(crate) is_in_memory: bool,
    pub(crate) shared: Option<Shared>,
    /// How much of a pool's budget the store may use.
    pub(crate) pool_share: usize,
    pub(crate) memory_budget: usize,
    pub(crate) max_memtable_bytes: usize,
    pub(crate) max_log_bytes: u64,
    /// `None` if the program has chosen none.
    pub(crate) durability: Option<Durability>,
    /// Whether each write is synced within a second.
    pub(crate) syncs_on_time: bool,
    pub(crate) table_io: TableIo,
    /// How the log is written, unless it follows `table_io`.
    pub(crate) log_io: Option<TableIo>,
    pub(crate) recovery: Recovery,
    pub(crate) formats: Vec<Arc<dyn TableFormat>>,
    pub(crate) listeners: Vec<Arc<dyn EventListener>>,
    pub(crate) segment_bytes: Option<u64>,
    pub(crate) background_threads: Option<usize>,
    pub(crate) keyspace_defaults: KeyspaceOptions,
    pub(crate) keyspace_options: BTreeMap<String, KeyspaceOptions>,
    pub(crate) keyspace_options_by: Option<OptionsBy>,
}

/// What the stores of a pool share.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) workers: Arc<Workers>,
    /// `None` if each store has its own.
    pub(crate) memory: Option<SharedMemory>,
    /// The same.
    pub(crate) floors: Option<Arc<SharedFloors>>,
}

/// The memory of a pool.
#[derive(Clone)]
pub(crate) struct SharedMemory {
    pub(crate) budget: usize,
    pub(crate) cache: Cache,
}

/// Returns the options of a keyspace, given its name.
type OptionsBy = Arc<dyn Fn(&str) -> Option<KeyspaceOptions> + Send + Sync>;

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            env: Arc::new(LocalEnv),
            master_key: None,
            encrypts_existing: false,
            create_if_missing: true,
            error_if_exists: false,
            lock_wait: Duration::ZERO,
            allow_other_files: false,
            bundles_from: BUNDLES_FROM,
            keep_changed_options: true,
            paused: Vec::new(),
            stop_if_removed: true,
            key_owner: None,
            read_only: false,
            is_reader: false,
            reserve_space: true,
            compaction_rate: None,
            cache: None,
            strict_budget: false,
            is_in_memory: false,
            shared: None,
            pool_share: usize::MAX,
            memory_budget: 256 << 20,
            max_memtable_bytes: usize::MAX,
            max_log_bytes: u64::MAX,
            durability: None,
            syncs_on_time: true,
            table_io: TableIo::Mmap,
            log_io: None,
            recovery: Recovery::TolerateTornTail,
            formats: Vec::new(),
            listeners: Vec::new(),
            segment_bytes: None,
            background_threads: None,
            keyspace_defaults: KeyspaceOptions::default(),
            keyspace_options: BTreeMap::new(),
            keyspace_options_by: None,
        }
    }
}

impl Settings {
    pub(crate) fn check(&self) -> Result<()> {
        if self.memory_budget < MIN_MEMORY_BUDGET {
            let what = format!("{} bytes are too few; give at least {MIN_MEMORY_BUDGET}", self.memory_budget);
            return Err(Error::invalid("memory_budget", what));
        }
        #[cfg(not(loom))]
        if let Err(e) = Memtable::try_new(self.limits().memtable_capacity(0)) {
            let what = format!("the system does not give {} bytes ({e}); give less", self.memory_budget);
            return Err(Error::invalid("memory_budget", what));
        }
        if self.segment_bytes.is_some_and(|bytes| !(4096..=1 << 30).contains(&bytes)) {
            return Err(Error::invalid("segment_bytes", "give a length between 4 KiB and 1 GiB"));
        }
        if self.background_threads.is_some_and(|threads| !(1..=64).contains(&threads)) {
            return Err(Error::invalid("background_threads", "give between 1 and 64"));
        }
        self.keyspace_options.values().chain([&self.keyspace_defaults]).try_for_each(KeyspaceOptions::check)
    }

    /// The number of background threads, including the one that compactions leave to flushes.
    pub(crate) fn threads(&self) -> usize {
        self.background_threads.unwrap_or_else(|| {
            // This respects the affinity of the process, and the quota of its cgroup.
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            // A store without threads does the same on every machine.
            let cores = if self.env.background() == Background::Stepped { 1 } else { cores };
            1 + cores
                .min(self.memory_budget / BUDGET_A_THREAD)
                .clamp(COMPACTION_THREADS.0, COMPACTION_THREADS.1)
        })
    }

    pub(crate) fn registry(&self) -> Result<FormatRegistry> {
        let mut registry = FormatRegistry::builtin();
        for format in &self.formats {
            registry.register(format.clone())?;
        }
        for options in self.keyspace_options.values().chain([&self.keyspace_defaults]) {
            check_formats(&registry, options)?;
        }
        Ok(registry)
    }

    /// The memory of the store's pool, if it shares that.
    pub(crate) fn shared_memory(&self) -> Option<&SharedMemory> {
        self.shared.as_ref()?.memory.as_ref()
    }

    /// Whether the small tables of so many keyspaces share bundles.
    pub(crate) fn bundles(&self, keyspaces: usize) -> bool {
        keyspaces >= self.bundles_from.max(1) && !self.is_in_memory
    }

    /// The floors of the store's pool, if it shares them.
    pub(crate) fn shared_floors(&self) -> Option<&SharedFloors> {
        self.shared.as_ref()?.floors.as_deref().filter(|_| self.reserve_space)
    }

    /// How the log is written. A kill can tear a record in a map, but hardly one that a system call writes.
    pub(crate) fn log_io(&self) -> TableIo {
        if self.recovery == Recovery::Absolute {
            TableIo::Pread
        } else {
            self.log_io.unwrap_or(self.table_io)
        }
    }

    /// The limits of the write path for a memory budget.
    pub(crate) fn limits(&self) -> WriteLimits {
        let budget = self.memory_budget;
        // Memtables get half of a budget.
        let of_memtables = budget.min(self.max_memtable_bytes.saturating_mul(2).max(MIN_MEMORY_BUDGET));
        let log_bytes = (budget as u64).min(self.max_log_bytes.max(MIN_MEMORY_BUDGET as u64));
        let segment_bytes = self.segment_bytes.unwrap_or((log_bytes / 4).clamp(MIN_SEGMENT, MAX_SEGMENT));
        // Even the shortest entries take a quarter as much in the log as in memory.
        let for_a_seal = (memtable_bytes(of_memtables) as u64 / 4).max(MIN_SEGMENT);
        WriteLimits {
            memtable_bytes: memtable_bytes(of_memtables),
            overhead_bytes: of_memtables / 4,
            sealed_bytes: of_memtables / 3,
            // A batch is one record of the log.
            batch_bytes: (budget / 2).min(MAX_PAYLOAD_LEN - MAX_TIME_HEADER_LEN),
            segment_bytes,
            next_segment_at: for_a_seal.min(segment_bytes / 4 * 3),
            log_bytes,
            syncs_on_time: self.syncs_on_time && !self.is_in_memory,
        }
    }

    /// The durability of a transaction that chooses none.
    pub(crate) fn transaction_durability(&self) -> Durability {
        self.durability.unwrap_or(if self.is_in_memory { Durability::Buffered } else { Durability::Synced })
    }
}

/// Refuses formats that are unknown or cannot be written. The default always stands for a built-in format.
pub(crate) fn check_formats(registry: &FormatRegistry, options: &KeyspaceOptions) -> Result<()> {
    for name in options.chosen().format.iter().flat_map(ByLevel::iter) {
        let capabilities = registry.by_name(name)?.capabilities();
        if !(capabilities.write && capabilities.deletes && capabilities.versions) {
            let what = format!(
                "the table format `{name}` cannot hold everything that a store writes; choose another"
            );
            return Err(Error::invalid("format", what));
        }
    }
    Ok(())
}

/// When all active memtables together have this size, the largest is sealed.
fn memtable_bytes(budget: usize) -> usize {
    budget / 7
}

/// Returns the capacity of the block cache while sealed memtables take `sealed` bytes. Cache and memtables
/// share three quarters of the budget. A seventh of the budget is always reserved for active memtables, and a
/// quarter for the cache. `sealed` is rounded to a multiple of the size at which memtables are sealed, so
/// that the capacity changes seldom.
pub(super) fn cache_bytes(budget: usize, sealed: usize) -> u64 {
    let step = memtable_bytes(budget);
    let memtables = step.saturating_add((sealed.saturating_add(step / 2) / step.max(1)).saturating_mul(step));
    (budget / 4 * 3).saturating_sub(memtables).max(budget / 4) as u64
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn the_largest_batch_is_a_record() {
        let limits = |budget| Settings { memory_budget: budget, ..Settings::default() }.limits();
        assert_eq!(limits(1 << 20).batch_bytes, 1 << 19);
        assert_eq!(limits(usize::MAX).batch_bytes + MAX_TIME_HEADER_LEN, MAX_PAYLOAD_LEN);
    }
}
