//! Reads lines with a key, a tab and a value: the output of `scan`, database dumps, and literal text.

use super::super::escape::{Dialect, ends_in_backslash, unescape_into};
use super::super::{Malformed, tsv};
use super::columns::{Columns, NULL, Row};
use super::form::Sample;
use super::lines::{Line, Lines, MAX_LINE};
use std::io::Read;

/// Whether backslashes start escapes or are literal text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Backslashes {
    Escapes(Dialect),
    Text,
}

/// What to do with a line that is not UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NotUtf8 {
    /// Keeps its bytes unchanged.
    Keep,
    /// Rejects the line as text in another encoding, unless it has control characters. Those indicate binary data, so
    /// such a line is kept, and so are all later lines.
    RefuseText,
}

/// Reads pairs from lines with tabs.
pub(super) struct Tabs {
    pub(super) backslashes: Backslashes,
    /// Whether the meaning of backslashes is known. If not, the first line with a backslash decides.
    is_decided: bool,
    /// The columns of the key and the value. If `None`, the key is the first column and the value is the rest of the line.
    pub(super) columns: Option<Columns>,
    not_utf8: NotUtf8,
    /// The number of the line that was read last. `line` is the number of the line in which the last pair began.
    number: u64,
    pub(super) line: u64,
    /// The beginning of a pair that continues on the next line.
    joined: Vec<u8>,
    row: Row,
    /// Whether the first line ended with CR LF.
    has_returns: bool,
    pub(super) seen: Seen,
}

/// The ambiguous features found in the file, which the user might want read differently. The summary reports them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    pub(super) backslashes: bool,
    pub(super) quotes: bool,
    pub(super) more_columns: bool,
    pub(super) not_utf8: bool,
    pub(super) empty_key: bool,
    /// Whether the first line could be a header.
    pub(super) names: bool,
    pub(super) nulls: u64,
}

impl Tabs {
    pub(super) fn new(
        backslashes: Backslashes,
        is_decided: bool,
        columns: Option<Columns>,
        not_utf8: NotUtf8,
    ) -> Tabs {
        Tabs {
            backslashes,
            is_decided,
            columns,
            not_utf8,
            number: 0,
            line: 0,
            joined: Vec::new(),
            row: Row::default(),
            has_returns: false,
            seen: Seen::default(),
        }
    }

    fn dialect(&self) -> Dialect {
        match self.backslashes {
            Backslashes::Escapes(dialect) => dialect,
            Backslashes::Text => Dialect::Own,
        }
    }

    /// The next pair, if it has arrived completely.
    pub(super) fn next(
        &mut self,
        lines: &mut Lines<impl Read>,
        key: &mut Vec<u8>,
        value: &mut Vec<u8>,
    ) -> Option<Result<(), Malformed>> {
        loop {
            let is_ended = lines.is_ended();
            let line = match lines.next() {
                Some(Line::Whole(line)) => line,
                Some(Line::TooLong) => {
                    self.number += 1;
                    self.line = self.number;
                    return Some(Err(Malformed::new(format!("the line is longer than {MAX_LINE} bytes"))));
                }
                None if is_ended && !self.joined.is_empty() => {
                    let joined = std::mem::take(&mut self.joined);
                    return self.pair(joined.trim_ascii_end(), key, value);
                }
                None => return None,
            };
            self.number += 1;
            let line = self.without_return(line);
            if !self.seen.backslashes && memchr::memchr(b'\\', line).is_some() {
                self.seen.backslashes = true;
                if !self.is_decided {
                    self.backslashes = Sample { text: line, is_whole: true, separator: None }.backslashes();
                }
            }
            let is_dump = self.dialect() == Dialect::Dump;
            let found = if is_dump && (ends_in_backslash(line) || !self.joined.is_empty()) {
                if self.joined.is_empty() {
                    self.line = self.number;
                }
                self.joined.extend_from_slice(line);
                if ends_in_backslash(line) {
                    self.joined.push(b'\n');
                    continue;
                }
                let joined = std::mem::take(&mut self.joined);
                self.pair(&joined, key, value)
            } else if line.iter().all(|b| *b == b' ') || is_dump && line == b"\\." {
                continue;
            } else {
                self.line = self.number;
                self.pair(line, key, value)
            };
            if found.is_some() {
                return found;
            }
        }
    }

