//! Keeps a FIFO limit that dropping whole tables cannot keep, by [trims](Trim).
//!
//! A trim only estimates the sizes of entries, because they are compressed together. So if it could leave too
//! little, it is [measured](Trim::measure) first, and halved until enough would stay.
//!
//! A copy may be much smaller than its table, because of a new format or compression. So a table that is
//! going to be trimmed is copied before older ones are dropped for it. The values in the value tables of an
//! earlier strategy may shrink too. If the disk has no room to copy them, they count as they are measured.

use super::new_tables::{discard, job_context, replace_tables};
use super::run::{note_installed, serve_others, tell_ended};
use super::told_job::ToldJob;
use crate::compaction::picker::by_age;
use crate::compaction::picker::fifo::{counted_bytes, min_bytes};
use crate::compaction::{JobContext, Pick, Reason, Report, Trim};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::job::JobKind;
use crate::keyspaces::KeyspaceState;
use crate::manifest::{AddedFile, KeyspaceEdit, Version};
use crate::options::CompactionStrategy;
use crate::store::Core;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

/// A trim leaves 1/`HEADROOM` of the limit unused, so that not every flush leads to one.
const HEADROOM: u64 = 16;

/// The bytes by which a keyspace exceeds its FIFO limit, unless a trim has found that they must stay.
pub(super) fn excess(keyspace: &KeyspaceState) -> Option<u64> {
    let CompactionStrategy::Fifo { max_bytes } = keyspace.options().compaction else { return None };
    let excess = counted_bytes(&keyspace.version()).saturating_sub(max_bytes);
    (excess > 0 && excess != keyspace.kept_excess.load(Ordering::Relaxed)).then_some(excess)
}

/// Finds the final size of each table with pointers, if the keyspace has an [`excess`]. The caller must have
/// claimed all of it.
pub(super) fn measure(core: &Core, keyspace: &KeyspaceState) -> Result<()> {
    let version = keyspace.version();
    if version.values.is_empty() || excess(keyspace).is_none() {
        return Ok(());
    }
    // No flush runs in between, because it would fail on a full disk.
    let context = job_context(core, keyspace, None);
    let sizes = &keyspace.final_sizes;
    for table in all_tables(&version).filter(|table| sizes.get(&table.meta, &context.options).is_none()) {
        let present = table.meta.size_with_values();
        let bytes = match Trim::default().measure(&context, &table) {
            // What cannot be read keeps its size.
            Err(Error::Corruption { .. } | Error::Unsupported { .. }) => present,
            measured => measured?.bytes.min(present),
        };
        sizes.note(&table.meta, &context.options, bytes);
    }
    Ok(())
}

/// Removes the oldest entries of a keyspace that has an [`excess`]. The caller must have claimed all of it.
pub(super) fn trim(core: &Core, keyspace: &KeyspaceState) -> Result<()> {
    let Some(before) = excess(keyspace) else { return Ok(()) };
    measure(core, keyspace)?;
    let has_changed = with_trimmer(core, keyspace, |trimmer| trimmer.run())?;
    keyspace.kept_excess.store(if has_changed { 0 } else { before }, Ordering::Relaxed);
    Ok(())
}

/// If a trim would have to follow the drop of `pick`, lets the oldest table that would stay shrink.
pub(super) fn shrink_before(core: &Core, keyspace: &KeyspaceState, pick: &Pick) -> Result<()> {
    let freed = pick.choice.tables().map(|table| table.size_with_values()).sum();
    if pick.reason != Reason::Size || excess(keyspace) <= Some(freed) {
        return Ok(());
    }
    let Some(table) = oldest_beside(&keyspace.version(), pick) else { return Ok(()) };
    // A full disk cannot wait for a copy.
    let spare = core.space().map_or(u64::MAX, |space| space.spare);
    if core.store.disk.is_full() || table.meta.size > spare {
        return Ok(());
    }
    let copy = |trimmer: &mut Trimmer<'_>| {
        if trimmer.context.would_write_alike(&table) {
            return Ok(());
        }
        trimmer.apply(Trim::default(), vec![table])
    };
    with_trimmer(core, keyspace, copy).map(drop)
}

fn oldest_beside(version: &Version, pick: &Pick) -> Option<AddedFile> {
    let going: BTreeSet<u64> = pick.choice.tables().map(|table| table.number).collect();
    let staying = all_tables(version).filter(|table| !going.contains(&table.meta.number));
    staying.min_by_key(|table| table.meta.min_seqno)
}

fn all_tables(version: &Version) -> impl Iterator<Item = AddedFile> {
    by_age(version).flat_map(|(level, run)| {
        run.tables.iter().map(move |meta| AddedFile { level, run: run.id, meta: meta.clone() })
    })
}

