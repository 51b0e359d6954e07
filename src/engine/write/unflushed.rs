//! [`Unflushed`]: an index of the memtables that hold anything, so that no seal or flush visits the idle
//! keyspaces.

use crate::keyspaces::Sealed;
use crate::manifest::KeyspaceId;
use crate::memtable::Memtable;
use crate::sorted::FlatMap;
use std::collections::BTreeSet;

/// The commit lock protects it.
#[derive(Default)]
pub(super) struct Unflushed {
    /// The keyspaces whose active memtable is not blank.
    pub(super) active: BTreeSet<KeyspaceId>,
    /// The sum of the overheads of those memtables.
    pub(super) overhead: usize,
    /// Those with a record in the log, by the segment of their first one.
    logged: BTreeSet<(u64, KeyspaceId)>,
    /// The keyspace and the first segment of each sealed memtable, in the order of the seals.
    sealed: Vec<(KeyspaceId, Option<u64>)>,
}

impl Unflushed {
    /// Takes note that a keyspace has another active memtable.
    pub(super) fn note_switch(&mut self, id: KeyspaceId, old: &Memtable, new: &Memtable) {
        self.overhead = self.overhead + new.overhead() - old.overhead();
        if new.is_blank() {
            self.active.remove(&id);
        } else {
            self.active.insert(id);
        }
    }

    /// Takes note of the first record of an active memtable.
    #[cold]
    pub(super) fn note_logged(&mut self, id: KeyspaceId, segment: u64) {
        self.logged.insert((segment, id));
    }

    pub(super) fn note_sealed(&mut self, id: KeyspaceId, sealed: &Sealed) {
        if let Some(segment) = sealed.first_segment {
            self.logged.remove(&(segment, id));
        }
        self.sealed.push((id, sealed.first_segment));
    }

    /// Forgets the oldest sealed memtables of some keyspaces, as many as `flushed` says for each.
    pub(super) fn note_flushed(&mut self, flushed: &FlatMap<KeyspaceId, usize>) {
        let mut is_flushed = among(flushed);
        self.sealed.retain(|&(id, _)| !is_flushed(id));
    }

    /// Forgets the records and the sealed memtables of a keyspace.
    pub(super) fn note_dropped(&mut self, id: KeyspaceId, first_segment: Option<u64>, has_sealed: bool) {
        if let Some(segment) = first_segment {
            self.logged.remove(&(segment, id));
        }
        if has_sealed {
            self.sealed.retain(|&(other, _)| other != id);
        }
    }

    /// The number of all memtables.
    pub(super) fn len(&self) -> usize {
        self.active.len() + self.sealed.len()
    }

    /// The keyspace of each sealed memtable, in the order of the seals.
    pub(super) fn sealed(&self) -> impl Iterator<Item = KeyspaceId> {
        self.sealed.iter().map(|&(id, _)| id)
    }

    /// The keyspaces whose active memtables have a record in a segment before `segment`.
    pub(super) fn logged_before(&self, segment: u64) -> impl Iterator<Item = KeyspaceId> {
        self.logged.range(..(segment, 0)).map(|&(_, id)| id)
    }

    /// Whether any active memtable has a record in the log.
    pub(super) fn has_logged(&self) -> bool {
        !self.logged.is_empty()
    }

    /// Whether any memtable of another keyspace has a record in the log.
    pub(super) fn has_logged_besides(&self, id: KeyspaceId) -> bool {
        self.logged.iter().any(|&(_, other)| other != id)
            || self.sealed.iter().any(|&(other, segment)| other != id && segment.is_some())
    }

    /// The oldest segment with a record of any memtable that is not `flushed`.
    pub(super) fn oldest_segment(&self, flushed: &FlatMap<KeyspaceId, usize>) -> Option<u64> {
        let mut is_flushed = among(flushed);
        let sealed = self.sealed.iter().filter(|&&(id, _)| !is_flushed(id)).filter_map(|&(_, first)| first);
        sealed.chain(self.logged.first().map(|&(segment, _)| segment)).min()
    }
}

/// Tells of each sealed memtable in turn whether it is one of the oldest that `counts` has for its keyspace.
fn among(counts: &FlatMap<KeyspaceId, usize>) -> impl FnMut(KeyspaceId) -> bool {
    let mut left = counts.clone();
    move |id| left.get_mut(&id).filter(|left| **left > 0).map(|left| *left -= 1).is_some()
}
