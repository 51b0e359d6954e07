//! Ranges that arguments name: of the elements of a collection, and of the arguments themselves.

use crate::args::{Args, parse_integer};
use std::ops::Range;

/// The positions from `start` to `stop`, inclusive, among `len` elements. Negative numbers count from the
/// end.
pub(super) fn positions(len: usize, start: i64, stop: i64) -> Range<usize> {
    let from_head = |index: i64| if index < 0 { index.saturating_add(len as i64) } else { index };
    let within = |at: i64| at.clamp(0, len as i64) as usize;
    let (start, end) = (within(from_head(start)), within(from_head(stop).saturating_add(1)));
    start..end.max(start)
}

/// The indexes of the keys that follow their number, the argument `at`. There are none if that is invalid.
pub(super) fn numbered(args: Args<'_>, at: usize) -> Range<usize> {
    let count = parse_integer(args.get(at)).and_then(|count| usize::try_from(count).ok());
    at + 1..at + 1 + count.filter(|count| *count < args.len().saturating_sub(at)).unwrap_or(0)
}
