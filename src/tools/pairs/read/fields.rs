//! [`Fields`]: takes a pair from a JSON object.

use super::super::Malformed;
use super::super::escape::escaped;
use super::super::jsonl::EXPIRY;
use super::super::tsv::expiry_of;
use super::{Details, MAX_CELLS, list};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// Which fields of an object are the key and the value. By default `key` and `value`, or `key_b64` and
/// `value_b64`.
pub(super) struct Fields {
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
}

impl Fields {
    /// Puts the pair of an object into `key` and `value`.
    pub(super) fn read(
        &self,
        text: &[u8],
        key: &mut Vec<u8>,
        value: &mut Vec<u8>,
    ) -> Result<Details, Malformed> {
        let text = std::str::from_utf8(text).map_err(|_| {
            Malformed::new(
                "the text is not UTF-8, and JSON cannot hold other bytes; name its encoding, such as `--encoding windows-1252`",
            )
        })?;
        let object: Object<'_> = serde_json::from_str(text).map_err(|e| {
            let line = text.lines().nth(e.line().saturating_sub(1)).unwrap_or_default();
            Malformed::new(match line.as_bytes().get(e.column().saturating_sub(1)..) {
                Some([b'/', b'/' | b'*', ..] | [b'#', ..]) if e.is_syntax() => {
                    "JSON cannot have a comment".to_owned()
                }
                _ if !text.starts_with('{') => {
                    "this is not a JSON object; if the file is CSV, pass --format csv".to_owned()
                }
                _ => format!("this is not a JSON object with a key and a value ({})", without_position(&e)),
            })
        })?;
        if self.key.is_none() && self.value.is_none() {
            return object.read_own(key, value);
        }
        let key_name = self.key.as_deref().unwrap_or("key");
        if push(object.one(key_name)?, key)? {
            return Err(Malformed::new(format!("the key `{}` is null", escaped(key_name.as_bytes()))));
        }
        let is_null = match &self.value {
            Some(name) => push(object.one(name)?, value)?,
            None => {
                push_json(text, value);
                false
            }
        };
        Ok(Details { is_null, expires_at: object.expiry()? })
    }
}

/// The fields of an object in order, with their values as JSON text.
struct Object<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Object<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members;
        impl<'de> Visitor<'de> for Members {
            type Value = Object<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Object<'de>, A::Error> {
                let mut fields = Vec::new();
                while let Some(field) = map.next_entry()? {
                    if fields.len() == MAX_CELLS {
                        return Err(A::Error::custom(format!("there are more than {MAX_CELLS} fields")));
                    }
                    fields.push(field);
                }
                Ok(Object(fields))
            }
        }
        deserializer.deserialize_map(Members)
    }
}

impl Object<'_> {
    fn find(&self, name: &str) -> Result<Option<&RawValue>, Malformed> {
        let mut found = self.0.iter().filter(|(known, _)| known == name).map(|(_, value)| *value);
        match (found.next(), found.next()) {
            (_, Some(_)) => {
                Err(Malformed::new(format!("there are two fields `{}`", escaped(name.as_bytes()))))
            }
            (value, None) => Ok(value),
        }
    }

    fn one(&self, name: &str) -> Result<&RawValue, Malformed> {
        self.find(name)?.ok_or_else(|| {
            Malformed::new(format!("there is no field `{}`, only {}", escaped(name.as_bytes()), self.names()))
        })
    }

    /// The names of the fields, for messages.
    fn names(&self) -> String {
        if self.0.is_empty() {
            "an empty object".to_owned()
        } else {
            list(self.0.iter().map(|(name, _)| name.as_bytes()))
        }
    }

    /// Reads an object in Esker's own layout, with the fields `key` and `value` or their `_b64` variants.
    /// Rejects other fields, so that no data is dropped unnoticed.
    fn read_own(&self, key: &mut Vec<u8>, value: &mut Vec<u8>) -> Result<Details, Malformed> {
        const OWN: [&str; 5] = ["key", "key_b64", "value", "value_b64", EXPIRY];
        if let Some((other, _)) = self.0.iter().find(|(name, _)| !OWN.contains(&name.as_str())) {
            return Err(Malformed::new(format!(
                "{} is neither `key` nor `value`, and the fields are {}; choose with `--key FIELD` and `--value FIELD`, or with \
                 `--key` alone for the whole object",
                list([other.as_bytes()].into_iter()),
                self.names()
            )));
        }
        if self.read_either("key", key)? {
            return Err(Malformed::new("the key is null"));
        }
        Ok(Details { is_null: self.read_either("value", value)?, expires_at: self.expiry()? })
    }

    /// Refuses a time in seconds, which would lie in 1970 and remove the pair.
    fn expiry(&self) -> Result<Option<u64>, Malformed> {
        let Some(text) = self.find(EXPIRY)?.map(RawValue::get).filter(|text| *text != "null") else {
            return Ok(None);
        };
        let no_time =
            || Malformed::new(format!("`{EXPIRY}` must be milliseconds since 1970, with 13 digits"));
        expiry_of(text.as_bytes()).map(Some).ok_or_else(no_time)
    }

    /// Reads a field, or its base64 variant.
    fn read_either(&self, name: &str, out: &mut Vec<u8>) -> Result<bool, Malformed> {
        let coded_name = format!("{name}_b64");
        match (self.find(name)?, self.find(&coded_name)?) {
            (Some(text), None) => push(text, out),
            (None, Some(coded)) => {
                let bad = |e: String| Malformed::new(format!("`{coded_name}` is not base64 ({e})"));
                let coded: String =
                    serde_json::from_str(coded.get()).map_err(|e| bad(without_position(&e)))?;
                STANDARD.decode_vec(coded, out).map_err(|e| bad(e.to_string()))?;
                Ok(false)
            }
            (None, None) => Err(Malformed::new(format!("there is neither `{name}` nor `{coded_name}`"))),
            (Some(_), Some(_)) => Err(Malformed::new(format!("there are both `{name}` and `{coded_name}`"))),
        }
    }
}