    /// Strips the CR of a Windows line end. If the file's lines end with LF alone, keeps a trailing CR on a line of binary data.
    fn without_return<'a>(&mut self, line: &'a [u8]) -> &'a [u8] {
        let Some(text) = line.strip_suffix(b"\r") else { return line };
        self.has_returns |= self.number == 1;
        if self.has_returns || is_text(text) { text } else { line }
    }

    /// Parses `line` into `key` and `value`. Returns `None` for a header or an empty line.
    fn pair(&mut self, line: &[u8], key: &mut Vec<u8>, value: &mut Vec<u8>) -> Option<Result<(), Malformed>> {
        if std::str::from_utf8(line).is_err() {
            if self.not_utf8 == NotUtf8::RefuseText && !has_controls(line) {
                return Some(Err(super::not_utf8()));
            }
            self.not_utf8 = NotUtf8::Keep;
            self.seen.not_utf8 = true;
        }
        match &mut self.columns {
            None => Some(self.first_and_rest(line, key, value)),
            Some(columns) => match split_row(line, self.backslashes, &mut self.row) {
                Ok(()) => columns.pair(&self.row, key, value),
                Err(error) => Some(Err(error)),
            },
        }
    }

    fn first_and_rest(
        &mut self,
        line: &[u8],
        key: &mut Vec<u8>,
        value: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        let dialect = self.dialect();
        let (left, right) = tsv::split(line, dialect).map_err(|error| hint(error, line))?;
        self.seen.empty_key |= left.is_empty();
        self.seen.quotes |= right.len() > 1 && right[0] == b'"' && right.ends_with(b"\"");
        self.seen.more_columns = self.seen.more_columns || tsv::split(right, dialect).is_ok();
        read_field(left, self.backslashes, key)?;
        if right == NULL && dialect == Dialect::Dump {
            self.seen.nulls += 1;
            return Ok(());
        }
        read_field(right, self.backslashes, value)
    }
}

fn read_field(field: &[u8], backslashes: Backslashes, out: &mut Vec<u8>) -> Result<(), Malformed> {
    match backslashes {
        Backslashes::Text => out.extend_from_slice(field),
        Backslashes::Escapes(dialect) => unescape_into(field, dialect, out)
            .map_err(|error| Malformed::new(format!("{error}, or pass --raw if backslashes are text")))?,
    }
    Ok(())
}

/// Splits a line into the columns of a row.
fn split_row(line: &[u8], backslashes: Backslashes, row: &mut Row) -> Result<(), Malformed> {
    row.clear();
    let mut start = 0;
    let is_separator =
        |at: &usize| backslashes != Backslashes::Escapes(Dialect::Dump) || !ends_in_backslash(&line[..*at]);
    for end in memchr::memchr_iter(b'\t', line).filter(is_separator).chain([line.len()]) {
        match &line[start..end] {
            NULL => row.text.extend_from_slice(NULL),
            field => read_field(field, backslashes, &mut row.text)?,
        }
        row.ends.push(row.text.len());
        start = end + 1;
    }
    Ok(())
}

/// Adds a hint about the probable format of a line without a tab.
fn hint(error: Malformed, line: &[u8]) -> Malformed {
    let hint = match line.trim_ascii_start().first() {
        Some(b'{' | b'[') => "; if this is JSON, pass --format jsonl",
        _ if line.contains(&b',') || line.contains(&b';') => "; if this is CSV, pass --format csv",
        _ => return error,
    };
    Malformed::new(format!("{error}{hint}"))
}

fn has_controls(line: &[u8]) -> bool {
    line.iter().any(|b| *b < b' ' && *b != b'\t' || *b == 0x7f)
}

fn is_text(line: &[u8]) -> bool {
    std::str::from_utf8(line).is_ok() && !has_controls(line)
}
