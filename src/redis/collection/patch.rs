//! [`Patch`]: a sequence of entries, told as changes to another sequence, its *base*.
//!
//! A patch consists of *pieces*: single entries, and runs of the entries of the base.
//!
//! ```text
//!   pieces   "a"   run 0..4000   "kiwi"   run 4001..9000   "zebra"
//!   base           ────────────────────────────────────────
//! ```

use super::encoding::{compare, put_entry, split, take_count, take_varint};
use esker::layers::varint;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

/// The number of smaller keys, and the value of a key.
pub(super) type Found = (usize, Option<Vec<u8>>);

/// A part of a patch. The parts in order are its entries.
#[derive(Clone, Debug)]
pub(super) enum Piece<E> {
    /// One entry.
    Entry(E),
    /// These positions of the base. Runs are not empty, and ascend.
    Run(Range<usize>),
}

impl<E> Piece<E> {
    fn len(&self) -> usize {
        match self {
            Piece::Entry(_) => 1,
            Piece::Run(run) => run.len(),
        }
    }
}

/// What a patch consists of.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) pieces: usize,
    /// The bytes of its single entries.
    pub(super) bytes: usize,
    /// The bytes of the longest of them.
    pub(super) longest: usize,
    /// How many entries of the base it keeps.
    pub(super) kept: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Patch<'a> {
    /// A single entry is a range of `buffer`.
    pieces: Vec<Piece<Range<usize>>>,
    /// It also has the entries that were removed.
    buffer: Cow<'a, [u8]>,
    len: usize,
}

impl<'a> Patch<'a> {
    /// The patch that changes nothing in a base of `len` entries.
    pub(super) fn keeping(len: usize) -> Patch<'a> {
        let mut patch = Patch::default();
        if len > 0 {
            patch.push(Piece::Run(0..len));
        }
        patch
    }

    /// The number of entries.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn piece_count(&self) -> usize {
        self.pieces.len()
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.buffer.len()
    }

    pub(super) fn totals(&self) -> Totals {
        let mut totals = Totals { pieces: self.pieces.len(), ..Totals::default() };
        for piece in &self.pieces {
            match piece {
                Piece::Entry(bytes) => {
                    totals.bytes += bytes.len();
                    totals.longest = totals.longest.max(bytes.len());
                }
                Piece::Run(run) => totals.kept += run.len(),
            }
        }
        totals
    }

    /// Whether its first entry is that of the base.
    pub(super) fn keeps_first(&self) -> bool {
        matches!(self.pieces.first(), Some(Piece::Run(run)) if run.start == 0)
    }

    pub(super) fn pieces(&self) -> impl Iterator<Item = Piece<&[u8]>> {
        self.pieces.iter().map(|piece| self.part(piece, 0..piece.len()))
    }

    /// The pieces that hold the entries at `positions`, cut to fit.
    pub(super) fn within(
        &self,
        positions: Range<usize>,
        reverse: bool,
    ) -> impl Iterator<Item = Piece<&[u8]>> {
        let (mut pieces, mut rest) = (self.pieces.iter(), 0..self.len);
        std::iter::from_fn(move || {
            while rest.start < positions.end && positions.start < rest.end {
                let piece = if reverse { pieces.next_back() } else { pieces.next() }?;
                let start = if reverse { rest.end - piece.len() } else { rest.start };
                rest = if reverse { rest.start..start } else { start + piece.len()..rest.end };
                let end = positions.end.saturating_sub(start).min(piece.len());
                let wanted = positions.start.saturating_sub(start)..end;
                if !wanted.is_empty() {
                    return Some(self.part(piece, wanted));
                }
            }
            None
        })
    }

    fn part(&self, piece: &Piece<Range<usize>>, wanted: Range<usize>) -> Piece<&[u8]> {
        match piece {
            Piece::Entry(bytes) => Piece::Entry(&self.buffer[bytes.clone()]),
            Piece::Run(run) => Piece::Run(run.start + wanted.start..run.start + wanted.end),
        }
    }

    /// Finds a key in a sorted patch, given what a search in the base has found.
    pub(super) fn find(&self, key: &[u8], (in_base, value): Found) -> Found {
        let entry = |bytes: &Range<usize>| split(&self.buffer[bytes.clone()]);
        let at = self.pieces.partition_point(|piece| match piece {
            Piece::Entry(bytes) => compare(entry(bytes).0, key).is_lt(),
            Piece::Run(run) => run.end <= in_base,
        });
        let before: usize = self.pieces[..at].iter().map(Piece::len).sum();
        match self.pieces.get(at) {
            Some(Piece::Entry(bytes)) if entry(bytes).0 == key => (before, Some(entry(bytes).1.to_vec())),
            Some(Piece::Run(run)) if run.start <= in_base => (before + in_base - run.start, value),
            _ => (before, None),
        }
    }

    pub(super) fn clear(&mut self) {
        self.pieces.clear();
        self.buffer.to_mut().clear();
        self.len = 0;
    }

    /// Appends a piece.
    pub(super) fn push(&mut self, piece: Piece<&[u8]>) {
        self.len += piece.len();
        match (piece, self.pieces.last_mut()) {
            (Piece::Run(run), Some(Piece::Run(last))) if last.end == run.start => last.end = run.end,
            (Piece::Run(run), _) => self.pieces.push(Piece::Run(run)),
            (Piece::Entry(entry), _) => {
                let start = self.buffer.len();
                self.buffer.to_mut().extend_from_slice(entry);
                self.pieces.push(Piece::Entry(start..self.buffer.len()));
            }
        }
    }

    /// Replaces the entries at `positions`, which exist, by an entry with this key and value.
    pub(super) fn splice(&mut self, positions: Range<usize>, entry: Option<(&[u8], &[u8])>) {
        let replaced = self.cut(positions.start)..self.cut(positions.end);
        let piece = entry.map(|(key, value)| {
            let start = self.buffer.len();
            put_entry(self.buffer.to_mut(), key, value);
            Piece::Entry(start..self.buffer.len())
        });
        self.len = self.len - positions.len() + usize::from(piece.is_some());
        self.pieces.splice(replaced, piece);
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

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        varint::put(out, self.pieces.len() as u64);
        for piece in &self.pieces {
            match piece {
                Piece::Entry(bytes) => {
                    varint::put(out, 2 * bytes.len() as u64);
                    out.extend_from_slice(&self.buffer[bytes.clone()]);
                }
                Piece::Run(run) => {
                    varint::put(out, 2 * run.start as u64 + 1);
                    varint::put(out, run.len() as u64);
                }
            }
        }
    }

    /// Reads a patch for a base of `stored` entries from the beginning of `rest`, and advances that. Returns
    /// `None` if it is malformed.
    pub(super) fn decode(rest: &mut &'a [u8], stored: usize) -> Option<Patch<'a>> {
        let (count, all) = (take_count(rest)?, *rest);
        let mut pieces = Vec::with_capacity(count.min(all.len()) + SPARE_PIECES);
        let (mut len, mut next) = (0, 0);
        for _ in 0..count {
            let piece = match take_piece(rest)? {
                Piece::Entry(entry) => {
                    let end = all.len() - rest.len();
                    Piece::Entry(end - entry.len()..end)
                }
                Piece::Run(run) if run.start < next || run.end > stored => return None,
                Piece::Run(run) => {
                    next = run.end;
                    Piece::Run(run)
                }
            };
            len += piece.len();
            pieces.push(piece);
        }
        Some(Patch { pieces, buffer: Cow::Borrowed(&all[..all.len() - rest.len()]), len })
    }

    /// The same patch with a buffer of its own.
    pub(super) fn into_owned(self) -> Patch<'static> {
        let mut buffer = Vec::with_capacity(self.buffer.len() + SPARE_BYTES);
        buffer.extend_from_slice(&self.buffer);
        Patch { pieces: self.pieces, buffer: Cow::Owned(buffer), len: self.len }
    }
}

