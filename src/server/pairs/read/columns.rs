//! Rows of tabular input such as CSV, and the choice of the columns that hold the key and the value.

use super::super::Malformed;
use super::super::escape::escaped;
use super::Choices;

/// The fields of a row.
#[derive(Clone, Debug, Default)]
pub(super) struct Row {
    pub(super) text: Vec<u8>,
    /// The end of each field in `text`.
    pub(super) ends: Vec<usize>,
}

/// How databases write a NULL value.
pub(super) const NULL: &[u8] = b"\\N";

impl Row {
    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.ends.clear();
    }

    pub(super) fn field(&self, at: usize) -> Option<&[u8]> {
        let start = if at == 0 { 0 } else { *self.ends.get(at - 1)? };
        Some(&self.text[start..*self.ends.get(at)?])
    }

    fn fields(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.ends.len()).filter_map(|at| self.field(at))
    }

    /// The number of fields, without empty ones at the end.
    pub(super) fn width(&self) -> usize {
        let is_filled = |at: &usize| self.field(*at).is_some_and(|field| !field.trim_ascii().is_empty());
        (0..self.ends.len()).rev().find(is_filled).map_or(0, |last| last + 1)
    }
}

/// Where the value of a pair comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Value {
    Column(usize),
    /// From all columns, as a JSON object.
    Row,
}

/// Which columns of a table have the key and the value.
#[derive(Clone, Debug)]
pub(super) struct Columns {
    /// The names from the header, if there is one.
    names: Option<Vec<String>>,
    key: usize,
    value: Value,
    width: usize,
    /// How many rows must still be skipped: the header, and titles above it.
    to_pass: usize,
    titles: usize,
    /// Whether the file puts spaces around its separators. If so, fields are trimmed.
    is_spaced: bool,
    /// Whether the first line could be a header, but is being read as data.
    is_doubtful: bool,
    /// The number of pairs whose value was NULL.
    pub(super) nulls: u64,
}

impl Columns {
    /// Determines the columns from the first rows of the file and the user's choices.
    pub(super) fn find(rows: &[Row], choices: &Choices) -> Result<Columns, Malformed> {
        let titles = rows_above_names(rows, choices);
        let rows = &rows[titles..];
        let empty = Row::default();
        let first = rows.first().unwrap_or(&empty);
        let is_chosen = choices.key.is_some() || choices.value.is_some();
        let widest = rows.iter().map(Row::width).max().filter(|_| is_chosen);
        let names: Vec<String> = first
            .fields()
            .take(widest.unwrap_or(first.width()).max(2))
            .map(|name| String::from_utf8_lossy(name.trim_ascii()).into_owned())
            .collect();
        let is_named =
            [&choices.key, &choices.value].into_iter().flatten().any(|column| position(column).is_none());
        let has_names = match choices.header {
            Some(said) => said,
            None => is_named || is_header(rows)?,
        };
        let width = names.len();
        if rows.is_empty() && is_chosen {
            return Err(Malformed::new("the file is empty"));
        }
        let find = |column: &str| find_column(column, &names, has_names);
        let default =
            |name: &str| names.iter().position(|known| has_names && known.eq_ignore_ascii_case(name));
        let (key, value) = match (&choices.key, &choices.value) {
            (Some(key), Some(value)) => (find(key)?, Value::Column(find(value)?)),
            (Some(key), None) => {
                let key = find(key)?;
                let other = Value::Column(usize::from(key == 0));
                (key, if width == 2 { other } else { Value::Row })
            }
            (None, Some(value)) => {
                let value = find(value)?;
                match default("key").or((width == 2).then_some(usize::from(value == 0))) {
                    Some(key) => (key, Value::Column(value)),
                    None => return Err(say_which(&names)),
                }
            }
            (None, None) => match (default("key"), default("value")) {
                (Some(key), Some(value)) => (key, Value::Column(value)),
                _ if width <= 2 => (0, Value::Column(1)),
                _ => return Err(say_which(&names)),
            },
        };
        if value == Value::Row && !has_names {
            return Err(Malformed::new("the columns have no names for an object: choose one with --value"));
        }
        let is_doubtful = !has_names && choices.header.is_none() && names.iter().all(|name| is_word(name));
        let names = has_names.then_some(names);
        let to_pass = if names.is_some() { titles + 1 } else { 0 };
        let is_spaced = is_spaced(rows);
        Ok(Columns { names, key, value, width, to_pass, titles, is_spaced, is_doubtful, nulls: 0 })
    }