/// Runs `work` if the keyspace is above its limit. Returns whether that has changed a table.
fn with_trimmer(
    core: &Core,
    keyspace: &KeyspaceState,
    work: impl FnOnce(&mut Trimmer<'_>) -> Result<()>,
) -> Result<bool> {
    let between = || serve_others(core, keyspace);
    let context = job_context(core, keyspace, Some(&between));
    let CompactionStrategy::Fifo { max_bytes } = context.options.compaction else { return Ok(false) };
    // Tables that are flushed meanwhile do not count: they only add to what stays.
    let version = keyspace.version();
    let size = counted_bytes(&version);
    let final_size =
        version.tables().filter_map(|table| keyspace.final_sizes.get(table, &context.options)).sum();
    drop(version);
    if size <= max_bytes {
        return Ok(false);
    }
    let mut trimmer = Trimmer { core, keyspace, context, max_bytes, size, final_size, has_changed: false };
    match work(&mut trimmer) {
        // The table goes whole once enough newer data has come.
        Err(error @ (Error::Corruption { .. } | Error::Unsupported { .. })) => {
            core.store.events.report(&error)
        }
        done => core.note_failure(done)?,
    }
    Ok(trimmer.has_changed)
}

fn size_of_all(tables: &[AddedFile]) -> u64 {
    tables.iter().map(|table| table.meta.size_with_values()).sum()
}

struct Trimmer<'a> {
    core: &'a Core,
    keyspace: &'a KeyspaceState,
    context: JobContext<'a>,
    max_bytes: u64,
    /// The bytes that count against the limit.
    size: u64,
    /// The least that they will be once no value is left in a value table.
    final_size: u64,
    has_changed: bool,
}

impl Trimmer<'_> {
    fn final_size_of(&self, table: &AddedFile) -> u64 {
        self.keyspace.final_sizes.get(&table.meta, &self.context.options).unwrap_or(0)
    }

    /// Tries ever smaller trims until one leaves enough, or until the oldest entry alone is too much. Then a
    /// whole copy may still be smaller.
    fn run(&mut self) -> Result<()> {
        let final_size = self.final_size;
        if final_size <= self.max_bytes {
            return Ok(());
        }
        let too_much = final_size - (self.max_bytes - self.max_bytes / HEADROOM);
        // A trim counts the bytes that entries have now.
        let mut bytes = (u128::from(too_much) * u128::from(self.size) / u128::from(final_size)) as u64;
        let mut is_first = true;
        loop {
            let trim = Trim::find(&self.context, &self.keyspace.version(), bytes)?;
            let tables = trim.tables(&self.keyspace.version());
            let Some(entries) = self.too_many(trim.clone(), &tables)? else {
                return self.apply(trim, tables);
            };
            let shrinks_enough = is_first && self.too_many(Trim::default(), &tables)?.is_some();
            if shrinks_enough || entries <= 1 || bytes <= 1 {
                return self.apply(Trim::default(), tables);
            }
            is_first = false;
            bytes /= 2;
        }
    }

    /// If a trim would leave too little, returns how many entries it would remove.
    fn too_many(&self, mut trim: Trim, tables: &[AddedFile]) -> Result<Option<u64>> {
        let least = min_bytes(self.max_bytes);
        let affected = tables.iter().map(|table| self.final_size_of(table)).sum();
        let mut left = self.final_size.saturating_sub(affected);
        let mut removed = 0;
        let is_copy = trim.is_empty();
        for table in tables {
            if left >= least {
                break;
            }
            if !is_copy && !trim.reaches(&table.meta) {
                left += self.final_size_of(table);
                continue;
            }
            let measured = trim.measure(&self.context, table)?;
            left += measured.bytes;
            removed += measured.removed;
        }
        Ok((left < least).then_some(removed))
    }

    fn apply(&mut self, mut trim: Trim, tables: Vec<AddedFile>) -> Result<()> {
        let is_copy = trim.is_empty();
        for table in tables {
            if is_copy || trim.reaches(&table.meta) {
                self.replace(&mut trim, &table)?;
            }
            drop(table);
            self.core.remove_obsolete();
        }
        Ok(())
    }

    /// Applies a trim to a table, unless that would neither remove an entry nor save space.
    fn replace(&mut self, trim: &mut Trim, table: &AddedFile) -> Result<()> {
        let (core, began) = (self.core, self.core.store.env.monotonic());
        let trimmed = trim.apply(&self.context, table)?;
        if trimmed.removed == 0 && size_of_all(&trimmed.added) >= table.meta.size_with_values() {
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
        let job = ToldJob::begin(
            core,
            self.keyspace,
            JobKind::Compaction,
            [(table.level, &*table.meta)],
            table.level,
        );
        let tables = trimmed.added.len();
        let bytes_written = trimmed.added.iter().map(|file| file.meta.size).sum();
        let removed = vec![(table.level, table.meta.number)];
        let edit = KeyspaceEdit {
            id: self.keyspace.id,
            removed,
            added: trimmed.added.clone(),
            ..KeyspaceEdit::default()
        };
        replace_tables(core, self.keyspace, edit)?;
        self.has_changed = true;
        job.end(&trimmed.added);
        let report = Report { bytes_read: table.meta.size, bytes_written, ..Report::default() };
        note_installed(core, &report, tables);
        tell_ended(core, self.keyspace, table.level, tables, &report, began);
        Ok(())
    }
}
