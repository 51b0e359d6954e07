//! Pickers: pure functions that choose the next compaction of a keyspace from its [`Version`]. A version
//! lists the tables by level. The tables of a level form *runs*: tables of the same run do not overlap.
//!
//! A picker keeps no state and changes nothing. The same version, options and [`PickContext`] give the same
//! [`Pick`]. Only [`PickContext::tombstones`], which returns the range tombstones of a table, may have to
//! read a file.
//!
//! Every choice keeps these invariants, which debug builds [`check`]:
//! - If a table overlaps a newer input, and lies above the output, it is an input too. So no entry passes an
//!   older one of its key.
//! - All tables of the output run that overlap the range of the inputs are inputs themselves. So the output
//!   run stays sorted.
//! - It stays out of the [regions](Region) of the compactions that are running.

pub(crate) mod clipped;
mod compaction;
mod cost_model;
mod cuts;
mod delete_only;
mod drop_range;
mod entry_expiry;
pub(crate) mod fifo;
mod full_disk;
mod idle;
mod invariants;
mod l0;
mod level_scores;
mod leveled;
mod manual;
mod pack;
mod region;
mod sizes;
#[cfg(test)]
pub(crate) mod sketch;
mod small_tables;
mod stack;
mod tiered;
mod ttl_drop;
mod value_gc;

pub(crate) use compaction::Compaction;
pub(crate) use drop_range::tables_within;
pub(crate) use full_disk::ForSpace;
pub(crate) use invariants::check;
pub(crate) use leveled::full_depth;
pub(crate) use manual::ManualPlan;
pub(crate) use pack::SPARE_RUNS;
pub(crate) use region::Region;
pub(crate) use sizes::{largest_compaction, within_share};

use super::layout::same_layout;
use super::{Dead, Expired};
use crate::manifest::{AddedFile, FileMeta, KeyspaceEdit, KeyspaceId, Level, SortedRun, Totals, Version};
use crate::options::{CompactionStrategy, KeyspaceOptions};
use crate::value_tables::Moves;
use crate::workers::Lane;
use esker_table::{Fragments, SeqNo};
use leveled::Leveled;
use region::Age;
use std::cmp::{Reverse, max_by_key, min_by_key};
use std::sync::Arc;
use value_gc::ValueGc;

/// From this score on, a compaction may take a thread that is kept for L0.
const OVERDUE: f64 = 3.0;

/// New range deletes that cover fewer bytes are not worth the syncs of a compaction until the keyspace is
/// idle.
const MIN_COVERED: u64 = 64 << 10;

/// The inputs of a picker, apart from the version.
#[derive(Clone)]
pub(crate) struct PickContext<'a> {
    /// The keyspace's options: strategy, formats and compression by level, hooks.
    pub(crate) options: &'a KeyspaceOptions,
    /// The size at which a memtable is sealed.
    pub(crate) memtable_bytes: u64,
    /// How many threads of the store may compact at once. At least 1.
    pub(crate) compaction_threads: u64,
    /// The regions of the compactions that are running.
    pub(crate) running: &'a [Region],
    /// Whether a thread is free for a compaction below L0.
    pub(crate) has_spare_thread: bool,
    /// The share of the entries above the oldest run that hide an older one, from 0 to 1. `None` until it is
    /// measured.
    pub(crate) overwrites: Option<f64>,
    /// Whether the keyspace will probably get more runs. A compaction that waits for them rewrites the lower
    /// levels once for all.
    pub(crate) expects_runs: bool,
    /// Whether nobody has written to the keyspace for a while. Freeing space is then worth more.
    pub(crate) is_idle: bool,
    /// Whether the last new table did not fit on the disk, or writes are about to fail.
    pub(crate) is_disk_full: bool,
    /// Returns how many bytes of the disk no other work needs.
    pub(crate) free_bytes: &'a dyn Fn() -> u64,
    pub(crate) expired: Expired,
    /// The sequence numbers of live snapshots, ascending.
    pub(crate) snapshots: &'a [SeqNo],
    /// Returns the range tombstones of a table. Called only for tables that have some. Returns `None` if the
    /// table cannot be read.
    pub(crate) tombstones: &'a dyn Fn(&Arc<FileMeta>) -> Option<Arc<Fragments>>,
    /// Returns what is known to be dead in and below a table.
    pub(crate) dead: &'a dyn Fn(&FileMeta) -> Dead,
    /// Whether the disk has room for a compaction, given those who keep its inputs.
    pub(crate) has_room_for: &'a dyn Fn(&Compaction) -> bool,
    /// Returns how many bytes a table is known to take at least, before and after its values leave their
    /// value tables.
    pub(crate) final_size: &'a dyn Fn(&FileMeta) -> u64,
    /// Returns the [credit](crate::tables::TableSlot::credit) of a table.
    pub(crate) credit: &'a dyn Fn(&Arc<FileMeta>) -> u64,
    /// Whether a table must not be compacted, or a value table not be read, because of damage.
    pub(crate) is_unreadable: &'a dyn Fn(&FileMeta) -> bool,
}

