//! [`Space`]: how the bytes of a disk are divided, and what follows from that. Nothing here has state.

use super::reserve_file::BLOCK;
use super::tables::TableNeeds;

/// A new table takes at most 1/`TABLE_SHARE` of the space that the store can have, so that the reserve stays
/// a small part of it.
const TABLE_SHARE: u64 = 32;
const MIN_TABLE_BYTES: u64 = 256 << 10;

/// The margin is 1/`MARGIN_SHARE` of that space, within these bounds.
const MARGIN_SHARE: u64 = 64;
const MIN_MARGIN: u64 = 64 << 10;
const MAX_MARGIN: u64 = 32 << 20;

/// The numbers of margins in the table of [`Space::judge`].
const ENOUGH: u64 = 4;
const SCARCE: u64 = 3;
const FOR_ADDING: u64 = 2;
const FOR_BOTH: u64 = 1;

/// The allowance is a quarter of the memtables, within these bounds.
const MIN_ALLOWED: u64 = 32 << 10;
pub(super) const MAX_ALLOWED: u64 = 2 << 20;

/// One huge table must not keep the store from using the disk. A compaction gets at most a quarter of it, or
/// this many bytes.
const HUGE: u64 = 64 << 20;

/// A disk is *roomy* if it has `ROOMY` times the room for a compaction, and a store is *small* below `SMALL`
/// times that room. If both hold, only 1/`TABLE_SHARE` of the store's size is allocated for it.
const ROOMY: u64 = 64;
const SMALL: u64 = 16;

/// All compactions together may take 1/`COMPACTION_SHARE` of the free space. Writers go on with the rest.
const COMPACTION_SHARE: u64 = 3;

/// What the rest of the store knows about its need of space.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// The size of the memtables.
    pub(crate) unflushed: u64,
    /// The bytes that the memtables have taken since the store was opened.
    pub(crate) taken: u64,
    /// The keyspaces that have a memtable, or may soon get one.
    pub(crate) keyspaces: u64,
    /// Whether replaced tables are still on the disk.
    pub(crate) has_replaced: bool,
}

/// All that decides how the disk is divided.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Facts {
    pub(super) free: u64,
    pub(super) held: u64,
    pub(super) floor: u64,
    pub(super) booked: u64,
    pub(super) is_full: bool,
    pub(super) tables: TableNeeds,
    pub(super) usage: Usage,
}

/// The disk at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Space {
    pub(crate) free: u64,
    /// The size of the reserve's file.
    pub(crate) held: u64,
    floor: u64,
    /// What both have above the floor.
    pub(crate) usable: u64,
    /// Those of the usable bytes that neither flushes nor running compactions will take.
    pub(crate) unbooked: u64,
    /// What the running compactions may write, including what they have written so far.
    pub(crate) booked: u64,
    /// The room for one compaction.
    for_compaction: u64,
    /// The room to flush the memtables.
    for_flush: u64,
    /// What writes may take.
    pub(crate) spare: u64,
    /// The unit in which `spare` is judged.
    pub(crate) margin: u64,
    /// The size at which a new table must end.
    pub(crate) table_bytes: u64,
    /// See [`Disk::is_full`](super::Disk::is_full).
    pub(crate) is_full: bool,
    pub(crate) usage: Usage,
    tables: TableNeeds,
}

/// What a write does to the size of the data.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Effect {
    pub(crate) adds: bool,
    pub(crate) deletes: bool,
    /// Whether it is [unlimited](crate::WriteOptions::unlimited), because deletes depend on it.
    pub(crate) is_unlimited: bool,
}

/// What happens to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Admit,
    /// It goes on, and background work frees space.
    AdmitAndFree,
    /// It waits until space is freed.
    FreeFirst,
    Refuse,
}

impl Space {
    pub(super) fn of(Facts { free, held, floor, booked, is_full, tables, usage }: Facts) -> Space {
        let whole = free.saturating_add(held + tables.bytes);
        let usable = free.saturating_add(held).saturating_sub(floor);
        // Each keyspace may get a table and a value table, and each of those wastes a part of a block.
        let for_flush = usage.unflushed + usage.unflushed / TABLE_SHARE + 2 * usage.keyspaces * BLOCK;
        // A copy may be larger than its table.
        let for_compaction = (tables.for_compaction / 4 * 5).min(HUGE.max(whole / 4));
        Space {
            free,
            held,
            floor,
            usable,
            booked,
            for_compaction,
            for_flush,
            unbooked: usable.saturating_sub(for_flush + booked),
            spare: usable.saturating_sub(for_flush + booked.max(for_compaction)),
            margin: (whole / MARGIN_SHARE).clamp(MIN_MARGIN, MAX_MARGIN),
            table_bytes: (whole / TABLE_SHARE).max(MIN_TABLE_BYTES),
            is_full,
            usage,
            tables,
        }
    }

