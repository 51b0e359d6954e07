//! [`SteadyFile`]: a file whose reads all agree.
//!
//! A backup reads a file once to verify it, and again to copy it. Damage that only the copying met would get
//! a valid digest.

use crate::sync::std_lock;
use esker_table::codec::checksum::crc32c;
use esker_table::{ByteSource, Slice, TableError};
use std::io;
use std::sync::{Arc, Mutex};

/// Reads are widened to whole pieces of this many bytes, and each piece has a checksum.
const PIECE: u64 = 16 << 10;

/// The front of a file. A read fails unless it finds the bytes that earlier reads have found there.
pub(super) struct SteadyFile {
    file: Arc<dyn ByteSource>,
    len: u64,
    /// The checksum of each piece that was read.
    sums: Mutex<Vec<Option<u32>>>,
}

impl SteadyFile {
    /// The first `len` bytes of `file`, which must not be mapped.
    pub(super) fn new(file: Arc<dyn ByteSource>, len: u64) -> Arc<SteadyFile> {
        Arc::new(SteadyFile { file, len, sums: Mutex::new(vec![None; len.div_ceil(PIECE) as usize]) })
    }

    fn compare(&self, number: u64, piece: &[u8]) -> io::Result<()> {
        let sum = crc32c(piece);
        if *std_lock(&self.sums)[number as usize].get_or_insert(sum) == sum {
            return Ok(());
        }
        let what = "two reads of it have given different bytes; check the device, and try again";
        Err(io::Error::new(io::ErrorKind::InvalidData, TableError::corruption(number * PIECE, what)))
    }
}

impl ByteSource for SteadyFile {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let end = offset.checked_add(len as u64).filter(|&end| end <= self.len);
        let end = end.ok_or(io::ErrorKind::UnexpectedEof)?.next_multiple_of(PIECE).min(self.len);
        let first = offset / PIECE;
        let bytes = self.file.read(first * PIECE, (end - first * PIECE) as usize)?;
        for (number, piece) in (first..).zip(bytes.chunks(PIECE as usize)) {
            self.compare(number, piece)?;
        }
        let lead = (offset % PIECE) as usize;
        Ok(bytes.into_part(lead..lead + len))
    }

    fn is_mapped(&self) -> bool {
        false
    }
}
