//! How a keyspace gets its memtable, so that one with few writes takes little memory.
//!
//! ```text
//!   blank ──► 512 bytes ──► 1 KiB ──► ... ──► 16 KiB ──► the full capacity ──► sealed
//!   shared    └──────────── on the heap ───────────┘     a map
//! ```
//!
//! A *blank* memtable has no capacity, so all idle keyspaces of a store share one. Each step up to the full
//! capacity copies the entries.

use super::tree::NewEntry;
use super::{MAX_CAPACITY, Memtable};
use crate::entry;
use esker_table::{SeqNo, Slice, Trailer, stripes};
use std::io;
use std::sync::Arc;

const FIRST_CAPACITY: usize = 512;

/// A memtable of up to this size is copied when it lacks room.
const SMALL: usize = 16 << 10;

/// What a memtable takes for its arena's state and for the read state, and for each stripe of references.
const ARENA_BYTES: usize = 1700;
const STRIPE_BYTES: usize = 32;

/// What a mapped arena wastes in the partly used pages of its three areas, and in their page tables.
const MAP_BYTES: usize = 12 << 10;

impl Memtable {
    /// Whether it has no capacity.
    pub(crate) fn is_blank(&self) -> bool {
        self.capacity == 0
    }

    /// The memory that it takes beside its [`size`](Memtable::size). It never changes.
    pub(crate) fn overhead(&self) -> usize {
        let own = size_of::<Memtable>() + ARENA_BYTES + stripes::count() * STRIPE_BYTES;
        match self.capacity {
            0 => 0,
            // The tree has as much room as the entries, and those fill at least half of theirs.
            1..=SMALL => own + self.capacity / 2 * 3,
            _ => own + MAP_BYTES,
        }
    }

    /// Its size with its overhead.
    pub(crate) fn weight(&self) -> usize {
        self.size() + self.overhead()
    }

    /// Whether it is [copied](Memtable::grown), and not sealed, to make room for so many bytes.
    pub(crate) fn grows_for(&self, room: usize) -> bool {
        self.size() <= SMALL && self.size() + room <= MAX_CAPACITY
    }

    /// A copy with room for `room` more bytes. `full` returns the full capacity for so many bytes. No insert
    /// may be running.
    ///
    /// # Errors
    /// The system has refused the map.
    pub(crate) fn grown(
        self: &Arc<Self>,
        room: usize,
        full: impl FnOnce(usize) -> usize,
    ) -> io::Result<Memtable> {
        let needed = self.size() + room;
        let capacity =
            if needed <= SMALL { needed.next_power_of_two().max(FIRST_CAPACITY) } else { full(needed) };
        let grown = Memtable::try_new(capacity)?;
        self.replay_after(0, |(key, trailer, value)| {
            grown.insert(key, trailer, value);
            Ok(())
        })?;
        Ok(grown)
    }

    /// Passes the entries that are newer than `seqno` to `take`, in the order in which they were written.
    ///
    /// # Errors
    /// The first one of `take`.
    pub(crate) fn replay_after(
        self: &Arc<Self>,
        seqno: SeqNo,
        mut take: impl FnMut(NewEntry<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.max_seqno() <= seqno {
            return Ok(());
        }
        let (mut entries, mut cursor) = (Vec::<(Slice, Trailer, Slice)>::new(), self.cursor());
        let mut is_valid = cursor.first();
        while is_valid {
            if cursor.trailer().seqno() > seqno {
                entries.push((cursor.key_slice(), cursor.trailer(), cursor.value_slice()));
            }
            is_valid = cursor.next();
        }
        for (start, end, at) in self.range_deletes().filter(|&(_, _, at)| at > seqno) {
            entries.push((start.to_vec().into(), entry::range_delete(at), end.to_vec().into()));
        }
        entries.sort_unstable_by_key(|(_, trailer, _)| trailer.seqno());
        entries.iter().try_for_each(|(key, trailer, value)| take((key, *trailer, value)))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::memtable::Size;
    use esker_table::{Kind, LookupKey};

    /// The shortest entries need the most blocks.
    #[test]
    fn each_step_keeps_all_entries_and_has_blocks_for_any_order_of_keys() {
        let orders: [fn(u16) -> u16; 4] =
            [|n| n, |n| !n, u16::reverse_bits, |n| if n.is_multiple_of(2) { n } else { !n }];
        for order in orders {
            let (mut memtable, mut steps) = (Arc::new(Memtable::new(0)), 0);
            for number in 1..=400 {
                let (key, trailer) = (order(number).to_be_bytes(), Trailer::new(number.into(), Kind::Put));
                let size = Size::of((&key, trailer, b""));
                if !memtable.has_room_for(size) {
                    assert!(memtable.grows_for(size.bytes));
                    memtable = Arc::new(memtable.grown(size.bytes, |_| 1 << 20).unwrap());
                    steps += 1;
                }
                memtable.insert(&key, trailer, b"");
            }
            for number in 1..=400 {
                let found = memtable.get(&LookupKey::new(&order(number).to_be_bytes(), 400));
                assert_eq!(found.unwrap().trailer.seqno(), u64::from(number));
            }
            assert_eq!((steps, memtable.entries(), memtable.grows_for(1)), (7, 400, false));
        }
    }
}
