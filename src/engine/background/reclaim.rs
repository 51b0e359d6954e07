//! Frees dead space before the disk is full, and refuses the writes that would take the store's reserve.
//!
//! What happens depends on the spare space that a write would leave, counted in [margins](Space::margin):
//!
//! | below | |
//! |---|---|
//! | 3 | background work frees space, until there are 4 again |
//! | 2 | writes that only add wait for that. If it cannot reach 4, they fail until there are 4 |
//! | 1 | writes that also delete do the same. Writes that only delete wait for it from time to time, but never fail |
//! | 0 | unlimited writes wait, or fail |

use super::fifo;
use super::flush::flush_keyspace;
use super::pick_context::with_pick_context;
use super::scheduler::{keep_limit, tolerate};
use super::slices::run_within_space;
use super::space::count_droppable_in;
use crate::batch::Op;
use crate::compaction::{self, Choice, PickContext, picker};
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::keyspaces::KeyspaceState;
use crate::store::{Core, Space};
use crate::sync::std_lock;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The numbers of margins in the table above.
const GOAL: u64 = 4;
const SCARCE: u64 = 3;
const FOR_ADDING: u64 = 2;
const FOR_DELETING: u64 = 1;

/// How often the disk is looked at while another thread compacts.
const LOOK_EVERY: Duration = Duration::from_millis(2);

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

/// Whether so many margins would be spare after a write of `bytes` bytes, which is on the disk twice for a while.
fn leaves(space: &Space, margins: u64, bytes: u64) -> bool {
    space.spare >= margins * space.margin + 2 * bytes
}

/// Returns when the disk has room for a write. The caller must hold no lock of a keyspace.
///
/// # Errors
/// `Io` for lack of space. `Busy` instead of waiting, if `no_stall` is set. Those of flushes and compactions.
pub(crate) fn make_room(core: &Core, bytes: u64, effect: Effect, no_stall: bool) -> Result<()> {
    core.store.health.check_writable()?;
    let reserve = &core.reserve;
    let Some(space) = core.space() else {
        reserve.allow(&core.committer, u64::MAX);
        return Ok(());
    };
    if leaves(&space, GOAL, bytes) {
        reserve.is_exhausted.store(false, Relaxed);
    }
    let is_exhausted = reserve.is_exhausted.load(Relaxed);
    if leaves(&space, SCARCE, bytes) && !is_exhausted {
        reserve.allow(&core.committer, space.spare - SCARCE * space.margin);
        return Ok(());
    }
    // Another attempt after each delete would merge the same tables again and again.
    let is_worth_trying =
        !is_exhausted || !(effect.deletes || effect.is_unlimited) || space.unflushed >= space.margin / 2;
    if is_worth_trying && reserve.wanted.fetch_max(bytes.max(1), Relaxed) == 0 {
        core.committer.workers.wake();
    }
    if fits(core, &space, bytes, effect) {
        return Ok(());
    }
    if !effect.adds {
        if is_worth_trying && !no_stall {
            // Listeners learn of a failure, and the delete may fit all the same.
            let _ = reclaim_for_writer(core, bytes);
        }
        return Ok(());
    }
    if no_stall {
        // The memtables may hold deletes that the last attempt has not seen.
        let is_hopeless = is_exhausted && (space.unflushed == 0 || core.store.health.table_space.is_short());
        return Err(if is_hopeless { refusal(core, &space) } else { Error::Busy { what: FREEING } });
    }
    reclaim_for_writer(core, bytes)?;
    match core.space() {
        Some(space) if reserve.is_exhausted.load(Relaxed) && !fits(core, &space, bytes, effect) => {
            Err(refusal(core, &space))
        }
        _ => Ok(()),
    }
}

/// Whether the write that has found the disk full would still be refused. One that is very large for the disk does not count.
pub(crate) fn is_disk_full(core: &Core) -> bool {
    core.reserve.is_exhausted.load(Relaxed)
        && core
            .space()
            .is_some_and(|space| !leaves(&space, GOAL, core.reserve.refused.load(Relaxed).min(space.margin)))
}

fn fits(core: &Core, space: &Space, bytes: u64, effect: Effect) -> bool {
    if effect.is_unlimited {
        leaves(space, 0, bytes)
    } else if effect.deletes {
        leaves(space, FOR_DELETING, bytes)
    } else if core.reserve.is_exhausted.load(Relaxed) {
        leaves(space, GOAL, bytes)
    } else {
        leaves(space, FOR_ADDING, bytes)
    }
}

