//! [`Records`]: the operations on records that need the locks of their keys: reading, creating versions,
//! joining, tidying.

mod batch;
mod ingest;
mod stripes;

pub(crate) use batch::RecordBatch;
pub(crate) use stripes::Stripes;

use crate::causality::{ConflictMode, Content, Context, Purpose, Sibling, SiblingSet, VectorClock};
use crate::consensus::without_vote;
use crate::ring::Token;
use crate::store::engine::{Engine, Submit, deferred, no_stall};
use crate::store::failure::{self, Result, StoreFailure};
use crate::store::identity::Author;
use crate::store::keyspace::KeyspaceId;
use crate::store::layout;
use crate::store::lock::locked;
use crate::store::operation::{Change, Executed, StoreOutcome, sibling_of};
use crate::store::record::{each_intact, each_record, newest};
use crate::store::replicated::{CLEARED, DELETED, PreviousRecord, Registry, ReplicatedKeyspace, UNTIDY};
use esker::{Commit, Durability, ReadOptions, Slice, Writable, WriteOptions};
use stripes::Stripe;
use xxhash_rust::xxh3::xxh3_64;

/// The records that a store keeps as a replica, with all that a write needs: the engine, a keyspace, a lock
/// and a dot.
pub(crate) struct Records {
    pub(crate) engine: Engine,
    pub(crate) keyspaces: Registry,
    pub(crate) stripes: Stripes,
    pub(crate) author: Author,
}

impl Records {
    pub(crate) fn new(engine: Engine, author: Author) -> Records {
        let (keyspaces, stripes) = (Registry::default(), Stripes::new(&engine.config));
        Records { engine, keyspaces, stripes, author }
    }

    /// Reads what this store knows of a key.
    pub(crate) fn read(&self, id: KeyspaceId, key: &[u8], bodies: bool) -> Result<SiblingSet> {
        self.read_at(&*self.keyspaces.get(id)?, &layout::storage_key_of(Token::of_key(key), key), bodies)
    }

    /// Reads a record, and its separate values if `bodies` is set. The first attempt takes no lock, so it
    /// fails if another thread replaces a value after the record was read. The second attempt holds the key's
    /// lock.
    pub(crate) fn read_at(
        &self,
        replicated: &ReplicatedKeyspace,
        storage_key: &[u8],
        bodies: bool,
    ) -> Result<SiblingSet> {
        let mut set = replicated.read_head(storage_key)?;
        if !bodies || replicated.fill_bodies(storage_key, &mut set, &ReadOptions::new()).is_ok() {
            return Ok(set);
        }
        let _stripe = self.stripes.lock(Stripes::index_of(layout::token(storage_key)));
        let mut set = replicated.read_head(storage_key)?;
        replicated.fill_bodies(storage_key, &mut set, &ReadOptions::new())?;
        Ok(set)
    }

    /// Creates a new version of a key.
    pub(crate) fn create_version(
        &self,
        id: KeyspaceId,
        key: &[u8],
        change: Change,
        seen: Option<&Context>,
        durability: Durability,
        wall_millis: u64,
    ) -> Executed {
        let replicated = self.keyspaces.for_key(id, key)?;
        seen.map_or(Ok(()), |seen| self.author.check_clock_lead(seen.clock(), wall_millis))?;
        let mut stripe = self.stripes.lock_key(key);
        let (before, mut set) = replicated.read_previous(&stripe.storage_key)?;
        let mode = replicated.definition.mode;
        let rewritten = seen.filter(|seen| seen.purpose() == Purpose::Rewrite);
        let is_needless = rewritten.is_some_and(|read| {
            set.has_replaced(read, mode) || change == Change::Delete && set.is_deleted_for(read)
        });
        let (truncated, context) = match seen {
            // The write that has replaced the value goes to the replicas instead.
            Some(read) if is_needless => {
                replicated.fill_bodies(&stripe.storage_key, &mut set, &ReadOptions::new())?;
                (0, read.clone().with_purpose(Purpose::Update))
            }
            Some(seen) if seen.purpose() != Purpose::Overwrite => {
                self.check_siblings(&set, seen, &change, mode)?;
                // In last-write-wins mode the new version is the latest, so no other sibling stays.
                let stays = |old: &&Sibling| mode == ConflictMode::Causal && !seen.covers(old.dot);
                let rest = set.siblings().iter().filter(stays).cloned().collect();
                set = SiblingSet::from_parts(set.clock().clone(), rest);
                replicated.fill_bodies(&stripe.storage_key, &mut set, &ReadOptions::new())?;
                let mut dot = self.author.dot_after(&set, seen.clock(), mode, wall_millis, Engine::submit)?;
                if rewritten.is_some() && mode == ConflictMode::LastWriteWins {
                    let known = set.clock().max_counter().max(seen.clock().max_counter());
                    dot = dot.dated_back(key, known, self.author.counter_floor());
                }
                set.put(seen, sibling_of(change, dot), mode);
                let context = set.context_after_write(dot);
                (self.bound_clock(&replicated, &mut set)?, context)
            }
            _ => {
                if let Some(seen) = seen {
                    set.join(&SiblingSet::from_parts(seen.clock().clone(), Vec::new()), mode);
                }
                let truncated =
                    self.replace_all(&replicated, &mut set, change, wall_millis, Engine::submit)?;
                (truncated, Context::from(set.clock().clone()))
            }
        };
        self.author.note_written(layout::token(&stripe.storage_key));
        let commit = self.write(&replicated, &mut stripe, &before, &set, deferred(durability))?;
        Ok((StoreOutcome::Minted { set, context, truncated }, Some(commit)))
    }

