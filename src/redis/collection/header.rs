//! [`Collection`]: the value of a key that is no string, opened. Its stored form is its *header*.

use super::base::Target;
use super::encoding::{malformed, take_varint};
use super::home::{Home, Layout};
use super::tree::Tree;
use crate::error_reply::ErrorReply;
use crate::value::{Kind, MARK, Receipted, list};
use esker::layers::varint;
use std::sync::Arc;

/// A list, hash, set, sorted set or stream. `FORMAT.md` says what each keeps in its trees.
#[derive(Clone, Debug)]
pub(crate) struct Collection {
    pub(crate) kind: Kind,
    pub(crate) main: Tree,
    /// Only sorted sets and streams use it.
    pub(crate) side: Tree,
    numbers: [u64; 5],
    /// A stream exists even if it is empty.
    is_created: bool,
    /// Whether the stored pages belong to another key.
    pub(crate) is_copy: bool,
}

impl Collection {
    /// A collection that does not exist yet.
    pub(crate) fn new(kind: Kind, home: impl Into<Arc<Home>>) -> Collection {
        let home = home.into();
        let (main, side) = (Tree::new(home.clone()), Tree::new(home));
        Collection { kind, main, side, numbers: [0; 5], is_created: false, is_copy: false }
    }

    /// Opens a stored value, which must be of this kind. Reads no page.
    pub(crate) fn open(
        kind: Kind,
        header: &[u8],
        home: impl Into<Arc<Home>>,
    ) -> Result<Collection, ErrorReply> {
        let mut collection = Collection::new(kind, home);
        collection.decode(Receipted::of(header).value).map(|()| collection).ok_or_else(malformed)
    }

    fn decode(&mut self, header: &[u8]) -> Option<()> {
        let Some(mut rest) = header.strip_prefix(MARK).and_then(|rest| rest.get(1..)) else {
            return list::visit(header, |element| self.main.decode_element(element));
        };
        self.is_created = self.kind == Kind::Stream;
        for number in self.numbers.iter_mut().filter(|_| self.is_created) {
            *number = take_varint(&mut rest)?;
        }
        self.main.decode(&mut rest)?;
        self.side.decode(&mut rest)?;
        rest.is_empty().then_some(())
    }

    /// Passes `target` the pages that it lacks. Returns the header, or `None` if the collection does not
    /// exist.
    pub(crate) fn save(
        mut self,
        layout: Layout,
        target: &mut Target<'_>,
    ) -> Result<Option<Vec<u8>>, ErrorReply> {
        self.main.save(self.is_copy, layout, target)?;
        self.side.save(self.is_copy, layout, target)?;
        if !self.exists() {
            return Ok(None);
        }
        if self.kind == Kind::List && self.main.base.root.is_none() {
            return self.short_list(usize::MAX);
        }
        let mut header = self.header_buffer();
        header.extend_from_slice(MARK);
        header.push(self.kind as u8);
        self.numbers.iter().filter(|_| self.is_created).for_each(|number| varint::put(&mut header, *number));
        self.main.encode(&mut header);
        self.side.encode(&mut header);
        Ok(Some(header))
    }

    /// Passes `visit` the ids of the tree and the page, for each page of those trees whose id `is_wanted`.
    pub(crate) fn pages(
        &self,
        is_wanted: &dyn Fn(u64) -> bool,
        visit: &mut dyn FnMut(u64, u128) -> Result<(), ErrorReply>,
    ) -> Result<(), ErrorReply> {
        [&self.main.base, &self.side.base].into_iter().try_for_each(|base| match base.root {
            Some(root) if is_wanted(base.id) => base.walk(root.id, None, &mut |page| visit(base.id, page)),
            _ => Ok(()),
        })
    }

    /// Whether one of its trees has pages with this id.
    pub(crate) fn has_tree(&self, id: u64) -> bool {
        [&self.main.base, &self.side.base].iter().any(|base| base.id == id)
    }

    fn header_buffer(&self) -> Vec<u8> {
        Vec::with_capacity(self.main.held_bytes().min(16 << 10) + 256)
    }

    /// Encodes a list that is not empty as one value, without pages. Returns `None` if that takes more than
    /// `limit` bytes.
    pub(crate) fn short_list(&self, limit: usize) -> Result<Option<Vec<u8>>, ErrorReply> {
        let mut value = self.header_buffer();
        value.extend_from_slice(list::MARK);
        self.main.visit(0..self.len(), false, &mut |_, element| {
            list::append(&mut value, element);
            Ok(value.len() <= limit)
        })?;
        Ok((value.len() <= limit).then_some(value))
    }

    pub(crate) fn home(&self) -> &Arc<Home> {
        &self.main.base.home
    }

    pub(crate) fn len(&self) -> usize {
        self.main.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.main.is_empty()
    }

    pub(crate) fn exists(&self) -> bool {
        self.is_created || !self.is_empty()
    }

    /// Makes a stream exist.
    pub(crate) fn create(&mut self) {
        self.main.changes += u64::from(!std::mem::replace(&mut self.is_created, true));
    }

    /// Makes a full cache refuse the change. By itself, it refuses only one that adds to the main tree.
    pub(crate) fn count_as_growth(&mut self) {
        self.main.has_gained = true;
    }

    /// About how many bytes its entries take. Reads `samples` of each tree, or all for 0.
    pub(crate) fn estimated_bytes(&self, samples: usize) -> Result<usize, ErrorReply> {
        Ok(self.main.estimated_bytes(samples)? + self.side.estimated_bytes(samples)?)
    }

    /// Counts as a change, which breaks watches.
    pub(crate) fn touch(&mut self) {
        self.main.changes += 1;
    }

    /// How often it was changed since it was opened.
    pub(crate) fn changes(&self) -> u64 {
        self.main.changes + self.side.changes
    }

    /// The counters of a stream.
    pub(crate) fn numbers(&self) -> [u64; 5] {
        self.numbers
    }

    pub(crate) fn set_numbers(&mut self, numbers: [u64; 5]) {
        self.main.changes += u64::from(std::mem::replace(&mut self.numbers, numbers) != numbers);
    }

    /// About how much memory it holds.
    pub(crate) fn held_bytes(&self) -> usize {
        self.main.held_bytes() + self.side.held_bytes()
    }
}

/// Encodes a score so that the bytes sort as the numbers do. Both zeros give the same bytes.
pub(crate) fn score_bytes(score: f64) -> [u8; 8] {
    let bits = (score + 0.0).to_bits();
    (if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }).to_be_bytes()
}

/// Decodes the score with which `bytes` begin.
pub(crate) fn score_of(bytes: &[u8]) -> f64 {
    let bits = bytes.first_chunk().map_or(1 << 63, |bytes| u64::from_be_bytes(*bytes));
    f64::from_bits(if bits >> 63 == 1 { bits & !(1 << 63) } else { !bits })
}
