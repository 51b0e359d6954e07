//! [`List`]: a Redis list, stored as one value.
//!
//! ```text
//!   ┌───────────────┬────────────────┬───────┬────────────────┬───────┬──
//!   │ MARK 27 bytes │ length u32, LE │ bytes │ length u32, LE │ bytes │ ...     at least one element
//!   └───────────────┴────────────────┴───────┴────────────────┴───────┴──
//! ```
//!
//! The type is part of the value, because records and messages between nodes have no field for it. So everything that copies
//! values also preserves lists: replication, adoption, backups, `esker scan` and `esker load`.
//!
//! A value is a list only if it has exactly this form. Every other value is a string. Two things keep the types apart:
//!
//! - The mark has 128 random bits. A string from a release without lists cannot begin with them by chance.
//! - RESP and gRPC refuse to write a string of this form, and never return a list as a string.

use super::value::{Change, Expiry};
use std::borrow::Cow;
use std::collections::VecDeque;

/// The prefix of every stored list. It must never change. It contains readable text, so that a person can recognise a list in an
/// export.
const MARK: &[u8] = b"\xe8esker-list\x3b\xbb\xbd\x3f\xd3\x7d\x9f\xc1\x8c\x9a\xc0\xa3\x6e\x1c\x10\x97";

/// The error message for a client that writes a string for which [`is_list`] is true.
pub(crate) const STRING_LIKE_LIST: &str = "this value is the stored form of a list, and cannot be a string; push its elements with RPUSH, or encode the value";

/// Whether a stored value is a list.
pub(crate) fn is_list(value: &[u8]) -> bool {
    visit_elements(value, |_| {}).is_some()
}

/// Passes each element to `visit`. Returns `None` if the value turns out to be a string.
fn visit_elements<'a>(value: &'a [u8], mut visit: impl FnMut(&'a [u8])) -> Option<()> {
    let mut rest = value.strip_prefix(MARK)?;
    loop {
        let (len, behind) = rest.split_first_chunk()?;
        let (element, behind) = behind.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        visit(element);
        if behind.is_empty() {
            return Some(());
        }
        rest = behind;
    }
}

/// The elements of a list, from its head to its tail. They borrow from the stored value and from the request.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct List<'a> {
    pub(crate) elements: VecDeque<&'a [u8]>,
}

impl<'a> List<'a> {
    /// Decodes a stored value. `None` if it is a string.
    pub(crate) fn of(value: &'a [u8]) -> Option<List<'a>> {
        let mut elements = VecDeque::new();
        visit_elements(value, |element| elements.push_back(element))?;
        Some(List { elements })
    }

    /// Returns the change that stores this list and keeps the key's expiry. For an empty list, the change deletes the key.
    pub(crate) fn to_change(&self) -> Change<'static> {
        match self.elements.is_empty() {
            true => Change::Delete,
            false => Change::Put(Cow::Owned(self.encode()), Expiry::Keep),
        }
    }

    fn encode(&self) -> Vec<u8> {
        let bytes: usize = self.elements.iter().map(|element| size_of::<u32>() + element.len()).sum();
        let mut value = Vec::with_capacity(MARK.len() + bytes);
        value.extend_from_slice(MARK);
        for element in &self.elements {
            // An element of more than `u32::MAX` bytes exceeds the size limit for pairs, so such a list is never stored.
            value.extend_from_slice(&u32::try_from(element.len()).unwrap_or(u32::MAX).to_le_bytes());
            value.extend_from_slice(element);
        }
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_form_is_a_list() {
        let list = List { elements: [&b"ab"[..], b"", MARK].into() };
        let value = list.encode();
        assert_eq!(List::of(&value), Some(list));
        let lists: Vec<usize> = (0..=value.len()).filter(|len| is_list(&value[..*len])).collect();
        assert_eq!(lists, [27 + 6, 27 + 10, value.len()], "a list ends after an element");
        assert!(!is_list(&[&value[..], b"x"].concat()));
        assert!(!is_list(&[MARK, &[0xff; 8]].concat()));
        for at in 0..MARK.len() {
            let mut other = value.clone();
            other[at] ^= 1;
            assert!(!is_list(&other));
        }
    }
}
