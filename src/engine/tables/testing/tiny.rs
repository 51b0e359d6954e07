//! [`TinyFormat`]: a very simple table format.

use esker_table::codec::varint::{self, Reader};
use esker_table::key::compare;
use esker_table::{
    BlockSource, Capabilities, FormatId, Found, Fragments, Kind, LookupKey, Properties, RangeTombstone,
    ReadOptions, Result, Run, TableCursor, TableFormat, TableReader, TableSummary, TableWriter, Trailer,
    WriteOptions,
};
use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

/// A file is a series of records: a key, a trailer and a value. A range tombstone is a record too, with its
/// end as the value.
///
/// A reader keeps all keys in memory. It reads the file once for each lookup and each batch, so tests can
/// count these reads and let them fail. A batch stays within one *block* of [`PER_BLOCK`] entries.
#[derive(Debug)]
pub(crate) struct TinyFormat;

pub(crate) const TINY: FormatId = FormatId(900);
const PER_BLOCK: usize = 5;

struct TinyWriter<'a> {
    out: Box<dyn Write + Send + 'a>,
    bytes: Vec<u8>,
    last: Option<(Vec<u8>, Trailer)>,
    properties: Properties,
}

impl TinyWriter<'_> {
    fn record(&mut self, key: &[u8], trailer: Trailer, value: &[u8]) {
        varint::put_bytes(&mut self.bytes, key);
        varint::put(&mut self.bytes, trailer.0);
        varint::put_bytes(&mut self.bytes, value);
    }
}

impl TableWriter for TinyWriter<'_> {
    fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) -> Result<()> {
        if let Some((key, last)) = self.last.replace((user_key.to_vec(), trailer)) {
            assert!(compare(&key, last, user_key, trailer).is_lt());
        }
        self.record(user_key, trailer, value);
        self.properties.widen(user_key, user_key, false);
        self.properties.count(user_key, trailer, value, true);
        Ok(())
    }

    fn add_range_tombstone(&mut self, tombstone: &RangeTombstone) -> Result<()> {
        self.record(&tombstone.start, Trailer::new(tombstone.seqno, Kind::RangeDelete), &tombstone.end);
        self.properties.count_range_tombstone(tombstone);
        Ok(())
    }

    fn estimated_size(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn entries(&self) -> u64 {
        self.properties.entries
    }

    fn finish(mut self: Box<Self>, _: Vec<(String, Vec<u8>)>) -> Result<TableSummary> {
        self.out.write_all(&self.bytes)?;
        Ok(TableSummary { file_size: self.bytes.len() as u64, properties: self.properties })
    }
}

struct TinyReader {
    source: BlockSource,
    /// The key and the trailer of each entry, and where its value lies in the file.
    entries: Vec<(Vec<u8>, Trailer, Range<usize>)>,
    tombstones: Arc<Fragments>,
    properties: Properties,
}

impl TinyReader {
    /// The index of the first entry at or after this position.
    fn index_of(&self, key: &[u8], trailer: Trailer) -> usize {
        self.entries.partition_point(|(k, t, _)| compare(k, *t, key, trailer).is_lt())
    }

    fn load(&self, indexes: Range<usize>, run: &mut Run) -> Result<()> {
        run.clear();
        if !indexes.is_empty() {
            run.begin(self.source.read(0, self.source.len() as usize)?);
        }
        for (key, trailer, value) in &self.entries[indexes] {
            run.push([&key[..]], *trailer, value.start, value.len());
        }
        Ok(())
    }
}

impl TableReader for TinyReader {
    fn properties(&self) -> &Properties {
        &self.properties
    }

    fn get(&self, key: &LookupKey<'_>, _: &ReadOptions) -> Result<Option<Found>> {
        let (at, mut run) = (self.index_of(key.user_key, key.trailer()), Run::new());
        self.load(at..self.entries.len().min(at + 1), &mut run)?;
        let is_found = !run.is_empty() && run.key(0) == key.user_key;
        Ok(is_found.then(|| Found { trailer: run.trailer(0), value: run.value_slice(0) }))
    }

