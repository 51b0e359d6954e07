//! Blocks in *pieces*: a lookup copies and verifies only those pieces of a body that it needs.
//!
//! ```text
//!   payload   ┌─────────┬─────────┬─────┬────────────┬────────────────────────────┐
//!             │ piece 0 │ piece 1 │ ... │ last piece │ crc32c u32 for each piece  │
//!             └─────────┴─────────┴─────┴────────────┴────────────────────────────┘
//!             └───────────── the body ───────────────┘
//! ```
//!
//! The block still has its [frame](super::stored). So a scan, which needs all of the block, verifies each
//! byte once, by one checksum.

use crate::codec::short_checksums::crc32c_each;
use crate::{Mapped, Result, TableError};
use std::cell::RefCell;
use std::ops::Range;

/// The length of a piece, in bytes. For its checksum, the last one is filled up with zeros.
pub const PIECE: usize = 256;

/// The longest body that can be stored in pieces. One bit of a `u64` stands for each piece.
pub const MAX_BODY: usize = PIECE * u64::BITS as usize;

const CHECKSUM: usize = size_of::<u32>();

/// The checksum of a piece continues this one. Otherwise a salvage could take it for that of a frame.
const SEED: u32 = 1;

/// The processor checks this many pieces in little more time than one. A search begins at the front of a
/// body, and usually needs so many there.
const AT_ONCE: usize = 4;

/// Where a thread copies pieces to. Each has the offset that it has in its body.
#[repr(align(64))]
struct Room([u8; MAX_BODY]);

thread_local! {
    static ROOM: RefCell<Room> = const { RefCell::new(Room([0; MAX_BODY])) };
}

/// Appends the checksums of the pieces of `body` to `out`.
pub(super) fn add_checksums(body: &[u8], out: &mut Vec<u8>) {
    let (groups, rest) = body.as_chunks::<{ AT_ONCE * PIECE }>();
    for group in groups {
        let checksums = crc32c_each::<PIECE, AT_ONCE>(SEED, &group.as_chunks().0.as_chunks().0[0]);
        out.extend_from_slice(checksums.map(u32::to_le_bytes).as_flattened());
    }
    for piece in rest.chunks(PIECE) {
        out.extend_from_slice(&checksum(piece));
    }
}

fn checksum(piece: &[u8]) -> [u8; CHECKSUM] {
    let mut filled = [[0; PIECE]];
    filled[0][..piece.len()].copy_from_slice(piece);
    let [checksum] = crc32c_each(SEED, &filled);
    checksum.to_le_bytes()
}

/// The length of the body in a payload of `payload_len` bytes, which is at the offset `at`.
#[inline]
pub(super) fn body_len(payload_len: usize, at: u64) -> Result<usize> {
    let pieces = payload_len.div_ceil(PIECE + CHECKSUM);
    let len = payload_len.saturating_sub(pieces * CHECKSUM);
    if len > MAX_BODY || len.div_ceil(PIECE) != pieces {
        return Err(no_pieces(payload_len, at));
    }
    Ok(len)
}

/// Checks each piece of the payload at the offset `at`.
pub(super) fn check_all(payload: &[u8], at: u64) -> Result<()> {
    let (body, checksums) = payload.split_at(body_len(payload.len(), at)?);
    for (number, (piece, stored)) in body.chunks(PIECE).zip(checksums.chunks(CHECKSUM)).enumerate() {
        if checksum(piece) != stored {
            return Err(wrong_checksum(number, at));
        }
    }
    Ok(())
}

/// The body of a mapped block, of which some pieces are copied and verified.
#[derive(Debug)]
pub struct Pieces<'a> {
    payload: Mapped<'a>,
    at: u64,
    len: usize,
    /// The pieces that are not loaded have arbitrary bytes.
    copy: &'a mut [u8; MAX_BODY],
    /// One bit for each piece.
    loaded: u64,
}

