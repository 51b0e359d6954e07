//! [`Pool`]: the files of all generations, named by their content.

use super::bucket::Bucket;
use super::digest::{Content, Digest, Output, Source};
use super::storage::{ADVICE, MISSING, Storage};
use crate::error::{Error, Result};
use crate::fs::Env;
use crate::fs::filename::{BYPASSED, CHANGES, FileName, KEY_FILES, PROGRAM_OPTIONS};
use esker_table::codec::checksum::crc32c_append;
use esker_table::{ByteSource, Slice};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The subdirectory that holds the pool.
pub(super) const FILES: &str = "files";

/// Identifies a file of the pool: a backed-up file, or a piece of one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stored {
    /// The name in the store. This is never a path.
    pub(super) name: String,
    /// Where the piece begins in the store's file.
    pub(super) offset: u64,
    pub(super) len: u64,
    pub(super) digest: Digest,
}

/// Whether a backup can have a file with this name.
pub(super) fn is_file_name(name: &str) -> bool {
    use FileName::{Current, Manifest, Table, Wal};
    [BYPASSED, CHANGES, PROGRAM_OPTIONS].contains(&name)
        || KEY_FILES.contains(&name)
        || matches!(FileName::parse(name), Some(Current | Manifest(_) | Wal(_) | Table(_)))
}

impl Stored {
    /// Returns `None` if an argument is not valid for a file in a backup.
    pub(super) fn new(name: &str, offset: u64, len: u64, digest: &str) -> Option<Stored> {
        let digest =
            Digest::parse(digest).filter(|_| is_file_name(name) && offset.checked_add(len).is_some())?;
        Some(Stored { name: name.to_owned(), offset, len, digest })
    }

    /// Where the piece ends in the store's file.
    pub(super) fn end(&self) -> u64 {
        self.offset + self.len
    }

    fn from_file_name(file_name: &str) -> Option<Stored> {
        let (rest, digest) = file_name.rsplit_once('-')?;
        let (start, len) = rest.rsplit_once('-')?;
        let (name, offset) = start.split_once('+').unwrap_or((start, "0"));
        Stored::new(name, offset.parse().ok()?, len.parse().ok()?, digest)
            .filter(|stored| stored.file_name() == file_name)
    }

    /// Its name among all files of the backups.
    pub(super) fn full_name(&self) -> String {
        format!("{FILES}/{}", self.file_name())
    }

    fn file_name(&self) -> String {
        match self {
            Stored { name, offset: 0, len, digest } => format!("{name}-{len}-{digest}"),
            Stored { name, offset, len, digest } => format!("{name}+{offset}-{len}-{digest}"),
        }
    }
}

/// The files that a pool had at one moment. A bucket also tells their lengths.
pub(super) type Listing = BTreeMap<Stored, Option<u64>>;

/// The files of all generations.
#[derive(Clone, Debug)]
pub(super) struct Pool {
    pub(super) storage: Storage,
}

impl Pool {
    pub(super) fn path(&self, file: &Stored) -> PathBuf {
        self.storage.path(&file.full_name())
    }

    /// Lists the files in the pool. Skips files whose names Esker would not generate.
    pub(super) fn list(&self) -> Result<Listing> {
        let names = self.storage.list(FILES)?.into_iter();
        Ok(names.filter_map(|(name, len)| Some((Stored::from_file_name(&name)?, len))).collect())
    }

