//! [`Args`]: the arguments of a request, and how commands read numbers and options from them.

use crate::error_reply::ErrorReply;
use std::ops::Range;

/// The arguments of a request. The first is the name of the command.
#[derive(Clone, Copy, Debug)]
pub struct Args<'a> {
    bytes: &'a [u8],
    spans: &'a [Range<usize>],
}

impl<'a> Args<'a> {
    /// Takes each of `spans` as an argument in `bytes`.
    #[inline]
    pub fn new(bytes: &'a [u8], spans: &'a [Range<usize>]) -> Args<'a> {
        Args { bytes, spans }
    }

    /// The number of arguments.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// Whether there is no argument.
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// The argument at an index, or an empty one if there are fewer.
    #[inline]
    pub fn get(&self, at: usize) -> &'a [u8] {
        self.spans.get(at).and_then(|span| self.bytes.get(span.clone())).unwrap_or_default()
    }

    /// The arguments from an index on.
    pub fn from(&self, at: usize) -> Args<'a> {
        Args { bytes: self.bytes, spans: self.spans.get(at..).unwrap_or_default() }
    }

    /// The arguments before an index, and the others.
    pub(crate) fn split_at(&self, at: usize) -> (Args<'a>, Args<'a>) {
        let first = self.spans.get(..at).unwrap_or(self.spans);
        (Args { bytes: self.bytes, spans: first }, self.from(at))
    }

    /// A copy that does not borrow from the request.
    pub(crate) fn keep(&self) -> KeptArgs {
        let mut kept = KeptArgs { bytes: Vec::new(), spans: Vec::with_capacity(self.len()) };
        self.iter().for_each(|argument| kept.push(argument));
        kept
    }

    /// All arguments in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &'a [u8]> + ExactSizeIterator + Clone + use<'a> {
        let bytes = self.bytes;
        self.spans.iter().map(move |span| bytes.get(span.clone()).unwrap_or_default())
    }
}

/// Arguments that do not borrow from their request.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptArgs {
    bytes: Vec<u8>,
    spans: Vec<Range<usize>>,
}

impl KeptArgs {
    /// Adds an argument.
    pub(crate) fn push(&mut self, argument: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(argument);
        self.spans.push(start..self.bytes.len());
    }

    /// Removes all arguments, and keeps the memory.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.spans.clear();
    }

    /// The arguments.
    pub(crate) fn args(&self) -> Args<'_> {
        Args { bytes: &self.bytes, spans: &self.spans }
    }

    /// Returns the approximate memory use, in bytes.
    pub(crate) fn cost(&self) -> usize {
        self.bytes.len() + self.spans.len() * size_of::<Range<usize>>() + size_of::<KeptArgs>()
    }
}

/// Parses a decimal integer as Redis does: no plus sign, no leading zeros, no spaces.
pub fn integer(text: &[u8]) -> Result<i64, ErrorReply> {
    parse_integer(text).ok_or(ErrorReply::NOT_AN_INTEGER)
}

/// Like [`integer`], but returns `None` for a text that is not an integer.
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let canonical = match digits {
        [b'0'] => text.len() == 1,
        [b'1'..=b'9', ..] => true,
        _ => false,
    };
    if !canonical || digits.len() > 19 {
        return None;
    }
    let mut number = 0i64;
    for digit in digits {
        let digit = i64::from(digit.checked_sub(b'0').filter(|d| *d <= 9)?);
        // The number is built as a negative one, since the least `i64` has no positive counterpart.
        number = number.checked_mul(10)?.checked_sub(digit)?;
    }
    if text.len() > digits.len() { Some(number) } else { number.checked_neg() }
}

/// Whether `argument` equals `word`, ignoring case. Callers pass `word` in upper case.
pub fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers() {
        for number in [0, 1, -1, 10, -10, i64::MAX, i64::MIN] {
            assert_eq!(parse_integer(number.to_string().as_bytes()), Some(number));
        }
        for text in
            ["", "-", "+1", "01", "-0", " 1", "1 ", "1.0", "9223372036854775808", "-9223372036854775809", "x"]
        {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text}");
        }
    }
}
