//! Pickers: pure functions that choose the next compaction of a keyspace from its [`Version`]. A version lists the tables
//! by level. The tables of a level form *runs*: tables of the same run do not overlap.
//!
//! A picker keeps no state and changes nothing. The same version, options and [`PickContext`] give the same [`Pick`].
//! Only [`PickContext::tombstones`], which returns the range tombstones of a table, may have to read a file.
//!
//! Every choice keeps these invariants:
//! - The inputs of a merge are adjacent in age. If a table overlaps the inputs and its run lies between the newest and the oldest
//!   input run, the table is an input too. So the output can take the position of an input run.
//! - All tables of the output run that overlap the range of the inputs are inputs themselves. So the output run
//!   stays sorted.
//!
//! The caller runs one compaction of a keyspace at a time, while any number of flushes may run. A second
//! compaction would have to know the range that the first one's outputs will cover, including gaps between its
//! inputs.

mod delete_only;
mod drop_range;
mod entry_expiry;
pub(crate) mod fifo;
mod full_disk;
mod idle;
mod l0;
mod level_scores;
mod leveled;
mod manual;
mod seek_triggered;
#[cfg(test)]
pub(crate) mod sketch;
mod tiered;
mod ttl_drop;
mod value_gc;

pub(crate) use drop_range::tables_within;
pub(crate) use full_disk::last_resort;
pub(crate) use manual::ManualPlan;

use super::Expired;
use crate::manifest::{FileMeta, Level, SortedRun, Version};
use crate::options::{CompactionStrategy, KeyspaceOptions};
use crate::value_tables::Moves;
use esker_table::{Fragments, SeqNo};
use std::sync::Arc;
use value_gc::ValueGc;

/// The inputs of a picker, apart from the version.
pub(crate) struct PickContext<'a> {
    /// The keyspace's options: strategy, formats and compression by level, hooks.
    pub(crate) options: &'a KeyspaceOptions,
    /// Whether the keyspace is under heavy writes, so that its memtables fill up in quick succession.
    pub(crate) is_filling: bool,
    /// Whether nobody has written to the keyspace for a while. Freeing space is then worth more.
    pub(crate) is_idle: bool,
    /// Whether the last new table did not fit on the disk, or writes are about to fail.
    pub(crate) is_disk_full: bool,
    /// Returns how many bytes of the disk no other work needs.
    pub(crate) free_bytes: &'a dyn Fn() -> u64,
    pub(crate) expired: Expired,
    /// The sequence numbers of live snapshots, ascending.
    pub(crate) snapshots: &'a [SeqNo],
    /// Returns the range tombstones of a table. Called only for tables that have some. Returns `None` if the table cannot be
    /// read.
    pub(crate) tombstones: &'a dyn Fn(&Arc<FileMeta>) -> Option<Arc<Fragments>>,
    /// Returns how many entries of a table are known to be hidden by newer entries of the same table. They were kept because a
    /// snapshot needed them when the table was written.
    pub(crate) shadowed: &'a dyn Fn(&FileMeta) -> u64,
    /// Returns how many entries of a table the fold is known to drop at the bottom; see `Fold::drop_at_bottom`.
    pub(crate) ended: &'a dyn Fn(&FileMeta) -> u64,
    /// Returns how many seeks have read a table although a deeper one also covers their key.
    pub(crate) seeks: &'a dyn Fn(&Arc<FileMeta>) -> u64,
    /// Whether a table must not be merged, or a value table not be read, because of damage.
    pub(crate) is_unreadable: &'a dyn Fn(&FileMeta) -> bool,
}

impl PickContext<'_> {
    /// Returns `false` if `choice` would merge a damaged table. Moves and drops do not read tables.
    fn can_run(&self, choice: &Choice) -> bool {
        !matches!(choice, Choice::Merge(merge) if merge.tables().any(|table| (self.is_unreadable)(table)))
    }

    /// Whether every snapshot sees everything up to `seqno`.
    fn older_than_snapshots(&self, seqno: SeqNo) -> bool {
        self.snapshots.first().is_none_or(|&oldest| seqno <= oldest)
    }

    /// Whether all entries of the table have expired.
    fn is_expired(&self, table: &FileMeta) -> bool {
        self.expired.have_outlived(table.min_seqno, table.max_seqno)
    }

    /// Whether any entry of the table has expired.
    fn has_expired(&self, table: &FileMeta) -> bool {
        self.expired.has_outlived(table.min_seqno)
    }
}

