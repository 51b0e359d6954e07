//! The bytes that headers, patches and pages share: numbers and entries.

use crate::error_reply::ErrorReply;
use esker::layers::varint;
use std::cmp::Ordering;

pub(super) fn malformed() -> ErrorReply {
    ErrorReply::refusal(
        "ERR the collection is damaged, or a later release wrote it; upgrade this node, or restore the key from a backup",
    )
}

#[inline]
pub(super) fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut reader = varint::Reader::new(rest);
    let number = reader.varint()?;
    *rest = reader.rest();
    Some(number)
}

/// Reads a number of entries. The sum of two such numbers does not overflow.
pub(super) fn take_count(rest: &mut &[u8]) -> Option<usize> {
    usize::try_from(take_varint(rest)?).ok().filter(|count| *count < usize::MAX / 2)
}

pub(super) fn put_entry(out: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    varint::put(out, key.len() as u64);
    out.extend_from_slice(key);
    out.extend_from_slice(value);
}

/// The key and the value of an entry. Both are empty if it is malformed.
#[inline]
pub(super) fn split(mut entry: &[u8]) -> (&[u8], &[u8]) {
    take_varint(&mut entry).and_then(|len| entry.split_at_checked(len as usize)).unwrap_or_default()
}

/// Compares two keys. Most are short, and for those a call of `memcmp` costs more than the comparison.
#[inline]
pub(super) fn compare(mut left: &[u8], mut right: &[u8]) -> Ordering {
    while let (Some((a, left_rest)), Some((b, right_rest))) =
        (left.split_first_chunk(), right.split_first_chunk())
    {
        if a != b {
            return u64::from_be_bytes(*a).cmp(&u64::from_be_bytes(*b));
        }
        (left, right) = (left_rest, right_rest);
    }
    left.iter().cmp(right)
}
