//! [`PlainKeyspace`]: a keyspace with keys and values as the user wrote them, and a single copy.
//!
//! The engine stores the expiry of a key with its value, and hides the value once it has expired. [`super::expired`] removes
//! expired values from disk.
//!
//! A write is acknowledged once it is durable, and becomes visible shortly before. Reads run on the thread of the connection:
//! they take microseconds, and the number of LSM levels limits how much they read from the device.

use super::locks::{KeyLocks, Stripes};
use super::value::{Change, Expiry, StoredValue, millis_of, time_of};
use super::watch::Watches;
use esker::{Commit, Db, Durability, Keyspace, ReadOptions, WriteBatch, WriteOptions};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use xxhash_rust::xxh3::xxh3_64;

/// Returns the hash that assigns `key` to a lock. The hash is neither stored nor sent, so the function may change between
/// releases.
pub(crate) fn hash(key: &[u8]) -> u64 {
    xxh3_64(key)
}

/// Why a plain keyspace refuses writes while it is being converted to a replicated one.
pub(crate) const ADOPTING: &str =
    "the keyspace is being adopted by the cluster and accepts writes again when that is done";

/// A plain keyspace that is served.
#[derive(Debug)]
pub(crate) struct PlainKeyspace {
    pub(crate) db: Db,
    pub(crate) data: Keyspace,
    pub(crate) locks: KeyLocks,
    pub(super) watches: Watches,
    /// The earliest known expiry of a key that is not removed yet. `u64::MAX` if there is none.
    pub(super) next_expiry: AtomicU64,
    /// Whether writes are refused. A writer checks this flag while it holds its key's lock. So once `close` has set the flag and
    /// taken every lock, no write is in progress.
    closed: AtomicBool,
    durability: Durability,
}

/// How many keys there are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyCounts {
    pub(crate) keys: u64,
    /// The keys with an expiry.
    pub(crate) expiring: u64,
}

impl PlainKeyspace {
    /// Opens the keyspace of this name, and creates it if it does not exist.
    pub(crate) fn open(db: &Db, name: &str, durability: Durability) -> esker::Result<PlainKeyspace> {
        let data = match db.keyspace(name) {
            Err(esker::Error::NoSuchKeyspace { .. }) => db.create_keyspace(name, Default::default())?,
            other => other?,
        };
        Ok(PlainKeyspace {
            db: db.clone(),
            data,
            locks: KeyLocks::new(),
            watches: Watches::default(),
            next_expiry: AtomicU64::new(u64::MAX),
            closed: AtomicBool::new(false),
            durability,
        })
    }

    /// Reads a key.
    pub(crate) fn get(&self, key: &[u8]) -> esker::Result<Option<StoredValue>> {
        self.get_with(key, &ReadOptions::default())
    }

    /// Reads several keys from one state of the store.
    pub(crate) fn get_many<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> esker::Result<Vec<Option<StoredValue>>> {
        let options = ReadOptions::new().snapshot(&self.db.snapshot());
        keys.map(|key| self.get_with(key, &options)).collect()
    }

    fn get_with(&self, key: &[u8], options: &ReadOptions) -> esker::Result<Option<StoredValue>> {
        let found = self.data.get_expiring_with(key, options)?;
        Ok(found.map(|(value, time)| StoredValue { value, expires_at: time.map(millis_of) }))
    }

    /// Adds a put to `batch`, and returns when the key will expire. `stored` is the key's current value, which only
    /// `Expiry::Keep` needs.
    pub(crate) fn put_to(
        &self,
        batch: &mut WriteBatch,
        key: &[u8],
        value: &[u8],
        expiry: Expiry,
        stored: Option<&StoredValue>,
    ) -> Option<u64> {
        let expires_at = match expiry {
            Expiry::Never => None,
            Expiry::Keep => stored.and_then(|stored| stored.expires_at),
            Expiry::At(at) => Some(at),
        };
        match expires_at {
            None => self.data.put_to(batch, key, value),
            Some(at) => self.data.put_expiring_to(batch, key, value, time_of(at)),
        };
        expires_at
    }

    /// Marks `key` as changed for the clients that `WATCH` it, and updates `next_expiry`. The caller must hold the key's lock.
    pub(crate) fn note_write(&self, key: &[u8], expires_at: Option<u64>) {
        self.watches.touch(key);
        self.note_expiry(expires_at);
    }

    /// Reads a key, decides on a change, and writes it. Nobody else writes the key in between. If `decide` returns an error,
    /// nothing is written.
    pub(crate) fn modify<'a, R, E: From<esker::Error>>(
        &self,
        key: &[u8],
        decide: impl FnOnce(Option<&StoredValue>) -> Result<(Change<'a>, R), E>,
    ) -> Result<(Option<Commit>, R), E> {
        let _held = self.locks.exclusive(Stripes::of(hash(key)));
        let stored = self.get(key)?;
        let (change, result) = decide(stored.as_ref())?;
        let mut batch = WriteBatch::new();
        self.change_to(&mut batch, key, change, stored.as_ref());
        if batch.is_empty() {
            return Ok((None, result));
        }
        Ok((Some(self.submit(&batch)?), result))
    }

