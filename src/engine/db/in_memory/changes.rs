//! [`Changes`]: what each key of a write will hold afterwards, and how that gets into the ledger.

use super::ledger::{KeyId, Ledger, Size, charge};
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

/// The keys that a write changes. `None` means that the key is deleted.
#[derive(Debug, Default)]
pub(super) struct Changes<'a>(BTreeMap<KeyId, Option<Written<'a>>>);

#[derive(Clone, Copy, Debug)]
struct Written<'a> {
    /// The last operation on the key, and its position in the write.
    op: Op<'a>,
    position: usize,
    size: Size,
}

impl<'a> Changes<'a> {
    /// Follows the operations in their order. Nobody else may write until the changes are recorded.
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
            if op.kind == Kind::Merge {
                let before =
                    changes.0.get(&id).map_or_else(|| ledger.size(id), |one| one.map(|one| one.size));
                size.bytes = before.map_or(size.bytes, |before| before.bytes + value.len() as u64);
            }
            changes.0.insert(id, (op.kind != Kind::Delete).then_some(Written { op, position, size }));
        }
        changes
    }

    fn delete_range(&mut self, core: &Core, ledger: &Mutex<Ledger>, range: &Op<'_>) {
        let covers =
            |keyspace, key: &[u8]| keyspace == range.keyspace && range.key <= key && key < range.value;
        for written in self.0.values_mut() {
            written.take_if(|written| covers(written.op.keyspace, written.op.key));
        }
        let Some(keyspace) = keyspace_of(core, range.keyspace) else { return };
        let bounds = Bounds::new(Included(range.key), Excluded(range.value));
        let mut stored = Vec::new();
        let note = |key: &[u8], _| stored.push(std_lock(ledger).id(range.keyspace, key));
        // A delete must work even if a value cannot be read. Searching the ledger takes longer.
        if scan(core, &keyspace, bounds, note).is_err() {
            stored = std_lock(ledger).ids_where(|entry| covers(entry.keyspace, &entry.key));
        }
        self.0.extend(stored.into_iter().map(|id| (id, None)));
    }

    pub(super) fn contains(&self, id: KeyId) -> bool {
        self.0.contains_key(&id)
    }

    /// What the changed keys hold now.
    pub(super) fn before(&self, ledger: &Ledger) -> impl Iterator<Item = Size> {
        self.0.keys().filter_map(|&id| ledger.size(id))
    }

    /// What they will hold.
    pub(super) fn after(&self) -> impl Iterator<Item = Size> {
        self.0.values().flatten().map(|written| written.size)
    }

    /// Enters the changes into the ledger. The write must be visible.
    pub(super) fn record(&self, core: &Core, ledger: &Mutex<Ledger>) {
        // The order of the write is the order of the uses.
        let mut changes: Vec<_> = self.0.iter().collect();
        changes.sort_unstable_by_key(|(_, written)| written.map(|written| written.position));
        for (&id, written) in changes {
            let Some(Written { op, size, .. }) = written else {
                std_lock(ledger).remove(id);
                continue;
            };
            // Only the operator knows the size of its result.
            let merged = (op.kind == Kind::Merge).then(|| keyspace_of(core, op.keyspace)).flatten();
            let size =
                merged.and_then(|keyspace| stored_size(core, &keyspace, op.key).ok()?).unwrap_or(*size);
            let mut ledger = std_lock(ledger);
            ledger.set(id, op.keyspace, op.key, size);
            ledger.touch(id);
        }
    }
}

fn keyspace_of(core: &Core, id: KeyspaceId) -> Option<Arc<KeyspaceState>> {
    core.keyspaces.read().by_id.get(&id).cloned()
}

/// Reads what a key holds. This is no use of the key.
pub(super) fn stored_size(core: &Core, keyspace: &KeyspaceState, key: &[u8]) -> Result<Option<Size>> {
    let state = keyspace.read_state();
    let value = state.get_value(&LookupKey::new(key, core.committer.visible()), &Default::default())?;
    Ok(value.map(|value| Size { bytes: charge(key, value.bytes.len()), expires_at: value.expires_at }))
}

/// Reads what the keys of a range hold.
pub(super) fn scan(
    core: &Core,
    keyspace: &KeyspaceState,
    bounds: Bounds,
    mut visit: impl FnMut(&[u8], Size),
) -> Result<()> {
    let (state, options) = (keyspace.read_state(), ReadOptions::new().fill_cache(false));
    let mut cursor = Cursor::new(state, core.committer.visible(), bounds, &options, None);
    let mut more = cursor.seek_first()?;
    while more {
        let expires_at = cursor.expires_at().map(|time| expiry::Expiry::At(time).millis(|| 0));
        visit(cursor.key(), Size { bytes: charge(cursor.key(), cursor.value().len()), expires_at });
        more = cursor.next()?;
    }
    Ok(())
}
