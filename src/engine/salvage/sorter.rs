//! [`Sorter`]: sorts salvaged entries within a bound of memory. What does not fit goes to spills.

use super::entries::{Entry, Merge, Stream, TableEntries, value_among};
use crate::encryption::{Keys, TableOutput};
use crate::error::{Error, Result};
use crate::fs::filename::FileName;
use crate::fs::{Env, LazyFile};
use esker_format_block::BlockFormat;
use esker_table::{
    BlockSource, LookupKey, ReadOptions, SeqNo, Slice, TableFormat, TableReader, WriteOptions,
};
use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

/// A running sort may take this share of the budget, and so may all finished ones together.
const SHARES: usize = 8;

/// So many spills of one size are merged into one, because each takes buffers while it is read.
const FAN_IN: usize = 8;

/// The memory of an entry beside its key and value, with the slack of a growing vector.
const ENTRY_BYTES: usize = 2 * size_of::<Entry>() + 32;

/// The memory and the files that sorts may use. Dropping it removes the files.
pub(crate) struct Scratch {
    env: Arc<dyn Env>,
    dir: PathBuf,
    keys: Keys,
    share: usize,
    /// How much more memory finished sorts may keep.
    room: Cell<usize>,
    new_number: Box<dyn Fn() -> u64>,
    spills: RefCell<Vec<PathBuf>>,
    has_failed: Cell<bool>,
}

/// Ascending entries without duplicates.
pub(crate) enum Sorted {
    InMemory(Vec<Entry>),
    Spilled(PathBuf, Arc<dyn TableReader>),
}

/// A sort that takes entries.
pub(crate) struct Sorter<'a> {
    scratch: &'a Scratch,
    entries: Vec<Entry>,
    bytes: usize,
    /// Each list has spills that are [`FAN_IN`] times as large as those of the one before.
    spills: Vec<Vec<Sorted>>,
}

impl Scratch {
    /// `new_number` gives each spill a number that no other spill in `dir` has.
    pub(crate) fn new(
        env: &Arc<dyn Env>,
        dir: &Path,
        keys: &Keys,
        budget: usize,
        new_number: impl Fn() -> u64 + 'static,
    ) -> Scratch {
        Scratch {
            env: Arc::clone(env),
            dir: dir.to_owned(),
            keys: keys.clone(),
            share: budget / SHARES,
            room: Cell::new(budget / SHARES),
            new_number: Box::new(new_number),
            spills: RefCell::default(),
            has_failed: Cell::new(false),
        }
    }

    /// Whether a sort could not write or read a spill. Such an error says nothing about the sorted table.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.get()
    }

    pub(crate) fn sorter(&self) -> Sorter<'_> {
        Sorter { scratch: self, entries: Vec::new(), bytes: 0, spills: Vec::new() }
    }

    /// Merges `parts` into one spill, and removes their files.
    fn merge(&self, parts: Vec<Sorted>) -> Result<Sorted> {
        let paths = Vec::from_iter(parts.iter().filter_map(|part| match part {
            Sorted::InMemory(_) => None,
            Sorted::Spilled(path, _) => Some(path.clone()),
        }));
        let mut merge = Merge::new(parts.into_iter().map(Sorted::into_stream).collect(), &Some);
        let merged = self.spill(std::iter::from_fn(|| merge.next()))?;
        merge.check(&self.dir)?;
        drop(merge);
        for path in paths {
            self.env.remove_file(&path).map_err(|error| Error::io(&path, "remove", error))?;
        }
        Ok(merged)
    }

    /// Writes ascending entries to a spill.
    fn spill(&self, entries: impl Iterator<Item = Entry>) -> Result<Sorted> {
        let path = FileName::Spill((self.new_number)()).path(&self.dir);
        self.spills.borrow_mut().push(path.clone());
        let failed = |error| Error::table(&path, error);
        let mut output =
            TableOutput::create(&*self.env, &path, &self.keys).map_err(|e| Error::io(&path, "create", e))?;
        let options = WriteOptions::default().with_filter_bits(0);
        let mut writer =
            BlockFormat::new().writer(Box::new(Appender(&mut output)), &options).map_err(failed)?;
        for entry in entries {
            writer.add(&entry.key, entry.trailer, &entry.value).map_err(failed)?;
        }
        let written = writer.finish(Vec::new()).map_err(failed)?.file_size;
        let finished = output.finish(written).map_err(|e| Error::io(&path, "write", e))?;
        let file = LazyFile::open(&self.env, &path).map_err(|e| Error::io(&path, "open", e))?;
        let bytes = self.keys.salvage_table(file, &path, Some((finished.len, finished.key_source)))?.bytes;
        let reader = BlockFormat::new().open(BlockSource::new(bytes)).map_err(failed)?;
        Ok(Sorted::Spilled(path, reader))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        for path in self.spills.get_mut() {
            // The next opening removes a spill that stays.
            let _ = self.env.remove_file(path);
        }
    }
}

