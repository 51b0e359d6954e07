//! Operations on several keys of a keyspace with one replica: reads from one snapshot, and atomic updates.

use super::keyspace::KeyspaceId;
use super::layout;
use super::newest::Newest;
use super::operation::{Change, StoreFailure};
use super::records::{decode_head, fill_bodies, no_stall, read_previous, sibling_of, unreadable};
use super::replicated::ReplicatedKeyspace;
use super::store::{Store, Stripe, locked};
use super::{Update, failure};
use crate::causality::{Context, SiblingSet, VectorClock};
use crate::ring::Token;
use esker::{Commit, Durability, ReadOptions, Slice, WriteBatch};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::MutexGuard;

/// A value and when it expires, in milliseconds since 1970. `None` if no value is visible.
pub type Value = Option<(Slice, Option<u64>)>;

/// Identifies one state of a key, for conditional updates. The version changes with each write of the key, and sometimes without
/// a write. So a conditional update may fail needlessly, but never succeeds wrongly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyVersion {
    clock: VectorClock,
    /// If the key has no siblings, the `removals` counter of its stripe; otherwise 0. Without this counter, the version would be
    /// unchanged after a record was created and removed again.
    removals: u64,
}

impl KeyVersion {
    fn of(set: &SiblingSet, removals: u64) -> KeyVersion {
        let removals = if set.siblings().is_empty() { removals } else { 0 };
        KeyVersion { clock: set.clock().clone(), removals }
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

impl Store {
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
        let replicated = self.replicated(keyspace)?;
        let (options, mut storage_key) = (ReadOptions::new().snapshot(&self.db.snapshot()), Vec::new());
        keys.map(|key| {
            layout::storage_key(&mut storage_key, Token::of_key(key), key);
            let head = replicated.heads.get_with(&storage_key, &options).map_err(failure::of_read)?;
            let Some(head) = head else { return Ok(None) };
            match replicated.newest(&head, wall_millis).map_err(|error| unreadable(&storage_key, &error))? {
                Newest::None => Ok(None),
                Newest::Inline { value, expires_at } => Ok(Some((value, expires_at))),
                Newest::Separate => {
                    let mut set = decode_head(&head, &storage_key)?.set;
                    replicated.add_store_wide(&storage_key, &mut set);
                    value_of(&replicated, &storage_key, &set, wall_millis, &options)
                }
            }
        })
        .collect()
    }

    /// Reads the value and the state of a key.
    ///
    /// # Errors
    /// Those of [`get`](Store::get).
    pub fn see(&self, keyspace: KeyspaceId, key: &[u8], wall_millis: u64) -> Result<Seen, StoreFailure> {
        let (replicated, mut storage_key) = (self.replicated(keyspace)?, Vec::new());
        layout::storage_key(&mut storage_key, Token::of_key(key), key);
        // Read the removal counter before the record. If the record is removed during this call, the returned version then
        // differs from the key's next version.
        let removals = self.stripe(Token::of_key(key)).removals;
        let set = self.read_at(&replicated, &storage_key, Token::of_key(key), true)?;
        let value = value_of(&replicated, &storage_key, &set, wall_millis, &ReadOptions::new())?;
        Ok(Seen { value, version: KeyVersion::of(&set, removals) })
    }

    /// Reads `keys`, calls `change` with their values, and writes the updates that it returns. This is atomic: no other write of
    /// these keys can interleave, and all updates become visible and durable together. If a key occurs more than once, the last
    /// of its updates that changes something wins.
    ///
    /// `change` runs under locks. It must be quick and must not use the store. The [`Commit`] reports when the writes
    /// are durable; there is none if nothing was written.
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
        let replicated = self.replicated(keyspace)?;
        keys.iter().try_for_each(|key| Store::check_key(key))?;
        // Stripes are locked in ascending order, so that two such calls cannot deadlock.
        let stripes: BTreeSet<usize> = keys.iter().map(|key| Store::stripe_of(Token::of_key(key))).collect();
        let held: BTreeMap<usize, MutexGuard<'_, Stripe>> =
            stripes.into_iter().map(|stripe| (stripe, locked(&self.stripes[stripe]))).collect();
        let (mut storage_key, mut before, mut seen) = (Vec::new(), Vec::new(), Vec::new());
        for key in keys {
            layout::storage_key(&mut storage_key, Token::of_key(key), key);
            let (replaced, set) = read_previous(&replicated, &storage_key)?;
            let value = value_of(&replicated, &storage_key, &set, wall_millis, &ReadOptions::new())?;
            let removals =
                held.get(&Store::stripe_of(Token::of_key(key))).map_or(0, |stripe| stripe.removals);
            seen.push(Seen { value, version: KeyVersion::of(&set, removals) });
            before.push((replaced, set));
        }
        let (updates, given) = change(&seen)?;
        let (mut batch, mut head, mut written) = (WriteBatch::new(), Vec::new(), BTreeSet::new());
        let mut noted = Vec::new();
        let changes = keys.iter().zip(before).zip(seen.iter().zip(updates)).collect::<Vec<_>>();
        for ((key, (replaced, mut set)), (seen, update)) in changes.into_iter().rev() {
            let change = match update {
                Update::Put { value, expires_at } => Change::Put { value, expires_at },
                Update::Delete if seen.value.is_some() => Change::Delete,
                Update::Delete | Update::Keep => continue,
            };
            if !written.insert(*key) {
                continue;
            }
            let mode = replicated.definition.mode;
            let known = Context::from(set.clock().clone());
            let dot = self.dot_after(&set, known.clock(), mode, wall_millis)?;
            set.put(&known, sibling_of(change, dot), mode);
            set.truncate_clock(self.config.max_clock_entries);
            layout::storage_key(&mut storage_key, Token::of_key(key), key);
            let change = self.head_to(&replicated, &mut batch, &storage_key, &mut head, &set, &replaced);
            noted.push((change, replaced, set));
        }
        if batch.is_empty() {
            return Ok((given, None));
        }
        let commit = self.submit_or_wait(&batch, no_stall(durability))?;
        for (change, replaced, set) in noted {
            replicated.digests.add(&change);
            replicated.count_change(replaced.replaced(), &set);
        }
        Ok((given, Some(commit)))
    }
}

/// The newest visible value of a set. Loads it if it is stored separately.
fn value_of(
    replicated: &ReplicatedKeyspace,
    storage_key: &[u8],
    set: &SiblingSet,
    wall_millis: u64,
    options: &ReadOptions,
) -> Result<Value, StoreFailure> {
    let newest = set.visible(wall_millis).max_by_key(|sibling| sibling.dot.age());
    let Some(newest) = newest else { return Ok(None) };
    let mut one = SiblingSet::from_parts(Default::default(), vec![newest.clone()]);
    fill_bodies(replicated, storage_key, &mut one, options)?;
    let bytes = one.siblings().first().and_then(|sibling| sibling.bytes().cloned());
    Ok(bytes.map(|bytes| (bytes, newest.expires_at)))
}
