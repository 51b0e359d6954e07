//! [`Rows`]: splits CSV and tab-separated text into rows of cells.
//!
//! It removes quotes and escapes as the text arrives. So it never holds more than the largest pair, however
//! long a line is.

use super::super::Malformed;
use super::super::escape::{Dialect, NULL, unescape_first};
use super::backslashes::Backslashes;
use super::input::Input;
use super::{MAX_CELLS, MAX_PAIR, grow};
use crate::pairs::tsv::expiry_of;
use std::io::BufRead as _;

/// One way to read a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Style {
    pub(super) separator: u8,
    /// Whether quotes enclose cells. If not, they are text.
    pub(super) has_quotes: bool,
    pub(super) escapes: Escapes,
    /// Whether a row has only two cells, so that further separators are text.
    pub(super) is_pair: bool,
    /// Whether a CR ends a line even if no LF follows.
    pub(super) cr_ends_lines: bool,
}

/// What backslashes mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Escapes {
    /// They are text.
    #[default]
    None,
    Of(Dialect),
    /// None was seen yet. The first line that has one decides.
    Unknown {
        has_header: bool,
    },
}

/// How a cell was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Cell {
    #[default]
    Plain,
    Quoted,
    Null,
}

/// The cells of a row.
#[derive(Clone, Debug, Default)]
pub(super) struct Row {
    pub(super) text: Vec<u8>,
    /// The end of each cell in `text`, and how it was written.
    pub(super) ends: Vec<(usize, Cell)>,
    /// The line in which the row begins.
    pub(super) line: u64,
    /// Whether an escape was decoded in it.
    pub(super) has_escapes: bool,
    /// Where in `text` the last `\@` of a value stands, as `@`. An expiry time may follow it.
    pub(super) expiry_mark: Option<usize>,
    pub(super) is_not_utf8: bool,
    /// Whether the row is not UTF-8 and has control characters, so that it is no text in any encoding.
    pub(super) is_binary: bool,
}

impl Row {
    pub(super) fn cell(&self, at: usize) -> Option<&[u8]> {
        let start = if at == 0 { 0 } else { self.ends.get(at - 1)?.0 };
        Some(&self.text[start..self.ends.get(at)?.0])
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.ends.len()).filter_map(|at| self.cell(at))
    }

    /// The number of cells, without blank ones at the end.
    pub(super) fn width(&self) -> usize {
        let is_filled = |at: &usize| self.cell(*at).is_some_and(|cell| !cell.trim_ascii().is_empty());
        (0..self.ends.len()).rev().find(is_filled).map_or(0, |last| last + 1)
    }
}

/// What the rows so far had.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    pub(super) backslashes: bool,
    pub(super) quoted_cells: bool,
    pub(super) text_after_quotes: bool,
    pub(super) separators_in_values: bool,
    /// Whether the first line ended with CR.
    pub(super) returns: bool,
    pub(super) too_much: bool,
}

/// Where in a row the parser is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ParserState {
    BeforeRow,
    BeforeCell,
    InCell,
    InQuotes,
    AfterQuotes,
}

/// A parser of rows.
pub(super) struct Rows {
    pub(super) style: Style,
    pub(super) row: Row,
    pub(super) seen: Seen,
    /// How many lines have ended.
    pub(super) lines: u64,
    /// How many lines invalid rows had, beyond the first of each.
    pub(super) lost_lines: u64,
    state: ParserState,
    cell: Cell,
    error: Option<Malformed>,
    /// Whether the row is too large. Then its rest is dropped.
    is_dropped: bool,
}

/// The most bytes that the parser looks ahead.
const AHEAD: usize = 8;

impl Rows {
    pub(super) fn new(style: Style) -> Rows {
        let (row, seen, cell) = Default::default();
        let state = ParserState::BeforeRow;
        Rows { style, row, seen, lines: 0, lost_lines: 0, state, cell, error: None, is_dropped: false }
    }

    /// Puts the next row into `self.row`, and skips blank lines. `None` if no complete row has arrived. A row
    /// that is too large is reported at once, before it has ended.
    pub(super) fn next(&mut self, input: &mut Input<'_>) -> Option<Result<(), Malformed>> {
        loop {
            let (taken, is_complete) = match self.line_in(input) {
                Some(line) => (line.len(), self.read_line(line)),
                None if input.is_full() => (self.read_part(input.unread()), false),
                None if input.is_ended && self.state != ParserState::BeforeRow => (0, self.read_end()),
                None => return None,
            };
            input.consume(taken);
            if is_complete {
                self.state = ParserState::BeforeRow;
                if std::mem::take(&mut self.is_dropped) || self.error.is_some() {
                    self.lost_lines += self.lines - self.row.line;
                } else if self.row.ends.len() > 1 || self.row.text.iter().any(|b| *b != b' ') {
                    return Some(Ok(()));
                }
            }
            if (is_complete || self.is_dropped) && self.error.is_some() {
                return self.error.take().map(Err);
            }
        }
    }

