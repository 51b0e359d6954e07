//! The section table: where each part of a table lies. The footer points to it. Each format defines its own
//! kinds of sections.
//!
//! ```text
//!   footer body     0  offset of the section table's stored block   u64
//!                   8  its length, frame included                   u32
//!                  12  zero                                         20 B
//!
//!   section table   one record for each section, kinds ascending; a reader skips kinds it does not know
//!                   0  kind     u32
//!                   4  zero     u32
//!                   8  offset   u64
//!                  16  length   u64   frames included
//!                  24  extra    u64   by kind
//!                  32
//! ```

use super::stored;
use crate::footer::BODY_LEN;
use crate::{Result, TableError};

/// The length of a record.
pub const RECORD: usize = 32;

/// The record of one section.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Section {
    /// The kind of the section, as the format defines it.
    pub kind: u32,
    /// The offset in the file.
    pub offset: u64,
    /// The length in bytes, frames included.
    pub len: u64,
    /// A number whose meaning depends on the kind.
    pub extra: u64,
}

impl Section {
    /// The offset of the first byte after the section.
    pub fn end(&self) -> u64 {
        self.offset.saturating_add(self.len)
    }
}

/// The section table.
#[derive(Clone, Debug, Default)]
pub struct Sections {
    /// The offset of the stored section table. Every section lies before it.
    pub at: u64,
    /// The records, ascending by kind.
    pub records: Vec<Section>,
}

impl Sections {
    /// The section of this kind, if there is one.
    pub fn get(&self, kind: u32) -> Option<Section> {
        self.records.iter().find(|section| section.kind == kind).copied()
    }

    /// Encodes the body of the section table.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.records.len() * RECORD);
        for section in &self.records {
            out.extend_from_slice(&section.kind.to_le_bytes());
            out.extend_from_slice(&[0; 4]);
            out.extend_from_slice(&section.offset.to_le_bytes());
            out.extend_from_slice(&section.len.to_le_bytes());
            out.extend_from_slice(&section.extra.to_le_bytes());
        }
        out
    }

    /// Decodes the body of the section table. `at` is its offset.
    ///
    /// # Errors
    /// `Corruption` if the body is malformed, or if a section does not lie before the section table.
    pub fn decode(body: &[u8], at: u64) -> Result<Sections> {
        let bad = |what: &str| TableError::corruption(at, format!("section table: {what}"));
        let (records, rest) = body.as_chunks::<RECORD>();
        if !rest.is_empty() {
            return Err(bad("a record is cut off"));
        }
        let mut sections = Sections { at, records: Vec::with_capacity(records.len()) };
        for record in records {
            let (words, _) = record.as_chunks::<8>();
            let [first, offset, len, extra] = std::array::from_fn(|i| u64::from_le_bytes(words[i]));
            let kind = first as u32;
            if offset.checked_add(len).is_none_or(|end| end > at) {
                return Err(bad("a section lies outside the file"));
            }
            if sections.records.last().is_some_and(|last| last.kind >= kind) {
                return Err(bad("kinds are out of order"));
            }
            sections.records.push(Section { kind, offset, len, extra });
        }
        Ok(sections)
    }
}

/// The footer's body for a section table that is stored at `offset` in `len` bytes.
pub fn footer_body(offset: u64, len: u32) -> [u8; BODY_LEN] {
    let mut body = [0; BODY_LEN];
    body[..8].copy_from_slice(&offset.to_le_bytes());
    body[8..12].copy_from_slice(&len.to_le_bytes());
    body
}

/// The offset and the length of the section table, from the footer's body. `limit` is the offset of the
/// footer.
///
/// # Errors
/// `Corruption` if the section table does not end where the footer begins.
pub fn from_footer(body: &[u8; BODY_LEN], limit: u64) -> Result<(u64, usize)> {
    let mut reader = crate::codec::varint::Reader::new(body);
    match (reader.u64(), reader.u32()) {
        (Some(offset), Some(len))
            if len as usize >= stored::FRAME && offset.checked_add(u64::from(len)) == Some(limit) =>
        {
            Ok((offset, len as usize))
        }
        _ => Err(TableError::corruption(limit, "the footer points outside the file")),
    }
}
