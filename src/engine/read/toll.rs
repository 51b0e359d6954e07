//! What readers lose to a table that lies above others, in bytes of compaction.
//!
//! Readers credit their losses to the tables. The picker `cost_model` weighs that credit against the bytes of
//! a compaction. Only a sample of the reads pays, because all readers share the counters.

use crate::memtable::Memtable;
use crate::tables::TableSlot;
use std::sync::atomic::Ordering;

/// One in so many seeks pays for all. A prime, so that the sample does not follow a fixed pattern of seeks.
pub(super) const SAMPLED: u64 = 127;

/// What a seek in memory pays while nobody writes. To compact these bytes takes longer, but no reader waits
/// for that.
const BYTES_FOR_A_SEEK: u64 = 1 << 10;

/// A seek costs as much as merging this many entries into a scan.
const ENTRIES_FOR_A_SEEK: u64 = 16;

/// What a seek pays if the tables are on the device. It has no discount, because a compaction spares the
/// device too.
const BYTES_ON_DEVICE: u64 = 8 << 10;

/// Writes soon put new runs on top, and need the disk themselves. So each write for a seek adds
/// `DISCOUNT_FOR_A_WRITE` to the divisor of the price. The limit protects ranges that lie apart from the
/// writes.
const DISCOUNT_FOR_A_WRITE: u64 = 16;
const MAX_DISCOUNT: u64 = 8;

/// A toll ends after so many entries. One long scan must not count as [`SAMPLED`] of them.
const MAX_ENTRIES: u64 = 128;

/// One in so many gets pays for all, and what each pays to a table that lacks its key.
pub(super) const SAMPLED_GETS: u64 = 1021;
const BYTES_FOR_A_PROBE: u64 = 8;

/// A seek takes as long as adding this many keys to a prefix filter.
const KEYS_FOR_A_SEEK: u64 = 64;

/// So many samples choose the lengths of a prefix filter, at least.
const MIN_SAMPLES: u64 = 4;

/// Deleted keys pay in lots of so many.
pub(super) const SAMPLED_DELETES: u64 = 4096;

/// A flush, and the run that it adds, cost as much as passing so many deleted keys: for each entry, and at
/// least.
const DELETES_FOR_AN_ENTRY: u64 = 4;
const DELETES_FOR_A_FLUSH: u64 = 256 << 10;

/// At least 1/`DEAD_SHARE` of the entries of a memtable must be puts that it has deleted again, or their
/// deletes.
const DEAD_SHARE: u64 = 2;

/// Fewer such entries cannot be what slows the scans.
const MIN_DEAD: u64 = 1024;

/// Whether scans have paid for the early flush of a memtable, which drops the keys that have ended in it.
pub(crate) fn is_flush_paid(memtable: &Memtable) -> bool {
    let (entries, dead) = (memtable.entries(), 2 * memtable.later_deletes().ending());
    let cost = DELETES_FOR_A_FLUSH.max(entries * DELETES_FOR_AN_ENTRY);
    dead >= MIN_DEAD.max(entries / DEAD_SHARE) && memtable.deletes_passed.load(Ordering::Relaxed) >= cost
}

/// Pays for a sampled get that has passed `table`.
pub(super) fn pay_for_probe(table: &TableSlot) {
    table.add_credit(SAMPLED_GETS * BYTES_FOR_A_PROBE);
}

/// Pays for a sampled seek that has found no key with a prefix of `len` bytes.
pub(super) fn pay_for_prefix_filter(table: &TableSlot, len: usize) {
    let samples = table.meta().entries / KEYS_FOR_A_SEEK / SAMPLED;
    table.note_missed_prefix(len, samples.max(MIN_SAMPLES));
}

/// The toll of one sampled seek in one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Toll {
    for_an_entry: u64,
    paid_entries: u64,
}

impl Toll {
    /// `writes` is the number of entries that the keyspace has taken since the last sample.
    pub(super) fn new(writes: u64, is_on_device: bool) -> Toll {
        let discount = (1 + writes * DISCOUNT_FOR_A_WRITE / SAMPLED).min(MAX_DISCOUNT);
        let for_a_seek = if is_on_device { BYTES_ON_DEVICE } else { BYTES_FOR_A_SEEK / discount };
        Toll { for_an_entry: SAMPLED * for_a_seek / ENTRIES_FOR_A_SEEK, paid_entries: 0 }
    }

    /// Whether its seek has happened.
    pub(super) fn has_begun(self) -> bool {
        self.paid_entries > 0
    }

    /// Pays for a batch of entries, and the first time for the seek. Returns the toll for the next batch.
    #[cold]
    pub(super) fn pay(self, table: &TableSlot, entries: usize) -> Option<Toll> {
        let entries = if self.has_begun() { entries as u64 } else { ENTRIES_FOR_A_SEEK };
        table.add_credit(entries * self.for_an_entry);
        let paid_entries = self.paid_entries + entries;
        (paid_entries < MAX_ENTRIES).then_some(Toll { paid_entries, ..self })
    }
}
