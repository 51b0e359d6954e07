//! Finds the header of a table: the row that has the names of the columns.
//!
//! A row with the names `key` and `value` is the header. `scan` writes such a pair with an escape. Other rows
//! that look like names may be pairs too, as `ID,Idaho` is, so the user is asked. The output of `scan` has no
//! header, and is recognised by its form and by the order of its keys.

use super::super::Malformed;
use super::super::column_names::{KEY_AND_VALUE, is_called, is_known_name};
use super::super::escape::unescape;
use super::rows::Row;
use super::trial::{HEAD_CELL, Trial};
use super::{Choices, list};

/// The most rows above a header.
const MAX_TITLES: usize = 20;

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
    if trial.head.is_empty() || choices.header == Some(false) {
        return Ok(Header::None { is_doubtful: false });
    }
    let named = row_with_names(&trial.head, choices);
    if choices.header == Some(true) || choices.names().next().is_some() {
        return Ok(Header::At(named.unwrap_or(0)));
    }
    match named {
        Some(at) if may_be_exported(trial, choices, at) || may_be_below_pairs(trial, choices, at) => {
            Err(question(&trial.head[at]))
        }
        Some(at) => Ok(Header::At(at)),
        None => guess(trial, choices),
    }
}

/// Finds the row that has the names which the user chose, or else `key` and `value`.
pub(super) fn row_with_names(rows: &[Row], choices: &Choices) -> Option<usize> {
    if choices.header == Some(false) {
        return None;
    }
    let has = |row: &Row, name: &str| row.cells().any(|cell| cell.len() < HEAD_CELL && is_called(cell, name));
    let mut rows = rows.iter().take(MAX_TITLES);
    if choices.names().next().is_some() {
        return rows.position(|row| choices.names().all(|name| has(row, name)));
    }
    rows.position(|row| {
        let is_data = row.has_escapes || row.cell(0).is_some_and(is_number);
        !is_data && KEY_AND_VALUE.iter().all(|name| has(row, name))
    })
}

/// Whether the file may be an export in which row `at` is a pair. Releases up to 0.1.2 wrote the two names
/// without an escape.
fn may_be_exported(trial: &Trial, choices: &Choices, at: usize) -> bool {
    trial.has_form_of_export()
        && trial.head.iter().all(|row| row.ends.len() == 2)
        && (at > 0 || trial.head[at].cells().eq(KEY_AND_VALUE.map(str::as_bytes)))
        && matches!(order(&trial.head, choices), Order::Ascending)
}

/// Whether the rows above row `at` may be pairs rather than titles. To skip them would then lose data.
fn may_be_below_pairs(trial: &Trial, choices: &Choices, at: usize) -> bool {
    let (above, width) = (&trial.head[..at], trial.head[at].width());
    let is_filled = |row: &Row| row.width() == width;
    // Empty cells pad a title. But in an export, or in columns that were chosen by number, they may be empty
    // values.
    let may_be_pair =
        |row: &Row| (trial.has_form_of_export() || choices.has_columns()) && row.ends.len() == width;
    above.iter().any(is_filled) && above.iter().all(|row| is_filled(row) || may_be_pair(row))
}

/// Asks if the first row looks like a header.
fn guess(trial: &Trial, choices: &Choices) -> Result<Header, Malformed> {
    let (rows, first) = (&trial.head[..], &trial.head[0]);
    let are_words = !first.has_escapes && first.cells().take(first.width()).all(is_word);
    let pair = Ok(Header::None { is_doubtful: are_words && !has_digit(&first.text) });
    if trial.has_form_of_export() && !choices.has_columns() {
        let is_page = |row: &Row| memchr::memmem::find(&row.text, b"esker-page").is_some();
        match order(rows, choices) {
            // In a short file, such an order may be chance.
            Order::Other if are_words && first.cell(0).is_some_and(is_known_name) => {
                return Err(question(first));
            }
            Order::Ascending | Order::Other => return pair,
            // The pages of a large collection break the order of an export.
            Order::None if rows.iter().any(is_page) => return pair,
            Order::None => {}
        }
    }
    let below =
        |at: usize| rows[1..].iter().filter_map(move |row| row.cell(at)).filter(|cell| !cell.is_empty());
    let has_name = first.cells().enumerate().any(|(at, cell)| {
        is_known_name(cell) && below(at).filter(|other| *other == cell).count() * 2 <= below(at).count()
    });
    let is_above_numbers = first.cells().enumerate().any(|(at, cell)| {
        !cell.is_empty()
            && !has_digit(cell)
            && 4 * below(at).filter(|cell| has_digit(cell)).count() > 3 * below(at).count()
    });
    if (has_name || is_above_numbers) && !first.cells().any(is_number) { Err(question(first)) } else { pair }
}

fn question(row: &Row) -> Malformed {
    let (line, cells) = (row.line, list(row.cells()));
    Malformed::new(format!(
        "line {line}, {cells}, may be names or a pair; choose with --header or --no-header"
    ))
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
    if keys.is_sorted() {
        Order::Ascending
    } else if keys.iter().rev().is_sorted() || is_by_token {
        Order::Other
    } else {
        Order::None
    }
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
