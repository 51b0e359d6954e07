//! Redis lists, each stored as one value. [`List`] shows the elements, and [`OpenList`] changes them.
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
//! - The mark has 128 random bits. A string from 0.1.0, which has no lists, cannot begin with them by chance.
//! - RESP and gRPC refuse to write a string of this form, and never return a list as a string.

use super::change::Change;
use super::stored::StoredValue;
use crate::error_reply::ErrorReply;
use esker::Slice;
use std::collections::VecDeque;
use std::ops::Range;

/// The prefix of every stored list. It must never change. It contains readable text, so that a person can recognise a list in an
/// export.
const MARK: &[u8] = b"\xe8esker-list\x3b\xbb\xbd\x3f\xd3\x7d\x9f\xc1\x8c\x9a\xc0\xa3\x6e\x1c\x10\x97";

/// The error message for a client that writes a string for which [`is_list`] is true.
pub const STRING_LIKE_LIST: &str = "this value is the stored form of a list, and cannot be a string; push its elements with RPUSH, or encode the value";

/// Whether a stored value is a list.
pub fn is_list(value: &[u8]) -> bool {
    visit_elements(value, |_| {}).is_some()
}

/// The type of a stored value, as `TYPE` names it.
pub(crate) fn type_name(value: &[u8]) -> &'static str {
    if is_list(value) { "list" } else { "string" }
}

/// Refuses a string that would be read as a list.
pub(crate) fn refuse_list(value: &[u8]) -> Result<(), ErrorReply> {
    if is_list(value) { Err(ErrorReply::refusal(format!("ERR {STRING_LIKE_LIST}"))) } else { Ok(()) }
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

/// The elements of a stored list, from its head to its tail.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct List<'a> {
    /// There is at least one.
    pub elements: Vec<&'a [u8]>,
}

impl<'a> List<'a> {
    /// Decodes a stored value. `None` if it is a string.
    pub fn of(value: &'a [u8]) -> Option<List<'a>> {
        let mut elements = Vec::new();
        visit_elements(value, |element| elements.push(element))?;
        Some(List { elements })
    }
}

/// An end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The left end, at index 0.
    Head,
    Tail,
}

/// A list that commands change. It may be empty.
#[derive(Debug, Default)]
pub(crate) struct OpenList {
    stored: Slice,
    elements: VecDeque<Element>,
    /// Bytes of all elements.
    bytes: usize,
}

#[derive(Debug)]
enum Element {
    /// A range of [`OpenList::stored`].
    Stored(Range<u32>),
    Added(Box<[u8]>),
}

impl Element {
    fn bytes<'a>(&'a self, stored: &'a [u8]) -> &'a [u8] {
        match self {
            Element::Stored(range) => &stored[range.start as usize..range.end as usize],
            Element::Added(bytes) => bytes,
        }
    }
}

impl OpenList {
    /// Bytes that an element takes in the stored form, besides its own.
    pub(crate) const ELEMENT_BYTES: usize = size_of::<u32>();

    /// Decodes what a key holds. A missing key gives an empty list, and a string gives `None`.
    pub(crate) fn of(stored: Option<&StoredValue>) -> Option<OpenList> {
        let Some(stored) = stored else { return Some(OpenList::default()) };
        let mut list = OpenList { stored: stored.value.clone(), ..OpenList::default() };
        let mut end = MARK.len();
        visit_elements(&stored.value, |element| {
            let start = end + OpenList::ELEMENT_BYTES;
            end = start + element.len();
            // The engine stores no value of 4 GiB.
            list.elements.push_back(Element::Stored(start as u32..end as u32));
            list.bytes += element.len();
        })?;
        Some(list)
    }

    /// The stored form of the shortest list.
    pub(crate) fn shortest() -> Slice {
        Slice::from([MARK, &[0; OpenList::ELEMENT_BYTES]].concat())
    }

    pub(crate) fn len(&self) -> usize {
        self.elements.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    /// The elements at these positions, which must be within the list.
    pub(crate) fn range(&self, positions: Range<usize>) -> impl Iterator<Item = &[u8]> {
        self.elements.range(positions).map(|element| element.bytes(&self.stored))
    }

    pub(crate) fn get(&self, at: usize) -> Option<&[u8]> {
        Some(self.elements.get(at)?.bytes(&self.stored))
    }

    /// Replaces the element at a position, if there is one.
    pub(crate) fn set(&mut self, at: usize, bytes: &[u8]) {
        if let Some(element) = self.elements.get_mut(at) {
            self.bytes = self.bytes - element.bytes(&self.stored).len() + bytes.len();
            *element = Element::Added(bytes.into());
        }
    }

    pub(crate) fn push(&mut self, end: End, bytes: &[u8]) {
        self.bytes += bytes.len();
        match end {
            End::Head => self.elements.push_front(Element::Added(bytes.into())),
            End::Tail => self.elements.push_back(Element::Added(bytes.into())),
        }
    }

    pub(crate) fn pop(&mut self, end: End) -> Option<Vec<u8>> {
        self.remove(if end == End::Head { 0 } else { self.len().checked_sub(1)? })
    }

    /// Removes the element at a position. The cost grows with its distance from the nearer end.
    pub(crate) fn remove(&mut self, at: usize) -> Option<Vec<u8>> {
        let bytes = self.elements.remove(at)?.bytes(&self.stored).to_vec();
        self.bytes -= bytes.len();
        Some(bytes)
    }

    /// Removes the elements for which `keeps` returns `false`. It gets them from the head to the tail.
    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&[u8]) -> bool) {
        self.elements.retain(|element| {
            let bytes = element.bytes(&self.stored);
            let is_kept = keeps(bytes);
            self.bytes -= if is_kept { 0 } else { bytes.len() };
            is_kept
        });
    }

    /// Keeps only the elements at these positions, which must be within the list.
    pub(crate) fn trim(&mut self, kept: Range<usize>) {
        let removed = self.range(0..kept.start).chain(self.range(kept.end..self.len()));
        self.bytes -= removed.map(<[u8]>::len).sum::<usize>();
        self.elements.truncate(kept.end);
        self.elements.drain(..kept.start);
    }

    /// Returns the change that stores this list and keeps the key's expiry. For an empty list, the change deletes the key.
    pub(crate) fn to_change(&self) -> Change<'static> {
        match self.is_empty() {
            true => Change::Delete,
            false => Change::List(self.encode()),
        }
    }

    /// The length of the stored form.
    pub(crate) fn encoded_len(&self) -> usize {
        MARK.len() + self.len() * OpenList::ELEMENT_BYTES + self.bytes
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut value = Vec::with_capacity(self.encoded_len());
        value.extend_from_slice(MARK);
        for element in self.range(0..self.len()) {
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
        let mut open = OpenList::default();
        list.elements.iter().for_each(|element| open.push(End::Tail, element));
        let value = open.encode();
        assert_eq!(value.len(), open.encoded_len());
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
