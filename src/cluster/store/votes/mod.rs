//! [`Acceptor`]: the acceptor of [`crate::consensus`]. It promises ballots, and stores the writes of
//! proposals.
//!
//! The entry `promises` of `esker.node` stores the *ceiling* of the [`Promises`]: a ballot that is at least
//! as high as every promise. It has 8 bytes, little-endian.

pub(crate) mod journal;

use crate::causality::{ConflictMode, Dot, MILLIS_SHIFT, Sibling};
use crate::config::protected;
use crate::consensus::{Ballot, Promises, vote_for};
use crate::ring::Token;
use crate::store::engine::{Engine, deferred, load, no_stall};
use crate::store::failure::{self, OpenError, Result, StoreFailure};
use crate::store::keys::{RecordBatch, Records};
use crate::store::keyspace::KeyspaceId;
use crate::store::layout;
use crate::store::lock::locked;
use crate::store::operation::{Executed, Page, Proposed, Record, StoreOutcome, Vote};
use crate::store::replicated::ReplicatedKeyspace;
use esker::{Commit, Durability, Slice, Writable, WriteBatch};
use std::sync::{Arc, Mutex};

const PROMISES_KEY: &str = "promises";

/// How far a new stored ceiling is above the ballot that is being promised: one second. So under load, the
/// store syncs a new ceiling twice a second, before it is needed.
const CEILING_LEAD: u64 = 1000 << MILLIS_SHIFT;

/// The limit for the bytes that a request reads plus the bytes that it writes, if it changes several keys
/// atomically through a journal.
pub(crate) const MAX_ATOMIC_BYTES: usize = 8 << 20;

/// The limit for the total size of the values in an answer, not counting the first value. It leaves room for
/// the keys of a request, a journal, and the keys that the journal lists.
const MAX_ANSWER_BYTES: usize = 3 * MAX_ATOMIC_BYTES;

/// The Paxos acceptor of a store.
pub(crate) struct Acceptor {
    engine: Engine,
    records: Arc<Records>,
    /// Lock this before the stripes.
    promises: Mutex<Promises>,
    /// A higher ceiling that may not be durable yet. Lock this after `promises`.
    next_ceiling: Mutex<Option<(Ballot, Commit)>>,
}

impl Acceptor {
    pub(crate) fn open(records: Arc<Records>) -> Result<Acceptor, OpenError> {
        let engine = records.engine.clone();
        let ceiling =
            load(&engine.node, PROMISES_KEY, |bytes| bytes.try_into().map(u64::from_le_bytes).ok())?;
        let promises = Mutex::new(ceiling.map(Ballot).map(Promises::below).unwrap_or_default());
        Ok(Acceptor { engine, records, promises, next_ceiling: Mutex::default() })
    }

    pub(crate) fn vote(&self, id: KeyspaceId, vote: Vote) -> Executed {
        let replicated = self.records.keyspaces.get(id)?;
        let malformed =
            || StoreFailure::Engine("malformed: the keys of a vote are not of one group".to_owned());
        let hash = vote.group().ok_or_else(malformed)?.hash();
        let group = hash ^ u64::from(id.0);
        // The lock makes each vote atomic.
        let mut promises = locked(&self.promises);
        let promised =
            if protected!(self.engine.config, Promises) { promises.of(group) } else { Ballot::default() };
        match vote {
            Vote::Prepare { ballot, keys } => {
                let page = self.records_of(id, keys)?;
                if let Some(ballot) = ballot {
                    let stored = page.records.iter().map(|record| Ballot(record.set.clock().max_counter()));
                    let highest = stored.fold(promised, Ballot::max);
                    if ballot <= highest {
                        return Err(StoreFailure::Outvoted(highest));
                    }
                    self.raise_ceiling(&mut promises, ballot)?;
                    promises.promise(group, ballot);
                }
                Ok((StoreOutcome::Page(page), None))
            }
            Vote::Accept { ballot, .. } if ballot < promised => Err(StoreFailure::Outvoted(promised)),
            Vote::Accept { ballot, writes, expected } => {
                self.raise_ceiling(&mut promises, ballot.next())?;
                let with_sibling = |(index, write): (usize, Proposed)| {
                    let sibling = write.sibling(ballot, hash, index);
                    (write.key, sibling)
                };
                let writes = writes.into_iter().enumerate().map(with_sibling).collect();
                let commit = self.accept(&replicated, ballot, writes, expected.as_deref())?;
                promises.promise(group, ballot.next());
                Ok((StoreOutcome::Accepted, Some(commit)))
            }
        }
    }

