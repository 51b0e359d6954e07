//! Verifies the file of a table: by its format, and by the checksum that the MANIFEST has for all its bytes.
//!
//! The checksum finds damage whatever the format checks, and even if the program lacks the format. The format
//! finds where the damage is, and what a writer has got wrong.

use crate::sync::std_lock;
use esker_table::codec::checksum::TableChecksum;
use esker_table::{Advice, BlockSource, ByteSource, Slice, TableError, TableFormat};
use std::io;
use std::sync::{Arc, Mutex};

/// What the format has not read is read in steps of this many bytes.
const STEP: u64 = 256 << 10;

/// Fails unless the table with these `plain` bytes is intact, as far as `format` and `checksum` tell.
pub(crate) fn verify_table(
    plain: Arc<dyn ByteSource>,
    format: Option<&dyn TableFormat>,
    checksum: Option<u64>,
) -> Result<(), TableError> {
    check_checksum(verify_by_format(plain, format)?, checksum)
}

/// Fails if `format` finds damage. Otherwise returns the checksum that the table has now.
pub(crate) fn verify_by_format(
    plain: Arc<dyn ByteSource>,
    format: Option<&dyn TableFormat>,
) -> Result<u64, TableError> {
    let file = Arc::new(Summed { file: plain, front: Mutex::default() });
    if let Some(format) = format {
        format.open(BlockSource::new(file.clone()))?.verify()?;
    }
    file.finish()
}

/// Fails if a table was written with another checksum than the one that was `found`.
pub(crate) fn check_checksum(found: u64, recorded: Option<u64>) -> Result<(), TableError> {
    if recorded.is_some_and(|recorded| recorded != found) {
        let what = "the table's checksum is not the one in the MANIFEST, so any of its entries may be wrong";
        return Err(TableError::corruption(0, what));
    }
    Ok(())
}

/// A file that sums up its bytes as far as they have been read from the front. A format verifies nearly all
/// of a table in that order, so the device need not read it twice.
struct Summed {
    file: Arc<dyn ByteSource>,
    front: Mutex<Front>,
}

/// The checksum of the first `len` bytes.
#[derive(Default)]
struct Front {
    len: u64,
    checksum: TableChecksum,
}

impl Summed {
    /// Reads the rest, and returns the checksum of the whole file.
    fn finish(self: Arc<Self>) -> Result<u64, TableError> {
        let source = BlockSource::new(self.clone());
        loop {
            let done = std_lock(&self.front).len;
            if done >= source.len() {
                return Ok(std_lock(&self.front).checksum.value());
            }
            if source.read(done, STEP.min(source.len() - done) as usize)?.is_empty() {
                return Err(TableError::Io(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }
}

impl ByteSource for Summed {
    fn len(&self) -> u64 {
        self.file.len()
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let bytes = self.file.read(offset, len)?;
        let mut front = std_lock(&self.front);
        let known = front.len.checked_sub(offset).and_then(|known| usize::try_from(known).ok());
        if let Some(new) = known.and_then(|known| bytes.get(known..)) {
            front.checksum.add(new);
            front.len += new.len() as u64;
        }
        Ok(bytes)
    }

    fn is_mapped(&self) -> bool {
        self.file.is_mapped()
    }

    fn populate(&self, offset: u64, len: usize) -> io::Result<()> {
        self.file.populate(offset, len)
    }

    fn advise(&self, advice: Advice, offset: u64, len: u64) {
        self.file.advise(advice, offset, len);
    }
}
