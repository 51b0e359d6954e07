//! Detects the format of a file by its beginning.

use super::super::escape::{Dialect, ends_in_backslash, unescape};
use super::super::plain_text::{inside_quotes, is_plain, is_quoted};
use super::columns::NULL;
use super::table::Style;
use super::tabs::Backslashes;
use super::{Choices, FormName, Quoting};
use serde::de::IgnoredAny;

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Lines with a key, a tab and a value.
    Tabs(Backslashes),
    /// Rows with separators and quotes.
    Table(Style),
    /// JSON objects. `is_by_line` says that each has its own line.
    Objects { is_by_line: bool },
}

/// The beginning of a file.
pub(super) struct Sample<'a> {
    pub(super) text: &'a [u8],
    /// Whether this is the whole file.
    pub(super) is_whole: bool,
    /// The separator from a first line such as `sep=;`, which Excel writes.
    pub(super) separator: Option<u8>,
}

/// Parses an Excel first line such as `sep=;`. Returns the separator, and the length of the line including its line feed.
pub(super) fn named_separator(text: &[u8]) -> Option<(u8, usize)> {
    let end = memchr::memchr(b'\n', text)?;
    match text[..end].strip_suffix(b"\r").unwrap_or(&text[..end]) {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator] => Some((*separator, end + 1)),
        _ => None,
    }
}

impl<'a> Sample<'a> {
    /// Returns the byte that ends a line: LF, or CR for files from classic Mac OS.
    pub(super) fn terminator(&self) -> u8 {
        let has = |byte| memchr::memchr(byte, self.text).is_some();
        if has(b'\r') && !has(b'\n') { b'\r' } else { b'\n' }
    }

    /// The complete lines, without blank ones and without CR at the end.
    fn lines(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let terminator = self.terminator();
        let end = match memchr::memrchr(terminator, self.text) {
            Some(end) if !self.is_whole => end,
            _ => self.text.len(),
        };
        let lines = self.text[..end].split(move |b| *b == terminator);
        lines
            .map(|line| line.strip_suffix(b"\r").unwrap_or(line))
            .filter(|line| !line.iter().all(|b| *b == b' '))
    }

    /// Detects the format. Anything that the user set in `choices` overrides detection.
    pub(super) fn form(&self, choices: &Choices) -> Form {
        match choices.form {
            Some(FormName::Tsv) => self.tabs(choices.marks),
            Some(FormName::Csv) => Form::Table(self.style(choices.marks)),
            Some(FormName::Jsonl) => self.objects(),
            None if self.separator.is_some() => Form::Table(self.style(choices.marks)),
            None => {
                let (mut all, mut with_tab, mut with_separator, mut with_bracket) = (0, 0, 0, 0);
                for line in self.lines() {
                    all += 1;
                    with_tab += usize::from(line.contains(&b'\t'));
                    with_separator += usize::from(!separators(line).is_empty());
                    with_bracket += usize::from(is_json(line));
                }
                let first = self.lines().next().unwrap_or_default();
                if !first.contains(&b'\t') && (is_json(first) || with_tab == 0 && 2 * with_bracket > all) {
                    self.objects()
                } else if 2 * with_tab >= all || 2 * with_separator < all {
                    self.tabs(choices.marks)
                } else {
                    Form::Table(self.style(choices.marks))
                }
            }
        }
    }

    fn objects(&self) -> Form {
        let is_object = |line: &[u8]| {
            let line = line.trim_ascii();
            let line = line.strip_suffix(b",").unwrap_or(line);
            line.starts_with(b"{") && serde_json::from_slice::<IgnoredAny>(line).is_ok()
        };
        let mut lines = self.lines().take(20).peekable();
        let is_array = lines.peek().is_some_and(|first| first.trim_ascii_start().starts_with(b"["));
        Form::Objects { is_by_line: !is_array && lines.any(is_object) }
    }

    /// Chooses how to read tab-separated fields: literal, escaped or quoted. Uses the user's choice `marks`, if there is one.
    fn tabs(&self, marks: Option<Quoting>) -> Form {
        let quoted = Form::Table(Style { delimiter: b'\t', has_quotes: true, has_backslashes: false });
        match marks {
            Some(Quoting::Raw) => Form::Tabs(Backslashes::Text),
            Some(Quoting::Escaped) => Form::Tabs(Backslashes::Escapes(Dialect::Dump)),
            Some(Quoting::Quoted) => quoted,
            None if self.is_quoted() => quoted,
            None => Form::Tabs(self.backslashes()),
        }
    }

