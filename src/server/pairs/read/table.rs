//! Reads rows with separators and quotes: CSV, and tab-separated text exported by spreadsheets.

use super::super::Malformed;
use super::columns::{Columns, Row};
use super::lines::{Consumed, Lines, MAX_LINE};
use csv_core::{ReadRecordResult, Reader, ReaderBuilder};
use std::io::Read;

/// The CSV dialect of a file: its delimiter and quoting rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Style {
    pub(super) delimiter: u8,
    /// Whether quotes enclose fields. If false, they are ordinary characters.
    pub(super) has_quotes: bool,
    /// Whether a quote within quotes is written `\"` instead of `""`.
    pub(super) has_backslashes: bool,
}

impl Style {
    fn reader(self) -> Reader {
        ReaderBuilder::new()
            .delimiter(self.delimiter)
            .quoting(self.has_quotes)
            .double_quote(!self.has_backslashes)
            .escape(self.has_backslashes.then_some(b'\\'))
            .build()
    }

    /// The first complete rows of a file, without blank ones. `is_whole` says that `text` is the whole file.
    pub(super) fn rows(self, text: &[u8], is_whole: bool) -> Vec<Row> {
        const MOST: usize = 200;
        let (mut reader, mut rows, mut rest) = (RowReader::new(self), Vec::new(), text);
        while rows.len() < MOST && !rest.is_empty() {
            let Consumed { bytes, is_complete } = reader.read(rest);
            rest = &rest[bytes..];
            if !is_complete {
                break;
            }
            rows.push(reader.row.clone());
        }
        if is_whole && rest.is_empty() && reader.read(b"\n").is_complete {
            rows.push(reader.row.clone());
        }
        rows.retain(|row| row.width() > 0);
        rows
    }
}

/// Reads a row that arrives in pieces.
struct RowReader {
    csv: Reader,
    row: Row,
    /// The filled lengths of `row.text` and `row.ends`, while the row is incomplete.
    text: usize,
    ends: usize,
}

impl RowReader {
    fn new(style: Style) -> RowReader {
        RowReader { csv: style.reader(), row: Row::default(), text: 0, ends: 0 }
    }

    /// Consumes `input` until `self.row` is complete. An empty `input` signals the end of the file.
    fn read(&mut self, input: &[u8]) -> Consumed {
        if self.is_between() {
            self.row.text.resize(self.row.text.capacity().max(256), 0);
            self.row.ends.resize(self.row.ends.capacity().max(16), 0);
        }
        let mut taken = 0;
        loop {
            // All input is consumed. Return now, because the CSV parser treats an empty slice as the end of the file.
            if taken == input.len() && taken > 0 {
                return Consumed { bytes: taken, is_complete: false };
            }
            let (text, ends) = (&mut self.row.text[self.text..], &mut self.row.ends[self.ends..]);
            let (result, read, written, ended) = self.csv.read_record(&input[taken..], text, ends);
            taken += read;
            self.text += written;
            self.ends += ended;
            match result {
                ReadRecordResult::InputEmpty | ReadRecordResult::End => {
                    return Consumed { bytes: taken, is_complete: false };
                }
                ReadRecordResult::OutputFull => self.row.text.resize(2 * self.row.text.len(), 0),
                ReadRecordResult::OutputEndsFull => self.row.ends.resize(2 * self.row.ends.len(), 0),
                ReadRecordResult::Record => {
                    self.row.text.truncate(self.text);
                    self.row.ends.truncate(self.ends);
                    (self.text, self.ends) = (0, 0);
                    return Consumed { bytes: taken, is_complete: true };
                }
            }
        }
    }

    /// Whether the next input begins a new row.
    fn is_between(&self) -> bool {
        (self.text, self.ends) == (0, 0)
    }

    /// Drops the incomplete row.
    fn reset(&mut self) {
        let line = self.csv.line();
        self.csv.reset();
        self.csv.set_line(line);
        (self.text, self.ends) = (0, 0);
    }
}

/// Reads the pairs of a table.
pub(super) struct Table {
    rows: RowReader,
    pub(super) columns: Columns,
    /// The line in which the last row began.
    pub(super) line: u64,
    is_finished: bool,
    /// Whether rows may have bytes that are not UTF-8.
    is_binary: bool,
}

impl Table {
    pub(super) fn new(style: Style, columns: Columns, is_binary: bool) -> Table {
        Table { rows: RowReader::new(style), columns, line: 1, is_finished: false, is_binary }
    }

    /// The next pair, if a complete row has arrived.
    pub(super) fn next(
        &mut self,
        input: &mut Lines<impl Read>,
        key: &mut Vec<u8>,
        value: &mut Vec<u8>,
    ) -> Option<Result<(), Malformed>> {
        loop {
            if self.rows.is_between() {
                // Skips line ends between rows, so that the line number is that of the row.
                let ends = input.available().iter().take_while(|b| matches!(b, b'\r' | b'\n'));
                let (skipped, lines) =
                    ends.fold((0, 0), |(n, lines), b| (n + 1, lines + u64::from(*b == b'\n')));
                input.consume(skipped);
                self.rows.csv.set_line(self.rows.csv.line() + lines);
                self.line = self.rows.csv.line();
            }
            let available = input.available();
            if available.is_empty() && !input.is_ended() {
                return None;
            }
            let is_row = if available.is_empty() {
                false
            } else {
                let Consumed { bytes, is_complete } = self.rows.read(available);
                input.consume(bytes);
                is_complete
            };
            if !is_row && input.is_ended() && !self.is_finished {
                return self.finish(key, value);
            }
            if !is_row {
                let is_too_long = self.rows.text > MAX_LINE;
                return is_too_long.then(|| self.give_up("is longer than any pair"));
            }
            if let Some(pair) = self.pair(key, value) {
                return Some(pair);
            }
        }
    }

    fn pair(&mut self, key: &mut Vec<u8>, value: &mut Vec<u8>) -> Option<Result<(), Malformed>> {
        if !self.is_binary && std::str::from_utf8(&self.rows.row.text).is_err() {
            return Some(Err(super::not_utf8()));
        }
        self.columns.pair(&self.rows.row, key, value)
    }

    /// Completes the last row, which may lack a line end. If adding one does not complete the row, a closing quote is missing.
    fn finish(&mut self, key: &mut Vec<u8>, value: &mut Vec<u8>) -> Option<Result<(), Malformed>> {
        self.is_finished = true;
        if self.rows.read(b"\n").is_complete {
            return self.pair(key, value);
        }
        self.rows.read(b"").is_complete.then(|| self.give_up("begins a text in quotes that never ends"))
    }

    fn give_up(&mut self, why: &str) -> Result<(), Malformed> {
        self.rows.reset();
        Err(Malformed::new(format!("the row {why}; look for a quote that is not closed, or pass --raw")))
    }
}
