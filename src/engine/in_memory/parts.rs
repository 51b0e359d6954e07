//! [`Parts`]: the keys that belong to [another key](crate::Builder::key_owner), and go when it goes.

use std::collections::{BTreeSet, HashMap};

/// A hash of a keyspace and a key, with a secret seed. If two keys collide, only one of them is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct KeyId(pub(super) u64);

/// The parts of one owner, which need not exist yet.
#[derive(Debug, Default)]
struct Group {
    ids: BTreeSet<KeyId>,
    bytes: u64,
}

/// All parts of a store.
#[derive(Debug, Default)]
pub(super) struct Parts {
    by_owner: HashMap<KeyId, Group>,
    /// Those whose owner has gone. A new owner of the same name does not get them.
    orphans: BTreeSet<KeyId>,
    pub(super) orphan_bytes: u64,
}

impl Parts {
    pub(super) fn bytes_of(&self, owner: KeyId) -> u64 {
        self.by_owner.get(&owner).map_or(0, |group| group.bytes)
    }

    pub(super) fn is_orphan(&self, id: KeyId) -> bool {
        self.orphans.contains(&id)
    }

    pub(super) fn first_orphan(&self) -> Option<KeyId> {
        self.orphans.first().copied()
    }

    pub(super) fn add(&mut self, owner: KeyId, id: KeyId, bytes: u64) {
        let group = self.by_owner.entry(owner).or_default();
        group.ids.insert(id);
        group.bytes += bytes;
    }

    pub(super) fn remove(&mut self, owner: KeyId, id: KeyId, bytes: u64) {
        if self.orphans.remove(&id) {
            self.orphan_bytes -= bytes;
        } else if let Some(group) = self.by_owner.get_mut(&owner) {
            group.ids.remove(&id);
            group.bytes -= bytes;
            if group.ids.is_empty() {
                self.by_owner.remove(&owner);
            }
        }
    }

    /// Makes one part an orphan.
    pub(super) fn disown(&mut self, owner: KeyId, id: KeyId, bytes: u64) {
        self.remove(owner, id, bytes);
        self.orphans.insert(id);
        self.orphan_bytes += bytes;
    }

    /// Notes that an owner has gone.
    pub(super) fn orphan(&mut self, owner: KeyId) {
        if let Some(group) = self.by_owner.remove(&owner) {
            self.orphans.extend(group.ids);
            self.orphan_bytes += group.bytes;
        }
    }
}
