//! Streams of entries: reads tables past their damaged blocks, and merges several streams.

use crate::entry::{is_in_tables, is_operand, is_pointer, oldest_seqno};
use crate::error::Error;
use crate::manifest::FileMeta;
use esker_table::key::compare;
use esker_table::{
    Fragments, ReadOptions, Run, SeqNo, Slice, TableCursor, TableError, TableReader, Trailer, Verify,
};
use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// How many entries of a table are read at a time.
const RUN_ENTRIES: usize = 16;

/// A salvage divides a table into at most so many parts.
const MAX_PARTS: usize = 1 << 20;

/// How many damaged parts of a table are named.
const MAX_PROBLEMS: usize = 16;

/// One entry.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) key: Vec<u8>,
    pub(crate) trailer: Trailer,
    pub(crate) value: Slice,
}

impl Entry {
    pub(crate) fn order(&self, other: &Entry) -> Ordering {
        compare(&self.key, self.trailer, &other.key, other.trailer)
    }
}

/// Searches the ascending `entries` of a value table for the value that the entry of `key` with the sequence
/// number `seqno` points to.
pub(super) fn value_among<'e>(entries: &'e [Entry], key: &[u8], seqno: SeqNo) -> Option<&'e Slice> {
    let from = entries.partition_point(|entry| &entry.key[..] < key);
    let mut of_key = entries[from..].iter().take_while(|entry| entry.key == key);
    of_key.find(|entry| [seqno, 0].contains(&entry.trailer.seqno())).map(|entry| &entry.value)
}

/// Fails if a read has only met a [shortage](Error::is_shortage). That says nothing about the table.
pub(super) fn check_shortage(path: &Path, error: &TableError) -> Result<(), Error> {
    let TableError::Io(source) = error else { return Ok(()) };
    let source = source.raw_os_error().map_or_else(|| source.kind().into(), io::Error::from_raw_os_error);
    let error = Error::io(path, "read", source);
    if error.is_shortage() { Err(error) } else { Ok(()) }
}

/// The parts of `tombstones` that lie within the bounds of `table`.
pub(crate) fn clip(tombstones: &Fragments, table: &FileMeta) -> Fragments {
    tombstones.clip(Some(&table.smallest), Some(&table.end()))
}

/// Reads the entries of a table, and holds only a few of them at a time.
pub(crate) struct TableEntries {
    reader: Arc<dyn TableReader>,
    cursor: Box<dyn TableCursor>,
    run: Run,
    /// How many entries of `run` are taken.
    taken: usize,
    /// Where the next read seeks: a key, or the start of the table. `None` to go on.
    seek: Option<Option<Vec<u8>>>,
    /// The highest entry read, to check the order.
    last: Option<Entry>,
    seqno_override: Option<SeqNo>,
    /// Entries outside of the bounds in this record do not count.
    bounds: Option<Arc<FileMeta>>,
    /// The damage that was met.
    pub(crate) problems: Vec<TableError>,
    /// Whether the reader has returned entries in a wrong order. Then they are not all those that were added.
    pub(crate) is_misordered: bool,
}

/// Receives the intact entries of a damaged table.
type Each<'a> = dyn FnMut(Entry) -> Result<(), Error> + 'a;

impl TableEntries {
    pub(crate) fn new(
        reader: &Arc<dyn TableReader>,
        seqno_override: Option<SeqNo>,
        bounds: Option<Arc<FileMeta>>,
    ) -> TableEntries {
        let options =
            ReadOptions::default().with_verify(Verify::Always).with_fill_cache(false).with_sequential(true);
        TableEntries {
            reader: Arc::clone(reader),
            cursor: Arc::clone(reader).cursor(&options),
            run: Run::new(),
            taken: 0,
            seek: Some(None),
            last: None,
            seqno_override,
            bounds,
            problems: Vec::new(),
            is_misordered: false,
        }
    }

