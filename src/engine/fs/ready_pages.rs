//! [`ReadyPages`]: the mapped pages after the end of a log, which many threads fill at once.
//!
//! This file only declares an `unsafe` method.

#![allow(unsafe_code)]

/// Records of at least this length are written by a system call. Writing zeros first and then the record
/// would cost more. For records of 10 KiB, the map is still about a tenth faster.
pub(crate) const LONG_RECORD: usize = 16 << 10;

/// A background thread prepares pages each time that writers have filled so many bytes.
pub(crate) const STRETCH: usize = 256 << 10;

/// See the head of this file. Only the engine's own files implement it, so programs cannot name it.
pub trait ReadyPages {
    /// Begins a *lease* of the pages, unless the file should be written by system calls now. The next call of
    /// `append`, `reserve` or `take_back` ends the lease.
    fn lease(&self) -> bool;

    /// The offset at which the leased pages end. [`prepare`](super::WritableFile::prepare) moves it on.
    fn end(&self) -> u64;

    /// Lets `write` fill `len` bytes at `offset`. That hands them to the operating system.
    ///
    /// # Safety
    /// A lease lasts until this returns. The bytes lie between the file's records and
    /// [`end`](ReadyPages::end). No other call fills them.
    unsafe fn fill(&self, offset: u64, len: usize, write: &mut dyn FnMut(&mut [u8]));

    /// Makes so many pages ready that writers need not [prepare](super::WritableFile::prepare) the next
    /// [`STRETCH`]. It may run during any other call.
    fn prepare_ahead(&self) {}

    /// Counts all bytes before `offset` as appended. They must be filled. An earlier offset changes nothing.
    fn advance(&self, offset: u64);
}
