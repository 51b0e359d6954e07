//! [`Output`]: the append-only output file of a table writer. After one failure, it rejects all further
//! writes.

use super::lines::{alignment, paginate};
use super::sections::{self, Section, Sections};
use super::stored::{self, Flags, Storage};
use crate::codec::Compression;
use crate::codec::compression::MAX_PLAIN_LEN;
use crate::footer::{FOOTER_LEN, Features, Footer};
use crate::{FormatId, Properties, Result, TableError};
use std::io::{self, Write};

/// The file of a table that is being written.
pub struct Output<'a> {
    out: Box<dyn Write + Send + 'a>,
    offset: u64,
    /// Whether writing the table has failed. The file is then incomplete, and nothing more may be written.
    failed: bool,
    framed: Vec<u8>,
}

impl<'a> Output<'a> {
    /// Creates an output that writes a new table to `out`.
    pub fn new(out: Box<dyn Write + Send + 'a>) -> Output<'a> {
        Output { out, offset: 0, failed: false, framed: Vec::new() }
    }

    /// The number of bytes written so far.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Marks the table as failed. It cannot be completed any more.
    pub fn fail(&mut self) {
        self.failed = true;
    }

    /// Writes bytes. Returns their offset.
    ///
    /// # Errors
    /// `Io` if writing fails or has failed before.
    pub fn write(&mut self, bytes: &[u8]) -> Result<u64> {
        if self.failed {
            return Err(TableError::Io(io::Error::other("writing this table has failed before")));
        }
        if let Err(error) = self.out.write_all(bytes) {
            self.failed = true;
            return Err(TableError::Io(error));
        }
        let at = self.offset;
        self.offset += bytes.len() as u64;
        Ok(at)
    }

    /// Writes a stored block: the body, compressed if that is worthwhile, in a frame with its checksum.
    /// Returns the offset, the stored length and the number of the compression.
    ///
    /// # Errors
    /// As [`write`](Output::write).
    pub fn write_block(&mut self, body: &[u8], compression: Compression) -> Result<(u64, u32, u8)> {
        let (offset, len, flags) = self.write_block_as(body, Storage::Whole(compression), false)?;
        Ok((offset, len, flags.tag()))
    }

    /// Like [`write_block`](Output::write_block), with the arguments and the result of [`stored::seal_as`].
    ///
    /// # Errors
    /// As [`write`](Output::write).
    pub fn write_block_as(
        &mut self,
        body: &[u8],
        storage: Storage,
        has_entries: bool,
    ) -> Result<(u64, u32, Flags)> {
        if let Err(error) = stored::make_room(body.len(), &mut self.framed) {
            self.failed = true;
            return Err(TableError::Io(error));
        }
        let mut framed = std::mem::take(&mut self.framed);
        let flags = stored::seal_as(body, storage, has_entries, &mut framed);
        let written = self.write(&framed);
        let len = framed.len() as u32;
        // A long block is usually followed by another.
        framed.shrink_to(KEPT.max(2 * body.len()));
        self.framed = framed;
        Ok((written?, len, flags))
    }

    /// Writes a section that is a single stored block. The meaning of `extra` depends on the kind.
    ///
    /// # Errors
    /// As [`write`](Output::write).
    pub fn write_section(&mut self, kind: u32, body: &[u8], extra: u64) -> Result<Section> {
        let (offset, len, _) = self.write_block(body, Compression::None)?;
        Ok(Section { kind, offset, len: u64::from(len), extra })
    }

    /// Writes a section that consists of [lines](super::lines), after the zeros that align it.
    ///
    /// # Errors
    /// As [`write`](Output::write).
    pub fn write_lines(&mut self, kind: u32, lines: &[u8], extra: u64) -> Result<Section> {
        let pages = paginate(lines);
        self.align(alignment(pages.len()))?;
        Ok(Section { kind, offset: self.write(&pages)?, len: pages.len() as u64, extra })
    }

    /// Stores the collectors' output, `collected`, in `properties`, and writes the properties as a section of
    /// this `kind`.
    ///
    /// # Errors
    /// `Invalid` if two collectors have the same name or their output is too long; otherwise as
    /// [`write`](Output::write).
    pub fn write_properties(
        &mut self,
        kind: u32,
        properties: &mut Properties,
        collected: Vec<(String, Vec<u8>)>,
    ) -> Result<Section> {
        properties.set_collected(collected)?;
        let mut body = Vec::new();
        properties.encode(&mut body);
        if body.len() > MAX_PLAIN_LEN {
            return Err(TableError::invalid("the collected bytes are too long"));
        }
        self.write_section(kind, &body, 0)
    }

    /// Writes zeros up to a multiple of `align`.
    ///
    /// # Errors
    /// As [`write`](Output::write).
    pub fn align(&mut self, align: u64) -> Result<()> {
        let padding = self.offset.next_multiple_of(align) - self.offset;
        self.write(&vec![0; padding as usize]).map(drop)
    }

    /// Completes the table: writes the section table and the footer. Returns the length of the file.
    ///
    /// # Errors
    /// As [`write`](Output::write).
    pub fn finish(
        mut self,
        format: FormatId,
        version: u32,
        features: Features,
        mut records: Vec<Section>,
    ) -> Result<u64> {
        records.sort_by_key(|section| section.kind);
        let table = Sections { at: self.offset, records }.encode();
        let (offset, len, _) = self.write_block(&table, Compression::None)?;
        let body = sections::footer_body(offset, len);
        self.write(&Footer { format, version, features, body }.encode())?;
        debug_assert_eq!(self.offset, offset + u64::from(len) + FOOTER_LEN as u64);
        self.flush()
    }

    /// Ends the file. Returns its length.
    ///
    /// # Errors
    /// As [`write`](Output::write).
    pub fn flush(mut self) -> Result<u64> {
        self.out.flush().map_err(TableError::Io)?;
        Ok(self.offset)
    }
}

/// The capacity that the block buffer retains after a short block, in bytes.
const KEPT: usize = 64 << 10;
