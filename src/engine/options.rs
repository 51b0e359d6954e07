//! The options of the store and of keyspaces.

mod chosen;
mod lent;

pub(crate) use chosen::Chosen;
pub(crate) use lent::Lent;

use crate::error::{Error, Result};
use crate::hook::{CollectorFactory, CompactionFilter, Fold};
use crate::operator::{MergeOperator, has_reserved_name};
use chosen::SetOptions;
pub use esker_table::codec::Compression;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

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
    /// Tables are not compacted, unless 32 tiny ones follow each other, or [`FifoTables`] asks for it.
    /// The oldest are dropped when the total size is too large, or when all entries of
    /// a table are older than the keyspace's [time to live](KeyspaceOptions::ttl). A table of which much has
    /// [expired](crate::Keyspace::put_expiring) is rewritten by itself first. For caches and time series.
    Fifo {
        /// The size of the tables in bytes above which the oldest entries are removed. At least three
        /// quarters of it stay, so one very long value can keep the keyspace above it. If dropping a whole
        /// table would take too much, or newer entries before older ones, the table is rewritten without its
        /// oldest entries.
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

/// Further rules for the tables of a keyspace with [`CompactionStrategy::Fifo`], as RocksDB has them. The
/// default has none.
///
/// ```
/// use esker::{KeyspaceOptions, options::{CompactionStrategy, FifoTables}};
/// let a_day = FifoTables { max_age: Some(std::time::Duration::from_secs(86_400)), ..FifoTables::default() };
/// let events = KeyspaceOptions::new().compaction(CompactionStrategy::Fifo { max_bytes: 1 << 30 }).fifo_tables(a_day);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FifoTables {
    /// A table that was written longer ago is dropped, at the latest after the next flush or manual
    /// compaction. Unlike with a [time to live](KeyspaceOptions::ttl), its entries can be read until then.
    /// The age is by the system clock, and begins again with each compaction.
    pub max_age: Option<Duration>,
    /// This many small runs in a row are compacted, so that overwritten values take no part of the limit.
    /// Less than 3 counts as 3. The limit waits for that, unless the keyspace is above twice the limit, and
    /// above it by more than so many small runs.
    pub small_runs: usize,
    /// A run is small if it has fewer bytes than this.
    pub small_bytes: u64,
    /// Whether small runs stay as they are unless a compaction may make room: until the keyspace has half of
    /// its limit, and while its keys only ascend.
    pub only_for_room: bool,
}

/// An option with one value for each LSM level. The last value applies to all deeper levels.
///
/// ```
/// use esker::options::{ByLevel, Compression};
/// let choice = ByLevel::levels([Compression::None, Compression::Lz4]);
/// assert_eq!((choice.at(0), choice.at(6)), (&Compression::None, &Compression::Lz4));
/// ```
#[derive(Clone, Eq)]
pub struct ByLevel<T> {
    choices: Vec<T>,
    /// Marks the default format. A program that assigns `dict` to the field has made a choice, and may mean
    /// its own format.
    pub(crate) is_default: bool,
}