impl Pieces<'_> {
    /// Calls `read` with the body in `payload`, which is at the offset `at` of its file.
    ///
    /// # Errors
    /// `Corruption` if no body in pieces has such a payload. The error of `read`.
    ///
    /// # Panics
    /// If `read` calls this function again.
    #[inline]
    pub fn with<T>(payload: Mapped<'_>, at: u64, read: impl FnOnce(Pieces<'_>) -> Result<T>) -> Result<T> {
        let len = body_len(payload.len(), at)?;
        Pieces::prefetch(&payload);
        ROOM.with_borrow_mut(|room| read(Pieces { payload, at, len, copy: &mut room.0, loaded: 0 }))
    }

    /// Starts to load the front and the checksums of a payload into the processor's cache.
    #[inline]
    pub fn prefetch(payload: &Mapped<'_>) {
        let checksums = payload.len().div_ceil(PIECE + CHECKSUM) * CHECKSUM;
        payload.prefetch(0..AT_ONCE * PIECE);
        payload.prefetch(payload.len().saturating_sub(checksums)..payload.len());
    }

    /// The length of the body.
    #[inline]
    pub fn body_len(&self) -> usize {
        self.len
    }

    /// The offset of the block in its file.
    #[inline]
    pub fn offset(&self) -> u64 {
        self.at
    }

    /// Copies and verifies a part of the body. Returns the whole body, in which only this part and those of
    /// earlier calls have a meaning.
    ///
    /// # Errors
    /// `Corruption` if a piece is damaged, or the part does not lie within the body.
    #[inline]
    pub fn load(&mut self, part: Range<usize>) -> Result<&[u8]> {
        if part.end > self.len {
            return Err(TableError::corruption(self.at, "an entry of a block lies outside the block"));
        }
        let end = if part.start == 0 { part.end.max(self.len.min(AT_ONCE * PIECE)) } else { part.end };
        let missing = bits(part.start / PIECE..end.div_ceil(PIECE)) & !self.loaded;
        if missing != 0 {
            self.load_pieces(missing.trailing_zeros() as usize..missing.ilog2() as usize + 1)?;
        }
        Ok(&self.copy[..self.len])
    }

    fn load_pieces(&mut self, numbers: Range<usize>) -> Result<()> {
        let (start, end) = (numbers.start * PIECE, numbers.end * PIECE);
        self.loaded &= !bits(numbers.clone());
        self.payload.copy_to(start, &mut self.copy[start..end.min(self.len)]);
        if end > self.len {
            self.copy[self.len..end].fill(0);
        }
        let groups = self.copy[start..end].as_chunks::<PIECE>().0.chunks(AT_ONCE);
        for (pieces, first) in groups.zip(numbers.clone().step_by(AT_ONCE)) {
            match pieces.len() {
                1 => self.check::<1>(pieces, first)?,
                2 => self.check::<2>(pieces, first)?,
                3 => self.check::<3>(pieces, first)?,
                _ => self.check::<AT_ONCE>(pieces, first)?,
            }
        }
        self.loaded |= bits(numbers);
        Ok(())
    }

    /// Checks `COUNT` pieces, which begin with piece `first`.
    #[inline(always)]
    fn check<const COUNT: usize>(&self, pieces: &[[u8; PIECE]], first: usize) -> Result<()> {
        let mut stored = [[0; CHECKSUM]; COUNT];
        self.payload.copy_to(self.len + first * CHECKSUM, stored.as_flattened_mut());
        let found = crc32c_each::<PIECE, COUNT>(SEED, &pieces.as_chunks().0[0]);
        match (0..COUNT).find(|&i| found[i] != u32::from_le_bytes(stored[i])) {
            Some(i) => Err(wrong_checksum(first + i, self.at)),
            None => Ok(()),
        }
    }
}

/// One bit for each of these pieces.
#[inline]
fn bits(numbers: Range<usize>) -> u64 {
    let from = |number: usize| u64::MAX.unbounded_shl(number as u32);
    from(numbers.start) & !from(numbers.end)
}

#[cold]
fn no_pieces(payload_len: usize, at: u64) -> TableError {
    TableError::corruption(at, format!("{payload_len} bytes are no block in pieces"))
}

#[cold]
fn wrong_checksum(number: usize, at: u64) -> TableError {
    TableError::corruption(at, format!("piece {number} of a block has a wrong checksum"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payload(body: &[u8]) -> Vec<u8> {
        let mut payload = body.to_vec();
        add_checksums(body, &mut payload);
        payload
    }

    fn load(payload: &[u8], part: Range<usize>) -> Result<Vec<u8>> {
        Pieces::with(Mapped::new(payload), 0, |mut pieces| Ok(pieces.load(part.clone())?[part].to_vec()))
    }

    #[test]
    fn each_length_of_a_payload_has_at_most_one_body() {
        let lens = Vec::from_iter((0..2 * MAX_BODY).filter_map(|payload_len| body_len(payload_len, 0).ok()));
        assert_eq!(lens, Vec::from_iter(0..=MAX_BODY));
        for len in [1, PIECE - 1, PIECE, PIECE + 1, MAX_BODY] {
            let body = Vec::from_iter((0..len).map(|at| (at % 251) as u8));
            assert_eq!(load(&payload(&body), 0..len).unwrap(), body);
            assert!(load(&payload(&body), 0..len + 1).is_err());
        }
    }

    #[test]
    fn a_changed_byte_fails_exactly_the_parts_of_its_piece() {
        const LEN: usize = 3 * PIECE + 10;
        let intact = payload(&[7; LEN]);
        for at in 0..intact.len() {
            let mut damaged = intact.clone();
            damaged[at] ^= 1;
            assert!(check_all(&damaged, 0).is_err());
            let piece = if at < LEN { at / PIECE } else { (at - LEN) / CHECKSUM };
            assert!(load(&damaged, 0..1).is_err(), "the front is loaded at once");
            for start in (1..LEN).step_by(PIECE) {
                assert_eq!(load(&damaged, start..start + 1).is_err(), start / PIECE == piece, "byte {at}");
            }
        }
    }
}
