//! Hints: writes that a store keeps for absent replicas.
//!
//! If a replica has a write that another replica missed, it stores only a *marker* with the key. It sends its
//! current record when the other replica returns.
//!
//! A *fallback* is a store that accepts a write for an absent replica although it is not a replica of the
//! key. It stores a *copy* of the sibling set, and deletes the copy after delivery. The fallback has then
//! forgotten its own writes of the key. It must not write the key again under the same actor, because the
//! clocks of the new versions would cover the forgotten writes. So each copy has its own actor: a hash of the
//! first dot that the store assigned in that copy. If the store itself takes a new actor, the copy also gets
//! a new one.
//!
//! The number of hints for each target is limited. For hints that do not fit, the store records only the part
//! of the ring that they belong to. Such a part is a *dirty bucket*.
//!
//! Damaged hints are dropped. Anti-entropy delivers their writes, if a replica has them.

pub(super) mod hint_record;
mod usage;

use crate::causality::{Actor, Context, Dot, SiblingSet};
use crate::id::NodeId;
use crate::ring::Token;
use crate::store::digests::hash_of;
use crate::store::engine::{Engine, no_stall, unlimited};
use crate::store::failure::{self, OpenError, Result, StoreFailure};
use crate::store::keys::Records;
use crate::store::lock::locked;
use crate::store::operation::{Change, Executed, Hint, HintKey, StoreOutcome, joined, sibling_of};
use crate::store::{layout, record};
use esker::{Commit, Durability, Keyspace, ReadOptions, Readable, Slice, Writable, WriteBatch};
use hint_record::{CopyWriter, HintRecord};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex};
use usage::{HintUsage, dirty_key};

/// The number of a token's top bits that identify a bucket.
const BUCKET_BITS: u32 = 12;
/// A list of hints ends once its values reach this size, in bytes.
const LISTED_BYTES: usize = 4 << 20;
/// The number of hints in a batch that writes them anew.
const REWRITTEN_HINTS: usize = 64;

/// The hints of a store.
pub(crate) struct Hints {
    engine: Engine,
    records: Arc<Records>,
    /// The keyspace `esker.hints`.
    hints: Keyspace,
    /// Lock this after the stripes.
    usage: Mutex<HintUsage>,
}

/// A hint with its key and its stored size.
struct StoredHint {
    key: Vec<u8>,
    bytes: Option<u64>,
    hint: HintRecord,
}

/// Returns `None` in place of an error that proves damage.
fn unless_damaged<T>(read: esker::Result<T>) -> esker::Result<Option<T>> {
    match read {
        Err(error) if matches!(failure::of_read(error.clone()), StoreFailure::Unreadable(_)) => Ok(None),
        read => read.map(Some),
    }
}

impl Hints {
    pub(crate) fn open(records: Arc<Records>, hints: Keyspace) -> Result<Hints, OpenError> {
        let engine = records.engine.clone();
        let usage = Mutex::new(HintUsage::open(&engine.node, &hints, &engine.config)?);
        Ok(Hints { engine, records, hints, usage })
    }

    /// The number of hints for each target.
    pub(crate) fn waiting(&self) -> BTreeMap<NodeId, u64> {
        locked(&self.usage).waiting()
    }

    #[cfg(test)]
    pub(crate) fn dirty_buckets(&self) -> Vec<(NodeId, u16)> {
        locked(&self.usage).dirty.iter().copied().collect()
    }

    /// If a read or a compaction has met damaged hints, keeps only those that are intact.
    pub(crate) fn drop_damaged(&self) -> esker::Result<()> {
        if self.hints.unreadable_tables().is_empty() && !locked(&self.usage).is_damaged {
            return Ok(());
        }
        self.write_anew()?;
        // Reads meet a damaged block for as long as its table exists, even if its keys are deleted.
        unless_damaged(self.hints.compact(..))?;
        self.hints.unreadable_tables().iter().for_each(|table| self.hints.give_up_unreadable(table.number));
        Ok(())
    }