fn refusal(core: &Core, space: &Space) -> Error {
    let what = format!(
        "the disk is full, apart from {} bytes that the store keeps for deletes and compactions",
        space.free
    );
    Error::io(&core.store.dir, "write to", io::Error::new(io::ErrorKind::StorageFull, what))
}

/// Frees space if a writer has asked for it.
pub(super) fn reclaim_wanted(core: &Core) -> Result<()> {
    match core.reserve.wanted.swap(0, Relaxed) {
        0 => Ok(()),
        bytes => reclaim(core, bytes),
    }
}

fn reclaim_for_writer(core: &Core, bytes: u64) -> Result<()> {
    let _stall = core.committer.backpressure.stall(FREEING);
    reclaim(core, bytes)
}

/// Frees space until a write of `bytes` bytes would leave the [`GOAL`], or nothing is left to free.
fn reclaim(core: &Core, bytes: u64) -> Result<()> {
    let _one = std_lock(&core.reserve.reclaiming);
    let reached = free_until(core, || {
        core.store.health.check_writable()?;
        core.remove_replaced();
        Ok(core.space().is_none_or(|space| leaves(&space, GOAL, bytes)))
    });
    // Its claims may have kept background work from a compaction.
    if matches!(reached, Ok(true)) {
        core.committer.workers.wake();
    }
    let is_exhausted = !matches!(reached, Ok(true));
    core.reserve.refused.store(bytes, Relaxed);
    let was_exhausted = core.reserve.is_exhausted.swap(is_exhausted, Relaxed);
    if matches!(reached, Ok(false))
        && !was_exhausted
        && let Some(space) = core.space()
    {
        core.store.events.report(&refusal(core, &space));
    }
    reached.map(drop)
}

/// How much work the freeing of space may cost.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effort {
    /// Tables are only dropped, which needs no space.
    Drops,
    /// What background work would do at rest.
    AtRest,
    Any,
}

/// Frees space, the cheapest first. Returns whether that `is_enough`.
fn free_until(core: &Core, is_enough: impl Fn() -> Result<bool>) -> Result<bool> {
    let keyspaces = core.all_keyspaces();
    let compact = |effort| compact_until(core, &keyspaces, effort, &is_enough);
    core.committer.trim_closed_segments();
    if compact(Effort::Drops)? {
        return Ok(true);
    }
    core.committer.look_for_space();
    if core.store.health.table_space.is_paused(core.store.env.monotonic()) {
        return Ok(false);
    }
    // This frees the log, and lets compactions see the latest deletes.
    keyspaces.iter().try_for_each(|keyspace| flush_keyspace(core, keyspace))?;
    Ok(compact(Effort::AtRest)? || compact(Effort::Any)?)
}

/// Runs compactions of this effort until none is left. Returns whether that `is_enough`.
fn compact_until(
    core: &Core,
    keyspaces: &[Arc<KeyspaceState>],
    effort: Effort,
    is_enough: impl Fn() -> Result<bool>,
) -> Result<bool> {
    let mut waiting: VecDeque<_> = keyspaces.iter().collect();
    while !is_enough()? {
        let Some(keyspace) = waiting.pop_front() else { return Ok(false) };
        if let Some(_one) = keyspace.claims.try_claim_all() {
            if tolerate(keyspace, || compact_for_space(core, keyspace, effort))? {
                waiting.push_front(keyspace);
            }
        } else if effort != Effort::Drops {
            // Its running compaction may free enough long before it ends, and so may the other keyspaces.
            waiting.push_back(keyspace);
            std::thread::sleep(LOOK_EVERY);
        }
    }
    Ok(true)
}

/// Runs one compaction that may free space. Returns whether there was one. The caller must have claimed the keyspace.
fn compact_for_space(core: &Core, keyspace: &Arc<KeyspaceState>, effort: Effort) -> Result<bool> {
    core.store.health.check_writable()?;
    if effort != Effort::Drops && keep_limit(core, keyspace)? {
        return Ok(true);
    }
    if keyspace.is_dropped() || keyspace.is_paused() {
        return Ok(false);
    }
    count_droppable_in(core, keyspace);
    fifo::measure(core, keyspace)?;
    let pick = with_pick_context(core, keyspace, |version, context| {
        let context = PickContext { is_disk_full: true, is_idle: true, is_filling: false, ..context.clone() };
        match compaction::pick(version, &context) {
            Some(pick) if effort == Effort::Drops && !matches!(pick.choice, Choice::Drop { .. }) => None,
            None if effort == Effort::Any => picker::last_resort(version, &context),
            pick => pick,
        }
    });
    let Some(pick) = pick else { return Ok(false) };
    run_within_space(core, keyspace, pick, 1)?;
    Ok(true)
}
