//! Runs a compaction within the room that the disk has: in [steps](Steps) while there is plenty, and
//! otherwise whole or in [slices](super::slices).

use super::interrupts;
use super::keepers::{Keepers, collect_freed};
use super::pick_context::with_pick_context;
use super::run::{run_pick, with_job};
use super::slices::run_halves;
use crate::compaction::picker::{Compaction, largest_compaction, within_share};
use crate::compaction::{Choice, Pick, Reason, Steps, may_clip, slice_borders};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::space::{Booking, Space, Turn, Work};
use crate::store::Core;
use crate::workers::stand_in;
use std::sync::Arc;
use std::time::Duration;

/// Smaller slices would save less than the overhead of their tables takes.
const MIN_SLICE: u64 = 128 << 10;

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
    let runner = Runner { core, keyspace, reason, score, threads };
    let done = match choice {
        Choice::Compact(compaction) => runner.compact(compaction),
        choice => runner.run(choice),
    };
    if done.is_ok() {
        core.remove_obsolete();
    }
    core.replenish(0);
    done
}

/// What all parts of one compaction share.
struct Runner<'a> {
    core: &'a Core,
    keyspace: &'a Arc<KeyspaceState>,
    reason: Reason,
    score: f64,
    threads: usize,
}

/// The space of a compaction, until it is dropped.
struct Room<'a> {
    /// What it may write without the reserve.
    bytes: u64,
    _booking: Option<Booking<'a>>,
    /// Held if it needs more.
    _reserve: Option<Turn<'a>>,
}

impl<'a> Runner<'a> {
    fn run(&self, choice: Choice) -> Result<()> {
        run_pick(self.core, self.keyspace, self.pick(choice), self.threads)
    }

    fn pick(&self, choice: Choice) -> Pick {
        Pick { choice, reason: self.reason, score: self.score }
    }

    fn compact(&self, compaction: Compaction) -> Result<()> {
        if self.core.is_limited_in_pool() {
            stand_in::call();
        }
        self.check_keepers(&compaction)?;
        let Some(rest) = self.run_steps(compaction)? else { return Ok(()) };
        // Writers may have filled the disk during the steps.
        self.check_keepers(&rest)?;
        self.run_slices(rest)
    }

    /// Returns what is left if the disk has too little room, or the compaction is not for steps.
    fn run_steps(&self, mut compaction: Compaction) -> Result<Option<Compaction>> {
        let (record, options) = self.keyspace.record_and_options();
        // Without a size, it is to write one table. Its limit on moved values must hold for all of it.
        if !may_clip(&record, &options) || compaction.table_bytes == u64::MAX || compaction.moved_bytes() > 0
        {
            return Ok(Some(compaction));
        }
        compaction.table_bytes = within_share(compaction.table_bytes, &self.keyspace.version());
        if !Steps::are_several(&compaction, self.threads) {
            return Ok(Some(compaction));
        }
        let whole = self.pick(Choice::Compact(compaction.clone()));
        let mut steps = Steps::new(&self.core.caches.tables, compaction, self.threads);
        let mut next = self.book_step(&steps);
        if next.is_none() {
            return Ok(Some(steps.into_rest()));
        }
        with_job(self.core, self.keyspace, whole, self.threads, |job| {
            while let Some((step, booking)) = next {
                let outputs = job.install(&Choice::Compact(step.clone()))?;
                if step.end.is_none() {
                    return Ok(None);
                }
                steps.pass(step, &outputs);
                drop(booking);
                self.core.remove_obsolete();
                self.core.store.health.check_writable()?;
                next = self.book_step(&steps);
            }
            Ok(Some(steps.into_rest()).filter(|rest| !rest.inputs.is_empty()))
        })
    }

