//! [`View`]: a consistent view of a keyspace, for layers that maintain digests of its contents.

use crate::Slice;
use crate::api::Keyspace;
use crate::entry::{Entry, is_operand};
use crate::error::Result;
use crate::keyspaces::KeyspaceState;
use crate::memtable::MemtableCursor;
use crate::read::{Bounds, Reach, ReadOptions, ReadState};
use esker_table::{Found, SeqNo};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// A consistent view of a keyspace. Every entry is in exactly one live table or among the unflushed entries.
///
/// Overwritten and deleted entries are included until a compaction or a fold removes them. So a key that was
/// written twice may appear twice.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// db.put("a", "1")?;
/// db.flush()?;
/// db.put("b", "2")?;
/// let view = db.view()?;
/// let in_tables: u64 = view.tables().iter().map(|table| table.entries).sum();
/// assert_eq!((in_tables, view.unflushed().count()), (1, 1));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct View {
    state: Arc<ReadState>,
    seqno: SeqNo,
    tables: Vec<TableInfo>,
}

/// A live table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TableInfo {
    /// The number in its name.
    pub number: u64,
    /// Its level.
    pub level: usize,
    /// Its length in bytes, with the long values that it points to.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970.
    pub created_millis: u64,
    /// Its entries, including deletes.
    pub entries: u64,
    /// Its deletes, without range deletes.
    pub deletes: u64,
    /// Its smallest user key or start of a range delete.
    pub smallest: Vec<u8>,
    /// Its largest user key, or the exclusive end of a range delete.
    pub largest: Vec<u8>,
    /// The least sequence number of its entries.
    pub min_seqno: u64,
    /// The greatest one.
    pub max_seqno: u64,
    /// The sequence number of all its entries, if the table was ingested. The collector saw the sequence
    /// number 0 for these entries.
    pub seqno: Option<u64>,
    /// The bytes that the keyspace's collector stored in it. `None` if there is no collector, if the table
    /// was written without it, or if it is [unreadable](crate::Keyspace::unreadable_tables) and cannot be
    /// opened.
    pub collected: Option<Vec<u8>>,
}

#[doc(hidden)]
impl Keyspace {
    /// A consistent view of the keyspace: the bytes that its collector stored in each table, and every put
    /// and delete that is in no table yet.
    ///
    /// # Errors
    /// Those of [`get`](Keyspace::get).
    pub fn view(&self) -> Result<View> {
        self.check_open()?;
        let _still = self.core().hold_still();
        let keyspace = self.newest()?;
        loop {
            let state = keyspace.read_state();
            let seqno = self.core().committer.visible();
            // If the memtable was replaced in between, writes up to `seqno` may be only in the new one.
            if Arc::ptr_eq(&state, &keyspace.read_state()) {
                let all = Reach::Within(&Bounds::all());
                let seqno = self.seqno_to_read(&state, all, seqno, &ReadOptions::default())?;
                return View::new(state, seqno, &keyspace);
            }
        }
    }
}

impl View {
    pub(crate) fn new(state: Arc<ReadState>, seqno: SeqNo, keyspace: &KeyspaceState) -> Result<View> {
        let (record, _) = keyspace.record_and_options();
        let mut tables = Vec::new();
        for (level, slot) in state.slots() {
            let meta = slot.meta();
            let collected = match &record.collector {
                Some(name) => match slot.table() {
                    Err(_) if keyspace.unreadable.has(meta.number) => None,
                    table => table?.collected(name).map(<[u8]>::to_vec),
                },
                None => None,
            };
            tables.push(TableInfo {
                number: meta.number,
                level,
                bytes: meta.size_with_values(),
                created_millis: meta.created_millis,
                entries: meta.entries,
                deletes: meta.deletes,
                smallest: meta.smallest.clone(),
                largest: meta.largest.clone(),
                min_seqno: meta.min_seqno,
                max_seqno: meta.max_seqno,
                seqno: meta.seqno_override,
                collected,
            });
        }
        Ok(View { state, seqno, tables })
    }

    /// The newest sequence number that was visible when the view was taken. The view has every write up to
    /// it.
    pub fn seqno(&self) -> u64 {
        self.seqno
    }

    /// The live tables, each with the bytes that the keyspace's collector stored in it.
    pub fn tables(&self) -> &[TableInfo] {
        &self.tables
    }

    /// The ranges of the range deletes that the keyspace still keeps, in any order. Elsewhere, no range
    /// delete hides an entry of the view.
    ///
    /// # Errors
    /// `Io` or `Corruption` if a table cannot be read.
    pub fn deleted_ranges(&self) -> Result<Vec<Range<Vec<u8>>>> {
        let owned = |(start, end, _): (&[u8], &[u8], SeqNo)| start.to_vec()..end.to_vec();
        let unflushed = self.state.memtables().flat_map(|memtable| memtable.range_deletes());
        let mut ranges = Vec::from_iter(unflushed.filter(|(_, _, seqno)| *seqno <= self.seqno).map(owned));
        for (_, slot) in self.state.slots().filter(|(_, slot)| slot.meta().range_tombstones > 0) {
            ranges.extend(slot.fragments()?.into_iter().flat_map(|fragments| fragments.ranges()).map(owned));
        }
        Ok(ranges)
    }

    /// Every put and delete that is in no table yet. Range deletes are left out. Memtables come newest first,
    /// and each in the order of its keys. Entries of the same key come newest first.
    pub fn unflushed(&self) -> Unflushed {
        let mut cursors: Vec<MemtableCursor> = self.state.memtables().map(|mem| mem.cursor()).collect();
        cursors.reverse();
        Unflushed { cursors, started: false, seqno: self.seqno }
    }
}

/// An entry that is in no table yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnflushedEntry {
    /// The key.
    pub key: Slice,
    /// Its sequence number.
    pub seqno: u64,
    /// The value, even if it has expired; `None` for a delete.
    pub value: Option<Slice>,
    /// Whether the value is an operand of [`Keyspace::merge`](crate::Keyspace::merge).
    pub is_operand: bool,
}

/// The entries of a [`View`] that are in no table yet.
pub struct Unflushed {
    /// Visited from the last to the first.
    cursors: Vec<MemtableCursor>,
    started: bool,
    seqno: SeqNo,
}

impl Iterator for Unflushed {
    type Item = UnflushedEntry;

    fn next(&mut self) -> Option<UnflushedEntry> {
        loop {
            let cursor = self.cursors.last_mut()?;
            let valid = if self.started { cursor.next() } else { cursor.first() };
            self.started = valid;
            if !valid {
                self.cursors.pop();
                continue;
            }
            let trailer = cursor.trailer();
            if trailer.seqno() <= self.seqno {
                let value =
                    Entry::shared(Found { trailer, value: cursor.value_slice() }).and_then(Entry::bytes);
                let (key, is_operand) = (cursor.key_slice(), is_operand(trailer));
                return Some(UnflushedEntry { key, seqno: trailer.seqno(), value, is_operand });
            }
        }
    }
}

impl fmt::Debug for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View")
            .field("seqno", &self.seqno)
            .field("tables", &self.tables)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Unflushed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unflushed").field("memtables_left", &self.cursors.len()).finish_non_exhaustive()
    }
}
