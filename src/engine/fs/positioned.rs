//! [`Positioned`]: a file that is read by pread.

#[cfg(target_os = "linux")]
use super::polling::Polling;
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
    /// Set if reads may poll the device.
    #[cfg(target_os = "linux")]
    polling: Option<Polling>,
}

impl Positioned {
    /// Reads `file`. If `hurried` is set, reads may poll the device, which takes processor time but returns sooner.
    #[cfg_attr(not(target_os = "linux"), allow(unused_variables, reason = "there is no such way"))]
    pub(super) fn new(file: File, hurried: bool) -> io::Result<Positioned> {
        let len = file.metadata()?.len();
        Ok(Positioned {
            file,
            len,
            #[cfg(target_os = "linux")]
            polling: hurried.then(Polling::default),
        })
    }

    #[cfg(unix)]
    fn fill(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if self.polling.as_ref().is_some_and(|polling| polling.read(&self.file, offset, out)) {
            return Ok(());
        }
        std::os::unix::fs::FileExt::read_exact_at(&self.file, out, offset)
    }

    #[cfg(windows)]
    fn fill(&self, mut offset: u64, mut out: &mut [u8]) -> io::Result<()> {
        while !out.is_empty() {
            match std::os::windows::fs::FileExt::seek_read(&self.file, out, offset) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(n) => {
                    out = &mut out[n..];
                    offset += n as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl ByteSource for Positioned {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        // Check this before allocating memory. Otherwise a damaged length could cost more memory than the file has bytes.
        super::within(self.len, offset, len as u64)?;
        let mut bytes = vec![0; len];
        self.fill(offset, &mut bytes)?;
        Ok(Slice::from(bytes))
    }

    fn is_mapped(&self) -> bool {
        false
    }

    // Without the advice `Random`, the system may mistake single reads for a scan and read ahead, depending on which
    // pages are in memory.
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
