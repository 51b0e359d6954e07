//! Opens stores in memory: the ordinary engine over [`MemoryEnv`], with a size limit if the caller wants one.

use super::{Builder, Db};
use crate::error::{Error, Result};
use crate::fs::memory_env::{DIRECTORY, MemoryEnv};
use crate::in_memory::{Eviction, Limit, MemoryUsage};
use std::sync::Arc;

/// The memory budget of a store with a limit is an eighth of the limit, but at least this.
const MIN_BUDGET: u64 = 4 << 20;

/// # Keep a store in memory
impl Db {
    /// Creates an empty store in memory, without a size limit. It works like any other store, but touches no
    /// file. Its contents are gone with its last handle. A [`checkpoint`](Db::checkpoint) saves them as a
    /// store on disk.
    ///
    /// # Errors
    /// `Io` if the system gives no memory or no thread.
    ///
    /// ```
    /// let db = esker::Db::in_memory()?;
    /// db.put("planet/3", "Earth")?;
    /// assert_eq!(db.get("planet/3")?.unwrap(), "Earth");
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn in_memory() -> Result<Db> {
        Builder::new().in_memory()
    }

    /// How full the store is. `None` unless it has a [size limit](Builder::in_memory_limited).
    pub fn memory_usage(&self) -> Option<MemoryUsage> {
        self.handle
            .limit
            .as_ref()
            .filter(|_| !self.core().is_inherited())
            .map(|limit| limit.usage(self.core()))
    }
}

/// # Keep a store in memory
impl Builder {
    /// Like [`Db::in_memory`], with these options. The [environment](Builder::env) is not used.
    ///
    /// # Errors
    /// Those of [`Db::in_memory`]. `Invalid` if an option is not valid, or forbids creating a store.
    ///
    /// ```
    /// let db = esker::Db::builder().memory_budget(8 << 20).in_memory()?;
    /// assert_eq!(db.first()?, None);
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn in_memory(self) -> Result<Db> {
        self.in_memory_with(None)
    }

    fn in_memory_with(self, limit: Option<Box<Limit>>) -> Result<Db> {
        if self.settings.read_only || !self.settings.create_if_missing {
            let option = if self.settings.read_only { "read_only" } else { "create_if_missing" };
            return Err(Error::invalid(option, "a store in memory is always new; leave this option out"));
        }
        if limit.is_some() && self.pool.is_some() {
            return Err(Error::invalid(
                "pool",
                "a store with a size limit has a budget of its own; leave this option out",
            ));
        }
        let Builder { mut settings, pool } = self.env(Arc::new(MemoryEnv::default()));
        settings.is_in_memory = true;
        Db::open_with(settings, pool, DIRECTORY.as_ref(), limit)
    }

    /// Like [`in_memory`](Builder::in_memory), for a store whose keyspaces together hold at most `max_bytes`.
    /// Each key-value pair counts as the length of its value, plus twice the length of its key, plus 128
    /// bytes. Pairs that have expired or outlived their keyspace's time to live do not count.
    ///
    /// A write that exceeds the limit evicts other keys before it returns. If that cannot make enough room,
    /// it fails with [`Error::Full`] and changes nothing. Deletes, and other writes that need no more room,
    /// always work. A merge operand counts as if it were appended to the value, until the store reads the
    /// value to learn its real size. The store reads a value when its operands have added a sixteenth. It
    /// reads those of up to 64 KiB also before it refuses a write, for [`memory_usage`](Db::memory_usage),
    /// and after every merge if the operator has made more of an operand than its length. If a write with
    /// [`no_stall`](crate::WriteOptions::no_stall) would have to wait for its evictions, it leaves them to
    /// the next write.
    ///
    /// An eviction is an ordinary delete. Snapshots still see the key, and a transaction that has read it
    /// conflicts.
    ///
    /// The process needs up to about 2.5 times the limit, because old values stay until a compaction.
    /// Snapshots, ranges, subscriptions and [`Slice`](crate::Slice)s keep more memory in use. A very large
    /// value may be in memory several times. A keyspace with
    /// [`Fifo`](crate::options::CompactionStrategy::Fifo) keeps old values up to its own limit. The [memory
    /// budget](Builder::memory_budget) is lowered to an eighth of the limit, or to 4 MiB if that is more.
    /// Writers run one at a time, and lookups share one lock.
    ///
    /// For [feeds](crate::changes::Changes) that are not read, the store keeps a log of up to half the limit,
    /// or 4 MiB if that is more. A feed that needs more ends with [`Error::ChangesGone`].
    ///
    /// # Errors
    /// Those of [`in_memory`](Builder::in_memory). `Invalid` if `max_bytes` is 0.
    ///
    /// ```
    /// use esker::memory::Eviction;
    /// use esker::Db;
    /// let cache = Db::builder().in_memory_limited(1 << 20, Eviction::LeastRecentlyUsed)?;
    /// cache.put("front page", "<html>")?;
    /// for i in 0..5000u32 {
    ///     cache.put(i.to_be_bytes(), [0; 1000])?;
    ///     assert!(cache.contains_key("front page")?);
    /// }
    /// let usage = cache.memory_usage().unwrap();
    /// assert!(usage.used_bytes <= 1 << 20 && usage.evicted > 4000);
    /// # Ok::<(), esker::Error>(())
    /// ```
    pub fn in_memory_limited(mut self, max_bytes: u64, eviction: Eviction) -> Result<Db> {
        if max_bytes == 0 {
            return Err(Error::invalid("max_bytes", "give more than 0, or use `in_memory` for no limit"));
        }
        let limit = Limit::new(max_bytes, eviction, self.settings.key_owner);
        let budget = usize::try_from((max_bytes / 8).max(MIN_BUDGET)).unwrap_or(usize::MAX);
        self.settings.memory_budget = self.settings.memory_budget.min(budget);
        self.settings.keyspace_defaults = limit.fit(self.settings.keyspace_defaults);
        for options in self.settings.keyspace_options.values_mut() {
            *options = limit.fit(options.clone());
        }
        let db = self.in_memory_with(Some(Box::new(limit)))?;
        Limit::check(&db.options())?;
        db.core().retention.lock().feed_bytes = Some((max_bytes / 2).max(MIN_BUDGET));
        Ok(db)
    }
}
