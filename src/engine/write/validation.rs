//! The check that no other write has changed what a transaction has [read](ReadSet).
//!
//! A transaction commits only if its reads are unchanged up to the last assigned sequence number. The commit
//! lock is held from the end of the check through the append to the log. So the whole transaction takes
//! effect at that point, and transactions are serializable in the order of their sequence numbers. Writes
//! outside of transactions cause conflicts too. For expiry, see [`crate::conflicts::ExpiryConflicts`].
//!
//! | writes since the reads | how they are checked |
//! |---|---|
//! | none | not at all |
//! | few | against [`RecentWrites`], under the commit lock |
//! | many | by a [search](crate::conflicts::Searches) of the memtables and tables, without the lock. Meanwhile each writer checks its own operations. |
//!
//! So the work under the commit lock does not grow with the number of reads. The exception is a stream of
//! ingests and drops of keyspaces. They have no operations to check, so each one requires another search.
//! After [`FREE_SEARCHES`] searches without the lock, the next one holds it. This guarantees that the check
//! ends.

use super::commit_state::CommitState;
use super::committer::Committer;
use crate::conflicts::{KeyspaceReads, ReadSet, RecentWrites, check_op};
use crate::error::{Error, Result};
use crate::lock_order::Guard;
use esker_table::SeqNo;
use std::sync::Arc;

const FREE_SEARCHES: u32 = 3;

impl Committer {
    /// Takes the commit lock at a moment when writers are not paused, and the reads are unchanged up to the
    /// last assigned sequence number. `no_stall` is `None` if the caller has paused the writers itself.
    ///
    /// # Errors
    /// `Conflict`. It is returned only after the conflicting write is visible, so that a retry reads that
    /// write. `Busy` if `no_stall` is set and writers are paused. `NoSuchKeyspace`. Errors of reading tables.
    #[cold]
    pub(super) fn lock_checked(
        &self,
        reads: &mut ReadSet,
        no_stall: Option<bool>,
    ) -> Result<Guard<'_, CommitState>> {
        reads.settle();
        let digests = reads.digests();
        let (mut state, mut searches) = (self.state.lock(), 0);
        loop {
            if let Some(no_stall) = no_stall {
                state = self.wait_unpaused(state, no_stall)?;
            }
            let last = state.next_seqno - 1;
            if reads.since >= last {
                break;
            }
            let recent = state.recent.get_or_insert_with(|| Box::new(RecentWrites::new(last)));
            let check = |op| check_op(&reads.keyspaces, &op);
            match recent.since(reads.since, digests).map(|mut ops| ops.try_for_each(check)) {
                Some(Ok(())) => reads.since = last,
                Some(Err(conflict)) => return Err(self.once_visible(state, (conflict, last))),
                None if searches < FREE_SEARCHES => {
                    state = self.search_unlocked(state, reads)?;
                    searches += 1;
                }
                None => {
                    // Writers insert and publish without the commit lock, so they can finish while this
                    // thread holds it.
                    self.search(&reads.keyspaces, reads.since, last)?;
                    reads.since = last;
                }
            }
        }
        if let Some(reads) = reads.keyspaces.iter().find(|reads| reads.keyspace.is_dropped()) {
            return Err(Error::NoSuchKeyspace { name: reads.keyspace.name().to_owned() });
        }
        match state.expiry_conflicts.check(reads, &*self.store.env) {
            Ok(()) => Ok(state),
            Err(conflict) => Err(self.once_visible(state, (conflict, reads.since))),
        }
    }

    /// Does for the reads of a transaction what its commit would, for a caller that has paused the writers.
    ///
    /// # Errors
    /// Those of [`lock_checked`](Committer::lock_checked).
    pub(crate) fn commit_reads(&self, reads: &mut ReadSet) -> Result<()> {
        let mut state = self.lock_checked(reads, None)?;
        state.expiry_conflicts.add(reads);
        Ok(())
    }

    /// Checks only that no committed transaction has seen a value of the reads expire.
    ///
    /// # Errors
    /// `Conflict`.
    pub(crate) fn check_expiries(&self, reads: &mut ReadSet) -> Result<()> {
        reads.settle();
        self.state.lock().expiry_conflicts.check(reads, &*self.store.env)
    }

    fn once_visible(&self, state: Guard<'_, CommitState>, (conflict, seqno): (Error, SeqNo)) -> Error {
        drop(state);
        self.wait_visible(seqno);
        conflict
    }

    /// Checks the reads against the writes after `since`, at least up to `last`.
    fn search(&self, keyspaces: &[KeyspaceReads], since: SeqNo, last: SeqNo) -> Result<()> {
        self.wait_visible(last);
        keyspaces.iter().try_for_each(|reads| reads.check_stored(since))
    }

    /// Releases the lock for a search, and moves `reads.since` forward.
    fn search_unlocked<'a>(
        &'a self,
        mut state: Guard<'a, CommitState>,
        reads: &mut ReadSet,
    ) -> Result<Guard<'a, CommitState>> {
        let (shared, began) = (Arc::new(std::mem::take(&mut reads.keyspaces)), state.next_seqno - 1);
        state.searches.begin(shared.clone());
        drop(state);
        let searched = self.search(&shared, reads.since, began);
        let mut state = self.state.lock();
        let own = state.searches.end(&shared);
        let (conflict, is_bypassed) = own.map_or((None, true), |own| (own.conflict, own.is_bypassed));
        reads.keyspaces = Arc::unwrap_or_clone(shared);
        searched?;
        if let Some(conflict) = conflict {
            return Err(self.once_visible(state, conflict));
        }
        let last = state.next_seqno - 1;
        reads.since = if is_bypassed { began } else { last };
        // The next check of this transaction should need no search.
        state.recent.get_or_insert_with(|| Box::new(RecentWrites::new(last))).note_use();
        Ok(state)
    }

    /// Checks the reads at least up to the newest visible write, and moves `reads.since` there. Reads that
    /// are added afterwards must not be older.
    ///
    /// # Errors
    /// Those of [`lock_checked`](Committer::lock_checked).
    pub(crate) fn check_reads(&self, reads: &mut ReadSet, no_stall: bool) -> Result<()> {
        if reads.is_empty() || (reads.since >= self.visible() && reads.first_expiry.is_none()) {
            return Ok(());
        }
        self.lock_checked(reads, Some(no_stall)).map(drop)
    }
}
