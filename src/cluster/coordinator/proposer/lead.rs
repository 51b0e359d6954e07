//! [`Lead`]: a ballot that a majority has promised, with the known contents of the keys. It determines a
//! proposal's next step.

use super::intent::{Intent, pair_len, too_large};
use crate::causality::{Dot, Sibling};
use crate::consensus::{Ballot, Group};
use crate::request::{AtomicKey, Condition, Rejection};
use crate::store::{Change, MAX_ATOMIC_BYTES, Proposed, journal};
use esker::Slice;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long later proposals may reuse a lead. The time is limited because the lead's ballots fall behind the
/// wall clock, and a restarted replica would refuse them.
pub(in crate::coordinator) const LIFETIME: Duration = Duration::from_secs(1);

/// Limits on the cache of leads: the number of entries, and the bytes of keys and values in each entry.
pub(super) const KEPT_LEADS: usize = 1024;
pub(super) const KEPT_BYTES: usize = 32 << 10;

/// The writes of one ballot.
pub(in crate::coordinator) type Writes = Vec<Proposed>;

/// The right to propose one ballot for a group.
#[derive(Debug)]
pub(in crate::coordinator) struct Lead {
    pub(in crate::coordinator) ballot: Ballot,
    pub(in crate::coordinator) epoch: u64,
    pub(in crate::coordinator) keep_until: Duration,
    keys: BTreeMap<Slice, Register>,
}

/// What the proposer knows of a key.
#[derive(Debug)]
pub(in crate::coordinator) struct Register {
    /// The key's newest write among the answers of a majority.
    pub(in crate::coordinator) held: Option<Sibling>,
    /// Whether a majority is known to have voted for `held`.
    pub(in crate::coordinator) is_chosen: bool,
    /// Whether `held` was written under this lead.
    pub(in crate::coordinator) is_written: bool,
    /// The write in the proposer's own store.
    pub(in crate::coordinator) own: Option<Dot>,
}

impl Register {
    /// Returns a write that repeats the current value or tombstone of `key`. Clients cannot tell the two
    /// apart.
    fn repeat(&self, key: &Slice) -> Proposed {
        let put =
            |held: &Sibling| Some(Change::Put { value: held.bytes()?.clone(), expires_at: held.expires_at });
        let change = self.held.as_ref().and_then(put).unwrap_or(Change::Delete);
        Proposed { key: key.clone(), change, origin: self.held.as_ref().map(Sibling::first_dot) }
    }

    fn value_len(&self) -> usize {
        self.held.as_ref().and_then(Sibling::bytes).map_or(0, |value| value.len())
    }
}

/// The next step of a proposal.
#[derive(Debug)]
pub(in crate::coordinator) enum NextRound {
    /// Read these keys under a new ballot.
    Prepare(Vec<Slice>),
    /// Write the values of earlier ballots again, so that they become chosen. Delete values that have
    /// expired.
    Confirm(Writes),
    /// Apply the journal's changes to their keys or, once that is done, delete the journal.
    Complete(Writes),
    /// Propose the changes of the request. They take effect if the first write is chosen.
    Propose(Writes),
    /// All keys of the request hold chosen values, and there is nothing to write.
    None,
}

impl Lead {
    /// Creates the lead of a `ballot` that a majority has just promised.
    pub(in crate::coordinator) fn new(
        ballot: Ballot,
        epoch: u64,
        keys: BTreeMap<Slice, Register>,
        now: Duration,
    ) -> Lead {
        Lead { ballot, epoch, keep_until: now + LIFETIME, keys }
    }

    pub(in crate::coordinator) fn get(&self, key: &Slice) -> Option<&Register> {
        self.keys.get(key)
    }

    pub(in crate::coordinator) fn held(&self, key: &Slice) -> Option<&Sibling> {
        self.get(key)?.held.as_ref()
    }

    pub(super) fn bytes(&self) -> usize {
        self.keys.iter().map(|(key, register)| key.len() + register.value_len()).sum()
    }

    /// Records that a majority has accepted these writes, and so has promised the next ballot.
    pub(in crate::coordinator) fn on_chosen(&mut self, group: &Group, writes: Writes) {
        for (index, write) in writes.into_iter().enumerate() {
            let held = write.sibling(self.ballot, group.hash(), index);
            let own = Some(held.dot);
            self.keys
                .insert(write.key, Register { held: Some(held), is_chosen: true, is_written: true, own });
        }
        self.ballot = self.ballot.next();
    }