impl Sorter<'_> {
    pub(crate) fn push(&mut self, entry: Entry) -> Result<()> {
        self.bytes += entry.key.len() + entry.value.len() + ENTRY_BYTES;
        // The value may share the memory of a whole block.
        self.entries.push(Entry { value: Slice::copy_from(&entry.value), ..entry });
        if self.bytes > self.scratch.share {
            self.spill_entries().inspect_err(|_| self.scratch.has_failed.set(true))?;
        }
        Ok(())
    }

    fn spill_entries(&mut self) -> Result<()> {
        let mut spill = self.scratch.spill(self.take_sorted().into_iter())?;
        for alike in &mut self.spills {
            alike.push(spill);
            if alike.len() < FAN_IN {
                return Ok(());
            }
            spill = self.scratch.merge(std::mem::take(alike))?;
        }
        self.spills.push(vec![spill]);
        Ok(())
    }

    fn take_sorted(&mut self) -> Vec<Entry> {
        let mut entries = std::mem::take(&mut self.entries);
        entries.sort_unstable_by(Entry::order);
        entries.dedup_by(|a, b| a.order(b).is_eq());
        self.bytes = 0;
        entries
    }

    pub(crate) fn finish(mut self) -> Result<Sorted> {
        let room = self.scratch.room.get().checked_sub(self.bytes);
        let rest = Sorted::InMemory(self.take_sorted());
        if let Some(room) = room.filter(|_| self.spills.is_empty()) {
            self.scratch.room.set(room);
            return Ok(rest);
        }
        let parts = self.spills.into_iter().flatten().chain([rest]).collect();
        self.scratch.merge(parts).inspect_err(|_| self.scratch.has_failed.set(true))
    }
}

impl Sorted {
    pub(crate) fn len(&self) -> u64 {
        match self {
            Sorted::InMemory(entries) => entries.len() as u64,
            Sorted::Spilled(_, reader) => reader.properties().entries,
        }
    }

    /// The value that `key` has at the sequence number `seqno`, or else at 0.
    pub(crate) fn value(&self, key: &[u8], seqno: SeqNo) -> Result<Option<Slice>> {
        let (path, reader) = match self {
            Sorted::InMemory(entries) => return Ok(value_among(entries, key, seqno).cloned()),
            Sorted::Spilled(path, reader) => (path, reader),
        };
        for seqno in [seqno, 0] {
            let found = reader.get(&LookupKey::new(key, seqno), &ReadOptions::default());
            let found = found.map_err(|error| Error::table(path, error))?;
            if let Some(found) = found.filter(|found| found.trailer.seqno() == seqno) {
                return Ok(Some(found.value));
            }
        }
        Ok(None)
    }

    pub(crate) fn into_stream(self) -> Stream {
        match self {
            Sorted::InMemory(entries) => Stream::Sorted(entries.into_iter()),
            Sorted::Spilled(_, reader) => Stream::Table(Box::new(TableEntries::new(&reader, None, None))),
        }
    }
}

impl fmt::Debug for Sorted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sorted").field("len", &self.len()).finish_non_exhaustive()
    }
}

/// Writes the output of a table's writer to the file.
pub(crate) struct Appender<'a>(pub(crate) &'a mut TableOutput);

impl io::Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.append(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
