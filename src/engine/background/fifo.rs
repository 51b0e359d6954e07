//! Keeps a FIFO limit that dropping whole tables cannot keep, by [trims](Trim).
//!
//! A trim only estimates the sizes of entries, because they are compressed together. So each new table is measured before it is
//! installed. If too little would stay, the table is discarded, and the next trim takes half as much.

use super::new_tables::{discard, job_context, replace_tables};
use super::run::{serve_writers, tell_compacted};
use crate::compaction::picker::fifo::{counted_bytes, least_bytes};
use crate::compaction::{JobContext, Reason, Report, Trim};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::manifest::{AddedFile, KeyspaceEdit};
use crate::options::CompactionStrategy;
use crate::store::Core;
use crate::write::keyspace_state::KeyspaceState;
use std::sync::atomic::Ordering;

/// A trim leaves 1/`HEADROOM` of the limit unused, so that not every flush leads to one.
const HEADROOM: u64 = 16;

/// The bytes by which a keyspace exceeds its FIFO limit, unless a trim has found that they must stay.
pub(super) fn excess(keyspace: &KeyspaceState) -> Option<u64> {
    let CompactionStrategy::Fifo { max_bytes } = keyspace.options().compaction else { return None };
    let excess = counted_bytes(&keyspace.version()).saturating_sub(max_bytes);
    (excess > 0 && excess != keyspace.kept_excess.load(Ordering::Relaxed)).then_some(excess)
}

/// Removes the oldest entries of a keyspace that has an [`excess`]. The caller must hold its lock `compacting`.
pub(super) fn trim(core: &Core, keyspace: &KeyspaceState) -> Result<()> {
    let between = || serve_writers(core);
    let context = job_context(core, keyspace, Some(&between));
    let CompactionStrategy::Fifo { max_bytes } = context.options.compaction else { return Ok(()) };
    // Tables that are flushed meanwhile do not count: they only add to what stays.
    let size = counted_bytes(&keyspace.version());
    let mut trimmer = Trimmer { core, keyspace, context, max_bytes, size, has_changed: false };
    match trimmer.run() {
        // The table goes whole once enough newer data has come.
        Err(error @ (Error::Corruption { .. } | Error::Unsupported { .. })) => {
            core.store.events.report(&error)
        }
        done => core.note_failure(done)?,
    }
    let kept = if trimmer.has_changed { 0 } else { size.saturating_sub(max_bytes) };
    keyspace.kept_excess.store(kept, Ordering::Relaxed);
    Ok(())
}

struct Trimmer<'a> {
    core: &'a Core,
    keyspace: &'a KeyspaceState,
    context: JobContext<'a>,
    max_bytes: u64,
    /// The bytes that count against the limit.
    size: u64,
    has_changed: bool,
}

impl Trimmer<'_> {
    /// Tries ever smaller trims until one changes a table, or until the oldest entry alone is too much.
    fn run(&mut self) -> Result<()> {
        let mut bytes = self.size.saturating_sub(self.max_bytes - self.max_bytes / HEADROOM);
        while bytes > 0 && !self.has_changed && self.attempt(bytes)? > 1 {
            bytes /= 2;
        }
        Ok(())
    }

    /// Trims about `bytes` bytes. Stops at a table that would lose too much, and returns how many entries that would have been.
    fn attempt(&mut self, bytes: u64) -> Result<u64> {
        let mut trim = Trim::find(&self.context, &self.keyspace.version(), bytes)?;
        let tables = trim.tables(&self.keyspace.version());
        for table in tables {
            if !trim.reaches(&table.meta) {
                continue;
            }
            let others = self.size.saturating_sub(table.meta.size_with_values());
            let least = least_bytes(self.max_bytes).saturating_sub(others);
            let mut too_many = 0;
            self.replace(&mut trim, &table, |removed, left| {
                too_many = if left < least { removed } else { 0 };
                removed > 0 && left >= least
            })?;
            if too_many > 0 {
                // A new format or compression may be what has made the table so small.
                self.replace(&mut Trim::default(), &table, |_, left| left < table.meta.size_with_values())?;
                return Ok(too_many);
            }
            drop(table);
            self.core.remove_obsolete();
        }
        Ok(0)
    }

    /// Applies a trim to a table. Installs the result if it `is_wanted`, by the number of removed entries and the bytes that are left.
    fn replace(
        &mut self,
        trim: &mut Trim,
        table: &AddedFile,
        is_wanted: impl FnOnce(u64, u64) -> bool,
    ) -> Result<()> {
        let (core, began) = (self.core, self.core.store.env.monotonic());
        let trimmed = trim.apply(&self.context, table)?;
        let left = trimmed.added.iter().map(|file| file.meta.size_with_values()).sum();
        if !is_wanted(trimmed.removed, left) {
            discard(core, trimmed.added.iter());
            return Ok(());
        }
        core.store.events.emit(&Event::CompactionBegin {
            keyspace: self.keyspace.name().to_owned(),
            output_level: table.level,
            tables: 1,
            bytes: table.meta.size,
            reason: Reason::Size.words(),
        });
        let tables = trimmed.added.len();
        let bytes_written = trimmed.added.iter().map(|file| file.meta.size).sum();
        let removed = vec![(table.level, table.meta.number)];
        let edit =
            KeyspaceEdit { id: self.keyspace.id, removed, added: trimmed.added, ..KeyspaceEdit::default() };
        replace_tables(core, self.keyspace, edit)?;
        self.size = self.size.saturating_sub(table.meta.size_with_values()) + left;
        self.has_changed = true;
        let report = Report { bytes_read: table.meta.size, bytes_written, ..Report::default() };
        tell_compacted(core, self.keyspace, table.level, tables, &report, began);
        Ok(())
    }
}
