//! [`Dict`]: the codec of the format `dict`. A block has rows, or else the columns of `block`.

use super::builder::RowsBuilder;
use super::layout_choice::LayoutChoice;
use super::rows::{HEADER, Rows, has_rows};
use crate::block::{malformed_entry, malformed_header};
use crate::body::Body;
use crate::codec::{BlockCodec, Lookup, NewEntry, Wanted};
use crate::columns::Columns;
use esker_table::codec::Compression;
use esker_table::layout::stored::Storage;
use esker_table::{FormatId, Found, LookupKey, Result, Run, Slice, TableError, Trailer, WriteOptions};
use std::ops::Range;

/// Collects a block of rows or of columns. At most one of the two has entries.
pub(crate) struct Dict {
    /// If there is one, it takes all entries but those with long values, unless `choice` prefers columns.
    rows: Option<RowsBuilder>,
    columns: Columns,
    choice: LayoutChoice,
    /// How to store the last body, if it had rows.
    storage: Option<Storage>,
}

impl Dict {
    fn begun_rows(&self) -> Option<&RowsBuilder> {
        self.rows.as_ref().filter(|rows| !rows.is_empty())
    }

    fn is_for_rows(&self, entry: &NewEntry<'_>) -> bool {
        !self.choice.wants_columns() && self.rows.as_ref().is_some_and(|rows| rows.takes(entry.value.len()))
    }
}

impl BlockCodec for Dict {
    const ID: FormatId = FormatId::DICT;
    const NAME: &'static str = "dict";

    fn new(options: &WriteOptions) -> Dict {
        Dict {
            rows: RowsBuilder::new(options.block_size, options),
            columns: Columns::default(),
            choice: LayoutChoice::new(options.block_size, options.compression),
            storage: None,
        }
    }

    #[inline]
    fn add(&mut self, entry: &NewEntry<'_>) -> Result<()> {
        let is_row = self.columns.is_empty() && self.is_for_rows(entry);
        let &NewEntry { key, trailer, value, previous_key } = entry;
        match &mut self.rows {
            Some(rows) if is_row => rows.add(previous_key, key, trailer, value),
            _ => self.columns.add(entry)?,
        }
        if self.rows.is_some() {
            self.choice.add(previous_key, key, trailer, value);
        }
        Ok(())
    }

    fn size(&self) -> usize {
        self.begun_rows().map_or_else(|| self.columns.size(), RowsBuilder::estimate)
    }

    /// The table asks only for columns, because rows end by themselves.
    fn size_with(&self, entry: &NewEntry<'_>) -> usize {
        self.columns.size_with(entry)
    }

    #[inline]
    fn ends_before(&self, entry: &NewEntry<'_>) -> Option<bool> {
        Some(self.begun_rows()?.is_full() || !self.is_for_rows(entry))
    }

    fn finish(&mut self, body: &mut Vec<u8>) {
        self.storage = match &mut self.rows {
            Some(rows) if !rows.is_empty() => match rows.finish(body) {
                Compression::None => Some(Storage::InPieces),
                compression => Some(Storage::Whole(compression)),
            },
            _ => {
                self.columns.finish(body);
                None
            }
        };
    }

    fn storage(&self, compression: Compression) -> Storage {
        self.storage.unwrap_or(Storage::Whole(compression))
    }

    fn would_write(&self, body: &[u8], compression: Compression) -> bool {
        match Rows::parse(body) {
            Some(rows) => self.rows.is_some() && rows.was_to_compress() == (compression == Compression::Lz4),
            None => self.columns.would_write(body, compression),
        }
    }

    #[inline]
    fn count(body: &[u8]) -> Option<usize> {
        if !has_rows(body) {
            return Columns::count(body);
        }
        Some(Rows::parse(body)?.len())
    }

    fn search(body: &[u8], key: &[u8], trailer: Trailer) -> Option<usize> {
        if !has_rows(body) {
            return Columns::search(body, key, trailer);
        }
        Rows::parse(body)?.search(key, trailer).map(|(before, _)| before)
    }

    fn read(body: &Slice, entries: Range<usize>, run: &mut Run) -> Option<()> {
        if !has_rows(body) {
            return Columns::read(body, entries, run);
        }
        let rows = Rows::parse(body)?;
        rows.fill(body, entries.start, entries.end, run)?;
        rows.finish_values(run, false, 0)
    }

    #[inline]
    fn get(mut body: impl Body, key: &LookupKey<'_>) -> Result<Lookup> {
        let at = body.offset();
        let header = body.load(0..HEADER)?;
        if !has_rows(header) {
            return Columns::get(body, key);
        }
        let front = Rows::front_len(header).ok_or_else(|| malformed_header(at))?;
        let rows = Rows::parse(body.load(0..front)?).ok_or_else(|| malformed_header(at))?;
        let hit = match rows.search(key.user_key, key.trailer()).ok_or_else(|| malformed_entry(at))? {
            (_, Some(hit)) => hit,
            (i, None) if i == rows.len() => return Ok(Lookup::Behind),
            (_, None) => return Ok(Lookup::Absent),
        };
        let value = rows.values().get(body, hit.value)?;
        Ok(Lookup::Found(Found { trailer: hit.trailer, value }))
    }

    #[inline]
    fn seek(
        body: &Slice,
        key: &[u8],
        trailer: Trailer,
        wanted: Wanted,
        run: &mut Run,
    ) -> Option<Range<usize>> {
        if !has_rows(body) {
            return Columns::seek(body, key, trailer, wanted, run);
        }
        let rows = Rows::parse(body)?;
        let entries = rows.seek(body, (key, trailer), run, wanted.entries)?;
        if !entries.is_empty() {
            rows.finish_values(run, wanted.may_stay_coded, wanted.at)?;
        }
        Some(entries)
    }

    #[inline]
    fn read_from(body: &Slice, from: usize, wanted: Wanted, run: &mut Run) -> Option<Range<usize>> {
        if !has_rows(body) {
            return Columns::read_from(body, from, wanted, run);
        }
        let rows = Rows::parse(body)?;
        let to = rows.end_of_run(from, wanted.entries);
        rows.fill(body, from, to, run)?;
        rows.finish_values(run, wanted.may_stay_coded, wanted.at)?;
        Some(from..to)
    }

    #[inline]
    fn read_before(body: &Slice, to: usize, wanted: Wanted, run: &mut Run) -> Option<Range<usize>> {
        if !has_rows(body) {
            return Columns::read_before(body, to, wanted, run);
        }
        let rows = Rows::parse(body)?;
        let from = Rows::start_of_run(to.saturating_sub(wanted.entries), to);
        rows.fill(body, from, to, run)?;
        rows.finish_values(run, wanted.may_stay_coded, wanted.at)?;
        Some(from..to)
    }

    fn check(body: &Slice, at: u64) -> Result<()> {
        if !has_rows(body) {
            return Columns::check(body, at);
        }
        let rows = Rows::parse(body).ok_or_else(|| malformed_header(at))?;
        let mut run = Run::new();
        rows.fill(body, 0, rows.len(), &mut run).ok_or_else(|| malformed_entry(at))?;
        rows.check(&run).ok_or_else(|| TableError::corruption(at, "the rows of a block are malformed"))
    }
}
