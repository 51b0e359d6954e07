//! Runs a compaction in slices of its key range, if it is very large, or the disk has no room for all of its
//! output.
//!
//! A compaction frees its inputs only when it ends. So a compaction that is too large is halved, again and
//! again: the tables that span the middle are split there, one at a time. Each slice is then an ordinary
//! compaction of whole tables. That writes some data several times, but needs room for only one table or one
//! slice. Splitting at all borders at once would make very many small tables. Each piece wastes about a
//! block, so on a tiny disk the runs that have become small are joined on the way.
//!
//! ```text
//!   L0   [a───────────────────z]        [a───────j] [k─────────z]
//!   L0     [c───────────────x]     ──►    [c─────j] [k───────x]     ──►  two compactions
//!   L6   [a──f][g────n][o─────z]        [a──f][g─j] [k─n][o────z]
//! ```

use super::interrupts;
use super::keepers::{Keepers, collect_freed};
use super::pick_context::with_pick_context;
use super::run::run_pick;
use crate::compaction::picker::{Compaction, InputRun, check, largest_compaction};
use crate::compaction::{Choice, Cuts, Pick, Reason, slice_borders};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::lock_order::Guard;
use crate::manifest::FileMeta;
use crate::store::Core;
use crate::workers::stand_in;
use std::sync::Arc;
use std::time::Duration;

/// All compactions together may take 1/`SHARE` of the free space. Writers go on with the rest.
const SHARE: u64 = 3;
/// Smaller slices would save less than the overhead of their tables takes.
const MIN_SLICE: u64 = 128 << 10;
/// What the pieces of one run may waste until the last of them is compacted.
const WASTE_A_RUN: u64 = 64 << 10;
/// Beside larger runs than this, that waste does not matter.
const MAX_JOINED: u64 = 1 << 20;
/// How often a compaction that waits for the reserve looks whether it must give up.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// Runs a compaction, and removes the tables that it has replaced. The caller must have claimed its region,
/// and hold no version.
pub(super) fn run_within_space(
    core: &Core,
    keyspace: &Arc<KeyspaceState>,
    pick: Pick,
    threads: usize,
) -> Result<()> {
    let Pick { choice, reason, score } = pick;
    let run = |choice| run_pick(core, keyspace, &Pick { choice, reason, score }, threads);
    let done = match choice {
        Choice::Compact(compaction) => run_compaction(core, keyspace, compaction, reason, &run),
        choice => run(choice),
    };
    if done.is_ok() {
        core.remove_obsolete();
    }
    core.replenish(0);
    done
}

/// Whether the running compactions have taken half of their share of the disk. Another one should then wait,
/// rather than run in slices.
pub(super) fn is_crowded(core: &Core) -> bool {
    core.space().is_some_and(|space| space.promised > (space.unpromised + space.promised) / SHARE / 2)
}

/// The bytes that one more compaction may write.
fn room(core: &Core) -> u64 {
    match core.space() {
        // After a failure the free space proves nothing, because a quota does not show in it.
        _ if core.store.health.full_disk.is_full() => 0,
        Some(space) => ((space.unpromised + space.promised) / SHARE).saturating_sub(space.promised),
        None => u64::MAX,
    }
}

fn run_compaction(
    core: &Core,
    keyspace: &KeyspaceState,
    compaction: Compaction,
    reason: Reason,
    run: &dyn Fn(Choice) -> Result<()>,
) -> Result<()> {
    if core.is_limited_in_pool() {
        stand_in::call();
    }
    check_keepers(core, keyspace, &compaction, reason)?;
    let largest = compaction.tables().map(|table| table.size).max().unwrap_or(0);
    let most = with_pick_context(core, keyspace, largest_compaction);
    let room =
        Room::take(core, keyspace, compaction.bytes().min(most.max(largest)) + compaction.moved_bytes())?;
    let slice = room.bytes.min(most).max(largest).max(MIN_SLICE);
    // Without room to split a table, the only hope is that the compaction drops most of its input.
    if compaction.bytes() <= slice || core.space().is_some_and(|space| space.usable < largest) {
        return room.spend(compaction.bytes().min(slice) + compaction.moved_bytes(), || {
            run(Choice::Compact(compaction))
        });
    }
    // Other compactions get their turn between the steps. The whole may take hours.
    drop(room);
    let borders = slice_borders(&core.caches.tables, &compaction, slice);
    run_halves(core, keyspace, compaction, slice, &borders, &|choice| {
        core.store.health.check_writable()?;
        let Choice::Compact(step) = &choice else { return run(choice) };
        check_keepers(core, keyspace, step, reason)?;
        let bytes = step.bytes() + step.moved_bytes();
        // Small pieces could take the floor, and a split gives nothing back.
        if step.inputs.len() == 1 && core.space().is_some_and(|space| space.usable + space.promised == 0) {
            return Err(core.refusal("a compaction"));
        }
        Room::take(core, keyspace, bytes)?.spend(bytes, || run(choice).map(|()| core.remove_replaced()))
    })
}

/// Refuses a compaction that would take the reserve for good, because its inputs stay.
fn check_keepers(
    core: &Core,
    keyspace: &KeyspaceState,
    compaction: &Compaction,
    reason: Reason,
) -> Result<()> {
    if core.space().is_none_or(|space| space.is_enough_for(compaction.bytes() + compaction.moved_bytes())) {
        return Ok(());
    }
    let Some(space) = collect_freed(core, 0) else { return Ok(()) };
    if Keepers::of(core, keyspace).leave_room_for(compaction, &space, reason == Reason::FullDisk) {
        Ok(())
    } else {
        Err(core.refusal("a compaction whose inputs would stay on the disk"))
    }
}

