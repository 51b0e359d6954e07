//! The options of the store and of keyspaces.

mod chosen;
pub(crate) mod fifo_tables;
mod keyspace;

pub(crate) use chosen::{Choices, Chosen};
pub(crate) use fifo_tables::FifoTables;
pub use keyspace::{KeyspaceOptions, OptionValues};

pub use esker_table::codec::Compression;
use std::fmt;

/// What an acknowledged write survives.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// use esker::{Db, Durability};
/// // Every put returns only when it is on the device.
/// let db = Db::builder().durability(Durability::Synced).open(dir.path())?;
/// db.put("k", "v")?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
#[non_exhaustive]
pub enum Durability {
    /// The data was handed to the operating system. It survives the death of the process. The store syncs it
    /// within a second. Until then, a power loss can destroy it.
    #[default]
    Buffered,
    /// The data is on the device. It survives a power loss. Nobody sees it before then, unless it was
    /// [submitted](crate::Db::submit).
    Synced,
}

/// How tables are read and the log is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum TableIo {
    /// Through memory maps. Reads of tables need no system call. Short log records are copied straight
    /// into the system's page cache, unless the log is synced often. While the tables are larger than memory,
    /// their data blocks are read with `pread`.
    #[default]
    Mmap,
    /// Without memory maps. Tables are read into the block cache, and the log is written with ordinary write
    /// calls. For network file systems, and for programs that want no memory maps.
    Pread,
}

/// What opening a store does about a log that does not end cleanly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Recovery {
    /// Truncates a torn tail and reports it. A torn tail is damage at the unsynced end of the log. A power
    /// loss can cause one. So can killing the process in the middle of a write that is not acknowledged yet.
    /// Damage before the tail is an error.
    #[default]
    TolerateTornTail,
    /// Treats any damage as an error, including a torn tail. The log is then written by system calls and not
    /// through a memory map. That is slower, but a kill seldom tears a record.
    Absolute,
}

/// When tables are compacted. A *run* is a group of tables that do not overlap and are read as one. L0, the
/// uppermost level, receives the new tables and may have many runs.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, options::CompactionStrategy};
/// let events = KeyspaceOptions::new().compaction(CompactionStrategy::Fifo { max_bytes: 1 << 30 });
/// db.create_keyspace("events", events)?;
/// let writes = KeyspaceOptions::new().compaction(CompactionStrategy::tiered());
/// db.create_keyspace("written-more-than-read", writes)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CompactionStrategy {
    /// The last level is one sorted run. Each level above it collects a few runs, which are `ratio` times
    /// smaller than those of the next. Little space is wasted, and a range that is often scanned ends up in
    /// one run. The default.
    Leveled {
        /// The number of runs in a level that starts a compaction. From a full memtable until a flush or a
        /// pause in the writes, L0 collects up to four times as many, and the other levels `ratio`, but at
        /// most 16. Readers and dead space shorten that wait. Default 4.
        l0_trigger: usize,
        /// The size of the runs of a level, divided by that of the level above. A level is compacted down
        /// once it hides 1/`ratio` of what lies below it, or twice that during that wait. Default 10.
        ratio: u64,
        /// The usual size of a table, in bytes. Tables are smaller while the keyspace and the budget are
        /// small, and up to eight times as large in a level of more than a thousand. Default 32 MiB.
        table_bytes: u64,
    },
    /// Runs of similar size are compacted together. This writes fewer bytes than `Leveled`, but reads search
    /// more runs.
    Tiered {
        /// The number of similar runs that starts a compaction. Default 4.
        runs: usize,
        /// All runs are compacted into one when the total size of the newer runs reaches this percentage of
        /// the oldest run's size. Applies only if there are at least `runs` runs. Default 200.
        max_space_amp_percent: u64,
    },
    /// Tables are not compacted, unless 32 tiny ones follow each other. The oldest are dropped when the total
    /// size is too large, or when all entries of a table are older than the keyspace's [time to
    /// live](KeyspaceOptions::ttl). A table of which much has [expired](crate::Keyspace::put_expiring) is
    /// rewritten by itself first. For caches and time series.
    Fifo {
        /// The size of the tables in bytes above which the oldest entries are removed. At least three
        /// quarters of it stay, so one very long value can keep the keyspace above it. If dropping a whole
        /// table would take too much, or newer entries before older ones, the table is rewritten without its
        /// oldest entries. Overwritten and deleted entries count until their table goes.
        max_bytes: u64,
    },
}

impl Default for CompactionStrategy {
    fn default() -> CompactionStrategy {
        CompactionStrategy::Leveled { l0_trigger: 4, ratio: 10, table_bytes: 32 << 20 }
    }
}

impl CompactionStrategy {
    /// The target size of tables, or a usual one if the strategy has none.
    pub(crate) fn table_bytes(&self) -> u64 {
        if let CompactionStrategy::Leveled { table_bytes, .. } = *self { table_bytes } else { 32 << 20 }
    }

    /// The tiered strategy with its defaults.
    pub fn tiered() -> CompactionStrategy {
        CompactionStrategy::Tiered { runs: 4, max_space_amp_percent: 200 }
    }
}

/// One line, such as `fifo max_bytes=1073741824`.
impl fmt::Display for CompactionStrategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CompactionStrategy::Leveled { l0_trigger, ratio, table_bytes } => {
                write!(f, "leveled l0_trigger={l0_trigger} ratio={ratio} table_bytes={table_bytes}")
            }
            CompactionStrategy::Tiered { runs, max_space_amp_percent } => {
                write!(f, "tiered runs={runs} max_space_amp_percent={max_space_amp_percent}")
            }
            CompactionStrategy::Fifo { max_bytes } => write!(f, "fifo max_bytes={max_bytes}"),
        }
    }
}

/// An option with one value for each LSM level. The last value applies to all deeper levels.
///
/// ```
/// use esker::options::{ByLevel, Compression};
/// let choice = ByLevel::levels([Compression::None, Compression::Lz4]);
/// assert_eq!((choice.at(0), choice.at(6)), (&Compression::None, &Compression::Lz4));
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct ByLevel<T> {
    choices: Vec<T>,
}

impl<T: fmt::Debug> fmt::Debug for ByLevel<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ByLevel").field(&self.choices).finish()
    }
}

impl<T> ByLevel<T> {
    /// The same choice for every level.
    pub fn all(choice: T) -> ByLevel<T> {
        ByLevel::levels([choice])
    }

    /// One choice for each level from 0. The last one applies to all deeper levels.
    ///
    /// # Panics
    /// If there is no choice.
    pub fn levels(choices: impl IntoIterator<Item = T>) -> ByLevel<T> {
        let choices: Vec<T> = choices.into_iter().collect();
        assert!(!choices.is_empty(), "a choice by level needs at least one level");
        ByLevel { choices }
    }

    /// The choice for this level.
    pub fn at(&self, level: usize) -> &T {
        &self.choices[level.min(self.choices.len() - 1)]
    }

    /// All choices, from level 0.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.choices.iter()
    }
}
