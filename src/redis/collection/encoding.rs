//! The bytes that headers, patches and pages share: numbers and entries.

use crate::error_reply::ErrorReply;
use std::cmp::Ordering;

pub(super) fn malformed() -> ErrorReply {
    ErrorReply::refusal(
        "ERR the collection is damaged, or a later release wrote it; upgrade this node, or restore the key from a backup",
    )
}

pub(super) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(super) fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Reads a number of entries. The sum of two such numbers does not overflow.
pub(super) fn take_count(rest: &mut &[u8]) -> Option<usize> {
    usize::try_from(take_varint(rest)?).ok().filter(|count| *count < usize::MAX / 2)
}

pub(super) fn put_entry(out: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    put_varint(out, key.len() as u64);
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
