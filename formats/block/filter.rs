//! The Bloom filter of a table. It consists of lines of 64 bytes, and a lookup reads one.
//!
//! Each line ends with its own checksum. So a lookup in a mapped table copies and verifies 64 bytes, and
//! needs no cache. Tables of version 1 have a checksum for each [page](esker_table::layout::lines) instead.

use crate::sections;
use esker_table::codec::short_checksums::crc32c_each;
use esker_table::filter::BloomBuilder;
use esker_table::filter::bloom::{LINE, line_may_contain, line_of};
use esker_table::layout::lines::{Lines, PAGE, alignment};
use esker_table::layout::output::Output;
use esker_table::layout::sections::{Section, Sections};
use esker_table::{BlockSource, Result, Slice, TableError};

/// The bytes of a line before its checksum.
const BITS: usize = LINE - size_of::<u32>();

/// A file that is read by position is read and cached in pages of this many lines.
const PAGE_LINES: u32 = (PAGE / LINE) as u32;

/// The checksum begins with the number of the line. So a line at another's place denies no key.
#[inline]
fn checksum(line: &[u8; LINE], number: u32) -> [u8; LINE - BITS] {
    let [checksum] = crc32c_each(number, std::array::from_ref(bits(line)));
    checksum.to_le_bytes()
}

#[inline]
fn bits(line: &[u8; LINE]) -> &[u8; BITS] {
    &line.as_chunks().0[0]
}

#[inline]
fn has_bits(line: &[u8; LINE], probes: u32, hash: u64) -> bool {
    line_may_contain(bits(line), probes, hash)
}

/// The approximate length of the filter for these keys, in bytes.
pub(crate) fn estimate(keys: &BloomBuilder, bits_per_key: u32) -> usize {
    keys.built_len(bits_per_key) / BITS * LINE
}

/// Writes the filter, unless it would be empty.
pub(crate) fn write(keys: &BloomBuilder, bits_per_key: u32, out: &mut Output<'_>) -> Result<Option<Section>> {
    let Some((mut lines, probes)) = keys.build_lines(bits_per_key, BITS) else { return Ok(None) };
    for (number, line) in (0..).zip(&mut lines) {
        let checksum = checksum(line, number);
        line[BITS..].copy_from_slice(&checksum);
    }
    let bytes = lines.as_flattened();
    out.align(alignment(bytes.len()))?;
    let extra = lines.len() as u64 | u64::from(probes) << 32;
    Ok(Some(Section { kind: sections::FILTER, offset: out.write(bytes)?, len: bytes.len() as u64, extra }))
}

/// An open filter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Filter {
    offset: u64,
    /// The number of lines, at least 1.
    count: u32,
    probes: u32,
    /// Set in a table of version 1.
    paged: Option<Lines>,
}

impl Filter {
    /// Opens the filter of a table, if it has one.
    ///
    /// # Errors
    /// `Corruption` if its section is malformed.
    pub(crate) fn open(sections: &Sections) -> Result<Option<Filter>> {
        let found = sections.get(sections::FILTER).or(sections.get(sections::PAGED_FILTER));
        let Some(Section { kind, offset, len, extra }) = found else { return Ok(None) };
        let (count, probes) = (extra as u32, extra >> 32);
        if probes > 255 {
            return Err(TableError::corruption(offset, format!("a filter claims {probes} probes")));
        }
        let mut filter = Filter { offset, count, probes: probes as u32, paged: None };
        if kind == sections::PAGED_FILTER {
            filter.paged = Some(Lines::open(offset, len, count)?);
        } else if count == 0 || u64::from(count) * LINE as u64 != len {
            return Err(TableError::corruption(offset, format!("{count} lines do not fill {len} bytes")));
        }
        Ok(Some(filter))
    }

    #[inline]
    fn offset_of(&self, number: u32) -> u64 {
        self.offset + u64::from(number) * LINE as u64
    }

    /// Whether a key with this hash may be in the table.
    ///
    /// # Errors
    /// `Corruption` or `Io` if its line cannot be read.
    #[inline]
    pub(crate) fn may_contain(&self, hash: u64, source: &BlockSource) -> Result<bool> {
        let number = line_of(hash, self.count);
        if let Some(lines) = &self.paged {
            return lines.with(number, source, |line| line_may_contain(line, self.probes, hash));
        }
        let Some(mapped) = source.mapped(self.offset_of(number), LINE)? else {
            return self.ask_page(number, hash, source);
        };
        let mut line = [0; LINE];
        mapped.copy_to(0, &mut line);
        // Only a denial decides a lookup.
        if has_bits(&line, self.probes, hash) {
            return Ok(true);
        }
        self.check(&line, number)?;
        Ok(false)
    }

    /// Asks line `number` through the cache.
    fn ask_page(&self, number: u32, hash: u64, source: &BlockSource) -> Result<bool> {
        let first = number - number % PAGE_LINES;
        let page = match source.cached(self.offset_of(first)) {
            Some(page) => page,
            None => {
                let page = self.read_page(first, source)?;
                source.keep(self.offset_of(first), &page);
                page
            }
        };
        let line = page.as_chunks().0.get((number - first) as usize);
        Ok(line.is_none_or(|line| has_bits(line, self.probes, hash)))
    }

    /// Reads and checks the page that begins with line `first`.
    fn read_page(&self, first: u32, source: &BlockSource) -> Result<Slice> {
        let lines = PAGE_LINES.min(self.count - first);
        let page = source.read(self.offset_of(first), lines as usize * LINE)?;
        for (line, number) in page.as_chunks().0.iter().zip(first..self.count) {
            self.check(line, number)?;
        }
        Ok(page)
    }

    #[inline]
    fn check(&self, line: &[u8; LINE], number: u32) -> Result<()> {
        if line[BITS..] != checksum(line, number) {
            return Err(wrong_checksum(self.offset_of(number)));
        }
        Ok(())
    }

    /// The length of all lines in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.count as usize * LINE
    }

    /// Reads and checks every line, without the cache.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    pub(crate) fn load(self, source: &BlockSource) -> Result<LoadedFilter> {
        let mut lines = Vec::new();
        lines.try_reserve_exact(self.count as usize).map_err(|error| TableError::Io(error.into()))?;
        if let Some(paged) = &self.paged {
            lines.extend(paged.load(source)?.into_iter().map(Line));
        } else {
            for first in (0..self.count).step_by(PAGE_LINES as usize) {
                lines.extend(self.read_page(first, source)?.as_chunks().0.iter().copied().map(Line));
            }
        }
        Ok(LoadedFilter { filter: self, lines })
    }
}

/// A filter in memory, all of which is verified.
pub(crate) struct LoadedFilter {
    filter: Filter,
    lines: Vec<Line>,
}

/// It fills one line of the processor's cache.
#[repr(align(64))]
struct Line([u8; LINE]);

impl LoadedFilter {
    /// Whether a key with this hash may be in the table.
    #[inline]
    pub(crate) fn may_contain(&self, hash: u64) -> bool {
        let Line(line) = &self.lines[line_of(hash, self.filter.count) as usize];
        match self.filter.paged {
            Some(_) => line_may_contain(line, self.filter.probes, hash),
            None => has_bits(line, self.filter.probes, hash),
        }
    }
}

#[cold]
fn wrong_checksum(at: u64) -> TableError {
    TableError::corruption(at, "a line of the filter has a wrong checksum")
}
