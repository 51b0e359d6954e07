//! [`MinEnd`]: where a range delete must end to cover all keys of a keyspace.

use crate::read::ReadState;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The length of an end that lies after the keys that a keyspace once had. A filter or a limit may have
/// removed such a key while the log still holds it. A feed or a repair would keep that key, if a later range
/// delete ended before it.
#[derive(Debug, Default)]
pub(crate) struct MinEnd(AtomicUsize);

impl MinEnd {
    pub(crate) fn note_key(&self, key: &[u8]) {
        self.raise(len_after(key));
    }

    /// Must be called before tables or memtables leave `state`. Returns the length.
    pub(crate) fn note_stored(&self, state: &ReadState) -> usize {
        self.raise(end_len(state))
    }

    /// The length for the MANIFEST, if it is above the usual one.
    pub(crate) fn to_record(&self, state: &ReadState) -> Option<u64> {
        let len = self.note_stored(state);
        (len > 1).then_some(len as u64)
    }

    pub(crate) fn note_recorded(&self, len: Option<u64>) {
        self.raise(len.unwrap_or(0) as usize);
    }

    fn raise(&self, len: usize) -> usize {
        let before = self.0.load(Ordering::Relaxed);
        if len > before {
            self.0.fetch_max(len, Ordering::Relaxed);
        }
        len.max(before)
    }
}

/// The length of the shortest series of 0xff bytes that lies after `key`.
pub(crate) fn len_after(key: &[u8]) -> usize {
    key.iter().take_while(|&&byte| byte == 0xff).count() + 1
}

/// The length of an end that lies after all stored keys. Reads no table.
fn end_len(state: &ReadState) -> usize {
    let in_memtables = state.memtables().map(|memtable| {
        let mut cursor = memtable.cursor();
        if cursor.last() { len_after(cursor.key()) } else { 0 }
    });
    let in_tables = state.runs().iter().filter_map(|run| run.slots().last()).map(|slot| {
        // The end of an earlier range delete can serve again.
        let (len, meta) = (len_after(&slot.meta().largest), slot.meta());
        len - usize::from(meta.largest_exclusive && len > meta.largest.len())
    });
    in_memtables.chain(in_tables).max().unwrap_or(0)
}