/// Whether a table can change its level without being rewritten, because both levels use the same format and compression.
pub(super) fn same_layout(options: &KeyspaceOptions, from: usize, to: usize) -> bool {
    options.format.at(from) == options.format.at(to)
        && options.compression.at(from) == options.compression.at(to)
}

/// Why something was picked, for events and statistics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// Too many runs at L0, or too many of similar size.
    Runs,
    /// A level is larger than its target.
    Size,
    /// Too much space is used beyond the live data.
    SpaceAmplification,
    /// Tables have a high proportion of deletes, or range tombstones.
    Tombstones,
    /// A range tombstone deletes whole tables.
    Covered,
    /// All entries have expired.
    Expired,
    /// Much of a table consists of entries whose expiry has passed.
    ExpiredEntries,
    /// A level has several runs where the strategy wants one.
    Reshape,
    /// An idle keyspace holds deleted or obsolete entries.
    Idle,
    /// Many seeks meet several runs.
    Seeks,
    /// Value tables hold many dead values, or upper runs may hide many.
    ValueGc,
    /// The collector considers a table's collected data outdated.
    Outdated,
    /// A caller asked for the compaction.
    Manual,
}

impl Reason {
    /// Returns a human-readable description of the reason.
    pub(crate) fn words(self) -> &'static str {
        match self {
            Reason::Runs => "too many runs",
            Reason::Size => "a level above its size",
            Reason::SpaceAmplification => "too much space beyond the live data",
            Reason::Tombstones => "many deletes for few entries",
            Reason::Covered => "tables deleted as a whole",
            Reason::Expired => "older than the time to live",
            Reason::ExpiredEntries => "many expired entries",
            Reason::Reshape => "another strategy than before",
            Reason::Idle => "space to give back while nobody writes",
            Reason::Seeks => "many seeks that meet several runs",
            Reason::ValueGc => "long values that were overwritten or deleted",
            Reason::Outdated => "a table without current collected data",
            Reason::Manual => "asked for",
        }
    }
}

/// The tables of one sorted run that a choice uses.
#[derive(Clone, Debug)]
pub(crate) struct InputRun {
    pub(crate) level: usize,
    pub(crate) run: u64,
    /// Ascending, not overlapping, never empty.
    pub(crate) tables: Vec<Arc<FileMeta>>,
}

impl InputRun {
    fn whole(level: usize, run: &SortedRun) -> InputRun {
        InputRun { level, run: run.id, tables: run.tables.to_vec() }
    }

    /// Takes `tables` from `run`, unless there are none.
    fn part<'t>(
        level: usize,
        run: &SortedRun,
        tables: impl Iterator<Item = &'t Arc<FileMeta>>,
    ) -> Option<InputRun> {
        let tables: Vec<_> = tables.cloned().collect();
        (!tables.is_empty()).then_some(InputRun { level, run: run.id, tables })
    }

    fn bytes(&self) -> u64 {
        self.tables.iter().map(|t| t.size).sum()
    }
}

/// A merge of tables into new ones.
#[derive(Clone, Debug)]
pub(crate) struct Merge {
    /// Newest first.
    pub(crate) inputs: Vec<InputRun>,
    pub(crate) output_level: usize,
    /// The run that the output tables join or form.
    pub(crate) output_run: u64,
    /// The older tables that overlap the inputs but are not merged, grouped by run. The merge must keep a delete if one of these
    /// tables may hold its key.
    pub(crate) below: Vec<Vec<Arc<FileMeta>>>,
    /// The tables one level below the output level that overlap the inputs, ascending. The output is split so that no output
    /// table overlaps too many of them.
    pub(crate) grandparents: Vec<Arc<FileMeta>>,
    /// The target size of an output table.
    pub(crate) table_bytes: u64,
    /// The most bytes of grandparents that an output table may overlap.
    pub(crate) max_overlap_bytes: u64,
    pub(crate) moves: Moves,
    /// No output table has keys on both sides of this one.
    pub(crate) border: Option<Vec<u8>>,
}

impl Merge {
    /// A merge of `inputs` into a level and a run, without grandparents. `None` if there are no tables.
    fn new(version: &Version, inputs: Vec<InputRun>, to: (usize, u64), table_bytes: u64) -> Option<Merge> {
        let span = TableSpan::of(inputs.iter().flat_map(|input| &input.tables))?;
        Some(Merge {
            below: below(version, &inputs, &span),
            output_level: to.0,
            output_run: to.1,
            grandparents: Vec::new(),
            table_bytes,
            max_overlap_bytes: u64::MAX,
            moves: Moves::default(),
            border: None,
            inputs,
        })
    }

