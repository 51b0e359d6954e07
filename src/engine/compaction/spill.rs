//! [`Spill`]: a part of a commit that is too large for memory, sorted into a temporary table.
//! [`merge_spills`] makes real tables of them.
//!
//! In a spill, the sequence number of an entry is its *position*: the number of operations up to and
//! including it. The file loses its name as soon as it is open, if the quota lets it stay open. The merged
//! tables are named like spills until the commit, so that a repair never takes them. The next opening removes
//! what a killed process has left.

use super::JobContext;
use super::collapse::{Collapse, Stripes};
use super::input::{InputMerger, MergeInput};
use super::older::OlderTables;
use super::output::Outputs;
use super::split::Splitter;
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::manifest::{AddedFile, FileMeta};
use crate::read::Bounds;
use crate::tables::NewTable;
use crate::tables::{Table, TableRuns, UnlistedFile};
use esker_table::codec::Compression;
use esker_table::{
    BlockSource, Found, Fragments, LookupKey, ReadOptions, Run, SeqNo, Slice, Trailer, WriteOptions,
};
use std::sync::Arc;

/// The bits for each key in the filter of a spill.
const FILTER_BITS: u32 = 10;

/// Some operations of one keyspace.
pub(crate) struct Spill {
    table: Arc<Table>,
    _file: UnlistedFile,
    /// The entries above this position were rolled back.
    pub(crate) last: SeqNo,
    /// How often its entries have been [joined](Spill::join).
    pub(crate) depth: u32,
    /// The latest search for a key, backwards and forwards: its bounds and its result. A scan asks every
    /// spill at each step, and the answer seldom changes.
    searched: [Option<(Bounds, Option<Slice>)>; 2],
}

impl Spill {
    /// Writes entries, which must be in internal key order.
    pub(crate) fn write<'e>(
        context: &JobContext<'_>,
        mut entries: impl Iterator<Item = (&'e [u8], Trailer, &'e [u8])>,
    ) -> Result<Spill> {
        Spill::build(context, FILTER_BITS, |table| {
            entries.try_for_each(|(key, trailer, stored)| table.add(key, trailer, stored))
        })
    }

    /// Makes one spill of several. It has no filter, whose builder would keep a hash of each key in memory.
    pub(crate) fn join(context: &JobContext<'_>, spills: &[Spill]) -> Result<Spill> {
        let joined = Spill::build(context, 0, |table| {
            each_entry(context, spills, |key, trailer, stored| table.add(key, trailer, stored))
        })?;
        Ok(Spill { depth: spills.iter().map(|spill| spill.depth + 1).max().unwrap_or(0), ..joined })
    }

    fn build(
        context: &JobContext<'_>,
        filter_bits: u32,
        fill: impl FnOnce(&mut NewTable<'_>) -> Result<()>,
    ) -> Result<Spill> {
        let mut files = context.new_files();
        (files.name, files.unsynced) = (FileName::Spill, Some(Vec::new()));
        let format = context.registry.by_name("block")?;
        let options =
            WriteOptions::default().with_compression(Compression::None).with_filter_bits(filter_bits);
        let mut table = files.create(&**format, &options)?;
        fill(&mut table)?;
        let path = table.path.clone();
        let meta = files.finish(table, Vec::new(), |_| ())?;
        let file = context.tables.open_unlisted(&path, meta.size).map_err(|e| Error::io(&path, "open", e))?;
        if file.needs_name() {
            files.hand_over();
        }
        let bytes = context.set.keys.open_table(file.bytes.clone(), &path, meta.key_source.as_ref())?;
        let reader = format.open(BlockSource::new(bytes)).map_err(|e| Error::table(&path, e))?;
        let last = meta.max_seqno;
        Ok(Spill {
            table: Arc::new(Table::new(Arc::new(meta), path, reader)),
            _file: file,
            last,
            depth: 0,
            searched: Default::default(),
        })
    }

    pub(crate) fn meta(&self) -> &FileMeta {
        self.table.meta()
    }

    /// The newest entry of a key, up to the position of the lookup.
    pub(crate) fn get(&self, key: &LookupKey<'_>) -> Result<Option<Found>> {
        if key.snapshot < self.meta().min_seqno || !self.table.may_contain(key.hash)? {
            return Ok(None);
        }
        self.table.get(&LookupKey { snapshot: key.snapshot.min(self.last), ..*key }, &ReadOptions::default())
    }

    /// The first key within `bounds`, or the last one if `forward` is false. Its entries may have been rolled
    /// back.
    pub(crate) fn next_key(&mut self, bounds: &Bounds, forward: bool) -> Result<Option<Slice>> {
        let searched = &mut self.searched[usize::from(forward)];
        let still_holds = |(from, found): &&(Bounds, Option<Slice>)| {
            if forward {
                from.lower() <= bounds.lower() && found.as_ref().is_none_or(|key| !bounds.is_below(key))
            } else {
                from.upper().is_none_or(|end| bounds.is_above(end))
                    && found.as_ref().is_none_or(|key| !bounds.is_above(key))
            }
        };
        if searched.as_ref().filter(still_holds).is_none() {
            let (mut runs, mut run) = (self.table.runs(&ReadOptions::default()), Run::new());
            match (forward, bounds.upper()) {
                (true, _) => runs.seek(bounds.lower().unwrap_or_default(), Trailer::FIRST, &mut run, 1),
                (false, Some(end)) => runs.seek_before(end, Trailer::FIRST, &mut run, 1),
                (false, None) => runs.last(&mut run, 1),
            }?;
            let found = (!run.is_empty()).then(|| run.key(if forward { 0 } else { run.len() - 1 }).into());
            *searched = Some((bounds.clone(), found));
        }
        Ok(searched.as_ref().and_then(|(_, found)| found.clone()).filter(|key| bounds.contains(key)))
    }
}