impl<T: PartialEq> PartialEq for ByLevel<T> {
    fn eq(&self, other: &Self) -> bool {
        self.choices == other.choices
    }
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
        ByLevel { choices, is_default: false }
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

/// How a keyspace is stored.
///
/// The store records the options when they are set, and uses them at the next opening, whichever program
/// opens it. Options given at an opening ([`Builder::keyspace_options`](crate::Builder::keyspace_options)) or
/// while the keyspace is open ([`Keyspace::set_options`](crate::Keyspace::set_options)) replace recorded
/// ones. Options that are not given stay as they are, so `KeyspaceOptions::new()` changes nothing. Setting an
/// option to its default counts as giving it. Within one program, what it sets for an open keyspace wins over
/// its builder, in later runs too.
///
/// Hooks ([`filter`](KeyspaceOptions::filter), [`fold`](KeyspaceOptions::fold),
/// [`collector`](KeyspaceOptions::collector), [`merge_operator`](KeyspaceOptions::merge_operator)) are code.
/// The store records only their names, and the program provides them at each opening.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{KeyspaceOptions, options::{ByLevel, Compression}};
/// use std::time::Duration;
/// let sessions = KeyspaceOptions::new()
///     .compression(ByLevel::all(Compression::Lz4))
///     .filter_bits(ByLevel::levels([12, 12, 8]))
///     .ttl(Duration::from_secs(3600));
/// db.create_keyspace("sessions", sessions)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct KeyspaceOptions {
    /// The name of the table format, by level. Existing tables keep their format until a compaction rewrites
    /// them.
    ///
    /// - `dict`, the default, compresses each value by itself. A lookup decodes only its value. With zstd, a
    ///   larger block size, values above that size or a store that is larger than memory, it compresses as
    ///   `block` does. If all levels have `dict`, values of 8 KiB or more are [kept
    ///   apart](crate#long-values), with the compression of the last level.
    /// - `block` compresses whole blocks. It is slower to read, unless the block cache has the block. It is
    ///   the default of keyspaces that 0.1.0 or 0.1.1 created, and in a program whose own format has the name
    ///   or the number of `dict`.
    /// - `plain` is uncompressed. It has the fastest reads from memory, and takes two or three times the
    ///   space.
    pub format: ByLevel<String>,
    /// Compression of data blocks, by level. Default: lz4 at every level.
    pub compression: ByLevel<Compression>,
    /// The size of each table's filter in bits per key, by level. The filter rules out most absent keys. 0
    /// means no filter. Default 10.
    pub filter_bits: ByLevel<u32>,
    /// The size at which a data block is closed, in bytes before the block is compressed. Default 4096. In a
    /// store larger than memory, blocks usually have between 0.75 and 1.5 times this size, so that they fit
    /// into pages.
    pub block_bytes: usize,
    /// When tables are compacted.
    pub compaction: CompactionStrategy,
    /// The age at which entries expire. `None`, the default, means never. Use
    /// [`no_ttl`](KeyspaceOptions::no_ttl) to end a time to live. Cannot be combined with a [`Fold`], which
    /// would not see expired entries. For entries that must vanish on time, see
    /// [`Keyspace::put_expiring`](crate::Keyspace::put_expiring).
    ///
    /// An entry expires when it reaches this age, or up to a 32nd of it later. From then on no read finds it,
    /// whatever the compactions do, and no older version of its key reappears. A snapshot or a transaction
    /// judges by the time at which it began. The age counts from the write, also while the store is closed.
    /// For entries that exist when a keyspace without a time to live gets one, it counts from that moment,
    /// and from the next opening at the latest after a repair. Without writes, the disk space is free after
    /// about twice the time to live.
    ///
    /// A shorter time to live applies to existing entries at once. A longer one does not bring back entries
    /// that have expired. The exception is one that the [builder](crate::Builder::keyspace_options) gives: it
    /// saves the entries that reached the old age after the store was last closed or flushed.
    ///
    /// Ages are measured with the system clock. While the clock goes back, entries do not age. If it jumps
    /// forward, all entries age by the same amount, and entries that become too old are lost.
    pub ttl: Option<Duration>,
    /// Whether writes go to the log. Without the log a crash loses all data that was not flushed, and
    /// `Synced` writes are refused. This suits bulk loads and caches. A clean close flushes the keyspace and
    /// loses nothing. Default true. Recorded when the keyspace is created, and fixed afterwards.
    pub log: bool,
    /// See [`CompactionFilter`]. Recorded by name.
    pub filter: Option<Arc<dyn CompactionFilter>>,
    /// See [`Fold`]. Recorded by name.
    pub fold: Option<Arc<dyn Fold>>,
    /// See [`CollectorFactory`]. Recorded by name.
    pub collector: Option<Arc<dyn CollectorFactory>>,
    /// Applies the operands of [`Keyspace::merge`](crate::Keyspace::merge). Recorded by name, and fixed
    /// afterwards. The store finds built-in operators by itself. A program that lacks the operator cannot
    /// call `merge`, and cannot read or scan past keys that still have operands. Compactions keep the
    /// operands. Cannot be combined with a fold or a collector, and cannot be one of the
    /// [defaults](crate::Builder::keyspace_defaults) for all keyspaces.
    pub merge_operator: Option<Arc<dyn MergeOperator>>,
    /// A label of up to 255 bytes, which a program can use to recognize its own keyspaces. Empty by default.
    /// The engine does not use it. Recorded when the keyspace is created, and fixed afterwards; see
    /// [`Keyspace::kind`](crate::Keyspace::kind).
    pub kind: String,
    /// Whether the store stays writable if a compaction meets a damaged table of the keyspace. Later
    /// compactions then skip the table until the caller gives up its damaged entries; see
    /// [`Keyspace::unreadable_tables`](crate::Keyspace::unreadable_tables). Until then, reads may have more
    /// runs to search. The store also opens for writing if such a table is missing or has a wrong length.
    /// Reads of its keys fail then. Meant for keyspaces whose data has copies elsewhere. Default false: the
    /// store becomes read-only, or does not open. Not recorded. It can be switched on while the store is
    /// open, but not off.
    pub keep_unreadable: bool,
    pub(crate) fifo_tables: Option<FifoTables>,
    /// Records which setters were called, even if they set the default value.
    given: SetOptions,
    /// Of the options in force: what the builder of this opening gives the keyspace by name.
    pub(crate) by_name: Chosen,
    /// Of the options in force: whether the store allows value tables.
    pub(crate) may_separate: bool,
}

