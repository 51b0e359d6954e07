//! [`Reader`]: reads pairs from files in many formats.
//!
//! The beginning of a file shows its compression, its encoding, and whether it is JSON or a table. A table is
//! then read to its end once or a few times, to find out how it is written, before any pair is returned. A
//! stream can be read only once, so its beginning has to decide.

mod backslashes;
mod columns;
mod encoding;
mod fields;
mod file_type;
mod form;
mod header;
mod input;
mod objects;
mod rows;
mod table;
#[cfg(test)]
pub(super) mod tests;
mod trial;

pub use encoding::{Charset, parse_charset};
pub use form::parse_separator;

use super::Malformed;
use super::escape::escaped;
use esker::{MAX_KEY_LEN, MAX_VALUE_LEN};
use fields::Fields;
use input::Input;
use objects::Objects;
use std::io::{self, BufRead as _, Read};
use table::{Layout, Table};
use trial::Trial;

/// The most bytes in the cells of a row.
const MAX_PAIR: usize = MAX_KEY_LEN + MAX_VALUE_LEN;
/// The most cells in a row, and the most fields in an object.
const MAX_CELLS: usize = 65_536;

/// A format that the user can choose with `--format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum FormName {
    /// Key, tab, value.
    #[value(alias = "txt", alias = "tab")]
    Tsv,
    /// Columns with commas, semicolons or bars between them.
    Csv,
    /// JSON objects, one per line or in an array.
    #[value(alias = "json", alias = "ndjson")]
    Jsonl,
}

/// What backslashes and quotes mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quoting {
    /// Both are literal.
    Raw,
    /// Backslashes begin escapes.
    Escaped,
    /// Quotes enclose cells, as in CSV.
    Quoted,
}

/// The input options that the user has set. The reader detects the options that are `None`.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    /// The format.
    pub form: Option<FormName>,
    /// The character between the columns of a table.
    pub separator: Option<u8>,
    /// What backslashes and quotes mean.
    pub marks: Option<Quoting>,
    /// The encoding of the text.
    pub charset: Option<Charset>,
    /// The column or field of the key.
    pub key: Option<String>,
    /// The column or field of the value.
    pub value: Option<String>,
    /// Whether the first line of a table is a header.
    pub header: Option<bool>,
    /// Whether the sender of a stream may wait until its pairs are stored.
    pub is_awaited: bool,
    /// The token of a key. `scan` sorts a replicated keyspace by it, and a file in that order has no header.
    pub token: Option<fn(&[u8]) -> u64>,
}

impl Choices {
    fn has_columns(&self) -> bool {
        self.key.is_some() || self.value.is_some()
    }

    /// The columns that were chosen by name.
    fn names(&self) -> impl Iterator<Item = &str> {
        [&self.key, &self.value]
            .into_iter()
            .flatten()
            .map(String::as_str)
            .filter(|name| position(name).is_none())
    }
}

/// Why a file cannot be read.
#[derive(Debug)]
pub enum Unreadable {
    /// The system returned an error.
    Io(io::Error),
    /// The content cannot be read as pairs, or can be read in two ways.
    Content(Malformed),
}

impl From<io::Error> for Unreadable {
    fn from(error: io::Error) -> Unreadable {
        Unreadable::Io(error)
    }
}

impl From<Malformed> for Unreadable {
    fn from(why: Malformed) -> Unreadable {
        Unreadable::Content(why)
    }
}

/// How the text of a file is read. `None` stands for JSON.
#[derive(Clone, Debug)]
pub struct Reading(Option<Layout>);

impl Reading {
    /// Finds out how to read a file. Each call of `open` must return the file from its beginning.
    pub fn of_file<R: Read>(
        open: impl Fn() -> io::Result<R>,
        choices: &Choices,
    ) -> Result<Reading, Unreadable> {
        let text = || Text::open(open()?, false, choices);
        Reading::find(&text()?, &|style| Ok(Trial::of(style, text()?.input, true)?), false, choices)
    }

    fn of_stream(text: &Text<'_>, choices: &Choices) -> Result<Reading, Unreadable> {
        let (start, is_whole) = (text.input.unread(), text.input.is_ended);
        let lines = match memchr::memrchr(b'\n', start) {
            Some(end) if !is_whole => &start[..=end],
            _ => start,
        };
        Reading::find(text, &|style| Ok(Trial::of(style, Input::new(lines), is_whole)?), true, choices)
    }

