//! [`NewSizes`]: computes the new size of each key that a write changes, so that the ledger can be updated.

use super::parts::KeyId;
use super::usage::{Ledger, Pair, SMALL, Size, charge};
use crate::batch::{Op, Ops};
use crate::conflicts::RangeMap;
use crate::entry::Entry;
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::manifest::KeyspaceId;
use crate::read::{Bounds, Cursor, ReadOptions};
use crate::sorted::sort_by_key;
use crate::store::Core;
use crate::sync::std_lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// The keys that a write changes.
#[derive(Debug, Default)]
pub(super) struct NewSizes<'a> {
    written: BTreeMap<(KeyspaceId, &'a [u8]), Written<'a>>,
    /// The keys that it deletes and does not write afterwards.
    pub(super) deleted: BTreeSet<KeyId>,
}

#[derive(Clone, Copy, Debug)]
struct Written<'a> {
    pair: Pair<'a>,
    /// The position of the last operation on the key in the write.
    position: usize,
}

impl<'a> NewSizes<'a> {
    /// Computes the changes that `ops` make, in order. No other write may run until the changes are recorded
    /// in the ledger.
    pub(super) fn of(core: &Core, ledger: &Mutex<Ledger>, ops: &Ops<'a>) -> NewSizes<'a> {
        let mut changes = NewSizes::default();
        let mut ranges: BTreeMap<KeyspaceId, RangeMap<()>> = BTreeMap::new();
        for (position, op) in ops.iter().enumerate() {
            if op.range_end().is_some() {
                changes.forget_written(&op);
                ranges.entry(op.keyspace).or_default().insert(op.bounds(), ());
            } else {
                let is_covered = ranges.get(&op.keyspace).is_some_and(|ranges| ranges.get(op.key).is_some());
                changes.add(&std_lock(ledger), &op, position, is_covered);
            }
        }
        for (&keyspace, ranges) in &ranges {
            ranges
                .ranges()
                .for_each(|bounds| changes.deleted.extend(stored_in(core, ledger, keyspace, bounds)));
        }
        changes.written.values().for_each(|written| _ = changes.deleted.remove(&written.pair.id));
        changes
    }

    /// Adds an operation on one key. `is_covered` says that an earlier range delete of the write covers the
    /// key.
    fn add(&mut self, ledger: &Ledger, op: &Op<'a>, position: usize, is_covered: bool) {
        let (id, earlier) = (ledger.id(op.keyspace, op.key), self.written.remove(&(op.keyspace, op.key)));
        let Some(entry @ (Entry::Value { bytes: value, .. } | Entry::Operand { bytes: value, .. })) =
            op.entry()
        else {
            self.deleted.insert(id);
            return;
        };
        let mut size =
            Size { bytes: charge(op.key, value.len()), expires_at: entry.expires_at(), guessed: 0 };
        if let Entry::Operand { .. } = entry {
            let stored = || ledger.size(id).filter(|_| !is_covered && !self.deleted.contains(&id));
            // An empty operand may change the value too.
            let added = value.len().max(1) as u64;
            (size.bytes, size.guessed) = match earlier.map(|earlier| earlier.pair.size).or_else(stored) {
                Some(before) => (before.bytes + value.len() as u64, before.guessed + added),
                None => (size.bytes, size.bytes),
            };
        }
        let pair = Pair { id, keyspace: op.keyspace, key: op.key, size };
        self.written.insert((op.keyspace, op.key), Written { pair, position });
    }

    /// Forgets the written keys that a range delete covers.
    fn forget_written(&mut self, range: &Op<'a>) {
        let bounds = range.bounds();
        while let Some((&first, _)) = self.written.range((range.keyspace, range.key)..).next()
            && first.0 == range.keyspace
            && !bounds.is_above(first.1)
        {
            self.written.remove(&first);
        }
    }

    /// Creates the changes for an ingest. `keys` pairs each key with the bytes that it counts against the
    /// limit.
    pub(super) fn ingested(
        ledger: &Ledger,
        keyspace: KeyspaceId,
        keys: &'a [(Box<[u8]>, u64)],
    ) -> NewSizes<'a> {
        let written = keys.iter().enumerate().map(|(position, (key, bytes))| {
            let size = Size { bytes: *bytes, expires_at: None, guessed: 0 };
            let pair = Pair { id: ledger.id(keyspace, key), keyspace, key, size };
            ((keyspace, pair.key), Written { pair, position })
        });
        NewSizes { written: written.collect(), deleted: BTreeSet::new() }
    }

    /// Returns the changed keys that have a value before the write, with their sizes.
    pub(super) fn before(&self, ledger: &Ledger) -> impl Iterator<Item = (KeyId, Size)> {
        let written = self.written.values().map(|written| &written.pair.id);
        written.chain(&self.deleted).filter_map(|&id| Some((id, ledger.size(id)?)))
    }

