//! Read-ahead. [`Readahead`] serves a cursor that is known to read the whole table in order. [`Foresight`]
//! serves every other cursor: it starts to read ahead once it detects a scan.
//!
//! A [`Readahead`] reads in windows of many blocks. For a mapped file, it faults in each window with one
//! call, asks the OS to prefetch the next window, and releases the windows already read. For other files, it
//! reads each window with one call and slices the blocks out of it.
//!
//! The formats advise the OS that data is read in random order, which turns off the OS's own read-ahead. That
//! suits lookups, but a scan would wait for each block. So a [`Foresight`] counts how many consecutive blocks
//! its cursor has loaded. After a few, it asks the OS to prefetch the next blocks, and it asks for more each
//! time. Nothing waits for these prefetch hints. A forward scan of a mapped file also faults in many blocks
//! with one call. If the file is read by position (`pread`), a long forward scan reads many blocks with one
//! call.

use super::gap;
use crate::{Advice, BlockSource, Result, Slice};
use std::ops::Range;

/// The length of a window. One read for each block, with as much read-ahead by the OS, makes scans of more
/// data than memory a fifth slower.
const WINDOW: u64 = 256 << 10;

/// Memory behind the cursor is released once this many bytes have accumulated.
const BEHIND: u64 = 1 << 20;

/// The read-ahead of one sequential cursor.
#[derive(Debug)]
pub struct Readahead {
    /// The end of the data blocks. Nothing after it is read ahead.
    limit: u64,
    /// The last window.
    window: Range<u64>,
    /// The bytes of the window, if it was read by position.
    bytes: Slice,
    /// Everything that the cursor read before this offset has been released.
    released: Option<u64>,
}

impl Readahead {
    /// Reads ahead up to `limit`.
    pub fn new(limit: u64) -> Readahead {
        Readahead { limit, window: 0..0, bytes: Slice::new(), released: None }
    }

    fn covers(&self, block: &Range<u64>) -> bool {
        self.window.start <= block.start && block.end <= self.window.end
    }

    /// Moves the window so that it begins with `block`.
    fn advance(&mut self, block: &Range<u64>) {
        self.window = block.start..block.end.max(self.limit.min(block.start.saturating_add(WINDOW)));
    }

    /// Brings the window that contains `block` into memory. Use this when the file is read through its memory
    /// map.
    ///
    /// # Errors
    /// `Corruption` if the block begins after the end of the file, `Io` if the device failed.
    pub fn populate(&mut self, source: &BlockSource, block: &Range<u64>) -> Result<()> {
        // Non-empty `bytes` mean that the window was read by position, so that part of the map may not be in
        // memory.
        if self.covers(block) && self.bytes.is_empty() {
            return Ok(());
        }
        self.bytes = Slice::new();
        let released = *self.released.get_or_insert(block.start);
        if block.start.saturating_sub(released) >= BEHIND {
            source.advise(Advice::DontNeed, released, block.start - released);
            self.released = Some(block.start);
        }
        self.advance(block);
        let len = self.window.end.min(source.len()).saturating_sub(self.window.start);
        if let Err(error) = source.populate(self.window.start, len as usize) {
            // The window is not in memory, so the next call must try again.
            self.window = 0..0;
            return Err(error);
        }
        self.ask_ahead(source);
        Ok(())
    }

    /// Asks the OS to prefetch the next window.
    fn ask_ahead(&self, source: &BlockSource) {
        let ahead = WINDOW.min(self.limit.saturating_sub(self.window.end));
        if ahead > 0 {
            source.advise(Advice::WillNeed, self.window.end, ahead);
        }
    }

    /// Returns the stored bytes of `block`, reading a new window if needed. Use this when the file is read by
    /// position.
    ///
    /// # Errors
    /// `Corruption` if the block lies outside the file, `Io` if the device failed.
    pub fn read(&mut self, source: &BlockSource, block: &Range<u64>) -> Result<Slice> {
        if !self.covers(block) || self.bytes.is_empty() {
            self.advance(block);
            self.bytes = Slice::new();
            let read = source.read_at(self.window.start, (self.window.end - self.window.start) as usize);
            match read {
                Ok(bytes) => self.bytes = bytes,
                Err(error) => {
                    self.window = 0..0;
                    return Err(error);
                }
            }
            self.ask_ahead(source);
        }
        let start = (block.start - self.window.start) as usize;
        Ok(self.bytes.slice(start..start + (block.end - block.start) as usize))
    }
}

/// A cursor counts as scanning once it has loaded this many consecutive blocks.
const STREAK: u32 = 3;

/// A scan counts as long after this many consecutive blocks. A long scan no longer fills the block cache.
const FAR: u32 = 32;

