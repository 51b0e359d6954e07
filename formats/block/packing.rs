//! [`Packing`]: decides where each data block ends, optionally so that blocks do not cross page boundaries.
//!
//! A block that crosses a page boundary costs two pages of device reads and of page cache. Compressed blocks
//! are about half a page long, so about half of them would cross a boundary. To avoid that in a table that
//! will be read from the device, the writer estimates the stored length of each block, ends a block before
//! each boundary, and pads the rest of the page with zeros.
//!
//! ```text
//!   page                             page                             page
//!   ┌──────────────┬──────────────┬─┬──────────────┬──────────────┬──┬───
//!   │ block        │ block        │0│ block        │ block        │0 │ ...
//!   └──────────────┴──────────────┴─┴──────────────┴──────────────┴──┴───
//! ```
//!
//! The padding takes about half the length of an entry per page, and at most an eighth of the page. With long
//! entries, the space left in a page may exceed that limit. The writer then lets a small block cross the
//! boundary instead of padding.

use esker_table::layout::gap::{self, MIN_GAP, PAGE};
use esker_table::layout::stored::FRAME;

/// The overhead of a stored compressed block, in bytes: the uncompressed-length field and the frame.
const AROUND: u64 = FRAME as u64 + 4;

/// The minimum safety margin, in bytes, between a block's planned end and a page boundary. A margin is needed
/// because the stored length is only an estimate.
const MARGIN: u64 = 8;

/// The value 1.0 in the fixed-point format of `ratio` and `spread`.
const ONE: u64 = 1 << 16;

/// Decides where the data blocks of one table end.
pub(crate) struct Packing {
    block_size: u64,
    fit_pages: bool,
    /// The compression ratio of the earlier blocks, in units of [`ONE`]. Recent blocks count more.
    ratio: Option<u64>,
    /// The average error of the estimated lengths in bytes, in units of [`ONE`]. Recent blocks count more.
    spread: u64,
    /// The planned length of the current block's body.
    goal: u64,
    end: End,
}

/// The rule for closing the current block.
enum End {
    /// Close the block before it exceeds the planned length.
    Below,
    /// Close the block at the entry that brings it nearest to the planned length.
    Near,
    /// The rest of the page is too short for a normal block, and the planned length is that rest. The number
    /// is the largest body that safely ends before the page boundary.
    ///
    /// If the next entry would exceed that number and the block has reached a quarter of the block size,
    /// close the block. Otherwise let the block cross the boundary. Then close it as soon as it reaches the
    /// planned length, or before it exceeds 1.5 times the block size.
    Beyond(u64),
}

impl Packing {
    /// Creates a planner for blocks of about `block_size` bytes before compression.
    pub(crate) fn new(block_size: usize, fit_pages: bool) -> Packing {
        let goal = block_size as u64;
        Packing { block_size: goal, fit_pages, ratio: None, spread: 0, goal, end: End::Below }
    }

    /// Returns how many zero bytes of padding to write after a block that ends at `offset`.
    pub(crate) fn gap(&self, offset: u64) -> usize {
        if self.fit_pages { gap::after(offset) } else { 0 }
    }

    fn ratio(&self) -> u64 {
        self.ratio.unwrap_or(ONE).max(1)
    }

    /// The estimated stored length of a block whose body has `body` bytes.
    fn stored(&self, body: u64) -> u64 {
        body * self.ratio() / ONE + AROUND
    }

    /// The estimated length of the body of a block that takes `stored` bytes.
    fn body(&self, stored: u64) -> u64 {
        stored.saturating_sub(AROUND) * ONE / self.ratio()
    }

