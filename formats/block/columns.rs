//! [`Columns`]: the codec of the format `block`.

use crate::block::{Block, HEADER, Layout, malformed_header};
use crate::block_builder::BlockBuilder;
use crate::body::Body;
use crate::codec::{BlockCodec, Lookup, NewEntry, Wanted};
use esker_table::{FormatId, Found, LookupKey, Result, Run, Slice, TableError, Trailer, WriteOptions};
use std::ops::Range;

/// A run ends early if its keys would exceed this many bytes in total. A run holds keys in full, so a small
/// block of keys with a long common prefix could otherwise expand to a huge run.
const MAX_RUN_KEYS: usize = 256 << 10;

/// Bodies whose entries lie in [columns](crate::block).
#[derive(Default)]
pub(crate) struct Columns(BlockBuilder);

impl Columns {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Makes `run` hold as many of the first `entries` as fit, and returns their numbers.
#[inline]
fn fill(block: &Block<'_>, body: &Slice, entries: Range<usize>, run: &mut Run) -> Option<Range<usize>> {
    run.begin(body.clone());
    Some(entries.start..block.fill(entries.start, entries.end, run, MAX_RUN_KEYS)?)
}

impl BlockCodec for Columns {
    const ID: FormatId = FormatId::BLOCK;
    const NAME: &'static str = "block";

    fn new(_: &WriteOptions) -> Columns {
        Columns::default()
    }

    #[inline]
    fn add(&mut self, entry: &NewEntry<'_>) -> Result<()> {
        self.0.reserve(entry.value.len()).map_err(TableError::Io)?;
        self.0.add(entry.key, entry.trailer, entry.value);
        Ok(())
    }

    fn size(&self) -> usize {
        self.0.estimate()
    }

    fn size_with(&self, entry: &NewEntry<'_>) -> usize {
        self.0.estimate_with(entry.key, entry.value.len())
    }

    fn finish(&mut self, body: &mut Vec<u8>) {
        self.0.finish(body);
    }

    #[inline]
    fn count(body: &[u8]) -> Option<usize> {
        Some(Block::of(body)?.len())
    }

    fn search(body: &[u8], key: &[u8], trailer: Trailer) -> Option<usize> {
        Block::of(body)?.lower_bound(key, trailer)
    }

    fn read(body: &Slice, entries: Range<usize>, run: &mut Run) -> Option<()> {
        run.begin(body.clone());
        Block::of(body)?.fill(entries.start, entries.end, run, usize::MAX).map(drop)
    }

    #[inline]
    fn get(mut body: impl Body, key: &LookupKey<'_>) -> Result<Lookup> {
        let (at, size) = (body.offset(), body.size());
        let layout = Layout::parse(body.load(0..HEADER)?, size).ok_or_else(|| malformed_header(at))?;
        let columns = body.load(0..layout.values_at())?;
        let block = Block::of_front(columns, at, layout).ok_or_else(|| malformed_header(at))?;
        Ok(match block.ok(block.search(key.user_key, key.trailer()))? {
            (i, true) => {
                let (trailer, value) = (block.trailer(i), block.ok(block.value_range(i))?);
                Lookup::Found(Found { trailer, value: body.into_part(value)? })
            }
            (i, false) if i == block.len() => Lookup::Behind,
            (_, false) => Lookup::Absent,
        })
    }

    fn seek(
        body: &Slice,
        key: &[u8],
        trailer: Trailer,
        wanted: Wanted,
        run: &mut Run,
    ) -> Option<Range<usize>> {
        let block = Block::of(body)?;
        let from = block.lower_bound(key, trailer)?;
        if from == block.len() {
            return Some(from..from);
        }
        fill(&block, body, from..block.len().min(from.saturating_add(wanted.entries)), run)
    }

    fn read_from(body: &Slice, from: usize, wanted: Wanted, run: &mut Run) -> Option<Range<usize>> {
        let block = Block::of(body)?;
        fill(&block, body, from..block.len().min(from.saturating_add(wanted.entries)), run)
    }

    fn read_before(body: &Slice, to: usize, wanted: Wanted, run: &mut Run) -> Option<Range<usize>> {
        let block = Block::of(body)?;
        let mut from = to.saturating_sub(wanted.entries);
        // Most blocks have short keys, so it is rarely necessary to add up their lengths.
        if block.max_key_bytes(to - from) > MAX_RUN_KEYS {
            from = block.fitting_backwards(to, from, MAX_RUN_KEYS)?;
        }
        fill(&block, body, from..to, run)
    }

    fn check(body: &Slice, at: u64) -> Result<()> {
        Block::parse(body, at)?.check()
    }
}
