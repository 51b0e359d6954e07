//! [`Builder`]: the options for opening a store.

use super::Db;
use crate::background::Pool;
use crate::compaction::RateLimit;
use crate::error::Result;
use crate::event::EventListener;
use crate::fs::Env;
use crate::options::{Durability, KeyspaceOptions, Recovery, TableIo};
use crate::store::Settings;
use crate::tables::Cache;
use esker_table::TableFormat;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The options for opening a store. The defaults suit most stores.
///
/// Most of these options, such as durability, memory budget and threads, apply only until the store is
/// closed. Keyspace options are recorded in the store; see [`KeyspaceOptions`].
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// let db = esker::Db::builder().memory_budget(64 << 20).open(dir.path())?;
/// db.put("user/1", "ada")?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Default)]
#[must_use = "a builder does nothing until `open`"]
#[doc(alias("Options", "Config"))]
pub struct Builder {
    pub(crate) settings: Settings,
    pub(crate) pool: Option<Pool>,
}

/// # Open a store
///
/// Use [`open`](Db::open), or [`builder`](Db::builder) to set options.
impl Db {
    /// Opens the store in this directory with the default options. Creates it if there is none.
    ///
    /// # Errors
    /// See [`Builder::open`].
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::open(dir.path())?;
    /// assert!(db.get("nothing yet")?.is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn open(path: impl AsRef<Path>) -> Result<Db> {
        Builder::new().open(path)
    }

    /// Options for opening a store.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// let db = esker::Db::builder().memory_budget(32 << 20).open(dir.path())?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn builder() -> Builder {
        Builder::new()
    }
}

/// # Open or create a store
impl Builder {
    /// The defaults; the same as [`Db::builder`].
    pub fn new() -> Builder {
        Builder::default()
    }

    /// Opens the store in this directory.
    ///
    /// # Errors
    /// `Locked` if the store is already open, in this process or another. `NoStore` if there is none and it
    /// may not be created. `NotEmpty` if the path is a file, if the directory holds something else, or if it
    /// holds a store although [`error_if_exists`](Builder::error_if_exists) is set. `Corruption` or
    /// `MissingFile` if the store is damaged. `Unsupported` if it needs a newer version or an unknown table
    /// format. `Invalid` if an option is not valid, or if the options lack the fold or collector that a
    /// keyspace was written with. `WrongKey` if the [key](Builder::encryption_key) is wrong or missing. `Io`
    /// if the operating system fails.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{Db, Error};
    /// let missing = dir.path().join("missing");
    /// let refused = Db::builder().create_if_missing(false).open(&missing);
    /// assert!(matches!(refused, Err(Error::NoStore { .. })));
    /// let db = Db::builder().memory_budget(64 << 20).open(&missing)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn open(self, path: impl AsRef<Path>) -> Result<Db> {
        Db::open_with(self.settings, self.pool, path.as_ref(), None)
    }

    /// Whether to create a store if there is none. Default true.
    pub fn create_if_missing(mut self, yes: bool) -> Self {
        self.settings.create_if_missing = yes;
        self
    }

    /// Whether it is an error if the store exists. Default false.
    pub fn error_if_exists(mut self, yes: bool) -> Self {
        self.settings.error_if_exists = yes;
        self
    }

    /// Lets the opening wait for up to this time while the store is open elsewhere, before it fails with
    /// `Locked`. So the runs of a command may overlap. Those that wait get the store in no certain order. By
    /// default it does not wait.
    pub fn wait_for_lock(mut self, limit: Duration) -> Self {
        self.settings.lock_wait = limit;
        self
    }

    /// Opens the store for reading only, and locks writers out. The log is replayed in memory, and nothing on
    /// disk changes. Several programs may do so at once. To read beside a writer, use
    /// [`open_reader`](Builder::open_reader). Default false.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # esker::Db::open(dir.path())?.put("k", "v")?;
    /// let db = esker::Db::builder().read_only(true).open(dir.path())?;
    /// assert_eq!(db.get("k")?.unwrap(), "v");
    /// assert!(db.put("k", "w").is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn read_only(mut self, yes: bool) -> Self {
        self.settings.read_only = yes;
        self
    }

    /// What to do if the end of the log is damaged. Default [`Recovery::TolerateTornTail`].
    pub fn recovery(mut self, recovery: Recovery) -> Self {
        self.settings.recovery = recovery;
        self
    }
}

