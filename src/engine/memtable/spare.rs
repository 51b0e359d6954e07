//! [`Spare`]: the arena of a flushed memtable, kept for the next one.
//!
//! The system clears each page of a new map at its first use, and the writer waits for that. Under a
//! hypervisor that takes free pages back, one huge page can take several milliseconds.

use super::Memtable;
use super::arena::Arena;
use crate::sync::std_lock;
use std::sync::{Arc, Mutex};

/// See the head of this file. Its lock is never held while memory is cleared or freed.
#[derive(Default)]
pub(crate) struct Spare(Mutex<Option<Kept>>);

struct Kept {
    arena: Arc<Arena>,
    capacity: usize,
    /// The memory that it takes.
    bytes: usize,
    /// The bytes of its blocks, until they are cleared.
    used_blocks: Option<usize>,
}

impl Spare {
    /// Keeps the arena of a memtable that takes no more writes, in place of any other.
    pub(crate) fn keep(&self, memtable: &Memtable) {
        self.replace(Some(Kept {
            arena: memtable.arena.clone(),
            capacity: memtable.capacity,
            bytes: memtable.bytes_used(),
            used_blocks: Some(memtable.tree.used()),
        }));
    }

    /// Makes the arena ready, if its last reader has gone.
    pub(crate) fn clear(&self) {
        let is_due = |kept: &mut Kept| kept.used_blocks.is_some() && Arc::get_mut(&mut kept.arena).is_some();
        let Some(mut kept) = std_lock(&self.0).take_if(is_due) else { return };
        if let Some((arena, used_blocks)) = Arc::get_mut(&mut kept.arena).zip(kept.used_blocks.take()) {
            arena.clear(used_blocks);
            self.replace(Some(kept));
        }
    }

    /// An empty memtable in the arena, if that is ready and has this capacity.
    pub(crate) fn take(&self, capacity: usize) -> Option<Memtable> {
        let kept =
            std_lock(&self.0).take_if(|kept| kept.used_blocks.is_none() && kept.capacity == capacity)?;
        Some(Memtable { is_reused: true, ..Memtable::in_arena(kept.arena, capacity) })
    }

    /// Gives the memory back to the system.
    pub(crate) fn release(&self) {
        self.replace(None);
    }

    /// The memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        std_lock(&self.0).as_ref().map_or(0, |kept| kept.bytes)
    }

    fn replace(&self, kept: Option<Kept>) {
        let old = std::mem::replace(&mut *std_lock(&self.0), kept);
        drop(old);
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use esker_table::key::MAX_SEQNO;
    use esker_table::{Kind, LookupKey, Trailer};

    const CAPACITY: usize = 1 << 20;

    fn get(memtable: &Memtable, key: u32) -> Option<esker_table::Slice> {
        Some(memtable.get(&LookupKey::new(&key.to_be_bytes(), MAX_SEQNO))?.value)
    }

    /// Gives each key two versions, so that nodes have links.
    fn fill(memtable: &Memtable, keys: std::ops::Range<u32>, value: &[u8]) {
        for (key, seqno) in keys.clone().chain(keys).zip(1..) {
            memtable.insert(&key.to_be_bytes(), Trailer::new(seqno, Kind::Put), value);
        }
    }

    #[test]
    fn an_arena_is_reused_after_its_last_reader_and_shows_nothing_old() {
        let (spare, old) = (Spare::default(), Memtable::new(CAPACITY));
        fill(&old, 0..1000, &[0xff; 40]);
        let read = get(&old, 7).unwrap();
        spare.keep(&old);
        drop(old);
        spare.clear();
        assert!(spare.take(CAPACITY).is_none());
        assert_eq!(read, [0xff; 40]);

        drop(read);
        spare.clear();
        assert!(spare.take(2 * CAPACITY).is_none());
        let new = Arc::new(spare.take(CAPACITY).unwrap());
        assert!(new.is_empty() && new.range_delete_count() == 0 && spare.bytes() == 0);
        fill(&new, 500..1500, b"new");
        assert!((0..1500).all(|key| get(&new, key).as_deref() == (key >= 500).then_some(b"new")));
        let mut cursor = new.cursor();
        let entries = std::iter::successors(Some(cursor.first()), |_| Some(cursor.next()));
        assert_eq!(entries.take_while(|&is_valid| is_valid).count(), 2000);
    }
}