    /// All input tables.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.inputs.iter().flat_map(|r| &r.tables)
    }

    /// The number of bytes to read.
    pub(crate) fn bytes(&self) -> u64 {
        self.inputs.iter().map(InputRun::bytes).sum()
    }

    /// The most bytes that it moves out of value tables.
    pub(crate) fn moved_bytes(&self) -> u64 {
        let shares = self.tables().flat_map(|table| table.pointers.shares());
        shares.filter(|(number, _)| self.moves.out_of.contains(number)).map(|(_, bytes)| bytes).sum()
    }
}

/// A compaction that a picker chose.
#[derive(Clone, Debug)]
pub(crate) enum Choice {
    /// The tables move to another level. Nothing is read or written.
    Move { inputs: Vec<InputRun>, to_level: usize, to_run: u64 },
    /// The tables are merged.
    Merge(Merge),
    /// The tables are dropped. Nothing is read or written.
    Drop { inputs: Vec<InputRun> },
}

impl Choice {
    /// Returns a merge that rewrites table `number` within its level and run. Returns `None` if there is no such table.
    pub(crate) fn rewrite(version: &Version, number: u64) -> Option<Choice> {
        let (level, run, table) = version.find(number)?;
        let inputs = vec![InputRun { level, run, tables: vec![table.clone()] }];
        Merge::new(version, inputs, (level, run), u64::MAX).map(Choice::Merge)
    }

    /// Returns a merge that rewrites a table which points into the value table `number`, with these `moves`. Values may come back into
    /// the table, so it is split at the size that `strategy` wants.
    pub(crate) fn moving_out_of(
        version: &Version,
        number: u64,
        moves: Moves,
        strategy: &CompactionStrategy,
    ) -> Option<Choice> {
        let table = version.tables().find(|table| table.pointers.has(number))?;
        let Choice::Merge(merge) = Choice::rewrite(version, table.number)? else { return None };
        Some(Choice::Merge(Merge { moves, table_bytes: strategy.table_bytes(), ..merge }))
    }

    fn with_moves(self, moves: Moves) -> Choice {
        if let Choice::Merge(merge) = self { Choice::Merge(Merge { moves, ..merge }) } else { self }
    }

    /// The level that tables go to. For a drop, the uppermost level that loses tables.
    pub(crate) fn output_level(&self) -> usize {
        match self {
            Choice::Move { to_level, .. } => *to_level,
            Choice::Merge(merge) => merge.output_level,
            Choice::Drop { inputs } => inputs.iter().map(|i| i.level).min().unwrap_or(0),
        }
    }

    /// Returns how many bytes of L0 this choice merges into a deeper level, with the values that they point to.
    pub(crate) fn bytes_out_of_l0(&self) -> u64 {
        match self {
            Choice::Merge(merge) if merge.output_level > 0 => {
                let tables =
                    merge.inputs.iter().filter(|input| input.level == 0).flat_map(|input| &input.tables);
                tables.map(|table| table.size_with_values()).sum()
            }
            _ => 0,
        }
    }

    /// All tables that the choice uses.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        let inputs = match self {
            Choice::Move { inputs, .. } | Choice::Drop { inputs } => inputs,
            Choice::Merge(merge) => &merge.inputs,
        };
        inputs.iter().flat_map(|r| &r.tables)
    }
}

/// A choice and its urgency.
#[derive(Clone, Debug)]
pub(crate) struct Pick {
    pub(crate) choice: Choice,
    pub(crate) reason: Reason,
    /// A score of 1 or more means that the compaction is due, and a higher score is more urgent. A score below 1 means that it is
    /// worth running only when nothing else is due. Scores of different keyspaces can be compared.
    pub(crate) score: f64,
}

impl Pick {
    /// Drops `inputs`, unless there are none.
    fn dropping(inputs: Vec<InputRun>, reason: Reason, score: f64) -> Option<Pick> {
        (!inputs.is_empty()).then_some(Pick { choice: Choice::Drop { inputs }, reason, score })
    }
}

/// The next compaction of a keyspace, if it needs one.
pub(crate) fn pick(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    let pick = pick_for_levels(version, context);
    if version.values.is_empty() { pick } else { ValueGc::of(version, context).pick(pick) }
}

