//! [`IngestWriter`]: writes sorted entries directly to tables, without the log and the memtable, and adds them atomically.
//!
//! Reads and writes continue while the tables are built. Then writers pause while the keyspace's memtable is flushed and
//! the tables are recorded in the MANIFEST. The new tables become the newest run of level 0, so that their entries hide all
//! older ones. All their entries count as written with one sequence number, which the MANIFEST records.

use super::handle::Handle;
use crate::background;
use crate::compaction::{Outputs, Sink, Splitter};
use crate::entry::Entry;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::in_memory::{self, Limit};
use crate::manifest::{AddedFile, FileMeta, KeyspaceEdit};
use crate::retention::Marked;
use crate::store::{Core, ttl};
use crate::sync::std_lock;
use crate::write::context::StoreContext;
use crate::write::keyspace_state::KeyspaceState;
use crate::{MAX_KEY_LEN, MAX_VALUE_LEN};
use esker_table::{Fragments, SeqNo};
use std::sync::Arc;

/// Takes the entries of one [`crate::Keyspace::ingest`], in ascending order of their keys.
pub struct IngestWriter<'a> {
    core: &'a Core,
    limit: Option<&'a Limit>,
    outputs: Outputs<'a>,
    last_key: Vec<u8>,
    entries: u64,
    /// The bytes that the entries count against the size limit of an in-memory store.
    charged: u64,
    /// Each key with the bytes that it counts against that limit. Empty if the store has no limit.
    keys: Vec<(Box<[u8]>, u64)>,
    /// The error of the first write that failed. The tables may lack entries since then.
    failed: Option<Error>,
}

impl IngestWriter<'_> {
    /// Adds an entry.
    ///
    /// # Errors
    /// `Invalid` if the key is not greater than the one before, `KeyTooLong`, `ValueTooLong`, `Full`: this entry was not added,
    /// and more can be added. `Io`, `Closed`: the ingest cannot continue. Return the error from the closure, so that
    /// nothing is added.
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        let (key, value) = (key.as_ref(), value.as_ref());
        if key.len() > MAX_KEY_LEN {
            return Err(Error::KeyTooLong { len: key.len() });
        }
        if value.len() > MAX_VALUE_LEN {
            return Err(Error::ValueTooLong { len: value.len() });
        }
        if self.entries > 0 && key <= self.last_key.as_slice() {
            let what = format!(
                "keys must ascend, but `{}` comes after `{}`",
                key.escape_ascii(),
                self.last_key.escape_ascii()
            );
            return Err(Error::invalid("ingest", what));
        }
        // After the store was closed, another process may use the directory.
        self.core.store.health.check_open()?;
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        if let Some(limit) = self.limit {
            let bytes = in_memory::charge(key, value.len());
            limit.check_fits(self.charged + bytes)?;
            self.charged += bytes;
            self.keys.push((key.into(), bytes));
        }
        if let Err(error) = self.outputs.add(key, 0, Entry::lasting(value)) {
            self.failed = Some(error.clone());
            return Err(error);
        }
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

impl std::fmt::Debug for IngestWriter<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IngestWriter").field("entries", &self.entries).finish_non_exhaustive()
    }
}

