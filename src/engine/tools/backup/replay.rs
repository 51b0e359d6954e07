//! Adds the commits of an [archive](super::archive) to a generation that was just restored.
//!
//! The commits become a new segment of its log. Recovery keeps the whole log in memory, so a long archive
//! takes several stages, and the store is opened, flushed and compacted between them. The last stage stays in
//! the log. So do all, if the store cannot be opened without the hooks or formats of its program.

use super::archive::Chunk;
use super::digest::Output;
use super::storage::{Storage, TRANSFERS};
use crate::api::Builder;
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::key_file;
use crate::manifest::{self, ClosedWal, StoreState, VersionSet};
use crate::options::Recovery;
use crate::record::{LogHeader, LogKind, WholeSegment};
use esker_table::SeqNo;
use std::path::Path;
use std::time::Duration;

/// A stage takes this share of the store's memory budget.
const STAGES_IN_BUDGET: usize = 8;

/// The store is compacted once the stages since the last time are 1/`GROWTH_SHARE` of it, or this many. So
/// the restore needs about the space of the store, and does not rewrite that for each stage.
const GROWTH_SHARE: u64 = 3;
const MAX_UNCOMPACTED_STAGES: u64 = 16;

/// Adds the commits of `chunks` after the write `after`, up to the write `until`, to the store in `dir`.
/// Returns the last write, and the chunk that had it.
pub(super) fn replay(
    storage: &Storage,
    builder: &Builder,
    dir: &Path,
    chunks: &[Chunk],
    (after, until): (SeqNo, SeqNo),
) -> Result<Option<(SeqNo, Chunk)>> {
    let (settings, env) = (&builder.settings, &*storage.env);
    let keys = key_file::load(env, dir, settings.master_key.as_ref(), false)?;
    key_file::refuse_plain(dir, keys.keyring().as_deref(), settings.encrypts_existing)?;
    let mut store = Store { storage, builder, dir, keys, uncompacted_stages: 0 };
    let (mut stage, mut reached, mut can_flush) = (store.begin_stage()?, None, true);
    for some in chunks.chunks(TRANSFERS) {
        let commits = storage.for_each(some, |chunk| chunk.read(storage, &store.keys))?;
        for (chunk, commits) in some.iter().zip(commits) {
            for (seqnos, payload) in commits {
                let last = reached.map_or(after, |(last, _)| last);
                if *seqnos.end() <= last || *seqnos.end() > until {
                    continue;
                }
                chunk.check_commit_follows(storage, last, *seqnos.start())?;
                if stage.segment.bytes_so_far() >= settings.memory_budget / STAGES_IN_BUDGET {
                    let state = store.write(stage)?;
                    can_flush = can_flush && store.flush(&state)?;
                    stage = store.begin_stage()?;
                }
                stage.segment.push(&payload);
                reached = Some((*seqnos.end(), *chunk));
            }
        }
    }
    store.write(stage).map(|_| reached)
}

/// The store that is being restored.
struct Store<'a> {
    storage: &'a Storage,
    builder: &'a Builder,
    dir: &'a Path,
    keys: Keys,
    uncompacted_stages: u64,
}

/// The next segment of the log, and the state that names it.
struct Stage {
    segment: WholeSegment,
    state: StoreState,
}

impl Store<'_> {
    fn begin_stage(&self) -> Result<Stage> {
        let (env, dir) = (self.storage.env.clone(), self.dir);
        let (set, report) = VersionSet::load(env, dir, &self.keys, Recovery::Absolute, true)?;
        let (mut state, number) = (set.state(), set.new_file_number());
        let unclosed = || Error::corruption(&report.manifest, 0, "it does not say where the log ends");
        let ClosedWal { segment: previous, len: previous_end, .. } = state.closed_wal.ok_or_else(unclosed)?;
        let segment =
            WholeSegment::new(&LogHeader { kind: LogKind::Wal, number, previous, previous_end }, &self.keys);
        (state.newest_wal, state.next_file) = (number, number + 1);
        Ok(Stage { segment: segment.map_err(|error| Error::io(dir, "begin a log in", error))?, state })
    }

    fn write(&self, Stage { segment, mut state }: Stage) -> Result<StoreState> {
        let (env, bytes) = (&*self.storage.env, segment.finish());
        let path = FileName::Wal(state.newest_wal).path(self.dir);
        let mut output = Output::create(env, &path)?;
        output.append(&bytes).and_then(|()| output.sync())?;
        state.closed_wal =
            Some(ClosedWal { segment: state.newest_wal, len: bytes.len() as u64, may_grow: false });
        manifest::write_store(env, self.dir, &self.keys, &state).map(|_| state)
    }

    /// Moves the log to tables, and compacts those if that is due. Returns `false` if the builder lacks
    /// something that the store needs.
    fn flush(&mut self, state: &StoreState) -> Result<bool> {
        let mut builder = self.builder.clone().env(self.storage.env.clone());
        self.uncompacted_stages += 1;
        let stage_bytes = state.closed_wal.map_or(0, |closed| closed.len);
        let table_bytes: u64 = state.files().map(|file| file.len()).sum();
        let compacts = self.uncompacted_stages * stage_bytes * GROWTH_SHARE >= table_bytes
            || self.uncompacted_stages == MAX_UNCOMPACTED_STAGES;
        if !compacts {
            let names = state.keyspaces.values().map(|keyspace| &keyspace.record.name);
            builder = names.fold(builder, Builder::pause_compaction);
        }
        match builder.read_only(false).error_if_exists(false).open(self.dir) {
            Ok(db) => {
                db.flush()?;
                if compacts {
                    db.wait_for_compaction(Duration::MAX)?;
                    self.uncompacted_stages = 0;
                }
                db.close().map(|()| true)
            }
            Err(Error::Invalid { .. } | Error::Unsupported { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
