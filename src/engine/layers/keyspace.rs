//! The methods of [`Keyspace`] for layers.

use crate::api::Keyspace;
use crate::background;
use crate::batch::WriteBatch;
use crate::error::{Error, Result};
use crate::options::Durability;
use crate::read::{Bounds, Cursor, KeyRange, Reach, ReadPoint, Search};
use crate::write::committer::Until;
use crate::write::{Commit, WriteOptions};
use std::time::Duration;

#[doc(hidden)]
impl Keyspace {
    /// Like [`compact`](Keyspace::compact), but asks `goes_on` before each step, and returns once that says
    /// no. The steps so far stay done. [`pause_compaction`](Keyspace::pause_compaction) ends the running step
    /// early. Replaced tables stay in their bundles until background work frees them.
    ///
    /// # Errors
    /// Those of [`compact`](Keyspace::compact).
    pub fn compact_while(&self, range: impl KeyRange, mut goes_on: impl FnMut() -> bool) -> Result<()> {
        self.check_open()?;
        background::flush_keyspace(self.core(), &self.state)?;
        background::compact_range(self.core(), &self.state, &range.bounds(), &mut |_, _| goes_on())
    }

    /// Makes background work remove [expired keys](Keyspace::put_expiring) from the disk soon, even if nobody
    /// writes. This holds until the store is closed. A keyspace of up to 16 MiB is then compacted when a key
    /// has expired, and a larger one is flushed. After that, it rests for four seconds per MiB. Has no effect
    /// with [`Fifo`](crate::options::CompactionStrategy::Fifo), or in a store with a [size
    /// limit](crate::Builder::in_memory_limited), which counts its expired keys itself. Purges share their
    /// threads with compactions, so a long compaction delays them.
    pub fn purge_expired_keys(&self) {
        if self.handle.limit.is_none() && !self.core().is_inherited() {
            self.state.purge_at.lock().get_or_insert(Duration::ZERO);
            self.core().wake_for(&self.state);
        }
    }

    /// The name of the [merge operator](KeyspaceOptions::merge_operator) that is recorded for it, even if
    /// this program lacks the operator.
    pub fn operator_name(&self) -> Option<String> {
        self.state.record_and_options().0.merge_operator.clone()
    }

    /// Like [`cursor_within`](Keyspace::cursor_within), but sees the same moment as `other`, which must be a
    /// cursor of this keyspace.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    pub fn cursor_beside(&self, other: &Cursor, range: impl KeyRange) -> Result<Cursor> {
        let (bounds, (state, point, options)) = (range.bounds(), other.parts());
        // That moment may include writes to the new range that are not durable yet.
        let seqno = self.seqno_to_read(&state, Reach::Within(&bounds), point.seqno, &options)?;
        Ok(Cursor::at(state, ReadPoint { seqno, ..point }, bounds, &options))
    }

    /// The bytes of the tables that the next compaction takes, if one is due or running. More may be due
    /// after it.
    pub fn compaction_due(&self) -> Option<u64> {
        if self.core().is_inherited() {
            return None;
        }
        let _survey = self.core().survey();
        background::compaction_due(self.core(), &self.state)
    }

    /// Pauses or resumes compactions, and does not wait for one that is running.
    ///
    /// # Errors
    /// Those of [`pause_compaction`](Keyspace::pause_compaction).
    pub fn set_compaction_paused(&self, yes: bool) -> Result<()> {
        if yes && self.handle.has_limit() {
            return Err(Error::invalid(
                "pause_compaction",
                "a store with a size limit needs its compactions",
            ));
        }
        self.check_open()?;
        let core = self.core();
        let _ddl = core.locks.ddl.lock();
        self.state.pause(yes);
        core.committer.backpressure.progress.signal();
        core.wake_for(&self.state);
        Ok(())
    }

    /// Call this after a read of `key`, or of any keys if that is `None`. If the read may have seen a synced
    /// write that was [submitted](Db::submit) and is not durable yet, this begins its sync. The answer to the
    /// read should then wait for the handle.
    pub fn pending_sync(&self, key: Option<&[u8]>) -> Option<Commit> {
        let committer = &self.core().committer;
        let seqnos = committer.hidden.submitted();
        if seqnos.is_empty() || self.core().is_inherited() {
            return None;
        }
        let is_concerned = self.state.with_read_state(|state| match key {
            Some(key) => state.may_have_written(Reach::Keys(&[key]), &seqnos, Search::Short),
            None => state.may_have_written(Reach::Within(&Bounds::all()), &seqnos, Search::Short),
        });
        is_concerned.then(|| Commit::barrier(committer, Durability::Synced))
    }

    /// Like [`Db::submit`], for a batch that rests on keys of this keyspace which a [size
    /// limit](Builder::in_memory_limited) may take at any time. To write an [owner](Builder::key_owner) of
    /// parts, name the owner if you have read it, and the first new part. In a store without a limit, and for
    /// an empty batch, `needed` has no effect.
    ///
    /// # Errors
    /// `Conflict` if one of the `needed` keys is absent, has expired, or is a part whose owner has gone.
    /// Nothing is written then. Those of [`Db::submit`].
    pub fn submit_if_kept(
        &self,
        batch: &WriteBatch,
        needed: &[&[u8]],
        options: WriteOptions,
    ) -> Result<Commit> {
        let (core, handle) = (self.core(), &self.handle);
        let ops = batch.checked(core.id)?;
        let options = options.or_durability(|| handle.durability_of(&ops));
        let committed = match &handle.limit {
            _ if batch.is_empty() => core.store.health.check_writable().map(|()| None)?,
            Some(limit) => Some(handle.admitted(&ops, options, || {
                limit.write_if_kept(core, &ops, (&self.state, needed), options)
            })?),
            None => Some(self.run_write(None, &ops, options, Until::Visible)?),
        };
        Ok(Commit::submitted(&core.committer, committed, options))
    }
}