    /// Whether a spreadsheet has quoted the cells. This is certain if a field has doubled quotes inside its quotes, and assumed
    /// if all fields are in quotes.
    fn is_quoted(&self) -> bool {
        let (mut is_certain, mut is_open, mut are_all, mut widest) = (false, false, true, 0);
        for line in self.lines() {
            let mut width = 0;
            for field in line.split(|b| *b == b'\t') {
                width += 1;
                are_all &= field.starts_with(b"\"");
                if field.starts_with(b"\"") {
                    is_certain |= is_quoted(field);
                    is_open |= inside_quotes(field).is_none();
                }
            }
            widest = widest.max(width);
        }
        if !is_open {
            return is_certain || are_all && widest > 1;
        }
        // A field has an unmatched quote, perhaps because a quoted cell contains a tab or a line break. Parse the
        // sample with quoting enabled. If all rows then have the same number of columns, the cells are quoted.
        let style = Style { delimiter: b'\t', has_quotes: true, has_backslashes: false };
        let rows = style.rows(self.text, self.is_whole);
        let width = rows.first().map_or(0, |first| first.ends.len());
        let is_broken = widest > width || self.lines().any(|line| !line.contains(&b'\t'));
        width > 1 && is_broken && rows.iter().all(|row| row.ends.len() == width)
    }

    /// Detects whether backslashes are literal text or escapes, by a majority vote of the fields that contain one.
    pub(super) fn backslashes(&self) -> Backslashes {
        let (mut plain, mut escaped, mut is_dump) = (0, 0, false);
        let mut lines = self.lines().peekable();
        while let Some(line) = lines.next() {
            if memchr::memchr(b'\\', line).is_none() {
                continue;
            }
            let goes_on = ends_in_backslash(line) && lines.peek().is_some_and(|next| !next.contains(&b'\t'));
            is_dump |= goes_on;
            for (at, _) in line.iter().enumerate().filter(|(_, b)| **b == b'\t') {
                is_dump |= ends_in_backslash(&line[..at]);
            }
            for field in line.split(|b| *b == b'\t') {
                is_dump |= field == NULL;
                if is_plain(field) {
                    plain += 1;
                } else if field.contains(&b'\\') && unescape(field).is_ok() {
                    escaped += 1;
                }
            }
        }
        match () {
            () if plain > escaped => Backslashes::Text,
            () if is_dump => Backslashes::Escapes(Dialect::Dump),
            () => Backslashes::Escapes(Dialect::Own),
        }
    }

    /// Detects the separator, and how quotes within quotes are written.
    fn style(&self, marks: Option<Quoting>) -> Style {
        let style =
            |delimiter| Style { delimiter, has_quotes: marks != Some(Quoting::Raw), has_backslashes: false };
        // Pick the separator that gives the most rows the same number of columns. On a tie, pick the first.
        let mut candidates: Vec<u8> = self.separator.into_iter().collect();
        if candidates.is_empty() {
            self.lines().take(20).flat_map(separators).for_each(|one| {
                if !candidates.contains(&one) {
                    candidates.push(one);
                }
            });
        }
        let mut best = (0, *candidates.first().unwrap_or(&b','));
        for delimiter in candidates {
            let rows = style(delimiter).rows(self.text, self.is_whole);
            let widths: Vec<usize> =
                rows.iter().map(|row| row.ends.len()).filter(|width| *width > 1).collect();
            let same = |width: &usize| widths.iter().filter(|other| *other == width).count();
            let even = widths.iter().map(same).max().unwrap_or(0);
            if even > best.0 {
                best = (even, delimiter);
            }
        }
        let has = |text: &[u8]| memchr::memmem::find(self.text, text).is_some();
        let within =
            |text: &[u8]| text.windows(3).any(|w| w.starts_with(b"\\\"") && !b",;|\t\r\n".contains(&w[2]));
        let has_backslashes = style(best.1).has_quotes && !has(b"\"\"") && has(b"\\\"") && within(self.text);
        Style { has_backslashes, ..style(best.1) }
    }
}

/// Whether a line begins like JSON.
fn is_json(line: &[u8]) -> bool {
    matches!(line.trim_ascii_start().first(), Some(b'{' | b'['))
}

/// Returns the distinct candidate separators that occur in `line` outside quotes, in order of first occurrence.
fn separators(line: &[u8]) -> Vec<u8> {
    let mut found = Vec::new();
    let mut is_in_quotes = false;
    for byte in line {
        is_in_quotes ^= *byte == b'"';
        if !is_in_quotes && b",;|\t".contains(byte) && !found.contains(byte) {
            found.push(*byte);
        }
    }
    found
}
