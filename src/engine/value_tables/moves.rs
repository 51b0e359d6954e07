//! [`OldValues`]: the values that a compaction reads, and those that it [moves](Moves) to free dead space.

use super::reader::ValueTables;
use crate::entry::ValuePlace;
use crate::error::Result;
use crate::manifest::FileMeta;
use crate::salvage::Sorted;
use crate::sorted::FlatMap;
use esker_table::{ReadOptions, SeqNo, Slice};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// What a compaction does with the values that its inputs point to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Moves {
    /// The value tables whose values are written anew, until the compaction has moved [enough](MAX_TABLES).
    /// All other values stay.
    pub(crate) out_of: BTreeSet<u64>,
    /// The intact entries of damaged value tables that were given up. An entry goes if its value is not among
    /// them.
    pub(crate) given_up: Arc<FlatMap<u64, Sorted>>,
}

/// A compaction moves at most as many bytes as this many tables have. A table of pointers can stand for
/// hundreds of gigabytes, and writers would wait for a compaction that moved them all.
const MAX_TABLES: u64 = 16;

/// The values that the inputs of a compaction point to.
pub(crate) struct OldValues {
    tables: ValueTables,
    moves: Moves,
    /// How many bytes may be moved, and how many all subcompactions have moved.
    most: u64,
    moved: AtomicU64,
}

impl OldValues {
    /// `table_bytes` is the size of the tables that the compaction writes.
    pub(crate) fn new(tables: ValueTables, moves: Moves, table_bytes: u64) -> OldValues {
        OldValues {
            tables,
            moves,
            most: table_bytes.saturating_mul(MAX_TABLES).max(1),
            moved: AtomicU64::new(0),
        }
    }

    /// Whether no pointer of these tables will be left.
    pub(crate) fn moves_all_of<'t>(&self, tables: impl Iterator<Item = &'t Arc<FileMeta>>) -> bool {
        let is_moved =
            |table: &FileMeta| table.pointers.tables().all(|number| self.moves.out_of.contains(&number));
        let bytes = tables.map(|table| is_moved(table).then(|| table.pointers.bytes())).sum::<Option<u64>>();
        bytes.is_some_and(|bytes| bytes <= self.most)
    }

    /// Whether a value lies in a table that is being emptied.
    pub(crate) fn may_take(&self, place: ValuePlace) -> bool {
        self.moves.out_of.contains(&place.table)
    }

    /// Decides whether to move a value, and counts it if so.
    pub(crate) fn takes(&self, place: ValuePlace) -> bool {
        self.may_take(place) && self.moved.fetch_add(place.bytes.into(), Relaxed) < self.most
    }

    /// Reads the value of a pointer. `None` if it is damaged and was given up.
    pub(crate) fn get(&self, key: &[u8], seqno: SeqNo, place: ValuePlace) -> Result<Option<Slice>> {
        match self.moves.given_up.get(&place.table) {
            Some(entries) => entries.value(key, seqno),
            None => {
                self.tables.get(key, seqno, place, &ReadOptions::default().with_fill_cache(false)).map(Some)
            }
        }
    }
}
