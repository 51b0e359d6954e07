//! [`IngestWriter`]: writes sorted entries directly to tables, without the log and the memtable, and adds
//! them atomically.
//!
//! Reads and writes continue while the tables are built. All their entries count as written with one sequence
//! number, which the MANIFEST records when the tables are [added](super::new_runs).

use super::Keyspace;
use super::new_runs::{NewRun, NewRuns};
use crate::background;
use crate::batch::Op;
use crate::compaction::{Outputs, Sink, Splitter};
use crate::entry::Entry;
use crate::error::{Error, Result, shown};
use crate::expiry::Expiry;
use crate::fs::filename::FileName;
use crate::in_memory;
use esker_table::{Fragments, Kind};

/// An ingest makes room on the disk whenever it has got this many bytes.
const CHECK_SPACE_EVERY: u64 = 256 << 10;

/// Takes the entries of one [`Keyspace::ingest`], in ascending order of their keys, and one for each key.
///
/// # Errors
/// `Invalid` if the key is not greater than the one before or the keyspace refuses this kind of entry,
/// `KeyTooLong`, `ValueTooLong`, `Full`: this entry was not added, and more can be added. `Io`, `Closed`: the
/// ingest cannot continue. Return the error from the closure, so that nothing is added.
pub struct IngestWriter<'a> {
    keyspace: &'a Keyspace,
    run: NewRun,
    outputs: Outputs<'a>,
    last_key: Vec<u8>,
    entries: u64,
    /// The bytes that have been added since the last look at the disk.
    unchecked: u64,
    /// The bytes that the entries count against the size limit of an in-memory store.
    charged: u64,
    /// Each key with the bytes that it counts against that limit. Empty if the store has no limit.
    keys: Vec<(Box<[u8]>, u64)>,
    /// The error of the first write that failed. The tables may lack entries since then.
    failed: Option<Error>,
}

#[allow(clippy::missing_errors_doc)]
impl IngestWriter<'_> {
    /// Sets a key to a value.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.add(key.as_ref(), Entry::lasting(value.as_ref()))
    }

    /// Sets a key to a value that expires. A duration counts from this call. The table format must be able to
    /// hold it, as the built-in ones are.
    pub fn put_expiring(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        expiry: impl Into<Expiry>,
    ) -> Result<()> {
        if !self.outputs.takes_all_kinds() {
            return Err(Error::invalid(
                "expiry",
                "the keyspace's table format cannot hold it; write it in a batch",
            ));
        }
        self.add(key.as_ref(), self.keyspace.expiring_value(value.as_ref(), expiry.into())?)
    }

    /// Merges an operand into the value that the key has when the ingest ends.
    pub fn merge(&mut self, key: impl AsRef<[u8]>, operand: impl AsRef<[u8]>) -> Result<()> {
        self.add(key.as_ref(), self.keyspace.operand(operand.as_ref())?)
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: impl AsRef<[u8]>) -> Result<()> {
        self.add(key.as_ref(), Entry::Delete)
    }

    fn add(&mut self, key: &[u8], entry: Entry<&[u8]>) -> Result<()> {
        let (kind, stored) = entry.encode();
        let op = Op { kind, keyspace: self.keyspace.state.id, key, value: &stored };
        op.check()?;
        if self.entries > 0 && key <= self.last_key.as_slice() {
            let what =
                format!("keys must ascend, but `{}` comes after `{}`", shown(key), shown(&self.last_key));
            return Err(Error::invalid("ingest", what));
        }
        // After the store was closed, another process may use the directory.
        self.keyspace.core().store.health.check_open()?;
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        self.unchecked += (key.len() + stored.len()) as u64;
        if self.unchecked >= CHECK_SPACE_EVERY {
            let (bytes, effect) = (std::mem::take(&mut self.unchecked), self.run.effect.with(op));
            background::make_room(self.keyspace.core(), bytes, effect, false)
                .inspect_err(|error| self.failed = Some(error.clone()))?;
        }
        if let Some(limit) = &self.keyspace.handle.limit {
            if kind != Kind::Put {
                return Err(only_puts());
            }
            let bytes = in_memory::charge(key, stored.len());
            limit.check_fits(self.charged + bytes)?;
            self.charged += bytes;
            self.keys.push((key.into(), bytes));
        }
        if let Err(error) = self.outputs.entry(key, op.trailer(0), &stored) {
            self.failed = Some(error.clone());
            return Err(error);
        }
        self.run.note(&op);
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        self.entries += 1;
        Ok(())
    }

    /// The number of entries added so far.
    pub fn len(&self) -> u64 {
        self.entries
    }

    /// Whether no entry was added yet.
    pub fn is_empty(&self) -> bool {
        self.entries == 0
    }
}

