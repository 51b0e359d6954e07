//! Detects how a table is written: its separator, and what its quotes and backslashes mean.
//!
//! Each possible reading gets a [`Trial`] over the whole file, and the one that fits best wins. If two fit
//! equally well, the user is asked. The exception is text that `scan` may have written: that is read as
//! `scan` means it.

use super::super::Malformed;
use super::super::column_names::{is_called, is_known_name};
use super::super::escape::Dialect;
use super::header::{self, Header};
use super::rows::{Cell, Escapes, Style};
use super::trial::Trial;
use super::{Choices, FormName, Quoting, Unreadable, list};

/// Runs a trial on the text of the file.
pub(super) type Try<'a> = &'a dyn Fn(Style) -> Result<Trial, Unreadable>;

/// A trial, and what the user must decide if it wins.
type Candidate = (Trial, Option<Malformed>);

/// Parses the option `--separator`.
pub fn parse_separator(text: &str) -> Result<u8, Malformed> {
    match text.to_lowercase().as_bytes() {
        b"tab" | b"\\t" | b"\t" => Ok(b'\t'),
        [one] if (one.is_ascii_punctuation() || *one == b' ') && !b"\"\\".contains(one) => Ok(*one),
        _ => Err(Malformed::new("write `tab`, a space, or a mark such as `,`, but no quote or backslash")),
    }
}

/// Parses an Excel first line such as `sep=;`. Returns the separator, and the length of the line including
/// its line feed.
pub(super) fn named_separator(text: &[u8]) -> Option<(u8, usize)> {
    let end = memchr::memchr(b'\n', text)?;
    match text[..end].strip_suffix(b"\r").unwrap_or(&text[..end]) {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator] if !b"\"\\".contains(separator) => {
            Some((*separator, end + 1))
        }
        _ => None,
    }
}

/// Returns the trial of the reading that fits the table. `start` is the beginning of its text.
pub(super) fn find(start: &[u8], read: Try<'_>, choices: &Choices) -> Result<Trial, Unreadable> {
    let separators = match (choices.separator, choices.form) {
        (Some(separator), _) => vec![separator],
        (None, Some(FormName::Tsv)) => b"\t".to_vec(),
        (None, Some(_)) => b",;|\t".to_vec(),
        (None, None) => b"\t,;|".to_vec(),
    };
    let mut ranked = Vec::new();
    for separator in separators {
        let (trial, question) = with_separator(separator, start, read, choices)?;
        let titles = header::row_with_names(&trial.head, choices).unwrap_or(0);
        let first = trial.head.get(titles);
        // After a tab in most lines, the other separators are text.
        if ranked.is_empty()
            && separator == b'\t'
            && first.is_some_and(|first| first.ends.len() > 1)
            && 2 * trial.split_lines >= trial.lines
        {
            return question.map_or(Ok(trial), |question| Err(question.into()));
        }
        let is_name = |cell| is_known_name(cell) || choices.names().any(|name| is_called(cell, name));
        let has_names = first.is_some_and(|first| first.cells().any(is_name));
        let is_absent = memchr::memchr(separator, start).is_none();
        // The least rank wins.
        let rank = (trial.misfit(titles), is_absent, !has_names, separator == b'\t' && !is_absent);
        ranked.push((rank, trial, question));
    }
    ranked.sort_by(|a, b| a.0.partial_cmp(&b.0).unwrap_or(std::cmp::Ordering::Equal));
    let best = ranked[0].0;
    ranked.retain(|other| other.0 == best);
    if ranked.len() > 1 && best.0 < 1.0 {
        let rivals = list(ranked.iter().map(|(_, trial, _)| std::slice::from_ref(&trial.style.separator)));
        let question = format!("the separators {rivals} fit equally well; choose with --separator");
        return Err(Malformed(question).into());
    }
    let (_, trial, question) = ranked.swap_remove(0);
    question.map_or(Ok(trial), |question| Err(question.into()))
}