    /// Plans the next block. The last written block ends at `offset`.
    pub(crate) fn plan(&mut self, offset: u64) {
        if !self.fit_pages {
            return;
        }
        let mut left = PAGE - (offset + self.gap(offset) as u64) % PAGE;
        if left < MIN_GAP as u64 {
            left += PAGE;
        }
        let margin = MARGIN + self.spread * 3 / 2 / ONE;
        let wanted = self.stored(self.block_size);
        let smallest = (wanted / 4 * 3).max(wanted.saturating_sub(PAGE / 2)) + margin;
        if smallest > PAGE {
            left += smallest.saturating_sub(left).next_multiple_of(PAGE);
        }
        if left < smallest {
            (self.goal, self.end) = (self.body(left), End::Beyond(self.body(left.saturating_sub(margin))));
            return;
        }
        let bodies = self.body(left - margin);
        let blocks = ((bodies + self.block_size / 2) / self.block_size).max(1);
        self.goal = bodies / blocks;
        self.end = if blocks == 1 { End::Below } else { End::Near };
    }

    /// Returns whether to close the current block before the next entry. `now` is the estimated length of the
    /// body, and `then` is the estimate with the next entry added.
    pub(crate) fn is_full(&self, now: usize, then: usize) -> bool {
        let (now, then) = (now as u64, then as u64);
        match self.end {
            End::Below => then > self.goal,
            End::Near => then > self.goal && then - self.goal > self.goal.saturating_sub(now),
            End::Beyond(within) => {
                let is_enough = now >= self.block_size / 4;
                now >= self.goal || (then > within && is_enough) || then > self.block_size * 3 / 2
            }
        }
    }

    /// Updates the estimated compression ratio from a finished block. `body` is the estimated length of its
    /// body, and `stored` its actual length in the file.
    pub(crate) fn learn(&mut self, body: usize, stored: u32) {
        let (body, stored) = (body as u64, u64::from(stored));
        // A block with an unusual length, because of a large value for example, says little about the others.
        if !(self.block_size / 2..=self.block_size * 2).contains(&body) {
            return;
        }
        let seen = stored.saturating_sub(AROUND) * ONE / body.max(1);
        if self.ratio.is_some() {
            self.spread = (self.spread * 7 + self.stored(body).abs_diff(stored) * ONE) / 8;
        }
        self.ratio = Some(self.ratio.map_or(seen, |ratio| (ratio * 7 + seen) / 8));
    }

