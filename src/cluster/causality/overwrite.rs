//! An *overwrite* is a write without a context. It replaces all that its coordinator has, and must also
//! replace every write that was acknowledged before it began. So each replica tells the coordinator what that
//! lacked.

use super::dot::Dot;
use super::sibling_set::{ConflictMode, SiblingSet};
use super::vector_clock::VectorClock;

/// What a replica knew when an overwrite arrived, if that was more than the overwrite has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unseen {
    /// The replica's clock of the key.
    pub clock: VectorClock,
    /// Whether the replica had already heard of the overwrite by another way, and had dropped it. Only then
    /// can `clock` cover writes that have seen the overwrite.
    pub is_overtaken: bool,
}

impl SiblingSet {
    /// Compares this set with that of an overwrite, before the two are joined. Returns `None` if no write of
    /// this set can outlast the overwrite.
    pub(crate) fn unseen_by(&self, overwrite: &SiblingSet, mode: ConflictMode) -> Option<Unseen> {
        let [own] = overwrite.siblings() else { return None };
        let outlasts = |dot: Dot| {
            let loses = mode != ConflictMode::Causal && dot.age() < own.dot.age();
            !loses && !overwrite.clock().covers(dot)
        };
        // The siblings do not tell enough: a write that this store has cleared may live on in another.
        if !self.clock().writes().any(outlasts) {
            return None;
        }
        let is_held = self.siblings().iter().any(|sibling| sibling.dot == own.dot);
        Some(Unseen { clock: self.clock().clone(), is_overtaken: self.clock().covers(own.dot) && !is_held })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Actor, Sibling};
    use super::*;
    use ConflictMode::{Causal, LastWriteWins};

    /// A set with one sibling, which has replaced the writes before it. Each is an actor and a counter.
    fn chain(writes: &[(u64, u64)]) -> SiblingSet {
        let dot = |&(actor, counter): &(u64, u64)| Dot { actor: Actor(actor), counter };
        let last = writes.last().map(dot).map(Sibling::tombstone);
        SiblingSet::from_parts(writes.iter().map(dot).collect(), Vec::from_iter(last))
    }

    #[test]
    fn a_replica_reports_only_what_could_outlast_the_overwrite() {
        let overwrite = chain(&[(1, 10), (2, 20)]);
        let report = |held: &[(u64, u64)], mode| Some(chain(held).unseen_by(&overwrite, mode)?.is_overtaken);
        for mode in [Causal, LastWriteWins] {
            assert_eq!(report(&[], mode), None);
            assert_eq!(report(&[(1, 10)], mode), None);
            assert_eq!(report(&[(1, 10), (2, 20)], mode), None);
            assert_eq!(report(&[(3, 30)], mode), Some(false));
            assert_eq!(report(&[(2, 20), (3, 30)], mode), Some(true));
        }
        assert_eq!(report(&[(3, 15)], Causal), Some(false));
        assert_eq!(report(&[(3, 15)], LastWriteWins), None);
    }
}