/// The length of a scan's first prefetch hint, in bytes. Each later hint doubles in length, up to
/// [`MAX_HINT`].
const FIRST: u64 = 16 << 10;

/// The length of the longest prefetch hint, in bytes. It keeps the device busy while the scan decodes earlier
/// blocks.
const MAX_HINT: u64 = 1 << 20;

/// The number of bytes that a long scan reads at once by position. A value shares the buffer that it was read
/// into, so holding one value can keep this much memory alive.
const FAR_READ: u64 = 64 << 10;

/// Detects when a cursor starts to scan, and then reads ahead for it.
#[derive(Debug, Default)]
pub struct Foresight {
    /// The range of the block that was loaded last.
    last: Range<u64>,
    forwards: bool,
    streak: u32,
    /// The file offset up to which prefetching was requested, in the direction of the scan.
    asked: u64,
    step: u64,
    /// The range that was last brought into memory, if the file is mapped.
    populated: Range<u64>,
    /// The range that was last read by position, and its bytes.
    window: Range<u64>,
    bytes: Slice,
}

impl Foresight {
    /// Records that the cursor is about to load this block, from the cache or from the file.
    #[inline]
    pub fn loads(&mut self, block: &Range<u64>) {
        let last = std::mem::replace(&mut self.last, block.clone());
        let forwards = gap::is_next(last.end, block.start);
        if !(forwards || gap::is_next(block.end, last.start)) {
            (self.streak, self.populated) = (0, 0..0);
            return;
        }
        if self.streak == 0 || forwards != self.forwards {
            (self.streak, self.forwards, self.step) = (0, forwards, FIRST);
            self.asked = if forwards { block.end } else { block.start };
        }
        self.streak += 1;
    }

    /// Returns whether the cursor's blocks may enter the cache. Returns `false` in a long scan, whose blocks
    /// would evict blocks that are used more often. Also, the memory of an uncached block can be reused for
    /// the next block, which is faster than using new memory.
    pub fn shall_keep(&self) -> bool {
        self.streak < FAR
    }

    /// Reads ahead if the cursor is scanning. Call this after a cache miss.
    ///
    /// Asks the OS to prefetch the next blocks, but nothing beyond offset `limit`. A forward scan of a mapped
    /// file also brings many blocks into memory with one call. Ignores device errors: the read that needs the
    /// block will report them.
    pub fn bring_in(&mut self, source: &BlockSource, limit: u64) {
        if self.streak < STREAK {
            return;
        }
        self.ask(source, limit);
        if !self.forwards || !source.is_mapped() || source.prefers_positions() {
            return;
        }
        let block = &self.last;
        if self.populated.start <= block.start && block.end <= self.populated.end {
            return;
        }
        let end = block.end.max(limit.min(block.start.saturating_add(self.step.min(WINDOW))));
        let window = block.start..end;
        let is_there = source.populate(window.start, (window.end - window.start) as usize).is_ok();
        self.populated = if is_there { window } else { 0..0 };
    }

    /// Reads the current block by position. In a scan, also asks the OS to prefetch the next blocks, but
    /// nothing beyond offset `limit`. A long forward scan reads many blocks with one call.
    ///
    /// # Errors
    /// As [`BlockSource::read`].
    pub fn read(&mut self, source: &BlockSource, limit: u64) -> Result<Slice> {
        self.bring_in(source, limit);
        let block = self.last.clone();
        let len = (block.end - block.start) as usize;
        if !self.forwards || self.streak < FAR {
            return source.read_at(block.start, len);
        }
        if block.start < self.window.start || self.window.end < block.end {
            (self.window, self.bytes) = (0..0, Slice::new());
            let end = block.end.max(limit.min(block.start.saturating_add(FAR_READ)));
            let Ok(bytes) = source.read_at(block.start, (end - block.start) as usize) else {
                // The failure may be in a later block, so read only the current one. A later read will report
                // that error.
                return source.read_at(block.start, len);
            };
            (self.window, self.bytes) = (block.start..end, bytes);
        }
        let start = (block.start - self.window.start) as usize;
        Ok(self.bytes.slice(start..start + len))
    }