/// Like [`pick`], but leaves the values in value tables where they are.
fn pick_for_levels(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    if let Some(drop) = delete_only::pick(version, context).or_else(|| ttl_drop::pick(version, context)) {
        return Some(drop);
    }
    let pick = match context.options.compaction {
        CompactionStrategy::Leveled { .. } => leveled::Leveled::new(version, context).pick(),
        CompactionStrategy::Tiered { .. } => tiered::pick(version, context),
        CompactionStrategy::Fifo { .. } => return fifo::pick(version, context),
    };
    let can_run = |pick: &Pick| context.can_run(&pick.choice);
    (pick.filter(can_run).or_else(|| entry_expiry::pick(version, context)))
        .or_else(|| seek_triggered::pick(version, context))
        .or_else(|| idle::pick(version, context).filter(can_run))
}

/// Returns the compaction debt: how many bytes must be rewritten before the levels meet the strategy's targets. A large debt
/// slows down writers.
pub(crate) fn debt(version: &Version, strategy: &CompactionStrategy) -> u64 {
    match strategy {
        CompactionStrategy::Leveled { .. } => leveled::debt(version, strategy),
        CompactionStrategy::Tiered { .. } => tiered::debt(version, strategy),
        CompactionStrategy::Fifo { .. } => 0,
    }
}

/// The key range that some tables cover. `end` is exclusive.
#[derive(Clone, Debug, PartialEq, Eq)]
struct TableSpan {
    start: Vec<u8>,
    end: Vec<u8>,
}

impl TableSpan {
    /// `None` if there are no tables.
    fn of<'t>(tables: impl IntoIterator<Item = &'t Arc<FileMeta>>) -> Option<TableSpan> {
        let spans = tables.into_iter().map(|table| TableSpan::of_table(table));
        spans.reduce(|a, b| TableSpan { start: a.start.min(b.start), end: a.end.max(b.end) })
    }

    fn of_table(table: &FileMeta) -> TableSpan {
        TableSpan { start: table.smallest.clone(), end: table.end() }
    }

    fn overlapping<'a>(&'a self, run: &'a SortedRun) -> impl Iterator<Item = &'a Arc<FileMeta>> {
        run.overlapping(Some(&self.start), Some(&self.end))
    }

    /// The tables of a level that overlap the span.
    fn within<'a>(&'a self, level: &'a Level) -> impl Iterator<Item = &'a Arc<FileMeta>> {
        level.runs.iter().flat_map(|run| self.overlapping(run))
    }

    /// The tables below `level` that overlap the span.
    fn below<'a>(&'a self, version: &'a Version, level: usize) -> impl Iterator<Item = &'a Arc<FileMeta>> {
        version.levels[level + 1..].iter().flat_map(|deeper| self.within(deeper))
    }
}

/// All runs with their levels, newest first.
pub(super) fn by_age(version: &Version) -> impl DoubleEndedIterator<Item = (usize, &SortedRun)> {
    version.levels.iter().enumerate().flat_map(|(level, l)| l.runs.iter().map(move |run| (level, run)))
}

/// Whether run `a` is older than run `b`. Each is given as (level, id).
fn is_older(a: (usize, u64), b: (usize, u64)) -> bool {
    a.0 > b.0 || (a.0 == b.0 && a.1 < b.1)
}

/// Returns the tables that overlap `span` and are older than the newest of `inputs`, grouped by run. Skips the input runs
/// themselves.
fn below(version: &Version, inputs: &[InputRun], span: &TableSpan) -> Vec<Vec<Arc<FileMeta>>> {
    let Some(newest) = inputs.first().map(|r| (r.level, r.run)) else { return Vec::new() };
    by_age(version)
        .filter(|(level, run)| is_older((*level, run.id), newest))
        .filter(|(level, run)| !inputs.iter().any(|i| (i.level, i.run) == (*level, run.id)))
        .filter_map(|(level, run)| Some(InputRun::part(level, run, span.overlapping(run))?.tables))
        .collect()
}

/// A run is *similar* in size to a group of newer runs if it is at most this many times their average size.
const SIMILAR: u64 = 2;

/// Returns how many consecutive runs are similar in size, counting from the newest. `sizes` goes from the newest run to the
/// oldest.
fn similar(sizes: &[u64]) -> usize {
    let (mut count, mut bytes) = (0, 0);
    while let Some(&size) = sizes.get(count)
        && (count == 0 || size <= (bytes / count as u64).saturating_mul(SIMILAR))
    {
        (count, bytes) = (count + 1, bytes + size);
    }
    count
}

/// Whether a merge at the bottom would do something that a move does not: drop deletes and expired entries, or
/// apply a hook.
fn must_rewrite_at_bottom(context: &PickContext<'_>, tables: &[Arc<FileMeta>]) -> bool {
    context.options.filter.is_some()
        || context.options.fold.is_some()
        || tables.iter().any(|t| t.deletes > 0 || t.range_tombstones > 0 || context.has_expired(t))
}
