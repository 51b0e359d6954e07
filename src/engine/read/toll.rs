//! [`Toll`]: what a scan loses to a table that lies above others, in bytes of compaction.
//!
//! Scans credit their losses to the tables. The picker `seek_triggered` runs a compaction once its inputs have as
//! much credit as it has bytes. Only a sample of the seeks pays, because all readers share the counters.

use crate::tables::TableSlot;

/// One in so many seeks pays for all. A prime, so that the sample does not follow a fixed pattern of seeks.
pub(super) const SAMPLED: u64 = 127;

/// What a seek in memory pays while nobody writes. To compact these bytes takes longer, but no reader waits for that.
const BYTES_FOR_A_SEEK: u64 = 1 << 10;

/// A seek costs as much as merging this many entries into a scan.
const ENTRIES_FOR_A_SEEK: u64 = 16;

/// A seek pays this many times as much if the tables are on the device.
const ON_DEVICE: u64 = 8;

/// Writes soon put new runs on top, and need the disk themselves. So each write for a seek adds
/// `DISCOUNT_FOR_A_WRITE` to the divisor of the price. The limit protects ranges that lie apart from the writes.
const DISCOUNT_FOR_A_WRITE: u64 = 16;
const MOST_DISCOUNT: u64 = 8;

/// A toll ends after so many entries. One long scan must not count as [`SAMPLED`] of them.
const MOST_ENTRIES: u64 = 128;

/// The toll of one sampled seek in one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Toll {
    for_an_entry: u64,
    paid_entries: u64,
}

impl Toll {
    /// `writes` is the number of entries that the keyspace has taken since the last sample.
    pub(super) fn new(writes: u64, is_on_device: bool) -> Toll {
        let for_a_seek = if is_on_device { BYTES_FOR_A_SEEK * ON_DEVICE } else { BYTES_FOR_A_SEEK };
        let discount = (1 + writes * DISCOUNT_FOR_A_WRITE / SAMPLED).min(MOST_DISCOUNT);
        Toll { for_an_entry: SAMPLED * for_a_seek / ENTRIES_FOR_A_SEEK / discount, paid_entries: 0 }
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
        (paid_entries < MOST_ENTRIES).then_some(Toll { paid_entries, ..self })
    }
}