/// Reads an encoded piece from the beginning of `rest`, and advances that. Returns `None` if it is malformed.
#[inline]
fn take_piece<'a>(rest: &mut &'a [u8]) -> Option<Piece<&'a [u8]>> {
    let tag = usize::try_from(take_varint(rest)?).ok()?;
    if tag % 2 == 0 {
        rest.split_off(..tag / 2).filter(|entry| !entry.is_empty()).map(Piece::Entry)
    } else {
        Some(tag / 2..tag / 2 + take_count(rest)?).filter(|run| !run.is_empty()).map(Piece::Run)
    }
}

/// Like [`Patch::find`], in an encoded patch for a base of `stored` entries. Reads only up to the key.
/// Returns `None` if that part is malformed.
pub(super) fn find_encoded(
    mut rest: &[u8],
    stored: usize,
    key: &[u8],
    (in_base, value): Found,
) -> Option<Found> {
    take_count(&mut rest)?;
    // Everything up to the last run that ends before the key is smaller, so only the entries behind that run
    // are compared.
    let (mut gap, mut before, mut passed) = (rest, 0usize, 0usize);
    let mut next = 0;
    while !rest.is_empty() {
        match take_piece(&mut rest)? {
            Piece::Entry(_) => passed += 1,
            Piece::Run(run) if run.start < next || run.end > stored => return None,
            Piece::Run(run) if run.end <= in_base => {
                before = before.checked_add(passed + run.len())?;
                (gap, passed, next) = (rest, 0, run.end);
            }
            Piece::Run(run) if run.start < in_base => {
                return Some((before.checked_add(passed + in_base - run.start)?, value));
            }
            Piece::Run(_) => break,
        }
    }
    while !gap.is_empty() {
        match take_piece(&mut gap)? {
            Piece::Entry(entry) => match compare(split(entry).0, key) {
                Ordering::Less => before = before.checked_add(1)?,
                Ordering::Equal => return Some((before, Some(split(entry).1.to_vec()))),
                Ordering::Greater => break,
            },
            Piece::Run(run) => return Some((before, value.filter(|_| run.start == in_base))),
        }
    }
    Some((before, None))
}

/// A decoded patch has room for this many more pieces and bytes, so that a usual command allocates nothing.
const SPARE_PIECES: usize = 4;
const SPARE_BYTES: usize = 128;
