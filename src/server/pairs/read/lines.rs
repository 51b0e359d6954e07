//! [`Lines`]: splits a stream into lines.
//!
//! A caller that acknowledges pairs must not wait for more input while it has complete lines to process. So [`Lines::next`] never
//! blocks: it returns only lines that have already arrived. Only [`Lines::fill`] blocks, and the caller can process its lines
//! before calling it. Memory use is bounded by the maximum line length; longer lines are skipped.

use std::io::{self, Read};

const CHUNK: usize = 256 << 10;

/// The maximum line length. It fits the largest key and value, even if every byte needs the longest escape.
pub(super) const MAX_LINE: usize = 6 * (esker::MAX_KEY_LEN + esker::MAX_VALUE_LEN) + 256;

/// Splits a stream into lines.
pub(crate) struct Lines<R> {
    input: R,
    /// The byte that ends a line.
    terminator: u8,
    buffer: Vec<u8>,
    /// `start..end` is the part of the buffer that has not been returned yet.
    start: usize,
    end: usize,
    /// Where to resume the search for a line end. `start..searched` contains none.
    searched: usize,
    max_line: usize,
    /// Whether the current line is too long, and its beginning was dropped.
    skipping: bool,
    ended: bool,
}

/// How much of its input a parser has taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Consumed {
    pub(super) bytes: usize,
    /// Whether the consumed bytes completed a row or a JSON object.
    pub(super) is_complete: bool,
}

/// A line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Line<'a> {
    /// A complete line without its end.
    Whole(&'a [u8]),
    /// A line that was too long and was skipped.
    TooLong,
}

impl<R: Read> Lines<R> {
    /// Creates a splitter for lines that end with `terminator` and have at most `max_line` bytes.
    pub(crate) fn new(input: R, terminator: u8, max_line: usize) -> Lines<R> {
        Lines {
            input,
            terminator,
            buffer: vec![0; CHUNK],
            start: 0,
            end: 0,
            searched: 0,
            max_line,
            skipping: false,
            ended: false,
        }
    }

    /// Reads more input, and blocks if there is none yet. Returns `false` at the end of the input.
    pub(crate) fn fill(&mut self) -> io::Result<bool> {
        if self.ended {
            return Ok(false);
        }
        self.buffer.copy_within(self.start..self.end, 0);
        (self.end, self.searched, self.start) = (self.end - self.start, self.searched - self.start, 0);
        if self.end > self.max_line {
            // The line is too long. Its beginning is dropped.
            (self.end, self.searched, self.skipping) = (0, 0, true);
        }
        if self.buffer.len() - self.end < CHUNK / 2 {
            self.buffer.resize((self.buffer.len() * 2).min(self.max_line + 2 * CHUNK), 0);
        }
        loop {
            match self.input.read(&mut self.buffer[self.end..]) {
                Ok(0) => {
                    self.ended = true;
                    // The last line may have no line end. A line that was skipped still counts as a line.
                    if self.end > 0 || self.skipping {
                        self.buffer[self.end] = self.terminator;
                        self.end += 1;
                        return Ok(true);
                    }
                    return Ok(false);
                }
                Ok(n) => {
                    self.end += n;
                    return Ok(true);
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
    }

    /// The next line, if it has arrived completely.
    pub(crate) fn next(&mut self) -> Option<Line<'_>> {
        let Some(length) = memchr::memchr(self.terminator, &self.buffer[self.searched..self.end]) else {
            self.searched = self.end;
            return None;
        };
        let newline = self.searched + length;
        let line = self.start..newline;
        (self.start, self.searched) = (newline + 1, newline + 1);
        if std::mem::take(&mut self.skipping) || line.len() > self.max_line {
            return Some(Line::TooLong);
        }
        Some(Line::Whole(&self.buffer[line]))
    }

    /// Returns the buffered input that has not been consumed yet. This is for parsers that do not work line by line.
    pub(crate) fn available(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// Consumes the first `bytes` bytes of the `available` input.
    pub(crate) fn consume(&mut self, bytes: usize) {
        self.start += bytes;
        self.searched = self.searched.max(self.start);
    }

    /// Whether the input has ended.
    pub(crate) fn is_ended(&self) -> bool {
        self.ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a stream in pieces of a given size.
    struct Trickle<'a>(&'a [u8], usize);

    impl Read for Trickle<'_> {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            let n = self.1.min(self.0.len()).min(out.len());
            out[..n].copy_from_slice(&self.0[..n]);
            self.0 = &self.0[n..];
            Ok(n)
        }
    }

    fn all(input: &[u8], piece: usize, max: usize) -> Vec<Option<Vec<u8>>> {
        let mut lines = Lines::new(Trickle(input, piece), b'\n', max);
        let mut found = Vec::new();
        loop {
            while let Some(line) = lines.next() {
                found.push(match line {
                    Line::Whole(l) => Some(l.to_vec()),
                    Line::TooLong => None,
                });
            }
            if !lines.fill().unwrap() {
                return found;
            }
        }
    }

    #[test]
    fn lines_do_not_depend_on_how_they_arrive() {
        for piece in [1, 2, 3, 7, 1 << 20] {
            let text = |s: &str| Some(s.as_bytes().to_vec());
            assert_eq!(all(b"", piece, 10), vec![]);
            assert_eq!(all(b"\n", piece, 10), vec![text("")]);
            assert_eq!(all(b"a\nbc\n\nlast", piece, 10), vec![text("a"), text("bc"), text(""), text("last")]);
            assert_eq!(
                all(b"0123456789\n0123456789x\nok\n0123456789abcdef", piece, 10),
                vec![text("0123456789"), None, text("ok"), None]
            );
        }
    }

    #[test]
    fn long_lines_grow_the_buffer_up_to_the_limit() {
        let mut input = vec![b'a'; 3 << 20];
        input.push(b'\n');
        input.extend_from_slice(b"b\n");
        assert_eq!(all(&input, 100_000, 4 << 20), vec![Some(vec![b'a'; 3 << 20]), Some(b"b".to_vec())]);
        assert_eq!(all(&input, 100_000, 1 << 20), vec![None, Some(b"b".to_vec())]);
        let mut lines = Lines::new(&input[..], b'\n', 1 << 20);
        while lines.fill().unwrap() {
            while lines.next().is_some() {}
            assert!(lines.buffer.len() <= (1 << 20) + 2 * CHUNK);
        }
    }
}
