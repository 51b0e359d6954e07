//! [`NewGeneration`]: adds files to the pool, and then the catalog that names them. Backups of stores and of
//! clusters share it.
//!
//! Content alone decides what is shared. A log segment grows between two backups, so it is stored in pieces:
//! those that the pool has, and one for the rest. An interrupted backup leaves complete pieces in the pool.
//! The next backup reuses them, and removes those that it does not need.

use super::catalog::{self, Catalog, GENERATIONS, Generation};
use super::digest::{Content, Digest};
use super::generations::Backups;
use super::notice::{Notice, lapsed, taken_by_removal};
use super::pool::{FILES, Listing, Pool, Stored};
use super::storage::Storage;
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::fs::DirLock;
use crate::fs::filename::FileName;
use crate::sync::std_lock;
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

/// The subdirectory that holds unfinished files during a backup.
const INCOMING: &str = "incoming";

/// This many pieces at the end of a file are joined, unless the first is larger than their average. Otherwise
/// each catalog would be longer than the one before. The copies of a byte then grow with the logarithm of the
/// number of backups of one segment: up to five in 5,000 backups.
const MANY_PIECES: usize = 64;

/// What a backup has done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupReport {
    /// The new generation.
    pub generation: Generation,
    /// How many files this backup added to the directory. The generation shares its other files with earlier
    /// backups.
    pub copied_files: u64,
    /// The total size of the added files in bytes.
    pub copied_bytes: u64,
}

/// How many numbers a backup to a bucket tries, while other backups take them first.
const MAX_NUMBERS: usize = 20;

/// A backup in progress. It has locked the directory, or has posted a notice in the bucket.
#[derive(Debug)]
pub(super) struct NewGeneration {
    pub(super) backups: Backups,
    /// In a bucket, another backup may take it first.
    pub(super) number: u64,
    /// The pieces that the pool had at the start, and that it may rely on.
    present: Listing,
    /// The files that a removal may take at any moment.
    condemned: BTreeSet<String>,
    copied_files: AtomicU64,
    copied_bytes: AtomicU64,
    _lock: Option<Box<dyn DirLock>>,
    presence: Arc<Mutex<Presence>>,
    pub(super) origin: Origin,
}

/// Keeps removals in a bucket away while a backup runs.
#[derive(Debug)]
struct Presence {
    notice: Option<Notice>,
    /// Whether a removal may have ignored the notice.
    has_lapsed: bool,
}

impl Presence {
    fn renew(&mut self, storage: &Storage) -> Result<()> {
        let new = Notice::of_backup(storage)?;
        if let Some(old) = &self.notice {
            self.has_lapsed |= !old.is_usable() || !old.stands()?;
        }
        self.notice = new;
        Ok(())
    }

    /// Returns a new notice under which `catalog` can be completed.
    fn renew_for(&mut self, catalog: &Catalog, storage: &Storage) -> Result<&Notice> {
        self.renew(storage)?;
        // A removal may have taken the first chunks of the archive, which no catalog lists.
        let notice = self.notice.as_ref().filter(|_| !self.has_lapsed || catalog.archive.is_none());
        notice.ok_or_else(|| storage.failed(GENERATIONS, "write")(lapsed()))
    }
}

/// Makes each progress of a transfer renew the notice when that is due.
fn renewing(storage: &Storage, presence: &Arc<Mutex<Presence>>) -> Storage {
    let (inner, presence) = (storage.clone(), Arc::downgrade(presence));
    let place = storage.place.clone().on_progress(move |bytes| {
        inner.note_progress(bytes as usize);
        let Some(presence) = presence.upgrade() else { return };
        let mut presence = std_lock(&presence);
        if presence.notice.as_ref().is_some_and(Notice::is_due_for_renewal) {
            // The next part tries again.
            let _ = presence.renew(&inner);
        }
    });
    Storage { place, ..storage.clone() }
}

/// The number after all `taken` ones. A catalog that a removal may still take keeps its number.
fn next_number(taken: &[u64], condemned: &BTreeSet<String>) -> Result<u64> {
    let condemned = condemned.iter().filter_map(|name| catalog::number_of(name));
    let last = condemned.chain(taken.last().copied()).max().unwrap_or(0);
    let none = || Error::invalid("backup", "no generation can follow the last one; use another directory");
    last.checked_add(1).ok_or_else(none)
}