    /// Asks the OS to prefetch `step` more bytes, if fewer than `step / 2` prefetched bytes remain ahead of
    /// the cursor.
    fn ask(&mut self, source: &BlockSource, limit: u64) {
        let near = self.step / 2;
        if self.forwards {
            let from = self.asked.max(self.last.end);
            if from - self.last.end >= near || from >= limit {
                return;
            }
            let len = self.step.min(limit - from);
            source.advise(Advice::WillNeed, from, len);
            self.asked = from + len;
        } else {
            let to = self.asked.min(self.last.start);
            if self.last.start - to >= near || to == 0 {
                return;
            }
            let len = self.step.min(to);
            source.advise(Advice::WillNeed, to - len, len);
            self.asked = to - len;
        }
        self.step = (self.step * 2).min(MAX_HINT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ByteSource;
    use std::io;
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicBool, Ordering};

    struct Recorded {
        mapped: bool,
        /// The device fails while this is true.
        failing: AtomicBool,
        calls: Mutex<Vec<String>>,
    }

    impl Recorded {
        fn new(mapped: bool) -> std::sync::Arc<Recorded> {
            std::sync::Arc::new(Recorded { mapped, failing: AtomicBool::new(false), calls: Mutex::default() })
        }

        fn device(&self) -> io::Result<()> {
            if self.failing.load(Ordering::Relaxed) {
                Err(io::Error::other("the device failed"))
            } else {
                Ok(())
            }
        }
    }

    impl ByteSource for Recorded {
        fn len(&self) -> u64 {
            8 << 20
        }
        fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
            self.device()?;
            self.calls.lock().unwrap().push(format!("read {offset} {len}"));
            Ok(Slice::from(vec![(offset >> 12) as u8; len]))
        }
        fn is_mapped(&self) -> bool {
            self.mapped
        }
        fn populate(&self, offset: u64, len: usize) -> io::Result<()> {
            self.device()?;
            self.calls.lock().unwrap().push(format!("populate {offset} {len}"));
            Ok(())
        }
        fn advise(&self, advice: Advice, offset: u64, len: u64) {
            self.calls.lock().unwrap().push(format!("{advice:?} {offset} {len}"));
        }
    }

    fn walk(mapped: bool) -> Vec<String> {
        let bytes = Recorded::new(mapped);
        let source = BlockSource::new(bytes.clone());
        let mut ahead = Readahead::new(3 << 20);
        for block in 0..768u64 {
            let block = block * 4096..(block + 1) * 4096;
            if mapped {
                ahead.populate(&source, &block).unwrap();
            } else {
                assert_eq!(ahead.read(&source, &block).unwrap().len(), 4096);
            }
        }
        let calls = bytes.calls.lock().unwrap();
        calls.clone()
    }

    #[test]
    fn windows_are_brought_in_once_and_given_back() {
        let calls = walk(true);
        let populated = calls.iter().filter(|call| call.starts_with("populate")).count();
        assert_eq!(populated, 12);
        assert!(calls.contains(&"DontNeed 0 1048576".to_owned()), "{calls:?}");
        assert!(calls.contains(&"WillNeed 262144 262144".to_owned()), "{calls:?}");
    }

    #[test]
    fn without_a_map_a_window_is_one_read() {
        let calls = walk(false);
        assert_eq!(calls.iter().filter(|call| call.starts_with("read")).count(), 12);
        assert_eq!(calls.iter().filter(|call| call.starts_with("WillNeed")).count(), 11);
    }

    #[test]
    fn a_window_that_could_not_be_brought_in_is_asked_for_again() {
        for mapped in [true, false] {
            let bytes = Recorded::new(mapped);
            let source = BlockSource::new(bytes.clone());
            let mut ahead = Readahead::new(3 << 20);
            let block = 8192..12288;
            let mut bring_in = || {
                if mapped { ahead.populate(&source, &block) } else { ahead.read(&source, &block).map(drop) }
            };
            bytes.failing.store(true, Ordering::Relaxed);
            bring_in().unwrap_err();
            bring_in().unwrap_err();
            bytes.failing.store(false, Ordering::Relaxed);
            bring_in().unwrap();
            assert!(!bytes.calls.lock().unwrap().is_empty(), "nothing was brought in");
        }
    }

    /// Returns the byte ranges that a cursor prefetches when it loads the 4 KiB blocks with these numbers.
    fn asked_for(blocks: impl Iterator<Item = u64>) -> Vec<Range<u64>> {
        let bytes = Recorded::new(true);
        let source = BlockSource::new(bytes.clone());
        let mut foresight = Foresight::default();
        for block in blocks {
            foresight.loads(&(block * 4096..(block + 1) * 4096));
            foresight.bring_in(&source, 4 << 20);
        }
        let calls = bytes.calls.lock().unwrap();
        let numbers =
            |call: &String| -> Vec<u64> { call.split(' ').skip(1).map(|n| n.parse().unwrap()).collect() };
        let hints = calls.iter().filter(|call| call.starts_with("WillNeed "));
        hints.map(numbers).map(|n| n[0]..n[0] + n[1]).collect()
    }

