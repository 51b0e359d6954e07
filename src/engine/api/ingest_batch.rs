//! [`Db::ingest_batch`]: writes a batch directly to tables.

use super::ingest::IngestWriter;
use super::new_runs::NewRuns;
use super::{Db, Keyspace};
use crate::batch::{Op, WriteBatch};
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use esker_table::{Fragments, Kind};

/// # Load a batch in bulk
///
/// For sorted entries of one keyspace, use [`ingest`](crate::Keyspace::ingest).
impl Db {
    /// Like [`write`](Db::write), but builds tables, as an [`ingest`](Keyspace::ingest) does. The pairs
    /// bypass the log, and are durable when this returns. It suits large batches: each call flushes their
    /// keyspaces, and adds a run to each.
    ///
    /// The batch may have puts and deletes, in any order and for any keyspaces, but only one for each key.
    ///
    /// # Errors
    /// Those of [`write`](Db::write). `Invalid` for any other batch, and in a store with a size limit.
    /// Nothing was added then. But if the MANIFEST could not be written, only the next opening shows whether
    /// the batch was added.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// let mut batch = esker::WriteBatch::new();
    /// batch.put("venus", "2").put("earth", "3").delete("pluto");
    /// db.ingest_batch(&batch)?;
    /// assert_eq!(db.range(..).count(), 2);
    /// assert!(db.ingest_batch(batch.put("earth", "again")).is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn ingest_batch(&self, batch: &WriteBatch) -> Result<()> {
        self.ingest_unsorted(batch, Box::new(|| {}))
    }

    /// Calls `before_pause` once the tables are built.
    pub(crate) fn ingest_unsorted(
        &self,
        batch: &WriteBatch,
        before_pause: Box<dyn FnOnce() + '_>,
    ) -> Result<()> {
        let core = &**self.core();
        core.store.health.check_writable()?;
        if self.handle.has_limit() {
            return Err(Error::invalid("ingest_batch", "the store has a size limit; call `write`"));
        }
        batch.checked(core.id)?;
        let mut ops = Vec::from_iter(batch.ops_from(batch.start()));
        ops.sort_by_key(|op| (op.keyspace, op.key));
        let mut all = NewRuns { core, runs: Vec::new(), name: FileName::TableTmp };
        for ops in ops.chunk_by(|a, b| a.keyspace == b.keyspace) {
            let id = ops[0].keyspace;
            let dropped = || Error::NoSuchKeyspace { name: format!("number {id}, which was dropped") };
            let state = core.keyspaces.read().by_id.get(&id).cloned().ok_or_else(dropped)?;
            let keyspace = Keyspace::new(self.handle.clone(), state);
            let mut built = keyspace
                .build(Fragments::default(), |writer| ops.iter().try_for_each(|op| add(writer, op)))?;
            all.runs.append(&mut built.new.runs);
        }
        core.committer
            .reservations
            .wait_for_keyspaces(|id| all.runs.iter().any(|run| run.keyspace.id == id))?;
        before_pause();
        let keyspaces = Vec::from_iter(all.runs.iter().map(|run| run.keyspace.clone()));
        all.add_last()?;
        // A batch counts as a full memtable, so compactions wait for those that follow it.
        keyspaces.iter().for_each(|keyspace| keyspace.activity.note_seal(true));
        Ok(())
    }
}

fn add(writer: &mut IngestWriter<'_>, op: &Op<'_>) -> Result<()> {
    match op.kind {
        Kind::Put => writer.put(op.key, op.value),
        Kind::Delete => writer.delete(op.key),
        _ => Err(Error::invalid("ingest_batch", "it takes only plain puts and deletes; call `write`")),
    }
}
