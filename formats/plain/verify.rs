//! Verification and description of a whole table.

use crate::data::{self, LINE_SUMS, PAGE};
use crate::entry::{EntryLayout, UNIT};
use crate::hash::HashBuilder;
use crate::index::IndexBuilder;
use crate::reader::{Body, PlainTable};
use crate::sections;
use esker_table::key::filter_hash;
use esker_table::layout::entries::Entries;
use esker_table::layout::lines::{LINE, Lines};
use esker_table::layout::sections::Section;
use esker_table::layout::tail::{self, check_tiling};
use esker_table::{BlockSource, Result, TableError, TableReader};

/// The number of bytes that are read at once. A multiple of a page.
const CHUNK: usize = 64 * PAGE;

/// Verifies every meaningful byte of the table. See [`TableReader::verify`].
///
/// Checksums, indexes and properties are all derived from the data. So this function rebuilds them and
/// compares them with the stored ones.
pub(crate) fn verify(table: &PlainTable) -> Result<()> {
    let source = &table.source;
    check_tiling(source, &table.sections, |kind| {
        matches!(kind, sections::CHECKSUMS | sections::HASH | sections::INDEX)
    })?;
    let mut entries = Entries::default();
    if let Some(body) = &table.body {
        verify_body(body, source, &mut entries)?;
    }
    let ranges = table.sections.get(sections::TOMBSTONES);
    let section = table.sections.get(sections::PROPERTIES).unwrap_or_default();
    entries.verify_properties(source, ranges, &section, &table.properties)
}

fn verify_body(body: &Body, source: &BlockSource, entries: &mut Entries) -> Result<()> {
    let (mut hash, mut index) = (HashBuilder::default(), IndexBuilder::default());
    let mut walked = Walked { source, len: body.data.len(), sums: Vec::new(), start: 0, bytes: Vec::new() };
    let mut at = 0;
    while at < body.data.len() {
        let entry = walked.entry(at)?;
        let bad = |what: String| Err(TableError::corruption(at, what));
        let (user_key, value) = (entry.key(&walked.bytes), entry.value_bytes(&walked.bytes));
        if let Err(error) = entries.check(user_key, entry.trailer, value) {
            return bad(format!("an entry that was never to be written: {error}"));
        }
        if walked.bytes[entry.value_end()..entry.end].iter().any(|&byte| byte != 0) {
            return bad("the bytes behind an entry are not zero".to_owned());
        }
        let location = (at / UNIT as u64) as u32;
        let new_key = entries.is_new_key(user_key);
        index.add(user_key, location);
        if new_key && body.hash.is_some() {
            hash.add(filter_hash(user_key), location);
        }
        entries.add(user_key, entry.trailer, value, new_key);
        at = walked.start + entry.end as u64;
    }
    entries.counts.data_bytes = body.data.len();
    entries.counts.data_blocks = data::pages_of(body.data.len());
    let same = |lines: &Lines, expected: &[u8], what: &str| -> Result<()> {
        if lines.load(source)?.as_flattened() != expected {
            return Err(TableError::corruption(lines.offset(), format!("{what} is not that of the entries")));
        }
        Ok(())
    };
    let sums = data::sum_lines(&walked.sums);
    same(&body.data.sums(), &sums, "a page of the data has a wrong checksum, or the list of them")?;
    if let Some(lines) = &body.hash {
        same(lines, &hash.build(), "the hash index")?;
    }
    let groups = index.groups();
    let (prefix, lines) = index.build();
    same(&body.index, &lines, "the ordered index")?;
    if groups != body.groups as usize || prefix != body.prefix[..] {
        return Err(TableError::corruption(body.index.offset(), "the keys do not begin as the index says"));
    }
    Ok(())
}

/// Reads the data from front to back without the cache, and computes the checksums of its pages.
struct Walked<'a> {
    source: &'a BlockSource,
    len: u64,
    sums: Vec<u32>,
    /// The offset of `bytes` in the file.
    start: u64,
    bytes: Vec<u8>,
}

impl Walked<'_> {
    /// Decodes the entry at offset `at`, reading more data until `self.bytes` holds the whole entry.
    fn entry(&mut self, at: u64) -> Result<EntryLayout> {
        loop {
            let end = self.start + self.bytes.len() as u64;
            let decoded = EntryLayout::decode(&self.bytes, (at - self.start) as usize);
            match decoded {
                Some(entry) if entry.end <= self.bytes.len() => return Ok(entry),
                Some(entry) if self.start + entry.end as u64 > self.len => return Err(data::no_entry(at)),
                None if end == self.len => return Err(data::no_entry(at)),
                _ => self.read(at)?,
            }
        }
    }

    /// Reads the next bytes, and drops those before `at`.
    fn read(&mut self, at: u64) -> Result<()> {
        self.bytes.drain(..(at - self.start) as usize);
        self.start = at;
        let end = self.start + self.bytes.len() as u64;
        let len = (self.len - end).min(CHUNK as u64) as usize;
        let read = self.source.read(end, len)?;
        self.sums.extend(read.chunks(PAGE).map(esker_table::codec::checksum::crc32c));
        self.bytes.extend_from_slice(&read);
        Ok(())
    }
}

/// Describes each part of the file in one line.
pub(crate) fn describe(table: &PlainTable, line: &mut dyn FnMut(String)) {
    let what = |section: &Section| {
        let Section { kind, len, extra, .. } = *section;
        Some(match kind {
            sections::DATA => format!("entries in {} pages", data::pages_of(len)),
            sections::CHECKSUMS => format!("checksums of pages: {extra} lines of {LINE_SUMS}"),
            sections::HASH => format!("hash index: {extra} lines of {LINE} bytes"),
            sections::INDEX => {
                format!("ordered index: {} groups; the keys share {} bytes", extra as u32, extra >> 32)
            }
            sections::PREFIX => "what the keys share".to_owned(),
            sections::TOMBSTONES => format!("{} range tombstones", table.properties().range_tombstones),
            sections::PROPERTIES => format!("properties: {}", table.properties().summary()),
            _ => return None,
        })
    };
    tail::describe(&table.source, &table.sections, ("plain", &table.footer), what, line);
}