    /// Puts the pair of a row into `key` and `value`. `None` for an empty row, a header, and the titles above it.
    pub(super) fn pair(
        &mut self,
        row: &Row,
        key: &mut Vec<u8>,
        value: &mut Vec<u8>,
    ) -> Option<Result<(), Malformed>> {
        if row.width() == 0 {
            return None;
        }
        if self.to_pass > 0 {
            self.to_pass -= 1;
            return None;
        }
        Some(self.parse(row, key, value))
    }

    fn parse(&mut self, row: &Row, key: &mut Vec<u8>, value: &mut Vec<u8>) -> Result<(), Malformed> {
        let (width, wanted) = (row.width(), self.width);
        if width > wanted {
            return Err(Malformed::new(format!(
                "there are {width} columns, and the first line has {wanted}; text that contains a separator must be in quotes"
            )));
        }
        let field = |at: usize| {
            let missing =
                || Malformed::new(format!("there is no column {}, only {}", at + 1, row.ends.len()));
            let field = row.field(at).ok_or_else(missing)?;
            Ok(if self.is_spaced { field.trim_ascii() } else { field })
        };
        let name = field(self.key)?;
        if name == NULL {
            return Err(Malformed::new("the key is NULL"));
        }
        if name.is_empty() {
            return Err(Malformed::new("the key is empty"));
        }
        key.extend_from_slice(name);
        match self.value {
            Value::Column(at) => match field(at)? {
                NULL => self.nulls += 1,
                text => value.extend_from_slice(text),
            },
            Value::Row => self.write_object(row, value)?,
        }
        Ok(())
    }

    fn write_object(&self, row: &Row, out: &mut Vec<u8>) -> Result<(), Malformed> {
        let not_utf8 = |_| {
            Malformed::new(
                "the row is not UTF-8, so it cannot be stored as JSON; choose one column with `--value`, or name the encoding, \
                 such as `--encoding windows-1252`",
            )
        };
        out.push(b'{');
        for (i, (name, field)) in self.names.iter().flatten().zip(row.fields()).enumerate() {
            let field = if self.is_spaced { field.trim_ascii() } else { field };
            let text = (field != NULL).then(|| std::str::from_utf8(field)).transpose().map_err(not_utf8)?;
            let field = serde_json::Value::from(text);
            let comma = if i == 0 { "" } else { "," };
            out.extend_from_slice(
                format!("{comma}{}:{field}", serde_json::Value::from(name.as_str())).as_bytes(),
            );
        }
        out.push(b'}');
        Ok(())
    }

    /// Describes which columns were used, for the summary.
    pub(super) fn describe(&self) -> String {
        let name = |at: usize| match &self.names {
            Some(names) => format!("`{}`", escaped(names[at].as_bytes())),
            None => format!("column {}", at + 1),
        };
        let value = match self.value {
            Value::Column(at) => name(at),
            Value::Row => "the row as JSON".to_owned(),
        };
        let titles = match self.titles {
            0 => String::new(),
            1 => "; the line above the names is left out".to_owned(),
            lines => format!("; {lines} lines above the names are left out"),
        };
        let doubt = if self.is_doubtful { "; --header if the first line has names" } else { "" };
        format!("key {}, value {value}{titles}{doubt}", name(self.key))
    }
}

