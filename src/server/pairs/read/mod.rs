//! [`Reader`]: reads pairs from files in many formats. It detects the compression, the encoding and the format by the beginning
//! of the file.

mod columns;
mod encoding;
mod file_type;
mod form;
mod lines;
mod objects;
mod peek;
mod table;
mod tabs;

pub(crate) use encoding::{Charset, parse_charset};

use super::Malformed;
use super::escape::Dialect;
use columns::{Columns, is_header};
use file_type::FileType;
use form::{Form, Sample};
use lines::{Lines, MAX_LINE};
use objects::Objects;
use peek::PeekReader;
use std::io::{self, Read};
use table::{Style, Table};
use tabs::{Backslashes, NotUtf8, Tabs};

/// A format that the user can choose with `--format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum FormName {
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
pub(crate) enum Quoting {
    /// Both are literal.
    Raw,
    /// Backslashes begin escapes.
    Escaped,
    /// Quotes enclose cells, as in CSV.
    Quoted,
}

/// The input options that the user has set. The reader detects the options that are `None`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Choices {
    pub(crate) form: Option<FormName>,
    pub(crate) marks: Option<Quoting>,
    pub(crate) charset: Option<Charset>,
    /// The columns or fields of the key and the value.
    pub(crate) key: Option<String>,
    pub(crate) value: Option<String>,
    /// Whether the first line of a table is a header.
    pub(crate) header: Option<bool>,
}

/// How many bytes are used to detect the format.
const SAMPLE: usize = 256 << 10;

/// Reads the pairs of a file.
pub(crate) struct Reader<'a> {
    input: Lines<Box<dyn Read + 'a>>,
    records: Records,
    /// The compression and encoding of the file, for the summary.
    wrapping: Vec<&'static str>,
    /// The number of lines skipped before parsing starts: 1 if the file begins with a line such as `sep=;`, otherwise 0.
    lines_before: u64,
}

enum Records {
    Tabs(Tabs),
    Table(Box<Table>, Style),
    Objects(Objects),
}

/// Why a file cannot be read.
#[derive(Debug)]
pub(crate) enum Unreadable {
    /// The system returned an error.
    Io(io::Error),
    /// The content cannot be read as pairs.
    Content(Malformed),
}

impl From<io::Error> for Unreadable {
    fn from(error: io::Error) -> Unreadable {
        Unreadable::Io(error)
    }
}