    /// The next entry, ascending. Ends at the first damage.
    pub(crate) fn next(&mut self) -> Option<Entry> {
        while self.problems.is_empty() {
            let entry = self.forward(None).map_err(|error| self.note(error)).ok()??;
            if let Some(entry) = self.counted(entry) {
                return Some(entry);
            }
        }
        None
    }

    /// Calls `each` for all intact entries, in any order. The table is read in parts of about one block. If a
    /// part cannot be read to its end, the rest is read backwards, so that only damaged blocks are lost.
    pub(crate) fn salvage(&mut self, each: &mut Each<'_>) -> Result<(), Error> {
        let parts = usize::try_from(self.reader.properties().data_blocks).unwrap_or(usize::MAX);
        let points = self.reader.split_points(parts.clamp(1, MAX_PARTS));
        let points = points.map_err(|error| self.note(error)).unwrap_or_default();
        for part in 0..=points.len() {
            let from = part.checked_sub(1).map(|before| &points[before][..]);
            let to = points.get(part).map(Vec::as_slice);
            self.seek = Some(from.map(<[u8]>::to_vec));
            loop {
                match self.forward(to) {
                    Ok(Some(entry)) => self.counted(entry).into_iter().try_for_each(&mut *each)?,
                    Ok(None) => break,
                    Err(error) => {
                        self.note(error);
                        self.backward(from, to, each)?;
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// The entry as the store counts it, if it does.
    fn counted(&self, entry: Entry) -> Option<Entry> {
        let trailer = self.seqno_override.map_or(entry.trailer, |seqno| entry.trailer.with_seqno(seqno));
        let is_inside = self.bounds.as_ref().is_none_or(|bounds| bounds.contains(&entry.key));
        is_inside.then_some(Entry { trailer, ..entry })
    }

    fn note(&mut self, error: TableError) {
        // A table may have a million damaged blocks. Their first few say enough, but a shortage must be seen.
        let has_room = self.problems.len() < MAX_PROBLEMS || check_shortage(Path::new(""), &error).is_err();
        if has_room && self.problems.iter().all(|known| known.to_string() != error.to_string()) {
            self.problems.push(error);
        }
    }

    /// Reads the next entry, if its key lies before `to`.
    fn forward(&mut self, to: Option<&[u8]>) -> Result<Option<Entry>, TableError> {
        if self.seek.is_some() || (self.taken == self.run.len() && !self.run.is_empty()) {
            self.taken = 0;
            match self.seek.take() {
                Some(Some(key)) => self.cursor.seek(&key, Trailer::FIRST, &mut self.run, RUN_ENTRIES)?,
                Some(None) => self.cursor.first(&mut self.run, RUN_ENTRIES)?,
                None => self.cursor.next(&mut self.run, RUN_ENTRIES)?,
            }
        }
        if self.run.is_empty() || to.is_some_and(|to| self.run.key(self.taken) >= to) {
            return Ok(None);
        }
        let entry = entry_at(&self.run, self.taken);
        self.taken += 1;
        if self.last.as_ref().is_some_and(|before| before.order(&entry).is_ge()) {
            self.is_misordered = true;
            return Err(TableError::corruption(0, "its entries are out of order"));
        }
        if !is_in_tables(entry.trailer) {
            return Err(TableError::corruption(0, format!("an entry of kind {:?}", entry.trailer)));
        }
        self.last = Some(entry.clone());
        Ok(Some(entry))
    }

    /// Reads a part backwards from its end until an error, or until it meets the last entry that was read
    /// forwards.
    fn backward(&mut self, from: Option<&[u8]>, to: Option<&[u8]>, each: &mut Each<'_>) -> Result<(), Error> {
        let reached = self.last.clone();
        let mut later: Option<Entry> = None;
        let mut read = match to {
            Some(key) => self.cursor.seek_before(key, Trailer::FIRST, &mut self.run, RUN_ENTRIES),
            None => self.cursor.last(&mut self.run, RUN_ENTRIES),
        };
        while read.map_err(|error| self.note(error)).is_ok() && !self.run.is_empty() {
            for i in (0..self.run.len()).rev() {
                let entry = entry_at(&self.run, i);
                let again = reached.as_ref().is_some_and(|reached| entry.order(reached).is_le());
                let outside = from.is_some_and(|from| &entry.key[..] < from);
                let inverted = later.as_ref().is_some_and(|later| entry.order(later).is_ge());
                if again || outside || inverted {
                    return Ok(());
                }
                if later.replace(entry.clone()).is_none() {
                    self.last = Some(entry.clone());
                }
                self.counted(entry).into_iter().try_for_each(&mut *each)?;
            }
            read = self.cursor.prev(&mut self.run, RUN_ENTRIES);
        }
        Ok(())
    }
}

fn entry_at(run: &Run, i: usize) -> Entry {
    Entry { key: run.key(i).to_vec(), trailer: run.trailer(i), value: run.value_slice(i) }
}

/// A source of entries.
pub(crate) enum Stream {
    Table(Box<TableEntries>),
    /// Entries in memory, already sorted.
    Sorted(std::vec::IntoIter<Entry>),
}

/// Merges several streams, ascending. Yields only one of several entries with the same key, sequence number
/// and kind. Drops an operand if another entry with the same key and sequence number already includes it, as
/// a combined operand or a value does. A pointer stands for the put with its sequence number.
pub(crate) struct Merge<'a> {
    streams: Vec<Stream>,
    /// Gets each entry first, and may drop it or change its kind.
    mend: &'a dyn Fn(Entry) -> Option<Entry>,
    heads: BinaryHeap<Reverse<Head>>,
    last: Option<(Vec<u8>, Trailer)>,
}

/// The next entry of a stream. The order of the fields is the order of the merge.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    key: Vec<u8>,
    seqno: Reverse<SeqNo>,
    /// The sequence number of the oldest operand that the entry includes.
    oldest: SeqNo,
    trailer: Reverse<Trailer>,
    stream: usize,
    value: Slice,
}

impl<'a> Merge<'a> {
    pub(crate) fn new(streams: Vec<Stream>, mend: &'a dyn Fn(Entry) -> Option<Entry>) -> Merge<'a> {
        let mut merge = Merge { streams, mend, heads: BinaryHeap::new(), last: None };
        (0..merge.streams.len()).for_each(|stream| merge.advance(stream));
        merge
    }

    /// Fails if a stream has skipped anything. All tables in `dir` were intact when they became streams.
    pub(crate) fn check(&self, dir: &Path) -> Result<(), Error> {
        for stream in &self.streams {
            if let Stream::Table(entries) = stream
                && let Some(problem) = entries.problems.first()
            {
                check_shortage(dir, problem)?;
                let what = format!("a table changed or its device failed while it was read: {problem}");
                return Err(Error::corruption(dir, 0, what));
            }
        }
        Ok(())
    }

    fn advance(&mut self, stream: usize) {
        let next = || match &mut self.streams[stream] {
            Stream::Table(entries) => entries.next(),
            Stream::Sorted(entries) => entries.next(),
        };
        if let Some(Entry { key, trailer, value }) = std::iter::from_fn(next).find_map(self.mend) {
            let (seqno, oldest) = (Reverse(trailer.seqno()), oldest_seqno(trailer, &value));
            self.heads.push(Reverse(Head { key, seqno, oldest, trailer: Reverse(trailer), stream, value }));
        }
    }

    pub(crate) fn next(&mut self) -> Option<Entry> {
        loop {
            let Reverse(Head { key, trailer: Reverse(trailer), stream, value, .. }) = self.heads.pop()?;
            let entry = Entry { key, trailer, value };
            self.advance(stream);
            let again = self.last.as_ref().is_some_and(|(key, last)| {
                let is_contained =
                    (is_operand(entry.trailer) || is_pointer(*last)) && last.seqno() == entry.trailer.seqno();
                *key == entry.key && (*last == entry.trailer || is_contained)
            });
            if !again {
                self.last = Some((entry.key.clone(), entry.trailer));
                return Some(entry);
            }
        }
    }
}
