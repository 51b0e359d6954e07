//! [`Frozen`]: the front of a file that may still grow. [`freeze_segment`] finds where a segment of the log
//! ends for now.

use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::options::Recovery;
use crate::record::{Expect, HEADER_LEN, LogKind, LogReader};
use esker_table::{ByteSource, Slice};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The milliseconds before each look at an unfinished record. The long ones follow only while the store has a
/// writer.
const PAUSES: [u64; 3] = [0, 1, 10];
const LONG_PAUSES: [u64; 6] = [20, 50, 100, 200, 500, 1000];

/// The first `front` bytes of a file, which no writer changes unless the power has failed, and a copy of
/// those that came after them.
pub(super) struct Frozen {
    file: Arc<dyn ByteSource>,
    pub(super) front: u64,
    pub(super) tail: Slice,
}

impl Frozen {
    /// The file up to `len`, or up to its end if it is shorter.
    pub(super) fn at(file: Arc<dyn ByteSource>, len: u64) -> Frozen {
        Frozen { front: len.min(file.len()), file, tail: Slice::new() }
    }
}

impl ByteSource for Frozen {
    fn len(&self) -> u64 {
        self.front + self.tail.len() as u64
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        let end = offset
            .checked_add(len as u64)
            .filter(|&end| end <= self.len())
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        if end <= self.front {
            return self.file.read(offset, len);
        }
        let tail = self.tail.slice(offset.saturating_sub(self.front) as usize..(end - self.front) as usize);
        if offset >= self.front {
            return Ok(tail);
        }
        Ok([&self.file.read(offset, len - tail.len())?[..], &tail].concat().into())
    }

    fn is_mapped(&self) -> bool {
        false
    }
}

/// A reader of segment `number` from `offset` on, or from its first record if the file is shorter. `None` if
/// it has no header yet.
fn reader(file: &Arc<dyn ByteSource>, path: &Path, number: u64, offset: u64) -> Option<LogReader> {
    let expect =
        Expect { kind: LogKind::Wal, number, recovery: Recovery::TolerateTornTail, synced: u64::MAX };
    // Only the frames of records matter here, so nothing is decrypted.
    let resume = |offset| LogReader::resume(file.clone(), path, expect, &Keys::NONE, offset).ok();
    resume(offset).or_else(|| resume(HEADER_LEN as u64))
}

/// Where the segment before this one ends, if this one begins with a link.
pub(super) fn end_before(file: &Arc<dyn ByteSource>, path: &Path, number: u64) -> Result<Option<u64>> {
    let Some(mut reader) = reader(file, path, number, HEADER_LEN as u64) else { return Ok(None) };
    Ok(reader.next_intact()?.and_then(|record| record.link()).map(|link| link.end))
}

/// Freezes a segment after its last intact record. A record ends at `from`.
///
/// Whatever follows may be a record that is being written, a torn tail or damage. Only recovery can tell, and
/// it must see bytes that stand still. So they are copied. If the record is still not intact after that, the
/// writer had not finished it, and no sync has passed it. So the copy holds no later record that would prove
/// it damaged.
pub(super) fn freeze_segment(
    env: &dyn Env,
    file: Arc<dyn ByteSource>,
    path: &Path,
    number: u64,
    from: u64,
) -> Result<Frozen> {
    let Some(mut records) = reader(&file, path, number, from) else { return Ok(Frozen::at(file, u64::MAX)) };
    while records.next_intact()?.is_some() {}
    let front = records.offset();
    let tail = file
        .read(front, (file.len() - front) as usize)
        .map_err(|error| Error::io(path, "read", error))?
        .detach();
    // An open file keeps the length that it had. A writer that was suspended within the record gets a moment
    // to finish it.
    let has_grown = |millis| {
        std::thread::sleep(Duration::from_millis(millis));
        let again = env
            .open(path)
            .ok()
            .filter(|file| file.len() > front)
            .and_then(|file| reader(&file, path, number, front));
        again.is_some_and(|mut again| matches!(again.next_intact(), Ok(Some(_))))
    };
    // A record in place gets its checksum last. Its thread may wait long for a core.
    let is_being_filled = || {
        tail.starts_with(&[0; size_of::<u32>()])
            && path.parent().is_some_and(|dir| env.is_locked(&FileName::Lock.path(dir)))
    };
    let is_clean = tail.iter().all(|&byte| byte == 0)
        || PAUSES.into_iter().any(has_grown)
        || is_being_filled() && LONG_PAUSES.into_iter().any(has_grown);
    Ok(Frozen { file, front, tail: if is_clean { Slice::new() } else { tail } })
}
