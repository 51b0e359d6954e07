//! [`Tree`]: a sequence of entries of any length, each with a key and a value.
//!
//! The header of a collection holds a tree as *pieces*: single entries, and runs of the entries that are in pages. A small tree has
//! only single entries. A change edits only the pieces, so most commands write nothing but the header. Once the pieces outgrow the
//! header, they are [flushed](super::flush) into pages, and one run is left.
//!
//! ```text
//!   pieces   "a"   run 0..4000   "kiwi"   run 4001..9000   "zebra"
//!   base           ────────────────────────────────────────
//! ```

use super::base::{Base, Sink};
use super::flush::{Piece, flush};
use super::home::{Home, Layout, Room};
use super::page::{Child, put_entry, put_varint, split, take_varint};
use crate::error_reply::ErrorReply;
use crate::keyspace::PageChanges;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// A transaction flushes in memory once a tree has this many pieces, because each step looks at all of them.
const OPEN_PIECES: usize = 600;

/// The same for the bytes of its buffer, which also has the entries that were removed.
const OPEN_BYTES: usize = 1 << 20;

/// Pages are rewritten once this many of their entries are removed, or half of them.
const REMOVED: usize = 256;

/// What a page with one entry needs besides that entry's key and value: 5 bytes for itself, and at most 5 for the key's length.
/// It must not exceed the 31 bytes that a short list needs, or lists would refuse elements that 0.1.1 took.
const OVERHEAD: usize = 10;

/// What a usual entry takes in a page besides its key and value: its offset, and the length of the key.
const STORED_OVERHEAD: usize = 3;

/// The key and the value of an entry.
pub(crate) type Pair = (Vec<u8>, Vec<u8>);

/// Gets the key and the value of an entry, and returns whether to go on.
pub(crate) type VisitPair<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> Result<bool, ErrorReply>;

/// Gets some byte strings: the words of a command, or the key and the value of a page.
pub type Words<'w> = &'w mut dyn FnMut(&[&[u8]]) -> Result<(), ErrorReply>;

/// A sequence of entries. Use it by position only, or keep it sorted by key. After an error, it must be dropped.
#[derive(Clone, Debug)]
pub(crate) struct Tree {
    pub(super) base: Base,
    pieces: Vec<Piece>,
    buffer: Vec<u8>,
    len: usize,
    /// How often it was changed.
    pub(super) changes: u64,
    /// Whether one of these changes has added or replaced an entry.
    pub(crate) has_gained: bool,
}

