//! [`BlockStarts`]: finds where blocks may start in damaged bytes, without computing a checksum from each
//! byte on.
//!
//! A CRC register is a polynomial, and each byte multiplies it by x⁸. Let `R(i)` be the register after the
//! first `i` bytes. The register for the bytes from `start` to `end` alone is then
//! `R(end) ^ !R(start) · x^(8 · (end − start))`. So the checksum that is `stored` at `end` is right exactly
//! if
//!
//! ```text
//!   !R(start) · x^(−8 · start)  =  (R(end) ^ !stored) · x^(−8 · end)
//! ```
//!
//! Each side depends on one position only. The search collects the right sides, and looks up the left ones.

use esker_table::Result;
use esker_table::layout::stored::{FRAME, Flags};
use esker_table::layout::window::Window;

/// After damage, the search looks for the end of a block within this many bytes.
pub(crate) const SEARCH_LIMIT: usize = 64 << 10;

/// The polynomial of CRC32C, and the polynomial 1. The highest bit stands for x⁰.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;

/// The table for computing CRC32C one byte at a time.
const CRC: [u32; 256] = {
    let mut table = [0; 256];
    let mut i = 0;
    while i < 256 {
        let mut crc = i as u32;
        let mut bit = 0;
        while bit < 8 {
            crc = times_x(crc);
            bit += 1;
        }
        table[i] = crc;
        i += 1;
    }
    table
};

/// The register after one more byte.
pub(crate) fn crc_with(crc: u32, byte: u8) -> u32 {
    CRC[usize::from(crc as u8 ^ byte)] ^ crc >> 8
}

const fn times_x(value: u32) -> u32 {
    (value >> 1) ^ ((value & 1) * POLYNOMIAL)
}

fn divided_by_x(value: u32) -> u32 {
    let carry = value / ONE;
    (value ^ (carry * POLYNOMIAL)) << 1 | carry
}

fn product(mut first: u32, second: u32) -> u32 {
    let mut sum = 0;
    for bit in (0..u32::BITS).rev() {
        sum ^= (second >> bit & 1) * first;
        first = times_x(first);
    }
    sum
}

/// The offsets of a file at which a block may start. They include those of all intact blocks of up to
/// [`SEARCH_LIMIT`] bytes.
#[derive(Default)]
pub(crate) struct BlockStarts {
    /// The search has come this far.
    searched: usize,
    /// The offsets in the last part that was searched, ascending.
    found: std::vec::IntoIter<usize>,
}

impl BlockStarts {
    /// The first offset after `at`, or else the length of the file. `at` must not lie before the last result.
    pub(crate) fn after(&mut self, file: &mut Window<'_>, at: usize) -> Result<usize> {
        loop {
            if let Some(start) = self.found.find(|&start| start > at) {
                return Ok(start);
            }
            let from = self.searched.max(at + 1);
            if from >= file.file_len() {
                return Ok(file.file_len());
            }
            let bytes = file.get(from, 2 * SEARCH_LIMIT + FRAME - 1)?;
            self.found = BlockStarts::search(&bytes, from).into_iter();
            self.searched = from + SEARCH_LIMIT;
        }
    }

    /// Returns the offsets within [`SEARCH_LIMIT`] bytes from `from`, where `bytes` begin.
    fn search(bytes: &[u8], from: usize) -> Vec<usize> {
        let mut starts = Vec::new();
        let mut ends = Vec::new();
        let mut crc = 0;
        let mut power = ONE;
        for (at, frame) in (from..).zip(bytes.windows(FRAME)) {
            if starts.len() < SEARCH_LIMIT {
                starts.push((product(!crc, power), at));
            }
            crc = crc_with(crc, frame[0]);
            power = (0..u8::BITS).fold(power, |power, _| divided_by_x(power));
            if Flags(frame[0]).are_valid()
                && let Some(&stored) = frame.last_chunk()
            {
                ends.push((product(crc ^ !u32::from_le_bytes(stored), power), at));
            }
        }
        ends.sort_unstable();
        // The end must follow the start. Zeros are the right checksum of no bytes.
        let has_end = |start: &(u32, usize)| {
            let next = ends.get(ends.partition_point(|end| end < start));
            next.is_some_and(|(side, _)| *side == start.0)
        };
        starts.into_iter().filter(has_end).map(|(_, at)| at).collect()
    }
}
