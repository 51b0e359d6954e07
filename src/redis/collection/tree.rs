//! [`Tree`]: a sequence of entries of any length, each with a key and a value.
//!
//! The header of a collection holds a tree as a [patch](super::patch) for the entries that are in pages. A
//! small tree has no pages. A change edits only the patch, so most commands write nothing but the header.
//! Once the patch outgrows the header, it is [flushed](super::flush) into pages.

use super::base::{Base, Target};
use super::encoding::{split, take_count};
use super::flush::{REMOVED, flush};
use super::home::{Home, Layout, Room};
use super::page::Child;
use super::patch::{Found, Patch, Totals};
use super::reader::Reader;
use crate::error_reply::ErrorReply;
use crate::keyspace::PageKey;
use esker::layers::varint;
use std::ops::Range;
use std::sync::Arc;

/// A transaction flushes in memory once a tree has this many pieces, because each step looks at all of them.
const OPEN_PIECES: usize = 600;

/// The same for the bytes of its buffer, which also has the entries that were removed.
const OPEN_BYTES: usize = 1 << 20;

/// What a page with one entry needs besides that entry's key and value: 5 bytes for itself, and at most 5 for
/// the key's length. It must not exceed the 31 bytes that a short list needs, or lists would refuse elements
/// that 0.1.1 took.
const OVERHEAD: usize = 10;

/// What a usual entry takes in a page besides its key and value: its offset, and the length of the key.
const STORED_OVERHEAD: usize = 3;

/// The key and the value of an entry.
pub(crate) type Pair = (Vec<u8>, Vec<u8>);

/// Gets the key and the value of an entry, and returns whether to go on.
pub(crate) type VisitPair<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> Result<bool, ErrorReply>;

/// Gets some byte strings: the words of a command, or the key and the value of a page.
pub type Words<'w> = &'w mut dyn FnMut(&[&[u8]]) -> Result<(), ErrorReply>;

/// A sequence of entries. Use it by position only, or keep it sorted by key. After an error, it must be
/// dropped.
#[derive(Clone, Debug)]
pub(crate) struct Tree {
    pub(super) base: Base,
    patch: Patch<'static>,
    /// Whether the patch may remove a long entry from the pages. That must not wait, because it takes much
    /// space.
    frees_much: bool,
    /// How often it was changed.
    pub(super) changes: u64,
    /// Whether one of these changes has added or replaced an entry.
    pub(crate) has_gained: bool,
}

