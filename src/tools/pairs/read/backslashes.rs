//! [`Backslashes`]: decides whether the backslashes of tab-separated text begin escapes.

use super::super::Malformed;
use super::super::escape::{Dialect, NULL, ends_in_backslash, unescape, unescape_into};
use super::super::plain_text::is_plain;
use super::super::tsv::ends_with_expiry;

/// What the cells of a file show about its backslashes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backslashes {
    /// Whether any cell has one.
    pub(super) are_seen: bool,
    /// How many cells are Windows paths or JSON, and how many have the escapes of `scan`.
    plain: u64,
    escaped: u64,
    /// Whether a cell has an escape that no dialect knows.
    are_invalid: bool,
    /// Whether there is a NULL, an escaped tab or an escaped line end, which only databases write.
    is_dump: bool,
    /// Whether the last line ended in a backslash.
    goes_on: bool,
}

impl Backslashes {
    /// Takes the cells of a line, as they stand in the file.
    pub(super) fn add<'a>(&mut self, cells: impl Iterator<Item = &'a [u8]>) {
        let (went_on, mut width) = (std::mem::take(&mut self.goes_on), 0);
        for cell in cells {
            width += 1;
            self.is_dump |= self.goes_on || cell == NULL;
            self.goes_on = ends_in_backslash(cell);
            if memchr::memchr(b'\\', cell).is_none() {
                continue;
            }
            self.are_seen = true;
            if ends_with_expiry(cell) {
                self.escaped += 1;
            } else if is_plain(cell) {
                self.plain += 1;
            } else if unescape(cell).is_ok() {
                self.escaped += 1;
            } else if cell != NULL {
                let cell = &cell[..cell.len() - usize::from(self.goes_on)];
                self.are_invalid |= unescape_into(cell, Dialect::Dump, &mut Vec::new()).is_err();
            }
        }
        self.is_dump |= went_on && width == 1;
    }

    /// The escapes of the file, or `None` if its backslashes are text. Without a header, the file may come
    /// from `scan`.
    pub(super) fn escapes(&self, has_header: bool) -> Result<Option<Dialect>, Malformed> {
        match () {
            () if self.plain > self.escaped || has_header && (self.are_invalid || !self.are_seen) => Ok(None),
            () if self.is_dump => Ok(Some(Dialect::Dump)),
            () if !has_header => Ok(Some(Dialect::Own)),
            () => Err(Malformed::new("backslashes may be escapes or text; choose with --escaped or --raw")),
        }
    }
}
