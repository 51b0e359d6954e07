//! What a read does about synced writes that are [not yet durable](crate::write::hidden).
//!
//! | the read | if such a write concerns its keys |
//! |---|---|
//! | of a transaction | sees it; the transaction waits for the sync before it ends |
//! | of a snapshot | waits for the sync, because it must give the same answer later |
//! | any other | sees the state before it, or waits if that lacks a later write which has returned |

use super::Keyspace;
use crate::error::{Error, Result};
use crate::fs::no_wait;
use crate::read::{Reach, ReadOptions, ReadState};
use crate::wal::Lsn;
use crate::write::hidden::Sight;
use esker_table::SeqNo;
use std::sync::atomic::Ordering;

impl Keyspace {
    /// Returns the sequence number at which to read `state`, for a read that begins at `published`.
    ///
    /// # Errors
    /// Those of a sync that the read has to wait for.
    #[inline(always)]
    pub(super) fn seqno_to_read(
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
        let core = self.core();
        let snapshot = options.snapshot.as_deref();
        // Most often nothing has overtaken the hidden writes, and this passes them all by.
        let seqno = if snapshot.is_some() { published } else { core.committer.hidden.shown(published) };
        let is_concerned = |seqnos| state.may_have_written(reach, &seqnos);
        match (core.committer.hidden.sight(self.state.id, seqno, is_concerned), snapshot) {
            (Sight::Clear, _) => (seqno, 0),
            (Sight::Behind { before, .. }, None) => (before, 0),
            (Sight::Behind { lsn, .. } | Sight::Blocked { lsn }, Some(snapshot))
                if snapshot.is_of_transaction() && !core.store.health.has_ended() =>
            {
                snapshot.read_early.fetch_max(lsn, Ordering::Relaxed);
                (seqno, 0)
            }
            (Sight::Behind { lsn, .. } | Sight::Blocked { lsn }, _) => (seqno, lsn),
        }
    }
}
