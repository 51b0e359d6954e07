//! [`Outputs`]: the tables that a job writes.
//!
//! Each output table owns a contiguous key range, its *share*. Together the shares cover the whole key space.
//! Range tombstones are split at the share boundaries, and each table gets the parts within its share:
//!
//! ```text
//!   tombstones        [──────────────────)        [───)
//!   shares      ◄───────────┊───────────────┊────────────►
//!   entries        a b c d  ┊ e f g h i j   ┊ (none)
//!   tables      1           ┊ 2             ┊ 3: tombstones only
//! ```

use super::collapse::Sink;
use super::split::Splitter;
use super::{JobContext, layout};
use crate::entry::{Entry, is_operand, is_pointer};
use crate::error::{Error, Result};
use crate::expiry::{Amount, ExpiryTally};
use crate::fs::filename::FileName;
use crate::hook::Collector;
use crate::manifest::{AddedFile, FileMeta, Pointers, Stamp, Totals};
use crate::tables::{NewFiles, NewTable};
use crate::value_tables::{LONG, NewValues, OldValues};
use esker_table::range_tombstone::Fragment;
use esker_table::{FormatId, Fragments, RawBlock, SeqNo, TableFormat, Trailer};
use std::sync::Arc;

/// The table's size estimate is refreshed from the writer each time this many bytes have been added.
const ASK_SIZE_EVERY: usize = 16 << 10;

/// A table ends when its range tombstones have more than this many bytes.
const MAX_TOMBSTONE_BYTES: usize = 4 << 20;

/// The tables that a job writes. Each has a *share*, its part of the key space; see the head of this file.
pub(crate) struct Outputs<'a> {
    context: &'a JobContext<'a>,
    level: usize,
    /// The run that the tables belong to. Without one, they form a new run with the number of the first
    /// table.
    run: Option<u64>,
    format: Arc<dyn TableFormat>,
    splitter: Splitter<'a>,
    tombstones: Fragments,
    /// The index in `tombstones` of the first fragment that does not begin before the current key.
    fragment: usize,
    /// The bytes of range tombstones in the current share.
    tombstone_bytes: usize,
    current: Option<TableInProgress<'a>>,
    /// The writer's last estimate of the current table's size. `unsized_bytes` counts the bytes added since.
    size: u64,
    unsized_bytes: usize,
    /// The start of the current share. `None` for the first share.
    start: Option<Vec<u8>>,
    /// The last key in the current table.
    last_key: Vec<u8>,
    /// Set for ingested tables. Their entries are newer than every write up to this sequence number.
    ingested_after: Option<SeqNo>,
    /// Set for the tables of a step: the property that names its inputs.
    clipped: Option<(String, Vec<u8>)>,
    /// The value table for the current table. `None` if long values stay in the tables.
    new_values: Option<NewValues<'a>>,
    old_values: Option<&'a OldValues>,
    files: NewFiles<'a>,
    /// The collected properties of the finished tables, as pairs of name and bytes.
    collected: Vec<(String, Vec<u8>)>,
    /// The sizes of the older runs; see [`above`](Self::above).
    older: Vec<Amount>,
}

/// Finished tables. Dropping this removes them.
pub(super) struct Written<'a> {
    pub(super) files: NewFiles<'a>,
    /// Their collected properties, as pairs of name and bytes.
    pub(super) collected: Vec<(String, Vec<u8>)>,
}

/// A table that is being written.
struct TableInProgress<'a> {
    table: NewTable<'a>,
    pointers: Pointers,
    collector: Option<Box<dyn Collector>>,
    expiring: ExpiryTally,
    /// The highest sequence number of its entries.
    newest: u64,
    has_operands: bool,
}