impl<'a> Reader<'a> {
    /// Opens `input`, and detects its format from its first bytes. If `is_file` is true, inspects a large sample. For
    /// a stream, waits only for the first pair, because the sender may not send more until that pair is stored.
    pub(crate) fn open(
        input: impl Read + 'a,
        is_file: bool,
        choices: &Choices,
    ) -> Result<Reader<'a>, Unreadable> {
        let mut wrapping = Vec::new();
        let mut input = PeekReader::new(Box::new(input) as Box<dyn Read + 'a>);
        let start = input.look(|seen| seen.len() >= file_type::LONGEST_MARK || seen.contains(&b'\n'))?;
        let mut input = match file_type::of(start) {
            FileType::Text => input,
            FileType::Gzip => {
                wrapping.push("gzip");
                PeekReader::new(Box::new(flate2::read::MultiGzDecoder::new(input)) as Box<dyn Read + 'a>)
            }
            FileType::Zstd => {
                wrapping.push("zstd");
                PeekReader::new(zstd_decoder(input)?)
            }
            FileType::Foreign(what, advice) => {
                return Err(Unreadable::Content(Malformed::new(format!("this is {what}; {advice}"))));
            }
        };
        let is_known = choices.form.is_some();
        let has_pair = |seen: &[u8]| if is_known { seen.contains(&b'\n') } else { has_first_pair(seen) };
        let is_enough = |seen: &[u8]| seen.len() >= SAMPLE || !is_file && has_pair(seen);
        let start = input.look(is_enough)?;
        let encoding = match choices.charset {
            Some(Charset::Binary) => None,
            chosen => {
                encoding::of(start).or(chosen.and_then(Charset::encoding).map(|encoding| (encoding, 0)))
            }
        };
        match encoding {
            None => {}
            Some((encoding, mark)) if encoding == encoding_rs::UTF_8 => input.skip(mark),
            Some((encoding, _)) => {
                wrapping.push(encoding.name());
                input =
                    PeekReader::new(Box::new(encoding::Decoded::new(input, encoding)) as Box<dyn Read + 'a>);
            }
        }
        input.look(is_enough)?;
        let separator = form::named_separator(input.unread());
        input.skip(separator.map_or(0, |(_, line)| line));
        let sample = Sample {
            is_whole: input.is_whole(),
            text: input.unread(),
            separator: separator.map(|(separator, _)| separator),
        };
        let terminator = sample.terminator();
        let records = Records::find(&sample, is_file, choices).map_err(Unreadable::Content)?;
        let lines_before = u64::from(separator.is_some());
        Ok(Reader {
            input: Lines::new(Box::new(input), terminator, MAX_LINE),
            records,
            wrapping,
            lines_before,
        })
    }

    /// Puts the next pair into `key` and `value`, or returns why it is invalid. `None` if no complete pair has arrived.
    pub(crate) fn next(&mut self, key: &mut Vec<u8>, value: &mut Vec<u8>) -> Option<Result<(), Malformed>> {
        key.clear();
        value.clear();
        match &mut self.records {
            Records::Tabs(tabs) => tabs.next(&mut self.input, key, value),
            Records::Table(table, _) => table.next(&mut self.input, key, value),
            Records::Objects(objects) => objects.next(&mut self.input, key, value),
        }
    }

    /// Reads more input, and blocks if there is none yet. Returns `false` at the end. After that [`Reader::next`] returns what is
    /// left.
    pub(crate) fn fill(&mut self) -> io::Result<bool> {
        self.input.fill()
    }

    /// The line in which the last pair began.
    pub(crate) fn line(&self) -> u64 {
        let line = match &self.records {
            Records::Tabs(tabs) => tabs.line,
            Records::Table(table, _) => table.line,
            Records::Objects(objects) => objects.line,
        };
        self.lines_before + line
    }

    /// Describes how the file was read, for the summary that `load` prints. Returns an empty string if the file was
    /// uncompressed, tab-separated UTF-8 and nothing in it was ambiguous.
    pub(crate) fn description(&self) -> String {
        let (form, notes, nulls) = match &self.records {
            Records::Tabs(tabs) => describe_tabs(tabs),
            Records::Table(table, style) => {
                let form = match style.delimiter {
                    b',' => "CSV",
                    b';' => "CSV with semicolons",
                    b'|' => "CSV with bars",
                    _ => "tab-separated text with quotes (--raw keeps them)",
                };
                (form, vec![table.columns.describe()], table.columns.nulls)
            }
            Records::Objects(objects) => ("JSON", Vec::new(), objects.nulls),
        };
        let mut text = String::new();
        if !form.is_empty() || !self.wrapping.is_empty() {
            let form = if form.is_empty() { "tab-separated text" } else { form };
            text = format!(
                " from {}",
                self.wrapping.iter().copied().chain([form]).collect::<Vec<_>>().join(", ")
            );
        }
        notes.iter().for_each(|note| text += &format!("; {note}"));
        if nulls > 0 {
            text += &format!("; {nulls} values were NULL and are empty now");
        }
        text
    }
}

impl Records {
    fn find(sample: &Sample<'_>, is_file: bool, choices: &Choices) -> Result<Records, Malformed> {
        let is_binary = choices.charset == Some(Charset::Binary);
        Ok(match sample.form(choices) {
            Form::Objects { is_by_line } => Records::Objects(Objects::new(is_by_line, choices)),
            Form::Table(style) => {
                let columns = Columns::find(&style.rows(sample.text, sample.is_whole), choices)?;
                Records::Table(Box::new(Table::new(style, columns, is_binary)), style)
            }
            Form::Tabs(backslashes) => {
                let is_chosen =
                    choices.key.is_some() || choices.value.is_some() || choices.header == Some(true);
                let style = Style { delimiter: b'\t', has_quotes: false, has_backslashes: false };
                let columns =
                    is_chosen.then(|| Columns::find(&style.rows(sample.text, sample.is_whole), choices));
                let not_utf8 = if is_binary || !is_file { NotUtf8::Keep } else { NotUtf8::RefuseText };
                let is_decided = choices.marks.is_some() || sample.text.contains(&b'\\');
                let mut tabs = Tabs::new(backslashes, is_decided, columns.transpose()?, not_utf8);
                // Treat the first line as data, because the output of `scan` has no header. If the line looks like a
                // header, the summary mentions that.
                tabs.seen.names = !is_chosen
                    && choices.header.is_none()
                    && is_header(&style.rows(sample.text, sample.is_whole)).unwrap_or(true);
                Records::Tabs(tabs)
            }
        })
    }
}

/// Returns whether `seen` has a complete line that reveals the format: a line with a tab, or one that starts like JSON.
fn has_first_pair(seen: &[u8]) -> bool {
    let mut lines = seen.split_inclusive(|b| *b == b'\n').filter(|line| line.ends_with(b"\n"));
    lines.any(|line| line.contains(&b'\t') || matches!(line.trim_ascii_start().first(), Some(b'{' | b'[')))
}

fn describe_tabs(tabs: &Tabs) -> (&'static str, Vec<String>, u64) {
    let mut notes = Vec::new();
    let seen = tabs.seen;
    let backslashes = match tabs.backslashes {
        Backslashes::Text => "backslashes are text (--escaped reads them as escapes)",
        Backslashes::Escapes(Dialect::Own) => "backslashes are escapes (--raw takes them as text)",
        Backslashes::Escapes(Dialect::Dump) => {
            "backslashes are the escapes of a database (--raw takes them as text)"
        }
    };
    if seen.backslashes {
        notes.push(backslashes.to_owned());
    }
    if seen.quotes {
        notes.push("quotes around values are kept (--quoted takes them off)".to_owned());
    }
    if seen.more_columns {
        notes.push("values have tabs (--value COLUMN takes one column)".to_owned());
    }
    if seen.names {
        notes.push("the first line is a pair (--header if it has names)".to_owned());
    }
    if seen.empty_key {
        notes.push("a key is empty".to_owned());
    }
    if seen.not_utf8 {
        notes.push("what is not UTF-8 is stored as it is (--encoding converts it)".to_owned());
    }
    notes.extend(tabs.columns.as_ref().map(Columns::describe));
    ("", notes, seen.nulls + tabs.columns.as_ref().map_or(0, |columns| columns.nulls))
}

/// The error for text in an encoding that cannot be detected.
fn not_utf8() -> Malformed {
    Malformed::new(
        "the text is not UTF-8; name its encoding, such as `--encoding windows-1252` for Western Europe, or take the bytes as \
         they are with `--encoding binary`",
    )
}

#[cfg(feature = "zstd")]
fn zstd_decoder<'a>(input: impl Read + 'a) -> Result<Box<dyn Read + 'a>, Unreadable> {
    Ok(Box::new(zstd::stream::read::Decoder::new(input)?))
}

#[cfg(not(feature = "zstd"))]
fn zstd_decoder<'a>(_: impl Read + 'a) -> Result<Box<dyn Read + 'a>, Unreadable> {
    Err(Unreadable::Content(Malformed::new("this is a zstd file, which this build cannot read; unpack it")))
}
