//! [`Digest`]: identifies the content of a file. Also reads and copies files while it computes their digests.

use crate::error::{Error, Result};
use crate::fs::Env;
use esker_table::ByteSource;
use esker_table::codec::checksum::crc32c_append;
use esker_table::key::filter_hash as xxh3;
use std::fmt;
use std::path::Path;

/// The length of the pieces that are hashed. It is part of the format.
const PIECE: u64 = 1 << 20;

/// A file that is being copied is synced at this interval in bytes. One long sync at the end could delay the store's own syncs.
const SYNC_EVERY: u64 = 64 * PIECE;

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

    fn add(&mut self, piece: &[u8]) {
        self.hash = xxh3([self.hash.to_le_bytes(), xxh3(piece).to_le_bytes()].as_flattened());
        self.crc = crc32c_append(self.crc, piece);
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:08x}", self.hash, self.crc)
    }
}

/// The first `len` bytes of an open file.
pub(super) struct Content<'a> {
    pub(super) source: &'a dyn ByteSource,
    pub(super) path: &'a Path,
    pub(super) len: u64,
}

impl Content<'_> {
    /// Reads the bytes and returns their digest.
    pub(super) fn digest(&self) -> Result<Digest> {
        self.read(|_, _| Ok(()))
    }

    /// Copies the bytes to a new file and syncs it. Does not sync the directory.
    pub(super) fn copy(&self, env: &dyn Env, to: &Path) -> Result<Digest> {
        let file = env.create(to).map_err(|error| Error::io(to, "create", error))?;
        let sync = || file.sync().map_err(|error| Error::io(to, "sync", error));
        let digest = self.read(|offset, piece| {
            if offset > 0 && offset % SYNC_EVERY == 0 {
                sync()?;
            }
            file.append(piece).map_err(|error| Error::io(to, "write", error))
        })?;
        sync().map(|()| digest)
    }

    fn read(&self, mut each: impl FnMut(u64, &[u8]) -> Result<()>) -> Result<Digest> {
        let mut digest = Digest::default();
        for offset in (0..self.len).step_by(PIECE as usize) {
            let piece = self.source.read(offset, PIECE.min(self.len - offset) as usize);
            let piece = piece.map_err(|error| Error::io(self.path, "read", error))?;
            digest.add(&piece);
            each(offset, &piece)?;
        }
        Ok(digest)
    }
}
