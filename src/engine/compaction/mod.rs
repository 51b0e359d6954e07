//! Flush and compaction: memtables become tables, and many tables become fewer.
//!
//! ```text
//!   pick ──► Choice ──► run ─┬─ Move, Drop: only an edit
//!                            └─ Compact:
//!        RunReader ┐
//!        RunReader ┼─ InputMerger ──► Collapse ──► Outputs (Splitter) ──► tables, under temporary names
//!        RunReader ┘     └──── blocks copied as they are ────┘
//!   flush ── memtable cursors ─┘
//! ```
//!
//! Nothing here changes the store. [`run`] writes synced tables under temporary names and returns the edit
//! for the MANIFEST. [`flush`] returns the tables, and leaves the sync of one table and of the directory to
//! the caller. A job that fails or is stopped removes what it wrote.
//!
//! | module | what it is |
//! |---|---|
//! | [`picker`] | pure functions that choose what to compact, move or drop next |
//! | [`collapse`] | decides which versions survive, and calls the hooks |
//! | [`dead_space`] | estimates what a compaction would free |
//! | [`trim`] | removes the oldest entries from tables, for a FIFO limit |
//! | [`steps`] | divides a compaction into short steps |
//! | [`split`] | decides where one output table ends and the next begins |
//!
//! The caller must ensure:
//! - The [regions](picker::Region) of the running compactions do not meet. Flushes may run at the same time.
//! - All writers of a memtable have finished before its flush.
//! - [`JobContext::visible`] and then [`JobContext::snapshots`] are read after the inputs were chosen. A
//!   snapshot taken later sees everything up to `visible`.

mod borders;
pub(crate) mod collapse;
mod cutoff;
pub(crate) mod dead_space;
mod flush_job;
mod input;
mod job;
mod layout;
mod older;
mod output;
mod panics;
pub(crate) mod picker;
mod rate;
mod spill;
pub(crate) mod split;
mod steps;
mod subcompaction;
mod trim;

#[cfg(not(loom))]
#[cfg(test)]
#[cfg(not(loom))]
mod tests;

pub(crate) use borders::slice_borders;
pub(crate) use collapse::{Fate, InTables, Lookup, Sink};
pub(crate) use cutoff::Expired;
pub(crate) use dead_space::Dead;
pub(crate) use flush_job::{Flushed, flush};
pub(crate) use job::run;
pub(crate) use layout::has_last_layout;
pub(crate) use output::Outputs;
pub(crate) use panics::Panics;
pub(crate) use picker::{Choice, ManualPlan, Pick, PickContext, Reason, Region, pick};
pub use rate::RateLimit;
pub(crate) use spill::{Spill, merge_spills};
pub(crate) use split::{Cuts, Splitter};
pub(crate) use steps::Steps;
pub(crate) use trim::Trim;

use crate::Result;
use crate::fs::Env;
use crate::manifest::{AddedFile, Ages, KeyspaceEdit, KeyspaceId, KeyspaceRecord, Stamp, VersionSet};
use crate::options::{CompactionStrategy, KeyspaceOptions};
use crate::tables::{Bundler, FormatRegistry, NewFiles, TableCache};
use crate::value_tables::{NewValues, OldValues, ValueTables, value_compression};
use esker_table::{SeqNo, TableFormat};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Everything that a flush or compaction job needs from the store.
pub(crate) struct JobContext<'a> {
    pub(crate) env: &'a Arc<dyn Env>,
    /// The store's directory.
    pub(crate) dir: &'a Path,
    pub(crate) registry: &'a FormatRegistry,
    pub(crate) tables: &'a TableCache,
    /// Allocates file numbers and file guards.
    pub(crate) set: &'a VersionSet,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) record: Arc<KeyspaceRecord>,
    pub(crate) options: Arc<KeyspaceOptions>,
    /// The sequence numbers of live snapshots, ascending.
    pub(crate) snapshots: Vec<SeqNo>,
    /// The newest published sequence number.
    pub(crate) visible: SeqNo,
    /// The wall clock, in milliseconds since 1970.
    pub(crate) now_millis: u64,
    pub(crate) expired: Expired,
    /// The ages of the entries, which new tables repeat.
    pub(crate) ages: Ages,
    /// No new table grows beyond this size, because the disk is small.
    pub(crate) max_table_bytes: u64,
    /// Whether the budget allows a few MiB of buffers for each thread.
    pub(crate) has_large_buffers: bool,
    /// Lets the job replace a long chain of operands by its result. It finds nothing if a part of the chain
    /// could expire.
    pub(crate) lookup: Box<Lookup<'a>>,
    pub(crate) in_tables: Box<InTables<'a>>,
    pub(crate) panics: Arc<Panics>,
    /// Set to stop a compaction soon, which then fails with `Closed`. Flushes ignore the flag.
    pub(crate) stop: &'a AtomicBool,
    /// A compaction calls this function periodically between entries, so that waiting flushes can run. An
    /// error ends the compaction.
    pub(crate) between: Option<&'a Between<'a>>,
    /// How many threads the job may use.
    pub(crate) threads: usize,
    /// The limit of its rate, and a function that says whether it must ignore that for now.
    pub(crate) rate: Option<(&'a RateLimit, Box<IsUrgent<'a>>)>,
    /// Whether to apply all operands that can be applied, whatever that costs.
    pub(crate) is_thorough: bool,
    /// If set, it gets the new tables of the levels. They have no file until the caller lets it write them.
    pub(crate) bundler: Option<&'a Bundler>,
}