    /// The bytes of the unchanged keys that must stay with the written ones: their owners and their parts.
    pub(super) fn attached_bytes(&self, ledger: &Ledger, counts: impl Fn(KeyId) -> bool) -> u64 {
        let owners = ledger.owners_of(self.written.values().map(|written| &written.pair));
        let all = owners.iter().filter(|&&owner| counts(owner));
        let all =
            all.map(|&owner| ledger.size(owner).map_or(0, |size| size.bytes) + ledger.parts.bytes_of(owner));
        let is_among_them = |&(id, _): &(KeyId, Size)| {
            let owner = ledger.owner(id).unwrap_or(id);
            owners.contains(&owner) && counts(owner) && !ledger.parts.is_orphan(id)
        };
        let changed: u64 = self.before(ledger).filter(is_among_them).map(|(_, size)| size.bytes).sum();
        all.sum::<u64>().saturating_sub(changed)
    }

    /// Returns the sizes of the changed keys after the write.
    pub(super) fn after(&self) -> impl Iterator<Item = Size> {
        self.written.values().map(|written| written.pair.size)
    }

    /// Returns the written keys with their sizes, in write order, without the deleted keys. The write must
    /// already be visible.
    pub(super) fn written(&self, core: &Core, ledger: &Mutex<Ledger>) -> Vec<Pair<'a>> {
        let mut written: Vec<&Written<'a>> = self.written.values().collect();
        sort_by_key(&mut written, |written| written.position);
        // The operands since the last read pay for the next one, so a merge takes constant time on average.
        let is_due = |&Pair { size, keyspace, .. }: &Pair<'_>| {
            size.guessed > (size.bytes - size.guessed.min(size.bytes)) / 16
                || size.guessed > 0 && size.bytes <= SMALL && std_lock(ledger).expanding.contains(&keyspace)
        };
        let measure = |&Written { pair, .. }: &Written<'a>| {
            is_due(&pair).then(|| measured(core, ledger, pair)).flatten().unwrap_or(pair)
        };
        written.into_iter().map(measure).collect()
    }
}

/// Replaces the guessed size of a pair by the real one. Returns `None` if the key has no value.
pub(super) fn measured<'a>(core: &Core, ledger: &Mutex<Ledger>, pair: Pair<'a>) -> Option<Pair<'a>> {
    // If the value cannot be read, the guess is all there is.
    let guess = Some(Size { guessed: 0, ..pair.size });
    let size = stored_size(core, &*keyspace_of(core, pair.keyspace)?, pair.key).unwrap_or(guess)?;
    if pair.size.guessed > 0 && size.bytes > pair.size.bytes {
        std_lock(ledger).expanding.insert(pair.keyspace);
    }
    Some(Pair { size, ..pair })
}

/// The ids of the stored keys in a range.
fn stored_in(core: &Core, ledger: &Mutex<Ledger>, keyspace: KeyspaceId, bounds: &Bounds) -> Vec<KeyId> {
    let (Some(state), mut stored) = (keyspace_of(core, keyspace), Vec::new()) else { return Vec::new() };
    let note = |key: &[u8]| stored.push(std_lock(ledger).id(keyspace, key));
    // A delete must work even if the scan cannot read a value, so fall back to the slower search of the
    // ledger.
    if scan(core, &state, bounds.clone(), note).is_err() {
        return std_lock(ledger).ids_where(|entry| entry.keyspace == keyspace && bounds.contains(&entry.key));
    }
    stored
}

fn keyspace_of(core: &Core, id: KeyspaceId) -> Option<Arc<KeyspaceState>> {
    core.keyspaces.read().by_id.get(&id).cloned()
}

/// Reads the size and expiry of a key from the store. Does not count as a use for eviction.
fn stored_size(core: &Core, keyspace: &KeyspaceState, key: &[u8]) -> Result<Option<Size>> {
    let (state, point) = keyspace.begin_read(None, || core.committer.visible());
    let value = state.value_at(key, &point, &Default::default())?;
    Ok(value.map(|value| Size {
        bytes: charge(key, value.bytes.len()),
        expires_at: value.validity.expires_at(),
        guessed: 0,
    }))
}

/// Visits the keys of a range.
fn scan(core: &Core, keyspace: &KeyspaceState, bounds: Bounds, mut visit: impl FnMut(&[u8])) -> Result<()> {
    let (state, point) = keyspace.begin_read(None, || core.committer.visible());
    let mut cursor = Cursor::at(state, point, bounds, &ReadOptions::new().fill_cache(false));
    cursor.skip_values();
    let mut more = cursor.seek_first()?;
    while more {
        visit(cursor.key());
        more = cursor.next()?;
    }
    Ok(())
}
