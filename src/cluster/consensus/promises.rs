//! [`Promises`]: the ballots that a replica has promised.

use super::Ballot;
use std::collections::HashMap;

/// The number of groups in `recent` at which that map replaces `older`.
const GENERATION: usize = 1 << 15;

/// The ballots that a replica has promised, by a hash of the group.
///
/// It is always safe for a replica to refuse more ballots than it has promised to refuse. So the replica
/// needs only an upper bound on each promise. Old promises are replaced by their maximum, the *floor*. Only a
/// *ceiling* above all promises is stored durably. After a restart, the ceiling becomes the floor.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    recent: HashMap<u64, Ballot>,
    older: HashMap<u64, Ballot>,
    floor: Ballot,
    highest: Ballot,
    /// The store must raise this, durably, before it promises a higher ballot.
    pub(crate) ceiling: Ballot,
}

impl Promises {
    /// Creates the state after a restart, in which every group is treated as having promised `ceiling`.
    pub(crate) fn below(ceiling: Ballot) -> Promises {
        Promises { floor: ceiling, highest: ceiling, ceiling, ..Promises::default() }
    }

    /// A ballot that is at least as high as every promise for the group.
    pub(crate) fn of(&self, group: u64) -> Ballot {
        let known = self.recent.get(&group).or_else(|| self.older.get(&group));
        known.copied().unwrap_or(self.floor)
    }

    /// A ballot that is at least as high as every promise.
    pub(crate) fn highest(&self) -> Ballot {
        self.highest
    }

    /// Records a promise. It must be above the last one for the group.
    pub(crate) fn promise(&mut self, group: u64, ballot: Ballot) {
        if self.recent.len() >= GENERATION {
            let dropped = std::mem::replace(&mut self.older, std::mem::take(&mut self.recent));
            self.floor = dropped.into_values().fold(self.floor, Ballot::max);
        }
        self.recent.insert(group, ballot);
        self.highest = self.highest.max(ballot);
    }

    /// Raises the promise of every group to at least `ballot`.
    pub(crate) fn promise_all(&mut self, ballot: Ballot) {
        let bounds = [&mut self.floor, &mut self.highest];
        for promised in self.recent.values_mut().chain(self.older.values_mut()).chain(bounds) {
            *promised = ballot.max(*promised);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forgotten_promises_still_hold() {
        let (mut promises, groups) = (Promises::default(), 0..5 * GENERATION as u64);
        let ballot = |group: u64| Ballot(group.wrapping_mul(0x9e37_79b9) % 1_000_000);
        groups.clone().for_each(|group| promises.promise(group, ballot(group)));
        assert!(promises.recent.len() + promises.older.len() <= 2 * GENERATION);
        assert!(groups.into_iter().all(|group| promises.of(group) >= ballot(group)));
    }
}