/// The entries of a spill, as an input of a merge.
struct SpillReader {
    runs: TableRuns,
    run: Run,
    at: usize,
    last: SeqNo,
}

/// How many entries are decoded at a time.
const AT_ONCE: usize = 64;

impl MergeInput for SpillReader {
    fn valid(&self) -> bool {
        self.at < self.run.len()
    }

    fn key(&self) -> &[u8] {
        self.run.key(self.at)
    }

    fn trailer(&self) -> Trailer {
        self.run.trailer(self.at)
    }

    fn value(&self) -> &[u8] {
        self.run.value(self.at)
    }

    fn advance(&mut self, _: bool) -> Result<()> {
        self.at += 1;
        if self.valid() {
            return Ok(());
        }
        self.at = 0;
        self.runs.next(&mut self.run, AT_ONCE)
    }
}

/// Merges the spills and the range deletes of one keyspace into a run of synced tables, as a flush would
/// merge memtables. An entry gets the sequence number `base` plus its position. `has_expiring` says whether
/// an entry has an expiry.
pub(crate) fn merge_spills<'r>(
    context: &JobContext<'_>,
    spills: &[Spill],
    range_deletes: impl Iterator<Item = (&'r [u8], &'r [u8], SeqNo)>,
    has_expiring: bool,
    base: SeqNo,
) -> Result<Vec<AddedFile>> {
    // Readers see all of the commit or nothing, so it is one stripe.
    let stripes = Stripes::new(&[], esker_table::key::MAX_SEQNO);
    let ranges = range_deletes.map(|(start, end, position)| (start, end, base + position));
    let tombstones = Arc::new(Fragments::seen_by(ranges, stripes.readers()));
    let mut collapse = Collapse::new(stripes, tombstones, OlderTables::Unknown)
        .with_hooks(None, context.options.fold.as_deref())
        .for_job(context);
    let splitter = Splitter::by_size(context.options.compaction.table_bytes());
    let mut outputs = Outputs::new(context, 0, None, splitter, collapse.surviving_tombstones())?
        .for_entries_that(|| has_expiring)?;
    outputs.name_like_spills();
    each_entry(context, spills, |key, trailer, stored| {
        collapse.push(key, trailer.with_seqno(base + trailer.seqno()), stored, &mut outputs)
    })?;
    collapse.finish(&mut outputs)?;
    Ok(outputs.finish()?.0)
}

/// Passes the entries that were not rolled back to `each`, in internal key order.
fn each_entry(
    context: &JobContext<'_>,
    spills: &[Spill],
    mut each: impl FnMut(&[u8], Trailer, &[u8]) -> Result<()>,
) -> Result<()> {
    let reader = |spill: &Spill| {
        let (mut runs, mut run) =
            (spill.table.runs(&ReadOptions::default().with_sequential(true)), Run::new());
        runs.first(&mut run, AT_ONCE).map(|()| SpillReader { runs, run, at: 0, last: spill.last })
    };
    let mut merging = InputMerger::new(spills.iter().map(reader).collect::<Result<_>>()?);
    while let Some(top) = merging.top() {
        if context.stop.load(std::sync::atomic::Ordering::Acquire) {
            return Err(Error::Closed);
        }
        if top.trailer().seqno() <= top.last {
            each(top.key(), top.trailer(), top.value())?;
        }
        merging.advance()?;
    }
    Ok(())
}