impl PickContext<'_> {
    /// Whether a pick can run, and has a thread.
    fn can_start(&self, pick: &Pick) -> bool {
        (pick.choice.lane() == Lane::L0 || self.has_thread_for(pick.score)) && self.can_run(&pick.choice)
    }

    /// Whether a compaction below L0 with this score gets a thread.
    fn has_thread_for(&self, score: f64) -> bool {
        self.has_spare_thread || score >= OVERDUE
    }

    /// Whether neither damage, the disk nor another compaction is in the way of `choice`.
    fn can_run(&self, choice: &Choice) -> bool {
        self.is_clear(choice) && self.is_possible(choice)
    }

    /// Whether no other compaction is in the way.
    fn is_clear(&self, choice: &Choice) -> bool {
        match choice {
            Choice::Compact(_) => self.is_unclaimed(&Region::of(choice)),
            Choice::Move { inputs, to_level, to_runs } => {
                inputs.iter().zip(to_runs).all(|(input, &run)| self.can_move(input, *to_level, run))
            }
            Choice::Drop { inputs } => inputs.iter().all(|input| {
                input.tables.iter().all(|table| self.is_table_free(input.level, input.run, table))
            }),
        }
    }

    fn can_move(&self, input: &InputRun, level: usize, run: u64) -> bool {
        self.running.is_empty()
            || input
                .span()
                .is_none_or(|span| self.is_unclaimed(&Region::new(span, input.age(), (level, Reverse(run)))))
    }

    /// Whether a compaction could take these tables now.
    fn can_read(&self, input: &InputRun) -> bool {
        self.is_free(input) && !input.tables.iter().any(|table| (self.is_unreadable)(table))
    }

    /// Whether no running compaction has these tables in its region.
    fn is_free(&self, input: &InputRun) -> bool {
        self.can_move(input, input.level, input.run)
    }

    fn is_table_free(&self, level: usize, run: u64, table: &Arc<FileMeta>) -> bool {
        self.is_free(&InputRun { level, run, tables: vec![table.clone()] })
    }

    fn is_unclaimed(&self, region: &Region) -> bool {
        !self.running.iter().any(|running| running.meets(region))
    }

    /// Returns `false` if `choice` would compact a damaged table, or lacks room. Moves and drops neither read
    /// nor write.
    fn is_possible(&self, choice: &Choice) -> bool {
        let Choice::Compact(compaction) = choice else { return true };
        !compaction.tables().any(|table| (self.is_unreadable)(table)) && (self.has_room_for)(compaction)
    }

    /// The bytes that the range deletes of these tables cover in older ones, for every reader.
    fn covered<'t>(&self, tables: impl Iterator<Item = &'t Arc<FileMeta>>) -> u64 {
        let deleting =
            tables.filter(|table| table.range_tombstones > 0 && self.older_than_snapshots(table.max_seqno));
        deleting.map(|table| (self.dead)(table).covered).sum()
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
    /// Many seeks or gets meet several runs.
    Seeks,
    /// Value tables hold many dead values, or upper runs may hide many.
    ValueGc,
    /// The collector considers a table's collected data outdated.
    Outdated,
    /// A table is not encrypted with the current key.
    OldKey,
    /// The file of a table is damaged or gone, but the store can still read all of it.
    Rescue,
    /// Many small tables lie side by side.
    SmallTables,
    /// An interrupted compaction has left a table clipped.
    Clipped,
    /// The disk is nearly full.
    FullDisk,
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
            Reason::OldKey => "a table with an old key",
            Reason::Rescue => "a table that only memory has intact",
            Reason::SmallTables => "many small tables",
            Reason::Clipped => "the rest of an interrupted compaction",
            Reason::FullDisk => "dead space on a full disk",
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

    fn age(&self) -> Age {
        (self.level, Reverse(self.run))
    }

    fn span(&self) -> Option<TableSpan> {
        TableSpan::of_inputs(std::slice::from_ref(self))
    }

    fn bytes(&self) -> u64 {
        self.tables.iter().map(|t| t.size).sum()
    }
}

