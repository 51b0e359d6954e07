//! [`Input`]: a stream with a buffer of fixed size, whose bytes can be inspected before they are consumed.
//!
//! A caller that acknowledges pairs must not wait for more input while it has complete pairs to process. So
//! the parsers look only at [`Input::unread`], which never blocks, and their caller decides when to
//! [`Input::fill`] the buffer.

use std::io::{self, BufRead, Read};

const CAPACITY: usize = 256 << 10;

/// A stream, and the bytes that have arrived from it.
pub(super) struct Input<'a> {
    source: Box<dyn Read + 'a>,
    buffer: Vec<u8>,
    /// `start..end` is the part of the buffer that has not been consumed yet.
    start: usize,
    end: usize,
    /// Whether the buffer has the rest of the stream.
    pub(super) is_ended: bool,
}

impl<'a> Input<'a> {
    pub(super) fn new(source: impl Read + 'a) -> Input<'a> {
        Input { source: Box::new(source), buffer: vec![0; CAPACITY], start: 0, end: 0, is_ended: false }
    }

    /// Reads once, and blocks if nothing has arrived. Does nothing if the buffer is full.
    pub(super) fn fill(&mut self) -> io::Result<()> {
        self.buffer.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        while !self.is_ended && !self.is_full() {
            match self.source.read(&mut self.buffer[self.end..]) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                read => {
                    let read = read?;
                    (self.end, self.is_ended) = (self.end + read, read == 0);
                    break;
                }
            }
        }
        Ok(())
    }

    /// Reads until the unread bytes are `enough`, the buffer is full, or the stream ends. Returns the unread
    /// bytes.
    pub(super) fn look(&mut self, enough: impl Fn(&[u8]) -> bool) -> io::Result<&[u8]> {
        while !self.is_ended && !self.is_full() && !enough(self.unread()) {
            self.fill()?;
        }
        Ok(self.unread())
    }

    pub(super) fn unread(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// Whether nothing more can arrive until some bytes are consumed.
    pub(super) fn is_full(&self) -> bool {
        self.end - self.start == CAPACITY
    }
}

impl BufRead for Input<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.look(|unread| !unread.is_empty())
    }

    fn consume(&mut self, bytes: usize) {
        self.start += bytes;
    }
}

impl Read for Input<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(out)?;
        self.consume(read);
        Ok(read)
    }
}
