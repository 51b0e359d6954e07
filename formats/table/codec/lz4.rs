//! [`Lz4`]: decompresses an LZ4 block from the front, only as far as the caller needs it.
//!
//! A lookup needs only the front of a block and one value, and this decoder can stop after that value. It
//! also copies short repetitions sixteen bytes at a time. Such repetitions are common in tables: padding,
//! counters, repeated words.
//!
//! ```text
//!   a block is a list of sequences             ┌───────┬──────────────┬──────────┬───────────┬──────────────┐
//!   the last ends after its literals           │ token │ more of n  * │ n bytes  │ offset u16│ more of m  * │
//!   * n, m = 15 in the token: bytes are added  │ n, m  │              │ literals │           │              │
//!     up to the first that is not 255          └───────┴──────────────┴──────────┴───────────┴──────────────┘
//!   a match copies m + 4 bytes from `offset` bytes before the place where it writes
//! ```
//!
//! The format is that of <https://github.com/lz4/lz4/blob/dev/doc/lz4_Block_format.md>.
//!
//! This file has `unsafe` code. It is sound for these reasons:
//!
//! - Every copy writes at position `len` of a [`Growing`] buffer, after checking that the bytes fit into its
//!   capacity. A copy in whole 16-byte steps may write up to [`SLACK`] extra bytes, and the buffer has room
//!   for them.
//! - A match reads only bytes that were written before: its offset is at most `len`.
//! - Literals are read in whole steps only if the input has enough bytes.
//!
//! Damaged input leads to an error or to wrong bytes, but never to an access out of bounds.

#![allow(unsafe_code)]

use crate::slice::{Growing, SLACK};
use std::ptr::copy_nonoverlapping;

/// The number of bytes that are copied at once.
const STEP: usize = 16;
const _: () = assert!(SLACK >= 2 * STEP);

/// The length of the shortest match.
const SHORTEST: usize = 4;

/// For each match offset below [`STEP`], row 0 holds its smallest multiple that is at least 8, and row 1 its
/// smallest multiple that is at least 16. Bytes that repeat at an offset also repeat at its multiples, so a
/// copy can read from farther back.
const FARTHER: [[u8; STEP]; 2] = {
    let mut table = [[0; STEP]; 2];
    let mut offset = 1;
    while offset < STEP {
        table[0][offset] = (8usize.div_ceil(offset) * offset) as u8;
        table[1][offset] = (STEP.div_ceil(offset) * offset) as u8;
        offset += 1;
    }
    table
};

/// A block that is being decompressed.
#[derive(Debug)]
pub(super) struct Lz4<'a> {
    input: &'a [u8],
    at: usize,
}

/// The reason why a block cannot be decompressed.
type Damage = &'static str;

const CUT: Damage = "lz4: it ends within a sequence";

