//! [`Table`]: reads the pairs of CSV and of tab-separated text.

use super::super::Malformed;
use super::super::escape::Dialect;
use super::super::tsv::expiry_of;
use super::columns::Columns;
use super::header::{self, Header};
use super::input::Input;
use super::rows::{Cell, Escapes, Row, Rows, Style};
use super::trial::Trial;
use super::{Charset, Choices, Details, MAX_PAIR, grow};

/// How a table is read.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    style: Style,
    header: Header,
    /// The line of the header, or 0.
    header_line: u64,
    /// Whether the header could be a pair of an export. Up to 0.1.2, `scan` wrote such a pair without an
    /// escape.
    may_be_exported: bool,
    /// `None` if the key ends at the first tab, and the value is the rest of the line.
    columns: Option<Columns>,
    /// Whether rows that are not UTF-8 are stored as they are.
    keeps_bytes: bool,
}

impl Layout {
    /// Completes the reading that `trial` has tried.
    pub(super) fn of(trial: &Trial, is_stream: bool, choices: &Choices) -> Result<Layout, Malformed> {
        let has_tabs = trial.style.separator == b'\t';
        let header = header::find(trial, choices)?;
        let at = if let Header::At(at) = header { Some(at) } else { None };
        let is_pair = has_tabs && at.is_none() && !trial.seen.quoted_cells && !choices.has_columns();
        Ok(Layout {
            style: Style { is_pair, ..trial.style },
            header,
            header_line: at.map_or(0, |at| trial.head[at].line),
            may_be_exported: at.is_some()
                && choices.header.is_none()
                && !choices.has_columns()
                && trial.has_form_of_export(),
            columns: (!is_pair).then(|| Columns::find(trial, at, choices)).transpose()?,
            keeps_bytes: choices.charset == Some(Charset::Binary) || has_tabs && is_stream,
        })
    }
}

/// Reads the pairs of a table.
pub(super) struct Table {
    layout: Layout,
    pub(super) rows: Rows,
    /// What was stored, and might have been meant differently.
    has_kept_quotes: bool,
    has_empty_key: bool,
    has_kept_bytes: bool,
}

impl Table {
    pub(super) fn new(layout: Layout) -> Table {
        let rows = Rows::new(layout.style);
        Table { layout, rows, has_kept_quotes: false, has_empty_key: false, has_kept_bytes: false }
    }

    /// Reads the next pair, if it has arrived.
    pub(super) fn next(
        &mut self,
        input: &mut Input<'_>,
        key: &mut Vec<u8>,
        value: &mut Vec<u8>,
    ) -> Option<Result<Details, Malformed>> {
        loop {
            let read = self.rows.next(input)?;
            let row = &self.rows.row;
            let is_blank = read.is_ok() && self.layout.columns.is_some() && row.width() == 0;
            if row.line > self.layout.header_line && !is_blank {
                return Some(read.and_then(|()| self.pair(key, value)));
            }
        }
    }

    fn pair(&mut self, key: &mut Vec<u8>, value: &mut Vec<u8>) -> Result<Details, Malformed> {
        let (row, style) = (&self.rows.row, self.rows.style);
        if row.is_not_utf8 {
            self.layout.keeps_bytes |= row.is_binary && style.separator == b'\t';
            if !self.layout.keeps_bytes {
                return Err(Malformed::new(
                    "the text is not UTF-8; name its encoding, such as `--encoding windows-1252` for Western Europe, or take \
                     the bytes as they are with `--encoding binary`",
                ));
            }
            self.has_kept_bytes = true;
        }
        let details = match (&self.layout.columns, row.cell(0), row.cell(1)) {
            (Some(columns), ..) => Details { is_null: columns.pair(row, key, value)?, expires_at: None },
            (None, Some(left), Some(mut right)) => {
                let is_null = row.ends[1].1 == Cell::Null;
                let timed = row.expiry_mark.and_then(|at| Some((at, expiry_of(row.text.get(at + 1..)?)?)));
                if let Some((mark, _)) = timed {
                    right = &right[..mark - left.len()];
                }
                grow(key, left, MAX_PAIR)?;
                grow(value, if is_null { b"" } else { right }, MAX_PAIR)?;
                Details { is_null, expires_at: timed.map(|(_, millis)| millis) }
            }
            (None, ..) => return Err(no_tab(row)),
        };
        self.has_empty_key |= key.is_empty();
        self.has_kept_quotes |= !style.has_quotes && matches!(value[..], [b'"', .., b'"']);
        Ok(details)
    }

    /// The name of the format unless it is the default one, and notes on what could be read differently.
    pub(super) fn describe(&self) -> (Option<String>, Vec<String>) {
        let (style, seen) = (self.rows.style, self.rows.seen);
        let name = match style.separator {
            b'\t' => {
                seen.quoted_cells.then(|| "tab-separated text with quotes (--raw keeps them)".to_owned())
            }
            b',' => Some("CSV".to_owned()),
            b';' => Some("CSV with semicolons".to_owned()),
            b'|' => Some("CSV with bars".to_owned()),
            other => Some(format!("CSV with `{}`", other.escape_ascii())),
        };
        let backslashes = match style.escapes {
            Escapes::Of(Dialect::Own) => "backslashes are escapes (--raw takes them as text)",
            Escapes::Of(Dialect::Dump) => {
                "backslashes are the escapes of a database (--raw takes them as text)"
            }
            _ => "backslashes are text (--escaped reads them as escapes)",
        };
        let notes = [
            (matches!(self.layout.header, Header::At(1..)), "the lines above the names are left out"),
            (self.layout.may_be_exported, "a line was taken for names (--no-header if it is a pair)"),
            (seen.backslashes, backslashes),
            (self.has_kept_quotes, "quotes around values are kept (--quoted takes them off)"),
            (seen.separators_in_values, "values have tabs (--value COLUMN takes one column)"),
            (
                self.layout.header == Header::None { is_doubtful: true },
                "the first line is a pair (--header if it has names)",
            ),
            (self.has_empty_key, "a key is empty"),
            (self.has_kept_bytes, "what is not UTF-8 is stored as it is (--encoding converts it)"),
        ];
        let notes = notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned());
        (name, self.layout.columns.iter().map(Columns::describe).chain(notes).collect())
    }
}

/// The error for a line without a tab, with a hint about its probable format.
fn no_tab(row: &Row) -> Malformed {
    let hint = match row.text.trim_ascii_start().first() {
        Some(b'{' | b'[') => "; if this is JSON, pass --format jsonl",
        _ if memchr::memchr2(b',', b';', &row.text).is_some() => "; if this is CSV, pass --format csv",
        _ => "",
    };
    Malformed::new(format!("there is no tab between a key and a value{hint}"))
}
