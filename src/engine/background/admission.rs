//! Admits writes as far as the disk [has room](crate::space::Space::judge), and frees space for them.
//!
//! A range delete that removes much is never refused, so that a way out stays open.

use super::reclaim::{ask_for_space, has_seen_all_writes, reclaim};
use crate::batch::{Op, Ops};
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::read::{Bounds, Cursor, ReadOptions};
use crate::space::{Booking, Effect, MIN_FLOOR, Need, Verdict};
use crate::store::Core;
use crate::write::WriteOptions;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// Writes of this size count from their admission on, so that several threads do not rely on the same bytes.
const LONG: u64 = 16 << 10;

/// The largest write that can be the last way out.
const LAST_WAY_BYTES: usize = 4 << 10;

const FREEING: &str = "disk space is being freed";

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
pub(crate) fn admit<'a>(core: &'a Core, ops: &Ops<'_>, options: WriteOptions) -> Result<Option<Booking<'a>>> {
    let bytes = ops.byte_len() as u64;
    if bytes < LONG && is_allowed(core, bytes) { Ok(None) } else { look_and_admit(core, ops, options) }
}

#[inline(always)]
fn is_allowed(core: &Core, bytes: u64) -> bool {
    core.store.disk.allows(core.committer.backpressure.taken_bytes() + bytes)
}

/// Begins the next allowance before the writers have used up theirs, so that none has to grow the reserve.
/// Leaves it to them if space is scarce, or would be if the system's report lacked all of the log.
pub(super) fn renew_allowance(core: &Core) {
    if core.store.disk.allows_little(core.committer.backpressure.taken_bytes())
        && core.space().is_none_or(|space| space.is_enough_for(core.committer.log_bytes()))
    {
        // The write that needs the room gets the error.
        let _ = make_room(core, 1, Effect { adds: true, ..Effect::default() }, true);
    }
}

#[cold]
fn look_and_admit<'a>(core: &'a Core, ops: &Ops<'_>, options: WriteOptions) -> Result<Option<Booking<'a>>> {
    let effect =
        || ops.iter().fold(Effect { is_unlimited: options.unlimited, ..Effect::default() }, Effect::with);
    let has_room = |bytes| {
        if is_allowed(core, bytes) { Ok(()) } else { make_room(core, bytes, effect(), options.no_stall) }
    };
    let bytes = ops.byte_len() as u64;
    if bytes >= LONG {
        return core.store.disk.book_write(bytes, has_room).map(Some);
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
        && ops.iter().any(|op| removes_much(core, op, space.margin).unwrap_or(space.unbooked > 0))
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
    let (disk, usage) = (&core.store.disk, core.usage());
    let need = Need { bytes: bytes.max(1), deletes: !effect.adds || effect.is_unlimited };
    let Some(space) = core.replenish_within(need.bytes, !no_stall) else {
        disk.allow(usage, None);
        return Ok(());
    };
    match space.judge(bytes, effect, no_stall && is_hopeless(core, need)) {
        Verdict::Admit => {
            disk.allow(usage, Some(&space));
            Ok(())
        }
        Verdict::AdmitAndFree => {
            // An attempt after each delete would find nothing new.
            if !space.is_full || usage.unflushed >= space.margin / 2 {
                ask_for_space(core, Need { deletes: false, ..need });
            }
            Ok(())
        }
        Verdict::FreeFirst if !no_stall => free_for(core, need, effect),
        Verdict::FreeFirst => {
            ask_for_space(core, need);
            Err(Error::Busy { what: FREEING })
        }
        Verdict::Refuse => {
            ask_for_space(core, need);
            Err(refusal(core, bytes, effect))
        }
    }
}

/// Whether the last attempt to free space has shown that another would fail.
fn is_hopeless(core: &Core, need: Need) -> bool {
    if core.store.disk.is_full() {
        has_seen_all_writes(core, need)
    } else {
        (1..=need.bytes).contains(&core.store.disk.refused())
    }
}

fn free_for(core: &Core, need: Need, effect: Effect) -> Result<()> {
    let stall = core.committer.backpressure.stall(FREEING);
    let has_freed = reclaim(core, need)?;
    drop(stall);
    let verdict = || core.replenish(need.bytes).map(|space| space.judge(need.bytes, effect, true));
    if has_freed || verdict() != Some(Verdict::Refuse) {
        Ok(())
    } else {
        Err(refusal(core, need.bytes, effect))
    }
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