    fn find(
        text: &Text<'_>,
        read: form::Try<'_>,
        is_stream: bool,
        choices: &Choices,
    ) -> Result<Reading, Unreadable> {
        let choices = &Choices { separator: choices.separator.or(text.separator), ..choices.clone() };
        let is_json = || choices.separator.is_none() && objects::is_json(text.input.unread());
        if choices.form.map_or_else(is_json, |form| form == FormName::Jsonl) {
            return Ok(Reading(None));
        }
        let trial = form::find(text.input.unread(), read, choices)?;
        Ok(Reading(Some(Layout::of(&trial, is_stream, choices)?)))
    }
}

/// The text of a file as UTF-8, with its beginning in the buffer.
struct Text<'a> {
    input: Input<'a>,
    /// The compression and encoding of the file, for the summary.
    wrapping: Vec<&'static str>,
    /// The separator from a first line such as `sep=;`, which is not part of the text.
    separator: Option<u8>,
}

impl<'a> Text<'a> {
    fn open(source: impl Read + 'a, is_stream: bool, choices: &Choices) -> Result<Text<'a>, Unreadable> {
        let mut wrapping = Vec::new();
        let mut input = file_type::unpack(Input::new(source), &mut wrapping)?;
        let is_enough = |seen: &[u8]| is_stream && shows_its_form(seen, choices);
        let start = input.look(is_enough)?;
        let encoding = match choices.charset {
            Some(Charset::Binary) => None,
            Some(Charset::Text(chosen)) => encoding::of(start).or(Some((chosen, 0))),
            None => encoding::of(start),
        };
        match encoding {
            None => {}
            Some((encoding, mark)) if encoding == encoding_rs::UTF_8 => input.consume(mark),
            Some((encoding, _)) => {
                wrapping.push(encoding.name());
                input = Input::new(encoding::Decoded::new(input, encoding));
            }
        }
        let named = form::named_separator(input.look(is_enough)?);
        input.consume(named.map_or(0, |(_, line)| line));
        input.look(is_enough)?;
        Ok(Text { input, wrapping, separator: named.map(|(separator, _)| separator) })
    }
}

/// Whether enough of a stream has arrived to begin with it. Usually that is its first pair, because more may
/// be long in coming.
fn shows_its_form(seen: &[u8], choices: &Choices) -> bool {
    // So many lines tell a header from the first pair of `scan`.
    const AFTER_A_NAME: usize = 10;
    let mut lines = seen.split_inclusive(|b| *b == b'\n').filter(|line| line.ends_with(b"\n"));
    let is_pair = |line: &&[u8]| {
        choices.form.is_some()
            || line.contains(&b'\t')
            || matches!(line.trim_ascii_start(), [b'{' | b'[', ..])
    };
    lines.find(is_pair).is_some_and(|first| {
        let may_be_header = first.split(|b| *b == b'\t').any(super::column_names::is_known_name);
        // A title has no tab, unless a spreadsheet has filled its line with empty cells.
        let may_be_title = !seen.starts_with(first) || first.ends_with(b"\t\n") || first.ends_with(b"\t\r\n");
        choices.is_awaited || !(may_be_header || may_be_title) || lines.count() >= AFTER_A_NAME
    })
}

/// Reads the pairs of a file.
pub struct Reader<'a> {
    text: Text<'a>,
    records: Records,
    nulls: u64,
    expires_at: Option<u64>,
}

/// What a row or an object says besides its key and value.
#[derive(Clone, Copy, Debug)]
struct Details {
    is_null: bool,
    expires_at: Option<u64>,
}

enum Records {
    Table(Box<Table>),
    Objects(Objects, Fields),
}

