//! [`Conflict`]: two nodes that use one id.
//!
//! This happens when a data directory is copied, or when an older copy of it is restored. A restored node
//! repeats an earlier generation of itself. Three signs distinguish a conflict from a restart:
//! - gossip about this node's own id names a generation that this node did not have;
//! - one generation has two incarnations (actors of its store) or two addresses;
//! - an old generation still sends messages after a newer one is known.
//!
//! This module only reports a conflict and keeps the `MemberInfo` of both nodes. The node decides what to do.
//!
//! Two nodes with one id do not gossip with each other. Members that receive messages from both tell each of
//! them about the other.

use super::gossip::Entry;
use super::info::MemberInfo;
use crate::NodeId;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The descriptions of two different nodes that use the same id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The description that this node already had: another member's, or its own.
    pub known: Arc<MemberInfo>,
    /// The conflicting description that arrived by gossip.
    pub other: Arc<MemberInfo>,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (known, other) = (&self.known, &self.other);
        write!(
            f,
            "two nodes have the id {}: one at {} (generation {}, incarnation {:016x}) and one at {} (generation {}, \
             incarnation {:016x}). A directory was copied, or restored from an older copy: stop the one that runs on the \
             copy. Keep both directories until you know which has the newer data",
            known.id,
            known.peer,
            known.generation,
            known.incarnation,
            other.peer,
            other.generation,
            other.incarnation
        )
    }
}

/// The conflicts that were found, at most one for each id.
#[derive(Clone, Debug, Default)]
pub(super) struct Conflicts {
    found: BTreeMap<NodeId, Conflict>,
    old_generations: BTreeMap<NodeId, OldGeneration>,
    duplicates: BTreeMap<NodeId, (Entry, Duration)>,
}

/// An old generation that sent a message although a newer one is known.
#[derive(Clone, Debug)]
struct OldGeneration {
    version: (u64, u64),
    since: Duration,
}

impl Conflicts {
    /// Records a conflict. Returns it unless the same conflict is known already.
    pub(super) fn add(&mut self, known: &Arc<MemberInfo>, other: &Arc<MemberInfo>) -> Option<Conflict> {
        if let Some(found) = self.found.get(&known.id)
            && found.known.same_life(known)
            && found.other.same_life(other)
        {
            return None;
        }
        let conflict = Conflict { known: known.clone(), other: other.clone() };
        self.found.insert(known.id, conflict.clone());
        Some(conflict)
    }

    /// Whether a node of an older generation still runs although a newer generation is known. One message is
    /// no proof, because it may have been delayed. A second message with a higher heartbeat must arrive at
    /// least `suspect_after` later.
    pub(super) fn old_generation_runs(
        &mut self,
        now: Duration,
        id: NodeId,
        version: (u64, u64),
        suspect_after: Duration,
    ) -> bool {
        match self.old_generations.get(&id) {
            Some(old) if old.version.0 == version.0 => {
                old.version.1 < version.1 && now.saturating_sub(old.since) >= suspect_after
            }
            _ => {
                self.old_generations.insert(id, OldGeneration { version, since: now });
                false
            }
        }
    }

    /// Records a message from another node that uses a member's id in the same generation.
    pub(super) fn record_duplicate(&mut self, now: Duration, duplicate: &Entry) {
        self.duplicates.insert(duplicate.info.id, (duplicate.clone(), now));
    }

    /// Returns the entries of nodes that have sent this node a message under another member's id within the
    /// last `suspect_after`.
    pub(super) fn duplicates(&self, now: Duration, suspect_after: Duration) -> impl Iterator<Item = Entry> {
        let lately = move |(_, heard): &&(Entry, Duration)| now.saturating_sub(*heard) < suspect_after;
        self.duplicates.values().filter(lately).map(|(duplicate, _)| duplicate.clone())
    }

    #[cfg(test)]
    pub(super) fn all(&self) -> impl Iterator<Item = &Conflict> {
        self.found.values()
    }

    #[cfg(test)]
    pub(super) fn get(&self, id: NodeId) -> Option<&Conflict> {
        self.found.get(&id)
    }

    pub(super) fn clear(&mut self, id: NodeId) {
        self.found.remove(&id);
        self.old_generations.remove(&id);
        self.duplicates.remove(&id);
    }
}
