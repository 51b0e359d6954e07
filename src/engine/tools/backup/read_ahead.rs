//! [`ReadAhead`]: reads files for which each read is a request, in few requests and with few needless bytes.
//!
//! A read that continues a window of its file replaces it by one of twice the length. Any other read gets
//! only what it asks for. So the bytes stay in proportion to those that are used, however many files a scan
//! visits in turn: a window that is evicted begins small again.

use crate::sync::std_lock;
use esker_table::Slice;
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Mutex;

/// The most bytes in a window, and so in a request.
const MAX_WINDOW: u64 = 1 << 20;

/// A read may skip this many bytes, such as a header, and still continue a window.
const MAX_GAP: u64 = 4 << 10;

/// The limits for all windows together.
const KEPT_BYTES: usize = 32 << 20;
const KEPT_WINDOWS: usize = 1024;

#[derive(Debug)]
struct Window<F> {
    file: F,
    range: Range<u64>,
    bytes: Slice,
}

/// The parts that were read last of the files that `F` names. The most recent is first.
#[derive(Debug)]
pub(super) struct ReadAhead<F>(Mutex<VecDeque<Window<F>>>);

impl<F: Clone + PartialEq> ReadAhead<F> {
    pub(super) fn new() -> ReadAhead<F> {
        ReadAhead(Mutex::default())
    }

    /// Appends at least the first byte of `wanted` to `out`, which must lie within the `file_len` bytes of
    /// `file`. `fetch` reads at an offset of the file.
    pub(super) fn read_some(
        &self,
        file: &F,
        file_len: u64,
        wanted: Range<u64>,
        out: &mut Vec<u8>,
        fetch: impl FnOnce(u64, usize) -> io::Result<Slice>,
    ) -> io::Result<()> {
        let Range { start, end } = wanted;
        let window = match self.take(file, |range| range.contains(&start)) {
            Some(window) => window,
            None => {
                let before = self.take(file, |range| range.end <= start && start - range.end <= MAX_GAP);
                let ahead = before.map_or(0, |window| 2 * window.bytes.len() as u64);
                let len = ahead.max(end - start).min(MAX_WINDOW).min(file_len - start);
                let bytes = fetch(start, len as usize)?;
                if bytes.len() as u64 != len {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                self.make_room(bytes.len());
                Window { file: file.clone(), range: start..start + len, bytes }
            }
        };
        let within = |offset: u64| (offset.min(window.range.end) - window.range.start) as usize;
        out.extend_from_slice(&window.bytes[within(start)..within(end)]);
        std_lock(&self.0).push_front(window);
        Ok(())
    }

    fn take(&self, file: &F, fits: impl Fn(&Range<u64>) -> bool) -> Option<Window<F>> {
        let mut windows = std_lock(&self.0);
        let at = windows.iter().position(|window| fits(&window.range) && window.file == *file)?;
        windows.remove(at)
    }

    fn make_room(&self, mut bytes: usize) {
        let mut windows = std_lock(&self.0);
        windows.truncate(KEPT_WINDOWS - 1);
        windows.retain(|window| {
            bytes += window.bytes.len();
            bytes <= KEPT_BYTES
        });
    }
}
