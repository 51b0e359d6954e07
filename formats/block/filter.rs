//! The Bloom filter of a table. It consists of lines of 64 bytes, which lie in
//! [pages](esker_table::layout::lines). Pages are read and verified one at a time.

use crate::sections;
use esker_table::filter::bloom::{LINE, line_may_contain, line_of};
use esker_table::layout::lines::Lines;
use esker_table::layout::output::Output;
use esker_table::layout::sections::Section;
use esker_table::{BlockSource, Result, TableError};

/// Writes a built filter, unless it is empty. The section's `extra` field holds the number of lines in its
/// low 32 bits and the number of probes above them.
pub(crate) fn write(built: &[u8], out: &mut Output<'_>) -> Result<Option<Section>> {
    let Some((&probes, lines)) = built.split_last() else { return Ok(None) };
    let extra = (lines.len() / LINE) as u64 | u64::from(probes) << 32;
    out.write_lines(sections::FILTER, lines, extra).map(Some)
}

/// An open filter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Filter {
    lines: Lines,
    probes: u32,
}

impl Filter {
    /// Opens the filter in `section`.
    ///
    /// # Errors
    /// `Corruption` if the section is malformed.
    pub(crate) fn open(section: &Section) -> Result<Filter> {
        let (count, probes) = (section.extra as u32, section.extra >> 32);
        if probes > 255 {
            return Err(TableError::corruption(section.offset, format!("a filter claims {probes} probes")));
        }
        let lines = Lines::open(section.offset, section.len, count)?;
        Ok(Filter { lines, probes: probes as u32 })
    }

    /// Whether a key with this hash may be in the table.
    ///
    /// # Errors
    /// `Corruption` or `Io` if the page cannot be read.
    #[inline]
    pub(crate) fn may_contain(&self, hash: u64, source: &BlockSource) -> Result<bool> {
        let line = line_of(hash, self.lines.count());
        self.lines.with(line, source, |line| line_may_contain(line, self.probes, hash))
    }

    /// Reads and checks every page, without the cache. Returns a test like `may_contain` that needs no
    /// further read.
    ///
    /// # Errors
    /// `Corruption` or `Io`.
    pub(crate) fn load(self, source: &BlockSource) -> Result<impl Fn(u64) -> bool> {
        let lines = self.lines.load(source)?;
        Ok(move |hash| {
            line_may_contain(&lines[line_of(hash, self.lines.count()) as usize], self.probes, hash)
        })
    }
}
