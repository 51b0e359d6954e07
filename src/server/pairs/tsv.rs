//! `tsv`: a key, a tab and a value. The first tab is the separator. Key and value may be empty, and are escaped; see
//! [`super::escape`].

use super::escape::{Dialect, escape_as_hex_into, escape_into};
use super::plain_text::{inside_quotes, is_plain, is_quoted};
use super::{Malformed, escape};

/// Splits a line at the first tab. In a dump, a tab after a backslash is not a separator.
pub(crate) fn split(line: &[u8], dialect: Dialect) -> Result<(&[u8], &[u8]), Malformed> {
    let is_separator = |at: &usize| dialect == Dialect::Own || !escape::ends_in_backslash(&line[..*at]);
    match memchr::memchr_iter(b'\t', line).find(is_separator) {
        Some(tab) => Ok((&line[..tab], &line[tab + 1..])),
        None => Err(Malformed::new("there is no tab between a key and a value")),
    }
}

/// Appends a pair in the canonical form.
pub(crate) fn write(key: &[u8], value: &[u8], out: &mut Vec<u8>) {
    // Escape the quotes around a key. If all fields were quoted, `load` would mistake them for spreadsheet cells.
    if inside_quotes(key).is_some() {
        escape_as_hex_into(key, out)
    } else if value.is_empty() && key.eq_ignore_ascii_case(b"sep=") {
        // Escape the `=`. Otherwise `load` could mistake this line for Excel's `sep=` line, which names the separator.
        out.extend_from_slice(&key[..3]);
        out.extend_from_slice(b"\\x3d");
    } else {
        write_field(key, out)
    }
    out.push(b'\t');
    write_field(value, out);
    out.push(b'\n');
}

/// Appends a field in a form that `load` cannot mistake for a literal path, literal JSON, a quoted cell or a byte-order mark.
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
    fn the_first_tab_separates() {
        for (line, dialect, k, v) in [
            (&b"a\tb"[..], Dialect::Own, &b"a"[..], &b"b"[..]),
            (b"a\t", Dialect::Own, b"a", b""),
            (b"\tb", Dialect::Own, b"", b"b"),
            (b"\t", Dialect::Own, b"", b""),
            (b"a\tb\tc", Dialect::Own, b"a", b"b\tc"),
            (b"a\\\tb", Dialect::Own, b"a\\", b"b"),
            (b"a\\\tb\tc\\\td", Dialect::Dump, b"a\\\tb", b"c\\\td"),
            (b"a\\\\\tb", Dialect::Dump, b"a\\\\", b"b"),
        ] {
            assert_eq!(split(line, dialect), Ok((k, v)));
        }
        assert!(split(b"", Dialect::Own).is_err() && split(b"a\\\tb", Dialect::Dump).is_err());
    }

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