    /// Replaces all hints by those that are intact. Each batch replaces a range of its own, so a crash loses
    /// no further hint.
    fn write_anew(&self) -> esker::Result<()> {
        let _stripes = self.records.stripes.lock_all();
        let (before, mut usage) = (self.engine.db.snapshot(), locked(&self.usage));
        usage.reset();
        let readable = self.hints.with(ReadOptions::new().snapshot(&before).skip_damaged(true)).range(..);
        let mut intact = readable.map(unless_damaged).map_while(Result::transpose);
        let mut from = Bound::Unbounded;
        loop {
            let hints: Vec<_> = intact.by_ref().take(REWRITTEN_HINTS).collect::<esker::Result<_>>()?;
            let last = hints.get(REWRITTEN_HINTS - 1).map(|(key, _)| key.to_vec());
            let mut batch = WriteBatch::new();
            batch
                .keyspace(&self.hints)
                .delete_range((from, last.clone().map_or(Bound::Unbounded, Bound::Included)))?;
            for (key, hint) in
                hints.iter().filter_map(|(key, value)| Some((key, HintRecord::decode(value).ok()?)))
            {
                // A newer state of the copy may be lost. Its actor must not write again, or the clock would
                // cover the lost writes.
                let value = Slice::from(HintRecord { writer: None, ..hint }.encode());
                if usage.add(key, &value).is_some() {
                    batch.keyspace(&self.hints).put(key, value)?;
                }
            }
            self.engine.db.write_with(&batch, unlimited(Durability::Buffered))?;
            let Some(last) = last else { return self.engine.db.sync() };
            from = Bound::Excluded(last);
        }
    }

    /// Notes that hints are damaged, if `failure` says so.
    fn noted(&self, failure: StoreFailure) -> StoreFailure {
        locked(&self.usage).is_damaged |= matches!(failure, StoreFailure::Unreadable(_));
        failure
    }

    /// Records that a replica missed a write that this store has.
    pub(crate) fn keep_marker(&self, id: &HintKey, wall_millis: u64) -> Result<StoreOutcome> {
        self.records.keyspaces.for_key(id.keyspace, &id.key)?;
        let stripe = self.records.stripes.lock_key(&id.key);
        let mut stored = self.read(id, &stripe.storage_key)?;
        stored.hint.marker = true;
        let commit = self.write(id, stored, Durability::Synced, wall_millis)?;
        let waiting = locked(&self.usage).count(id.target);
        Ok(StoreOutcome::Hinted { waiting, overflowed: commit.is_none() })
    }

    /// Creates a new version in the copy for an absent replica.
    pub(crate) fn create_version(
        &self,
        id: &HintKey,
        change: Change,
        seen: Option<&Context>,
        durability: Durability,
        wall_millis: u64,
    ) -> Executed {
        let replicated = self.records.keyspaces.for_key(id.keyspace, &id.key)?;
        let mode = replicated.definition.mode;
        seen.map_or(Ok(()), |seen| self.records.author.check_clock_lead(seen.clock(), wall_millis))?;
        let stripe = self.records.stripes.lock_key(&id.key);
        let mut stored = self.read(id, &stripe.storage_key)?;
        let set = &mut stored.hint.copy;
        let known = Context::from(set.clock().clone());
        let seen = seen.unwrap_or(&known);
        self.records.check_siblings(set, seen, &change, mode)?;
        // The counter is above all known ones, so the dot is new under every actor.
        let floor = known.clock().max_counter().max(seen.clock().max_counter());
        let Dot { actor: store, counter } =
            self.records.author.next_dot(wall_millis, Engine::submit, |_| floor)?;
        // The actor of the copy is unique because the dot is unique.
        let fresh = CopyWriter { store, actor: Actor(hash_of(Dot { actor: store, counter })) };
        let writer = stored.hint.writer.filter(|writer| writer.store == store).unwrap_or(fresh);
        stored.hint.writer = Some(writer);
        let dot = Dot { actor: writer.actor, counter };
        set.put(seen, sibling_of(change, dot), mode);
        let context = set.context_after_write(dot);
        let truncated = self.records.bound_clock(&replicated, set)?;
        let set = set.clone();
        let commit = self.write(id, stored, durability, wall_millis)?.ok_or_else(|| no_room(id.target))?;
        Ok((StoreOutcome::Minted { set, context, truncated }, Some(commit)))
    }

