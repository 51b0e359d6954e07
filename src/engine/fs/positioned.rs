//! [`Positioned`]: a file that is read by pread. Also positioned reads and writes of any file, on every
//! system.

use super::no_wait;
#[cfg(target_os = "linux")]
use esker_table::Advice;
use esker_table::{ByteSource, Slice};
use std::fs::File;
use std::io;

/// A file that is read by pread. Nobody may write to it.
#[derive(Debug)]
pub(super) struct Positioned {
    file: File,
    len: u64,
}

impl Positioned {
    pub(super) fn new(file: File) -> io::Result<Positioned> {
        let len = file.metadata()?.len();
        Ok(Positioned { file, len })
    }

    fn fill(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if no_wait::is_on() && self.fill_from_page_cache(offset, out) {
            return Ok(());
        }
        no_wait::check()?;
        read_at(&self.file, out, offset)
    }

    /// Never waits for the device. Returns whether all bytes were there.
    #[cfg(target_os = "linux")]
    fn fill_from_page_cache(&self, offset: u64, out: &mut [u8]) -> bool {
        use rustix::io::{ReadWriteFlags, preadv2};
        let len = out.len();
        preadv2(&self.file, &mut [io::IoSliceMut::new(out)], offset, ReadWriteFlags::NOWAIT) == Ok(len)
    }
}

impl ByteSource for Positioned {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        // Check this before allocating memory. Otherwise a damaged length could cost more memory than the
        // file has bytes.
        super::within(self.len, offset, len as u64)?;
        let mut bytes = super::zeros(len)?;
        self.fill(offset, &mut bytes)?;
        Ok(Slice::from(bytes))
    }

    fn is_mapped(&self) -> bool {
        false
    }

    // Without the advice `Random`, the system may mistake single reads for a scan and read ahead, depending
    // on which pages are in memory.
    #[cfg(target_os = "linux")]
    fn advise(&self, advice: Advice, offset: u64, len: u64) {
        use rustix::fs::Advice as Of;
        let advice = match advice {
            Advice::Random => Of::Random,
            Advice::Sequential | Advice::WillNeed => Of::WillNeed,
            _ => return,
        };
        let len = std::num::NonZeroU64::new(len);
        let _ = rustix::fs::fadvise(&self.file, offset, len, advice);
    }
}

/// Fills `out` with the bytes at `offset`.
#[cfg(unix)]
pub(super) fn read_at(file: &File, out: &mut [u8], offset: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::read_exact_at(file, out, offset)
}

/// Writes all `bytes` at `offset`.
#[cfg(unix)]
pub(super) fn write_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, bytes, offset)
}

/// Fills `out` with the bytes at `offset`.
#[cfg(windows)]
pub(super) fn read_at(file: &File, out: &mut [u8], offset: u64) -> io::Result<()> {
    let mut done = 0;
    while done < out.len() {
        match std::os::windows::fs::FileExt::seek_read(file, &mut out[done..], offset + done as u64)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => done += read,
        }
    }
    Ok(())
}

/// Writes all `bytes` at `offset`.
#[cfg(windows)]
pub(super) fn write_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    let mut done = 0;
    while done < bytes.len() {
        match std::os::windows::fs::FileExt::seek_write(file, &bytes[done..], offset + done as u64)? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => done += written,
        }
    }
    Ok(())
}
