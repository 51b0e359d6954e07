//! Reads the files of generations, and finds those that are damaged.

use super::archive::{self, Chunk};
use super::catalog::Catalog;
use super::generations::Backups;
use super::lineage::Lineage;
use super::pool::Stored;
use super::reach::Reach;
use super::warning::RestoreWarning;
use crate::error::{Error, Result};
use crate::fs::LockMode;
use std::collections::btree_map::{BTreeMap, Entry};

/// What [`Backups::verify`] found.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct BackupCheck {
    /// The generations that can be restored, ascending.
    pub intact: Vec<u64>,
    /// The generations that cannot be restored.
    pub damaged: Vec<u64>,
    /// The number of intact files. A shared file is read and counted once.
    pub files: u64,
    /// The total size of the intact files in bytes.
    pub bytes: u64,
    /// An error for each file that is damaged, missing or unreadable.
    pub problems: Vec<Error>,
    /// Set if the latest log has no generation, so that no restore gets it. Only a check of all generations
    /// looks for that.
    pub orphaned_log: Option<RestoreWarning>,
}

impl BackupCheck {
    /// Whether all checked generations can be restored.
    pub fn is_intact(&self) -> bool {
        self.damaged.is_empty()
    }

    /// Counts a file by its length, or its problem. Returns whether it is intact.
    fn count(&mut self, read: Result<u64>) -> bool {
        match read {
            Ok(len) => (self.files, self.bytes) = (self.files + 1, self.bytes + len),
            Err(problem) => {
                self.problems.push(problem);
                return false;
            }
        }
        true
    }
}

impl Backups {
    /// Reads all files of a generation, or of all generations if `generation` is `None`, and compares their
    /// checksums. A [continued](crate::tools::Generation::is_continued) generation also needs the writes
    /// after it. One that is removed meanwhile is no damage.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation, or none at all. `Unsupported`, `Io`. Damage is not an error
    /// here: the result lists it.
    pub fn verify(&self, generation: Option<u64>) -> Result<BackupCheck> {
        let _lock = self.lock(LockMode::Shared)?;
        self.newest()?;
        let (mut check, mut checked) = (BackupCheck::default(), BTreeMap::new());
        let mut archives = BTreeMap::new();
        for number in generation.map_or_else(|| self.numbers(), |number| Ok(vec![number]))? {
            let earlier_problems = check.problems.len();
            let is_intact = match Catalog::read(&self.storage, number) {
                Ok(None) => false,
                Ok(Some(catalog)) => {
                    let has_files = self.verify_files(&catalog, &mut checked, &mut check)?;
                    self.verify_archive(&catalog, &mut archives, &mut check)? && has_files
                }
                Err(error) if error.is_corruption() => {
                    check.problems.push(error);
                    false
                }
                Err(error) => return Err(error),
            };
            if is_intact {
                check.intact.push(number);
            } else if self.numbers()?.contains(&number) {
                check.damaged.push(number);
            } else if generation.is_some() {
                return Err(self.no_generation(number));
            } else {
                // A bucket has no lock, and a removal has taken the generation meanwhile. What it lacked is
                // no damage.
                check.problems.truncate(earlier_problems);
                checked.retain(|_, is_intact| *is_intact);
                archives.retain(|_, last_lost| *last_lost == 0);
            }
        }
        if generation.is_none() && archive::list(&self.storage)?.iter().any(|id| !archives.contains_key(id)) {
            check.orphaned_log = self.orphaned_log()?;
        }
        Ok(check)
    }

    /// The numbers of the generations whose files all exist and have their lengths, ascending. This is much
    /// quicker than [`verify`](Backups::verify), because it reads only catalogs. It finds no changed byte,
    /// and does not check the writes after a continued generation.
    ///
    /// # Errors
    /// `Io`. A generation with a catalog that this version cannot read is left out.
    pub fn complete(&self) -> Result<Vec<u64>> {
        let pool = self.pool();
        let numbers = self.numbers()?;
        let listing = pool.list()?;
        let mut present = BTreeMap::new();
        let mut is_present = |file: &Stored| {
            *present.entry(file.clone()).or_insert_with(|| pool.check_len(&listing, file).is_ok())
        };
        let is_complete =
            |&number: &u64| self.catalog(number).is_ok_and(|catalog| catalog.pieces().all(&mut is_present));
        Ok(numbers.into_iter().filter(is_complete).collect())
    }

    /// Failed attempts and removals leave log behind too. That does not count once a history has passed it.
    fn orphaned_log(&self) -> Result<Option<RestoreWarning>> {
        let lineage = Lineage::read(self)?;
        let after_end = |tip: usize| {
            let timeline = &lineage.timelines[tip];
            lineage.orphan_after(timeline.points.values().next_back()?, u64::MAX)
        };
        Ok(lineage.tips().into_iter().map(after_end).reduce(Option::and).flatten())
    }

    /// Reads the files that are not `checked` yet. Returns whether all are intact.
    fn verify_files(
        &self,
        catalog: &Catalog,
        checked: &mut BTreeMap<Stored, bool>,
        check: &mut BackupCheck,
    ) -> Result<bool> {
        let (pool, mut new) = (self.pool(), Vec::from_iter(catalog.pieces()));
        new.retain(|&file| !checked.contains_key(file) && checked.insert(file.clone(), true).is_none());
        let outcomes = self.storage.for_each(&new, |file| self.damage_of(pool.read(file, |_, _| Ok(()))))?;
        for (file, outcome) in new.into_iter().zip(outcomes) {
            checked.insert(file.clone(), check.count(outcome.map(|()| file.len)));
        }
        Ok(catalog.pieces().all(|file| checked[file]))
    }

    /// Reads the archive after a generation, unless an earlier one has. `archives` has the last write of each
    /// that is damaged or missing.
    fn verify_archive(
        &self,
        catalog: &Catalog,
        archives: &mut BTreeMap<u128, u64>,
        check: &mut BackupCheck,
    ) -> Result<bool> {
        let (Some(id), seqno) = (catalog.archive, catalog.generation.seqno) else { return Ok(true) };
        if let Entry::Vacant(unread) = archives.entry(id) {
            let reach = Reach::read(&self.storage, id)?;
            let (mut chunks, mut last_lost) = (Chunk::list(&self.storage, id)?, 0);
            chunks.retain(|chunk| chunk.last > seqno);
            let outcomes = self.storage.for_each(&chunks, |one| self.damage_of(one.verify(&self.storage)))?;
            let mut reached = seqno;
            for (chunk, outcome) in chunks.iter().zip(outcomes) {
                if let Err(gap) = archive::check_follows(&self.storage, reached, chunk) {
                    check.problems.push(gap);
                    last_lost = chunk.first - 1;
                }
                if !check.count(outcome) {
                    last_lost = chunk.last;
                }
                reached = chunk.last;
            }
            if reached < reach.seqno {
                check.problems.push(archive::missing(&self.storage, id, reached + 1..=reach.seqno));
                last_lost = reach.seqno;
            }
            unread.insert(last_lost);
        }
        Ok(archives[&id] <= seqno)
    }

    /// A file that a device cannot read is damaged. A bucket that cannot be reached says nothing about its
    /// files.
    fn damage_of<T>(&self, read: Result<T>) -> Result<Result<T>> {
        match read {
            Err(error) if self.storage.bucket().is_some() && !error.is_corruption() => Err(error),
            read => Ok(read),
        }
    }
}
