//! [`Kind`]: the type of a collection, and how a stored value shows it.
//!
//! The type is part of the value, because records and messages between nodes have no field for it. So
//! everything that copies values also preserves types. A value is a collection if it begins with [`MARK`], or
//! is a [short list](super::list). Every other value is a string. Two things keep them apart:
//!
//! - Each mark has 128 random bits. A string from an earlier release cannot begin with them by chance.
//! - RESP and gRPC refuse to write a string of such a form, and never return a collection as a string.

use super::list::is_list;
use crate::error_reply::ErrorReply;

/// The prefix of a header. It must never change. Its readable text lets a person recognise a collection in an
/// export.
pub(crate) const MARK: &[u8] =
    b"\xe8esker-many\x5d\x91\x07\xc6\xae\x34\xf2\x8b\x19\xe0\x63\xd4\x4a\xb7\x2f\x85";

/// The error message for a client that writes a string for which [`is_collection`] is true.
pub const STRING_LIKE_COLLECTION: &str = "this value is the stored form of a list or of another collection, and cannot be a string; add its elements with RPUSH, HSET and the like, or encode the value";

/// The type of a collection. Its number is the byte after the mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Elements by position.
    List = b'l' as isize,
    /// Values by field.
    Hash = b'h' as isize,
    /// Members.
    Set = b's' as isize,
    /// Members with scores.
    SortedSet = b'z' as isize,
    /// Entries by id, and consumer groups.
    Stream = b't' as isize,
}

impl Kind {
    /// The type of a stored value. `None` for a string, and for a type of a later release.
    pub fn of(value: &[u8]) -> Option<Kind> {
        let Some(rest) = value.strip_prefix(MARK) else { return is_list(value).then_some(Kind::List) };
        let all = [Kind::List, Kind::Hash, Kind::Set, Kind::SortedSet, Kind::Stream];
        // A header with receipts has a capital letter.
        let letter = rest.first()?.to_ascii_lowercase();
        all.into_iter().find(|kind| letter == *kind as u8)
    }
}

/// Whether a stored value is a collection, and not a string.
#[inline]
pub fn is_collection(value: &[u8]) -> bool {
    value.starts_with(MARK) || is_list(value)
}

/// The type of a stored value, as `TYPE` names it.
pub(crate) fn type_name(value: &[u8]) -> &'static str {
    match Kind::of(value) {
        None => "string",
        Some(Kind::List) => "list",
        Some(Kind::Hash) => "hash",
        Some(Kind::Set) => "set",
        Some(Kind::SortedSet) => "zset",
        Some(Kind::Stream) => "stream",
    }
}

/// Refuses a string that would be read as a collection.
pub(crate) fn refuse_collection(value: &[u8]) -> Result<(), ErrorReply> {
    if is_collection(value) {
        Err(ErrorReply::refusal(format!("ERR {STRING_LIKE_COLLECTION}")))
    } else {
        Ok(())
    }
}
