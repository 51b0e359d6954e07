//! [`PeekReader`]: a stream whose beginning can be inspected before it is read.

use std::io::{self, Read};

/// A stream, with a buffer for bytes that were inspected and not read yet.
pub(super) struct PeekReader<R> {
    seen: Vec<u8>,
    /// How much of `seen` was read.
    read: usize,
    input: R,
    ended: bool,
}

impl<R: Read> PeekReader<R> {
    pub(super) fn new(input: R) -> PeekReader<R> {
        PeekReader { seen: Vec::new(), read: 0, input, ended: false }
    }

    /// Reads input into the buffer until `enough` returns `true` or the input ends, and returns the buffer. It calls `read` no
    /// more often than needed, because a call may block.
    pub(super) fn look(&mut self, enough: impl Fn(&[u8]) -> bool) -> io::Result<&[u8]> {
        const STEP: usize = 64 << 10;
        while !self.ended && !enough(&self.seen) {
            let len = self.seen.len();
            self.seen.resize(len + STEP, 0);
            let got = self.input.read(&mut self.seen[len..]);
            self.seen.truncate(len + got.as_ref().copied().unwrap_or(0));
            match got {
                Ok(0) => self.ended = true,
                Ok(_) => {}
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(&self.seen)
    }

    /// Returns the buffered bytes that have not been read yet.
    pub(super) fn unread(&self) -> &[u8] {
        &self.seen[self.read..]
    }

    /// Whether the buffer has all of the input.
    pub(super) fn is_whole(&self) -> bool {
        self.ended
    }

    /// Skips bytes that are in the buffer.
    pub(super) fn skip(&mut self, bytes: usize) {
        self.read = (self.read + bytes).min(self.seen.len());
    }
}

impl<R: Read> Read for PeekReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let left = &self.seen[self.read..];
        if left.is_empty() {
            return if self.ended { Ok(0) } else { self.input.read(out) };
        }
        let len = left.len().min(out.len());
        out[..len].copy_from_slice(&left[..len]);
        self.read += len;
        if self.read == self.seen.len() {
            (self.seen, self.read) = (Vec::new(), 0);
        }
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inspected_bytes_are_read_later() {
        let mut head = PeekReader::new(&b"hello world"[..]);
        assert_eq!(head.look(|seen| seen.len() >= 2).unwrap(), b"hello world");
        assert!(!head.is_whole());
        head.skip(6);
        let mut text = String::new();
        head.read_to_string(&mut text).unwrap();
        assert_eq!(text, "world");
        let mut head = PeekReader::new(&b"a"[..]);
        assert_eq!(head.look(|_| false).unwrap(), b"a");
        assert!(head.is_whole());
    }
}