    /// Replaces all siblings of `set` with a new version, and does not write it. Returns the number of
    /// entries that were truncated from the clock.
    pub(crate) fn replace_all(
        &self,
        replicated: &ReplicatedKeyspace,
        set: &mut SiblingSet,
        change: Change,
        wall_millis: u64,
        submit: Submit,
    ) -> Result<usize> {
        let (known, mode) = (Context::from(set.clock().clone()), replicated.definition.mode);
        let dot = self.author.dot_after(&SiblingSet::new(), known.clock(), mode, wall_millis, submit)?;
        set.put(&known, sibling_of(change, dot), mode);
        self.bound_clock(replicated, set)
    }

    /// Shortens the clock of a set with a new version, and returns the number of dropped entries. An entry
    /// stays if another replica could otherwise bring back a write that it covers. Fails if no context can
    /// hold the rest.
    pub(crate) fn bound_clock(&self, replicated: &ReplicatedKeyspace, set: &mut SiblingSet) -> Result<usize> {
        let limit = self.engine.config.max_clock_entries;
        if set.clock().len() <= limit {
            return Ok(0);
        }
        let (watermark, cleared) = (set.clock().watermark(), replicated.cleared.get());
        let is_cleared = |entry| cleared.as_ref().is_some_and(|cleared| cleared.clock().covers(entry));
        let is_alone = self.author.identity().alone;
        let dropped =
            set.shorten_clock(limit, |entry| is_alone || entry.counter <= watermark || is_cleared(entry));
        let most = limit.max(Context::MAX_ENTRIES);
        if set.clock().len() > most {
            return Err(StoreFailure::TooLong(format!(
                "the version vector of the key is full, with {most} entries. They are freed some minutes after all \
                 nodes have its writes: start or forget the nodes that are down"
            )));
        }
        Ok(dropped)
    }

    /// Checks a write with the context `seen` in causal mode. Fails if the write would leave too many
    /// siblings, or too many bytes in them. Also fails if `seen` has an exception (a write that the client
    /// has not seen) that this store does not know.
    pub(crate) fn check_siblings(
        &self,
        set: &SiblingSet,
        seen: &Context,
        change: &Change,
        mode: ConflictMode,
    ) -> Result<()> {
        if let Some(missing) = set.unknown_to(seen)
            && mode == ConflictMode::Causal
        {
            return Err(StoreFailure::BehindContext { missing });
        }
        let staying = || set.siblings().iter().filter(|old| !seen.covers(old.dot));
        let (siblings, bytes) = (staying().count(), staying().map(Sibling::value_len).sum::<usize>());
        let config = &self.engine.config;
        let is_too_long = bytes > 0 && bytes + change.value_len() > config.max_sibling_bytes;
        if mode == ConflictMode::Causal && (siblings >= config.max_siblings || is_too_long) {
            return Err(StoreFailure::TooManySiblings { siblings });
        }
        Ok(())
    }

