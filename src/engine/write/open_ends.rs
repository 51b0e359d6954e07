//! Gives an end to each range delete that has none.
//!
//! The log, the tables and the change feed know only ranges with an end. The commit chooses it: the shortest series of 0xff bytes
//! that lies after every key of the keyspace. Usually that is one byte.

use super::batch::{Ops, WriteBatch};
use super::committer::{CommitState, Committer};
use crate::MAX_KEY_LEN;
use crate::entry::Entry;
use crate::manifest::KeyspaceId;
use crate::read::ReadState;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The length of an end that lies after the keys that a keyspace once had. A filter or a limit may have removed such a key while the
/// log still holds it. A feed or a repair would keep that key, if a later range delete ended before it.
#[derive(Debug, Default)]
pub(crate) struct LeastEnd(AtomicUsize);

impl LeastEnd {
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

impl Committer {
    /// Returns the operations with ends. The caller must hold the commit lock until they are appended, and writers must not be
    /// paused.
    #[cold]
    pub(super) fn close_ends(&self, state: &CommitState, ops: &Ops<'_>) -> WriteBatch {
        self.wait_visible(state.next_seqno - 1);
        let mut lens: BTreeMap<KeyspaceId, usize> = BTreeMap::new();
        let mut closed = WriteBatch::new();
        for op in ops.iter() {
            let stored = || {
                state
                    .active
                    .get(&op.keyspace)
                    .map_or(0, |one| one.keyspace.least_end.note_stored(&one.keyspace.read_state()))
            };
            let len = lens.entry(op.keyspace).or_insert_with(stored);
            *len = len_after(op.key).max(*len);
            if !op.has_open_end() {
                closed.add_op(op);
                continue;
            }
            let end = vec![0xff; MAX_KEY_LEN.min(*len)];
            closed.add(op.keyspace, op.key, Entry::RangeDelete { end: &end });
            if *len > MAX_KEY_LEN {
                // No end lies after the greatest possible key.
                closed.add(op.keyspace, &end, Entry::Delete);
            }
        }
        closed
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
