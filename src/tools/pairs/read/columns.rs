//! [`Columns`]: which columns of a table have the key and the value.

use super::super::Malformed;
use super::super::column_names::is_called;
use super::rows::{Cell, Row};
use super::trial::{HEAD_CELL, Trial};
use super::{Choices, MAX_PAIR, grow, list, position};

/// Which columns of a table have the key and the value.
#[derive(Clone, Debug)]
pub(super) struct Columns {
    /// The names from the header. Empty if there is none.
    names: Vec<String>,
    key: usize,
    /// `None` if the value is the whole row, as a JSON object.
    value: Option<usize>,
    width: usize,
    /// Whether a row may lack its last cells.
    may_be_short: bool,
    /// Whether the file puts spaces around its separators. If so, cells without quotes are trimmed.
    is_spaced: bool,
}

impl Columns {
    /// Determines the columns from the user's choices and the first rows. `header` says which of these has
    /// the names.
    pub(super) fn find(
        trial: &Trial,
        header: Option<usize>,
        choices: &Choices,
    ) -> Result<Columns, Malformed> {
        let rows = &trial.head[header.unwrap_or(0)..];
        if rows.is_empty() && choices.has_columns() {
            return Err(Malformed::new("the file is empty"));
        }
        let widest =
            rows.iter().take(if choices.has_columns() { rows.len() } else { 1 }).map(Row::width).max();
        let cells = rows.iter().take(1).flat_map(Row::cells).take(widest.unwrap_or(0).max(2));
        let first: Vec<&[u8]> = cells.map(<[u8]>::trim_ascii).collect();
        let (width, names) = (first.len().max(2), if header.is_some() { &first[..] } else { &[] });
        let shown = || list(first.iter().copied());
        let named = |name: &str| {
            let exact = names.iter().position(|known| *known == name.trim().as_bytes());
            exact.or_else(|| names.iter().position(|known| is_called(known, name)))
        };
        let chosen = |column: &String| {
            let found = named(column).or_else(|| position(column).filter(|at| *at < first.len()));
            found.ok_or_else(|| {
                Malformed(format!("there is no column `{column}`; the first line has {}", shown()))
            })
        };
        let other = |at: usize| (width == 2).then_some(usize::from(at == 0));
        let (key, value) = (choices.key.as_ref().map(chosen), choices.value.as_ref().map(chosen));
        let found = match (key.transpose()?, value.transpose()?) {
            (Some(key), value) => Some((key, value.or(other(key)))),
            (None, Some(value)) => named("key").or(other(value)).map(|key| (key, Some(value))),
            (None, None) => match (named("key"), named("value")) {
                (Some(key), Some(value)) => Some((key, Some(value))),
                (key, value) => {
                    other(0).and(key.or(value.and_then(other)).or(Some(0))).map(|key| (key, other(key)))
                }
            },
        };
        let Some((key, value)) = found else {
            return Err(Malformed::new(format!(
                "there are {width} columns, {}; choose with `--key COLUMN` and `--value COLUMN`, or with `--key` alone for the row as JSON",
                shown()
            )));
        };
        if value.is_none() && (names.is_empty() || names.iter().any(|name| name.len() >= HEAD_CELL)) {
            return Err(Malformed::new("the columns have no names for an object: choose one with --value"));
        }
        let names = names.iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect();
        Ok(Columns {
            names,
            key,
            value,
            width,
            may_be_short: !trial.has_broken_rows,
            is_spaced: is_spaced(rows),
        })
    }

    /// Puts the pair of a row into `key` and `value`. Returns whether the value is NULL.
    pub(super) fn pair(&self, row: &Row, key: &mut Vec<u8>, value: &mut Vec<u8>) -> Result<bool, Malformed> {
        let (cells, wanted) = (row.ends.len(), self.width);
        if row.width() > wanted || cells < wanted && !self.may_be_short {
            return Err(Malformed::new(format!(
                "there are {cells} columns, and the first line has {wanted}; text with a separator or a line break must be in quotes"
            )));
        }
        let mut names = self.names.iter().zip(row.cells());
        let is_name =
            |(name, cell): (&String, &[u8])| is_called(cell.strip_prefix(BOM).unwrap_or(cell), name);
        if self.names.len() > 1 && cells > 1 && names.all(is_name) {
            return Err(Malformed::new("this is the header again, as in files that were joined"));
        }
        match self.cell(row, self.key)? {
            None => return Err(Malformed::new("the key is NULL")),
            Some([]) => return Err(Malformed::new("the key is empty")),
            Some(cell) => grow(key, cell, MAX_PAIR)?,
        }
        let Some(at) = self.value else { return self.write_object(row, value).map(|()| false) };
        let cell = self.cell(row, at)?;
        grow(value, cell.unwrap_or_default(), MAX_PAIR)?;
        Ok(cell.is_none())
    }

    /// The text of a cell, or `None` for NULL.
    fn cell<'a>(&self, row: &'a Row, at: usize) -> Result<Option<&'a [u8]>, Malformed> {
        let missing = || Malformed::new(format!("there is no column {}, only {}", at + 1, row.ends.len()));
        let text = row.cell(at).ok_or_else(missing)?;
        Ok(match row.ends[at].1 {
            Cell::Null => None,
            Cell::Plain if self.is_spaced => Some(text.trim_ascii()),
            Cell::Plain | Cell::Quoted => Some(text),
        })
    }

    fn write_object(&self, row: &Row, out: &mut Vec<u8>) -> Result<(), Malformed> {
        let not_utf8 = |_| {
            Malformed::new(
                "the row is not UTF-8, so it cannot be stored as JSON; choose one column with `--value`, or name the encoding, \
                 such as `--encoding windows-1252`",
            )
        };
        for (at, name) in self.names.iter().enumerate().take(row.ends.len()) {
            let text = self.cell(row, at)?.map(std::str::from_utf8).transpose().map_err(not_utf8)?;
            out.push(if at == 0 { b'{' } else { b',' });
            out.extend_from_slice(format!("{}:", serde_json::Value::from(name.as_str())).as_bytes());
            serde_json::to_writer(Bounded(out), &text).map_err(|why| Malformed(why.to_string()))?;
        }
        out.push(b'}');
        Ok(())
    }

    /// Describes which columns were used, for the summary.
    pub(super) fn describe(&self) -> String {
        let name = |at: usize| match self.names.get(at) {
            Some(name) => list([name.as_bytes()].into_iter()),
            None => format!("column {}", at + 1),
        };
        format!("key {}, value {}", name(self.key), self.value.map_or("the row as JSON".to_owned(), name))
    }
}

const BOM: &[u8] = "\u{feff}".as_bytes();

/// A buffer that refuses more than the largest pair. Escapes can make JSON six times as long as its text.
struct Bounded<'a>(&'a mut Vec<u8>);

impl std::io::Write for Bounded<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        grow(self.0, bytes, MAX_PAIR).map(|()| bytes.len()).map_err(std::io::Error::other)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Whether the file puts a space after its separators: in all of the first row, and mostly in the others.
fn is_spaced(rows: &[Row]) -> bool {
    let count = |rows: &[Row]| {
        let cells = rows.iter().flat_map(|row| row.cells().zip(&row.ends).skip(1));
        let plain = cells.filter(|(cell, end)| !cell.is_empty() && end.1 == Cell::Plain);
        plain.fold((0, 0), |(all, spaced), (cell, _)| (all + 1, spaced + usize::from(cell[0] == b' ')))
    };
    let (first, all) = (count(&rows[..rows.len().min(1)]), count(rows));
    first.0 > 0 && first.0 == first.1 && 2 * all.1 > all.0
}
