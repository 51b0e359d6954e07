//! The calls of a [`Store`] that concern its files: flushes, compactions, ingests and checkpoints.

use super::{Store, side_files};
use crate::family::Family;
use crate::lock;
use crate::status::{Code, Result, Status};
use esker::{Db, Error, Keyspace};
use std::ops::Bound::{self, Included, Unbounded};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Both ends count.
fn closed<'a>(first: Option<&'a [u8]>, last: Option<&'a [u8]>) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    (first.map_or(Unbounded, Included), last.map_or(Unbounded, Included))
}

fn is_overlap(status: &Status) -> bool {
    status.message.contains(" overlap; ")
}

impl Store {
    /// Writes the memtables of a family to tables, and waits for that.
    pub fn flush(&self, family: &Family) -> Result<()> {
        self.check_writable()?;
        Ok(family.keyspace.flush()?)
    }

    /// With `sync`, makes all logged writes survive a power loss. The operating system has them anyway.
    pub fn flush_log(&self, sync: bool) -> Result<()> {
        Ok(if sync && self.is_writable { self.db.sync_log() } else { Ok(()) }?)
    }

    /// Compacts the keys from `first` to `last` into the last level. An error is also logged, because the C interface drops it.
    pub fn compact(&self, family: &Family, first: Option<&[u8]>, last: Option<&[u8]>) -> Result<()> {
        self.check_writable()?;
        if *lock(&self.manual_pauses) > 0 {
            return Err(Code::Incomplete.with("Manual compaction paused: enable it first"));
        }
        let definitions = lock(&self.definitions);
        let Some(resumed) = lock(&family.options).resumed_fifo() else {
            drop(definitions);
            return self.suggest_compaction(family, first, last);
        };
        // The limits of a paused FIFO family hold only for this call.
        family.keyspace.set_options(resumed.keyspace(family.ttl))?;
        let compacted = self.suggest_compaction(family, first, last);
        compacted.and(family.change_options(|_| Ok(())))
    }

    /// Like [`compact`](Store::compact), also while manual compactions are paused. RocksDB would do it later.
    pub fn suggest_compaction(
        &self,
        family: &Family,
        first: Option<&[u8]>,
        last: Option<&[u8]>,
    ) -> Result<()> {
        self.check_writable()?;
        let log = |error: &Error| {
            side_files::logger(&self.path, &self.options)(
                side_files::ERROR,
                &format!("a compaction has failed: {error}"),
            )
        };
        Ok(family.keyspace.compact(closed(first, last)).inspect_err(log)?)
    }

    /// Makes later calls of [`compact`](Store::compact) fail, or undoes one such call.
    pub fn pause_manual_compaction(&self, yes: bool) {
        let mut pauses = lock(&self.manual_pauses);
        *pauses = if yes { pauses.saturating_add(1) } else { pauses.saturating_sub(1) };
    }

    /// Drops the tables that lie between `first` and `last`; see [`esker::Keyspace::drop_tables`].
    pub fn delete_files(&self, family: &Family, first: Option<&[u8]>, last: Option<&[u8]>) -> Result<()> {
        self.check_writable()?;
        Ok(family.keyspace.drop_tables(closed(first, last))?)
    }

    /// Waits until no flush or compaction is due. With `flush`, all memtables are.
    pub fn wait_for_compaction(&self, flush: bool, timeout: Option<Duration>) -> Result<()> {
        if !self.is_writable {
            return Ok(());
        }
        if flush {
            self.db.flush()?;
        }
        let is_done = self.db.wait_for_compaction(timeout.unwrap_or(Duration::MAX))?;
        if is_done { Ok(()) } else { Err(Code::TimedOut.with("compactions are still running")) }
    }

    /// Prepares the end of a program that may not close the store. Flushes the writes that have no log, and begins no more compactions.
    pub fn stop_background_work(&self, waits: bool) -> Result<()> {
        self.check_origin()?;
        let families = Vec::from_iter(self.families().values().cloned());
        families.iter().try_for_each(|family| family.keyspace.set_compaction_paused(true))?;
        if self.has_unlogged.load(std::sync::atomic::Ordering::Relaxed) {
            self.db.flush()?;
        }
        Ok(if waits { self.db.pause_compaction() } else { Ok(()) }?)
    }