    #[test]
    fn a_scan_is_foreseen_both_ways() {
        let upwards = asked_for(0..1024);
        assert!(upwards.len() < 30, "{} hints for 16 windows", upwards.len());
        assert!(upwards.windows(2).all(|w| w[0].end == w[1].start), "{upwards:?}");
        assert_eq!(upwards.first().unwrap().start, 3 * 4096);
        assert_eq!(upwards.last().unwrap().end, 4 << 20);
        let downwards = asked_for((0..1024).rev());
        assert!(downwards.windows(2).all(|w| w[1].end == w[0].start), "{downwards:?}");
        assert_eq!(downwards.last().unwrap().start, 0);
        assert!(downwards.len().abs_diff(upwards.len()) <= 1);
    }

    #[test]
    fn gaps_do_not_end_a_scan() {
        let bytes = Recorded::new(true);
        let source = BlockSource::new(bytes.clone());
        let blocks = |page: u64| [page * 4096..page * 4096 + 2000, page * 4096 + 2000..page * 4096 + 3900];
        let mut foresight = Foresight::default();
        let forwards: Vec<_> = (0..20).flat_map(blocks).collect();
        for block in forwards.iter().chain(forwards.iter().rev().skip(1)) {
            foresight.loads(block);
            foresight.bring_in(&source, 1 << 20);
        }
        assert!(!foresight.forwards);
        assert_eq!(foresight.streak as usize, forwards.len() - 1);
    }

    #[test]
    fn a_scan_forwards_brings_in_many_blocks_at_once() {
        let bytes = Recorded::new(true);
        let source = BlockSource::new(bytes.clone());
        let mut foresight = Foresight::default();
        let mut covers = |block: u64| {
            foresight.loads(&(block * 4096..(block + 1) * 4096));
            foresight.bring_in(&source, 8 << 20);
            foresight.populated.contains(&(block * 4096))
        };
        let covered = (0..1024).filter(|block| covers(*block)).count();
        assert_eq!(covered, 1024 - (STREAK as usize - 1));
        let calls = bytes.calls.lock().unwrap();
        let populated = calls.iter().filter(|call| call.starts_with("populate")).count();
        assert!(populated < 40, "{populated} calls");
        drop(calls);
        bytes.failing.store(true, Ordering::Relaxed);
        let there = (1024..1100).filter(|block| covers(*block)).count();
        assert!(there < 64, "{there} blocks are there though the device fails");
    }

    #[test]
    fn a_scan_that_has_come_far_reads_many_blocks_at_once() {
        let bytes = Recorded::new(false);
        let source = BlockSource::new(bytes.clone());
        let mut foresight = Foresight::default();
        let mut read = |block: u64| {
            foresight.loads(&(block * 4096..(block + 1) * 4096));
            foresight.read(&source, 1 << 20).map(|stored| stored.len())
        };
        assert!((0..256).all(|block| read(block).unwrap() == 4096));
        let reads = bytes.calls.lock().unwrap().iter().filter(|call| call.starts_with("read")).count();
        let far = (256 - FAR as usize) * 4096 / FAR_READ as usize;
        assert!((far..far + 2 + FAR as usize).contains(&reads), "{reads} reads");
        bytes.failing.store(true, Ordering::Relaxed);
        assert!((256..300).any(|block| read(block).is_err()));
        bytes.failing.store(false, Ordering::Relaxed);
        assert!((300..400).all(|block| read(block).unwrap() == 4096));
    }

    #[test]
    fn what_is_read_at_once_is_each_block_s_own() {
        let bytes: Vec<u8> = (0..400_000u32).map(|i| (i ^ (i >> 8)) as u8).collect();
        let source = BlockSource::from_memory(bytes.clone());
        let ends = (1..=300u64).map(|i| i * 900 + i * i % 700);
        let blocks: Vec<Range<u64>> =
            std::iter::once(0).chain(ends.clone()).zip(ends).map(|(a, b)| a..b).collect();
        let mut foresight = Foresight::default();
        let forwards = blocks.iter();
        let back = blocks[100..].iter().rev();
        let apart = blocks.iter().step_by(7);
        for block in forwards.chain(back).chain(apart).chain(&blocks[50..]) {
            foresight.loads(block);
            let stored = foresight.read(&source, bytes.len() as u64).unwrap();
            assert!(stored == bytes[block.start as usize..block.end as usize], "{block:?}");
        }
    }

    #[test]
    fn single_places_and_short_walks_ask_for_nothing() {
        assert!(asked_for([5, 90, 91, 92, 7, 6, 300, 301, 300, 301, 300].into_iter()).is_empty());
        // When the cursor reverses, it prefetches in the new direction.
        let turned = asked_for((100..120).chain((80..119).rev()));
        assert!(turned.iter().any(|r| r.end <= 100 * 4096) && turned.iter().any(|r| r.start >= 120 * 4096));
    }
}
