//! Reads the JSON documents of nodes. A node of another release may lack a field, which then counts as empty.

use serde_json::Value;

pub(super) fn text<'a>(object: &'a Value, name: &str) -> &'a str {
    object[name].as_str().unwrap_or_default()
}

pub(super) fn number(object: &Value, name: &str) -> u64 {
    object[name].as_u64().unwrap_or(0)
}

pub(super) fn list<'a>(object: &'a Value, name: &str) -> &'a [Value] {
    object[name].as_array().map_or(&[], Vec::as_slice)
}

/// The texts in a list.
pub(super) fn texts<'a>(object: &'a Value, name: &str) -> Vec<&'a str> {
    list(object, name).iter().filter_map(Value::as_str).collect()
}

/// Shows a number of thousandths in per cent.
pub(super) fn per_cent(object: &Value, name: &str) -> String {
    let per_mille = number(object, name);
    format!("{}.{} %", per_mille / 10, per_mille % 10)
}