impl<'a> Lz4<'a> {
    pub(super) fn new(input: &'a [u8]) -> Lz4<'a> {
        Lz4 { input, at: 0 }
    }

    /// Whether all of the input was decompressed. A sequence without literals may follow the last match.
    pub(super) fn is_at_end(&self) -> bool {
        matches!(self.input.get(self.at..), Some([] | [0]))
    }

    /// Reads the extra length bytes that follow when a token's length field is 15. Returns their sum.
    #[inline]
    fn more(input: &[u8], at: &mut usize) -> Result<usize, Damage> {
        let mut sum = 0usize;
        loop {
            let byte = *input.get(*at).ok_or(CUT)?;
            *at += 1;
            sum = sum.saturating_add(usize::from(byte));
            if byte != 255 {
                return Ok(sum);
            }
        }
    }

    /// Decompresses whole sequences until `out` has at least `target` bytes. `target` is at most the capacity
    /// of `out`.
    ///
    /// # Errors
    /// The block is damaged or has fewer bytes.
    pub(super) fn reach(&mut self, out: &mut Growing, target: usize) -> Result<(), Damage> {
        let (capacity, mut len, base) = (out.capacity(), out.len(), out.as_mut_ptr());
        let (input, mut at) = (self.input, self.at);
        while len < target {
            let token = *input.get(at).ok_or("lz4: it has fewer bytes than it says")?;
            at += 1;
            let mut literals = usize::from(token >> 4);
            if literals == 15 {
                literals = Self::more(input, &mut at)?.saturating_add(literals);
            }
            if literals > input.len() - at {
                return Err(CUT);
            }
            if literals > capacity - len {
                return Err("lz4: it has more bytes than it says");
            }
            // SAFETY: the input has `literals` more bytes, and `out` has room for them. See the top of this
            // file.
            unsafe { copy_literals(&input[at..], base.add(len), literals) };
            (at, len) = (at + literals, len + literals);
            if at == input.len() {
                break;
            }
            let offset = *input.get(at..).and_then(|rest| rest.first_chunk::<2>()).ok_or(CUT)?;
            let offset = usize::from(u16::from_le_bytes(offset));
            at += 2;
            let mut matched = usize::from(token & 15) + SHORTEST;
            if matched == 15 + SHORTEST {
                matched = Self::more(input, &mut at)?.saturating_add(matched);
            }
            if offset == 0 || offset > len {
                return Err("lz4: a match lies before the block");
            }
            if matched > capacity - len {
                return Err("lz4: it has more bytes than it says");
            }
            // SAFETY: `out` has room for `matched` bytes, and the match begins in bytes that were written.
            // See the top of this file.
            unsafe { copy_match(base.add(len), offset, matched) };
            len += matched;
        }
        // SAFETY: all bytes before `len` were written, and `len` is at most the capacity.
        unsafe { out.set_len(len) };
        self.at = at;
        if len < target { Err("lz4: it has fewer bytes than it says") } else { Ok(()) }
    }
}

/// Copies `n` bytes, in whole steps if the input has enough bytes.
///
/// # Safety
/// `from` has at least `n` bytes. `n + STEP - 1` bytes may be written at `to`. The two do not overlap.
#[inline]
unsafe fn copy_literals(from: &[u8], to: *mut u8, n: usize) {
    let whole_steps = n.next_multiple_of(STEP);
    if from.len() < whole_steps {
        // SAFETY: guaranteed by the caller.
        unsafe { copy_nonoverlapping(from.as_ptr(), to, n) };
        return;
    }
    let mut done = 0;
    while done < n {
        // SAFETY: `done + STEP` is at most `whole_steps`. This many bytes can be read and may be written.
        unsafe { copy_nonoverlapping(from.as_ptr().add(done), to.add(done), STEP) };
        done += STEP;
    }
}

/// Fills `n` bytes at `to` by repeating the `offset` bytes that precede `to`.
///
/// # Safety
/// The `offset` bytes before `to` were written. `offset` is not 0. `n + 2 * STEP` bytes may be written at
/// `to`.
#[inline]
unsafe fn copy_match(to: *mut u8, offset: usize, n: usize) {
    let (mut done, mut distance) = (0, offset);
    // SAFETY: each copy reads bytes that were written before, and its source ends before its destination
    // begins. For the first copy the caller guarantees this. The distance of a later copy is a multiple of
    // the offset, and at most the offset plus the bytes that the earlier copies wrote. No copy writes beyond
    // `n + 2 * STEP`.
    unsafe {
        if offset < STEP {
            if offset < 8 {
                for i in 0..8 {
                    *to.add(i) = *to.add(i).sub(offset);
                }
            } else {
                copy_nonoverlapping(to.sub(offset), to, 8);
            }
            let near = usize::from(FARTHER[0][offset]);
            copy_nonoverlapping(to.add(8).sub(near), to.add(8), 8);
            (done, distance) = (STEP, usize::from(FARTHER[1][offset]));
        }
        while done < n {
            copy_nonoverlapping(to.add(done).sub(distance), to.add(done), STEP);
            done += STEP;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    /// Generates `len` bytes with repetitions of many distances and lengths, to exercise every case of the
    /// decoder.
    fn repetitive(random: &mut Random, len: usize) -> Vec<u8> {
        let mut bytes: Vec<u8> = Vec::new();
        while bytes.len() < len {
            let (longest, farthest) = ([8, 30, 300][random.index(3)], [9, 20, 5000][random.index(3)]);
            let n = 1 + random.index(longest);
            if bytes.is_empty() || random.index(2) == 0 {
                bytes.extend((0..n).map(|_| random.index(256) as u8));
            } else {
                let distance = 1 + random.index(bytes.len().min(farthest));
                (0..n).for_each(|_| bytes.push(bytes[bytes.len() - distance]));
            }
        }
        bytes.truncate(len);
        bytes
    }

    fn decode(input: &[u8], capacity: usize, targets: &[usize]) -> Result<Vec<u8>, Damage> {
        let (mut out, mut lz4) = (Growing::with_capacity(capacity), Lz4::new(input));
        for &target in targets {
            lz4.reach(&mut out, target)?;
            assert!(out.len() >= target && out.len() <= capacity);
        }
        lz4.reach(&mut out, capacity)?;
        if lz4.is_at_end() { Ok(out.freeze().to_vec()) } else { Err("something follows") }
    }

    const ROUNDS: usize = if cfg!(miri) { 10 } else { 3000 };

    #[test]
    fn what_lz4_flex_wrote_is_decoded_in_one_go_and_in_several() {
        let mut random = Random::new(1);
        for _ in 0..ROUNDS {
            let len = 1 + random.index(6000);
            let plain = repetitive(&mut random, len);
            let stored = lz4_flex::block::compress(&plain);
            assert!(decode(&stored, len, &[]).unwrap() == plain);
            let mut targets: Vec<usize> = (0..4).map(|_| random.index(len)).collect();
            targets.sort_unstable();
            assert!(decode(&stored, len, &targets).unwrap() == plain);
            let (mut out, mut lz4) = (Growing::with_capacity(len), Lz4::new(&stored));
            lz4.reach(&mut out, targets[0]).unwrap();
            assert!(plain.starts_with(out.written()));
        }
    }

    #[test]
    fn what_is_damaged_is_told_or_decodes_as_lz4_flex_does() {
        let (mut random, mut refused) = (Random::new(2), 0);
        for _ in 0..ROUNDS {
            let len = 1 + random.index(3000);
            let plain = repetitive(&mut random, len);
            let mut stored = lz4_flex::block::compress(&plain);
            for _ in 0..1 + random.index(3) {
                let at = random.index(stored.len());
                stored[at] = [0, 255, 15, 240, random.index(256) as u8][random.index(5)];
            }
            if random.index(3) == 0 {
                stored.truncate(random.index(stored.len()));
            }
            let capacity = (len + random.index(3)).saturating_sub(1);
            match decode(&stored, capacity, &[]) {
                Ok(bytes) => assert!(lz4_flex::block::decompress(&stored, capacity).unwrap() == bytes),
                Err(_) => {
                    refused += 1;
                    let theirs = lz4_flex::block::decompress(&stored, capacity);
                    assert!(!theirs.is_ok_and(|bytes| bytes.len() == capacity));
                }
            }
        }
        assert!(refused > ROUNDS / 2, "{refused}");
    }
}
