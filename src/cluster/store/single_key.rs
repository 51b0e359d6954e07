//! Reads and updates on a node that is the only member of its cluster. They need no coordinator.

use super::digests::DigestChange;
use super::keyspace::KeyspaceId;
use super::newest::Newest;
use super::operation::{Change, StoreFailure};
use super::records::{PreviousRecord, fill_bodies, no_stall, read_previous, sibling_of, unreadable};
use super::replicated::ReplicatedKeyspace;
use super::store::{Store, Stripe};
use super::{failure, layout};
use crate::causality::{Context, Sibling, SiblingSet};
use crate::ring::Token;
use esker::{Commit, Durability, Error, ReadOptions, Slice, WriteBatch, WriteOptions};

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

impl Store {
    /// Reads a key. Returns its newest visible value, and when that expires.
    ///
    /// # Errors
    /// `NoSuchKeyspace`; `Unreadable` if the record or the value is damaged; `Engine` for other errors of the engine.
    pub fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        wall_millis: u64,
    ) -> Result<Option<(Slice, Option<u64>)>, StoreFailure> {
        let replicated = self.replicated(keyspace)?;
        let token = Token::of_key(key);
        let mut storage_key = Vec::with_capacity(key.len() + 8);
        layout::storage_key(&mut storage_key, token, key);
        let Some(head) = replicated.heads.get(&storage_key).map_err(failure::of_read)? else {
            return Ok(None);
        };
        match replicated.newest(&head, wall_millis).map_err(|error| unreadable(&storage_key, &error))? {
            Newest::None => Ok(None),
            Newest::Inline { value, expires_at } => Ok(Some((value, expires_at))),
            Newest::Separate => {
                let set = self.read_at(&replicated, &storage_key, token, true)?;
                Ok(newest(&set, wall_millis).and_then(|s| Some((s.bytes()?.clone(), s.expires_at))))
            }
        }
    }

    /// Reads `key`, calls `change` with its newest value, and writes the result. This is atomic: no other write of the key can
    /// interleave. The write replaces all siblings.
    ///
    /// `change` runs under a lock. It must be quick and must not use the store. Returns the second value that `change` returned,
    /// and a [`Commit`] that reports when the write is durable. There is no commit if nothing was written.
    ///
    /// # Errors
    /// Those of [`get`](Store::get); `TooLong`; `ReadOnly`; `Busy` if the engine is too far behind. Nothing was written then.
    pub fn update<T>(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        wall_millis: u64,
        durability: Durability,
        change: impl FnOnce(Option<&[u8]>, Option<u64>) -> (Update, T),
    ) -> Result<(T, Option<Commit>), StoreFailure> {
        Store::check_key(key)?;
        let replicated = self.replicated(keyspace)?;
        let mut stripe = self.lock_key(key);
        let (before, mut set) = read_previous(&replicated, &stripe.storage_key)?;
        let (update, given) = self.decide(&replicated, &stripe.storage_key, &set, wall_millis, change)?;
        let visible = newest(&set, wall_millis).is_some();
        let change = match update {
            Update::Put { value, expires_at } => Change::Put { value, expires_at },
            Update::Delete if visible => {
                return self
                    .remove(&replicated, &mut stripe, &before, durability)
                    .map(|commit| (given, Some(commit)));
            }
            Update::Delete | Update::Keep => return Ok((given, None)),
        };
        let mode = replicated.definition.mode;
        let seen = Context::from(set.clock().clone());
        let dot = self.dot_after(&set, seen.clock(), mode, wall_millis)?;
        set.put(&seen, sibling_of(change, dot), mode);
        set.truncate_clock(self.config.max_clock_entries);
        let Stripe { storage_key, head, batch, .. } = &mut *stripe;
        batch.clear();
        let change = self.head_to(&replicated, batch, storage_key, head, &set, &before);
        let commit = self.submit_or_wait(batch, no_stall(durability))?;
        replicated.digests.add(&change);
        replicated.count_change(before.replaced(), &set);
        Ok((given, Some(commit)))
    }

    /// Removes a record and its separate values. Keyspaces with several replicas keep a tombstone instead, so that all replicas
    /// learn of the delete. With one replica a tombstone is not necessary, and would slow down scans.
    pub(super) fn remove(
        &self,
        replicated: &ReplicatedKeyspace,
        stripe: &mut Stripe,
        before: &PreviousRecord,
        durability: Durability,
    ) -> Result<Commit, StoreFailure> {
        let mut batch = WriteBatch::new();
        replicated.heads.delete_to(&mut batch, &stripe.storage_key);
        for dot in before.separate() {
            replicated.bodies.delete_to(&mut batch, layout::body_key(&stripe.storage_key, dot));
        }
        let commit = self.submit_or_wait(&batch, no_stall(durability))?;
        let (none, periods) = (SiblingSet::new(), self.config.periods);
        replicated.digests.add(&DigestChange::new(&stripe.storage_key, before.replaced(), &none, periods));
        stripe.removals += 1;
        replicated.count_change(before.replaced(), &SiblingSet::new());
        Ok(commit)
    }

    /// Submits a batch. If the engine's background work is far behind, waits for it.
    pub(super) fn submit_or_wait(
        &self,
        batch: &WriteBatch,
        options: WriteOptions,
    ) -> Result<Commit, StoreFailure> {
        let mut submitted = self.db.submit(batch, options);
        if matches!(submitted, Err(Error::Busy { .. })) {
            (self.config.wait)(&mut || submitted = self.db.submit(batch, options.no_stall(false)));
        }
        submitted.map_err(failure::of_write)
    }

    /// Calls `change` with the newest visible value, and loads no other value.
    fn decide<T>(
        &self,
        replicated: &ReplicatedKeyspace,
        storage_key: &[u8],
        set: &SiblingSet,
        wall_millis: u64,
        change: impl FnOnce(Option<&[u8]>, Option<u64>) -> (Update, T),
    ) -> Result<(Update, T), StoreFailure> {
        let Some(sibling) = newest(set, wall_millis) else { return Ok(change(None, None)) };
        if let Some(bytes) = sibling.bytes() {
            return Ok(change(Some(bytes), sibling.expires_at));
        }
        let mut one = SiblingSet::from_parts(Default::default(), vec![sibling.clone()]);
        fill_bodies(replicated, storage_key, &mut one, &ReadOptions::new())?;
        let loaded = one.siblings().first().and_then(|sibling| sibling.bytes().cloned());
        Ok(change(loaded.as_deref(), sibling.expires_at))
    }
}

/// The newest visible value.
fn newest(set: &SiblingSet, wall_millis: u64) -> Option<&Sibling> {
    set.visible(wall_millis).max_by_key(|sibling| sibling.dot.age())
}