    /// Joins a sibling set from another store into the record of a key.
    pub(crate) fn join(
        &self,
        id: KeyspaceId,
        key: &[u8],
        other: &SiblingSet,
        durability: Durability,
        wall_millis: u64,
    ) -> Executed {
        let replicated = self.keyspaces.for_key(id, key)?;
        self.check_foreign(other, wall_millis)?;
        let mut stripe = self.stripes.lock_key(key);
        let (before, held) = replicated.read_previous(&stripe.storage_key)?;
        let unseen = without_vote(&held).unseen_by(other, replicated.definition.mode);
        let Some((before, set)) = replicated.join_previous(&stripe.storage_key, before, held, other) else {
            drop(stripe);
            let commit = self.engine.barrier(durability)?;
            return Ok((StoreOutcome::Joined { changed: false, unseen }, Some(commit)));
        };
        let commit = self.write_joined(&replicated, &mut stripe, &before, &set, deferred(durability))?;
        Ok((StoreOutcome::Joined { changed: true, unseen }, Some(commit)))
    }

    /// Validates a sibling set from another store. Fails if a counter is too far in the future, or if the
    /// bytes of a value are missing or do not match their length and hash.
    pub(crate) fn check_foreign(&self, set: &SiblingSet, wall_millis: u64) -> Result<()> {
        self.author.check_clock_lead(set.clock(), wall_millis)?;
        for sibling in set.siblings() {
            let Content::Value { hash, len, .. } = &sibling.content else { continue };
            let whole = sibling
                .bytes()
                .is_some_and(|bytes| bytes.len() as u64 == u64::from(*len) && xxh3_64(bytes) == *hash);
            if !whole {
                let dot = sibling.dot;
                let what = format!(
                    "malformed: the value {dot:?} came without its bytes, or with others; send it again"
                );
                return Err(StoreFailure::Engine(what));
            }
        }
        Ok(())
    }

    /// Replaces the record `before` of the key for which `stripe` was locked.
    pub(crate) fn write(
        &self,
        replicated: &ReplicatedKeyspace,
        stripe: &mut Stripe,
        before: &PreviousRecord,
        set: &SiblingSet,
        options: WriteOptions,
    ) -> Result<Commit> {
        stripe.batch.clear().put(replicated, &stripe.storage_key, before, set)?;
        let commit = stripe.batch.submit(&self.engine, replicated, options);
        stripe.batch.shrink();
        commit
    }

    /// Like [`write`](Self::write), for what other replicas have taken already. That cannot be refused for
    /// its size: siblings add up, and other stores may have more memory. What is too large for the log
    /// becomes tables.
    pub(crate) fn write_joined(
        &self,
        replicated: &ReplicatedKeyspace,
        stripe: &mut Stripe,
        before: &PreviousRecord,
        set: &SiblingSet,
        options: WriteOptions,
    ) -> Result<Commit> {
        match self.write(replicated, stripe, before, set, options) {
            Err(StoreFailure::TooLong(_)) => {
                let (mut batch, mut ingested) = (RecordBatch::new(&self.engine.config), Ok(()));
                batch.put(replicated, &stripe.storage_key, before, set)?;
                (self.engine.config.wait)(&mut || ingested = batch.ingest(&self.engine, replicated, || {}));
                ingested.and_then(|()| self.engine.barrier(Durability::Synced))
            }
            written => written,
        }
    }

    /// Removes a record and its separate values. Keyspaces with several replicas keep a tombstone instead, so
    /// that all replicas learn of the delete. With one replica a tombstone is not necessary, and would slow
    /// down scans.
    pub(crate) fn remove(
        &self,
        replicated: &ReplicatedKeyspace,
        stripe: &mut Stripe,
        before: &PreviousRecord,
        options: WriteOptions,
    ) -> Result<Commit> {
        stripe.batch.clear().remove(replicated, &stripe.storage_key, before)?;
        let commit = stripe.batch.submit_or_wait(&self.engine, replicated, options)?;
        if !layout::is_of_collection_page(&stripe.storage_key) {
            stripe.removals.add(layout::token(&stripe.storage_key));
        }
        Ok(commit)
    }

    /// If `leaf` is given, marks its digest as possibly wrong. Otherwise runs one step of the recount.
    /// Returns whether all digests are correct.
    pub(crate) fn recount(&self, id: KeyspaceId, leaf: Option<u16>) -> Result<bool> {
        let replicated = self.keyspaces.get(id)?;
        if let Some(leaf) = leaf {
            replicated.digests.count_again(leaf);
            return Ok(false);
        }
        let trust_files = || replicated.trust_files(&self.engine);
        let (heads, watermark) = (&replicated.heads, &replicated.watermark);
        replicated.digests.recount(&self.engine, heads, watermark, || self.stripes.lock_all(), trust_files)
    }