    /// Stops the removal of files, or undoes one such call. Returns whether files are still kept.
    pub fn keep_files(&self, yes: bool) -> Result<bool> {
        self.check_writable()?;
        let mut kept = lock(&self.kept_files);
        if yes {
            kept.push(self.db.keep_files())
        } else {
            drop(kept.pop())
        }
        Ok(!kept.is_empty())
    }

    /// Changes options of a family, until the store is closed.
    pub fn set_options(&self, family: &Family, changes: &[(&str, &str)]) -> Result<()> {
        self.check_writable()?;
        if changes.is_empty() {
            return Err(Code::InvalidArgument.with("no option was given"));
        }
        if let Some((name, _)) =
            changes.iter().find(|(name, _)| ["merge_operator", "prefix_extractor"].contains(name))
        {
            return Err(Code::NotSupported
                .with(format!("`{name}` cannot change while the store is open; open it again")));
        }
        let _one = lock(&self.definitions);
        family.change_options(|options| {
            changes.iter().try_for_each(|(name, value)| options.set_checked(name.trim(), value.trim()))
        })?;
        self.record_options();
        Ok(())
    }

    /// Adds table files atomically, and with `moves` removes them afterwards. Of equal keys, the later file wins. Only if such files have
    /// range deletes or operands are they added one by one.
    pub fn ingest(&self, family: &Family, files: &[PathBuf], moves: bool) -> Result<()> {
        match self.ingest_all(&[(family, files, moves)]) {
            Err(status) if files.len() > 1 && is_overlap(&status) => {
                files.chunks(1).try_for_each(|file| self.ingest_all(&[(family, file, moves)]))
            }
            ingested => ingested,
        }
    }

    /// Adds the table files of several families in one atomic step, or none. The flag says whether the files are removed afterwards.
    pub fn ingest_all(&self, parts: &[(&Family, &[PathBuf], bool)]) -> Result<()> {
        self.ingest_by(parts, Db::ingest_files_in)
    }

    /// Like [`ingest_all`](Store::ingest_all), without `allow_global_seqno`. `InvalidArgument` if the range of a file has a key of its
    /// family, or meets that of another file.
    pub fn ingest_in_gaps(&self, parts: &[(&Family, &[PathBuf], bool)]) -> Result<()> {
        match self.ingest_by(parts, Db::ingest_files_in_gaps) {
            // Programs search the error for its first words.
            Err(status) if is_overlap(&status) => Err(Code::InvalidArgument.with(format!(
                "Global seqno is required, but disabled: {}, or set `allow_global_seqno`",
                status.message
            ))),
            ingested => ingested,
        }
    }

    fn ingest_by(
        &self,
        parts: &[(&Family, &[PathBuf], bool)],
        ingest: impl FnOnce(&Db, &[(&Keyspace, &[PathBuf])]) -> esker::Result<u64>,
    ) -> Result<()> {
        self.check_writable()?;
        if parts.is_empty() || parts.iter().any(|(_, files, _)| files.is_empty()) {
            return Err(Code::InvalidArgument.with("no table file was given"));
        }
        if let Some(space) = &self.options.sst_file_manager {
            space.check_space_now()?;
        }
        ingest(&self.db, &Vec::from_iter(parts.iter().map(|(family, files, _)| (&family.keyspace, *files))))?;
        // The entries are in the store, so the call has succeeded even if a file stays.
        for file in parts.iter().filter(|(.., moves)| *moves).flat_map(|(_, files, _)| *files) {
            let _ = std::fs::remove_file(file);
        }
        Ok(())
    }

    /// Copies the store into a new directory, mostly by hard links. With `flush`, the copy needs no log.
    pub fn checkpoint(&self, to: &Path, flush: bool) -> Result<()> {
        if self.options.env.is_some() {
            return Err(Status::refused("checkpoints of a store in memory"));
        }
        if flush && self.is_writable && !to.exists() {
            self.db.flush()?;
        }
        self.db.checkpoint(to)?;
        self.record_options_in(to);
        Ok(())
    }
}