impl<'a> Outputs<'a> {
    /// Prepares to write tables for `level`. Each table gets the parts of `tombstones` that lie in its key
    /// range.
    pub(crate) fn new(
        context: &'a JobContext<'a>,
        level: usize,
        run: Option<u64>,
        splitter: Splitter<'a>,
        tombstones: Fragments,
    ) -> Result<Outputs<'a>> {
        let format = context.registry.by_name(context.options.format.at(level))?.clone();
        Ok(Outputs {
            context,
            level,
            run,
            format,
            splitter,
            tombstones,
            fragment: 0,
            tombstone_bytes: 0,
            current: None,
            size: 0,
            unsized_bytes: 0,
            start: None,
            last_key: Vec::new(),
            ingested_after: None,
            clipped: None,
            new_values: context.new_values(),
            old_values: None,
            files: context.new_files(),
            collected: Vec::new(),
            older: Vec::new(),
        })
    }

    /// Chooses a [format](JobContext::format_for) that can store the entries.
    pub(crate) fn for_entries_that(mut self, expire: impl FnOnce() -> bool) -> Result<Outputs<'a>> {
        self.format = self.context.format_for(self.level, expire)?.clone();
        Ok(self)
    }

    /// Names the older runs, in which an entry that expires may hide a long value. FIFO would not free that
    /// value.
    pub(crate) fn above(mut self, runs: impl Iterator<Item = Totals>) -> Outputs<'a> {
        if !self.context.is_fifo() {
            self.older = runs.map(|run| [run.bytes_with_values(), run.entries]).collect();
        }
        self
    }

    /// Lets the tables take the entries of `tables`, and moves their `values`. Falls back to the `block`
    /// format if pointers may be left, and the configured format cannot hold them.
    pub(crate) fn for_pointers_of<'t>(
        mut self,
        mut tables: impl Iterator<Item = &'t Arc<FileMeta>>,
        values: Option<&'a OldValues>,
    ) -> Result<Outputs<'a>> {
        let are_left = match values {
            Some(values) => !values.moves_all_of(tables),
            None => tables.any(|table| !table.pointers.is_empty()),
        };
        if are_left && !self.format.capabilities().pointers {
            self.format = self.context.registry.by_name("block")?.clone();
        }
        self.old_values = values;
        Ok(self)
    }

    /// Leaves the syncs of the first tables to the caller of [`finish_unsynced`](Self::finish_unsynced).
    pub(crate) fn without_syncs(mut self) -> Outputs<'a> {
        self.files.unsynced = Some(Vec::new());
        self
    }

    /// Gives the files the names of spills, instead of the temporary names of tables.
    pub(super) fn name_like_spills(&mut self) {
        self.files.name = FileName::Spill;
    }

    /// Marks the tables as ingested: their entries are newer than everything that is visible now.
    pub(crate) fn mark_ingested(&mut self) {
        self.ingested_after = Some(self.context.visible);
    }

    /// Marks the tables as those of a step that clips these inputs.
    pub(super) fn mark_clipping(&mut self, inputs: impl Iterator<Item = u64>) {
        self.clipped = Some(Stamp::encode_clipped(inputs));
    }

    /// Whether the tables can take operands and expiries.
    pub(crate) fn takes_all_kinds(&self) -> bool {
        self.format.capabilities().all_kinds
    }

    /// Whether the tables can take copied blocks of this format.
    pub(crate) fn takes_blocks_of(&self, format: FormatId) -> bool {
        self.format.id() == format
            && self.format.capabilities().block_copy
            && self.context.options.collector.is_none()
    }

    /// Copies a block. If it returns `false`, the block was not accepted and its entries must be added one by
    /// one.
    pub(crate) fn block(&mut self, block: &RawBlock) -> Result<bool> {
        self.before(&block.first_key)?;
        if self.splitter.has_border_up_to(&block.last_key) {
            return Ok(false);
        }
        let open = self.open()?;
        let taken = open.table.writer.add_raw_block(block).map_err(|e| Error::table(&open.table.path, e))?;
        if taken {
            open.newest = open.newest.max(block.counts.max_seqno);
            open.expiring.add_lasting(block.stored.len(), block.counts.entries);
            self.last_key.clone_from(&block.last_key);
            self.unsized_bytes += block.stored.len();
        }
        Ok(taken)
    }

    /// Ends the last table and makes all names durable. Returns the tables and their total size in bytes.
    pub(crate) fn finish(self) -> Result<(Vec<AddedFile>, u64)> {
        self.finish_subcompaction()?.files.hand_over_durably()
    }

    /// Ends the last table of a subcompaction.
    pub(super) fn finish_subcompaction(mut self) -> Result<Written<'a>> {
        while let Some(border) = self.splitter.pass_border(None) {
            self.cut(Some(border))?;
        }
        self.cut(None)?;
        Ok(Written { files: self.files, collected: self.collected })
    }

    /// The bytes that have gone to files so far.
    pub(super) fn bytes_written(&self) -> u64 {
        self.files.bytes_written()
    }

    /// Ends the last table of one part of a flush.
    pub(crate) fn finish_unsynced(mut self) -> Result<NewFiles<'a>> {
        self.cut(None)?;
        Ok(self.files)
    }

    /// Called before each new user key. Ends the current table if the splitter says so, or if the table's
    /// range tombstones have grown too large.
    fn before(&mut self, user_key: &[u8]) -> Result<()> {
        while let Some(border) = self.splitter.pass_border(Some(user_key)) {
            self.cut(Some(border))?;
            self.tombstone_bytes = 0;
        }
        let fragments = self.tombstones.as_slice();
        while let Some(f) = fragments.get(self.fragment).filter(|f| f.start.as_slice() < user_key) {
            self.tombstone_bytes += weight(f);
            self.fragment += 1;
        }
        let size = self.current_size();
        // A copied block may have passed a hint.
        let end = self
            .splitter
            .end_before(user_key, size + self.tombstone_bytes as u64)
            .map(|end| if end > self.last_key.as_slice() { end } else { user_key });
        let end = end.or((size >= self.context.max_table_bytes).then_some(user_key));
        if end.is_some() && self.current.is_some() {
            self.cut(end)?;
            self.tombstone_bytes = 0;
        } else if self.tombstone_bytes > MAX_TOMBSTONE_BYTES {
            self.cut(Some(user_key))?;
            self.tombstone_bytes = 0;
        }
        Ok(())
    }

    /// Estimates the size of the current table. The writer is asked only from time to time, because it has to
    /// add up many parts.
    fn current_size(&mut self) -> u64 {
        let Some(open) = &self.current else { return 0 };
        if self.size == 0 || self.unsized_bytes >= ASK_SIZE_EVERY {
            self.size = open.table.writer.estimated_size();
            self.unsized_bytes = 0;
        }
        self.size + self.unsized_bytes as u64
    }

    /// Ends the current table's key range at `end` (exclusive). `None` ends the last table. If very many
    /// tombstones follow the last entry, they get tables of their own.
    fn cut(&mut self, end: Option<&[u8]>) -> Result<()> {
        let mut borders: Vec<Vec<u8>> = Vec::new();
        let mut bytes = 0;
        let all = self.tombstones.as_slice();
        let last_key = self.current.as_ref().map(|_| &self.last_key);
        let from = self.start.as_ref().max(last_key);
        let from = from.map_or(0, |from| all.partition_point(|f| f.start <= *from));
        let to = end.map_or(all.len(), |end| all.partition_point(|f| f.start.as_slice() < end));
        for fragment in all.get(from..to).unwrap_or_default() {
            if bytes > MAX_TOMBSTONE_BYTES {
                borders.push(fragment.start.clone());
                bytes = 0;
            }
            bytes += weight(fragment);
        }
        for border in borders {
            self.close(Some(&border))?;
        }
        self.close(end)
    }

    /// Adds the range tombstones up to `end` to the current table, and finishes the table.
    fn close(&mut self, end: Option<&[u8]>) -> Result<()> {
        let share = self.tombstones.clip(self.start.as_deref(), end);
        if let Some(end) = end {
            self.start = Some(end.to_vec());
        }
        if self.current.is_none() && share.is_empty() {
            return Ok(());
        }
        self.open()?;
        let Some(mut open) = self.current.take() else { return Ok(()) };
        (self.size, self.unsized_bytes) = (0, 0);
        // A value table that belongs to one table is freed by one rewrite.
        self.new_values.as_mut().map_or(Ok(()), |values| values.close(&mut self.files))?;
        let capabilities = self.format.capabilities();
        let mut kept_tombstones = Vec::new();
        for tombstone in share.iter() {
            if capabilities.range_tombstones {
                open.table
                    .writer
                    .add_range_tombstone(&tombstone)
                    .map_err(|e| Error::table(&open.table.path, e))?;
            } else {
                kept_tombstones.push(tombstone);
            }
        }
        let mut collected = vec![Stamp::encode(self.context.keyspace, &self.context.record)];
        let is_tied = share.iter().any(|tombstone| tombstone.seqno == open.newest);
        if is_tied {
            collected.push((crate::tables::TIED.to_owned(), Vec::new()));
        }
        if !open.has_operands {
            collected.push(layout::of_table(&self.context.options, self.level));
        }
        collected.extend(Stamp::encode_ages(&self.context.ages.up_to(open.newest)));
        collected.extend(self.clipped.clone());
        collected.extend(self.ingested_after.map(Stamp::encode_ingested));
        collected.extend(open.expiring.collected().into_iter().chain(open.pointers.collected()));
        if let (Some(collector), Some(factory)) = (open.collector.take(), &self.context.options.collector) {
            let finish = || (factory.name().to_owned(), collector.finish());
            collected.extend(self.context.panics.call("the collector", None, finish));
        }
        let kept_collected =
            if capabilities.properties { Vec::new() } else { std::mem::take(&mut collected) };
        let meta = self.files.finish(open.table, collected, |properties| {
            self.collected.extend(properties.collected.iter().chain(&kept_collected).cloned());
            kept_tombstones.iter().for_each(|t| properties.count_range_tombstone(t));
        })?;
        let (half_expired_at, pointers) = (open.expiring.half_expired_at(), open.pointers);
        let meta = Arc::new(FileMeta { kept_tombstones, kept_collected, half_expired_at, pointers, ..meta });
        let run = *self.run.get_or_insert(meta.number);
        self.files.done.push(AddedFile { level: self.level, run, meta });
        Ok(())
    }

    /// Returns the table that is being written. Starts a new one if there is none.
    fn open(&mut self) -> Result<&mut TableInProgress<'a>> {
        let context = self.context;
        if self.current.is_none() {
            let table = self.files.create_for_level(&*self.format, &context.write_options(self.level))?;
            let factory = context.options.collector.as_ref();
            let collector =
                factory.and_then(|by| context.panics.call("the collector", None, || by.collector()));
            let expiring = ExpiryTally::new(context.now_millis, self.older.clone());
            self.current = Some(TableInProgress {
                table,
                pointers: Pointers::default(),
                collector,
                expiring,
                newest: 0,
                has_operands: false,
            });
        }
        self.current.as_mut().ok_or(Error::Closed)
    }

    /// Prepares for an entry of `user_key`. The current table may end before it.
    #[inline]
    fn reach(&mut self, user_key: &[u8]) -> Result<()> {
        if self.current.is_none() || self.last_key != user_key {
            self.before(user_key)?;
            self.last_key.clear();
            self.last_key.extend_from_slice(user_key);
        }
        Ok(())
    }

    /// Adds an entry to the current table as it is.
    #[inline]
    fn write(&mut self, user_key: &[u8], trailer: Trailer, stored: &[u8]) -> Result<()> {
        self.unsized_bytes += user_key.len() + stored.len();
        let panics = &self.context.panics;
        let open = self.open()?;
        open.table.add(user_key, trailer, stored)?;
        open.expiring.add(user_key, trailer, stored);
        open.newest = open.newest.max(trailer.seqno());
        open.has_operands |= is_operand(trailer);
        if let Some(collector) = &mut open.collector {
            let value = Entry::decode(trailer, stored).map_or(Some(stored), Entry::bytes);
            let add = || collector.add(user_key, trailer.seqno(), value);
            if panics.call("the collector", Some(user_key), add).is_none() {
                open.collector = None;
            }
        }
        Ok(())
    }

    /// Adds a long entry or a pointer. The value goes to a value table, stays in one, or comes back into the
    /// table.
    #[inline(never)]
    fn place(&mut self, user_key: &[u8], seqno: SeqNo, entry: Entry<&[u8]>) -> Result<()> {
        if let (Entry::Pointer { to, expires_at }, Some(old)) = (entry, self.old_values)
            && old.takes(to)
        {
            let Some(value) = old.get(user_key, seqno, to)? else { return Ok(()) };
            return self.place(user_key, seqno, Entry::Value { bytes: &value, expires_at });
        }
        self.reach(user_key)?;
        let entry = match (entry, &mut self.new_values) {
            (Entry::Value { bytes, expires_at }, Some(values)) if bytes.len() >= LONG => {
                Entry::Pointer { to: values.add(&mut self.files, user_key, seqno, bytes)?, expires_at }
            }
            _ => entry,
        };
        if let Entry::Pointer { to, .. } = entry {
            let open = self.open()?;
            open.pointers.add(to);
            // A collector must see all values of a table, or none.
            open.collector = None;
        }
        let (kind, stored) = entry.encode();
        self.write(user_key, Trailer::new(seqno, kind), &stored)
    }
}

impl Sink for Outputs<'_> {
    fn entry(&mut self, user_key: &[u8], trailer: Trailer, stored: &[u8]) -> Result<()> {
        if (is_pointer(trailer) || (stored.len() >= LONG && self.new_values.is_some()))
            && let Some(entry) = Entry::decode(trailer, stored)
        {
            return self.place(user_key, trailer.seqno(), entry);
        }
        self.reach(user_key)?;
        self.write(user_key, trailer, stored)
    }
}

/// Estimates the size of a fragment's tombstones. Formats store the keys once.
fn weight(fragment: &Fragment) -> usize {
    fragment.start.len() + fragment.end.len() + 16 * (1 + fragment.seqnos.len())
}
