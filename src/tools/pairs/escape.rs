//! Backslash escapes, which encode arbitrary bytes as one line of UTF-8 without control characters.
//!
//! ```text
//!   \t tab   \n newline   \r carriage return   \\ backslash   \xNN the byte with this hexadecimal number
//! ```
//!
//! Writing escapes backslashes, control characters (C0, DEL and C1) and bytes that are not valid UTF-8. It
//! leaves all other text unchanged. Reading accepts any bytes, but only the escapes above. Database dumps use
//! more escapes; see `Dialect::Dump`.

use super::Malformed;
use std::borrow::Cow;

const HEX: &[u8; 16] = b"0123456789abcdef";

/// How databases write a NULL value.
pub(crate) const NULL: &[u8] = b"\\N";

/// Appends `byte` as `\xNN`.
pub(super) fn push_hex(byte: u8, out: &mut Vec<u8>) {
    out.extend_from_slice(&[b'\\', b'x', HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]);
}

/// The set of escapes that is accepted when reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Only the escapes that this module writes.
    Own,
    /// Also the escapes of PostgreSQL's `COPY` and of `mysqldump --tab`: `\b \f \v \0 \Z`. A backslash
    /// followed by any ASCII character other than a letter or digit stands for that character.
    Dump,
}

/// Appends `bytes`, using `\xNN` for every control character, backslash, double quote, byte-order mark and
/// invalid UTF-8 byte. Unlike the output of [`escape_into`], the result cannot be mistaken for a Windows
/// path, JSON or a quoted cell.
pub(crate) fn escape_as_hex_into(bytes: &[u8], out: &mut Vec<u8>) {
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            let mut buffer = [0; 4];
            let text = c.encode_utf8(&mut buffer).as_bytes();
            if c == '\\' || c == '"' || c == '\u{feff}' || c.is_control() {
                text.iter().for_each(|b| push_hex(*b, out));
            } else {
                out.extend_from_slice(text);
            }
        }
        chunk.invalid().iter().for_each(|b| push_hex(*b, out));
    }
}

/// Appends the canonical escaped form of `bytes`.
pub fn escape_into(bytes: &[u8], out: &mut Vec<u8>) {
    for chunk in bytes.utf8_chunks() {
        let valid = chunk.valid();
        let mut copied = 0;
        for (at, c) in valid.char_indices() {
            if c != '\\' && !c.is_control() {
                continue;
            }
            out.extend_from_slice(&valid.as_bytes()[copied..at]);
            copied = at + c.len_utf8();
            match c {
                '\t' => out.extend_from_slice(b"\\t"),
                '\n' => out.extend_from_slice(b"\\n"),
                '\r' => out.extend_from_slice(b"\\r"),
                '\\' => out.extend_from_slice(b"\\\\"),
                _ => valid.as_bytes()[at..copied].iter().for_each(|b| push_hex(*b, out)),
            }
        }
        out.extend_from_slice(&valid.as_bytes()[copied..]);
        chunk.invalid().iter().for_each(|b| push_hex(*b, out));
    }
}

/// The canonical escaped form of `bytes`, for messages.
pub fn escaped(bytes: &[u8]) -> String {
    let mut out = Vec::with_capacity(bytes.len());
    escape_into(bytes, &mut out);
    // The result is always UTF-8.
    String::from_utf8_lossy(&out).into_owned()
}

/// Decodes `text`, and appends the bytes.
pub(crate) fn unescape_into(text: &[u8], dialect: Dialect, out: &mut Vec<u8>) -> Result<(), Malformed> {
    let mut rest = text;
    while let Some(at) = memchr::memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        let (byte, len) = unescape_first(&rest[at..], dialect)?;
        out.push(byte);
        rest = &rest[at + len..];
    }
    out.extend_from_slice(rest);
    Ok(())
}

