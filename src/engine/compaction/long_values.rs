//! [`NewValues`]: writes long values to [value tables](crate::manifest::ValueTable). [`OldValues`]: reads those that a merge needs.

use super::JobContext;
use super::new_files::{NewFiles, NewTable};
use crate::entry::{Entry, Place};
use crate::error::Result;
use crate::manifest::{AddedFile, MAX_LEVELS, Stamp, ValueTable};
use crate::tables::ValueTables;
use esker_format_block::BlockFormat;
use esker_table::{ReadOptions, SeqNo, Slice, Trailer, WriteOptions};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A value of at least this many bytes is kept apart. Shorter ones would save little in merges, and would turn a scan into many small
/// reads from the device.
pub(super) const LONG: usize = 8 << 10;

/// A value table ends at this size. Space is freed one value table at a time.
const TABLE_BYTES: u64 = 64 << 20;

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
        if self.bytes >= TABLE_BYTES {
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
    /// The value tables whose values are written anew. The values of all others stay where they are.
    pub(crate) out_of: BTreeSet<u64>,
    /// A damaged value table. An entry goes if its value cannot be read from there.
    pub(crate) given_up: Option<u64>,
}

/// The values that the inputs of a merge point to.
pub(crate) struct OldValues {
    tables: ValueTables,
    moves: Moves,
}

impl OldValues {
    pub(crate) fn new(context: &JobContext<'_>, moves: Moves) -> Result<OldValues> {
        Ok(OldValues {
            tables: ValueTables::new(&*context.set.version(context.keyspace)?, context.tables),
            moves,
        })
    }

    pub(super) fn is_moved(&self, place: Place) -> bool {
        self.moves.out_of.contains(&place.table)
    }

    /// Reads the value of a pointer. `None` if it is damaged and was given up.
    pub(super) fn get(&self, key: &[u8], seqno: SeqNo, place: Place) -> Result<Option<Slice>> {
        match self.tables.get(key, seqno, place, &ReadOptions::default().with_fill_cache(false)) {
            Err(error) if self.moves.given_up == Some(place.table) && error.damaged_table().is_some() => {
                Ok(None)
            }
            value => value.map(Some),
        }
    }
}
