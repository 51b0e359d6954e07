//! Reads and writes of keyspaces with one replica, on a node that is the only member of its cluster. They
//! need no coordinator, so the server calls them directly.
//!
//! Tombstones and expired values normally stay until all replicas have them, because a replica that missed a
//! delete must learn of it. If there is only one replica, they can be removed at once.

use super::engine::{Engine, deferred, no_stall};
use super::failure::StoreFailure;
use super::keys::{RecordBatch, Stripes};
use super::keyspace::KeyspaceId;
use super::layout;
use super::operation::Change;
use super::record::each_intact;
use super::replicated::pages::{self, Keys};
use super::replicated::{CLEARED, ReplicatedKeyspace, Value};
use super::store::Store;
use crate::causality::{SiblingSet, VectorClock};
use crate::ring::Token;
use esker::{Commit, Durability, ReadOptions, Slice, WriteOptions};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

/// What an update does with a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Changes nothing.
    Keep,
    /// Stores a value.
    Put {
        /// The value.
        value: Slice,
        /// When the value expires, in milliseconds since 1970.
        expires_at: Option<u64>,
    },
    /// Deletes the key.
    Delete,
}

impl Update {
    /// The change of a key that has the value `now`. `None` if nothing changes.
    fn change_of(self, now: &Value) -> Option<Change> {
        match self {
            Update::Put { value, expires_at } => Some(Change::Put { value, expires_at }),
            Update::Delete if now.is_some() => Some(Change::Delete),
            Update::Delete | Update::Keep => None,
        }
    }
}

/// A key with its new value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The key.
    pub key: Slice,
    /// The value.
    pub value: Slice,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at: Option<u64>,
}

/// Identifies one state of a key, for conditional updates. The version changes with each write of the key,
/// and sometimes without a write. So a conditional update may fail needlessly, but never succeeds wrongly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyVersion {
    clock: VectorClock,
    has_siblings: bool,
    /// If the key has no siblings, the count of removals in its stripe; otherwise 0. Without it, the version
    /// would be unchanged after a record was created and removed again.
    removals: u64,
    /// Later removals than this one were of other keys.
    last_removal: u64,
}

impl KeyVersion {
    /// `set` is what the key holds, and `removals` gives the two counts.
    fn of(
        replicated: &ReplicatedKeyspace,
        storage_key: &[u8],
        set: &SiblingSet,
        removals: impl FnOnce() -> (u64, u64),
    ) -> Result<KeyVersion, StoreFailure> {
        if !set.siblings().is_empty() {
            return Ok(KeyVersion {
                clock: set.clock().clone(),
                has_siblings: true,
                ..KeyVersion::default()
            });
        }
        // A clear does not write a key that has nothing to delete.
        let own = replicated.read_uncleared(storage_key)?;
        let (clock, (removals, last_removal)) = (own.as_ref().unwrap_or(set).clock().clone(), removals());
        Ok(KeyVersion { clock, has_siblings: false, removals, last_removal })
    }

    /// Whether the key was not written since it had the version `earlier`. For a version that
    /// [`Store::update_all`] has given, this is more exact than `==`: it ignores some ten thousand removals
    /// of other keys.
    pub fn is_unwritten_since(&self, earlier: &KeyVersion) -> bool {
        self.clock == earlier.clock
            && self.has_siblings == earlier.has_siblings
            && self.last_removal <= earlier.removals
            && earlier.removals <= self.removals
    }
}

/// The value and the state of a key, for a later conditional update.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The newest visible value.
    pub value: Value,
    /// The state of the key.
    pub version: KeyVersion,
}

/// The progress of a sweep.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    /// The number of removed records.
    pub removed: usize,
    /// How many of them had an expired value. The others were deleted.
    pub expired: usize,
    /// Where to continue; `None` at the end.
    pub next: Option<Vec<u8>>,
}