    /// The rest of the current line with its end, if it has arrived.
    fn line_in<'a>(&self, input: &'a Input<'_>) -> Option<&'a [u8]> {
        let unread = input.unread();
        let other = if self.style.cr_ends_lines { b'\r' } else { b'\n' };
        let Some(at) = memchr::memchr2(b'\n', other, unread) else {
            return (input.is_ended && !unread.is_empty()).then_some(unread);
        };
        match unread[at..].iter().position(|b| *b != b'\r') {
            Some(returns) => Some(&unread[..at + returns + usize::from(unread[at + returns] == b'\n')]),
            // An LF may follow. Only a flood of CRs cannot wait for it.
            None => (input.is_ended || input.is_full() && unread.len() - at > AHEAD).then_some(unread),
        }
    }

    /// Reads the rest of a line. Returns whether that completes the row.
    fn read_line(&mut self, line: &[u8]) -> bool {
        let without_lf = line.strip_suffix(b"\n").unwrap_or(line);
        let returns = without_lf.iter().rev().take_while(|b| **b == b'\r').count();
        let mut text = &without_lf[..without_lf.len() - returns];
        self.seen.returns |= self.lines == 0 && returns > 0;
        self.inspect(text);
        // Binary data may end in a CR of its own.
        if returns > 0 && !self.style.cr_ends_lines && (self.row.is_not_utf8 || has_controls(text)) {
            text = &without_lf[..without_lf.len() - usize::from(self.seen.returns)];
        }
        self.lines += if line.ends_with(b"\n") { 1 } else { returns.max(1) as u64 };
        // PostgreSQL ends its data with this line.
        if self.style.escapes == Escapes::Of(Dialect::Dump) && self.row.line == self.lines && text == b"\\." {
            text = b"";
        }
        if self.split(text, text.len()) > text.len() {
            self.push(b"\n");
        } else if self.state == ParserState::InQuotes {
            self.push(&line[text.len()..]);
        } else {
            self.end_cell();
            return true;
        }
        false
    }

    /// Reads most of `text`, which is part of a long line. Returns how many bytes it has read.
    fn read_part(&mut self, text: &[u8]) -> usize {
        let most = text.len() - AHEAD;
        let begins_character = |at: &usize| text[*at] & 0xc0 != 0x80;
        let until = (most - 3..=most).rev().find(begins_character).unwrap_or(most);
        self.inspect(&text[..until]);
        self.split(text, until)
    }

    /// Completes the row in which the input has ended.
    fn read_end(&mut self) -> bool {
        self.fail(match self.state {
            ParserState::InQuotes => {
                "a quote is never closed; if the file is not cut off and quotes are text, pass --raw"
            }
            _ => "the file ends after a backslash; if it is not cut off and backslashes are text, pass --raw",
        });
        self.end_cell();
        true
    }

    /// Begins a row if necessary, and notes what `text`, which is about to be split, has.
    fn inspect(&mut self, text: &[u8]) {
        if self.state == ParserState::BeforeRow {
            self.row.text.clear();
            self.row.ends.clear();
            self.row.has_escapes = false;
            self.row.expiry_mark = None;
            (self.row.line, self.row.is_not_utf8, self.row.is_binary) = (self.lines + 1, false, false);
            self.state = ParserState::BeforeCell;
        }
        self.row.is_not_utf8 |= std::str::from_utf8(text).is_err();
        self.row.is_binary |= self.row.is_not_utf8 && has_controls(text);
        if self.seen.backslashes || memchr::memchr(b'\\', text).is_none() {
            return;
        }
        if let Escapes::Unknown { has_header } = self.style.escapes {
            let mut backslashes = Backslashes::default();
            backslashes.add(text.split(|b| *b == self.style.separator));
            match backslashes.escapes(has_header) {
                Ok(escapes) => self.style.escapes = escapes.map_or(Escapes::None, Escapes::Of),
                Err(question) => return self.fail(question.0),
            }
        }
        self.seen.backslashes = true;
    }

