//! Pages of records, in the order of their storage keys.

use super::ReplicatedKeyspace;
use crate::ring::Token;
use crate::store::digests::DigestRange;
use crate::store::engine::uncached;
use crate::store::failure::{Result, StoreFailure};
use crate::store::layout::{self, LEAVES, first_key, leaf_of};
use crate::store::operation::{CopiedLeaves, Page, Record};
use crate::store::record::{each_intact, each_record_noting, loaded_bytes};
use esker::layers::shown;
use esker::{Slice, Snapshot};
use std::cell::Cell;
use std::slice;

/// A page for another node ends once it reaches this size, in bytes. So it does not delay other messages for
/// long.
pub(crate) const PAGE_BYTES: usize = 256 << 10;
/// The usual number of records in a page when one node copies data from another. It may ask for more, up to
/// `MAX_COPIED_RECORDS`. The limit in bytes then grows with them.
pub(crate) const COPIED_RECORDS: usize = 500;
pub(crate) const MAX_COPIED_RECORDS: usize = 8000;

/// Reads a page of the records in `leaves`; see [`Store::page_of`](crate::store::Store::page_of).
pub(crate) fn read(
    replicated: &ReplicatedKeyspace,
    snapshot: &Snapshot,
    leaves: &[CopiedLeaves],
    from: &[u8],
    (records, bytes): (usize, usize),
    bodies: bool,
) -> Result<Page> {
    let is_equal = |CopiedLeaves { leaves, digest }: &CopiedLeaves| {
        let sum = || replicated.digests.parts(DigestRange::ALL, slice::from_ref(leaves));
        *digest != 0
            && *digest == sum().into_iter().fold(0, u64::wrapping_add)
            && replicated.digests.cover_all_records()
    };
    let is_next = |next: &&CopiedLeaves| u32::from(leaf_of(from)) < next.leaves.end && !is_equal(next);
    let (mut page, mut used, passing) = (Page::default(), 0, Cell::new(None));
    let note = |failure: &StoreFailure| {
        if !matches!(failure, StoreFailure::Unreadable(_)) {
            passing.set(Some(failure.clone()));
        }
    };
    let gap = Cell::new(false);
    let note_gap = |failure: &StoreFailure| {
        gap.set(true);
        note(failure);
    };
    for CopiedLeaves { leaves, .. } in leaves.iter().filter(is_next) {
        let (from, mut is_behind) = (from.max(&first_key(leaves.start)[..]).to_vec(), false);
        let next = each_record_noting(&replicated.heads, snapshot, from, note_gap, |storage_key, head| {
            is_behind = u32::from(leaf_of(storage_key)) >= leaves.end;
            if is_behind || page.len() > 0 && (page.len() >= records || used >= bytes) {
                return false;
            }
            let unreadable = || StoreFailure::Unreadable("a table is damaged".to_owned());
            let record = head.ok_or_else(unreadable);
            let read = |head| record_of(replicated, snapshot, storage_key, head, bodies);
            used += add(&mut page, storage_key, record.and_then(read).inspect_err(note));
            true
        });
        passing.take().map_or(Ok(()), Err)?;
        page.gap |= gap.get();
        if next.is_some() && !is_behind {
            page.next = next;
            return Ok(page);
        }
    }
    let end = leaves.last().map_or(LEAVES, |last| last.leaves.end);
    page.next = (end < LEAVES).then(|| first_key(end).to_vec());
    Ok(page)
}

/// Adds a record to `page`, or notes that it cannot be read. Returns the size of its key and values.
fn add(page: &mut Page, storage_key: &Slice, record: Result<Record>) -> usize {
    match record {
        Ok(record) => {
            let size = record.key.len() + loaded_bytes(&record.set);
            page.records.push(record);
            size
        }
        Err(_) => {
            let key = user_key_of(storage_key).ok();
            page.gap |= key.is_none();
            page.unreadable.extend(key);
            0
        }
    }
}

/// The keys in a range of storage keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    /// The user keys that have a value, in the order of their storage keys.
    pub keys: Vec<Slice>,
    /// The storage key at which the next range begins; `None` at the end.
    pub next: Option<Vec<u8>>,
}

/// Lists keys that have a value; see [`Store::keys`](crate::store::Store::keys).
pub(crate) fn keys(
    replicated: &ReplicatedKeyspace,
    from: &[u8],
    (limit, records): (usize, usize),
    wall_millis: u64,
) -> Result<Keys> {
    let mut keys = Vec::new();
    if replicated.cleared.is_untidy() && replicated.key_counter.is_zero(wall_millis) {
        return Ok(Keys { keys, next: None });
    }
    let next = each_intact(&replicated.heads, from, records, |storage_key, head| {
        let has_room = keys.len() < limit;
        if has_room
            && !layout::is_of_collection_page(storage_key)
            && replicated.cleared.end(storage_key, head)?.is_some_and(|end| end > wall_millis)
        {
            keys.push(user_key_of(storage_key)?);
        }
        Ok(has_room)
    })?;
    Ok(Keys { keys, next })
}

/// Decodes a record. Loads its separate values if `bodies` is set.
pub(crate) fn record_of(
    replicated: &ReplicatedKeyspace,
    snapshot: &Snapshot,
    storage_key: &Slice,
    head: &Slice,
    bodies: bool,
) -> Result<Record> {
    let mut set = replicated.decode(storage_key, head)?;
    if bodies {
        replicated.fill_bodies(storage_key, &mut set, &uncached().snapshot(snapshot))?;
    }
    Ok(Record { key: user_key_of(storage_key)?, set })
}

fn user_key_of(storage_key: &Slice) -> Result<Slice> {
    let invalid = || StoreFailure::Unreadable(format!("the key `{}` is no stored key", shown(storage_key)));
    let is_its = |key: &Slice| storage_key.starts_with(&Token::of_key(key).to_be_bytes());
    layout::user_key(storage_key).filter(is_its).ok_or_else(invalid)
}
