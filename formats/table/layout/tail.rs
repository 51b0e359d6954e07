//! [`Tail`]: the end of a file. A reader reads it first.

use super::lines::PAGE;
use super::sections::{self, Section, Sections};
use super::stored;
use crate::codec::compression::MAX_PLAIN_LEN;
use crate::footer::{FOOTER_LEN, Features, Footer};
use crate::{BlockSource, FormatId, Properties, Result, Slice, TableError};

/// Opening a file that is not mapped reads this many bytes from its end in one call.
const TAIL: u64 = 16 << 10;

/// The end of a table: its footer, its section table, and the bytes that were read for them.
#[derive(Debug)]
pub struct Tail {
    start: u64,
    bytes: Slice,
    /// The footer.
    pub footer: Footer,
    /// The section table.
    pub sections: Sections,
    /// Whether the table has unknown features that allow reading but not writing.
    pub read_only: bool,
}

/// The format, version and features that a reader accepts when it opens a table.
#[derive(Clone, Copy, Debug)]
pub struct Expected {
    /// The number of the format.
    pub format: FormatId,
    /// The name of the format.
    pub name: &'static str,
    /// The newest known version. Versions begin with 1.
    pub version: u32,
    /// The known features.
    pub features: Features,
}

impl Tail {
    /// Reads the end of a table.
    ///
    /// # Errors
    /// `Corruption` if the file is damaged or is not a table. `Unsupported` if it has another format, an
    /// unknown version, incompatible feature or compression. `Io` if the device failed.
    pub fn read(source: &BlockSource, expected: &Expected) -> Result<Tail> {
        let want = if source.is_mapped() { FOOTER_LEN as u64 } else { TAIL };
        let len = source.len().min(want);
        let start = source.len() - len;
        let bytes = source.read(start, len as usize)?;
        let footer = Footer::decode(&bytes, source.len())?;
        if footer.format != expected.format {
            return Err(TableError::unsupported(format!(
                "the table's format is number {}, not `{}`",
                footer.format, expected.name
            )));
        }
        if footer.version == 0 || footer.version > expected.version {
            return Err(TableError::unsupported(format!(
                "version {} of format `{}`; this Esker reads up to {}; open it with a newer Esker",
                footer.version, expected.name, expected.version
            )));
        }
        let read_only = footer.features.check(&expected.features)?;
        let end = source.len().saturating_sub(FOOTER_LEN as u64);
        let (at, len) = sections::from_footer(&footer.body, end)?;
        let mut tail = Tail { start, bytes, footer, sections: Sections::default(), read_only };
        tail.sections = Sections::decode(&tail.block(source, at, len as u64)?, at)?;
        Ok(tail)
    }

    /// Returns the verified body of the stored block at `offset`. Reads the file only if the block lies
    /// outside the buffered tail.
    ///
    /// # Errors
    /// `Corruption` if the block is damaged, `Unsupported` if this build cannot decompress it, `Io` if the
    /// device failed.
    pub fn block(&self, source: &BlockSource, offset: u64, len: u64) -> Result<Slice> {
        let from = offset.checked_sub(self.start).and_then(|from| usize::try_from(from).ok());
        let part = from
            .zip(usize::try_from(len).ok())
            .and_then(|(from, len)| self.bytes.get(from..from.checked_add(len)?));
        match part {
            // Copy the block, because a sub-slice would keep the whole tail in memory.
            Some(stored) => {
                stored::check(stored, offset)?;
                stored::body(Slice::copy_from(stored), offset)
            }
            None => read_section(source, &Section { kind: 0, offset, len, extra: 0 }),
        }
    }

    /// The table's properties, from the section of this kind.
    ///
    /// # Errors
    /// As [`block`](Tail::block). Also `Corruption` if there is no such section, or its content is malformed.
    pub fn properties(&self, source: &BlockSource, kind: u32) -> Result<Properties> {
        let Some(section) = self.sections.get(kind) else {
            return Err(TableError::corruption(self.sections.at, "the table has no properties"));
        };
        let body = self.block(source, section.offset, section.len)?;
        let mut properties = Properties::decode(&body, section.offset)?;
        properties.read_only = self.read_only;
        Ok(properties)
    }
}

/// Reads a section that consists of one stored block, verifies it and returns its body. Bypasses the cache.
///
/// # Errors
/// `Corruption` if the block is damaged, `Unsupported` if this build cannot decompress it, `Io` if the device
/// failed.
pub fn read_section(source: &BlockSource, section: &Section) -> Result<Slice> {
    let &Section { offset, len, .. } = section;
    let size = usize::try_from(len).ok().filter(|&len| len <= MAX_PLAIN_LEN + stored::FRAME);
    let Some(size) = size else {
        return Err(TableError::corruption(offset, format!("a section claims {len} bytes")));
    };
    let stored = source.read(offset, size)?;
    stored::check(&stored, offset)?;
    stored::body(stored, offset)
}

/// For tools: describes each part of a table in one line, with its offset, its length, and the text that
/// `what` returns.
pub fn describe(
    source: &BlockSource,
    sections: &Sections,
    (name, footer): (&str, &Footer),
    what: impl Fn(&Section) -> Option<String>,
    line: &mut dyn FnMut(String),
) {
    let mut records = sections.records.clone();
    records.sort_by_key(|section| section.offset);
    for section in records {
        let unknown = || format!("a section of kind {}, which this version does not know", section.kind);
        line(format!(
            "{:>12} {:>12}  {}",
            section.offset,
            section.len,
            what(&section).unwrap_or_else(unknown)
        ));
    }
    let footer_at = source.len().saturating_sub(FOOTER_LEN as u64);
    line(format!("{:>12} {:>12}  section table", sections.at, footer_at.saturating_sub(sections.at)));
    line(format!("{footer_at:>12} {FOOTER_LEN:>12}  footer: format {name}, version {}", footer.version));
}

/// Checks that the sections cover the file up to the section table, with no overlaps or holes. Zero padding
/// is allowed before a section if `is_aligned` returns `true` for its kind.
///
/// # Errors
/// `Corruption` if the check fails, `Io` if the device failed.
pub fn check_tiling(
    source: &BlockSource,
    sections: &Sections,
    is_aligned: impl Fn(u32) -> bool,
) -> Result<()> {
    let mut records = sections.records.clone();
    records.sort_by_key(|section| section.offset);
    let mut end = 0;
    for section in records {
        let gap = section.offset.checked_sub(end);
        let allowed = if is_aligned(section.kind) { PAGE as u64 } else { 1 };
        let Some(gap) = gap.filter(|&gap| gap < allowed) else {
            return Err(TableError::corruption(section.offset, "two sections overlap or leave a hole"));
        };
        if gap > 0 && source.read(end, gap as usize)?.iter().any(|&byte| byte != 0) {
            return Err(TableError::corruption(end, "padding is not zero"));
        }
        end = section.end();
    }
    if end != sections.at {
        return Err(TableError::corruption(end, "bytes lie before the section table that no section owns"));
    }
    Ok(())
}
