//! Finds the header of a table: the row that has the names of the columns.
//!
//! The output of `scan` has no header, whatever its first pair is. It is recognised by its form and by the order of its keys.

use super::super::Malformed;
use super::super::escape::unescape;
use super::rows::Row;
use super::trial::{HEAD_CELL, Trial};
use super::{Choices, list};

/// The most rows above a header.
const MOST_TITLES: usize = 20;

/// Which row is the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Header {
    /// This row of the head. Those above it are titles.
    At(usize),
    /// None. `is_doubtful` says that the first row consists of words.
    None { is_doubtful: bool },
}

/// Finds the header. Returns a question if the first row may be either a header or a pair.
pub(super) fn find(trial: &Trial, choices: &Choices) -> Result<Header, Malformed> {
    let rows = &trial.head[..];
    let (Some(first), None | Some(true)) = (rows.first(), choices.header) else {
        return Ok(Header::None { is_doubtful: false });
    };
    let titles = titles(rows, choices);
    if choices.header == Some(true) || choices.names().next().is_some() {
        return Ok(Header::At(titles));
    }
    let ask = |row: &Row| {
        let (line, cells) = (row.line, list(row.cells()));
        Err(Malformed::new(format!(
            "line {line}, {cells}, may be names or a pair; choose with --header or --no-header"
        )))
    };
    let are_words = first.cells().take(first.width()).all(is_word);
    let pair = Ok(Header::None { is_doubtful: are_words && !has_digit(&first.text) });
    if trial.has_form_of_export() && !choices.has_columns() {
        let is_usual = first.cells().eq([&b"key"[..], b"value"]);
        let is_named = are_words && first.cell(0).is_some_and(is_known_name);
        match order(rows, choices) {
            Order::Ascending if is_usual && rows.len() > 1 => return ask(first),
            // In a short file, such an order may be chance.
            Order::Other if is_named => return ask(first),
            Order::Ascending | Order::Other => return pair,
            // The pages of a large collection break the order of an export.
            Order::None
                if rows.iter().any(|row| memchr::memmem::find(&row.text, b"esker-page").is_some()) =>
            {
                return pair;
            }
            Order::None => {}
        }
    }
    if titles > 0 {
        let could_be_pair = |title: &Row| title.width() == rows[titles].width();
        return if rows[..titles].iter().all(could_be_pair) {
            ask(&rows[titles])
        } else {
            Ok(Header::At(titles))
        };
    }
    let below =
        |at: usize| rows[1..].iter().filter_map(move |row| row.cell(at)).filter(|cell| !cell.is_empty());
    let is_name = |(at, cell)| {
        is_known_name(cell) && below(at).filter(|other| *other == cell).count() * 2 <= below(at).count()
    };
    let is_above_numbers = |(at, cell): (usize, &[u8])| {
        !cell.is_empty()
            && !has_digit(cell)
            && 4 * below(at).filter(|cell| has_digit(cell)).count() > 3 * below(at).count()
    };
    match first.cells().enumerate().any(is_name) {
        true if are_words && !first.cell(0).is_some_and(has_digit) => Ok(Header::At(0)),
        true if !first.cells().any(is_number) => ask(first),
        _ if !first.cells().any(is_number) && first.cells().enumerate().any(is_above_numbers) => ask(first),
        _ => pair,
    }
}

/// Counts the rows above the one that has the names which the user chose, or else `key` and `value`.
pub(super) fn titles(rows: &[Row], choices: &Choices) -> usize {
    let wanted: Vec<&str> =
        if choices.has_columns() { choices.names().collect() } else { vec!["key", "value"] };
    let has = |row: &Row, name: &str| row.cells().any(|cell| is_called(cell, name));
    let found = rows.iter().take(MOST_TITLES).position(|row| wanted.iter().all(|name| has(row, name)));
    found.filter(|_| choices.header != Some(false)).unwrap_or(0)
}

/// How the keys of some rows are sorted.
enum Order {
    Ascending,
    /// In another order of `scan`: in reverse, or by token.
    Other,
    None,
}

fn order(rows: &[Row], choices: &Choices) -> Order {
    let whole_keys = rows.iter().filter_map(|row| row.cell(0)).filter(|key| key.len() < HEAD_CELL);
    let keys: Vec<_> = whole_keys.map(|key| unescape(key).unwrap_or(key.into())).collect();
    let tokens: Option<Vec<u64>> = choices.token.map(|token| keys.iter().map(|key| token(key)).collect());
    let is_by_token = tokens.is_some_and(|tokens| tokens.is_sorted() || tokens.iter().rev().is_sorted());
    match () {
        () if keys.is_sorted() => Order::Ascending,
        () if keys.iter().rev().is_sorted() || is_by_token => Order::Other,
        () => Order::None,
    }
}

pub(super) fn is_called(cell: &[u8], name: &str) -> bool {
    cell.trim_ascii().eq_ignore_ascii_case(name.trim().as_bytes())
}

/// Whether a cell is a name that marks a header.
pub(super) fn is_known_name(cell: &[u8]) -> bool {
    ["key", "value", "id", "_id", "uuid"].iter().any(|name| is_called(cell, name))
}

/// Whether a cell looks like the name of a column.
fn is_word(cell: &[u8]) -> bool {
    let text = String::from_utf8_lossy(cell.trim_ascii());
    text.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && text.chars().all(|c| c.is_alphanumeric() || " _-.".contains(c))
}

fn has_digit(cell: &[u8]) -> bool {
    cell.iter().any(u8::is_ascii_digit)
}

/// Whether a cell is a number, a date or the like.
fn is_number(cell: &[u8]) -> bool {
    has_digit(cell) && !cell.iter().any(u8::is_ascii_alphabetic)
}