/// The free space as one compaction finds it. No other compaction looks until it is spent or dropped.
struct Room<'a> {
    core: &'a Core,
    bytes: u64,
    promising: Guard<'a, ()>,
    /// Held if the compaction needs more than `bytes`.
    _reserve: Option<Guard<'a, ()>>,
}

impl<'a> Room<'a> {
    /// If there is no room for `wanted` bytes, waits until no other compaction uses the reserve.
    fn take(core: &'a Core, keyspace: &KeyspaceState, wanted: u64) -> Result<Room<'a>> {
        let (mut promising, mut reserve) = (core.reserve.promising.lock(), None);
        if wanted > room(core) {
            drop(promising);
            reserve = core.reserve.in_use.try_lock();
            while reserve.is_none() {
                interrupts::check(keyspace)?;
                std::thread::sleep(LOOK_EVERY);
                reserve = core.reserve.in_use.try_lock();
            }
            promising = core.reserve.promising.lock();
        }
        Ok(Room { core, bytes: room(core), promising, _reserve: reserve })
    }

    /// Keeps others from `bytes` while `work` runs.
    fn spend(self, bytes: u64, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let _promise = self.core.reserve.promise(bytes);
        drop(self.promising);
        work()
    }
}

/// Each step leaves a valid version, so the work may stop anywhere.
fn run_halves(
    core: &Core,
    keyspace: &KeyspaceState,
    mut compaction: Compaction,
    slice: u64,
    borders: &[Vec<u8>],
    run: &dyn Fn(Choice) -> Result<()>,
) -> Result<()> {
    if compaction.inputs.is_empty() {
        return Ok(());
    }
    if compaction.bytes() <= slice || borders.is_empty() {
        return run(Choice::Compact(compaction));
    }
    if core.space().is_some_and(|space| space.spare < compaction.inputs.len() as u64 * WASTE_A_RUN) {
        join_small_runs(keyspace, &mut compaction.inputs, slice, run)?;
    }
    let middle = borders.len() / 2;
    let (mut lower, mut upper) = (Vec::new(), Vec::new());
    for mut input in std::mem::take(&mut compaction.inputs) {
        upper.push(split_off(keyspace, &mut input, &borders[middle], run)?);
        lower.push(input);
    }
    for (mut inputs, borders) in [(lower, &borders[..middle]), (upper, &borders[middle + 1..])] {
        inputs.retain(|input| !input.tables.is_empty());
        run_halves(core, keyspace, Compaction { inputs, ..compaction.clone() }, slice, borders, run)?;
    }
    Ok(())
}

/// Compacts neighbours among `inputs` that fit into one slice, into the oldest of their runs.
fn join_small_runs(
    keyspace: &KeyspaceState,
    inputs: &mut Vec<InputRun>,
    slice: u64,
    run: &dyn Fn(Choice) -> Result<()>,
) -> Result<()> {
    let mut first = 0;
    while first < inputs.len() {
        let join = |last: usize| {
            Compaction::new(inputs[first..=last].to_vec(), (inputs[last].level, inputs[last].run), u64::MAX)
        };
        let fitting =
            (first + 1..inputs.len()).map(join).take_while(|join| join.bytes() <= slice.min(MAX_JOINED));
        if let Some(join) =
            fitting.filter(|join| check(&keyspace.version(), &Choice::Compact(join.clone())).is_ok()).last()
        {
            let start = join.tables().map(|table| table.smallest.clone()).min().unwrap_or_default();
            let end = join.tables().map(|table| table.end()).max().unwrap_or_default();
            // The list would keep the replaced tables on the disk.
            inputs.drain(first..first + join.inputs.len() - 1);
            inputs[first].tables.clear();
            run(Choice::Compact(join))?;
            inputs[first].tables = tables_between(keyspace, &inputs[first], &start, &end);
        }
        first += 1;
    }
    inputs.retain(|input| !input.tables.is_empty());
    Ok(())
}

/// The tables that the run of `input` has now from `start` to `end`.
fn tables_between(
    keyspace: &KeyspaceState,
    input: &InputRun,
    start: &[u8],
    end: &[u8],
) -> Vec<Arc<FileMeta>> {
    let version = keyspace.version();
    let runs = version.levels[input.level].runs.iter().filter(|run| run.id == input.run);
    runs.flat_map(|run| run.overlapping(Some(start), Some(end))).cloned().collect()
}

/// Takes the tables from `border` on out of `input`. A table that spans the border is rewritten in place
/// first.
fn split_off(
    keyspace: &KeyspaceState,
    input: &mut InputRun,
    border: &[u8],
    run: &dyn Fn(Choice) -> Result<()>,
) -> Result<InputRun> {
    let count_below = |input: &InputRun| input.tables.partition_point(|table| table.ends_before(border));
    let at = count_below(input);
    let spanning = input.tables.get(at).filter(|table| table.smallest.as_slice() < border);
    let rewrite = spanning.and_then(|table| Choice::rewrite(&keyspace.version(), table.number));
    if let Some(Choice::Compact(rewrite)) = rewrite {
        let (start, end) = (input.tables[at].smallest.clone(), input.tables[at].end());
        input.tables.remove(at);
        let cuts = Cuts { borders: vec![border.to_vec()], hints: Vec::new() };
        run(Choice::Compact(Compaction { cuts, ..rewrite }))?;
        let pieces = tables_between(keyspace, input, &start, &end);
        input.tables.splice(at..at, pieces);
    }
    let at = count_below(input);
    Ok(InputRun { tables: input.tables.split_off(at), ..*input })
}
