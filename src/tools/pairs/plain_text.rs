//! Detects fields that do not use the escapes that `scan` writes: text with literal backslashes, and cells
//! quoted by a spreadsheet.
//!
//! `load` uses these checks to decide how to read a file. `scan` uses them too: if `load` would misread an
//! escaped field, `scan` escapes that field in hexadecimal instead.

use super::escape::unescape;

/// Returns whether the backslashes in `field` are literal. They are if `field` is a Windows path, or JSON
/// that unescaping would break.
pub(crate) fn is_plain(field: &[u8]) -> bool {
    memchr::memchr(b'\\', field).is_some() && (is_windows_path(field) || is_plain_json(field))
}

/// Whether the text is valid JSON, but not after unescaping, such as `{"text":"one\ntwo"}`.
fn is_plain_json(field: &[u8]) -> bool {
    let is_json = |text: &[u8]| serde_json::from_slice::<serde::de::IgnoredAny>(text).is_ok();
    matches!(field.first(), Some(b'{' | b'[' | b'"'))
        && is_json(field)
        && !unescape(field).is_ok_and(|text| is_json(&text))
}

/// Whether the field is a Windows path with literal backslashes, such as `C:\temp\new` or `\\server\share`.
fn is_windows_path(field: &[u8]) -> bool {
    let rest = match field {
        [letter, b':', rest @ ..] if letter.is_ascii_alphabetic() => rest,
        [b'\\', b'\\', rest @ ..] => {
            let is_name = |b: &u8| b.is_ascii_alphanumeric() || b"-_.$".contains(b);
            match rest.iter().position(|b| !is_name(b)) {
                Some(end) if end > 0 => &rest[end..],
                _ => return false,
            }
        }
        _ => return false,
    };
    let is_hex = |at: usize| rest.get(at).is_some_and(u8::is_ascii_hexdigit);
    let is_single = match rest {
        [b'\\', b'\\', ..] | [b'\\'] => false,
        [b'\\', b'x', ..] => !(is_hex(2) && is_hex(3)),
        [b'\\', ..] => true,
        _ => false,
    };
    is_single
        && !rest.iter().any(|b| b":\"<>|?*\t".contains(b))
        && !rest.windows(2).any(|pair| pair == b"\\\\")
}

/// Returns whether `field` looks quoted by a spreadsheet: it is enclosed in quotes, and contains doubled
/// quotes.
pub(crate) fn is_quoted(field: &[u8]) -> bool {
    inside_quotes(field).is_some_and(|inside| memchr::memchr(b'"', inside).is_some())
}

/// Strips the enclosing quotes from `field`. Returns `None` if there are none, or if an inner quote is not
/// doubled.
pub(crate) fn inside_quotes(field: &[u8]) -> Option<&[u8]> {
    let inside = field.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    let mut rest = inside;
    while let Some(at) = memchr::memchr(b'"', rest) {
        rest = rest[at + 1..].strip_prefix(b"\"")?;
    }
    Some(inside)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literal_backslashes_are_detected() {
        for plain in [
            r"C:\temp\new",
            r"d:\Users\x",
            r"\\server\new",
            r#"{"text":"one\ntwo"}"#,
            r#"{"text":"say \"hi\""}"#,
            r#"["J\u00fcrgen"]"#,
            r#""one\ntwo""#,
        ] {
            assert!(is_plain(plain.as_bytes()), "{plain}");
        }
        for escaped in [
            r"two\nlines",
            r"C:\\temp\\new",
            r"C:\x09emp",
            r"Q:\nWhat?",
            r"a:\n  b: 1",
            r"\\\\server\\share",
            r#"{"text":"one\\ntwo"}"#,
            r#"{"text":"say \\"hi\\""}"#,
            r#"{\n  "a": 1\n}"#,
            r"\q",
            "plain",
        ] {
            assert!(!is_plain(escaped.as_bytes()), "{escaped}");
        }
    }

    #[test]
    fn quotes_from_spreadsheets_are_detected() {
        for (field, quoted) in [
            (r#""Miller, ""Jim""""#, true),
            (r#""""""#, true),
            (r#""two words""#, false),
            (r#""""#, false),
            (r#"""#, false),
            (r#""a" and "b""#, false),
            (r#""a ""b"" c"#, false),
        ] {
            assert_eq!(is_quoted(field.as_bytes()), quoted, "{field}");
        }
    }
}