    /// Joins what another store knows of a key into the copy for an absent replica.
    pub(crate) fn join(
        &self,
        id: &HintKey,
        set: &SiblingSet,
        durability: Durability,
        wall_millis: u64,
    ) -> Executed {
        let mode = self.records.keyspaces.for_key(id.keyspace, &id.key)?.definition.mode;
        self.records.check_foreign(set, wall_millis)?;
        let stripe = self.records.stripes.lock_key(&id.key);
        let mut stored = self.read(id, &stripe.storage_key)?;
        if !stored.hint.copy.join(set, mode) {
            drop(stripe);
            return joined(false, self.engine.barrier(durability)?);
        }
        joined(true, self.write(id, stored, durability, wall_millis)?.ok_or_else(|| no_room(id.target))?)
    }

    /// Lists up to `limit` hints for `target` in key order, starting after `after`. Skips hints that cannot
    /// be sent now, and keeps them. A list with fewer than `limit` hints need not be the last one. The
    /// listing is complete when both lists of the outcome are empty.
    pub(crate) fn list(&self, target: NodeId, after: Option<&HintKey>, limit: usize) -> Result<StoreOutcome> {
        let prefix = target.0.to_be_bytes();
        let from = match after {
            None => Bound::Included(prefix.to_vec()),
            Some(after) => {
                let storage_key = layout::storage_key_of(Token::of_key(&after.key), &after.key);
                Bound::Excluded(layout::hint_key(target, after.keyspace, &storage_key))
            }
        };
        let (mut listed, mut unreadable, mut bytes) = (Vec::new(), Vec::new(), 0);
        for entry in self.hints.range((from, Bound::Unbounded)) {
            if listed.len() >= limit || bytes >= LISTED_BYTES {
                break;
            }
            let (key, value) = entry.map_err(|error| self.noted(failure::of_read(error)))?;
            if !key.starts_with(&prefix) {
                break;
            }
            let Some((_, keyspace, user_key)) = layout::parse_hint_key(&key) else { continue };
            let Ok(hint) = HintRecord::decode(&value) else {
                locked(&self.usage).is_damaged = true;
                continue;
            };
            let (key, stamp) = (HintKey { target, keyspace, key: user_key }, hint.stamp);
            let copy = hint.copy.clone();
            match self.set_to_send(&key, hint) {
                Ok(set) => {
                    bytes += record::loaded_bytes(&set);
                    listed.push(Hint { key, stamp, set, copy });
                }
                Err(StoreFailure::Unreadable(_)) => unreadable.push(key),
                Err(_) => {}
            }
        }
        Ok(StoreOutcome::Hints { hints: listed, unreadable })
    }

    /// Returns the sibling set to deliver for a hint: its copy, joined with this store's own record if the
    /// hint is a marker.
    fn set_to_send(&self, id: &HintKey, mut hint: HintRecord) -> Result<SiblingSet> {
        if hint.marker {
            let mode = self.records.keyspaces.get(id.keyspace)?.definition.mode;
            hint.copy.join(&self.records.read(id.keyspace, &id.key, true)?, mode);
        }
        Ok(hint.copy)
    }

