//! [`NewValues`]: writes long values to [value tables](crate::manifest::ValueTable). [`OldValues`]: reads those that a merge needs.

use super::JobContext;
use super::new_files::{NewFiles, NewTable};
use crate::entry::{Entry, Place};
use crate::error::Result;
use crate::manifest::{AddedFile, FileMeta, MAX_LEVELS, Stamp, ValueTable};
use crate::remains;
use crate::tables::ValueTables;
use esker_format_block::BlockFormat;
use esker_table::{ReadOptions, SeqNo, Slice, Trailer, WriteOptions};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A value of at least this many bytes is kept apart. Shorter ones would save little in merges, and would turn a scan into many small
/// reads from the device.
pub(super) const LONG: usize = 8 << 10;

/// A value table ends at this size. Space is freed one value table at a time.
pub(super) const VALUE_TABLE_BYTES: u64 = 64 << 20;

/// The value table that a job is writing.
#[derive(Default)]
pub(super) struct NewValues<'a> {
    table: Option<NewTable<'a>>,
    /// The bytes of its values.
    bytes: u64,
}

impl<'a> NewValues<'a> {
    /// Stores the value of a put. Puts must come in the order of a table.
    pub(super) fn add(
        &mut self,
        files: &mut NewFiles<'a>,
        key: &[u8],
        seqno: SeqNo,
        value: &[u8],
    ) -> Result<Place> {
        if self.bytes >= VALUE_TABLE_BYTES.min(files.context.max_table_bytes) {
            self.close(files)?;
        }
        let table = match &mut self.table {
            Some(table) => table,
            none => {
                // The value stays here while its pointer goes down to the last level. No lookup comes in vain, so there is no filter.
                let compression = *files.context.options.compression.at(MAX_LEVELS - 1);
                let options = WriteOptions::default().with_compression(compression).with_filter_bits(0);
                none.insert(files.create(&BlockFormat::new(), &options)?)
            }
        };
        let (before, (kind, stored)) = (table.writer.estimated_size(), Entry::lasting(value).encode());
        table.add(key, Trailer::new(seqno, kind), &stored)?;
        // The value is longer than a block, so it was written at once, compressed.
        let bytes =
            u32::try_from(table.writer.estimated_size().saturating_sub(before)).unwrap_or(u32::MAX).max(1);
        self.bytes += u64::from(bytes);
        Ok(Place { table: table.number, bytes })
    }

    /// Finishes the value table, if there is one.
    pub(super) fn close(&mut self, files: &mut NewFiles<'a>) -> Result<()> {
        let NewValues { table: Some(table), bytes } = std::mem::take(self) else { return Ok(()) };
        let stamp = Stamp::encode(files.context.keyspace, &files.context.record);
        let meta = files.finish(table, vec![stamp, ValueTable::collected(bytes)], |_| {})?;
        files.done.push(AddedFile::value_table(Arc::new(meta)));
        Ok(())
    }
}

/// What a merge does with the values that its inputs point to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Moves {
    /// The value tables whose values are written anew, until the merge has moved [enough](MOST_TABLES). All other values stay.
    pub(crate) out_of: BTreeSet<u64>,
    /// The intact entries of damaged value tables that were given up. An entry goes if its value is not among them.
    pub(crate) given_up: Arc<BTreeMap<u64, Vec<remains::Entry>>>,
}

/// A merge moves at most as many bytes as this many tables have. A table of pointers can stand for hundreds of gigabytes, and writers
/// would wait for a merge that moved them all.
const MOST_TABLES: u64 = 16;

/// The values that the inputs of a merge point to.
pub(crate) struct OldValues {
    tables: ValueTables,
    moves: Moves,
    /// How many more bytes may be moved.
    left: Cell<u64>,
}

impl OldValues {
    pub(super) fn new(context: &JobContext<'_>, moves: Moves) -> Result<OldValues> {
        let tables = ValueTables::new(&*context.set.version(context.keyspace)?, context.tables);
        let left = context.options.compaction.table_bytes().saturating_mul(MOST_TABLES).max(1);
        Ok(OldValues { tables, moves, left: Cell::new(left) })
    }

    /// Whether no pointer of these tables will be left.
    pub(super) fn moves_all_of<'t>(&self, tables: impl Iterator<Item = &'t Arc<FileMeta>>) -> bool {
        let is_moved =
            |table: &FileMeta| table.pointers.tables().all(|number| self.moves.out_of.contains(&number));
        let bytes = tables.map(|table| is_moved(table).then(|| table.pointers.bytes())).sum::<Option<u64>>();
        bytes.is_some_and(|bytes| bytes <= self.left.get())
    }

    /// Decides whether to move a value, and counts it if so.
    pub(super) fn takes(&self, place: Place) -> bool {
        let takes = self.left.get() > 0 && self.moves.out_of.contains(&place.table);
        self.left.set(self.left.get().saturating_sub(if takes { place.bytes.into() } else { 0 }));
        takes
    }

    /// Reads the value of a pointer. `None` if it is damaged and was given up.
    pub(super) fn get(&self, key: &[u8], seqno: SeqNo, place: Place) -> Result<Option<Slice>> {
        match self.moves.given_up.get(&place.table) {
            Some(entries) => Ok(remains::value_among(entries, key, seqno).cloned()),
            None => {
                self.tables.get(key, seqno, place, &ReadOptions::default().with_fill_cache(false)).map(Some)
            }
        }
    }
}