    /// Runs one step of building a clock that covers every write that this store has as a replica. Reads up
    /// to `records` records, starting at the storage key `from`, which is empty in the first step. Returns
    /// the clock of this step, and the storage key at which the next step begins.
    pub(crate) fn known_clock(&self, id: KeyspaceId, from: &[u8], records: usize) -> Result<StoreOutcome> {
        let replicated = self.keyspaces.get(id)?;
        let last_dot = self.author.last_dot().filter(|_| from.is_empty());
        let (mut clock, next) = replicated.survey.step(from, || {
            let mut clock = VectorClock::new();
            let next = each_intact(&replicated.heads, from, records, |storage_key, head| {
                newest::know_clock(head, &mut clock).map(|()| true).map_err(|error| error.at(storage_key))
            })?;
            Ok((clock, next))
        })?;
        if let Some(dot) = last_dot {
            clock.insert(dot);
        }
        Ok(StoreOutcome::Known { clock, next })
    }

    /// Clears all writes that `clock` covers.
    pub(crate) fn clear(&self, id: KeyspaceId, clock: &VectorClock, wall_millis: u64) -> Executed {
        self.author.check_clock_lead(clock, wall_millis)?;
        let (replicated, _stripes) = (self.keyspaces.get(id)?, self.stripes.lock_all());
        replicated.clear(&self.engine, clock)
    }

    /// Removes cleared writes from up to `records` records, from the storage key `from` on. Returns where to
    /// continue.
    pub(crate) fn tidy(&self, id: KeyspaceId, from: &[u8], records: usize) -> Result<Option<Vec<u8>>> {
        let (replicated, mut stripes) = (self.keyspaces.get(id)?, self.stripes.lock_all());
        let Some(cleared) = replicated.cleared.get() else { return Ok(None) };
        if replicated.bodies.get(UNTIDY).map_err(failure::of_read)?.is_none() {
            return Ok(None);
        }
        // A pass that began before the last clear goes back. What it has passed would return once that clear
        // is forgotten.
        let mut tidied_to = locked(&replicated.cleared.tidied_to);
        let from = from.min(&tidied_to);
        let (mut batch, mut seen, mut result) = (RecordBatch::new(&self.engine.config), 0, Ok(()));
        let is_cleared = |dot| cleared.clock().covers(dot);
        let visit = |storage_key: &Slice, head: Option<&Slice>| {
            if seen == records || result.is_err() {
                return false;
            }
            seen += 1;
            // What cannot be read stays until it is healed.
            if head.is_some_and(|head| newest::has_any(head, is_cleared).unwrap_or(false)) {
                let token = layout::token(storage_key);
                stripes[Stripes::index_of(token)].removals.add(token);
                match replicated.read_previous(storage_key) {
                    Ok((before, set)) => result = batch.put(&replicated, storage_key, &before, &set),
                    Err(StoreFailure::Unreadable(_)) => {}
                    Err(failure) => result = Err(failure),
                }
            }
            true
        };
        let next = each_record(&replicated.heads, &self.engine.db.snapshot(), from.to_vec(), visit);
        result?;
        // The count of keys has left out the cleared writes since the clear.
        batch.counts.clear();
        // If the store is alone, no other replica can bring a cleared write back. So the clock is not saved
        // any longer. It stays in memory, because readers take no stripe, and may still judge records that
        // they have read before this step.
        let forgets = self.author.identity().alone && next.is_none();
        if next.is_none() {
            batch.writes.keyspace(&replicated.bodies).delete(UNTIDY).map_err(failure::of_write)?;
        }
        if forgets {
            batch.writes.keyspace(&replicated.bodies).delete(CLEARED).map_err(failure::of_write)?;
            batch.writes.keyspace(&replicated.bodies).delete(DELETED).map_err(failure::of_write)?;
        }
        batch.submit_or_wait(&self.engine, &replicated, no_stall(Durability::Buffered))?;
        match &next {
            Some(next) => *tidied_to = next.max(&tidied_to).clone(),
            None => replicated.cleared.set_untidy(false),
        }
        Ok(next)
    }
}