/// # Limit memory
///
/// Set [`memory_budget`](Builder::memory_budget). For many stores in one process, use a
/// [`pool`](Builder::pool).
impl Builder {
    /// The memory budget in bytes. Memtables get at most half of it. The block cache gets a quarter, plus the
    /// unused part of the memtables' half. Compaction and open tables get the rest. Memory maps of files
    /// belong to the operating system and do not count. A commit above half of the budget is [a large
    /// one](crate#large-commits). Default 256 MiB, at least [`MIN_MEMORY_BUDGET`](crate::MIN_MEMORY_BUDGET).
    #[doc(alias("block_cache", "cache_size"))]
    pub fn memory_budget(mut self, bytes: usize) -> Self {
        self.settings.memory_budget = bytes;
        self
    }

    /// Lets the store use the memory and the threads of a pool, instead of its own
    /// [budget](Builder::memory_budget) and [threads](Builder::background_threads).
    pub fn pool(self, pool: &Pool) -> Self {
        self.pool_with_budget(pool, usize::MAX)
    }

    /// Lets the store keep its blocks in this cache, and not in its own or its pool's. The
    /// [budget](Builder::memory_budget) then limits only memtables, batches and compactions.
    pub fn cache(mut self, cache: &Cache) -> Self {
        self.settings.cache = Some(cache.clone());
        self
    }

    /// Keeps all memtables together near this many bytes, if that is less than half of the
    /// [budget](Builder::memory_budget). Use it for a large cache beside small memtables. It counts as at
    /// least half of [`MIN_MEMORY_BUDGET`](crate::MIN_MEMORY_BUDGET).
    #[doc(alias = "write_buffer_size")]
    pub fn max_memtable_bytes(mut self, bytes: usize) -> Self {
        self.settings.max_memtable_bytes = bytes;
        self
    }
}

/// # Set durability, and how files are used
///
/// Most programs set only [`durability`](Builder::durability).
impl Builder {
    /// The durability of all writes and transactions that do not specify one. By default, transactions are
    /// [`Synced`](Durability::Synced), and [`put`](crate::Keyspace::put) and other writes are
    /// [`Buffered`](Durability::Buffered). Keyspaces without a log always use `Buffered`.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.settings.durability = Some(durability);
        self
    }

    /// Flushes the memtables that keep more than about this many bytes of the log on disk, which an opening
    /// after a crash must read. At most and by default the [budget](Builder::memory_budget), and at least
    /// [`MIN_MEMORY_BUDGET`](crate::MIN_MEMORY_BUDGET).
    #[doc(alias("wal", "max_total_wal_size"))]
    pub fn max_log_bytes(mut self, bytes: u64) -> Self {
        self.settings.max_log_bytes = bytes;
        self
    }

    /// Whether the store holds a [reserve](crate#a-full-disk) of disk space. Turn it off if the file system
    /// has more room than it reports, as ext4 has for root. The store then writes until the disk refuses, and
    /// may have no room left to compact. Default `true`.
    pub fn reserve_space(mut self, yes: bool) -> Self {
        self.settings.reserve_space = yes;
        self
    }

    /// How tables are read and the log is written. Default [`TableIo::Mmap`].
    pub fn table_io(mut self, table_io: TableIo) -> Self {
        self.settings.table_io = table_io;
        self
    }

    /// Adds a table format to the built-in ones. Tables of this format can then be read, and
    /// [`KeyspaceOptions::format`] can name it. A store with a table of an unknown format opens only for
    /// reading. The format may take the name of any built-in one but `block` and `plain`.
    pub fn table_format(mut self, format: Arc<dyn TableFormat>) -> Self {
        self.settings.formats.push(format);
        self
    }

    /// The environment: files, clock and background work. Default [`LocalEnv`](crate::env::LocalEnv).
    pub fn env(mut self, env: Arc<dyn Env>) -> Self {
        self.settings.env = env;
        self
    }
}

