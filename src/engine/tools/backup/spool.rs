//! [`Spooled`]: a bucket that keeps what it has downloaded of the pool in a local file.
//!
//! The pool names its files by their content, so a kept byte is never out of date.

use super::bucket::{Bucket, BucketEntry};
use super::generations::Backups;
use super::pool::FILES;
use crate::sync::std_lock;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Instant;

impl Backups {
    /// Keeps up to `max_bytes` of the stores' files that are downloaded from a bucket in `file`, which must
    /// be open for reading and writing, and is overwritten. [`open_node`](Backups::open_node) then reads what
    /// [`verify`](Backups::verify) has checked, without another download. What `file` cannot take is
    /// downloaded each time. This has no effect on a directory.
    #[must_use]
    pub fn with_spool(mut self, file: File, max_bytes: u64) -> Backups {
        if let Some(bucket) = self.storage.place.bucket.take() {
            let spool = Mutex::new(Spool { file, free: 0..max_bytes, parts: BTreeMap::new() });
            self.storage.place.bucket = Some(Arc::new(Spooled { bucket, spool }));
        }
        self
    }
}

#[derive(Debug)]
struct Spool {
    file: File,
    /// The part of the file that may still be written.
    free: Range<u64>,
    /// Where each download lies in the file, by its object and its offset in that.
    parts: BTreeMap<String, BTreeMap<u64, Range<u64>>>,
}

impl Spool {
    /// `None` unless it has all of `range`.
    fn read(&mut self, name: &str, mut range: Range<u64>) -> Option<Vec<u8>> {
        let parts = self.parts.get(name)?;
        let mut bytes = Vec::new();
        while !range.is_empty() {
            let (offset, part) = parts.range(..=range.start).next_back()?;
            let at = part.start.checked_add(range.start - offset).filter(|at| part.contains(at))?;
            let len = (part.end - at).min(range.end - range.start);
            let filled = bytes.len();
            bytes.resize(filled + len as usize, 0);
            self.file.seek(SeekFrom::Start(at)).ok()?;
            self.file.read_exact(&mut bytes[filled..]).ok()?;
            range.start += len;
        }
        Some(bytes)
    }

    fn keep(&mut self, name: &str, offset: u64, bytes: &[u8]) {
        let part = self.free.start..self.free.start + bytes.len() as u64;
        if part.end <= self.free.end
            && self.file.seek(SeekFrom::Start(part.start)).is_ok()
            && self.file.write_all(bytes).is_ok()
        {
            self.free.start = part.end;
            self.parts.entry(name.to_owned()).or_default().insert(offset, part);
        }
    }
}

#[derive(Debug)]
struct Spooled {
    bucket: Arc<dyn Bucket>,
    spool: Mutex<Spool>,
}

impl Bucket for Spooled {
    fn get(&self, name: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let Some(wanted) = range.clone().filter(|_| name.starts_with(FILES)) else {
            return self.bucket.get(name, range);
        };
        if let Some(bytes) = std_lock(&self.spool).read(name, wanted.clone()) {
            return Ok(bytes);
        }
        let bytes = self.bucket.get(name, range)?;
        std_lock(&self.spool).keep(name, wanted.start, &bytes);
        Ok(bytes)
    }

    fn url(&self) -> String {
        self.bucket.url()
    }

    fn put(&self, name: &str, len: u64, content: &mut dyn Read) -> io::Result<()> {
        self.bucket.put(name, len, content)
    }

    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.bucket.put_if_absent(name, bytes)
    }

    fn list(&self, folder: &str) -> io::Result<Vec<BucketEntry>> {
        self.bucket.list(folder)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.bucket.delete(name)
    }

    fn wait_to_retry(&self, failures: u32, began: Instant) -> bool {
        self.bucket.wait_to_retry(failures, began)
    }
}
