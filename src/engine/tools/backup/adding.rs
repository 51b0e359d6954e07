//! [`NewGeneration`]: adds files to the pool, and then the catalog that names them. Backups of stores and of clusters share it.
//!
//! Content alone decides what is shared. A log segment grows between two backups, so it is stored in pieces: those that the pool has,
//! and one for the rest. An interrupted backup leaves complete pieces in the pool. The next backup reuses them, and removes those that
//! it does not need.

use super::catalog::{self, Catalog, Generation};
use super::digest::{Content, Digest};
use super::generations::Backups;
use super::pool::{Pool, Stored};
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::fs::filename::FileName;
use crate::fs::{DirLock, Env};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The subdirectory that holds unfinished files during a backup.
const INCOMING: &str = "incoming";

/// This many pieces at the end of a file are joined, unless the first is larger than their average. Otherwise each catalog would be
/// longer than the one before. The copies of a byte then grow with the logarithm of the number of backups of one segment: up to five
/// in 5,000 backups.
const MANY_PIECES: usize = 64;

/// What a backup has done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupReport {
    /// The new generation.
    pub generation: Generation,
    /// How many files this backup added to the directory. The generation shares its other files with earlier backups.
    pub copied_files: u64,
    /// The total size of the added files in bytes.
    pub copied_bytes: u64,
}

/// A backup in progress. It has locked the directory.
#[derive(Debug)]
pub(super) struct NewGeneration {
    pub(super) backups: Backups,
    pub(super) number: u64,
    pub(super) incoming: PathBuf,
    /// The pieces that the pool had at the start.
    present: BTreeSet<Stored>,
    copied_files: AtomicU64,
    copied_bytes: AtomicU64,
    _lock: Box<dyn DirLock>,
    pub(super) origin: Origin,
}

impl NewGeneration {
    /// `marks` are further names that show that `root` is meant for backups.
    pub(super) fn begin(env: Arc<dyn Env>, root: &Path, marks: &[&str]) -> Result<NewGeneration> {
        let (backups, _lock) = Backups::create(env, root, marks)?;
        let number = backups.numbers()?.last().map_or(Some(1), |last| last.checked_add(1));
        let number = number.ok_or_else(|| {
            Error::invalid("backup", "no generation can follow the last one; use another directory")
        })?;
        let (env, incoming) = (&*backups.env, root.join(INCOMING));
        match env.remove_dir_all(&incoming) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(Error::io(&incoming, "remove", error));
            }
            _ => env.create_dir_all(&incoming).map_err(|error| Error::io(&incoming, "create", error))?,
        }
        let (present, (copied_files, copied_bytes)) = (backups.pool().list()?, Default::default());
        Ok(NewGeneration {
            backups,
            number,
            incoming,
            present,
            copied_files,
            copied_bytes,
            _lock,
            origin: Origin::default(),
        })
    }

    /// Returns the pool's copy of a table whose digest is known. Checks only its length, because reading all tables would take as long
    /// as a full backup.
    pub(super) fn known(&self, name: &str, len: u64, digest: Digest) -> Option<Stored> {
        let table = Stored { name: name.to_owned(), offset: 0, len, digest };
        (self.present.contains(&table) && self.backups.pool().open(&table).is_ok()).then_some(table)
    }

    /// Returns the pieces of the file `name`. If the pool lacks its end, copies that and calls `check`, which verifies the original.
    pub(super) fn add(
        &self,
        name: &str,
        file: Content<'_>,
        check: impl FnOnce() -> Result<()>,
    ) -> Result<Vec<Stored>> {
        let (pool, mut pieces) = (self.backups.pool(), Vec::<Stored>::new());
        let rest = |pieces: &[Stored]| file.from(pieces.last().map_or(0, Stored::end));
        while let Some(piece) = self.shared_piece(&pool, name, rest(&pieces))? {
            pieces.push(piece);
            if rest(&pieces).len() == 0 {
                return Ok(pieces);
            }
        }
        pieces.truncate(worth_keeping(&pieces, file.end));
        let tmp = self.incoming.join(format!("copy-{}", self.copied_files.fetch_add(1, Relaxed)));
        let piece = pool.add(name, rest(&pieces), &tmp, check)?;
        self.copied_bytes.fetch_add(piece.len, Relaxed);
        pieces.push(piece);
        Ok(pieces)
    }

    /// Finds the longest intact piece with which `rest` begins.
    fn shared_piece(&self, pool: &Pool, name: &str, rest: Content<'_>) -> Result<Option<Stored>> {
        let grows = matches!(FileName::parse(name), Some(FileName::Wal(_)));
        let shortest = if grows { rest.len().min(1) } else { rest.len() };
        let first =
            |len| Stored { name: name.to_owned(), offset: rest.start, len, digest: Digest::default() };
        for piece in self.present.range(first(shortest)..first(rest.len().saturating_add(1))).rev() {
            if pool.is_part_of(piece, rest)? {
                return Ok(Some(piece.clone()));
            }
        }
        Ok(None)
    }

    /// Writes the catalog. The caller should then [sweep](Backups::sweep).
    pub(super) fn complete(&self, catalog: &Catalog) -> Result<BackupReport> {
        self.backups.pool().sync()?;
        catalog.write(&*self.backups.env, &self.backups.root)?;
        Ok(BackupReport {
            generation: catalog.generation.clone(),
            copied_files: self.copied_files.load(Relaxed),
            copied_bytes: self.copied_bytes.load(Relaxed),
        })
    }

    /// Removes what earlier attempts left and this one, which has failed with `catalog`, did not need. So failures do not add up.
    pub(super) fn abandon(&self, catalog: &Catalog) -> Result<()> {
        catalog::sync(&*self.backups.env, &self.backups.root)?;
        self.backups.sweep(Some(catalog))
    }
}

impl Drop for NewGeneration {
    fn drop(&mut self) {
        if self.origin.is_inherited() {
            return;
        }
        // Ignore errors: the next backup removes this directory too.
        let _ = self.backups.env.remove_dir_all(&self.incoming);
    }
}

/// How many of the first `pieces` of a file of `len` bytes stay as they are. See [`MANY_PIECES`].
fn worth_keeping(pieces: &[Stored], len: u64) -> usize {
    let with_many = pieces.len().saturating_sub(MANY_PIECES - 1);
    let is_small = |piece: &Stored| piece.len <= (len - piece.offset) / MANY_PIECES as u64;
    pieces[..with_many].iter().position(is_small).unwrap_or(pieces.len())
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn very_many_backups_of_a_segment_need_few_pieces_and_few_copies() {
        let steps: [fn(u64) -> u64; 4] = [|_| 100, |n| n, |n| 5000 - n, |n| 1 << (n * n % 19)];
        for step in steps {
            let (mut pieces, mut len, mut copied) = (Vec::<Stored>::new(), 0, 0);
            for backup in 1..5000 {
                len += step(backup);
                pieces.truncate(worth_keeping(&pieces, len));
                let offset = pieces.last().map_or(0, Stored::end);
                pieces.push(Stored {
                    name: String::new(),
                    offset,
                    len: len - offset,
                    digest: Digest::default(),
                });
                copied += len - offset;
                assert!(
                    pieces.len() <= 3 * MANY_PIECES && copied <= 5 * len,
                    "{backup}: {} {copied} {len}",
                    pieces.len()
                );
            }
        }
    }
}