    /// Returns the next round that `intent` needs. `may_propose` is false once the request's changes have
    /// been proposed, because they must not be applied twice.
    pub(in crate::coordinator) fn next_round(
        &self,
        intent: &Intent,
        may_propose: bool,
        wall_millis: u64,
    ) -> Result<NextRound, Rejection> {
        let wanted = intent.keys_to_read();
        if !wanted.iter().all(|key| self.keys.contains_key(key)) {
            return Ok(NextRound::Prepare(wanted));
        }
        if let Some(round) = self.complete_journal(intent)? {
            return Ok(round);
        }
        let holds = |AtomicKey { key, condition, .. }: &AtomicKey| {
            let held = self.held(key).filter(|held| !held.has_expired(wall_millis));
            match condition {
                Condition::Any => true,
                Condition::Holds(None) => held.is_none_or(Sibling::is_tombstone),
                Condition::Holds(dot) => held.map(Sibling::first_dot) == *dot,
            }
        };
        let proposes = may_propose && intent.is_write() && intent.keys.iter().all(holds);
        let changes = intent.keys.iter().filter_map(|key| Some((key.key.clone(), key.change.clone()?)));
        let no_journal = intent.group.journal().map(delete);
        // A single-key write replaces the only value that it depends on, so that value need not be chosen
        // first.
        if proposes && intent.keys.len() == 1 {
            return Ok(NextRound::Propose(changes.map(first_write).chain(no_journal).collect()));
        }
        let has_expired = |key: &Slice| self.held(key).is_some_and(|held| held.has_expired(wall_millis));
        let is_open = |key: &&Slice| !self.keys[*key].is_chosen || has_expired(key);
        if wanted.iter().any(|key| is_open(&key)) {
            let open = intent.keys.iter().map(|key| &key.key).filter(is_open);
            let again =
                open.map(|key| if has_expired(key) { delete(key) } else { self.keys[key].repeat(key) });
            return Ok(NextRound::Confirm(again.chain(no_journal).collect()));
        }
        if !proposes {
            return Ok(NextRound::None);
        }
        if intent.keys.iter().map(|key| pair_len(key) + self.keys[&key.key].value_len()).sum::<usize>()
            > MAX_ATOMIC_BYTES
        {
            return Err(too_large());
        }
        let value = journal::encode(&Vec::from_iter(changes));
        let change = Change::Put { value, expires_at: None };
        Ok(NextRound::Propose(vec![Proposed::new(intent.group.key().clone(), change)]))
    }

    /// Returns the next round needed to complete the changes in the group's journal. `None` if there is no
    /// journal to complete.
    fn complete_journal(&self, intent: &Intent) -> Result<Option<NextRound>, Rejection> {
        let key = intent.group.key();
        let held = intent.group.journal().and_then(|key| self.held(key));
        let Some((dot, bytes)) = held.and_then(|held| Some((held.dot, held.bytes()?))) else {
            return Ok(None);
        };
        let unknown = || {
            Rejection::NotReady(
                "a later release wrote the journal of this hash tag: upgrade this node".to_owned(),
            )
        };
        let mut changes = journal::decode(bytes).ok_or_else(unknown)?;
        if !changes.iter().all(|(key, _)| self.keys.contains_key(key)) {
            let wanted = intent.keys_to_read();
            let further: Vec<Slice> =
                changes.into_iter().map(|(key, _)| key).filter(|key| !wanted.contains(key)).collect();
            return Ok(Some(NextRound::Prepare([wanted, further].concat())));
        }
        if !self.keys[key].is_chosen {
            return Ok(Some(NextRound::Confirm(vec![self.keys[key].repeat(key)])));
        }
        changes.retain(|(key, _)| {
            let Register { held, is_written, .. } = &self.keys[key];
            let is_done = *is_written && held.as_ref().is_some_and(|held| held.dot.counter > dot.counter);
            !is_done && journal::replaces(dot, held.as_ref())
        });
        // Delete the journal in a separate ballot. Otherwise anti-entropy could spread the delete without the
        // changes.
        if changes.is_empty() {
            changes.push((key.clone(), Change::Delete));
        }
        Ok(Some(NextRound::Complete(changes.into_iter().map(first_write).collect())))
    }
}

fn first_write((key, change): (Slice, Change)) -> Proposed {
    Proposed::new(key, change)
}

fn delete(key: &Slice) -> Proposed {
    Proposed::new(key.clone(), Change::Delete)
}
