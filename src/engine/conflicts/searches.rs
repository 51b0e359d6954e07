//! [`Searches`]: while a transaction searches the store for conflicts, writers check their own operations
//! against its reads.

use super::read_set::KeyspaceReads;
use crate::batch::{Op, Ops};
use crate::error::{Error, Result};
use esker_table::SeqNo;
use std::sync::Arc;

/// The reads for which a thread is searching the memtables and tables, and what the writes since its start
/// have shown.
pub(crate) struct Search {
    reads: Arc<Vec<KeyspaceReads>>,
    /// The first conflict, and the last sequence number of its write.
    pub(crate) conflict: Option<(Error, SeqNo)>,
    /// Whether an ingest or a drop has come.
    pub(crate) is_bypassed: bool,
}

/// The searches that are running. Belongs to the commit state.
#[derive(Default)]
pub(crate) struct Searches(Vec<Search>);

impl Searches {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn begin(&mut self, reads: Arc<Vec<KeyspaceReads>>) {
        self.0.push(Search { reads, conflict: None, is_bypassed: false });
    }

    /// Checks a write against the reads of all searches.
    #[cold]
    pub(crate) fn note_write(&mut self, ops: &Ops<'_>, last_seqno: SeqNo) {
        // A thread that panics in a search leaves its entry behind.
        self.0.retain(|search| Arc::strong_count(&search.reads) > 1);
        for search in self.0.iter_mut().filter(|search| search.conflict.is_none()) {
            let checked = ops.iter().try_for_each(|op| check_op(&search.reads, &op));
            search.conflict = checked.err().map(|conflict| (conflict, last_seqno));
        }
    }

    /// Notes a change that has no operations to check.
    pub(crate) fn note_bypass(&mut self) {
        self.0.iter_mut().for_each(|search| search.is_bypassed = true);
    }

    pub(crate) fn end(&mut self, reads: &Arc<Vec<KeyspaceReads>>) -> Option<Search> {
        self.0.extract_if(.., |search| Arc::ptr_eq(&search.reads, reads)).next()
    }
}

/// Fails with `Conflict` if the operation changes what was read.
pub(crate) fn check_op(keyspaces: &[KeyspaceReads], op: &Op<'_>) -> Result<()> {
    let found = keyspaces.binary_search_by_key(&op.keyspace, |reads| reads.keyspace.id);
    found.map_or(Ok(()), |at| keyspaces[at].check_op(op))
}
