//! [`Tally`]: the records that replicas returned for a list of keys.

use super::has_voted;
use crate::causality::{ConflictMode, Dot, Sibling, SiblingSet};
use crate::id::NodeId;
use std::ops::Range;

/// The records that replicas returned for a list of keys. Keys are named by their index in the list.
#[derive(Debug)]
pub(crate) struct Tally {
    joined: Vec<SiblingSet>,
    answers: Vec<(NodeId, Vec<SiblingSet>)>,
}

impl Tally {
    pub(crate) fn new(keys: usize) -> Tally {
        Tally { joined: vec![SiblingSet::new(); keys], answers: Vec::new() }
    }

    /// Adds the answer of a replica. An answer that lacks a key or a value is ignored.
    pub(crate) fn add(&mut self, node: NodeId, sets: Vec<SiblingSet>) {
        let is_whole = |sibling: &Sibling| sibling.is_tombstone() || sibling.bytes().is_some();
        if sets.len() == self.joined.len() && sets.iter().flat_map(SiblingSet::siblings).all(is_whole) {
            for (joined, set) in self.joined.iter_mut().zip(&sets) {
                joined.join(set, ConflictMode::Linearizable);
            }
            self.answers.push((node, sets));
        }
    }

    /// The replicas that have answered.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.answers.iter().map(|(node, _)| *node).collect()
    }

    /// The newest write of a key in all answers.
    pub(crate) fn newest(&self, key: usize) -> Option<&Sibling> {
        self.joined[key].newest()
    }

    /// Returns the dot of the newest write that `node` reported for the key at index `key`.
    pub(crate) fn newest_at(&self, node: NodeId, key: usize) -> Option<Dot> {
        self.answers.iter().find(|(other, _)| *other == node).and_then(|(_, sets)| newest_dot(&sets[key]))
    }

    /// The replicas that have voted for the newest write of each of these keys.
    pub(crate) fn voters(&self, keys: Range<usize>) -> Vec<NodeId> {
        let agrees = |sets: &[SiblingSet]| {
            keys.clone()
                .all(|key| newest_dot(&sets[key]) == newest_dot(&self.joined[key]) && has_voted(&sets[key]))
        };
        self.answers.iter().filter(|(_, sets)| agrees(sets)).map(|(node, _)| *node).collect()
    }
}

fn newest_dot(set: &SiblingSet) -> Option<Dot> {
    set.newest().map(|sibling| sibling.dot)
}
