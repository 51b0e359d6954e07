//! [`WriteOptions`]: the options of a single write.

use crate::options::Durability;

/// What a write waits for, and what it survives.
///
/// [`new`](WriteOptions::new) chooses a durability. `default()` leaves it to the
/// [store](crate::Builder::durability) or the transaction, as a write without options does.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// use esker::{Durability, Error, Writable, WriteOptions};
/// let options = WriteOptions::new(Durability::Synced).no_stall(true);
/// match db.with(options).put("k", "v") {
///     Err(Error::Busy { .. }) => println!("later"),
///     other => other?,
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WriteOptions {
    /// How durable the write must be before it counts as done. In options from `default()`, the store may ask
    /// for more.
    pub durability: Durability,
    /// Whether the write fails with [`Error::Busy`](crate::Error::Busy) instead of waiting while the store
    /// stops writers.
    pub no_stall: bool,
    /// Whether a [submitted](crate::Db::submit) write becomes durable only when somebody asks for it.
    pub deferred: bool,
    /// Whether the write stays out of the log.
    pub unlogged: bool,
    /// Whether the write may take a store in memory past its limit.
    pub unlimited: bool,
    is_durability_chosen: bool,
}

impl WriteOptions {
    /// Options for a write that waits for this durability. It also waits while the store slows or stops
    /// writers.
    pub fn new(durability: Durability) -> WriteOptions {
        WriteOptions { durability, is_durability_chosen: true, ..WriteOptions::default() }
    }

    /// Takes the durability from `default`, unless the program has chosen one or the write stays out of the
    /// log.
    #[inline]
    pub(crate) fn or_durability(mut self, default: impl FnOnce() -> Durability) -> WriteOptions {
        if !self.is_durability_chosen && !self.unlogged {
            self.durability = self.durability.max(default());
            self.is_durability_chosen = true;
        }
        self
    }

    /// Sets whether the write fails with [`Error::Busy`](crate::Error::Busy) instead of waiting while the
    /// store stops writers. While the store only slows writers, such a write is not delayed.
    #[must_use]
    pub fn no_stall(mut self, yes: bool) -> Self {
        self.no_stall = yes;
        self
    }

    /// Sets whether a [submitted](crate::Db::submit) write becomes durable only on request. A request is a
    /// call of [`Commit::begin`](crate::Commit::begin), [`wait`](crate::Commit::wait) or
    /// [`on_done`](crate::Commit::on_done) for this write or a later one. Syncing or closing the store is a
    /// request too. A program that submits many writes asks once, for the last one. One sync and one thread
    /// wake-up then serve all of them. The option has no effect on writes that are not submitted.
    #[must_use]
    pub fn deferred(mut self, yes: bool) -> Self {
        self.deferred = yes;
        self
    }

    /// Sets whether the write stays out of the log, as in a keyspace [without
    /// one](crate::KeyspaceOptions::log). It is durable after the next flush, [`sync`](crate::Db::sync),
    /// checkpoint or close. A crash before that loses it, even if later writes survive, and may keep only
    /// some keyspaces of a batch. [Readers in other processes](crate::Db::open_reader) see it from then on.
    /// It cannot be `Synced`.
    #[must_use]
    pub fn unlogged(mut self, yes: bool) -> Self {
        self.unlogged = yes;
        self
    }
}
