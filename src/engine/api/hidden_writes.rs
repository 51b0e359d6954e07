//! What a read does about synced writes that are [not yet durable](crate::write::hidden).
//!
//! A read or a snapshot begins before such a write, unless a later write has overtaken it. Only then can the
//! write concern the read, which waits for the sync if it does. A transaction sees all such writes, and waits
//! for those that it has read when it ends.

use super::Keyspace;
use crate::error::{Error, Result};
use crate::fs::no_wait;
use crate::read::{Reach, ReadOptions, ReadState, Search};
use crate::wal::Lsn;
use esker_table::SeqNo;
use std::sync::atomic::Ordering;

impl Keyspace {
    /// Returns the sequence number at which to read `state`, for a read that begins at `published`.
    ///
    /// # Errors
    /// Those of a sync that the read has to wait for.
    #[inline(always)]
    pub(crate) fn seqno_to_read(
        &self,
        state: &ReadState,
        reach: Reach<'_>,
        published: SeqNo,
        options: &ReadOptions,
    ) -> Result<SeqNo> {
        if self.core().committer.hidden.has_any_up_to(published) {
            return self.seqno_beside_hidden(state, reach, published, options);
        }
        Ok(published)
    }

    #[cold]
    fn seqno_beside_hidden(
        &self,
        state: &ReadState,
        reach: Reach<'_>,
        published: SeqNo,
        options: &ReadOptions,
    ) -> Result<SeqNo> {
        let (core, (seqno, awaited)) = (self.core(), self.plan_read(state, reach, published, options));
        if awaited > 0 {
            no_wait::check().map_err(|error| Error::io(&core.store.dir, "wait for", error))?;
            core.committer.sync_under_locks(awaited)?;
        }
        Ok(seqno)
    }

    /// Returns the sequence number at which to read, and how far the log must be synced first.
    pub(super) fn plan_read(
        &self,
        state: &ReadState,
        reach: Reach<'_>,
        published: SeqNo,
        options: &ReadOptions,
    ) -> (SeqNo, Lsn) {
        let (hidden, snapshot) = (&self.core().committer.hidden, options.snapshot.as_deref());
        let seqno = if snapshot.is_some() { published } else { hidden.shown(published) };
        // After a failure no sync will come, so a needless wait would be a needless error.
        let has_failed = self.core().store.health.has_ended();
        let search = if has_failed { Search::Exact } else { Search::Short };
        let is_concerned = |seqnos| state.may_have_written(reach, &seqnos, search);
        let awaited = hidden.end_for_read(self.state.id, seqno, is_concerned);
        match snapshot {
            Some(snapshot) if snapshot.is_of_transaction() && !has_failed => {
                snapshot.read_early.fetch_max(awaited, Ordering::Relaxed);
                (seqno, 0)
            }
            _ => (seqno, awaited),
        }
    }
}