    /// Deletes `hint` if its stamp still equals `stamp`, which means that it has not changed since it was
    /// listed.
    pub(crate) fn delete(&self, hint: &HintKey, stamp: u64) -> Result<StoreOutcome> {
        let stripe = self.records.stripes.lock_key(&hint.key);
        let stored = self.read(hint, &stripe.storage_key)?;
        if stored.bytes.is_some() && stored.hint.stamp == stamp {
            let mut batch = WriteBatch::new();
            batch.keyspace(&self.hints).delete(&stored.key).map_err(failure::of_write)?;
            // A hint that is delivered twice does no harm, so the delete need not be synced.
            self.engine.submit(&batch, no_stall(Durability::Buffered))?;
            locked(&self.usage).replace(hint.target, stored.bytes, None);
        }
        Ok(StoreOutcome::Hinted { waiting: locked(&self.usage).count(hint.target), overflowed: false })
    }

    /// Reads a hint. Returns an empty one if there is none.
    fn read(&self, id: &HintKey, storage_key: &[u8]) -> Result<StoredHint> {
        let key = layout::hint_key(id.target, id.keyspace, storage_key);
        let Some(value) = self.hints.get(&key).map_err(|error| self.noted(failure::of_read(error)))? else {
            return Ok(StoredHint { key, bytes: None, hint: HintRecord::default() });
        };
        let bytes = Some((key.len() + value.len()) as u64);
        let unreadable = |error| self.noted(StoreFailure::Unreadable(format!("a hint: {error}")));
        Ok(StoredHint { key, bytes, hint: HintRecord::decode(&value).map_err(unreadable)? })
    }

    /// Writes a hint with a new stamp. If there is no room for it, marks its bucket as dirty and returns
    /// `None`.
    fn write(
        &self,
        id: &HintKey,
        mut stored: StoredHint,
        durability: Durability,
        wall_millis: u64,
    ) -> Result<Option<Commit>> {
        stored.hint.stamp = locked(&self.usage).stamp();
        stored.hint.millis = wall_millis;
        let value = stored.hint.encode();
        let len = Some((stored.key.len() + value.len()) as u64);
        if !locked(&self.usage).replace(id.target, stored.bytes, len) {
            return self.mark_dirty(id).map(|()| None);
        }
        let mut batch = WriteBatch::new();
        let added = batch.keyspace(&self.hints).put(&stored.key, value).map_err(failure::of_write);
        let commit = added.and_then(|()| self.engine.submit(&batch, no_stall(durability).unlimited(false)));
        if commit.is_err() {
            locked(&self.usage).replace(id.target, len, stored.bytes);
        }
        commit.map(Some)
    }

    /// Marks the bucket (the part of the ring) of the hint's key as dirty: the target missed a write there,
    /// and no hint records it.
    fn mark_dirty(&self, id: &HintKey) -> Result<()> {
        let bucket = (Token::of_key(&id.key).0 >> (u64::BITS - BUCKET_BITS)) as u16;
        if locked(&self.usage).dirty.contains(&(id.target, bucket)) {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        batch.keyspace(&self.engine.node).put(dirty_key(id.target, bucket), []).map_err(failure::of_write)?;
        self.engine.submit(&batch, no_stall(Durability::Synced))?;
        locked(&self.usage).dirty.insert((id.target, bucket));
        Ok(())
    }

    /// Forgets the dirty buckets of a target.
    pub(crate) fn forget_overflows(&self, target: NodeId) -> Result<()> {
        let buckets = locked(&self.usage).dirty_of(target);
        if buckets.is_empty() {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        for bucket in &buckets {
            batch
                .keyspace(&self.engine.node)
                .delete(dirty_key(target, *bucket))
                .map_err(failure::of_write)?;
        }
        self.engine.submit(&batch, no_stall(Durability::Buffered))?;
        let mut usage = locked(&self.usage);
        usage.dirty.retain(|(node, bucket)| *node != target || !buckets.contains(bucket));
        Ok(())
    }
}

fn no_room(target: NodeId) -> StoreFailure {
    StoreFailure::Engine(format!("there is no room for more hints for the node {target}: bring it back"))
}
