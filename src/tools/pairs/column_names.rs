//! The names of columns. The reader looks for them, and the writer must not write a pair that looks like
//! them.

/// The names that make a row a header, in any case and order.
pub(super) const KEY_AND_VALUE: [&str; 2] = ["key", "value"];

/// Whether `cell` is `name`, apart from case and surrounding spaces.
pub(super) fn is_called(cell: &[u8], name: &str) -> bool {
    cell.trim_ascii().eq_ignore_ascii_case(name.trim().as_bytes())
}

/// Whether a cell is a name that marks a header.
pub(super) fn is_known_name(cell: &[u8]) -> bool {
    ["key", "value", "id", "_id", "uuid"].iter().any(|name| is_called(cell, name))
}