impl<'a> Reader<'a> {
    /// Opens a file whose `reading` is known, or else a stream.
    pub fn open(
        source: impl Read + 'a,
        reading: Option<Reading>,
        choices: &Choices,
    ) -> Result<Reader<'a>, Unreadable> {
        let text = Text::open(source, reading.is_none(), choices)?;
        let records = match reading.map_or_else(|| Reading::of_stream(&text, choices), Ok)? {
            Reading(Some(layout)) => Records::Table(Box::new(Table::new(layout))),
            Reading(None) => Records::Objects(
                Objects::new(objects::is_by_line(text.input.unread())),
                Fields { key: choices.key.clone(), value: choices.value.clone() },
            ),
        };
        Ok(Reader { text, records, nulls: 0, expires_at: None })
    }

    /// Puts the next pair into `key` and `value`, or returns why it is invalid. `None` if no complete pair
    /// has arrived.
    pub fn next(&mut self, key: &mut Vec<u8>, value: &mut Vec<u8>) -> Option<Result<(), Malformed>> {
        key.clear();
        value.clear();
        let input = &mut self.text.input;
        let details = match &mut self.records {
            Records::Table(table) => table.next(input, key, value)?,
            Records::Objects(objects, fields) => {
                objects.next(input)?.and_then(|()| fields.read(&objects.text, key, value))
            }
        };
        Some(details.map(|Details { is_null, expires_at }| {
            self.nulls += u64::from(is_null);
            self.expires_at = expires_at;
        }))
    }

    /// When the last pair expires, in milliseconds since 1970.
    pub fn expires_at(&self) -> Option<u64> {
        self.expires_at
    }

    /// Reads more input after [`Reader::next`] has returned `None`, and blocks if there is none yet. Returns
    /// `false` at the end.
    pub fn fill(&mut self) -> io::Result<bool> {
        let is_more = !self.text.input.is_ended;
        self.text.input.fill().map(|()| is_more)
    }

    /// The line in which the last pair began.
    pub fn line(&self) -> u64 {
        let line = match &self.records {
            Records::Table(table) => table.rows.row.line,
            Records::Objects(objects, _) => objects.line,
        };
        line + u64::from(self.text.separator.is_some())
    }

    /// How many lines the invalid rows had, beyond the first of each. A quote that is not closed takes all
    /// later lines with it.
    pub fn lost_lines(&self) -> u64 {
        if let Records::Table(table) = &self.records { table.rows.lost_lines } else { 0 }
    }

    /// Describes how the file was read, for the summary that `load` prints. Returns an empty string if the
    /// file was uncompressed, tab-separated UTF-8 and nothing in it was ambiguous.
    pub fn description(&self) -> String {
        let (form, mut notes) = match &self.records {
            Records::Table(table) => table.describe(),
            Records::Objects(..) => (Some("JSON".to_owned()), Vec::new()),
        };
        if self.nulls > 0 {
            notes.push(format!("{} values were NULL and are empty now", self.nulls));
        }
        let mut text = String::new();
        if form.is_some() || !self.text.wrapping.is_empty() {
            let form = form.as_deref().unwrap_or("tab-separated text");
            text = format!(" from {}", [&self.text.wrapping[..], &[form]].concat().join(", "));
        }
        notes.iter().fold(text, |text, note| text + "; " + note)
    }
}

/// Appends `bytes` to `text`, unless that would make it longer than `limit` or the system has no memory for
/// it.
fn grow(text: &mut Vec<u8>, bytes: &[u8], limit: usize) -> Result<(), Malformed> {
    if text.len() + bytes.len() > limit {
        return Err(Malformed::new(format!(
            "the line is too long, the limits are {MAX_KEY_LEN} bytes for a key and {MAX_VALUE_LEN} bytes for a value"
        )));
    }
    text.try_reserve(bytes.len())
        .map_err(|_| Malformed::new("the line is too long for the memory that this process may use"))?;
    text.extend_from_slice(bytes);
    Ok(())
}

/// Parses a column number, which counts from 1, into an index.
fn position(column: &str) -> Option<usize> {
    column.trim().parse::<usize>().ok()?.checked_sub(1)
}

/// Lists names for a message. Long names and long lists are cut.
fn list<'a>(mut names: impl Iterator<Item = &'a [u8]>) -> String {
    let show = |name: &[u8]| format!("`{}`", escaped(&name[..name.len().min(60)]));
    let shown: Vec<String> = names.by_ref().take(12).map(show).collect();
    shown.join(", ") + names.next().map_or("", |_| " and more")
}
