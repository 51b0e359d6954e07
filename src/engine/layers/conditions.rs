//! Writes that happen only if some keys have not changed. A layer with its own rules for transactions builds
//! on these.

use crate::api::{Keyspace, Snapshot, Spilled, large};
use crate::batch::WriteBatch;
use crate::conflicts::ReadSet;
use crate::error::{Error, Result};
use crate::write::WriteOptions;
use crate::write::committer::Until;
use esker_table::LookupKey;
use esker_table::key::MAX_SEQNO;

#[doc(hidden)]
impl Snapshot {
    /// Whether the key was written, deleted or ingested after this snapshot, even with the value that it had.
    /// Only if the key had no value and has none again, a flush or a compaction may have removed all traces
    /// of that.
    ///
    /// # Errors
    /// `Invalid` if the keyspace belongs to another store. Those of [`Keyspace::get`].
    pub fn has_changed(&self, keyspace: &Keyspace, key: impl AsRef<[u8]>) -> Result<bool> {
        self.check(keyspace)?;
        let newest = keyspace.newest()?.read_state();
        let is_changed = newest.is_changed(key.as_ref(), self.seqno())?;
        if is_changed {
            self.sync_changes()?;
        }
        if is_changed || keyspace.core().reader.is_none() {
            return Ok(is_changed);
        }
        // The writer knows no snapshot of a reader, so it may have dropped a delete together with the value.
        let (options, key) = (self.options(), LookupKey::new(key.as_ref(), self.seqno()));
        let (then, point) = keyspace.published_parts(options)?;
        Ok(then.has(&key, Some(&point), &options.tables)?
            && !newest.has(&key, Some(&point), &options.tables)?)
    }

    /// Writes the batch, unless one of `keys` has changed. Each comes with the [sequence
    /// number](crate::Db::seqno) after which changes count. A number below the snapshot's counts as the
    /// snapshot's. The check and the write are one atomic step.
    ///
    /// ```
    /// # let db = esker::Db::in_memory()?;
    /// let (snapshot, options) = (db.snapshot(), esker::WriteOptions::default());
    /// let mut batch = esker::WriteBatch::new();
    /// batch.put("lease", "mine");
    /// db.put("lease", "theirs")?;
    /// assert!(snapshot.write_if_unchanged(&[(&db, b"lease", snapshot.seqno())], &batch, options).is_err());
    /// snapshot.write_if_unchanged(&[(&db, b"lease", db.seqno())], &batch, options)?;
    /// # Ok::<(), esker::Error>(())
    /// ```
    ///
    /// # Errors
    /// `Conflict`, even if the batch is empty: nothing was written. `Invalid` if a keyspace belongs to
    /// another store. Those of [`Db::write_with`](crate::Db::write_with) and [`Keyspace::get`].
    pub fn write_if_unchanged(
        &self,
        keys: &[(&Keyspace, &[u8], u64)],
        batch: &WriteBatch,
        options: WriteOptions,
    ) -> Result<()> {
        let written = self.check_and_write(keys, batch, options);
        if matches!(written, Err(Error::Conflict { .. })) {
            self.sync_changes()?;
        }
        written
    }

    /// Follows the finding of a change, which may be a synced write that is not yet durable.
    fn sync_changes(&self) -> Result<()> {
        self.default.core().committer.sync_hidden(MAX_SEQNO)
    }

    fn check_and_write(
        &self,
        keys: &[(&Keyspace, &[u8], u64)],
        batch: &WriteBatch,
        options: WriteOptions,
    ) -> Result<()> {
        let (core, handle) = (self.default.core(), &self.default.handle);
        core.store.health.origin.check()?;
        // The commit checks all keys from one number on. Keys with older numbers are first checked up to
        // there.
        let mut reads = ReadSet::default();
        reads.since = keys.iter().map(|key| key.2).fold(self.seqno(), u64::max).min(core.committer.visible());
        for &(keyspace, key, since) in keys {
            self.check(keyspace)?;
            let since = since.max(self.seqno());
            if since < reads.since && keyspace.state.read_state().is_changed(key, since)? {
                return Err(Error::Conflict { keyspace: keyspace.name().to_owned(), key: key.to_vec() });
            }
            reads.add_key(&keyspace.state, key, true);
        }
        reads.earliest_instant = core.snapshots.floor_at(reads.instant);
        let ops = batch.checked(core.id)?;
        if batch.is_empty() {
            return core.committer.check_reads(&mut reads, options.no_stall);
        }
        if handle.is_large(batch, options) {
            let mut spilled = Spilled::default();
            spilled.add(core, batch)?;
            return large::commit(core, &mut spilled, ops.count(), &mut reads, false).map(drop);
        }
        handle.write(None, &ops, Some(&mut reads), options, Until::Durable).map(drop)
    }

    fn check(&self, keyspace: &Keyspace) -> Result<()> {
        if keyspace.core().id != self.default.core().id {
            return Err(Error::invalid("keyspace", "it belongs to another store than the snapshot"));
        }
        keyspace.check_open()
    }
}