/// Appends a JSON value to `out`: a string without its quotes and escapes, and any other value as JSON text.
/// For null, appends nothing and returns `true`.
fn push(value: &RawValue, out: &mut Vec<u8>) -> Result<bool, Malformed> {
    let text = value.get();
    match text.as_bytes().first() {
        Some(b'"') if !text.contains('\\') => out.extend_from_slice(&text.as_bytes()[1..text.len() - 1]),
        Some(b'"') => {
            let string: String = serde_json::from_str(text).map_err(|e| {
                Malformed::new(format!("a string is not valid JSON ({})", without_position(&e)))
            })?;
            out.extend_from_slice(string.as_bytes());
        }
        _ if text == "null" => return Ok(true),
        _ => push_json(text, out),
    }
    Ok(false)
}

/// Appends JSON text. If it spans lines, the white space between its parts is removed.
fn push_json(text: &str, out: &mut Vec<u8>) {
    if !text.contains(['\n', '\r']) {
        out.extend_from_slice(text.as_bytes());
        return;
    }
    let (mut is_in_string, mut is_after_backslash) = (false, false);
    for byte in text.bytes() {
        if is_in_string || !byte.is_ascii_whitespace() {
            out.push(byte);
        }
        is_in_string ^= byte == b'"' && !is_after_backslash;
        is_after_backslash = byte == b'\\' && !is_after_backslash;
    }
}

/// The message of serde_json, without the line number, which would count from the beginning of the object.
fn without_position(error: &serde_json::Error) -> String {
    let text = error.to_string();
    match text.rfind(" at line ") {
        Some(at) => format!("{}, at column {}", &text[..at], error.column()),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str, key: Option<&str>, value: Option<&str>) -> Result<(String, String), String> {
        let fields = Fields { key: key.map(str::to_owned), value: value.map(str::to_owned) };
        let (mut k, mut v) = (Vec::new(), Vec::new());
        fields.read(line.as_bytes(), &mut k, &mut v).map_err(|e| e.to_string())?;
        Ok((escaped(&k), escaped(&v)))
    }

    #[test]
    fn fields_are_detected_or_chosen() {
        let pair = |key: &str, value: &str| Ok((key.to_owned(), value.to_owned()));
        for (line, key, value) in [
            (r#"{"key":"a","value":"b"}"#, "a", "b"),
            (r#" {"value":"\u0000", "key_b64":"AAE="} "#, r"\x00\x01", r"\x00"),
            (r#"{"key":"visits","value":42}"#, "visits", "42"),
            (r#"{"key":7,"value":1.10}"#, "7", "1.10"),
            (r#"{"key":"u","value":{"name": "Ada"}}"#, "u", r#"{"name": "Ada"}"#),
            (r#"{"key":"n","value":null}"#, "n", ""),
            ("{\"key\":\"u\",\"value\":{\n  \"a b\": [1,\n 2]}}", "u", r#"{"a b":[1,2]}"#),
        ] {
            assert_eq!(read(line, None, None), pair(key, value), "{line}");
        }
        let person = r#"{"id":7,"name":"Ada","city":null}"#;
        assert!(read(person, None, None).unwrap_err().contains("fields are `id`, `name`, `city`"));
        assert_eq!(read(person, Some("id"), Some("name")), pair("7", "Ada"));
        assert_eq!(read(person, Some("id"), None), pair("7", person));
        assert!(read(person, Some("town"), None).unwrap_err().contains("no field `town`, only `id`"));
    }

    #[test]
    fn invalid_lines_are_explained() {
        for (line, why) in [
            ("", "not a JSON object"),
            ("[1]", "not a JSON object"),
            (r#"["a",null,"b",null]"#, "not a JSON object"),
            (r#"{"key":null,"value":"b"}"#, "the key is null"),
            (r#"{"key":null,"key_b64":"YQ==","value":"b"}"#, "both `key`"),
            (r#"{"key":"a"}"#, "neither `value`"),
            (r#"{"value":"a"}"#, "neither `key`"),
            (r#"{"key":"a","key":"b","value":""}"#, "two fields `key`"),
            (r#"{"key":"a","value":"b","more":"c"}"#, "`more`"),
            (r#"{"key":"a","value":"b"} x"#, "not a JSON object"),
            (r#"{"key_b64":"?","value":"b"}"#, "not base64"),
            (r#"{"key":"\ud800","value":"b"}"#, "not valid JSON"),
        ] {
            let error = read(line, None, None).unwrap_err();
            assert!(error.contains(why), "{line}: {error}");
            assert!(!error.contains("line 1"), "{error}");
        }
    }
}