/// See [`crate::Keyspace::ingest`].
pub(super) fn ingest(
    handle: &Handle,
    keyspace: &Arc<KeyspaceState>,
    fill: impl FnOnce(&mut IngestWriter<'_>) -> Result<()>,
) -> Result<u64> {
    let (core, limit) = (&*handle.core, handle.limit.as_deref());
    core.store.health.check_writable()?;
    if keyspace.options.fold.is_some() {
        let what = format!("keyspace `{}` has a fold, which ingested tables would pass by", keyspace.name());
        return Err(Error::invalid("ingest", what));
    }
    let context = background::job_context(core, keyspace, None);
    let splitter = Splitter::new(Vec::new(), context.options.compaction.table_bytes(), u64::MAX);
    let mut outputs = Outputs::new(&context, 0, None, splitter, Fragments::default())?;
    outputs.mark_ingested();
    let mut writer = IngestWriter {
        core,
        limit,
        outputs,
        last_key: Vec::new(),
        entries: 0,
        charged: 0,
        keys: Vec::new(),
        failed: None,
    };
    fill(&mut writer)?;
    let IngestWriter { outputs, entries, keys, failed, .. } = writer;
    // `fill` may have ignored this error.
    failed.map_or(Ok(()), Err)?;
    let finish = || {
        let (added, bytes) = outputs.finish()?;
        if !added.is_empty() {
            add(core, keyspace, added)?;
            core.store.metrics.write.user_bytes.add(bytes);
            core.store.metrics.write.flush_bytes.add(bytes);
            core.committer.workers.wake();
        }
        Ok(entries)
    };
    match limit {
        None => finish(),
        Some(limit) => limit.ingest(core, keyspace, &keys, finish),
    }
}

/// Adds tables as the newest run of level 0.
fn add(core: &Core, keyspace: &Arc<KeyspaceState>, added: Vec<AddedFile>) -> Result<()> {
    let mut built = Built { core, files: added };
    // Most of the memtable is flushed now, before writers have to wait.
    background::flush_keyspace(core, keyspace)?;
    // This lock keeps the keyspace from being dropped. It also orders ingests, so that their sequence numbers, runs and
    // file numbers ascend together.
    let _ddl = std_lock(&core.locks.ddl);
    core.store.health.check_writable()?;
    if keyspace.is_dropped() {
        return Err(Error::NoSuchKeyspace { name: keyspace.name().to_owned() });
    }
    let _pause = core.committer.pause();
    background::flush_keyspace(core, keyspace)?;
    // The tables must not become durable before earlier writes are.
    core.sync_log()?;
    built.renumber()?;
    let edit = |seqno| {
        keyspace.lifetimes.note_write(seqno, false, || core.store.env.now_millis());
        KeyspaceEdit {
            id: keyspace.id,
            flushed_seqno: Some(seqno),
            added: built.as_of(seqno, core.store.versions.new_file_number()),
            ages: ttl::ages_up_to(core, keyspace, seqno),
            ..KeyspaceEdit::default()
        }
    };
    let install = |version, seqno| keyspace.install_ingested(version, seqno);
    let installed = core.change_without_log(Marked::Ingest, keyspace, edit, install);
    core.choose_read_mode();
    let was_begun = !matches!(installed, Err(Error::ReadOnly { .. }));
    if installed.is_ok() || (was_begun && core.store.versions.has_failed()) {
        // Keep the files. After a success they belong to the store. After a failed edit, only the next opening shows
        // whether they do.
        built.files.clear();
    }
    installed
}

/// Tables that no MANIFEST names yet. Dropping this removes their files.
struct Built<'a> {
    core: &'a Core,
    files: Vec<AddedFile>,
}

impl Built<'_> {
    /// Gives the tables higher numbers than all tables with older entries of the keyspace. If the MANIFEST is lost, a repair
    /// concludes from these numbers that the ingested entries are newer.
    fn renumber(&mut self) -> Result<()> {
        let StoreContext { env, dir, versions, .. } = &*self.core.store;
        for file in self.files.iter_mut().filter(|file| !file.meta.is_value_table()) {
            let number = versions.new_file_number();
            let to = FileName::TableTmp(number).path(dir);
            env.rename(&FileName::TableTmp(file.meta.number).path(dir), &to)
                .map_err(|error| Error::io(&to, "name", error))?;
            let meta = FileMeta { number, guard: versions.guard(number), ..file.meta.as_ref().clone() };
            file.meta = Arc::new(meta);
        }
        env.sync_dir(dir).map_err(|error| Error::io(dir, "sync", error))
    }

    /// Returns the tables as the sorted run `run`, with `seqno` as the sequence number of all their entries.
    fn as_of(&self, seqno: SeqNo, run: u64) -> Vec<AddedFile> {
        let counted = |file: &AddedFile| {
            if file.meta.is_value_table() {
                return file.clone();
            }
            let (meta, seqno_override) = (FileMeta::clone(&file.meta), Some(seqno));
            let meta = FileMeta { seqno_override, min_seqno: seqno, max_seqno: seqno, ..meta };
            AddedFile { level: file.level, run, meta: Arc::new(meta) }
        };
        self.files.iter().map(counted).collect()
    }
}

impl Drop for Built<'_> {
    fn drop(&mut self) {
        background::discard(self.core, self.files.iter());
    }
}
