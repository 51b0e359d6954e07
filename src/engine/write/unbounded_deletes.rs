//! Gives an end to each range delete that has none.
//!
//! The log, the tables and the change feed know only ranges with an end. The commit chooses it: the shortest
//! series of 0xff bytes that lies after every key of the keyspace. Usually that is one byte.

use super::commit_state::CommitState;
use super::committer::Committer;
use crate::MAX_KEY_LEN;
use crate::batch::{Ops, WriteBatch};
use crate::entry::Entry;
use crate::keyspaces::len_after;
use crate::manifest::KeyspaceId;
use std::collections::BTreeMap;

impl Committer {
    /// Returns the operations with ends. The caller must hold the commit lock until they are appended, and
    /// writers must not be paused.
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
                    .map_or(0, |one| one.keyspace.min_end.note_stored(&one.keyspace.read_state()))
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
