//! Decides whether the disk has room for a write, beside the [reserve](crate::store::Core::reserve).
//!
//! That depends on the spare space that the write would leave, counted in [margins](Space::margin):
//!
//! | below | |
//! |---|---|
//! | 3 | background work frees space, until there are 4 again |
//! | 2 | writes that only add wait for that. If it cannot reach 4, the disk is full, and they fail until there are 4 |
//! | 1 | writes that also delete wait, or fail |
//! | 0 | deletes and unlimited writes wait, or fail |
//!
//! There are two exceptions, so that a way out always stays open. Deletes may take the room for a compaction if too little of
//! it is left to be of use. And a range delete that removes much is never refused.

use super::reclaim::{Need, ask_for_space, has_seen_all_writes, reclaim};
use crate::batch::{Op, Ops};
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::read::{Bounds, Cursor, ReadOptions};
use crate::store::{Core, Space};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::atomic::Ordering::Relaxed;

/// The numbers of margins in the table above.
const SCARCE: u64 = 3;
const FOR_ADDING: u64 = 2;
const FOR_BOTH: u64 = 1;

/// The largest write that can be the last way out.
const LAST_WAY_BYTES: usize = 4 << 10;

const FREEING: &str = "disk space is being freed";

/// What a write does to the size of the data.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Effect {
    pub(crate) adds: bool,
    pub(crate) deletes: bool,
    /// Whether it is [unlimited](crate::WriteOptions::unlimited), because deletes depend on it.
    pub(crate) is_unlimited: bool,
}

impl Effect {
    /// The effect of the write with one more operation.
    pub(crate) fn with(self, op: Op<'_>) -> Effect {
        match op.entry() {
            Some(Entry::Delete | Entry::RangeDelete { .. }) => Effect { deletes: true, ..self },
            _ => Effect { adds: true, ..self },
        }
    }
}

/// [`make_room`] for operations that go to the log.
#[cold]
pub(crate) fn admit(core: &Core, ops: &Ops<'_>, is_unlimited: bool, no_stall: bool) -> Result<()> {
    let effect = ops.iter().fold(Effect { is_unlimited, ..Effect::default() }, Effect::with);
    let made = make_room(core, ops.byte_len() as u64, effect, no_stall);
    if made.as_ref().is_err_and(Error::is_out_of_space) && !effect.adds && ops.byte_len() <= LAST_WAY_BYTES {
        let much = core.space().map_or(0, |space| space.margin);
        // What cannot be read is worth removing too.
        if ops.iter().any(|op| removes_much(core, op, much).unwrap_or(true)) {
            ask_for_space(core, Need { bytes: 1, deletes: true });
            return Ok(());
        }
    }
    made
}

/// Whether `op` deletes a range with `much` bytes of live pairs, or with all of its keyspace. So only few can follow each other.
fn removes_much(core: &Core, op: Op<'_>, much: u64) -> Result<bool> {
    let keyspace = core.keyspaces.read().by_id.get(&op.keyspace).cloned();
    let (Some(end), Some(keyspace)) = (op.range_end(), keyspace) else { return Ok(false) };
    let range = Bounds::new(Included(op.key), if end.is_empty() { Unbounded } else { Excluded(end) });
    let (state, point) = keyspace.begin_read(None, || core.committer.visible());
    let mut cursor = Cursor::at(state, point, Bounds::all(), &ReadOptions::new().fill_cache(false));
    if !cursor.seek_first()? {
        // FIFO frees deleted pairs only this way.
        let has_entries = keyspace.version().totals().entries > 0;
        return Ok(has_entries
            && core.snapshots.count() == 0
            && keyspace.memtable().range_delete_count() == 0
            && op.key.is_empty()
            && end.is_empty());
    }
    let has_first = range.contains(cursor.key());
    let (mut bytes, mut more) = (0, cursor.seek(op.key)?);
    while more && bytes < much && range.contains(cursor.key()) {
        bytes += (cursor.key().len() + cursor.value().len()) as u64;
        more = cursor.next()?;
    }
    Ok(bytes >= much || (has_first && !more))
}

/// Returns when the disk has room for a write. The caller must hold no lock of a keyspace.
///
/// # Errors
/// `Io` for lack of space. `Busy` instead of waiting, if `no_stall` is set. Those of flushes and compactions.
pub(crate) fn make_room(core: &Core, bytes: u64, effect: Effect, no_stall: bool) -> Result<()> {
    core.store.health.check_writable().map_err(|error| core.explain(error))?;
    let space = core.replenish(bytes);
    let is_full = core.store.health.full_disk.is_full();
    let is_ample =
        |space: &Space| if is_full { space.is_enough_for(bytes) } else { space.leaves(SCARCE, bytes) };
    let Some(space) = space.filter(|space| !is_ample(space)) else {
        core.reserve.allow(&core.committer, space.as_ref(), SCARCE);
        return Ok(());
    };
    let need = Need { bytes: bytes.max(1), deletes: !effect.adds || effect.is_unlimited };
    if fits(core, &space, bytes, effect) {
        // An attempt after each delete would find nothing new.
        if !is_full || space.unflushed >= space.margin / 2 {
            ask_for_space(core, Need { deletes: false, ..need });
        }
        return Ok(());
    }
    if no_stall {
        let refused = core.reserve.attempts.refused.load(Relaxed);
        let is_hopeless =
            if is_full { has_seen_all_writes(core, need) } else { (1..=need.bytes).contains(&refused) };
        ask_for_space(core, need);
        return Err(if is_hopeless { refusal(core, bytes, effect) } else { Error::Busy { what: FREEING } });
    }
    let stall = core.committer.backpressure.stall(FREEING);
    let has_freed = reclaim(core, need)?;
    drop(stall);
    if has_freed || core.replenish(bytes).is_none_or(|space| fits(core, &space, bytes, effect)) {
        Ok(())
    } else {
        Err(refusal(core, bytes, effect))
    }
}

fn fits(core: &Core, space: &Space, bytes: u64, effect: Effect) -> bool {
    if !effect.adds || effect.is_unlimited {
        space.leaves(0, bytes) || (space.unpromised > 2 * bytes && cannot_compact(core, space))
    } else if effect.deletes {
        space.leaves(FOR_BOTH, bytes)
    } else if core.store.health.full_disk.is_full() {
        space.is_enough_for(bytes)
    } else {
        space.leaves(FOR_ADDING, bytes)
    }
}

/// Whether most of the room for a compaction is missing, and not just lent. Others have then filled a disk that was roomy.
fn cannot_compact(core: &Core, space: &Space) -> bool {
    space.usable + space.promised < space.for_merge / 2
        && core.store.versions.with_state(|state| state.obsolete.is_empty())
}

fn refusal(core: &Core, bytes: u64, effect: Effect) -> Error {
    if effect.adds {
        core.refusal(&format!("a write of {bytes} bytes"))
    } else {
        core.refusal(&format!(
            "{bytes} more bytes of deletes (deleting a large range or dropping a keyspace needs none)"
        ))
    }
}