    /// Returns whether a block of `len` bytes, copied from another table, fits the page layout if it is
    /// written now. The last written block ends at `offset`. `before` is the body length of the unfinished
    /// current block, if any, which must be written first.
    pub(crate) fn suits(&self, offset: u64, before: Option<usize>, len: usize) -> bool {
        if !self.fit_pages || len as u64 > PAGE {
            return true;
        }
        let behind_gap = |end: u64| end + self.gap(end) as u64;
        let end = before.map_or(offset, |body| behind_gap(offset) + self.stored(body as u64));
        let start = behind_gap(end);
        // Copying forces the current block to close early. If that block is still short, copying pays off
        // only if the copied block starts at a page boundary, because the blocks after it can then be copied
        // too.
        let is_small = before.is_some_and(|body| (body as u64) < self.block_size / 2);
        start % PAGE + len as u64 <= PAGE && (!is_small || start.is_multiple_of(PAGE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker_table::random::Random;

    /// Packs entries of about `entry` bytes into blocks that compress to `percent` of their size. Returns
    /// where the blocks lie.
    fn pack(fit_pages: bool, entry: usize, percent: u64, vary: u64) -> Vec<(u64, u64)> {
        pack_blocks(&mut Packing::new(4096, fit_pages), entry, percent, vary, 4000).0
    }

    fn pack_blocks(
        packing: &mut Packing,
        entry: usize,
        percent: u64,
        vary: u64,
        blocks: usize,
    ) -> (Vec<(u64, u64)>, usize) {
        let (mut offset, mut found, mut bodies, mut random) = (0, Vec::new(), 0, Random::new(1));
        for _ in 0..blocks {
            packing.plan(offset);
            let mut body = 32 + entry;
            while !packing.is_full(body, body + entry) {
                body += entry;
            }
            let thousandths = 1000 + random.below(2 * vary + 1) - vary;
            let stored = body as u64 * percent * thousandths / 100_000 + AROUND;
            packing.learn(body, stored as u32);
            bodies += body;
            let start = offset + packing.gap(offset) as u64;
            offset = start + stored;
            found.push((start, offset));
        }
        (found, bodies)
    }

    /// Returns the bytes in blocks that cross a page boundary, and the bytes in gaps, each per 1000 stored
    /// bytes.
    fn across(blocks: &[(u64, u64)]) -> (u64, u64) {
        let len = |(start, end): &(u64, u64)| end - start;
        let stored: u64 = blocks.iter().map(len).sum();
        let across: u64 =
            blocks.iter().filter(|(start, end)| start / PAGE != (end - 1) / PAGE).map(len).sum();
        (across * 1000 / stored, (blocks.last().unwrap().1 - stored) * 1000 / stored)
    }

    #[test]
    fn blocks_lie_within_pages() {
        for (entry, percent) in [(130, 55), (1040, 52), (60, 70), (300, 40), (1000, 20), (130, 100)] {
            let blocks = pack(true, entry, percent, 0);
            let (across, gaps) = across(&blocks[8..]);
            assert!(across < 20, "{entry} at {percent}: {across} across");
            assert!(gaps < 75, "{entry} at {percent}: {gaps} in gaps");
            for pair in blocks.windows(2) {
                assert!(gap::is_next(pair[0].1, pair[1].0) && pair[1].0 - pair[0].1 <= gap::MAX_GAP as u64);
            }
        }
    }

    #[test]
    fn most_blocks_lie_within_pages_where_they_compress_differently() {
        for (vary, most) in [(10, 100), (50, 200)] {
            let blocks = pack(true, 130, 55, vary);
            let (across, gaps) = across(&blocks[8..]);
            assert!(across < most && gaps < 60, "{vary}: {across} across, {gaps} in gaps");
        }
    }

    #[test]
    fn entries_that_leave_more_than_a_gap_lie_across_alone() {
        for entry in [700, 890, 1010, 1040, 1100, 1400, 1900, 2500] {
            let blocks = |fit_pages| pack(fit_pages, entry, 100, 0);
            let ((with, gaps), (without, _)) = (across(&blocks(true)[8..]), across(&blocks(false)[8..]));
            assert!(with <= without, "{entry}: {with} instead of {without}");
            assert!(gaps < 143, "{entry}: {gaps} in gaps");
        }
    }

    #[test]
    fn blocks_have_about_the_size_that_was_asked_for() {
        for block_size in [64, 1000, 4096, 10_000, 64 << 10, 1 << 20, 16 << 20] {
            for percent in [1, 10, 50, 100] {
                let mut packing = Packing::new(block_size, true);
                // Warm up, so that `packing` learns the compression ratio.
                pack_blocks(&mut packing, 16, percent, 0, 8);
                let body = pack_blocks(&mut packing, 16, percent, 0, 50).1 / 50;
                assert!(body * 10 >= block_size * 8 - 200, "{block_size} at {percent}: {body}");
                assert!(body * 10 <= block_size * 13 + 200, "{block_size} at {percent}: {body}");
            }
        }
    }

    #[test]
    fn a_block_is_copied_where_it_lies_within_a_page() {
        let packing = Packing::new(4096, true);
        assert!(packing.suits(0, None, 4096));
        assert!(packing.suits(1000, None, 3096));
        assert!(!packing.suits(1000, None, 3097));
        assert!(packing.suits(3700, None, 4096), "behind the gap");
        assert!(packing.suits(1000, None, 5000), "none lies within a page");
        // The current block has a body of 2100 bytes and must be written first.
        assert!(packing.suits(0, Some(2100), 1900));
        assert!(!packing.suits(0, Some(2100), 2000));
        assert!(!packing.suits(0, Some(1000), 2000), "the block before would be small");
        assert!(packing.suits(2700, Some(1000), 4000), "but a page begins behind it");
        assert!(Packing::new(4096, false).suits(4000, None, 3000));
    }

    #[test]
    fn without_pages_a_block_ends_at_its_size() {
        let mut packing = Packing::new(4096, false);
        packing.learn(4000, 1000);
        packing.plan(4000);
        assert!(!packing.is_full(4000, 4096));
        assert!(packing.is_full(4000, 4097));
        assert_eq!(packing.gap(4000), 0);
    }
}
