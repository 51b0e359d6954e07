//! [`Ballot`]: the number of a proposal, and how ballots and votes appear in records.

use crate::causality::{Actor, Dot, MILLIS_SHIFT, Sibling, SiblingSet};
use std::borrow::Cow;
use xxhash_rust::xxh3::xxh3_64;

/// The number of a Paxos proposal. Ballots use the same scale as the counters in dots (write ids), and stay
/// close to the proposer's wall clock. Correctness does not depend on that clock.
///
/// Two proposers may try the same ballot. A replica promises it only once, so only one of them can use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ballot(pub u64);

/// The distance between successive ballots. The writes of a ballot use the counters between that ballot and
/// the next.
pub(super) const STEP: u64 = 1024;

/// Writes made under a ballot get their actor from a reserved range: `ACTORS` ids, starting at `FIRST_ACTOR`.
const FIRST_ACTOR: u64 = u64::MAX - 127;
const ACTORS: u64 = 64;

/// The actor of the clock entry that records a vote.
const VOTED: Actor = Actor(u64::MAX);

impl Ballot {
    /// Returns the ballot for a wall clock time, given in milliseconds since 1970.
    pub(crate) fn at(wall_millis: u64) -> Ballot {
        Ballot(wall_millis << MILLIS_SHIFT)
    }

    /// The lowest ballot above this counter.
    pub(crate) fn above(counter: u64) -> Ballot {
        Ballot((counter | (STEP - 1)).saturating_add(1))
    }

    pub(crate) fn next(self) -> Ballot {
        Ballot::above(self.0)
    }

    /// Returns the dot (write id) for this ballot's write number `index`, which writes `key`.
    ///
    /// Anti-entropy digests sum up dots and ignore keys, so dots should be distinct. Each write of a ballot
    /// therefore gets its own counter. The hashes of the group and the key keep the dots apart when several
    /// groups use the same ballot.
    pub(crate) fn dot(self, group_hash: u64, index: usize, key: &[u8]) -> Dot {
        let offset = group_hash.wrapping_add(index as u64) % STEP;
        Dot { actor: Actor(FIRST_ACTOR + xxh3_64(key) % ACTORS), counter: self.0 | offset }
    }
}

/// Whether the write `dot` came from a Paxos proposal, rather than from a single node or another conflict
/// mode.
pub(crate) fn is_of_ballot(dot: Dot) -> bool {
    dot.actor.0 >= FIRST_ACTOR
}

/// Returns a sibling set that holds the write `sibling` and this store's vote for it.
pub(crate) fn vote_for(sibling: Sibling) -> SiblingSet {
    let vote = Dot { actor: VOTED, counter: sibling.dot.counter };
    SiblingSet::from_parts([vote].into_iter().collect(), vec![sibling])
}

/// Whether the store that holds `set` has voted for the newest write in `set`. A write that the clock's
/// watermark covers counts as voted for. All replicas have compared their data since such a write, so no
/// proposal that missed it can still appear.
pub(crate) fn has_voted(set: &SiblingSet) -> bool {
    set.newest().is_none_or(|newest| set.clock().counter(VOTED) >= newest.dot.counter)
}

/// Returns `set`, which came from another store, with that store's vote removed.
pub(crate) fn without_vote(set: &SiblingSet) -> Cow<'_, SiblingSet> {
    match set.clock().entries().split_last() {
        Some((last, others)) if last.actor == VOTED => {
            Cow::Owned(SiblingSet::from_parts(others.iter().copied().collect(), set.siblings().to_vec()))
        }
        _ => Cow::Borrowed(set),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_writes_of_a_ballot_have_distinct_counters_below_the_next_ballot() {
        let ballot = Ballot::at(1_700_000_000_000);
        let counters: BTreeSet<u64> =
            (0..STEP as usize).map(|index| ballot.dot(u64::MAX - 5, index, b"key").counter).collect();
        assert!(counters.into_iter().eq(ballot.0..ballot.next().0));
    }
}
