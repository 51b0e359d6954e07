//! [`Forgotten`]: members that were removed from the list, remembered so that gossip does not bring them
//! back.
//!
//! Nodes remove a member at slightly different times. Without this record, a node that still lists the member
//! would tell the others, and the member would return again and again. The heartbeat of a dead member stays
//! the same, so entries that are not newer than the removed one are ignored. A member that is alive after all
//! returns with its next heartbeat.

use super::config::MEMBERS_MAX;
use crate::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The members that were removed recently: the last generation and heartbeat of each (its version), and when
/// to forget it.
#[derive(Clone, Debug, Default)]
pub(super) struct Forgotten {
    gone: BTreeMap<NodeId, ((u64, u64), Duration)>,
}

impl Forgotten {
    /// Remembers until `until` that `id` was removed at `version`. If there are too many records, the one
    /// that expires first is dropped.
    pub(super) fn add(&mut self, id: NodeId, version: (u64, u64), until: Duration) {
        if self.gone.len() >= MEMBERS_MAX {
            let first = self.gone.iter().min_by_key(|(_, (_, until))| *until).map(|(id, _)| *id);
            if let Some(first) = first {
                self.gone.remove(&first);
            }
        }
        self.gone.insert(id, (version, until));
    }

    /// Whether `id` was removed recently, at `version` or a later one. Gossip about that version must then be
    /// ignored.
    pub(super) fn covers(&self, id: NodeId, version: (u64, u64)) -> bool {
        self.gone.get(&id).is_some_and(|(gone, _)| version <= *gone)
    }

    /// Records that `id` is a member again.
    pub(super) fn remove(&mut self, id: NodeId) {
        self.gone.remove(&id);
    }

    /// Drops records whose time is over.
    pub(super) fn expire(&mut self, now: Duration) {
        self.gone.retain(|_, (_, until)| *until > now);
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.gone.len()
    }
}
