//! Scans of the records in `NAME.heads`, in the order of their storage keys.

use crate::ring::Token;
use crate::store::engine::uncached;
use crate::store::failure::{self, Result, StoreFailure};
use crate::store::layout;
use esker::{Keyspace, ReadOptions, Readable, Slice, Snapshot};

/// The number of records that a scan reads by point lookups after it hits damage, before it resumes scanning.
const LOOKED_UP: usize = 256;

/// Calls `visit` with the storage key and the bytes of up to `records` records, from the storage key `from`
/// on. Stops early if `visit` returns `false`. Returns the storage key at which to continue, or `None` at the
/// end. Fails at the first damaged block.
pub(crate) fn each_intact(
    heads: &Keyspace,
    from: &[u8],
    records: usize,
    mut visit: impl FnMut(&Slice, &Slice) -> Result<bool>,
) -> Result<Option<Vec<u8>>> {
    for (seen, entry) in heads.with(uncached()).range(from.to_vec()..).enumerate() {
        let (storage_key, head) = entry.map_err(failure::of_read)?;
        if seen == records || !visit(&storage_key, &head)? {
            return Ok(Some(storage_key.to_vec()));
        }
    }
    Ok(None)
}

/// Calls `visit` with the storage key and the bytes of each record, from the storage key `from` on. If
/// `visit` returns `false`, stops and returns the storage key of this record. Returns `None` at the end.
///
/// For a damaged record, `visit` gets the storage key and `None`. The scan skips records whose keys are
/// unreadable too.
pub(crate) fn each_record(
    heads: &Keyspace,
    snapshot: &Snapshot,
    from: Vec<u8>,
    visit: impl FnMut(&Slice, Option<&Slice>) -> bool,
) -> Option<Vec<u8>> {
    each_record_noting(heads, snapshot, from, |_| {}, visit)
}

/// Like [`each_record`], but also calls `note` with the failure whenever the scan fails.
pub(crate) fn each_record_noting(
    heads: &Keyspace,
    snapshot: &Snapshot,
    mut from: Vec<u8>,
    note: impl Fn(&StoreFailure),
    mut visit: impl FnMut(&Slice, Option<&Slice>) -> bool,
) -> Option<Vec<u8>> {
    loop {
        let mut failed = false;
        for entry in heads.with(uncached().snapshot(snapshot)).range(from.clone()..) {
            let Ok((storage_key, head)) = entry.map_err(failure::of_read).inspect_err(&note) else {
                failed = true;
                break;
            };
            if !visit(&storage_key, Some(&head)) {
                return Some(storage_key.to_vec());
            }
            move_behind(&mut from, &storage_key);
        }
        if !failed {
            return None;
        }
        // Other tables may have newer records in the damaged range, and those can be read.
        let (mut looked_up, mut next) = (0, None);
        for entry in
            heads.with(ReadOptions::new().snapshot(snapshot).skip_damaged(true)).range(from.clone()..)
        {
            let Ok((storage_key, _)) = entry else {
                next = readable_after(heads, snapshot, &from);
                break;
            };
            if looked_up == LOOKED_UP {
                next = Some(storage_key.to_vec());
                break;
            }
            looked_up += 1;
            // This fails if the damaged table may have a newer record.
            let head = snapshot.keyspace(heads).get(&storage_key);
            let is_deleted = matches!(head, Ok(None));
            if !is_deleted && !visit(&storage_key, head.ok().flatten().as_ref()) {
                return Some(storage_key.to_vec());
            }
            move_behind(&mut from, &storage_key);
        }
        from = next?;
    }
}

/// Sets `from` to the smallest key after `key`.
fn move_behind(from: &mut Vec<u8>, key: &[u8]) {
    from.clear();
    from.extend_from_slice(key);
    from.push(0);
}

/// Returns the storage key of the next readable record after `at`, where reading failed. The end of a damaged
/// block is unknown. So the search probes tokens at doubling distances, and then bisects the last interval.
/// Returns `None` if nothing after `at` can be read.
fn readable_after(heads: &Keyspace, snapshot: &Snapshot, at: &[u8]) -> Option<Vec<u8>> {
    let first_from = |token: u64| snapshot.keyspace(heads).range(token.to_be_bytes().to_vec()..).next();
    let Token(start) = layout::token(at);
    let (mut damaged, mut readable) = (start, None);
    for step in 0..u64::BITS {
        let Some(token) = start.checked_add(1 << step) else { break };
        match first_from(token) {
            Some(Err(_)) => damaged = token,
            found => {
                readable = Some((token, found));
                break;
            }
        }
    }
    let (mut token, mut found) = readable?;
    while token - damaged > 1 {
        let middle = damaged + (token - damaged) / 2;
        match first_from(middle) {
            Some(Err(_)) => damaged = middle,
            nearer => (token, found) = (middle, nearer),
        }
    }
    found.and_then(Result::ok).map(|(storage_key, _)| storage_key.to_vec())
}
