//! Writes `jsonl`: one JSON object per line, with the strings `key` and `value`, or `key_b64` and `value_b64`
//! (base64 with padding) for bytes that are not UTF-8. A pair that expires also has `expires_at_millis`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The field with the expiry time, in milliseconds since 1970.
pub(super) const EXPIRY: &str = "expires_at_millis";

/// Returns the JSON name and value for a field. If `bytes` is not UTF-8, the name gets the suffix `_b64` and
/// the value is base64.
pub fn member(name: &str, bytes: &[u8]) -> (String, serde_json::Value) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (name.to_owned(), text.into()),
        Err(_) => (format!("{name}_b64"), STANDARD.encode(bytes).into()),
    }
}

/// Appends a pair to `out` as one JSON line.
pub fn write(key: &[u8], value: &[u8], out: &mut Vec<u8>) {
    let ((key_name, key), (value_name, value)) = (member("key", key), member("value", value));
    out.extend_from_slice(format!("{{\"{key_name}\":{key},\"{value_name}\":{value}}}\n").as_bytes());
}

/// Gives an expiry time to the pair with which `out` ends.
pub fn add_expiry(millis: u64, out: &mut Vec<u8>) {
    out.truncate(out.len().saturating_sub("}\n".len()));
    out.extend_from_slice(format!(",\"{EXPIRY}\":{millis}}}\n").as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_canonical_form() {
        for (key, value, line) in [
            (&b"a"[..], &b"b"[..], r#"{"key":"a","value":"b"}"#),
            (b"\"\n", b"", r#"{"key":"\"\n","value":""}"#),
            (b"\xff", b"v", r#"{"key_b64":"/w==","value":"v"}"#),
            (b"k", b"\0\xff", r#"{"key":"k","value_b64":"AP8="}"#),
        ] {
            let mut out = Vec::new();
            write(key, value, &mut out);
            assert_eq!(std::str::from_utf8(&out).unwrap().trim_end(), line);
        }
    }
}