    fn may_contain(&self, _: u64) -> Result<bool> {
        Ok(true)
    }

    fn cursor(self: Arc<Self>, _: &ReadOptions) -> Box<dyn TableCursor> {
        Box::new(TinyCursor { reader: self, batch: 0..0 })
    }

    fn range_tombstones(&self) -> Result<Arc<Fragments>> {
        Ok(self.tombstones.clone())
    }

    fn estimated_offset(&self, user_key: &[u8]) -> u64 {
        let entry = self.entries.get(self.index_of(user_key, Trailer::FIRST));
        entry.map_or(self.source.len(), |(.., value)| value.start as u64)
    }

    fn split_points(&self, _: usize) -> Result<Vec<Vec<u8>>> {
        Ok(Vec::new())
    }

    fn verify(&self) -> Result<()> {
        Ok(())
    }

    fn heap_bytes(&self) -> usize {
        0
    }

    fn describe(&self, _: &mut dyn FnMut(String)) -> Result<()> {
        Ok(())
    }
}

struct TinyCursor {
    reader: Arc<TinyReader>,
    /// The indexes of the entries that were returned last.
    batch: Range<usize>,
}

impl TinyCursor {
    fn forward(&mut self, from: usize, run: &mut Run, want: usize) -> Result<()> {
        let to = (from + want.clamp(1, PER_BLOCK - from % PER_BLOCK)).min(self.reader.entries.len());
        self.reader.load(from..to, run).map(|()| self.batch = from..to)
    }

    fn backward(&mut self, to: usize, run: &mut Run, want: usize) -> Result<()> {
        let from = to.saturating_sub(want.max(1)).max(to.saturating_sub(1) / PER_BLOCK * PER_BLOCK);
        self.reader.load(from..to, run).map(|()| self.batch = from..to)
    }
}

impl TableCursor for TinyCursor {
    fn seek(&mut self, key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        self.forward(self.reader.index_of(key, trailer), run, want)
    }

    fn seek_before(&mut self, key: &[u8], trailer: Trailer, run: &mut Run, want: usize) -> Result<()> {
        self.backward(self.reader.index_of(key, trailer), run, want)
    }

    fn first(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.forward(0, run, want)
    }

    fn last(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.backward(self.reader.entries.len(), run, want)
    }

    fn next(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.forward(self.batch.end, run, want)
    }

    fn prev(&mut self, run: &mut Run, want: usize) -> Result<()> {
        self.backward(self.batch.start, run, want)
    }
}

impl TableFormat for TinyFormat {
    fn id(&self) -> FormatId {
        TINY
    }

    fn name(&self) -> &'static str {
        "tiny"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::ALL
    }

    fn writer<'a>(
        &self,
        out: Box<dyn Write + Send + 'a>,
        _: &WriteOptions,
    ) -> Result<Box<dyn TableWriter + 'a>> {
        Ok(Box::new(TinyWriter { out, bytes: Vec::new(), last: None, properties: Properties::default() }))
    }

    /// The test wrote the file itself, so nothing is checked.
    fn open(&self, source: BlockSource) -> Result<Arc<dyn TableReader>> {
        let file = source.read(0, source.len() as usize)?;
        let (mut reader, mut entries, mut tombstones) = (Reader::new(&file), Vec::new(), Vec::new());
        while let Some(key) = reader.bytes().map(<[u8]>::to_vec) {
            let (trailer, value) = (Trailer(reader.varint().unwrap()), reader.bytes().unwrap());
            let end = file.len() - reader.rest().len();
            if trailer.kind() == Some(Kind::RangeDelete) {
                tombstones.push(RangeTombstone { start: key, end: value.to_vec(), seqno: trailer.seqno() });
            } else {
                entries.push((key, trailer, end - value.len()..end));
            }
        }
        let tombstones = Arc::new(Fragments::new(tombstones));
        Ok(Arc::new(TinyReader { source, entries, tombstones, properties: Properties::default() }))
    }
}
