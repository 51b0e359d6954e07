//! The acceptor of [`crate::consensus`]: promises ballots, and stores the writes of proposals.
//!
//! The entry `promises` of `esker.node` stores the *ceiling* of the [`Promises`]: a ballot that is at least as high as every
//! promise. It has 8 bytes, little-endian.

use super::keyspace::KeyspaceId;
use super::open::OpenError;
use super::operation::{Change, Page, Record, StoreFailure, StoreOutcome};
use super::records::{deferred, read_previous, sibling_of};
use super::replicated::ReplicatedKeyspace;
use super::store::{Executed, Store, locked};
use super::{failure, layout};
use crate::causality::{ConflictMode, Dot, MILLIS_SHIFT, Sibling};
use crate::config::protected;
use crate::consensus::{Ballot, Group, Promises, vote_for};
use crate::ring::Token;
use esker::{Commit, Durability, Keyspace, Slice, WriteBatch, WriteOptions};
use std::collections::BTreeSet;

const PROMISES_KEY: &str = "promises";

/// How far a new stored ceiling is above the ballot that is being promised: one second. So under load, the store syncs a new
/// ceiling once a second.
const CEILING_LEAD: u64 = 1000 << MILLIS_SHIFT;

/// The limit for the bytes that a request reads plus the bytes that it writes, if it changes several keys atomically through a
/// journal.
pub(crate) const MAX_ATOMIC_BYTES: usize = 8 << 20;

/// The limit for the total size of the values in an answer, not counting the first value. It leaves room for the keys of a
/// request, a journal, and the keys that the journal lists.
const MAX_ANSWER_BYTES: usize = 3 * MAX_ATOMIC_BYTES;

/// A proposer's request to a replica. The keys are distinct and belong to one [`Group`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Vote {
    /// Reads keys. The outcome is a [`StoreOutcome::Page`] with a record for each key, in the same order.
    Prepare {
        /// The ballot that the replica must promise. `None` for a plain read.
        ballot: Option<Ballot>,
        /// The keys.
        keys: Vec<Slice>,
    },
    /// Stores writes, all or none, and promises the next ballot. The outcome is [`StoreOutcome::Accepted`].
    Accept {
        /// The ballot of the proposal.
        ballot: Ballot,
        /// The keys and their changes.
        writes: Vec<(Slice, Change)>,
        /// For each key, the dot of the write that the key must still hold. Set only for the proposer's own store.
        expected: Option<Vec<Option<Dot>>>,
    },
}

impl Vote {
    /// Returns the group of the vote's keys, or `None` if they are not all in one group.
    pub(crate) fn group(&self) -> Option<Group> {
        match self {
            Vote::Prepare { keys, .. } => Group::of_all(keys.iter().map(|key| &key[..])),
            Vote::Accept { writes, .. } => Group::of_all(writes.iter().map(|(key, _)| &key[..])),
        }
    }
}

pub(super) fn load_promises(node: &Keyspace) -> Result<Promises, OpenError> {
    let Some(bytes) = node.get(PROMISES_KEY)? else { return Ok(Promises::default()) };
    let bytes =
        bytes[..].try_into().map_err(|_| OpenError::Damaged { entry: format!("`{PROMISES_KEY}`") })?;
    Ok(Promises::below(Ballot(u64::from_le_bytes(bytes))))
}

