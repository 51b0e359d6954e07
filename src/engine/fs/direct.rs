//! [`Direct`]: a file that is read from the device, by `O_DIRECT` of open(2).
//!
//! Such reads neither use the page cache nor change it. `POSIX_FADV_DONTNEED` would not do: it leaves mapped
//! pages in the cache, and evicts the other hot ones.
//!
//! A file system answers `EINVAL` if it has no direct reads, or needs a larger alignment. The file is then
//! read through the page cache.

use esker_table::{ByteSource, Slice};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::{Errno, pread, retry_on_intr};
use std::fs::File;
use std::io;

/// The address, the offset and the length of a read must be multiples of the device's logical block size.
const ALIGNMENT: usize = 4096;

/// A file that is read past the page cache. Nobody may write to it.
#[derive(Debug)]
pub(super) struct Direct {
    file: File,
    len: u64,
}

impl Direct {
    pub(super) fn new(file: File) -> io::Result<Direct> {
        match fcntl_setfl(&file, OFlags::DIRECT) {
            Ok(()) | Err(Errno::INVAL) => Ok(Direct { len: file.metadata()?.len(), file }),
            Err(errno) => Err(errno.into()),
        }
    }

    fn read_some(&self, out: &mut [u8], offset: u64) -> Result<usize, Errno> {
        let mut read = || retry_on_intr(|| pread(&self.file, &mut *out, offset));
        match read() {
            Err(Errno::INVAL) => fcntl_setfl(&self.file, OFlags::empty()).and_then(|()| read()),
            done => done,
        }
    }
}

impl ByteSource for Direct {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        super::within(self.len, offset, len as u64)?;
        let lead = (offset % ALIGNMENT as u64) as usize;
        let (start, needed) = (offset - lead as u64, lead + len);
        let aligned_len = needed.next_multiple_of(ALIGNMENT);
        let mut buffer = super::zeros(aligned_len + ALIGNMENT)?;
        let padding = buffer.as_ptr().addr().wrapping_neg() % ALIGNMENT;
        let aligned = &mut buffer[padding..padding + aligned_len];
        let mut done = 0;
        while done < needed {
            match self.read_some(&mut aligned[done..], start + done as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => done += read,
            }
        }
        Ok(Slice::from(buffer).slice(padding + lead..padding + needed))
    }

    fn is_mapped(&self) -> bool {
        false
    }
}