    /// Reads `text` up to `until`, or a few bytes beyond. Returns how far it has read: beyond `text` if the
    /// line end is escaped.
    fn split(&mut self, text: &[u8], until: usize) -> usize {
        // `text` has no LF, so LF stands for a mark that has no meaning here.
        let backslash = if matches!(self.style.escapes, Escapes::Of(_)) { b'\\' } else { b'\n' };
        let mut at = 0;
        while at < until {
            if self.state == ParserState::BeforeCell {
                at += self.begin_cell(&text[at..]);
                continue;
            }
            let end = if self.state == ParserState::InQuotes { b'"' } else { self.style.separator };
            let run =
                &text[at..memchr::memchr2(end, backslash, &text[at..until]).map_or(until, |len| at + len)];
            if self.state != ParserState::AfterQuotes {
                self.push(run);
            } else if run.iter().any(|b| *b != b' ') {
                self.seen.text_after_quotes = true;
                self.fail("text follows the closing quote; write a quote within quotes twice, or pass --raw if quotes are text");
            }
            at += run.len();
            if at < until {
                at += self.mark(&text[at..]);
            }
        }
        at
    }

    /// Reads an opening quote or a NULL. Returns its length.
    fn begin_cell(&mut self, text: &[u8]) -> usize {
        let Style { separator, has_quotes, escapes, is_pair, .. } = self.style;
        let spaces = text.iter().take_while(|b| **b == b' ' && separator != b' ').count();
        if has_quotes && text.get(spaces) == Some(&b'"') {
            (self.state, self.cell, self.seen.quoted_cells) = (ParserState::InQuotes, Cell::Quoted, true);
            return spaces + 1;
        }
        self.state = ParserState::InCell;
        let has_nulls = !is_pair || escapes == Escapes::Of(Dialect::Dump);
        if has_nulls && text.starts_with(NULL) && text.get(2).is_none_or(|b| *b == separator && !is_pair) {
            self.cell = Cell::Null;
            self.push(NULL);
            return NULL.len();
        }
        0
    }

    /// Reads the escape, quote or separator with which `text` begins. Returns its length.
    fn mark(&mut self, text: &[u8]) -> usize {
        match (text, self.style.escapes) {
            ([b'\\'], Escapes::Of(Dialect::Dump)) => return 2,
            ([b'\\', b'@', ..], Escapes::Of(_)) if self.style.is_pair && !self.row.ends.is_empty() => {
                self.row.expiry_mark = Some(self.row.text.len());
                if self.style.escapes == Escapes::Of(Dialect::Own) && expiry_of(&text[2..]).is_none() {
                    self.fail("`\\@` stands only before the expiry time at the end of a line; write a backslash as `\\\\`, or pass --raw if backslashes are text".to_owned());
                }
                self.push(b"@");
                return 2;
            }
            ([b'\\', ..], Escapes::Of(dialect)) => match unescape_first(text, dialect) {
                Ok((byte, len)) => {
                    self.row.has_escapes = true;
                    self.push(&[byte]);
                    return len;
                }
                Err(why) => self.fail(format!("{why}, or pass --raw if backslashes are text")),
            },
            ([b'"', b'"', ..], _) => {
                self.push(b"\"");
                return 2;
            }
            ([b'"', ..], _) => self.state = ParserState::AfterQuotes,
            _ if self.style.is_pair && !self.row.ends.is_empty() => {
                self.seen.separators_in_values = true;
                self.push(&text[..1]);
            }
            _ => self.end_cell(),
        }
        1
    }

    fn push(&mut self, text: &[u8]) {
        if self.is_dropped {
            return;
        }
        match grow(&mut self.row.text, text, MAX_PAIR) {
            Ok(()) => {}
            Err(why) if self.state == ParserState::InQuotes => {
                self.drop_row(format!("{why}; is a quote not closed?"))
            }
            Err(why) => self.drop_row(why.0),
        }
    }

    fn end_cell(&mut self) {
        let cell = std::mem::take(&mut self.cell);
        self.state = ParserState::BeforeCell;
        if self.row.ends.len() == MAX_CELLS && !self.is_dropped {
            self.drop_row(format!("there are more than {MAX_CELLS} columns"));
        } else if !self.is_dropped {
            self.row.ends.push((self.row.text.len(), cell));
        }
    }

    fn drop_row(&mut self, why: String) {
        self.row.ends.push((self.row.text.len(), Cell::Plain));
        (self.error, self.is_dropped, self.seen.too_much) = (Some(Malformed(why)), true, true);
    }

    /// Keeps the first error of the row.
    fn fail(&mut self, why: impl Into<String>) {
        if self.error.is_none() && !self.is_dropped {
            self.error = Some(Malformed::new(why));
        }
    }
}

fn has_controls(text: &[u8]) -> bool {
    text.iter().any(|b| *b < b' ' && *b != b'\t' || *b == 0x7f)
}
