//! [`Changes`]: computes the new size of each key that a write changes, so that the ledger can be updated.

use super::ledger::{KeyId, Ledger, Pair, Size, charge};
use crate::db::core::Core;
use crate::error::Result;
use crate::expiry;
use crate::manifest::KeyspaceId;
use crate::read::{Bounds, Cursor, ReadOptions};
use crate::sync::std_lock;
use crate::write::batch::{Op, Ops};
use crate::write::keyspace_state::KeyspaceState;
use esker_table::{Kind, LookupKey, Trailer};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::sync::{Arc, Mutex};

/// After each merge, a value of up to this size is read back to learn its exact size.
const ALWAYS_READ: u64 = 64 << 10;

/// The keys that a write changes. `None` means that the key is deleted.
#[derive(Debug, Default)]
pub(super) struct Changes<'a>(BTreeMap<KeyId, Option<Written<'a>>>);

#[derive(Clone, Copy, Debug)]
struct Written<'a> {
    pair: Pair<'a>,
    /// The position of the last operation on the key in the write.
    position: usize,
    /// Whether the size must be read after the write. Only an operator knows the size of its result.
    must_read: bool,
}

impl<'a> Changes<'a> {
    /// Computes the changes that `ops` make, in order. No other write may run until the changes are recorded in the ledger.
    pub(super) fn of(core: &Core, ledger: &Mutex<Ledger>, ops: &Ops<'a>) -> Changes<'a> {
        let mut changes = Changes::default();
        for (position, op) in ops.iter().enumerate() {
            if op.kind == Kind::RangeDelete {
                changes.delete_range(core, ledger, &op);
                continue;
            }
            let ledger = std_lock(ledger);
            let id = ledger.id(op.keyspace, op.key);
            let (value, expires_at) = expiry::split(Trailer::new(0, op.kind), op.value);
            let mut size = Size { bytes: charge(op.key, value.len()), expires_at };
            let mut must_read = op.kind == Kind::Merge;
            if op.kind == Kind::Merge {
                let earlier = changes.0.get(&id).copied();
                if let Some(before) = earlier.map_or_else(|| ledger.size(id), |one| Some(one?.pair.size)) {
                    size.bytes = before.bytes + value.len() as u64;
                    must_read = is_worth_reading(before.bytes, size.bytes)
                        || earlier.flatten().is_some_and(|one| one.must_read);
                }
            }
            let pair = Pair { id, keyspace: op.keyspace, key: op.key, size };
            changes.0.insert(id, (op.kind != Kind::Delete).then_some(Written { pair, position, must_read }));
        }
        changes
    }

    /// Creates the changes for an ingest. `keys` pairs each key with the bytes that it counts against the limit.
    pub(super) fn ingested(
        ledger: &Ledger,
        keyspace: KeyspaceId,
        keys: &'a [(Box<[u8]>, u64)],
    ) -> Changes<'a> {
        let written = keys.iter().enumerate().map(|(position, (key, bytes))| {
            let size = Size { bytes: *bytes, expires_at: None };
            let pair = Pair { id: ledger.id(keyspace, key), keyspace, key, size };
            (pair.id, Some(Written { pair, position, must_read: false }))
        });
        Changes(written.collect())
    }

    fn delete_range(&mut self, core: &Core, ledger: &Mutex<Ledger>, range: &Op<'_>) {
        let covers =
            |keyspace, key: &[u8]| keyspace == range.keyspace && range.key <= key && key < range.value;
        for written in self.0.values_mut() {
            written.take_if(|written| covers(written.pair.keyspace, written.pair.key));
        }
        let Some(keyspace) = keyspace_of(core, range.keyspace) else { return };
        let bounds = Bounds::new(Included(range.key), Excluded(range.value));
        let mut stored = Vec::new();
        let note = |key: &[u8]| stored.push(std_lock(ledger).id(range.keyspace, key));
        // A delete must work even if the scan cannot read a value, so fall back to the slower search of the ledger.
        if scan(core, &keyspace, bounds, note).is_err() {
            stored = std_lock(ledger).ids_where(|entry| covers(entry.keyspace, &entry.key));
        }
        self.0.extend(stored.into_iter().map(|id| (id, None)));
    }

    /// Returns the sizes of the changed keys before the write.
    pub(super) fn before(&self, ledger: &Ledger) -> impl Iterator<Item = Size> {
        self.0.keys().filter_map(|&id| ledger.size(id))
    }

    /// Returns the sizes of the changed keys after the write.
    pub(super) fn after(&self) -> impl Iterator<Item = Size> {
        self.0.values().flatten().map(|written| written.pair.size)
    }

    pub(super) fn deleted(&self) -> impl Iterator<Item = KeyId> {
        self.0.iter().filter(|(_, written)| written.is_none()).map(|(&id, _)| id)
    }

    /// Returns the written keys with their sizes, in write order, without the deleted keys. The write must already be visible.
    pub(super) fn written(&self, core: &Core) -> Vec<Pair<'a>> {
        let mut written: Vec<&Written<'a>> = self.0.values().flatten().collect();
        written.sort_unstable_by_key(|written| written.position);
        let read = |pair: Pair<'_>| stored_size(core, &*keyspace_of(core, pair.keyspace)?, pair.key).ok()?;
        let measure = |&Written { pair, must_read, .. }: &Written<'a>| Pair {
            size: must_read.then(|| read(pair)).flatten().unwrap_or(pair.size),
            ..pair
        };
        written.into_iter().map(measure).collect()
    }
}

/// Returns whether to read a value back after a merge, given that its estimated size grew from `before` to `after` bytes. A
/// large value is read only when its size crosses a step of at most 1/16 of that size. Reading it after every append would take
/// quadratic time.
fn is_worth_reading(before: u64, after: u64) -> bool {
    let step = 1 << (before.ilog2() - 4);
    before <= ALWAYS_READ || before / step != after / step
}

fn keyspace_of(core: &Core, id: KeyspaceId) -> Option<Arc<KeyspaceState>> {
    core.keyspaces.read().by_id.get(&id).cloned()
}

/// Reads the size and expiry of a key from the store. Does not count as a use for eviction.
pub(super) fn stored_size(core: &Core, keyspace: &KeyspaceState, key: &[u8]) -> Result<Option<Size>> {
    let state = keyspace.read_state();
    let value = state.get_value(&LookupKey::new(key, core.committer.visible()), &Default::default())?;
    Ok(value.map(|value| Size { bytes: charge(key, value.bytes.len()), expires_at: value.expires_at }))
}

/// Visits the keys of a range.
fn scan(core: &Core, keyspace: &KeyspaceState, bounds: Bounds, mut visit: impl FnMut(&[u8])) -> Result<()> {
    let (state, options) = (keyspace.read_state(), ReadOptions::new().fill_cache(false));
    let mut cursor = Cursor::new(state, core.committer.visible(), bounds, &options, None);
    let mut more = cursor.seek_first()?;
    while more {
        visit(cursor.key());
        more = cursor.next()?;
    }
    Ok(())
}