/// Counts the rows above the header, such as the titles and notes of an export. The header is the first row that
/// contains the column names chosen by the user, or `key` and `value` by default.
fn rows_above_names(rows: &[Row], choices: &Choices) -> usize {
    const MOST: usize = 20;
    let chosen =
        [&choices.key, &choices.value].into_iter().flatten().filter(|column| position(column).is_none());
    let mut wanted: Vec<&str> = chosen.map(|name| name.trim()).collect();
    if choices.key.is_none() && choices.value.is_none() {
        wanted = vec!["key", "value"];
    }
    let has = |row: &Row, name: &str| {
        row.fields().any(|field| field.trim_ascii().eq_ignore_ascii_case(name.as_bytes()))
    };
    let has_all = |row: &Row| !wanted.is_empty() && wanted.iter().all(|name| has(row, name));
    let found = rows.iter().take(MOST).position(has_all);
    found.filter(|_| choices.header != Some(false)).unwrap_or(0)
}

/// Returns whether the file puts a space after its separators. A majority of the fields is enough, because quoted
/// cells lack the space.
fn is_spaced(rows: &[Row]) -> bool {
    let Some((first, _)) = rows.split_first() else { return false };
    let has_space = |field: &&[u8]| field.starts_with(b" ");
    let others = || rows.iter().flat_map(|row| row.fields().skip(1)).filter(|field| !field.is_empty());
    first.width() > 1
        && first.fields().skip(1).filter(|field| !field.is_empty()).all(|field| has_space(&field))
        && 2 * others().filter(has_space).count() > others().count()
}

/// Parses a 1-based column number into a 0-based index. Returns `None` if `column` is not such a number.
fn position(column: &str) -> Option<usize> {
    column.trim().parse::<usize>().ok()?.checked_sub(1)
}

fn find_column(column: &str, names: &[String], has_names: bool) -> Result<usize, Malformed> {
    let wanted = column.trim();
    let by_name = |is: &dyn Fn(&String) -> bool| names.iter().position(is).filter(|_| has_names);
    by_name(&|name| name == wanted)
        .or_else(|| by_name(&|name| name.eq_ignore_ascii_case(wanted)))
        .or_else(|| position(column).filter(|at| *at < names.len()))
        .ok_or_else(|| {
            Malformed::new(format!("there is no column `{column}`; the first line has {}", list(names)))
        })
}

fn list(names: &[String]) -> String {
    const MOST: usize = 12;
    let shown: Vec<String> =
        names.iter().take(MOST).map(|name| format!("`{}`", escaped(name.as_bytes()))).collect();
    let more = if names.len() > MOST { " and more" } else { "" };
    format!("{}{more}", shown.join(", "))
}

fn say_which(names: &[String]) -> Malformed {
    Malformed::new(format!(
        "there are {} columns, {}; choose with `--key COLUMN` and `--value COLUMN`, or with `--key` alone for the row as JSON",
        names.len(),
        list(names)
    ))
}

/// Returns whether the first row is a header: all its fields are words, and one of them is `key`, `value`, `id`, `_id` or `uuid`.
/// Returns an error in the ambiguous case that the row has only other words, and a column below it is numeric.
pub(super) fn is_header(rows: &[Row]) -> Result<bool, Malformed> {
    let Some((first, others)) = rows.split_first() else { return Ok(false) };
    let text = |field: &[u8]| String::from_utf8_lossy(field.trim_ascii()).to_lowercase();
    if !first.fields().take(first.width()).all(|name| is_word(&text(name))) {
        return Ok(false);
    }
    if first.fields().any(|name| ["key", "value", "id", "_id", "uuid"].contains(&text(name).as_str())) {
        return Ok(true);
    }
    let is_above_numbers = |at: usize| {
        let fields = || others.iter().filter_map(|row| row.field(at));
        fields().count() > 1 && fields().all(|field| text(field).parse::<f64>().is_ok())
    };
    if (0..first.ends.len()).any(is_above_numbers) {
        return Err(Malformed::new(format!(
            "the first line, {}, may be names or a pair; choose with --header or --no-header",
            list(&first.fields().map(text).collect::<Vec<_>>())
        )));
    }
    Ok(false)
}