impl NewGeneration {
    /// `marks` are further names that show that the place is meant for backups.
    pub(super) fn begin(storage: Storage, marks: &[&str]) -> Result<NewGeneration> {
        let (backups, _lock) = Backups::create(storage, marks)?;
        let (storage, notice) = (&backups.storage, Notice::of_backup(&backups.storage)?);
        let condemned = notice.as_ref().map(Notice::others).transpose()?.unwrap_or_default().condemned;
        let number = next_number(&backups.numbers()?, &condemned)?;
        if storage.bucket().is_none() {
            let (env, incoming) = (&*storage.env, storage.path(INCOMING));
            match env.remove_dir_all(&incoming) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(Error::io(&incoming, "remove", error));
                }
                _ => env.create_dir_all(&incoming).map_err(|error| Error::io(&incoming, "create", error))?,
            }
        }
        let mut present = backups.pool().list()?;
        present.retain(|file, len| {
            len.is_none_or(|len| len == file.len) && !condemned.contains(&file.full_name())
        });
        let presence = Arc::new(Mutex::new(Presence { notice, has_lapsed: false }));
        Ok(NewGeneration {
            backups: Backups::of(renewing(storage, &presence)),
            number,
            present,
            condemned,
            copied_files: AtomicU64::new(0),
            copied_bytes: AtomicU64::new(0),
            _lock,
            presence,
            origin: Origin::default(),
        })
    }

    /// Returns the pool's copy of a table whose digest is known. Checks only its length, because reading all
    /// tables would take as long as a full backup.
    pub(super) fn known(&self, name: &str, len: u64, digest: Digest) -> Option<Stored> {
        let table = Stored { name: name.to_owned(), offset: 0, len, digest };
        self.backups.pool().check_len(&self.present, &table).is_ok().then_some(table)
    }

    /// Returns the pieces of the file `name`. If the pool lacks its end, copies that and calls `check`, which
    /// verifies the original.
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
        let (content, count) = (rest(&pieces), self.copied_files.fetch_add(1, Relaxed));
        match pool.storage.bucket() {
            None => {
                let tmp = pool.storage.path(&format!("{INCOMING}/copy-{count}"));
                pieces.push(pool.copy_in(name, content, &tmp, check)?);
            }
            Some(bucket) => {
                let new = self.uncondemned_pieces(&pool, name, content)?;
                check()?;
                for piece in new {
                    pool.upload(&**bucket, &piece, file.from(piece.offset).up_to(piece.end()))?;
                    pieces.push(piece);
                }
            }
        }
        self.copied_bytes.fetch_add(content.len(), Relaxed);
        Ok(pieces)
    }

    /// Names `content` for a bucket, whose objects cannot be renamed. The delete of an interrupted removal
    /// may still arrive, so content whose name it lists becomes two pieces, which have other names.
    fn uncondemned_pieces(&self, pool: &Pool, name: &str, content: Content<'_>) -> Result<Vec<Stored>> {
        let (offset, len, digest) = (content.start, content.len(), pool.digest_of(content)?);
        let piece = Stored { name: name.to_owned(), offset, len, digest };
        if !self.condemned.contains(&piece.full_name()) {
            return Ok(vec![piece]);
        }
        if len < 2 {
            return Err(taken_by_removal(&pool.storage, &piece.full_name()));
        }
        let middle = offset + len / 2;
        let mut pieces = self.uncondemned_pieces(pool, name, content.up_to(middle))?;
        pieces.extend(self.uncondemned_pieces(pool, name, content.from(middle))?);
        Ok(pieces)
    }

    /// Finds the longest intact piece with which `rest` begins.
    fn shared_piece(&self, pool: &Pool, name: &str, rest: Content<'_>) -> Result<Option<Stored>> {
        let grows = matches!(FileName::parse(name), Some(FileName::Wal(_)));
        let shortest = if grows { rest.len().min(1) } else { rest.len() };
        let first =
            |len| Stored { name: name.to_owned(), offset: rest.start, len, digest: Digest::default() };
        for (piece, _) in self.present.range(first(shortest)..first(rest.len().saturating_add(1))).rev() {
            if pool.is_part_of(piece, rest)? {
                return Ok(Some(piece.clone()));
            }
        }
        Ok(None)
    }

    /// Writes the catalog. The caller should then [tidy](NewGeneration::tidy).
    pub(super) fn complete(&self, catalog: &mut Catalog) -> Result<BackupReport> {
        let storage = &self.backups.storage;
        if storage.bucket().is_none() {
            storage.sync(FILES).and_then(|()| catalog.write(storage))?;
        } else {
            self.complete_in_bucket(catalog)?;
        }
        Ok(BackupReport {
            generation: catalog.generation.clone(),
            copied_files: self.copied_files.load(Relaxed),
            copied_bytes: self.copied_bytes.load(Relaxed),
        })
    }

    /// Checks under a new notice that all files are there and will stay. So nothing depends on how long the
    /// copying took.
    fn complete_in_bucket(&self, catalog: &mut Catalog) -> Result<()> {
        let (storage, mut presence) = (&self.backups.storage, std_lock(&self.presence));
        let notice = presence.renew_for(catalog, storage)?;
        self.put_catalog(catalog, notice)?;
        // A removal that ends the notice after this check sees the catalog.
        if notice.stands()? {
            return Ok(());
        }
        let checked =
            presence.renew_for(catalog, storage).and_then(|notice| self.check_files(catalog, notice));
        checked.map(drop).inspect_err(|_| self.withdraw(catalog))
    }

    /// Removes a catalog that is known to lack a file. A whole one may have replaced older ones already.
    fn withdraw(&self, catalog: &Catalog) {
        let lacks_file = |listing: Listing| catalog.pieces().any(|file| !listing.contains_key(file));
        if self.backups.pool().list().is_ok_and(lacks_file) {
            // After a failure, removals and restores name the missing file.
            let _ = self.backups.delete(&[catalog.generation.number], &BTreeSet::new(), None);
        }
    }

    /// Checks that the files are there, and stay while `notice` stands. Returns the condemned names.
    fn check_files(&self, catalog: &Catalog, notice: &Notice) -> Result<BTreeSet<String>> {
        let pool = self.backups.pool();
        // In this order, whatever a removal has taken or may take is missing from the listing, or is
        // condemned.
        let (condemned, listing) = (notice.others()?.condemned, pool.list()?);
        let is_gone = |file: &&Stored| condemned.contains(&file.full_name()) || !listing.contains_key(file);
        if let Some(file) = catalog.pieces().find(is_gone) {
            return Err(taken_by_removal(&pool.storage, &file.full_name()));
        }
        catalog.pieces().try_for_each(|file| pool.check_len(&listing, file))?;
        Ok(condemned)
    }

    fn put_catalog(&self, catalog: &mut Catalog, notice: &Notice) -> Result<()> {
        let storage = &self.backups.storage;
        let mut first_unseen = self.number;
        for _ in 0..MAX_NUMBERS {
            let (taken, condemned) = (self.backups.numbers()?, self.check_files(catalog, notice)?);
            let mut unseen = taken.iter().filter(|&&number| number >= first_unseen);
            unseen.try_for_each(|&number| self.check_not_overtaken(&catalog.generation, number))?;
            first_unseen = next_number(&taken, &condemned)?;
            catalog.generation.number = first_unseen;
            let (name, text) = (catalog::full_name(catalog.generation.number), catalog.encode());
            match notice.send(|bucket| bucket.put_if_absent(&name, text.as_bytes())) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    // A repeated request can lose to its first attempt.
                    if storage.read(&name)?.is_some_and(|found| found == text) {
                        return Ok(());
                    }
                }
                written => return written.map_err(storage.failed(&name, "write")),
            }
        }
        let what = "other backups keep taking the next number; try again";
        Err(storage.failed(GENERATIONS, "write")(io::Error::new(io::ErrorKind::WouldBlock, what)))
    }

    /// Restores and removals take a higher number for a later state. So a backup gives way to a later one of
    /// its store that has finished first. But not to a continued generation, which a restore finds anyway,
    /// and which could overtake every slow backup.
    fn check_not_overtaken(&self, own: &Generation, number: u64) -> Result<()> {
        let storage = &self.backups.storage;
        let Some(Catalog { generation: other, .. }) = Catalog::read(storage, number)? else { return Ok(()) };
        let is_of_same = own.identity.is_some() && other.identity == own.identity;
        let is_later = (other.seqno, other.created_millis) > (own.seqno, own.created_millis);
        let can_replace = !other.is_continued && (own.is_partial || !other.is_partial);
        if is_of_same && is_later && can_replace {
            let what =
                format!("a later backup of the same data has finished first; use its generation {number}");
            return Err(storage.failed(GENERATIONS, "write")(io::Error::new(
                io::ErrorKind::WouldBlock,
                what,
            )));
        }
        Ok(())
    }

    /// Removes what earlier attempts have left in a directory, so that failures do not add up. If this backup
    /// has failed, it keeps the files of its `unfinished` catalog. In a bucket that would cost a request for
    /// each generation, so only removals do it.
    pub(super) fn tidy(&self, unfinished: Option<&Catalog>) -> Result<()> {
        if self.backups.storage.bucket().is_some() {
            return Ok(());
        }
        if unfinished.is_some() {
            self.backups.storage.sync(GENERATIONS)?;
        }
        self.backups.sweep(unfinished, &BTreeSet::new(), None)
    }
}

impl Drop for NewGeneration {
    fn drop(&mut self) {
        let storage = &self.backups.storage;
        if !self.origin.is_inherited() && storage.bucket().is_none() {
            // Ignore errors: the next backup removes this directory too.
            let _ = storage.env.remove_dir_all(&storage.path(INCOMING));
        }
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