/// Finds what quotes and backslashes mean if `separator` is the separator.
fn with_separator(
    separator: u8,
    start: &[u8],
    read: Try<'_>,
    choices: &Choices,
) -> Result<Candidate, Unreadable> {
    let is_csv = separator != b'\t' || choices.form == Some(FormName::Csv);
    // Between tabs, a CR may be part of a binary value. So it ends a line only if no LF does.
    let outside_quotes = |byte| start.split(|b| *b == b'"').step_by(2).any(|text| text.contains(&byte));
    let cr_ends_lines = is_csv || outside_quotes(b'\r') && !outside_quotes(b'\n');
    let read =
        |has_quotes, escapes| read(Style { separator, has_quotes, escapes, is_pair: false, cr_ends_lines });
    let trial = match choices.marks {
        Some(Quoting::Raw) => read(false, Escapes::None)?,
        Some(Quoting::Escaped) => read(is_csv, Escapes::Of(Dialect::Dump))?,
        Some(Quoting::Quoted) => read(true, Escapes::None)?,
        None if !is_csv => return with_tabs(&read, choices),
        None => {
            let doubled = read(true, Escapes::None)?;
            // Some programs write a quote within quotes as `\"`.
            let could_be = doubled.seen.backslashes && doubled.seen.text_after_quotes;
            let escaped = could_be.then(|| read(true, Escapes::Of(Dialect::Dump))).transpose()?;
            escaped.filter(|escaped| escaped.misfit(0) < doubled.misfit(0)).unwrap_or(doubled)
        }
    };
    Ok((trial, None))
}

/// Text with tabs has quotes if it comes from a spreadsheet, escapes if it comes from `scan` or a database,
/// or neither.
fn with_tabs(
    read: &dyn Fn(bool, Escapes) -> Result<Trial, Unreadable>,
    choices: &Choices,
) -> Result<Candidate, Unreadable> {
    let mut plain = read(false, Escapes::None)?;
    let (quotes, backslashes) = (plain.quotes, plain.backslashes);
    let has_header = matches!(header::find(&plain, choices), Ok(Header::At(_)));
    let (escapes, mut question) = match backslashes.escapes(has_header) {
        _ if !backslashes.are_seen => (Escapes::Unknown { has_header }, None),
        Ok(escapes) => (escapes.map_or(Escapes::None, Escapes::Of), None),
        Err(question) => (Escapes::None, Some(question)),
    };
    let is_dump = escapes == Escapes::Of(Dialect::Dump);
    if is_dump {
        plain = read(false, escapes)?;
    }
    plain.style.escapes = escapes;
    if quotes.opened == 0 {
        // A stream may have quoted cells further on.
        plain.style.has_quotes = has_header && !backslashes.are_seen;
        return Ok((plain, question));
    }
    let quoted = read(true, Escapes::None)?;
    let is_export = plain.has_form_of_export() && !has_header;
    // `scan` escapes the quotes of cells that look like these.
    let are_evident =
        (quotes.are_doubled || quotes.opened == quotes.cells) && !(is_export && quotes.are_unclosed);
    let has_quoted_names = header::row_with_names(&quoted.head, choices)
        .is_some_and(|at| quoted.head[at].ends[0].1 == Cell::Quoted);
    let fits_too = quoted.misfit(0) == plain.misfit(0);
    if quoted.misfit(0) < plain.misfit(0) || fits_too && (are_evident || has_quoted_names) {
        return Ok((quoted, None));
    }
    if !(is_export || is_dump || quoted.seen.text_after_quotes) {
        if fits_too && (has_header || quotes.are_unclosed) {
            return Ok((quoted, None));
        }
        question = Some(Malformed::new(
            "quotes may enclose cells or be text; choose with --quoted, --escaped or --raw",
        ));
    }
    Ok((plain, question))
}