    /// Reads keys with their values. The page lists unreadable keys, and the proposer starts to heal them.
    fn records_of(&self, id: KeyspaceId, keys: Vec<Slice>) -> Result<Page> {
        let (mut page, mut bytes) = (Page::default(), 0);
        for (index, key) in keys.into_iter().enumerate() {
            match self.records.read(id, &key, true) {
                Ok(set) => {
                    let value = set.newest().and_then(Sibling::bytes).filter(|_| index > 0);
                    bytes += value.map_or(0, |value| value.len());
                    page.records.push(Record { key, set });
                }
                Err(StoreFailure::Unreadable(_)) => page.unreadable.push(key),
                Err(failure) => return Err(failure),
            }
            if bytes > MAX_ANSWER_BYTES {
                let what = format!(
                    "the values have more than {MAX_ANSWER_BYTES} bytes together: use fewer keys at once"
                );
                return Err(StoreFailure::TooLong(what));
            }
        }
        Ok(page)
    }

    /// Stores the writes of `ballot` in one batch. Each record also notes that this store voted for its
    /// write.
    fn accept(
        &self,
        replicated: &ReplicatedKeyspace,
        ballot: Ballot,
        writes: Vec<(Slice, Sibling)>,
        expected: Option<&[Option<Dot>]>,
    ) -> Result<Commit> {
        let _held = self.records.stripes.lock_keys(writes.iter().map(|(key, _)| &key[..]));
        // `expected` is set only on the proposer's own store. That store counts as the creator of the writes,
        // so it must keep its promise to create no writes at or below `counter_floor`; see `progress.rs`.
        let floor = expected.map_or(0, |_| self.records.author.counter_floor());
        let (mut batch, mut storage_key) = (RecordBatch::new(&self.engine.config), Vec::new());
        for (index, (key, sibling)) in writes.into_iter().enumerate() {
            layout::check_key(&key)?;
            layout::storage_key(&mut storage_key, Token::of_key(&key), &key);
            let (before, mut set) = replicated.read_previous(&storage_key)?;
            let (highest, held) =
                (Ballot(set.clock().max_counter().max(floor)), set.newest().map(|held| held.dot));
            if ballot <= highest || expected.is_some_and(|expected| expected.get(index) != Some(&held)) {
                return Err(StoreFailure::Outvoted(highest));
            }
            set.join(&vote_for(sibling), ConflictMode::Linearizable);
            batch.put(replicated, &storage_key, &before, &set)?;
        }
        let is_synced = protected!(self.engine.config, DurableVotes);
        let durability = if is_synced { Durability::Synced } else { Durability::Buffered };
        batch.submit(&self.engine, replicated, deferred(durability))
    }

    /// Promises for all keys to refuse ballots below `ballot`. Returns the store's highest promise.
    pub(crate) fn promise_all(&self, ballot: Ballot) -> Result<Ballot> {
        let mut promises = locked(&self.promises);
        if ballot > Ballot::default() {
            self.raise_ceiling(&mut promises, ballot)?;
            promises.promise_all(ballot);
        }
        Ok(promises.highest())
    }

    /// Raises the stored ceiling (the upper bound of all promises) if it is below `ballot`. The new ceiling
    /// is durable when this returns.
    fn raise_ceiling(&self, promises: &mut Promises, ballot: Ballot) -> Result<()> {
        let mut next = locked(&self.next_ceiling);
        if let Some((ceiling, commit)) = next.take_if(|(_, commit)| commit.poll().is_some())
            && matches!(commit.poll(), Some(Ok(())))
        {
            promises.ceiling = promises.ceiling.max(ceiling);
        }
        let (ceiling, mut result) = (ballot.0.saturating_add(CEILING_LEAD), Ok(()));
        if ballot <= promises.ceiling {
            if next.is_none() && promises.ceiling.0 - ballot.0 < CEILING_LEAD / 2 {
                let mut batch = WriteBatch::new();
                batch
                    .keyspace(&self.engine.node)
                    .put(PROMISES_KEY, ceiling.to_le_bytes())
                    .map_err(failure::of_write)?;
                // After a failure, the vote that needs the ceiling writes it.
                *next = self
                    .engine
                    .submit(&batch, no_stall(Durability::Synced))
                    .ok()
                    .map(|commit| (Ballot(ceiling), commit));
            }
            return Ok(());
        }
        *next = None;
        let (Engine { node, config, .. }, options) = (&self.engine, no_stall(Durability::Synced));
        (config.wait)(&mut || result = node.with(options).put(PROMISES_KEY, ceiling.to_le_bytes()));
        result.map_err(failure::of_write)?;
        promises.ceiling = Ballot(ceiling);
        Ok(())
    }
}