    /// Checks that a file exists and has the right length.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    pub(super) fn check_len(&self, listing: &Listing, file: &Stored) -> Result<()> {
        match listing.get(file) {
            None => Err(Error::corruption(&self.path(file), 0, MISSING)),
            Some(Some(len)) => self.compare_len(file, *len),
            Some(None) => self.open(file).map(drop),
        }
    }

    fn compare_len(&self, file: &Stored, len: u64) -> Result<()> {
        if len == file.len {
            return Ok(());
        }
        let what = format!("it has {len} bytes instead of {}; {ADVICE}", file.len);
        Err(Error::corruption(&self.path(file), len.min(file.len), what))
    }

    /// Copies `content` to `tmp`, calls `check` to verify the original, and then renames `tmp` into the pool
    /// of a directory. The new name is durable only after a sync of [`FILES`].
    pub(super) fn copy_in(
        &self,
        name: &str,
        content: Content<'_>,
        tmp: &Path,
        check: impl FnOnce() -> Result<()>,
    ) -> Result<Stored> {
        let env = &*self.storage.env;
        let mut output = Output::create(env, tmp)?;
        let digest = content.read(|_, bytes| {
            self.storage.note_progress(bytes.len());
            output.append(bytes)
        })?;
        output.sync()?;
        drop(output);
        let file = Stored { name: name.to_owned(), offset: content.start, len: content.len(), digest };
        // The copy has brought the file into the page cache, so the check need not wait for the device.
        check()?;
        let path = self.path(&file);
        env.rename(tmp, &path).map_err(|error| Error::io(&path, "create", error))?;
        Ok(file)
    }

    /// Reads a file that is not in the pool. That is progress too, though it moves no bytes.
    pub(super) fn digest_of(&self, content: Content<'_>) -> Result<Digest> {
        content.read(|_, _| {
            self.storage.note_progress(0);
            Ok(())
        })
    }

    /// Puts `content` into the pool of a bucket.
    pub(super) fn upload(&self, bucket: &dyn Bucket, file: &Stored, content: Content<'_>) -> Result<()> {
        let name = file.full_name();
        let mut upload = Upload { rest: content, file, crc: 0, storage: &self.storage, failure: None };
        let outcome = bucket.put(&name, file.len, &mut upload);
        upload.failure.map_or_else(|| outcome.map_err(self.storage.failed(&name, "write")), Err)
    }

    /// Opens a file.
    ///
    /// # Errors
    /// `Corruption` if it is missing or has a wrong length. In a bucket, only a read finds that out. `Io`.
    pub(super) fn open(&self, file: &Stored) -> Result<Arc<dyn ByteSource>> {
        match self.storage.open(&file.full_name(), file.len) {
            Ok(source) => self.compare_len(file, source.len()).map(|()| source),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(Error::corruption(&self.path(file), 0, MISSING))
            }
            Err(error) => Err(Error::io(&self.path(file), "open", error)),
        }
    }

    /// Reads a file, passes its parts with their offsets to `each`, and checks it.
    ///
    /// # Errors
    /// `Corruption` if it is missing or damaged. `Io`. Those of `each`.
    pub(super) fn read(&self, file: &Stored, mut each: impl FnMut(u64, &[u8]) -> Result<()>) -> Result<()> {
        let (open, path) = (self.open(file)?, self.path(file));
        let source =
            if self.storage.bucket().is_some() { Source::Object(&*open) } else { Source::Open(&*open) };
        let digest = Content { source, path: &path, start: 0, end: file.len }.read(|offset, bytes| {
            self.storage.note_progress(bytes.len());
            each(offset, bytes)
        })?;
        if digest == file.digest {
            Ok(())
        } else {
            Err(Error::corruption(&path, 0, format!("its checksum is wrong; {ADVICE}")))
        }
    }

    /// Joins `pieces` in the new file `to`, checks them, and syncs the file.
    pub(super) fn copy_out(&self, pieces: &[Stored], env: &dyn Env, to: &Path) -> Result<()> {
        let mut output = Output::create(env, to)?;
        pieces.iter().try_for_each(|piece| self.read(piece, |_, bytes| output.append(bytes)))?;
        output.sync()
    }

    /// Whether `original` has the bytes of `piece` at its offset. The piece in a directory is read, and must
    /// be intact. A bucket is trusted, because a download costs money.
    ///
    /// # Errors
    /// If `original` cannot be read.
    pub(super) fn is_part_of(&self, piece: &Stored, original: Content<'_>) -> Result<bool> {
        if self.storage.bucket().is_some() {
            return Ok(self.digest_of(original.from(piece.offset).up_to(piece.end()))? == piece.digest);
        }
        let mut is_equal = Ok(true);
        let read = self.read(piece, |offset, bytes| {
            is_equal = original.has(piece.offset + offset, bytes);
            // Any error ends the reading.
            if matches!(is_equal, Ok(true)) { Ok(()) } else { Err(Error::Closed) }
        });
        Ok(is_equal? && read.is_ok())
    }
}

/// A file as a bucket reads it.
struct Upload<'a> {
    rest: Content<'a>,
    file: &'a Stored,
    /// Of the bytes so far. Later backups trust the name, so the bucket gets the last bytes only if all are
    /// those that gave it.
    crc: u32,
    storage: &'a Storage,
    /// The error that names the file, which the bucket would report as its own.
    failure: Option<Error>,
}

impl Upload<'_> {
    fn next_part(&mut self, most: usize) -> Result<Slice> {
        let bytes = self.rest.part(self.rest.start, most)?;
        self.rest.start += bytes.len() as u64;
        self.crc = crc32c_append(self.crc, &bytes);
        if self.rest.len() == 0 && self.crc != self.file.digest.crc() {
            let what = "two reads of it have given different bytes; check the device, and try again";
            return Err(Error::corruption(self.rest.path, self.file.offset, what));
        }
        self.storage.note_progress(bytes.len());
        Ok(bytes)
    }
}

impl io::Read for Upload<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.len() == 0 {
            return Ok(0);
        }
        let bytes = self.next_part(buffer.len());
        let bytes = bytes.map_err(|error| io::Error::other(self.failure.insert(error).to_string()))?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}
