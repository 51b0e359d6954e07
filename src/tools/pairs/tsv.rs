//! Writes `tsv`: a key, a tab and a value. The first tab is the separator. Key and value may be empty, and
//! are escaped; see [`super::escape`]. If the pair expires, `\@` and the time in milliseconds since 1970
//! follow the value.

use super::column_names::{KEY_AND_VALUE, is_called, is_known_name};
use super::escape::{ends_in_backslash, escape_as_hex_into, escape_into, push_hex};
use super::plain_text::{inside_quotes, is_plain, is_quoted};

/// The fewest digits of an expiry time. In the dump of a database, `\@` before other text is an `@`.
const EXPIRY_DIGITS: usize = 13;

/// Appends a pair in the canonical form.
pub fn write(key: &[u8], value: &[u8], out: &mut Vec<u8>) {
    // Escape the quotes around a key. If all fields were quoted, `load` would mistake them for spreadsheet
    // cells.
    if inside_quotes(key.trim_ascii()).is_some() {
        escape_as_hex_into(key, out)
    } else if value.is_empty() && key.eq_ignore_ascii_case(b"sep=") {
        // Escape the `=`. Otherwise `load` could mistake this line for Excel's `sep=` line, which names the
        // separator.
        out.extend_from_slice(&key[..3]);
        out.extend_from_slice(b"\\x3d");
    } else if KEY_AND_VALUE.iter().all(|name| is_called(key, name) || is_called(value, name)) {
        write_name(key, out)
    } else {
        write_field(key, out)
    }
    write_value(value, out);
}

/// Like [`write()`], for the first pair of a file whose keys do not ascend. `load` would ask whether a key
/// like `id` is a header there.
pub fn write_first_unsorted(key: &[u8], value: &[u8], out: &mut Vec<u8>) {
    if is_known_name(key) {
        write_name(key, out);
        write_value(value, out);
    } else {
        write(key, value, out);
    }
}

/// Gives an expiry time to the pair with which `out` ends.
pub fn add_expiry(millis: u64, out: &mut Vec<u8>) {
    out.pop();
    out.extend_from_slice(format!("\\@{millis:0EXPIRY_DIGITS$}\n").as_bytes());
}

/// Reads the digits of an expiry time.
pub(super) fn expiry_of(digits: &[u8]) -> Option<u64> {
    let is_time = digits.len() >= EXPIRY_DIGITS && digits.iter().all(u8::is_ascii_digit);
    std::str::from_utf8(digits).ok().filter(|_| is_time)?.parse().ok()
}

/// Whether a value, as it stands in a file, is followed by an expiry time.
pub(super) fn ends_with_expiry(written: &[u8]) -> bool {
    memchr::memrchr(b'@', written)
        .is_some_and(|at| ends_in_backslash(&written[..at]) && expiry_of(&written[at + 1..]).is_some())
}

/// Appends a key that looks like the name of a column. A line with an escape is never a header.
fn write_name(key: &[u8], out: &mut Vec<u8>) {
    push_hex(key[0], out);
    escape_into(&key[1..], out);
}

/// Appends the rest of a line.
fn write_value(value: &[u8], out: &mut Vec<u8>) {
    out.push(b'\t');
    write_field(value, out);
    out.push(b'\n');
}

/// Appends a field in a form that `load` cannot mistake for a literal path, literal JSON, a quoted cell or a
/// byte-order mark.
fn write_field(field: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    escape_into(field, out);
    let written = &out[start..];
    let is_escaped = written.len() != field.len();
    if is_escaped && is_plain(written) || is_quoted(written) || written.starts_with("\u{feff}".as_bytes()) {
        out.truncate(start);
        escape_as_hex_into(field, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_fields_are_escaped_in_hexadecimal() {
        for (value, written) in [
            ("{\"text\":\"one\ntwo\"}", r#"{\x22text\x22:\x22one\x0atwo\x22}"#),
            ("C:\temp", r"C:\x09emp"),
            (r#""Miller, ""Jim""""#, r"\x22Miller, \x22\x22Jim\x22\x22\x22"),
            ("{\"text\":\"one\\ntwo\"}", r#"{"text":"one\\ntwo"}"#),
            ("two\nlines", r"two\nlines"),
            ("\"two words\"", "\"two words\""),
        ] {
            let mut line = Vec::new();
            write(b"k", value.as_bytes(), &mut line);
            assert_eq!(std::str::from_utf8(&line).unwrap(), format!("k\t{written}\n"));
        }
    }
}
