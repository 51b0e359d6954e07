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
//! There are two exceptions, so that a way out stays open. If others have filled a roomy disk, the room for a
//! compaction may be incomplete, and deletes then take some of it. And a range delete that removes much is
//! never refused.

use super::reclaim::{Need, ask_for_space, has_seen_all_writes, reclaim};
use crate::batch::{Op, Ops};
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::fs::MIN_FLOOR;
use crate::read::{Bounds, Cursor, ReadOptions};
use crate::store::{Core, Promise, Space};
use crate::write::WriteOptions;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::atomic::Ordering::Relaxed;

/// The numbers of margins in the table above.
const SCARCE: u64 = 3;
const FOR_ADDING: u64 = 2;
const FOR_BOTH: u64 = 1;

/// Writes of this size count from their admission on, so that several threads do not rely on the same bytes.
const LONG: u64 = 16 << 10;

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

/// [`make_room`] for operations that go to the log. The caller keeps the result until they are written.
#[inline(always)]
pub(crate) fn admit<'a>(core: &'a Core, ops: &Ops<'_>, options: WriteOptions) -> Result<Option<Promise<'a>>> {
    let bytes = ops.byte_len() as u64;
    if bytes < LONG && core.reserve.allows(&core.committer, bytes) {
        Ok(None)
    } else {
        look_and_admit(core, ops, options)
    }
}

#[cold]
fn look_and_admit<'a>(core: &'a Core, ops: &Ops<'_>, options: WriteOptions) -> Result<Option<Promise<'a>>> {
    let effect =
        || ops.iter().fold(Effect { is_unlimited: options.unlimited, ..Effect::default() }, Effect::with);
    let has_room = |bytes| {
        if core.reserve.allows(&core.committer, bytes) {
            Ok(())
        } else {
            make_room(core, bytes, effect(), options.no_stall)
        }
    };
    let bytes = ops.byte_len() as u64;
    if bytes >= LONG {
        return core.reserve.book(bytes, has_room).map(Some);
    }
    match has_room(bytes) {
        Err(error) if error.is_out_of_space() && !effect().adds && is_last_way_out(core, ops) => {
            ask_for_space(core, Need { bytes, deletes: true });
            Ok(None)
        }
        made => made.map(|()| None),
    }
}

fn is_last_way_out(core: &Core, ops: &Ops<'_>) -> bool {
    let Some(space) = core.space() else { return false };
    // What cannot be read may be worth removing too, but not at the cost of the floor.
    ops.byte_len() <= LAST_WAY_BYTES
        && ops.iter().any(|op| removes_much(core, op, space.margin).unwrap_or(space.unpromised > 0))
}

/// Whether `op` deletes a range with `much` bytes of live pairs, or with all of its keyspace. So only few can
/// follow each other.
fn removes_much(core: &Core, op: Op<'_>, much: u64) -> Result<bool> {
    let keyspace = core.keyspaces.read().by_id.get(&op.keyspace).cloned();
    let (Some(end), Some(keyspace)) = (op.range_end(), keyspace) else { return Ok(false) };
    let range = Bounds::new(Included(op.key), if end.is_empty() { Unbounded } else { Excluded(end) });
    let (state, point) = keyspace.begin_read(None, || core.committer.visible());
    let mut cursor = Cursor::at(state, point, Bounds::all(), &ReadOptions::new().fill_cache(false));
    if !cursor.seek_first()? {
        // FIFO frees deleted pairs only this way. A repetition must not take all of the floor.
        let has_room = core.space().is_some_and(|space| space.free + space.held > MIN_FLOOR / 2);
        return Ok(op.key.is_empty() && end.is_empty() && has_room);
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
    let space = core.replenish_within(bytes, !no_stall);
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
        // Without some deletes, nothing would ever be dead.
        let are_few = !effect.adds
            && core.reserve.delete_bytes.load(Relaxed) + space.unflushed + bytes < space.margin / 2;
        space.leaves(0, bytes) || (space.unpromised > 2 * bytes && (are_few || cannot_compact(core, space)))
    } else if effect.deletes {
        space.leaves(FOR_BOTH, bytes)
    } else if core.store.health.full_disk.is_full() {
        space.is_enough_for(bytes)
    } else {
        space.leaves(FOR_ADDING, bytes)
    }
}

/// Whether most of the room for a compaction is missing, and not just lent. Others have then filled a disk
/// that was roomy.
fn cannot_compact(core: &Core, space: &Space) -> bool {
    space.usable + space.promised < space.for_compaction / 2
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
