//! [`Digest`]: identifies the content of a file. Also reads and copies files while it computes their digests.

use crate::error::{Error, Result};
use crate::fs::{Env, WritableFile};
use esker_table::codec::checksum::crc32c_append;
use esker_table::key::filter_hash as xxh3;
use esker_table::{ByteSource, Slice};
use std::path::Path;
use std::{fmt, io};

/// The length of the blocks that are hashed. It is part of the format.
const BLOCK: usize = 1 << 20;

/// The most bytes that are read at a time.
const READ_AT_ONCE: usize = 4 * BLOCK;

/// The same for an object of a bucket. This is the size of the parts that `esker-s3` sends, and a server may
/// read a whole part for any range of it.
const GET_AT_ONCE: usize = 8 * BLOCK;

/// A file that is being copied is synced at this interval in bytes. One long sync at the end could delay the
/// store's own syncs.
const SYNC_EVERY: u64 = 64 << 20;

/// Two independent checksums of a file. They tell files apart and find damage, but do not resist an attacker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Digest {
    hash: u64,
    crc: u32,
}

impl Digest {
    pub(super) fn parse(text: &str) -> Option<Digest> {
        let (hash, crc) = text.split_at_checked(16)?;
        let digest =
            Digest { hash: u64::from_str_radix(hash, 16).ok()?, crc: u32::from_str_radix(crc, 16).ok()? };
        (digest.to_string() == text).then_some(digest)
    }

    pub(super) fn crc(self) -> u32 {
        self.crc
    }

    fn add(&mut self, block: &[u8]) {
        self.hash = xxh3([self.hash.to_le_bytes(), xxh3(block).to_le_bytes()].as_flattened());
        self.crc = crc32c_append(self.crc, block);
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:08x}", self.hash, self.crc)
    }
}

/// The files of a [checkpoint](crate::Db::checkpoint), which may be on another machine. They must not change
/// during a backup.
pub trait BackupSource {
    /// The name of each file, and its length in bytes.
    fn files(&self) -> Vec<(String, u64)>;

    /// Reads exactly `len` bytes, at most 4 MiB, from `offset` on.
    ///
    /// # Errors
    /// Any. The backup then fails.
    fn read(&self, name: &str, offset: u64, len: usize) -> io::Result<Vec<u8>>;

    /// Whether the file has `bytes`, at most 4 MiB, at `offset`. A remote source can compare checksums
    /// instead of the bytes.
    ///
    /// # Errors
    /// See [`read`](BackupSource::read).
    fn has(&self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<bool> {
        Ok(self.read(name, offset, bytes.len())? == bytes)
    }
}

/// Where the bytes of a file come from.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Open(&'a dyn ByteSource),
    /// An object of a bucket. Each read is a request.
    Object(&'a dyn ByteSource),
    /// The file with this name in a node's checkpoint.
    Node(&'a dyn BackupSource, &'a str),
}

/// The bytes of a file from `start` up to `end`.
#[derive(Clone, Copy)]
pub(super) struct Content<'a> {
    pub(super) source: Source<'a>,
    pub(super) path: &'a Path,
    pub(super) start: u64,
    pub(super) end: u64,
}

impl<'a> Content<'a> {
    /// The first `len` bytes of an open file.
    pub(super) fn of(file: &'a dyn ByteSource, path: &'a Path, len: u64) -> Content<'a> {
        Content { source: Source::Open(file), path, start: 0, end: len }
    }

    pub(super) fn from(self, start: u64) -> Content<'a> {
        Content { start, ..self }
    }

    pub(super) fn up_to(self, end: u64) -> Content<'a> {
        Content { end, ..self }
    }

    pub(super) fn len(self) -> u64 {
        self.end - self.start
    }

    /// Whether the file has `bytes` at `offset`.
    pub(super) fn has(self, offset: u64, bytes: &[u8]) -> Result<bool> {
        let found = match self.source {
            Source::Open(file) | Source::Object(file) => {
                file.read(offset, bytes.len()).map(|found| *found == *bytes)
            }
            Source::Node(node, name) => node.has(name, offset, bytes),
        };
        found.map_err(|error| Error::io(self.path, "read", error))
    }

    fn at_once(self) -> usize {
        if matches!(self.source, Source::Object(_)) { GET_AT_ONCE } else { READ_AT_ONCE }
    }

    /// Reads at most the next `most` bytes from `offset` on.
    pub(super) fn part(self, offset: u64, most: usize) -> Result<Slice> {
        let len = (self.end - offset).min(most.min(self.at_once()) as u64) as usize;
        let bytes = match self.source {
            Source::Open(file) | Source::Object(file) => file.read(offset, len),
            Source::Node(node, name) => node.read(name, offset, len).map(Slice::from),
        };
        let bytes = bytes.and_then(|bytes| {
            if bytes.len() == len { Ok(bytes) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
        });
        bytes.map_err(|error| Error::io(self.path, "read", error))
    }

    /// Passes the bytes to `each`, part by part with their offsets, and returns their digest. Stops at the
    /// first error.
    pub(super) fn read(self, mut each: impl FnMut(u64, &[u8]) -> Result<()>) -> Result<Digest> {
        let mut digest = Digest::default();
        for offset in (self.start..self.end).step_by(self.at_once()) {
            let bytes = self.part(offset, usize::MAX)?;
            bytes.chunks(BLOCK).for_each(|block| digest.add(block));
            each(offset, &bytes)?;
        }
        Ok(digest)
    }
}

/// A new file that is being filled.
pub(super) struct Output<'a> {
    file: Box<dyn WritableFile>,
    path: &'a Path,
    unsynced: u64,
}

impl<'a> Output<'a> {
    pub(super) fn create(env: &dyn Env, path: &'a Path) -> Result<Output<'a>> {
        let file = env.create(path).map_err(|error| Error::io(path, "create", error))?;
        Ok(Output { file, path, unsynced: 0 })
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        if self.unsynced >= SYNC_EVERY {
            self.sync()?;
        }
        self.unsynced += bytes.len() as u64;
        self.file.append(bytes).map_err(|error| Error::io(self.path, "write", error))
    }

    /// Syncs the file, but not its directory.
    pub(super) fn sync(&mut self) -> Result<()> {
        self.unsynced = 0;
        self.file.sync().map_err(|error| Error::io(self.path, "sync", error))
    }
}