/// Whether a field could be the name of a column.
fn is_word(field: &str) -> bool {
    field.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && field.chars().all(|c| c.is_alphanumeric() || " _-.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Vec<Row> {
        text.lines()
            .map(|line| {
                let mut row = Row::default();
                for field in line.split(',') {
                    row.text.extend_from_slice(field.as_bytes());
                    row.ends.push(row.text.len());
                }
                row
            })
            .collect()
    }

    /// The pairs of a table as `key=value`, or the error.
    fn pairs(text: &str, key: Option<&str>, value: Option<&str>, header: Option<bool>) -> String {
        let own = |column: Option<&str>| column.map(str::to_owned);
        let choices = Choices { key: own(key), value: own(value), header, ..Choices::default() };
        let rows = rows(text);
        let mut columns = match Columns::find(&rows, &choices) {
            Ok(columns) => columns,
            Err(why) => return why.to_string(),
        };
        let mut all = Vec::new();
        for row in &rows {
            let (mut key, mut value) = (Vec::new(), Vec::new());
            match columns.pair(row, &mut key, &mut value) {
                Some(Ok(())) => all.push(format!("{}={}", escaped(&key), escaped(&value))),
                Some(Err(why)) => all.push(why.to_string()),
                None => {}
            }
        }
        all.join(" ")
    }

    #[test]
    fn columns_are_detected_or_chosen() {
        assert_eq!(pairs("key,value\na,1\nb,2", None, None, None), "a=1 b=2");
        assert_eq!(pairs("value,more,Key\n1,x,a", None, None, None), "a=1");
        assert_eq!(pairs("a,x\n,\nb,y", None, None, None), "a=x b=y");
        assert_eq!(pairs("key,value\na,1", None, None, Some(false)), "key=value a=1");
        assert_eq!(pairs("name,city\na,x", None, None, Some(true)), "a=x");
        assert_eq!(pairs("Report,\nof May\nkey,value,\na,1,", None, None, None), "a=1");
        assert_eq!(pairs("key, value\na, 1\n  \nb, 2", None, None, None), "a=1 b=2");
        assert_eq!(pairs("key, value\na, 1\nb,2", None, None, None), "a=1 b=2");
        assert_eq!(pairs(" key , value \n a   , 1\n bc  , 2", None, None, None), "a=1 bc=2");
        assert_eq!(pairs("key,value\na, 1\nb, 2", None, None, None), "a= 1 b= 2");
        assert_eq!(pairs("a,\nb,y", None, None, None), "a= b=y");
        assert!(pairs("user,visits\na,1\nb,2", None, None, None).contains("--header or --no-header"));
        let three = "id,name,city\n7,Ada,London\n8,Grace,\\N";
        assert!(
            pairs(three, None, None, None).starts_with("there are 3 columns, `id`, `name`, `city`; choose")
        );
        assert_eq!(pairs(three, Some("ID"), Some("city"), None), "7=London 8=");
        assert_eq!(pairs(three, Some("1"), Some("2"), None), "7=Ada 8=Grace");
        assert_eq!(
            pairs(three, Some("id"), None, None),
            r#"7={"id":"7","name":"Ada","city":"London"} 8={"id":"8","name":"Grace","city":null}"#
        );
        assert!(pairs(three, Some("town"), None, None).contains("no column `town`"));
        assert!(pairs("a,1,x\nb,2,y", Some("1"), None, None).contains("no names"));
    }

    #[test]
    fn invalid_rows_are_explained() {
        assert!(pairs("a,x\nb,y,z", None, None, None).contains("there are 3 columns"));
        assert!(pairs("a,x\nb", None, None, None).contains("no column 2"));
        assert!(pairs("a,x\n,y", None, None, None).contains("the key is empty"));
        assert!(pairs("a,x\n\\N,y", None, None, None).contains("the key is NULL"));
        assert_eq!(pairs("a,x\nb,y,,", None, None, None), "a=x b=y");
    }
}