impl Tree {
    pub(super) fn new(home: Arc<Home>) -> Tree {
        Tree {
            base: Base::new(home),
            pieces: Vec::new(),
            buffer: Vec::new(),
            len: 0,
            changes: 0,
            has_gained: false,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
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

    fn find(&self, key: &[u8]) -> Result<(usize, Option<Vec<u8>>), ErrorReply> {
        let entry = |bytes: &Range<usize>| split(&self.buffer[bytes.clone()]);
        let (in_base, value) = self.base.find(key)?;
        let is_before = |piece: &Piece| match piece {
            Piece::Entry(bytes) => entry(bytes).0.cmp(key) == Ordering::Less,
            Piece::Run(run) => run.end <= in_base,
        };
        let at = self.pieces.partition_point(is_before);
        let before: usize = self.pieces[..at].iter().map(Piece::len).sum();
        Ok(match self.pieces.get(at) {
            Some(Piece::Entry(bytes)) if entry(bytes).0 == key => (before, Some(entry(bytes).1.to_vec())),
            Some(Piece::Run(run)) if run.start <= in_base => (before + in_base - run.start, value),
            _ => (before, None),
        })
    }

    /// Visits the entries at those of `positions` that exist.
    pub(crate) fn visit(
        &self,
        positions: Range<usize>,
        reverse: bool,
        visit: VisitPair<'_>,
    ) -> Result<(), ErrorReply> {
        let mut visit = |entry: &[u8]| {
            let (key, value) = split(entry);
            visit(key, value)
        };
        let (mut pieces, mut rest) = (self.pieces.iter(), 0..self.len);
        while rest.start < positions.end
            && positions.start < rest.end
            && let Some(piece) = if reverse { pieces.next_back() } else { pieces.next() }
        {
            let start = if reverse { rest.end - piece.len() } else { rest.start };
            rest = if reverse { rest.start..start } else { start + piece.len()..rest.end };
            let within =
                positions.start.saturating_sub(start)..positions.end.saturating_sub(start).min(piece.len());
            let goes_on = match piece {
                _ if within.is_empty() => true,
                Piece::Entry(bytes) => visit(&self.buffer[bytes.clone()])?,
                Piece::Run(run) => {
                    self.base.visit(run.start + within.start..run.start + within.end, reverse, &mut visit)?
                }
            };
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    /// Sets the value of a key, and returns the old one. An equal value is no change.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, ErrorReply> {
        let (position, old) = self.find(key)?;
        if old.as_deref() != Some(value) {
            self.splice(position..position + usize::from(old.is_some()), Some((key, value)))?;
        }
        Ok(old)
    }

    /// Removes a key, and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, ErrorReply> {
        let (position, old) = self.find(key)?;
        self.remove_range(position..position + usize::from(old.is_some())).map(|()| old)
    }

    /// Inserts an entry before the one at `position`, or at the end.
    pub(crate) fn insert_at(&mut self, position: usize, key: &[u8], value: &[u8]) -> Result<(), ErrorReply> {
        let position = position.min(self.len);
        self.splice(position..position, Some((key, value)))
    }

    /// Removes the entries at those of `positions` that exist. It reads none of them.
    pub(crate) fn remove_range(&mut self, positions: Range<usize>) -> Result<(), ErrorReply> {
        let positions = positions.start..positions.end.min(self.len);
        if positions.is_empty() { Ok(()) } else { self.splice(positions, None) }
    }

    fn splice(&mut self, positions: Range<usize>, entry: Option<(&[u8], &[u8])>) -> Result<(), ErrorReply> {
        let Home { owner, max_pair_bytes: limit, layout, .. } = &*self.base.home;
        let bytes = entry.map_or(0, |(key, value)| key.len() + value.len() + owner.len() + OVERHEAD);
        if bytes > *limit {
            return Err(ErrorReply::refusal(format!(
                "ERR the element needs {bytes} bytes with its key and the limit is {limit}; the option max-pair-bytes sets it"
            )));
        }
        let may_flush = !layout.is_whole();
        let pieces = self.cut(positions.start)..self.cut(positions.end);
        let piece = entry.map(|(key, value)| self.store(key, value));
        self.len = self.len - positions.len() + usize::from(piece.is_some());
        self.pieces.splice(pieces, piece);
        self.changes += 1;
        self.has_gained |= entry.is_some();
        if may_flush && (self.pieces.len() > OPEN_PIECES || self.buffer.len() > OPEN_BYTES) {
            self.flush()?;
        }
        Ok(())
    }

    fn store(&mut self, key: &[u8], value: &[u8]) -> Piece {
        let start = self.buffer.len();
        put_entry(&mut self.buffer, key, value);
        Piece::Entry(start..self.buffer.len())
    }

    /// Makes a piece begin at `position`, and returns its index.
    fn cut(&mut self, mut position: usize) -> usize {
        if position == self.len {
            return self.pieces.len();
        }
        for at in 0..self.pieces.len() {
            match &mut self.pieces[at] {
                _ if position == 0 => return at,
                Piece::Run(run) if position < run.len() => {
                    let rest = run.start + position..run.end;
                    run.end = rest.start;
                    self.pieces.insert(at + 1, Piece::Run(rest));
                    return at + 1;
                }
                piece => position -= piece.len(),
            }
        }
        self.pieces.len()
    }

    fn flush(&mut self) -> Result<(), ErrorReply> {
        let entries = flush(&mut self.base, &mut self.pieces, &self.buffer)?;
        self.pieces = (0..entries.len()).map(|at| Piece::Entry(entries.span(at))).collect();
        self.pieces.extend(self.base.root.map(|root| Piece::Run(0..root.len)));
        self.buffer = entries.bytes;
        Ok(())
    }

    /// About how many bytes its entries take. If it has pages, only `samples` entries are read, unless that is 0.
    pub(super) fn estimated_bytes(&self, samples: usize) -> Result<usize, ErrorReply> {
        let mut bytes = 0;
        let mut add = |key: &[u8], value: &[u8]| {
            bytes += key.len() + value.len() + STORED_OVERHEAD;
            Ok(true)
        };
        if self.base.root.is_none() || !(1..self.len).contains(&samples) {
            self.visit(0..self.len, false, &mut add)?;
            return Ok(bytes);
        }
        let step = self.len / samples;
        for position in (step / 2..).step_by(step).take(samples) {
            self.visit(position..position + 1, false, &mut add)?;
        }
        Ok((bytes / samples).saturating_mul(self.len))
    }

    /// About how much memory it holds.
    pub(super) fn held_bytes(&self) -> usize {
        self.buffer.len() + self.base.fresh_bytes
    }

    /// Flushes the tree if its header would be too large, and passes the pages that `owner` lacks to `sink`.
    pub(super) fn save(
        &mut self,
        (owner, is_copy): (&[u8], bool),
        layout: Layout,
        sink: Sink<'_>,
        changes: &mut PageChanges,
    ) -> Result<(), ErrorReply> {
        let (mut bytes, mut kept) = (0, 0);
        self.pieces.iter().for_each(|piece| match piece {
            Piece::Entry(entry) => bytes += entry.len(),
            Piece::Run(run) => kept += run.len(),
        });
        let Room { pieces, bytes: room } = if kept == 0 { layout.whole } else { layout.changes };
        let removed = self.base.root.map_or(0, |root| root.len - kept);
        if self.pieces.len() > pieces || bytes > room || removed > kept.min(REMOVED.max(pieces)) {
            self.flush()?;
        }
        self.base.save(owner, is_copy, sink, changes)
    }

    /// Appends the tree to a header.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(self.buffer.len() + 4 * self.pieces.len() + 48);
        put_varint(out, self.base.root.map_or(0, |root| root.len as u64));
        if let Some(root) = self.base.root {
            out.extend_from_slice(&self.base.id.to_be_bytes());
            out.extend_from_slice(&root.id.to_be_bytes());
        }
        put_varint(out, self.pieces.len() as u64);
        for piece in &self.pieces {
            match piece {
                Piece::Entry(bytes) => {
                    put_varint(out, 2 * bytes.len() as u64);
                    out.extend_from_slice(&self.buffer[bytes.clone()]);
                }
                Piece::Run(run) => {
                    put_varint(out, 2 * run.start as u64 + 1);
                    put_varint(out, run.len() as u64);
                }
            }
        }
    }

    /// Fills an empty tree from the beginning of `rest`, and advances that. Returns `None` if it is malformed.
    pub(super) fn decode(&mut self, rest: &mut &[u8]) -> Option<()> {
        let number = |rest: &mut &[u8]| usize::try_from(take_varint(rest)?).ok();
        let len = number(rest).filter(|len| *len < usize::MAX / 2)?;
        if len > 0 {
            let (tree, page) = rest.split_off(..24)?.split_first_chunk()?;
            self.base.id = u64::from_be_bytes(*tree);
            self.base.root = Some(Child { id: u128::from_be_bytes(page.try_into().ok()?), len });
        }
        let (count, all, mut next) = (number(rest)?, *rest, 0);
        self.pieces.reserve(count.min(all.len()) + 4);
        for _ in 0..count {
            let (tag, at) = (number(rest)?, all.len() - rest.len());
            let piece = if tag % 2 == 0 {
                Piece::Entry(at..at + rest.split_off(..tag / 2).filter(|entry| !entry.is_empty())?.len())
            } else {
                let run = tag / 2..(tag / 2).checked_add(number(rest)?)?;
                (std::mem::replace(&mut next, run.end) <= run.start && !run.is_empty() && run.end <= len)
                    .then_some(Piece::Run(run))?
            };
            self.len += piece.len();
            self.pieces.push(piece);
        }
        let used = &all[..all.len() - rest.len()];
        self.buffer.reserve(used.len() + 128);
        self.buffer.extend_from_slice(used);
        Some(())
    }

    /// Appends an entry without a key, as a short list has stored it.
    pub(super) fn decode_element(&mut self, element: &[u8]) {
        let piece = self.store(&[], element);
        self.pieces.push(piece);
        self.len += 1;
    }
}