impl Tree {
    pub(super) fn new(home: Arc<Home>) -> Tree {
        Tree {
            base: Base::new(home),
            patch: Patch::default(),
            frees_much: false,
            changes: 0,
            has_gained: false,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.patch.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The entry at a position.
    pub(crate) fn at(&self, position: usize) -> Result<Option<Pair>, ErrorReply> {
        let mut found = None;
        self.visit(position..position.saturating_add(1), false, &mut |key, value| {
            found = Some((key.to_vec(), value.to_vec()));
            Ok(false)
        })?;
        Ok(found)
    }

    /// The number of smaller keys, and whether the key is there.
    pub(crate) fn rank(&self, key: &[u8]) -> Result<(usize, bool), ErrorReply> {
        self.find(key).map(|(position, value)| (position, value.is_some()))
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ErrorReply> {
        self.find(key).map(|(_, value)| value)
    }

    fn find(&self, key: &[u8]) -> Result<Found, ErrorReply> {
        Ok(self.patch.find(key, self.base.find(key)?))
    }

    /// Visits the entries at those of `positions` that exist.
    pub(crate) fn visit(
        &self,
        positions: Range<usize>,
        reverse: bool,
        visit: VisitPair<'_>,
    ) -> Result<(), ErrorReply> {
        Reader::new(&self.base, reverse).visit(&self.patch, positions, &mut |entry| {
            let (key, value) = split(entry);
            visit(key, value)
        })
    }

    /// Sets the value of a key, and returns the old one. An equal value is no change.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, ErrorReply> {
        let (position, old) = self.find(key)?;
        if old.as_deref() != Some(value) {
            self.frees_much |= old.as_ref().is_some_and(|old| self.is_long(key, old));
            self.splice(position..position + usize::from(old.is_some()), Some((key, value)))?;
        }
        Ok(old)
    }

    /// Removes a key, and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, ErrorReply> {
        let (position, old) = self.find(key)?;
        if let Some(old) = &old {
            self.frees_much |= self.is_long(key, old);
            self.splice(position..position + 1, None)?;
        }
        Ok(old)
    }

    /// Inserts an entry before the one at `position`, or at the end.
    pub(crate) fn insert_at(&mut self, position: usize, key: &[u8], value: &[u8]) -> Result<(), ErrorReply> {
        let position = position.min(self.len());
        self.splice(position..position, Some((key, value)))
    }

    /// Removes the entries at those of `positions` that exist. It reads only a few of them.
    pub(crate) fn remove_range(&mut self, positions: Range<usize>) -> Result<(), ErrorReply> {
        let positions = positions.start..positions.end.min(self.len());
        if positions.is_empty() {
            return Ok(());
        }
        // A removal at the front never waits in a page.
        if self.base.home.layout.may_patch && positions.start > 0 {
            self.frees_much |= positions.len() > REMOVED || self.has_long(positions.clone())?;
        }
        self.splice(positions, None)
    }

    fn has_long(&self, positions: Range<usize>) -> Result<bool, ErrorReply> {
        let mut has_long = false;
        self.visit(positions, false, &mut |key, value| {
            has_long = self.is_long(key, value);
            Ok(!has_long)
        })?;
        Ok(has_long)
    }

    /// Whether an entry is too long for a header, so that writing it has cost a flush too.
    fn is_long(&self, key: &[u8], value: &[u8]) -> bool {
        key.len() + value.len() > self.base.home.layout.changes.bytes
    }

    fn flush(&mut self) -> Result<(), ErrorReply> {
        let may_patch = self.base.home.layout.may_patch && !self.frees_much;
        self.patch = flush(&mut self.base, &self.patch, may_patch)?;
        self.frees_much = false;
        Ok(())
    }

    fn splice(&mut self, positions: Range<usize>, entry: Option<(&[u8], &[u8])>) -> Result<(), ErrorReply> {
        let Home { owner, max_pair_bytes: limit, .. } = &*self.base.home;
        let bytes = entry.map_or(0, |(key, value)| key.len() + value.len() + owner.len() + OVERHEAD);
        if bytes > *limit {
            return Err(ErrorReply::refusal(format!(
                "ERR the element needs {bytes} bytes with its key and the limit is {limit}; the option max-pair-bytes sets it"
            )));
        }
        self.patch.splice(positions, entry);
        self.changes += 1;
        self.has_gained |= entry.is_some();
        let is_large = self.patch.piece_count() > OPEN_PIECES || self.patch.held_bytes() > OPEN_BYTES;
        if is_large {
            self.flush()?;
        }
        Ok(())
    }

    /// About how many bytes its entries take. If it has pages, only `samples` entries are read, unless that
    /// is 0.
    pub(super) fn estimated_bytes(&self, samples: usize) -> Result<usize, ErrorReply> {
        let mut bytes = 0;
        let mut add = |key: &[u8], value: &[u8]| {
            bytes += key.len() + value.len() + STORED_OVERHEAD;
            Ok(true)
        };
        if self.base.root.is_none() || !(1..self.len()).contains(&samples) {
            self.visit(0..self.len(), false, &mut add)?;
            return Ok(bytes);
        }
        let step = self.len() / samples;
        for position in (step / 2..).step_by(step).take(samples) {
            self.visit(position..position + 1, false, &mut add)?;
        }
        Ok((bytes / samples).saturating_mul(self.len()))
    }

    /// About how much memory it holds.
    pub(super) fn held_bytes(&self) -> usize {
        self.patch.held_bytes() + self.base.fresh_bytes
    }

    /// Flushes the tree if its header would be too large, and passes the pages that `target` lacks to it. A
    /// copy lacks all.
    pub(super) fn save(
        &mut self,
        is_copy: bool,
        layout: Layout,
        target: &mut Target<'_>,
    ) -> Result<(), ErrorReply> {
        let Totals { pieces, bytes, kept, .. } = self.patch.totals();
        let room: Room = if kept == 0 { layout.whole } else { layout.changes };
        let removed = self.base.root.map_or(0, |root| root.len - kept);
        let is_large = pieces > room.pieces || bytes > room.bytes;
        let is_wasteful = removed > kept.min(REMOVED.max(room.pieces));
        // The next command would not know what the patch removes.
        let is_urgent = self.frees_much && removed > 0 && self.base.home.layout.may_patch;
        if is_large || is_wasteful || is_urgent {
            self.flush()?;
        }
        if is_copy { self.save_copy(target) } else { self.base.save(target) }
    }

    /// Passes all pages to `target`, as those of a new tree.
    fn save_copy(&mut self, target: &mut Target<'_>) -> Result<(), ErrorReply> {
        if self.base.root.is_none() {
            return Ok(());
        }
        let (owner, copies, tree) = (target.owner, target.copies, (target.new_tree)(Some(self.base.id))?);
        let is_done = |page| copies.is_some_and(|copies| copies.has(tree, page));
        Reader::new(&self.base, false).each_page(&is_done, &mut |page, bytes| {
            (target.sink)(PageKey { owner, tree, page }.encode(), bytes.0)
        })?;
        self.base.id = tree;
        Ok(())
    }

    /// Appends the tree to a header.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(self.patch.held_bytes() + 4 * self.patch.piece_count() + 48);
        varint::put(out, self.base.root.map_or(0, |root| root.len as u64));
        if let Some(root) = self.base.root {
            out.extend_from_slice(&self.base.id.to_be_bytes());
            out.extend_from_slice(&root.id.to_be_bytes());
        }
        self.patch.encode(out);
    }

    /// Fills an empty tree from the beginning of `rest`, and advances that. Returns `None` if it is
    /// malformed.
    pub(super) fn decode(&mut self, rest: &mut &[u8]) -> Option<()> {
        let len = take_count(rest)?;
        if len > 0 {
            let (tree, page) = rest.split_off(..24)?.split_first_chunk()?;
            self.base.id = u64::from_be_bytes(*tree);
            self.base.root = Some(Child { id: u128::from_be_bytes(page.try_into().ok()?), len });
        }
        self.patch = Patch::decode(rest, len)?.into_owned();
        Some(())
    }

    /// Appends an entry without a key, as a short list has stored it.
    pub(super) fn decode_element(&mut self, element: &[u8]) {
        self.patch.splice(self.len()..self.len(), Some((&[], element)));
    }
}
