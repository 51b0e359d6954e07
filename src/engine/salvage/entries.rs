//! Streams of entries: reads tables past their damaged blocks, and merges several streams.

use crate::entry::{is_in_tables, is_operand, is_pointer, oldest_seqno};
use crate::error::Error;
use crate::manifest::FileMeta;
use esker_table::key::compare;
use esker_table::{
    Fragments, ReadOptions, Run, SeqNo, Slice, TableCursor, TableError, TableReader, Trailer, Verify,
};
use std::cmp::{Ordering, Reverse};
use std::collections::{BinaryHeap, VecDeque};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// How many entries of a table are read at a time.
const RUN_ENTRIES: usize = 16;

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
pub(crate) fn value_among<'e>(entries: &'e [Entry], key: &[u8], seqno: SeqNo) -> Option<&'e Slice> {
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

/// The intact entries of a table, ascending. The table is read in parts of about one block. If a part cannot
/// be read to its end, the rest is read backwards from its end, so that only damaged blocks are lost.
pub(crate) struct TableEntries {
    cursor: Box<dyn TableCursor>,
    run: Run,
    /// Keys that divide the table into parts.
    points: Vec<Vec<u8>>,
    part: usize,
    queue: VecDeque<Entry>,
    /// The last entry read, to check the order across parts.
    last: Option<Entry>,
    seqno_override: Option<SeqNo>,
    /// Entries outside of the bounds in this record do not count.
    bounds: Option<Arc<FileMeta>>,
    /// The damage that was skipped.
    pub(crate) problems: Vec<TableError>,
}

impl TableEntries {
    pub(crate) fn new(
        reader: &Arc<dyn TableReader>,
        seqno_override: Option<SeqNo>,
        bounds: Option<Arc<FileMeta>>,
    ) -> TableEntries {
        let options =
            ReadOptions::default().with_verify(Verify::Always).with_fill_cache(false).with_sequential(true);
        let parts = usize::try_from(reader.properties().data_blocks).unwrap_or(usize::MAX);
        let mut problems = Vec::new();
        let points = reader.split_points(parts.clamp(1, 1 << 20)).unwrap_or_else(|error| {
            problems.push(error);
            Vec::new()
        });
        TableEntries {
            cursor: Arc::clone(reader).cursor(&options),
            run: Run::new(),
            points,
            part: 0,
            queue: VecDeque::new(),
            last: None,
            seqno_override,
            bounds,
            problems,
        }
    }

    pub(crate) fn next(&mut self) -> Option<Entry> {
        loop {
            while let Some(mut entry) = self.queue.pop_front() {
                if self.bounds.as_ref().is_some_and(|bounds| !bounds.contains(&entry.key)) {
                    continue;
                }
                if let Some(seqno) = self.seqno_override {
                    entry.trailer = entry.trailer.with_seqno(seqno);
                }
                return Some(entry);
            }
            if self.part > self.points.len() {
                return None;
            }
            self.read_part();
            self.part += 1;
        }
    }

    fn read_part(&mut self) {
        let from = self.part.checked_sub(1).map(|i| self.points[i].clone());
        let to = self.points.get(self.part).cloned();
        let mut found = Vec::new();
        if let Err(error) = self.forward(from.as_deref(), to.as_deref(), &mut found) {
            self.note(error);
            let mut rest = Vec::new();
            if let Err(error) = self.backward(from.as_deref(), to.as_deref(), found.last(), &mut rest) {
                self.note(error);
            }
            found.extend(rest.into_iter().rev());
        }
        if let Some(last) = found.last() {
            self.last = Some(last.clone());
        }
        self.queue.extend(found);
    }

    fn note(&mut self, error: TableError) {
        // A table may have a million damaged blocks. Their first few say enough, but a shortage must be seen.
        let has_room = self.problems.len() < MAX_PROBLEMS || check_shortage(Path::new(""), &error).is_err();
        if has_room && self.problems.iter().all(|known| known.to_string() != error.to_string()) {
            self.problems.push(error);
        }
    }

    /// Reads a part from its start until its end or an error.
    fn forward(
        &mut self,
        from: Option<&[u8]>,
        to: Option<&[u8]>,
        found: &mut Vec<Entry>,
    ) -> Result<(), TableError> {
        match from {
            Some(key) => self.cursor.seek(key, Trailer::FIRST, &mut self.run, RUN_ENTRIES)?,
            None => self.cursor.first(&mut self.run, RUN_ENTRIES)?,
        }
        while !self.run.is_empty() {
            for i in 0..self.run.len() {
                if to.is_some_and(|to| self.run.key(i) >= to) {
                    return Ok(());
                }
                let entry = entry_at(&self.run, i);
                if found.last().or(self.last.as_ref()).is_some_and(|before| before.order(&entry).is_ge()) {
                    return Err(TableError::corruption(0, "its entries are out of order"));
                }
                if !is_in_tables(entry.trailer) {
                    return Err(TableError::corruption(0, format!("an entry of kind {:?}", entry.trailer)));
                }
                found.push(entry);
            }
            self.cursor.next(&mut self.run, RUN_ENTRIES)?;
        }
        Ok(())
    }

    /// Reads a part backwards from its end until an error, or until it meets `reached`, the last entry that
    /// the forward pass read.
    fn backward(
        &mut self,
        from: Option<&[u8]>,
        to: Option<&[u8]>,
        reached: Option<&Entry>,
        rest: &mut Vec<Entry>,
    ) -> Result<(), TableError> {
        let reached = reached.or(self.last.as_ref());
        match to {
            Some(key) => self.cursor.seek_before(key, Trailer::FIRST, &mut self.run, RUN_ENTRIES)?,
            None => self.cursor.last(&mut self.run, RUN_ENTRIES)?,
        }
        while !self.run.is_empty() {
            for i in (0..self.run.len()).rev() {
                let entry = entry_at(&self.run, i);
                let again = reached.is_some_and(|reached| entry.order(reached).is_le());
                let outside = from.is_some_and(|from| &entry.key[..] < from);
                let inverted = rest.last().is_some_and(|next: &Entry| entry.order(next).is_ge());
                if again || outside || inverted {
                    return Ok(());
                }
                rest.push(entry);
            }
            self.cursor.prev(&mut self.run, RUN_ENTRIES)?;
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