/// What a picker chose. Moves and drops are trivial compactions: they only edit the MANIFEST.
#[derive(Clone, Debug)]
pub(crate) enum Choice {
    /// Each input moves to the run with its index in `to_runs`. Nothing is read or written.
    Move { inputs: Vec<InputRun>, to_level: usize, to_runs: Vec<u64> },
    /// The tables are rewritten.
    Compact(Compaction),
    /// The tables are dropped. Nothing is read or written.
    Drop { inputs: Vec<InputRun> },
}

impl Choice {
    /// Returns a compaction that rewrites table `number` within its level and run. Returns `None` if there is
    /// no such table.
    pub(crate) fn rewrite(version: &Version, number: u64) -> Option<Choice> {
        let (level, run, table) = version.find(number)?;
        let inputs = vec![InputRun { level, run, tables: vec![table.clone()] }];
        Some(Choice::Compact(Compaction::new(inputs, (level, run), u64::MAX)))
    }

    /// Returns a compaction that rewrites a table which points into the value table `number`, with these
    /// `moves`.
    pub(crate) fn moving_out_of(
        version: &Version,
        number: u64,
        moves: Moves,
        strategy: &CompactionStrategy,
    ) -> Option<Choice> {
        let table = version.tables().find(|table| table.pointers.has(number))?;
        Choice::rewrite_moving(version, table, moves, strategy)
    }

    /// Returns a compaction that rewrites `table` with these `moves`. Values may come back into the table, so
    /// it is split at the size that `strategy` wants.
    pub(crate) fn rewrite_moving(
        version: &Version,
        table: &FileMeta,
        moves: Moves,
        strategy: &CompactionStrategy,
    ) -> Option<Choice> {
        let Choice::Compact(compaction) = Choice::rewrite(version, table.number)? else { return None };
        Some(Choice::Compact(Compaction {
            moves,
            table_bytes: strategy.table_bytes().max(table.size).max(1),
            ..compaction
        }))
    }

    fn with_moves(self, moves: Moves) -> Choice {
        if let Choice::Compact(compaction) = self {
            Choice::Compact(Compaction { moves, ..compaction })
        } else {
            self
        }
    }

    /// The level that tables go to. For a drop, the uppermost level that loses tables.
    pub(crate) fn output_level(&self) -> usize {
        match self {
            Choice::Move { to_level, .. } => *to_level,
            Choice::Compact(compaction) => compaction.output_level,
            Choice::Drop { inputs } => inputs.iter().map(|i| i.level).min().unwrap_or(0),
        }
    }