fn only_puts() -> Error {
    Error::invalid("ingest", "a store with a size limit ingests only puts; use a batch")
}

impl std::fmt::Debug for IngestWriter<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IngestWriter").field("entries", &self.entries).finish_non_exhaustive()
    }
}

/// # Load sorted entries in bulk
impl Keyspace {
    /// Builds tables from the sorted entries that `fill` writes, without the log and the memtable, and adds
    /// them atomically. When this returns, all of them are visible and durable, or none exist. Returns the
    /// number of entries.
    ///
    /// # Errors
    /// The error of `fill`. `ReadOnly`, `Closed`, `NoSuchKeyspace`, `Io`. After an error nothing was added.
    /// There is one exception: if the MANIFEST could not be written, only the next opening shows whether the
    /// entries were added.
    ///
    /// ```
    /// # let dir = tempfile::tempdir()?;
    /// # let db = esker::Db::open(dir.path())?;
    /// db.ingest(|writer| (0..1000u32).try_for_each(|i| writer.put(i.to_be_bytes(), "value")))?;
    /// assert_eq!(db.range(..).count(), 1000);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "bulk_load")]
    pub fn ingest(&self, fill: impl FnOnce(&mut IngestWriter<'_>) -> Result<()>) -> Result<u64> {
        self.ingest_above(Fragments::default(), fill)
    }

    /// Also deletes the ranges of `tombstones`, which have the sequence number 0. They do not hide the new
    /// entries.
    pub(super) fn ingest_above(
        &self,
        tombstones: Fragments,
        fill: impl FnOnce(&mut IngestWriter<'_>) -> Result<()>,
    ) -> Result<u64> {
        self.refuse_fold()?;
        let Built { new, entries, keys } = self.build(tombstones, fill)?;
        let core = &**self.core();
        core.committer.reservations.wait_for_keyspaces(|id| id == self.state.id)?;
        let add = || new.add_last().map(|()| entries);
        match &self.handle.limit {
            None => add(),
            Some(limit) => limit.ingest(core, &self.state, &keys, add),
        }
    }

    pub(super) fn refuse_fold(&self) -> Result<()> {
        if self.state.options.fold.is_some() {
            let what = format!("keyspace `{}` has a fold, which ingested tables would pass by", self.name());
            return Err(Error::invalid("ingest", what));
        }
        Ok(())
    }

    /// Writes the tables of an ingest, and does not add them.
    pub(super) fn build(
        &self,
        tombstones: Fragments,
        fill: impl FnOnce(&mut IngestWriter<'_>) -> Result<()>,
    ) -> Result<Built<'_>> {
        let core = &**self.core();
        if self.handle.has_limit() && !tombstones.is_empty() {
            return Err(only_puts());
        }
        self.check_open().and_then(|()| core.store.health.check_writable())?;
        let context = background::job_context(core, &self.state, None);
        let splitter = Splitter::by_size(context.options.compaction.table_bytes());
        let mut outputs =
            Outputs::new(&context, 0, None, splitter, tombstones)?.for_entries_that(|| false)?;
        outputs.mark_ingested();
        let mut writer = IngestWriter {
            keyspace: self,
            run: NewRun::new(&self.state),
            outputs,
            last_key: Vec::new(),
            entries: 0,
            unchecked: 0,
            charged: 0,
            keys: Vec::new(),
            failed: None,
        };
        fill(&mut writer)?;
        let IngestWriter { run, outputs, entries, keys, failed, .. } = writer;
        // `fill` may have ignored this error.
        if let Some(error) = failed {
            return Err(error);
        }
        core.store.health.check_open()?;
        let (files, _) = outputs.finish()?;
        let runs = if files.is_empty() { Vec::new() } else { vec![NewRun { files, ..run }] };
        Ok(Built { new: NewRuns { core, runs, name: FileName::TableTmp }, entries, keys })
    }
}

/// The tables of an ingest.
pub(super) struct Built<'a> {
    pub(super) new: NewRuns<'a>,
    pub(super) entries: u64,
    /// Those of the [`IngestWriter`].
    keys: Vec<(Box<[u8]>, u64)>,
}