/// See [`JobContext::rate`].
type IsUrgent<'a> = dyn Fn() -> bool + Send + Sync + 'a;

/// See [`JobContext::between`].
pub(crate) type Between<'a> = dyn Fn() -> Result<()> + Sync + 'a;

impl JobContext<'_> {
    /// The files of a new job.
    fn new_files(&self) -> NewFiles<'_> {
        let mut files = NewFiles::new(self.env, self.dir, self.set, self.now_millis, self.tables.origin());
        files.wants_huge_pages =
            self.has_large_buffers && !self.set.keys.is_encrypted() && !self.tables.read_mode().is_pread();
        files.bundler = self.bundler;
        files
    }

    /// The format of new tables. Falls back to `block` if the configured one cannot store merge operands or
    /// expiries and the job may write some. `expire` returns whether any entry has an expiry.
    fn format_for(&self, level: usize, expire: impl FnOnce() -> bool) -> Result<&Arc<dyn TableFormat>> {
        let format = self.registry.by_name(self.options.format.at(level))?;
        if !format.capabilities().all_kinds && (self.record.merge_operator.is_some() || expire()) {
            return self.registry.by_name("block");
        }
        Ok(format)
    }

    fn write_options(&self, level: usize) -> esker_table::WriteOptions {
        let mut options = esker_table::WriteOptions::default();
        if self.tables.read_mode().is_pread() {
            // Most blocks should lie within one page of the page cache. Long partitions keep the roots of
            // the indexes small, which are all in memory.
            options = options.with_fit_pages(true).with_index_block_size(esker_table::layout::lines::PAGE);
        }
        options
            .with_compression(*self.options.compression.at(level))
            .with_filter_bits(*self.options.filter_bits.at(level))
            .with_block_size(self.options.block_bytes)
    }

    /// The writer of the job's value tables, if the keyspace keeps values apart.
    fn new_values<'t>(&self) -> Option<NewValues<'t>> {
        let compression = value_compression(&self.options);
        let collected = || vec![Stamp::encode(self.keyspace, &self.record), layout::of_values(&self.options)];
        let new = || NewValues::new(collected(), compression, self.max_table_bytes);
        self.options.keeps_values_apart().then(new)
    }

    fn old_values(&self, compaction: &picker::Compaction) -> Result<OldValues> {
        let numbers = compaction.tables().flat_map(|table| table.pointers.tables()).collect();
        let tables = ValueTables::only(&numbers, &*self.set.version(self.keyspace)?, self.tables);
        Ok(OldValues::new(tables, compaction.moves.clone(), self.options.compaction.table_bytes()))
    }

    /// Whether a copy of a table is known to get the format and the [`layout`] that the table has.
    pub(crate) fn would_write_alike(&self, AddedFile { level, meta, .. }: &AddedFile) -> bool {
        let (format, slot) = (self.registry.by_name(self.options.format.at(*level)), self.tables.slot(meta));
        format.is_ok_and(|format| format.id() == meta.format)
            && slot.table().is_ok_and(|table| layout::has_blocks_of(&table, &self.options, *level))
    }

    fn is_fifo(&self) -> bool {
        matches!(self.options.compaction, CompactionStrategy::Fifo { .. })
    }
}

/// The result of a job.
#[derive(Debug)]
pub(crate) struct Done {
    /// The edit for the MANIFEST.
    pub(crate) edit: KeyspaceEdit,
    /// The tables that it has written or moved.
    pub(crate) outputs: Vec<AddedFile>,
    pub(crate) report: Report,
    /// What was wrong with the first attempt, if the job was repeated.
    pub(crate) warning: Option<String>,
}

/// Counters of a job. All are zero for moves and drops.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Report {
    /// The size of the inputs that it has passed.
    pub(crate) bytes_read: u64,
    /// See [`Choice::bytes_out_of_l0`].
    pub(crate) bytes_out_of_l0: u64,
    /// The size of the outputs.
    pub(crate) bytes_written: u64,
    /// Blocks that were copied without decoding.
    pub(crate) blocks_copied: u64,
    /// What happened to the entries.
    pub(crate) fate: Fate,
    /// The share of the entries that hide one in an older run, if the compaction has measured it.
    pub(crate) overwrites: Option<f64>,
}

impl Report {
    /// Adds the counters of another part of the job.
    pub(crate) fn add(&mut self, part: &Report) {
        let weight = part.fate.read as f64 / (self.fate.read + part.fate.read).max(1) as f64;
        let both = self.overwrites.zip(part.overwrites).map(|(before, new)| before + (new - before) * weight);
        self.overwrites = both.or(self.overwrites).or(part.overwrites);
        self.bytes_read += part.bytes_read;
        self.bytes_out_of_l0 += part.bytes_out_of_l0;
        self.bytes_written += part.bytes_written;
        self.blocks_copied += part.blocks_copied;
        self.fate.read += part.fate.read;
        self.fate.expired += part.fate.expired;
    }
}

/// Whether the [steps](Steps) of a compaction may clip the tables of a keyspace. What a collector has stored
/// is true only of a whole table, and FIFO weighs and drops whole files.
pub(crate) fn may_clip(record: &KeyspaceRecord, options: &KeyspaceOptions) -> bool {
    let is_fifo = matches!(options.compaction, CompactionStrategy::Fifo { .. });
    record.collector.is_none() && options.collector.is_none() && !is_fifo
}