    /// Returns how many bytes of L0 this choice compacts into a deeper level, with the values that they point
    /// to.
    pub(crate) fn bytes_out_of_l0(&self) -> u64 {
        match self {
            Choice::Compact(compaction) if compaction.output_level > 0 => {
                let tables =
                    compaction.inputs.iter().filter(|input| input.level == 0).flat_map(|input| &input.tables);
                tables.map(|table| table.size_with_values()).sum()
            }
            _ => 0,
        }
    }

    /// The edit that replaces the inputs by the moved tables, or by those that a compaction has `written`.
    pub(crate) fn edit(&self, id: KeyspaceId, written: Vec<AddedFile>) -> KeyspaceEdit {
        if let Choice::Compact(step @ Compaction { end: Some(_), .. }) = self {
            return step.edit_of_step(id, written);
        }
        let mut added = written;
        if let Choice::Move { inputs, to_level, to_runs } = self {
            for (input, &run) in inputs.iter().zip(to_runs) {
                added.extend(input.tables.iter().map(|meta| AddedFile {
                    level: *to_level,
                    run,
                    meta: meta.clone(),
                }));
            }
        }
        let removed = self
            .inputs()
            .iter()
            .flat_map(|input| input.tables.iter().map(|table| (input.level, table.number)));
        KeyspaceEdit { id, removed: removed.collect(), added, ..KeyspaceEdit::default() }
    }

    /// Moves and drops take no time, so they wait for no thread either.
    pub(crate) fn lane(&self) -> Lane {
        match self {
            Choice::Compact(compaction) if compaction.inputs.iter().all(|input| input.level > 0) => {
                Lane::Deeper
            }
            _ => Lane::L0,
        }
    }

    /// The most threads that the choice can keep busy.
    pub(crate) fn max_threads(&self) -> usize {
        if let Choice::Compact(compaction) = self { compaction.max_subcompactions() } else { 1 }
    }

    pub(crate) fn inputs(&self) -> &[InputRun] {
        match self {
            Choice::Move { inputs, .. } | Choice::Drop { inputs } => inputs,
            Choice::Compact(compaction) => &compaction.inputs,
        }
    }

    /// All tables that the choice uses.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Arc<FileMeta>> {
        self.inputs().iter().flat_map(|r| &r.tables)
    }
}

/// A choice and its urgency.
#[derive(Clone, Debug)]
pub(crate) struct Pick {
    pub(crate) choice: Choice,
    pub(crate) reason: Reason,
    /// A score of 1 or more means that the compaction is due, and a higher score is more urgent. A score
    /// below 1 means that it is worth running only when nothing else is due. Scores of different keyspaces
    /// can be compared.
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
    let pick = if version.values.is_empty() { pick } else { ValueGc::of(version, context).pick(pick) }?;
    debug_assert!(context.is_clear(&pick.choice), "{pick:?} meets {:?}", context.running);
    debug_assert!(pick.score >= 0.0, "{pick:?} cannot be ranked");
    Some(pick)
}

/// The tables that can go without anything being written.
pub(crate) fn only_drops(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    (delete_only::pick(version, context).or_else(|| ttl_drop::pick(version, context)))
        .or_else(|| fifo::oldest(version, context))
}