/// Decodes the escape with which `text` begins. Returns its byte and its length.
pub(crate) fn unescape_first(text: &[u8], dialect: Dialect) -> Result<(u8, usize), Malformed> {
    let digit = |at: usize| text.get(at).and_then(|b| char::from(*b).to_digit(16));
    let byte = match (text.get(1), dialect) {
        (Some(b't'), _) => b'\t',
        (Some(b'n'), _) => b'\n',
        (Some(b'r'), _) => b'\r',
        (Some(b'\\'), _) => b'\\',
        (Some(b'x'), _) => {
            let byte = digit(2).zip(digit(3)).map(|(high, low)| ((high * 16 + low) as u8, 4));
            return byte.ok_or_else(|| Malformed::new("`\\x` needs two hexadecimal digits after it"));
        }
        (Some(b'b'), Dialect::Dump) => 8,
        (Some(b'v'), Dialect::Dump) => 11,
        (Some(b'f'), Dialect::Dump) => 12,
        (Some(b'0'), Dialect::Dump) => 0,
        (Some(b'Z'), Dialect::Dump) => 26,
        (Some(other), Dialect::Dump) if other.is_ascii() && !other.is_ascii_alphanumeric() => *other,
        (Some(_), _) => return Err(no_escape(text)),
        (None, _) => {
            return Err(Malformed::new(
                "there is nothing after the last backslash; a backslash itself is written `\\\\`",
            ));
        }
    };
    Ok((byte, 2))
}

/// Whether the last character is a backslash that is not itself escaped.
pub(crate) fn ends_in_backslash(text: &[u8]) -> bool {
    text.iter().rev().take_while(|b| **b == b'\\').count() % 2 == 1
}

/// The error for the invalid escape with which `text` begins.
fn no_escape(text: &[u8]) -> Malformed {
    let shown: String = String::from_utf8_lossy(&text[..text.len().min(5)]).chars().take(2).collect();
    Malformed::new(format!("`{shown}` is no escape; a backslash itself is written `\\\\`"))
}

/// Decodes `text`. Borrows it if it has no escapes.
pub fn unescape(text: &[u8]) -> Result<Cow<'_, [u8]>, Malformed> {
    if memchr::memchr(b'\\', text).is_none() {
        return Ok(Cow::Borrowed(text));
    }
    let mut out = Vec::with_capacity(text.len());
    unescape_into(text, Dialect::Own, &mut out)?;
    Ok(Cow::Owned(out))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_canonical_form() {
        for (bytes, text) in [
            (&b"plain"[..], "plain"),
            (b"a\tb\nc\rd\\", "a\\tb\\nc\\rd\\\\"),
            (b"\0\x1b\x7f", "\\x00\\x1b\\x7f"),
            ("\u{85}".as_bytes(), "\\xc2\\x85"),
            ("\u{a0}\u{e9}\u{1f600}".as_bytes(), "\u{a0}\u{e9}\u{1f600}"),
            (b"\xff\xc3(", "\\xff\\xc3("),
        ] {
            assert_eq!(escaped(bytes), text);
            assert_eq!(unescape(text.as_bytes()).unwrap(), bytes);
        }
        assert_eq!(unescape(b"\\xFf").unwrap().as_ref(), b"\xff");
    }

    #[test]
    fn dumps_have_more_escapes() {
        let mut out = Vec::new();
        unescape_into(b"a\\bb\\fc\\vd\\0e\\Zf\\\tg\\\nh\\'i\\\\n", Dialect::Dump, &mut out).unwrap();
        assert_eq!(out, b"a\x08b\x0cc\x0bd\0e\x1af\tg\nh'i\\n");
        assert!(unescape_into(b"\\q", Dialect::Dump, &mut out).is_err());
    }

    #[test]
    fn hexadecimal_escapes_read_the_same() {
        for bytes in [&b"C:\temp\new"[..], b"\"a \"\"b\"\"\"", b"\xff\\", "\u{feff}\u{fc}\u{85}".as_bytes()] {
            let mut out = Vec::new();
            escape_as_hex_into(bytes, &mut out);
            assert!(!out.contains(&b'"') && out.iter().all(|b| *b >= b' '));
            assert_eq!(unescape(&out).unwrap(), bytes);
        }
    }

    #[test]
    fn invalid_escapes_are_refused() {
        for text in
            [&b"\\"[..], b"a\\", b"\\q", b"\\x", b"\\x4", b"\\x4g", b"\\xg4", b"\\0", b"\\\xff", b"\\X41"]
        {
            assert!(unescape(text).is_err(), "{}", text.escape_ascii());
        }
        assert!(unescape(b"say \\\"hi").unwrap_err().0.starts_with("`\\\"` is no escape"));
    }
}