impl Default for KeyspaceOptions {
    fn default() -> KeyspaceOptions {
        KeyspaceOptions {
            format: ByLevel { is_default: true, ..ByLevel::all("dict".to_owned()) },
            compression: ByLevel::all(Compression::Lz4),
            filter_bits: ByLevel::all(10),
            block_bytes: 4096,
            compaction: CompactionStrategy::default(),
            ttl: None,
            log: true,
            filter: None,
            fold: None,
            collector: None,
            merge_operator: None,
            kind: String::new(),
            keep_unreadable: false,
            fifo_tables: None,
            given: SetOptions::default(),
            by_name: Chosen::default(),
            may_separate: true,
        }
    }
}

macro_rules! setters {
    ($($(#[$doc:meta])* $name:ident: $kind:ty),* $(,)?) => {$(
        $(#[$doc])*
        #[must_use]
        pub fn $name(mut self, $name: $kind) -> Self {
            self.$name = $name;
            self.given.$name = true;
            self
        }
    )*};
}

impl KeyspaceOptions {
    /// Whether long values go to value tables. Formats that were chosen for other readers get whole values.
    /// FIFO never copies a value anyway. Hooks read every value in every compaction, and the tree is shaped
    /// as if a compaction read only pointers.
    pub(crate) fn keeps_values_apart(&self) -> bool {
        let has_hooks = self.filter.is_some() || self.fold.is_some() || self.collector.is_some();
        self.may_separate
            && !has_hooks
            && self.format.iter().all(|name| name == "dict")
            && !matches!(self.compaction, CompactionStrategy::Fifo { .. })
    }

    /// Creates options with nothing set. A new keyspace gets the defaults, and an existing one does not
    /// change.
    pub fn new() -> KeyspaceOptions {
        KeyspaceOptions::default()
    }

    setters! {
        /// Sets the table format by level.
        format: ByLevel<String>,
        /// Sets the compression by level.
        compression: ByLevel<Compression>,
        /// Sets the filter bits per key by level.
        filter_bits: ByLevel<u32>,
        /// Sets the size at which data blocks are closed.
        block_bytes: usize,
        /// Sets the compaction strategy.
        compaction: CompactionStrategy,
        /// Sets whether writes go to the log.
        log: bool,
    }

    /// Sets the age at which entries expire.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self.given.ttl = true;
        self
    }

    /// Ends a [time to live](KeyspaceOptions::ttl) that was set before. Entries then live forever.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// use esker::KeyspaceOptions;
    /// use std::time::Duration;
    /// let sessions = db.create_keyspace("sessions", KeyspaceOptions::new().ttl(Duration::from_secs(3600)))?;
    /// sessions.set_options(KeyspaceOptions::new().no_ttl())?;
    /// assert_eq!(sessions.options().ttl, None);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn no_ttl(mut self) -> Self {
        self.ttl = None;
        self.given.ttl = true;
        self
    }

    /// Sets the compaction filter.
    #[must_use]
    pub fn filter(mut self, filter: Arc<dyn CompactionFilter>) -> Self {
        self.filter = Some(filter);
        self
    }

    /// Sets the fold.
    #[must_use]
    pub fn fold(mut self, fold: Arc<dyn Fold>) -> Self {
        self.fold = Some(fold);
        self
    }

    /// Sets the collector.
    #[must_use]
    pub fn collector(mut self, collector: Arc<dyn CollectorFactory>) -> Self {
        self.collector = Some(collector);
        self
    }

    /// Sets the merge operator.
    #[must_use]
    pub fn merge_operator(mut self, operator: Arc<dyn MergeOperator>) -> Self {
        self.merge_operator = Some(operator);
        self
    }

    /// Sets whether the store stays writable if a compaction meets a damaged table of the keyspace.
    #[must_use]
    pub fn keep_unreadable(mut self, keep: bool) -> Self {
        self.keep_unreadable = keep;
        self
    }

    /// Sets further rules for the FIFO strategy. They are not recorded, so give them at each opening.
    #[must_use]
    pub fn fifo_tables(mut self, rules: FifoTables) -> Self {
        self.fifo_tables = Some(rules);
        self
    }

    /// Sets the label of the keyspace.
    #[must_use]
    pub fn kind(mut self, kind: impl Into<String>) -> Self {
        self.kind = kind.into();
        self
    }

    /// The time to live in milliseconds.
    pub(crate) fn ttl_millis(&self) -> Option<u64> {
        self.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))
    }

    /// Whether the options that are not recorded, and that can change while the store is open, are the same.
    pub(crate) fn has_same_unrecorded(&self, other: &KeyspaceOptions) -> bool {
        let unrecorded = |options: &KeyspaceOptions| {
            let filter = options.filter.as_ref().map(|filter| Arc::as_ptr(filter).cast::<()>());
            (filter, options.merge_operator.is_some(), options.keep_unreadable, options.fifo_tables)
        };
        unrecorded(self) == unrecorded(other)
    }

    /// Returns the `log` option, or `None` if the caller did not set it.
    pub(crate) fn chosen_log(&self) -> Option<bool> {
        (self.given.log || !self.log).then_some(self.log)
    }

    /// Returns an error if an option is out of range or conflicts with another.
    pub(crate) fn check(&self) -> Result<()> {
        if !(64..=1 << 20).contains(&self.block_bytes) {
            return Err(Error::invalid("block_bytes", "give a size between 64 bytes and 1 MiB"));
        }
        if let Some(compression) = self.compression.iter().find(|c| !c.is_available()) {
            let what =
                format!("{compression} is not built in; enable the feature `zstd`, or choose lz4 or none");
            return Err(Error::invalid("compression", what));
        }
        if self.filter_bits.iter().any(|&bits| bits > 64) {
            return Err(Error::invalid("filter_bits", "more than 64 bits a key gain nothing"));
        }
        if self.ttl.is_some() && self.fold.is_some() {
            return Err(Error::invalid("ttl", "a time to live would pass the fold by"));
        }
        if self.merge_operator.is_some() && (self.fold.is_some() || self.collector.is_some()) {
            let what = "folds and collectors do not take operands; use another keyspace";
            return Err(Error::invalid("merge_operator", what));
        }
        if let Some(operator) = self.merge_operator.as_deref().filter(|&one| has_reserved_name(one)) {
            let what = format!(
                "names that begin with `esker.` are reserved for built-in operators; give `{}` another name",
                operator.name()
            );
            return Err(Error::invalid("merge_operator", what));
        }
        if self.kind.len() > 255 {
            return Err(Error::invalid("kind", "give 255 bytes at most"));
        }
        if self.ttl_millis() == Some(0) {
            return Err(Error::invalid("ttl", "give a millisecond or more"));
        }
        match self.compaction {
            CompactionStrategy::Leveled { l0_trigger, ratio, table_bytes }
                if l0_trigger == 0 || ratio < 2 || table_bytes < 4096 =>
            {
                let what =
                    "leveled needs a trigger of at least 1, a ratio of at least 2, tables of at least 4 KiB";
                Err(Error::invalid("compaction", what))
            }
            CompactionStrategy::Tiered { runs: ..2, .. } => {
                Err(Error::invalid("compaction", "tiered needs at least 2 runs"))
            }
            _ => Ok(()),
        }
    }
}

/// Prints the options that were set, in one line, such as `format plain, ttl 3600s`. Empty if none were.
/// Leaves out hooks, `log`, `kind`, `fifo_tables` and `keep_unreadable`.
///
/// ```
/// use esker::{KeyspaceOptions, options::CompactionStrategy};
/// let options = KeyspaceOptions::new().block_bytes(8192).compaction(CompactionStrategy::Fifo { max_bytes: 1 << 30 });
/// assert_eq!(options.to_string(), "block_bytes 8192, compaction fifo max_bytes=1073741824");
/// ```
impl fmt::Display for KeyspaceOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Chosen::of(self).fmt(f)
    }
}

impl fmt::Debug for KeyspaceOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyspaceOptions")
            .field("format", &self.format)
            .field("compression", &self.compression)
            .field("filter_bits", &self.filter_bits)
            .field("block_bytes", &self.block_bytes)
            .field("compaction", &self.compaction)
            .field("ttl", &self.ttl)
            .field("log", &self.log)
            .field("filter", &self.filter)
            .field("fold", &self.fold)
            .field("collector", &self.collector)
            .field("merge_operator", &self.merge_operator)
            .field("kind", &self.kind)
            .field("keep_unreadable", &self.keep_unreadable)
            .finish()
    }
}
