//! The methods of [`Builder`] for layers.

use crate::api::Builder;
use crate::background::Pool;
use crate::options::{KeyspaceOptions, TableIo};
use std::sync::Arc;

#[doc(hidden)]
impl Builder {
    /// Chooses the options of keyspaces by name, for keyspaces without
    /// [`keyspace_options`](Builder::keyspace_options). If `choose` returns `None`, the
    /// [defaults](Builder::keyspace_defaults) apply. This is meant for layers that create keyspaces by a
    /// naming scheme and do not know which exist before the store is open. Options with a
    /// [kind](KeyspaceOptions::kind) apply only to keyspaces of that kind.
    ///
    /// `choose` is called while the store is opened, and when a keyspace is created or renamed. It must not
    /// use the store.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// use esker::{Db, KeyspaceOptions, layers::{Fold, Folded, Shadow}};
    /// use std::sync::Arc;
    ///
    /// /// Keeps the value that a key had first.
    /// struct First;
    ///
    /// impl Fold for First {
    ///     fn name(&self) -> &str {
    ///         "first"
    ///     }
    ///
    ///     fn fold(&self, shadow: &Shadow<'_>) -> Folded {
    ///         shadow.older.map_or(Folded::Newer, |older| Folded::Value(older.to_vec()))
    ///     }
    /// }
    ///
    /// let options = |name: &str| {
    ///     name.ends_with(".first").then(|| KeyspaceOptions::new().fold(Arc::new(First)).kind("first"))
    /// };
    /// let db = Db::open(dir.path())?;
    /// db.create_keyspace("seen.first", options("seen.first").unwrap())?;
    /// db.close()?;
    /// let db = Db::builder().keyspace_options_by(options).open(dir.path())?;
    /// db.keyspace("seen.first")?.put("k", "v")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keyspace_options_by(
        mut self,
        choose: impl Fn(&str) -> Option<KeyspaceOptions> + Send + Sync + 'static,
    ) -> Self {
        self.settings.keyspace_options_by = Some(Arc::new(choose));
        self
    }

    /// Sets whether a reader keeps to its [memory budget](Builder::memory_budget) at any price. A reader
    /// cannot flush, so it must hold all that its writer has not flushed: up to half of the writer's budget.
    /// If that exceeds its own budget, it tells its listeners and goes on. With this option, the opening or
    /// [`catch_up`](Db::catch_up) fails with `Invalid` instead, until the writer has flushed. Default
    /// `false`.
    pub fn strict_budget(mut self, yes: bool) -> Self {
        self.settings.strict_budget = yes;
        self
    }

    /// Like [`pool`](Builder::pool), but the store's memtables, batches and compactions also stay within a
    /// [budget](Builder::memory_budget) of `bytes`. So one busy store cannot take the whole pool. The block
    /// cache stays the pool's.
    pub fn pool_with_budget(mut self, pool: &Pool, bytes: usize) -> Self {
        self.settings.pool_share = bytes;
        self.pool = Some(pool.clone());
        self
    }

    /// The length at which a segment of the log is closed, in bytes: from 4 KiB to 1 GiB. Default a quarter
    /// of [`max_log_bytes`](Builder::max_log_bytes), but at least 1 MiB and at most 64 MiB.
    pub fn segment_bytes(mut self, bytes: u64) -> Self {
        self.settings.segment_bytes = Some(bytes);
        self
    }

    /// Whether the store becomes read-only when somebody removes its log or its directory. If not, writes
    /// succeed until it needs a new file, and are lost when it is closed. Default true.
    pub fn stop_if_removed(mut self, yes: bool) -> Self {
        self.settings.stop_if_removed = yes;
        self
    }

    /// The small tables of at least so many keyspaces share a file. With `usize::MAX`, each new table has a
    /// file of its own, named by its number. Default 16.
    pub fn bundles_from(mut self, keyspaces: usize) -> Self {
        self.settings.bundles_from = keyspaces;
        self
    }

    /// Whether a store may be created in a directory that holds other files. That of another engine is
    /// refused all the same, and `lost+found` is always allowed. Default false, which catches a mistyped
    /// path.
    pub fn allow_other_files(mut self, yes: bool) -> Self {
        self.settings.allow_other_files = yes;
        self
    }

    /// Makes a store with a [size limit](Builder::in_memory_limited) treat several keys as one. `owner_of`
    /// returns the key that a key is a *part* of, in the same keyspace, or `None` for an ordinary key. A part
    /// cannot own parts.
    ///
    /// A part is never evicted alone, and its use is a use of its owner. Once the owner is evicted, is
    /// deleted or has expired, the next write deletes its parts. So write the parts first, and then the
    /// owner: parts that still wait for one stay. A write fails with [`Error::Full`] if an owner and its
    /// parts, with all parts that wait, would exceed the limit. Beside other writers, write the owner with
    /// [`submit_if_kept`](Keyspace::submit_if_kept).
    ///
    /// ```
    /// use esker::memory::Eviction;
    /// use esker::Db;
    /// // `film#1` and `film#2` are parts of `film`.
    /// let builder = Db::builder().key_owner(|key| Some(&key[..key.iter().position(|&byte| byte == b'#')?]));
    /// let cache = builder.in_memory_limited(1 << 20, Eviction::LeastRecentlyUsed)?;
    /// cache.put("film#1", [0; 1000])?;
    /// cache.put("film", "1 part")?;
    /// for i in 0..5000 {
    ///     cache.put(format!("other {i}"), [0; 1000])?;
    ///     assert!(cache.contains_key("film")?);
    /// }
    /// assert!(cache.contains_key("film#1")?);
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn key_owner(mut self, owner_of: fn(&[u8]) -> Option<&[u8]>) -> Self {
        self.settings.key_owner = Some(owner_of);
        self
    }

    /// How the log is written, whatever [`table_io`](Builder::table_io) says. RocksDB has one option for
    /// each.
    pub fn log_io(mut self, log_io: TableIo) -> Self {
        self.settings.log_io = Some(log_io);
        self
    }

    /// Leaves it to the operating system when [`Buffered`](Durability::Buffered) writes reach the
    /// device, as RocksDB does.
    pub fn without_timed_syncs(mut self) -> Self {
        self.settings.syncs_on_time = false;
        self
    }

    /// Whether the builder has a [key](Builder::encryption_key).
    pub fn has_encryption_key(&self) -> bool {
        self.settings.master_key.is_some()
    }
}