/// # Set the options of keyspaces
///
/// Use [`keyspace_options`](Builder::keyspace_options) for each keyspace that needs any.
impl Builder {
    /// Sets options for the keyspace `name`. Pass its hooks, which the store cannot record, and any options
    /// that you want to change. Other options that were set for this keyspace keep their values. Its recorded
    /// [defaults](Builder::keyspace_defaults) are dropped. This does not create the keyspace, but applies if
    /// it is created later; see [`Db::keyspace_or_create`].
    ///
    /// If the program then gives an option another value, with [`Db::create_keyspace`] or
    /// [`set_options`](crate::Keyspace::set_options), that value wins. It also wins at later openings, until
    /// the builder's value for that option changes.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{Db, KeyspaceOptions, options::{ByLevel, Compression}};
    /// let options = || KeyspaceOptions::new().compression(ByLevel::all(Compression::None));
    /// let db = Db::open(dir.path())?;
    /// db.create_keyspace("plain", options())?;
    /// db.close()?;
    /// let db = Db::builder().keyspace_options("plain", options()).open(dir.path())?;
    /// db.keyspace("plain")?.put("k", "v")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keyspace_options(mut self, name: impl Into<String>, options: KeyspaceOptions) -> Self {
        self.settings.keyspace_options.insert(name.into(), options);
        self
    }

    /// Sets the default options for all keyspaces, including those that are created while the store is open.
    /// The defaults do not apply to a keyspace that gets [its own options](Builder::keyspace_options) from
    /// this builder. An option that was ever set explicitly for a keyspace overrides its default. The store
    /// records the defaults. They stay in effect until the store is opened with other defaults, or with
    /// options for that keyspace. A keyspace takes no default that conflicts with its own options, such as a
    /// time to live if it has a fold.
    ///
    /// A time to live or a FIFO limit that the store already has as a default does not spread to a keyspace
    /// that was created without it, for example by another program.
    /// [`set_options`](crate::Keyspace::set_options) gives it to that keyspace. The store records defaults
    /// only in the keyspaces that took them. If none has, they count as new, and spread.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{Db, KeyspaceOptions, options::ByLevel};
    /// let plain = KeyspaceOptions::new().format(ByLevel::all("plain".to_owned()));
    /// Db::builder().keyspace_defaults(plain).open(dir.path())?.close()?;
    /// assert_eq!(Db::open(dir.path())?.options().to_string(), "format plain");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keyspace_defaults(mut self, options: KeyspaceOptions) -> Self {
        self.settings.keyspace_defaults = options;
        self
    }

    /// Whether an option that [`set_options`](crate::Keyspace::set_options) has changed in an earlier run
    /// still wins over the same [`keyspace_options`](Builder::keyspace_options) as then. Default true. With
    /// `false`, those hold from the start, also if they delete more.
    pub fn keep_changed_options(mut self, yes: bool) -> Self {
        self.settings.keep_changed_options = yes;
        self
    }
}

/// # Limit and watch background work
impl Builder {
    /// The number of threads for flushes and compactions, from 1 to 64. Each takes flushes first, and of
    /// several, compactions leave one free. If the system supports it, they run at a lower priority than the
    /// program's own threads. By default one thread may compact for each core that the process may use, and
    /// for each 32 MiB of the [budget](Builder::memory_budget): at least 2 and at most 32. A large compaction
    /// is divided among those that are free, but takes all cores only if writers wait for it. A flush starts
    /// up to this number of threads for itself, if one cannot keep up with the writers, or if the program has
    /// called `flush`.
    pub fn background_threads(mut self, threads: usize) -> Self {
        self.settings.background_threads = Some(threads);
        self
    }

    /// Lets the store's compactions share a limit with those of other stores. By default it has [its
    /// own](Db::set_compaction_rate).
    pub fn compaction_rate(mut self, limit: &RateLimit) -> Self {
        self.settings.compaction_rate = Some(limit.clone());
        self
    }

    /// Opens the keyspace `name` with its compactions [paused](crate::Keyspace::pause_compaction), if it
    /// exists.
    pub fn pause_compaction(mut self, name: impl Into<String>) -> Self {
        self.settings.paused.push(name.into());
        self
    }

    /// Adds a listener for the engine's events.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{Db, stats::Event};
    /// use std::sync::Arc;
    /// let listener = |event: &Event| {
    ///     if let Event::ReadOnly { reason } = event {
    ///         eprintln!("no more writes: {reason}");
    ///     }
    /// };
    /// let db = Db::builder().listener(Arc::new(listener)).open(dir.path())?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn listener(mut self, listener: Arc<dyn EventListener>) -> Self {
        self.settings.listeners.push(listener);
        self
    }
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder")
            .field("env", &self.settings.env)
            .field("read_only", &self.settings.read_only)
            .field("memory_budget", &self.settings.memory_budget)
            .field("durability", &self.settings.durability)
            .field("table_io", &self.settings.table_io)
            .field("recovery", &self.settings.recovery)
            .finish_non_exhaustive()
    }
}