    /// What a step clips stays on the disk for a while. So it must not take the reserve, or come near it.
    fn book_step(&self, steps: &Steps) -> Option<(Compaction, Booking<'a>)> {
        let step = steps.next();
        let bytes = steps.bytes_of(&step);
        let booking = self.core.book_compaction(|space| {
            (bytes <= self.share(space) && space.is_none_or(|space| space.is_enough_for(bytes)))
                .then_some(bytes)
        });
        booking.map(|booking| (step, booking))
    }

    /// Runs a compaction whole if it fits.
    fn run_slices(&self, compaction: Compaction) -> Result<()> {
        let Runner { core, keyspace, .. } = *self;
        let largest = compaction.tables().map(|table| table.size).max().unwrap_or(0);
        let (least, moved) = (largest.max(MIN_SLICE), compaction.moved_bytes());
        let most = with_pick_context(core, keyspace, largest_compaction).max(least);
        let room = self.take_room(compaction.bytes().min(most) + moved, least + moved)?;
        let slice = room.bytes.clamp(least, most);
        // Without room to split a table, the only hope is that the compaction drops most of its input.
        if compaction.bytes() <= slice || core.space().is_some_and(|space| space.usable < largest) {
            return self.run(Choice::Compact(compaction));
        }
        // Other compactions get their turn between the slices. The whole may take hours.
        drop(room);
        let borders = slice_borders(&core.caches.tables, &compaction, slice);
        run_halves(core, keyspace, compaction, slice, &borders, &|part| self.run_part(part))
    }

    /// Runs a slice, or a split or a join on the way to one.
    fn run_part(&self, part: Compaction) -> Result<()> {
        self.core.store.health.check_writable()?;
        self.check_keepers(&part)?;
        // Small pieces could take the floor, and a split gives nothing back.
        if part.inputs.len() == 1 && self.core.space().is_some_and(|space| space.usable + space.booked == 0) {
            return Err(self.core.refusal("a compaction"));
        }
        let bytes = part.bytes() + part.moved_bytes();
        let _room = self.take_room(bytes, bytes)?;
        self.run(Choice::Compact(part)).map(|()| self.core.remove_replaced())
    }

    /// The bytes that one more compaction may write without the reserve.
    fn share(&self, space: Option<Space>) -> u64 {
        // After a failure the free space proves nothing, because a quota does not show in it.
        if self.core.store.disk.is_full() {
            0
        } else {
            space.map_or(u64::MAX, |space| space.share_of_compaction())
        }
    }

    /// Books the `wanted` bytes. If there is no room for them, waits until no other compaction uses the
    /// reserve, and books as many as there is room for, but at `least` so many.
    fn take_room(&self, wanted: u64, least: u64) -> Result<Room<'a>> {
        let (core, mut bytes) = (self.core, 0);
        let booking = core.book_compaction(|space| {
            bytes = self.share(space);
            (wanted <= bytes).then_some(wanted)
        });
        if booking.is_some() {
            return Ok(Room { bytes, _booking: booking, _reserve: None });
        }
        let mut reserve = core.store.disk.try_turn(Work::Borrowing);
        while reserve.is_none() {
            interrupts::check(self.keyspace)?;
            std::thread::sleep(LOOK_EVERY);
            reserve = core.store.disk.try_turn(Work::Borrowing);
        }
        let booking = core.book_compaction(|space| {
            bytes = self.share(space);
            Some(wanted.min(bytes.max(least)))
        });
        Ok(Room { bytes, _booking: booking, _reserve: reserve })
    }

    /// Refuses a compaction that would take the reserve for good, because its inputs stay.
    fn check_keepers(&self, compaction: &Compaction) -> Result<()> {
        let Runner { core, keyspace, reason, .. } = *self;
        if core.space().is_none_or(|space| space.is_enough_for(compaction.bytes() + compaction.moved_bytes()))
        {
            return Ok(());
        }
        let Some(space) = collect_freed(core, 0) else { return Ok(()) };
        if Keepers::of(core, keyspace).leave_room_for(compaction, &space, reason == Reason::FullDisk) {
            Ok(())
        } else {
            Err(core.refusal("a compaction whose inputs would stay on the disk"))
        }
    }
}