    /// Decides on a write of `bytes` bytes. `is_hopeless` says that an attempt to free space has failed.
    ///
    /// That depends on the spare space that the write would leave, counted in [margins](Space::margin):
    ///
    /// | below | |
    /// |---|---|
    /// | 3 | background work frees space, until there are 4 again |
    /// | 2 | writes that only add wait for that. If it cannot reach 4, the disk is full, and they fail until there are 4 |
    /// | 1 | writes that also delete wait, or fail |
    /// | 0 | deletes and unlimited writes wait, or fail |
    ///
    /// If others have filled a roomy disk, the room for a compaction may be incomplete. Deletes then take
    /// some of it, so that a way out stays open.
    pub(crate) fn judge(&self, bytes: u64, effect: Effect, is_hopeless: bool) -> Verdict {
        if self.leaves(if self.is_full { ENOUGH } else { SCARCE }, bytes) {
            return Verdict::Admit;
        }
        let fits = if !effect.adds || effect.is_unlimited {
            // Without some deletes, nothing would ever be dead.
            let are_few =
                !effect.adds && self.tables.deletes + self.usage.unflushed + bytes < self.margin / 2;
            self.leaves(0, bytes) || (self.unbooked > 2 * bytes && (are_few || self.cannot_compact()))
        } else if effect.deletes {
            self.leaves(FOR_BOTH, bytes)
        } else {
            !self.is_full && self.leaves(FOR_ADDING, bytes)
        };
        match (fits, is_hopeless) {
            (true, _) => Verdict::AdmitAndFree,
            (false, false) => Verdict::FreeFirst,
            (false, true) => Verdict::Refuse,
        }
    }

    /// Whether so many margins would be spare after a write of `bytes` bytes, which is on the disk twice for
    /// a while.
    fn leaves(&self, margins: u64, bytes: u64) -> bool {
        self.spare > margins * self.margin + 2 * bytes
    }

    /// Whether nothing would have to be freed after such a write.
    pub(crate) fn is_enough_for(&self, bytes: u64) -> bool {
        self.leaves(ENOUGH, bytes)
    }

    /// Whether most of the room for a compaction is missing, and not just lent. Others have then filled a
    /// disk that was roomy.
    fn cannot_compact(&self) -> bool {
        self.usable + self.booked < self.for_compaction / 2 && !self.usage.has_replaced
    }

    /// The bytes that one more compaction may write without the reserve.
    pub(crate) fn share_of_compaction(&self) -> u64 {
        ((self.unbooked + self.booked) / COMPACTION_SHARE).saturating_sub(self.booked)
    }

    /// Whether the running compactions have taken half of their share. Another one should then wait, rather
    /// than run in slices.
    pub(crate) fn is_crowded(&self) -> bool {
        self.booked > self.share_of_compaction()
    }

    /// The bytes that writers may add before the next look: up to half of what they take before space gets
    /// scarce.
    pub(super) fn allowance(&self) -> u64 {
        (self.spare.saturating_sub(SCARCE * self.margin) / 4).min(self.usual_allowance())
    }

    fn usual_allowance(&self) -> u64 {
        (self.usage.unflushed / 4).clamp(MIN_ALLOWED, MAX_ALLOWED)
    }

    /// The size that the reserve should have before writes of `bytes` bytes.
    pub(super) fn reserve_for(&self, bytes: u64) -> u64 {
        let stored = self.tables.bytes + self.usage.unflushed;
        let mut to_free = self.for_compaction + self.margin.min(stored / TABLE_SHARE);
        if self.usable / ROOMY > to_free && stored / SMALL < self.for_compaction {
            to_free = to_free.min(stored / TABLE_SHARE);
        }
        let accepted = if self.leaves(0, bytes) { bytes } else { 0 };
        let ahead = (2 * self.usual_allowance().max(accepted)).min(self.spare / 4).max(2 * MIN_ALLOWED);
        self.floor + self.for_flush + to_free + ahead
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use Verdict::{Admit, AdmitAndFree, FreeFirst, Refuse};

    /// A disk of 64 MiB, so a margin is 1 MiB.
    fn with_spare(kib: u64, is_full: bool) -> Space {
        let tables =
            TableNeeds { bytes: (64 << 20) - (kib << 10), deletes: 1 << 20, ..TableNeeds::default() };
        Space::of(Facts { free: kib << 10, is_full, tables, ..Facts::default() })
    }

    /// For a put, a put with a delete, and a delete.
    fn verdicts(space: Space, is_hopeless: bool) -> [Verdict; 3] {
        let effect = |(adds, deletes)| Effect { adds, deletes, is_unlimited: false };
        [(true, false), (true, true), (false, true)].map(|kind| space.judge(100, effect(kind), is_hopeless))
    }

    #[test]
    fn writes_that_add_wait_first_and_deletes_last() {
        assert_eq!(verdicts(with_spare(3500, false), false), [Admit; 3]);
        assert_eq!(verdicts(with_spare(2500, false), false), [AdmitAndFree; 3]);
        assert_eq!(verdicts(with_spare(1500, false), false), [FreeFirst, AdmitAndFree, AdmitAndFree]);
        assert_eq!(verdicts(with_spare(500, false), true), [Refuse, Refuse, AdmitAndFree]);
        assert_eq!(verdicts(with_spare(0, false), true), [Refuse; 3]);
    }

    #[test]
    fn a_full_disk_takes_puts_again_only_with_enough_room() {
        assert_eq!(verdicts(with_spare(3500, true), true), [Refuse, AdmitAndFree, AdmitAndFree]);
        assert_eq!(verdicts(with_spare(4500, true), true), [Admit; 3]);
    }
}