impl Store {
    /// Reads a key. Returns its newest visible value, and when that expires.
    ///
    /// # Errors
    /// `NoSuchKeyspace`; `Unreadable` if the record or the value is damaged; `Engine` for other errors of the
    /// engine.
    pub fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        wall_millis: u64,
    ) -> Result<Option<(Slice, Option<u64>)>, StoreFailure> {
        let replicated = self.records.keyspaces.get(keyspace)?;
        let storage_key = layout::storage_key_of(Token::of_key(key), key);
        let separate = |_: &Slice| self.records.read_at(&replicated, &storage_key, true);
        replicated.get(&storage_key, wall_millis, &ReadOptions::new(), separate)
    }

    /// Returns the sync that the answer to a read of `key` must wait for, if any: see
    /// [`esker::Keyspace::pending_sync`].
    pub fn pending_sync(&self, keyspace: KeyspaceId, key: Option<&[u8]>) -> Option<Commit> {
        let replicated = self.records.keyspaces.get(keyspace).ok()?;
        let storage_key = key.map(|key| layout::storage_key_of(Token::of_key(key), key));
        let of_clear = || replicated.bodies.pending_sync(Some(CLEARED));
        replicated.heads.pending_sync(storage_key.as_deref()).or_else(of_clear)
    }

    /// Reads several keys from one snapshot. Returns the newest visible value of each.
    ///
    /// # Errors
    /// Those of [`get`](Store::get).
    pub fn get_all<'k>(
        &self,
        keyspace: KeyspaceId,
        keys: impl Iterator<Item = &'k [u8]>,
        wall_millis: u64,
    ) -> Result<Vec<Value>, StoreFailure> {
        let replicated = self.records.keyspaces.get(keyspace)?;
        let (options, mut storage_key) = (ReadOptions::new().snapshot(&self.db().snapshot()), Vec::new());
        keys.map(|key| {
            layout::storage_key(&mut storage_key, Token::of_key(key), key);
            replicated.get(&storage_key, wall_millis, &options, |head| replicated.decode(&storage_key, head))
        })
        .collect()
    }

    /// Reads the value and the state of a key.
    ///
    /// # Errors
    /// Those of [`get`](Store::get).
    pub fn see(&self, keyspace: KeyspaceId, key: &[u8], wall_millis: u64) -> Result<Seen, StoreFailure> {
        let (replicated, token) = (self.records.keyspaces.get(keyspace)?, Token::of_key(key));
        let storage_key = layout::storage_key_of(token, key);
        // Read the removal counter before the record. If the record is removed during this call, the returned
        // version then differs from the key's next version.
        let removals = self.records.stripes.lock(Stripes::index_of(token)).removals.count;
        let set = self.records.read_at(&replicated, &storage_key, true)?;
        let value = replicated.newest_value(&storage_key, &set, wall_millis, &ReadOptions::new())?;
        Ok(Seen { value, version: KeyVersion::of(&replicated, &storage_key, &set, || (removals, removals))? })
    }

    /// Lists keys that have a value, in the order of their storage keys, from `from` on. Returns up to
    /// `limit` keys and reads at most `records` records. For keyspaces with one replica.
    ///
    /// # Errors
    /// `NoSuchKeyspace`; `Unreadable` if a record is damaged; `Engine` for other errors of the engine.
    pub fn keys(
        &self,
        keyspace: KeyspaceId,
        from: &[u8],
        limit: usize,
        records: usize,
        wall_millis: u64,
    ) -> Result<Keys, StoreFailure> {
        pages::keys(&*self.records.keyspaces.get(keyspace)?, from, (limit, records), wall_millis)
    }

    /// Lists the [pages of collections](super::is_collection_page) among `records` records, from the storage
    /// key `from` on.
    ///
    /// # Errors
    ///
    /// Those of [`keys`](Store::keys).
    pub fn collection_pages(
        &self,
        keyspace: KeyspaceId,
        from: &[u8],
        records: usize,
    ) -> Result<Keys, StoreFailure> {
        let (replicated, mut keys) = (self.records.keyspaces.get(keyspace)?, Vec::new());
        let next = each_intact(&replicated.heads, from, records, |storage_key, head| {
            if layout::is_of_collection_page(storage_key)
                && replicated.cleared.end(storage_key, head)?.is_some()
            {
                keys.extend(layout::user_key(storage_key));
            }
            Ok(true)
        })?;
        Ok(Keys { keys, next })
    }

    /// Removes a key without a tombstone. That becomes durable with a later write.
    ///
    /// # Errors
    ///
    /// Those of [`update`](Store::update).
    pub fn remove(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        durability: Durability,
    ) -> Result<(), StoreFailure> {
        let replicated = self.records.keyspaces.for_key(keyspace, key)?;
        let stripe = &mut *self.records.stripes.lock_key(key);
        let (before, _) = replicated.read_previous(&stripe.storage_key)?;
        self.records.remove(&replicated, stripe, &before, deferred(durability)).map(drop)
    }

    /// Reads `key`, calls `change` with its newest value, and writes the result. This is atomic: no other
    /// write of the key can interleave. The write replaces all siblings.
    ///
    /// `change` runs under a lock. It must be quick and must not use the store. Returns the second value that
    /// `change` returned, and a [`Commit`] that reports when the write is durable. There is no commit if
    /// nothing was written.
    ///
    /// # Errors
    /// Those of [`get`](Store::get); `TooLong`; `ReadOnly`; `Busy` if the engine is too far behind. Nothing
    /// was written then.
    pub fn update<T>(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        wall_millis: u64,
        durability: Durability,
        change: impl FnOnce(Option<&[u8]>, Option<u64>) -> (Update, T),
    ) -> Result<(T, Option<Commit>), StoreFailure> {
        self.update_with(keyspace, key, wall_millis, WriteOptions::new(durability), change)
    }

    /// Like [`update`](Store::update), with options for the write. So it can be
    /// [deferred](WriteOptions::deferred).
    ///
    /// # Errors
    /// Those of [`update`](Store::update).
    pub fn update_with<T>(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        wall_millis: u64,
        options: WriteOptions,
        change: impl FnOnce(Option<&[u8]>, Option<u64>) -> (Update, T),
    ) -> Result<(T, Option<Commit>), StoreFailure> {
        let replicated = self.records.keyspaces.for_key(keyspace, key)?;
        let stripe = &mut *self.records.stripes.lock_key(key);
        let (before, mut set) = replicated.read_previous(&stripe.storage_key)?;
        let value = replicated.newest_value(&stripe.storage_key, &set, wall_millis, &ReadOptions::new())?;
        let (update, given) = match &value {
            Some((bytes, expires_at)) => change(Some(bytes), *expires_at),
            None => change(None, None),
        };
        let commit = match update.change_of(&value) {
            None => return Ok((given, None)),
            Some(Change::Delete) => {
                self.records.remove(&replicated, stripe, &before, options.no_stall(true))?
            }
            Some(change) => {
                self.records.replace_all(
                    &replicated,
                    &mut set,
                    change,
                    wall_millis,
                    Engine::submit_or_wait,
                )?;
                stripe.batch.clear().put(&replicated, &stripe.storage_key, &before, &set)?;
                stripe.batch.submit_or_wait(&self.engine, &replicated, options.no_stall(true))?
            }
        };
        Ok((given, Some(commit)))
    }

    /// Reads `keys`, calls `change` with their values, and writes the updates that it returns. This is
    /// atomic: no other write of these keys can interleave, and all updates become visible and durable
    /// together. If a key occurs more than once, the last of its updates that changes something wins.
    ///
    /// `change` runs under locks. It must be quick and must not use the store. The [`Commit`] reports when
    /// the writes are durable; there is none if nothing was written.
    ///
    /// # Errors
    /// Those of [`update`](Store::update), and the error of `change`. Nothing was written then.
    pub fn update_all<T, E: From<StoreFailure>>(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        wall_millis: u64,
        durability: Durability,
        change: impl FnOnce(&[Seen]) -> Result<(Vec<Update>, T), E>,
    ) -> Result<(T, Option<Commit>), E> {
        self.update_all_with(keyspace, keys, wall_millis, WriteOptions::new(durability), change)
    }

    /// Like [`update_all`](Store::update_all), with options for the write. So it can be
    /// [deferred](WriteOptions::deferred).
    ///
    /// # Errors
    /// Those of [`update_all`](Store::update_all).
    pub fn update_all_with<T, E: From<StoreFailure>>(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        wall_millis: u64,
        options: WriteOptions,
        change: impl FnOnce(&[Seen]) -> Result<(Vec<Update>, T), E>,
    ) -> Result<(T, Option<Commit>), E> {
        let replicated = self.records.keyspaces.get(keyspace)?;
        keys.iter().try_for_each(|key| layout::check_key(key))?;
        let held = self.records.stripes.lock_keys(keys.iter().copied());
        let (mut storage_key, mut before, mut seen) = (Vec::new(), Vec::new(), Vec::new());
        for key in keys {
            let token = Token::of_key(key);
            layout::storage_key(&mut storage_key, token, key);
            let (replaced, set) = replicated.read_previous(&storage_key)?;
            let value = replicated.newest_value(&storage_key, &set, wall_millis, &ReadOptions::new())?;
            let stripe = held.binary_search_by_key(&Stripes::index_of(token), |(index, _)| *index);
            let removals = stripe.map(|at| &held[at].1.removals);
            let removals = || removals.map_or((0, 0), |removals| (removals.count, removals.last_of(token)));
            seen.push(Seen { value, version: KeyVersion::of(&replicated, &storage_key, &set, removals)? });
            before.push((replaced, set));
        }
        let (updates, given) = change(&seen)?;
        let (mut batch, mut written) = (RecordBatch::new(&self.engine.config), BTreeSet::new());
        for ((key, (replaced, mut set)), (seen, update)) in
            keys.iter().zip(before).zip(seen.iter().zip(updates)).rev()
        {
            let Some(change) = update.change_of(&seen.value).filter(|_| written.insert(*key)) else {
                continue;
            };
            self.records.replace_all(&replicated, &mut set, change, wall_millis, Engine::submit_or_wait)?;
            layout::storage_key(&mut storage_key, Token::of_key(key), key);
            batch.put(&replicated, &storage_key, &replaced, &set)?;
        }
        Ok((given, self.submit_any(&replicated, &batch, options.no_stall(true))?))
    }

    /// Writes `pairs` atomically. If a key occurs more than once, its last pair wins. Each write replaces all
    /// siblings of its key. Returns a [`Commit`], or `None` if `pairs` is empty. The caller must
    /// [begin](Commit::begin) the commit, which then makes the writes durable and reports when they are.
    ///
    /// # Errors
    /// Those of [`update`](Store::update). Nothing was written then.
    pub fn put_all(
        &self,
        keyspace: KeyspaceId,
        pairs: &[Pair],
        wall_millis: u64,
        durability: Durability,
    ) -> Result<Option<Commit>, StoreFailure> {
        let replicated = self.records.keyspaces.get(keyspace)?;
        let mut order: Vec<(usize, Token, usize)> = Vec::with_capacity(pairs.len());
        for (at, pair) in pairs.iter().enumerate() {
            layout::check_key(&pair.key)?;
            let token = Token::of_key(&pair.key);
            order.push((Stripes::index_of(token), token, at));
        }
        // Stripes are locked in ascending order, so that two such calls cannot deadlock. Pairs with the same
        // key keep their order.
        order
            .sort_unstable_by(|a, b| (a.0, a.1, &pairs[a.2].key, a.2).cmp(&(b.0, b.1, &pairs[b.2].key, b.2)));
        let (mut held, mut last) = (Vec::new(), None);
        let (mut batch, mut storage_key) = (RecordBatch::new(&self.engine.config), Vec::new());
        for (place, &(stripe, token, at)) in order.iter().enumerate() {
            if last.replace(stripe) != Some(stripe) {
                held.push(self.records.stripes.lock(stripe));
            }
            let pair = &pairs[at];
            if order.get(place + 1).is_some_and(|&(.., next)| pairs[next].key == pair.key) {
                continue;
            }
            layout::storage_key(&mut storage_key, token, &pair.key);
            let (before, mut set) = replicated.read_previous(&storage_key)?;
            let change = Change::Put { value: pair.value.clone(), expires_at: pair.expires_at };
            self.records.replace_all(&replicated, &mut set, change, wall_millis, Engine::submit_or_wait)?;
            batch.put(&replicated, &storage_key, &before, &set)?;
        }
        self.submit_any(&replicated, &batch, deferred(durability))
    }

    /// Submits `batch` unless it is empty.
    fn submit_any(
        &self,
        replicated: &ReplicatedKeyspace,
        batch: &RecordBatch,
        options: WriteOptions,
    ) -> Result<Option<Commit>, StoreFailure> {
        (!batch.writes.is_empty())
            .then(|| batch.submit_or_wait(&self.engine, replicated, options))
            .transpose()
    }

    /// Reads up to `records` records from the storage key `from` on, and removes those without a visible
    /// value. For keyspaces with one replica. If `from` is empty, and no key has expired or was deleted since
    /// the last sweep, this returns at once.
    ///
    /// # Errors
    /// `NoSuchKeyspace`; `Unreadable` if a record is damaged; `ReadOnly`; `Engine` for other errors of the
    /// engine.
    pub fn sweep(
        &self,
        keyspace: KeyspaceId,
        from: &[u8],
        records: usize,
        wall_millis: u64,
    ) -> Result<Swept, StoreFailure> {
        let replicated = self.records.keyspaces.get(keyspace)?;
        let sweep_at = &replicated.key_counter.sweep_at;
        if from.is_empty() {
            if wall_millis < sweep_at.load(Ordering::Relaxed) {
                return Ok(Swept::default());
            }
            // Writers note an expiry while their stripe is locked. So this sweep sees each write, or the
            // write notes it again.
            let _stripes = self.records.stripes.lock_all();
            sweep_at.store(u64::MAX, Ordering::Relaxed);
        }
        // After a failure, the next sweep must look at all records again.
        self.sweep_records(&replicated, from, records, wall_millis)
            .inspect_err(|_| sweep_at.store(0, Ordering::Relaxed))
    }

    fn sweep_records(
        &self,
        replicated: &ReplicatedKeyspace,
        from: &[u8],
        records: usize,
        wall_millis: u64,
    ) -> Result<Swept, StoreFailure> {
        let sweep_at = &replicated.key_counter.sweep_at;
        let mut gone = Vec::new();
        let next = each_intact(&replicated.heads, from, records, |storage_key, head| {
            match replicated.cleared.end(storage_key, head) {
                Ok(Some(end)) if end > wall_millis => _ = sweep_at.fetch_min(end, Ordering::Relaxed),
                Ok(_) => gone.extend(layout::user_key(storage_key)),
                // Reads report damaged records.
                Err(_) => {}
            }
            Ok(true)
        })?;
        let (mut removed, mut expired) = (0, 0);
        for key in gone {
            // Read the record again under its lock, because the key may have been written since the scan.
            let mut stripe = self.records.stripes.lock_key(&key);
            let (before, set) = replicated.read_previous(&stripe.storage_key)?;
            if set.visible(wall_millis).next().is_none() {
                self.records.remove(replicated, &mut stripe, &before, no_stall(Durability::Buffered))?;
                removed += 1;
                expired += usize::from(set.visible(0).next().is_some());
            }
        }
        Ok(Swept { removed, expired, next })
    }
}
