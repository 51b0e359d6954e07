//! [`Trial`]: reads a whole table in one [`Style`], stores nothing, and tells how well the style fits.

use super::super::plain_text::{inside_quotes, is_quoted};
use super::backslashes::Backslashes;
use super::input::Input;
use super::rows::{Row, Rows, Seen, Style};
use std::collections::BTreeMap;
use std::io;

/// How many rows, and about how many bytes, are kept from the beginning of a table.
const HEAD_ROWS: usize = 200;
const HEAD_BYTES: usize = 1 << 20;
/// The cells of those rows are cut to this length.
pub(super) const HEAD_CELL: usize = 1024;

/// A trial ends after this many lines if most of them have no separator.
const PATIENCE: u64 = 10_000;

/// What a table looks like in one style.
#[derive(Default)]
pub(super) struct Trial {
    pub(super) style: Style,
    /// The first rows that are not blank.
    pub(super) head: Vec<Row>,
    pub(super) seen: Seen,
    /// How many lines all rows have, and how many the valid rows with several cells have.
    pub(super) lines: u64,
    pub(super) split_lines: u64,
    /// The latter, by the number of cells.
    pub(super) widths: BTreeMap<usize, u64>,
    /// Whether two adjacent rows add up to one, as after a line break in a cell without quotes.
    pub(super) has_broken_rows: bool,
    /// What backslashes and quotes look like. They mean something only if the style takes both as text.
    pub(super) backslashes: Backslashes,
    pub(super) quotes: Quotes,
}

/// How many cells there are, and how many begin with a quote.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Quotes {
    pub(super) cells: u64,
    pub(super) opened: u64,
    /// Whether such a cell does not end as a quoted cell does.
    pub(super) are_unclosed: bool,
    /// Whether such a cell has doubled quotes within.
    pub(super) are_doubled: bool,
}

impl Trial {
    /// Reads `input`. Unless `is_whole`, the input is only the beginning of a stream, so its last row may be
    /// incomplete.
    pub(super) fn of(style: Style, mut input: Input<'_>, is_whole: bool) -> io::Result<Trial> {
        let mut trial = Trial { style, ..Trial::default() };
        let (mut rows, mut room, mut last_width) = (Rows::new(style), HEAD_BYTES, 0);
        while !rows.seen.too_much && (trial.lines < PATIENCE || 2 * trial.split_lines > trial.lines) {
            let Some(read) = rows.next(&mut input) else {
                if input.is_ended {
                    break;
                }
                input.fill()?;
                continue;
            };
            let (row, is_last) = (&rows.row, input.is_ended && input.unread().is_empty());
            let is_unfinished = rows.seen.too_much || !is_whole && is_last && read.is_err();
            let lines = rows.lines.max(row.line) + 1 - row.line;
            trial.count(row, lines, read.is_ok() || is_unfinished);
            let width = row.ends.len();
            trial.has_broken_rows |= trial.head.first().is_some_and(|first| {
                last_width.max(width) < first.ends.len() && last_width + width == first.ends.len() + 1
            });
            last_width = width;
            if trial.head.len() < HEAD_ROWS && room > 0 && row.width() > 0 {
                let kept = cut(row);
                room = room.saturating_sub(kept.text.len() + size_of_val(&kept.ends[..]));
                trial.head.push(kept);
            }
        }
        trial.seen = rows.seen;
        Ok(trial)
    }

    fn count(&mut self, row: &Row, lines: u64, is_valid: bool) {
        self.lines += lines;
        if is_valid && row.ends.len() > 1 {
            self.split_lines += lines;
            *self.widths.entry(row.ends.len()).or_default() += lines;
        }
        if self.style.has_quotes {
            return;
        }
        self.backslashes.add(row.cells());
        self.quotes.cells += row.ends.len() as u64;
        for cell in row.cells().filter(|cell| cell.starts_with(b"\"")) {
            self.quotes.opened += 1;
            self.quotes.are_unclosed |= inside_quotes(cell).is_none();
            self.quotes.are_doubled |= is_quoted(cell);
        }
    }

    /// The share of the lines that are not part of a valid row with the usual number of cells. `titles` rows
    /// do not count.
    pub(super) fn misfit(&self, titles: usize) -> f64 {
        let usual = self.widths.iter().max_by_key(|(_, lines)| **lines);
        let Some((width, fitting)) = usual else { return 1.0 };
        let excused = self.head[..titles].iter().filter(|title| title.ends.len() != *width).count() as u64;
        (self.lines - fitting).saturating_sub(excused) as f64 / self.lines as f64
    }

    /// Whether the rows have the form that `scan` writes: two cells with a tab between them, and no CR.
    pub(super) fn has_form_of_export(&self) -> bool {
        let is_plain = self.style.separator == b'\t' && !self.seen.quoted_cells && !self.seen.returns;
        is_plain && self.widths.keys().eq([&2])
    }
}

/// A copy of `row` with short cells.
fn cut(row: &Row) -> Row {
    let mut kept = Row { line: row.line, has_escapes: row.has_escapes, ..Row::default() };
    for (cell, (_, written)) in row.cells().zip(&row.ends) {
        kept.text.extend_from_slice(&cell[..cell.len().min(HEAD_CELL)]);
        kept.ends.push((kept.text.len(), *written));
    }
    kept
}