/// Like [`pick`], but leaves the values in value tables where they are.
fn pick_for_levels(version: &Version, context: &PickContext<'_>) -> Option<Pick> {
    if let Some(drop) = delete_only::pick(version, context).or_else(|| ttl_drop::pick(version, context)) {
        return Some(drop);
    }
    if let Some(rewrite) = clipped::pick(version, context) {
        return Some(rewrite);
    }
    let can_start = |pick: &Pick| context.can_start(pick);
    let expired_entries = || entry_expiry::pick(version, context).filter(can_start);
    let pick = if let Some(leveled) = Leveled::new(version, context) {
        (pack::pick(&leveled).or_else(|| leveled.pick()).or_else(expired_entries))
            .or_else(|| cost_model::pick(&leveled))
            .or_else(|| idle::pick_leveled(&leveled))
    } else if let CompactionStrategy::Fifo { .. } = context.options.compaction {
        return small_tables::pick_by_rules(version, context)
            .or_else(|| fifo::pick(version, context).filter(can_start))
            .or_else(|| small_tables::pick_fifo(version, context));
    } else {
        (tiered::pick(version, context).filter(can_start).or_else(expired_entries))
            .or_else(|| idle::pick_tiered(version, context).filter(can_start))
    };
    pick.or_else(|| small_tables::pick(version, context))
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
        let ends = tables.into_iter().map(|table| (table, table));
        let (first, last) = ends.reduce(|a, b| {
            (min_by_key(a.0, b.0, |table| &table.smallest), max_by_key(a.1, b.1, |table| table.reach()))
        })?;
        Some(TableSpan { start: first.smallest.clone(), end: last.end() })
    }

    fn of_inputs(inputs: &[InputRun]) -> Option<TableSpan> {
        TableSpan::of(
            inputs.iter().flat_map(|input| input.tables.first().into_iter().chain(input.tables.last())),
        )
    }

    fn of_table(table: &FileMeta) -> TableSpan {
        TableSpan { start: table.smallest.clone(), end: table.end() }
    }

    fn union(self, other: &TableSpan) -> TableSpan {
        TableSpan { start: self.start.min(other.start.clone()), end: self.end.max(other.end.clone()) }
    }

    fn meets(&self, other: &TableSpan) -> bool {
        self.start < other.end && other.start < self.end
    }

    /// The tables of a run that overlap the span.
    fn tables_in<'a>(&self, run: &'a SortedRun) -> &'a [Arc<FileMeta>] {
        &run.tables[run.indexes_in(&self.start, &self.end)]
    }

    /// The sums over the tables of a level that overlap the span.
    fn totals_in(&self, level: &Level) -> Totals {
        level.runs.iter().map(|run| run.tables.totals_of(run.indexes_in(&self.start, &self.end))).sum()
    }

    /// The first level below `level` that overlaps the span.
    fn next_level(&self, version: &Version, level: usize) -> Option<usize> {
        (level + 1..version.levels.len())
            .find(|&next| version.levels[next].runs.iter().any(|run| !self.tables_in(run).is_empty()))
    }
}

/// All runs with their levels, newest first.
pub(crate) fn by_age(version: &Version) -> impl DoubleEndedIterator<Item = (usize, &SortedRun)> {
    version.levels.iter().enumerate().flat_map(|(level, l)| l.runs.iter().map(move |run| (level, run)))
}

/// Whether run `a` is older than run `b`. Each is given as (level, id).
fn is_older(a: (usize, u64), b: (usize, u64)) -> bool {
    a.0 > b.0 || (a.0 == b.0 && a.1 < b.1)
}

/// A run is *similar* in size to a group of newer runs if it is at most this many times their average size.
const SIMILAR: u64 = 2;

/// Returns how many consecutive runs are similar in size, counting from the newest. `sizes` goes from the
/// newest run to the oldest.
fn similar(sizes: &[u64]) -> usize {
    let (mut count, mut bytes) = (0, 0);
    while let Some(&size) = sizes.get(count)
        && (count == 0 || size <= (bytes / count as u64).saturating_mul(SIMILAR))
    {
        (count, bytes) = (count + 1, bytes + size);
    }
    count
}

/// Whether a compaction at the bottom would do something that a move does not: drop deletes and expired
/// entries, or apply a hook.
fn must_rewrite_at_bottom(context: &PickContext<'_>, tables: &[Arc<FileMeta>]) -> bool {
    // An ingested table has nothing to fold, and a collector tells when its entries can be dropped.
    let needs_fold =
        |table: &Arc<FileMeta>| table.seqno_override.is_none() || context.options.collector.is_none();
    context.options.filter.is_some()
        || (context.options.fold.is_some() && tables.iter().any(needs_fold))
        || tables.iter().any(|t| t.deletes > 0 || t.range_tombstones > 0 || context.has_expired(t))
}