    /// Like [`modify`](PlainKeyspace::modify), for several keys. `decide` gets what each key holds, and returns a change for
    /// each.
    pub(crate) fn modify_many<'k, E: From<esker::Error>>(
        &self,
        keys: impl Iterator<Item = &'k [u8]> + Clone,
        decide: impl FnOnce(&[Option<StoredValue>]) -> Result<Vec<Change<'k>>, E>,
    ) -> Result<Option<Commit>, E> {
        let mut stripes = Stripes::default();
        keys.clone().for_each(|key| stripes.add(Stripes::of(hash(key))));
        let _held = self.locks.exclusive(stripes);
        let stored_values = keys.clone().map(|key| self.get(key)).collect::<Result<Vec<_>, _>>()?;
        let changes = decide(&stored_values)?;
        let mut batch = WriteBatch::new();
        for ((key, change), stored) in keys.zip(changes).zip(&stored_values) {
            self.change_to(&mut batch, key, change, stored.as_ref());
        }
        if batch.is_empty() {
            return Ok(None);
        }
        Ok(Some(self.submit(&batch)?))
    }

    /// Adds `change` to `batch`. `stored` is the current value of `key`.
    fn change_to(
        &self,
        batch: &mut WriteBatch,
        key: &[u8],
        change: Change<'_>,
        stored: Option<&StoredValue>,
    ) {
        let expires_at = match (change, stored) {
            (Change::None, _) | (Change::Expire(_), None) => return,
            (Change::Put(value, expiry), _) => self.put_to(batch, key, &value, expiry, stored),
            (Change::Expire(expiry), Some(old)) => self.put_to(batch, key, &old.value, expiry, stored),
            (Change::Delete, _) => {
                self.data.delete_to(batch, key);
                None
            }
        };
        self.note_write(key, expires_at);
    }

    /// Writes `batch` and makes it visible, without waiting for durability. Blocks during a write stall, but first moves this
    /// thread's other tokio tasks to another thread.
    pub(crate) fn submit(&self, batch: &WriteBatch) -> esker::Result<Commit> {
        self.submit_with(batch, WriteOptions::new(self.durability))
    }

    /// Like [`submit`](PlainKeyspace::submit), but the batch becomes durable only on request, such as a call of
    /// [`Commit::begin`].
    pub(crate) fn submit_deferred(&self, batch: &WriteBatch) -> esker::Result<Commit> {
        self.submit_with(batch, WriteOptions::new(self.durability).deferred(true))
    }

    fn submit_with(&self, batch: &WriteBatch, options: WriteOptions) -> esker::Result<Commit> {
        if self.closed.load(Ordering::Acquire) {
            return Err(esker::Error::ReadOnly { reason: ADOPTING.into() });
        }
        match self.db.submit(batch, options.no_stall(true)) {
            Err(esker::Error::Busy { .. }) => tokio::task::block_in_place(|| self.db.submit(batch, options)),
            other => other,
        }
    }

    /// Refuses writes from now on. Earlier writes are visible when this returns.
    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        drop(self.locks.exclusive(Stripes::ALL));
    }

    /// Accepts writes again.
    pub(super) fn reopen(&self) {
        self.closed.store(false, Ordering::Release);
    }

    /// Deletes every key.
    pub(crate) fn clear(&self) -> esker::Result<Commit> {
        let _held = self.locks.exclusive(Stripes::ALL);
        // If a key cannot be read, it counts as existing.
        self.watches.touch_all(|key| !matches!(self.get(key), Ok(None)));
        let mut batch = WriteBatch::new();
        self.data.delete_range_to(&mut batch, ..);
        self.submit(&batch)
    }

    /// Counts the keys.
    pub(crate) fn count(&self) -> esker::Result<KeyCounts> {
        let mut counts = KeyCounts { keys: 0, expiring: 0 };
        let mut cursor = self.data.cursor_with(&ReadOptions::new().fill_cache(false))?;
        let mut more = cursor.seek_first()?;
        while more {
            counts.keys += 1;
            counts.expiring += u64::from(cursor.expires_at().is_some());
            more = cursor.next()?;
        }
        Ok(counts)
    }

    /// Calls `visit` for each key from `from` on, in order, until `visit` returns `Break`.
    pub(crate) fn visit(
        &self,
        from: &[u8],
        mut visit: impl FnMut(&[u8]) -> ControlFlow<()>,
    ) -> esker::Result<()> {
        let mut cursor = self.data.cursor_with(&ReadOptions::new().fill_cache(false))?;
        let mut more = cursor.seek(from)?;
        while more && visit(cursor.key()).is_continue() {
            more = cursor.next()?;
        }
        Ok(())
    }
}