impl Store {
    pub(super) fn vote(&self, id: KeyspaceId, vote: Vote) -> Executed {
        let replicated = self.replicated(id)?;
        let malformed =
            || StoreFailure::Engine("malformed: the keys of a vote are not of one group".to_owned());
        let hash = vote.group().ok_or_else(malformed)?.hash();
        let group = hash ^ u64::from(id.0);
        // The lock makes each vote atomic.
        let mut promises = locked(&self.promises);
        let promised = if protected!(self.config, Promises) { promises.of(group) } else { Ballot::default() };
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
                let with_dot = |(index, (key, change)): (usize, (Slice, Change))| {
                    let sibling = sibling_of(change, ballot.dot(hash, index, &key));
                    (key, sibling)
                };
                let writes = writes.into_iter().enumerate().map(with_dot).collect();
                let commit = self.accept(&replicated, ballot, writes, expected.as_deref())?;
                promises.promise(group, ballot.next());
                Ok((StoreOutcome::Accepted, Some(commit)))
            }
        }
    }

    /// Reads keys with their values. The page lists unreadable keys, and the proposer starts to heal them.
    fn records_of(&self, id: KeyspaceId, keys: Vec<Slice>) -> Result<Page, StoreFailure> {
        let (mut page, mut bytes) = (Page::default(), 0);
        for (index, key) in keys.into_iter().enumerate() {
            match self.read(id, &key, true) {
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

    /// Stores the writes of `ballot` in one batch. Each record also notes that this store voted for its write.
    fn accept(
        &self,
        replicated: &ReplicatedKeyspace,
        ballot: Ballot,
        writes: Vec<(Slice, Sibling)>,
        expected: Option<&[Option<Dot>]>,
    ) -> Result<Commit, StoreFailure> {
        let stripes: BTreeSet<usize> =
            writes.iter().map(|(key, _)| Store::stripe_of(Token::of_key(key))).collect();
        let _held: Vec<_> = stripes.into_iter().map(|stripe| locked(&self.stripes[stripe])).collect();
        // `expected` is set only on the proposer's own store. That store counts as the creator of the writes, so it must keep its
        // promise to create no writes at or below `counter_floor`; see `settlement.rs`.
        let floor = expected.map_or(0, |_| locked(&self.identity_state).counter_floor);
        let (mut batch, mut storage_key, mut head) = (WriteBatch::new(), Vec::new(), Vec::new());
        let mut written = Vec::new();
        for (index, (key, sibling)) in writes.into_iter().enumerate() {
            Store::check_key(&key)?;
            layout::storage_key(&mut storage_key, Token::of_key(&key), &key);
            let (before, mut set) = read_previous(replicated, &storage_key)?;
            let (highest, held) =
                (Ballot(set.clock().max_counter().max(floor)), set.newest().map(|held| held.dot));
            if ballot <= highest || expected.is_some_and(|expected| expected.get(index) != Some(&held)) {
                return Err(StoreFailure::Outvoted(highest));
            }
            set.join(&vote_for(sibling), ConflictMode::Linearizable);
            let change = self.head_to(replicated, &mut batch, &storage_key, &mut head, &set, &before);
            written.push((change, before, set));
        }
        let durability =
            if protected!(self.config, DurableVotes) { Durability::Synced } else { Durability::Buffered };
        let commit = self.db.submit(&batch, deferred(durability)).map_err(failure::of_write)?;
        for (change, before, set) in written {
            replicated.digests.add(&change);
            replicated.count_change(before.replaced(), &set);
        }
        Ok(commit)
    }

    /// Promises for all keys to refuse ballots below `ballot`. Returns the store's highest promise.
    pub(super) fn promise_all(&self, ballot: Ballot) -> Result<StoreOutcome, StoreFailure> {
        let mut promises = locked(&self.promises);
        self.raise_ceiling(&mut promises, ballot)?;
        promises.promise_all(ballot);
        Ok(StoreOutcome::Promised(promises.highest()))
    }

    /// Raises the stored ceiling (the upper bound of all promises) if it is below `ballot`. The new ceiling is durable when this
    /// returns.
    fn raise_ceiling(&self, promises: &mut Promises, ballot: Ballot) -> Result<(), StoreFailure> {
        if ballot <= promises.ceiling {
            return Ok(());
        }
        let (ceiling, mut result) = (ballot.0.saturating_add(CEILING_LEAD), Ok(()));
        let options = WriteOptions::new(Durability::Synced).no_stall(true);
        (self.config.wait)(&mut || result = self.node.put_with(PROMISES_KEY, ceiling.to_le_bytes(), options));
        result.map_err(failure::of_write)?;
        promises.ceiling = Ballot(ceiling);
        Ok(())
    }
}
