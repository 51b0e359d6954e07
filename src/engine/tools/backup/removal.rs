//! Removes generations, and then the files that no other one needs.
//!
//! A directory is locked meanwhile. In a bucket, [notices](super::notice) keep removals and backups apart.

use super::catalog::{self, Catalog, GENERATIONS, Generation};
use super::generations::Backups;
use super::notice::Notice;
use super::pool::Stored;
use super::trail::{self, Stretch};
use crate::error::{Error, Result};
use crate::fs::LockMode;
use std::collections::{BTreeMap, BTreeSet};

impl Backups {
    /// Removes a generation, even a damaged one, and the files that no other generation needs. A crash leaves all other
    /// generations intact. While a backup to a bucket runs, the files stay until the next removal.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation. `Corruption` or `Unsupported` if the catalog of another generation cannot be
    /// read: the given generation is still removed, but its files stay. `Io`.
    pub fn remove(&self, generation: u64) -> Result<()> {
        let _lock = self.lock(LockMode::Exclusive)?;
        if !self.numbers()?.contains(&generation) {
            return Err(self.no_generation(generation));
        }
        let trail = self.catalog(generation).ok().and_then(|catalog| catalog.trail);
        self.remove_all(&[generation], &trail.into_iter().collect())
    }

    /// Removes all but the newest `count` generations of each store and cluster. Returns the numbers of the removed ones.
    ///
    /// The [identity](Generation::identity) tells whose a generation is, and not the path. A generation without one stays. A
    /// [partial](Generation::is_partial) generation never takes the place of a whole one.
    /// [Continued](Generation::is_continued) generations stay and do not count: their continuous backup removes them by age.
    ///
    /// # Errors
    /// `Invalid` if `count` is 0. `Corruption` if a catalog is damaged, or if a file of a generation that would stay is missing or
    /// has a wrong length. Nothing is removed then. `Unsupported`, `Io`.
    pub fn keep_newest(&self, count: usize) -> Result<Vec<u64>> {
        if count == 0 {
            return Err(Error::invalid(
                "keep",
                "at least 1 generation must stay; remove the last one by its number",
            ));
        }
        // For each identity, how many newer generations there are, and how many of them are whole.
        let mut newer = BTreeMap::<u128, (usize, usize)>::new();
        self.remove_if(|&Generation { identity, is_partial, is_continued, .. }| {
            let Some(identity) = identity.filter(|_| !is_continued) else { return false };
            let (all, whole) = newer.entry(identity).or_default();
            let replacing = if is_partial { *all } else { *whole };
            (*all, *whole) = (*all + 1, *whole + usize::from(!is_partial));
            replacing >= count
        })
    }

    /// Removes the continued generations of a store that no moment from `millis` on needs.
    pub(super) fn forget_before(&self, identity: u128, millis: u64) -> Result<Vec<u64>> {
        let mut has_earlier = false;
        self.remove_if(|generation| {
            let is_own = generation.is_continued && generation.identity == Some(identity);
            is_own && generation.created_millis <= millis && std::mem::replace(&mut has_earlier, true)
        })
    }

    /// Asks `is_old` about each generation, from the newest to the oldest. Returns the numbers of the removed ones.
    fn remove_if(&self, mut is_old: impl FnMut(&Generation) -> bool) -> Result<Vec<u64>> {
        let _lock = self.lock(LockMode::Exclusive)?;
        let (mut old, mut trails, mut needed) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        self.for_each_catalog(|catalog| {
            if is_old(&catalog.generation) {
                old.push(catalog.generation.number);
                trails.extend(catalog.trail);
            } else {
                needed.extend(catalog.pieces().cloned());
            }
        })?;
        old.reverse();
        let pool = self.pool();
        let listing = pool.list()?;
        if needed.iter().any(|file| !listing.contains_key(file)) {
            // In a bucket, another removal may have taken a generation meanwhile.
            let still_needed = self.needs()?.files;
            needed.retain(|file| still_needed.contains(file));
        }
        needed.iter().try_for_each(|file| pool.check_len(&listing, file))?;
        self.remove_all(&old, &trails).map(|()| old)
    }

    /// `trails` are those on which the generations lie.
    fn remove_all(&self, numbers: &[u64], trails: &BTreeSet<u128>) -> Result<()> {
        // A killed backup may have left a catalog whose directory entry is not durable. Sync the directory before removing
        // older catalogs.
        self.storage.sync(GENERATIONS)?;
        let names = Vec::from_iter(numbers.iter().map(|&number| catalog::full_name(number)));
        let notice = Notice::of_removal(&self.storage, &names)?;
        self.remove_files(&names, notice.as_ref())?;
        self.storage.sync(GENERATIONS)?;
        // A sweep would give way too, but its notice could fail that backup.
        if meets_backup(notice.as_ref())? {
            return Ok(());
        }
        drop(notice);
        self.sweep(None, trails)
    }

    /// Removes the files that neither a generation nor `unfinished` needs. Of the trails with generations, it looks only at `shortened`.
    /// The caller must hold the exclusive lock of a directory, and must have synced its catalogs.
    pub(super) fn sweep(&self, unfinished: Option<&Catalog>, shortened: &BTreeSet<u128>) -> Result<()> {
        let (mut files, trails) = (self.pool().list()?, trail::list(&self.storage)?);
        let mut needs = self.needs()?;
        needs.files.extend(unfinished.into_iter().flat_map(Catalog::pieces).cloned());
        files.retain(|file, _| !needs.files.contains(file));
        let mut stretches = Vec::new();
        for trail in &trails {
            if shortened.contains(trail) || !needs.trails.contains_key(trail) {
                stretches.extend(Stretch::list(&self.storage, *trail)?);
            }
        }
        let unused = |needs: &Needs| {
            let files = files.keys().filter(|file| !needs.files.contains(file)).map(Stored::full_name);
            let stretches = stretches.iter().filter(|stretch| !needs.has(stretch)).map(Stretch::full_name);
            Vec::from_iter(files.chain(stretches))
        };
        let mut names = unused(&needs);
        if self.storage.bucket().is_none() {
            self.remove_files(&names, None)?;
            return self.remove_folders(trails.into_iter().filter(|trail| !needs.trails.contains_key(trail)));
        }
        if names.is_empty() {
            return Ok(());
        }
        let notice = Notice::of_removal(&self.storage, &names)?;
        if meets_backup(notice.as_ref())? {
            return Ok(());
        }
        // A backup may have ended since the catalogs were read.
        let still_unused = BTreeSet::from_iter(unused(&self.needs()?));
        names.retain(|name| still_unused.contains(name));
        self.remove_files(&names, notice.as_ref())
    }

    fn needs(&self) -> Result<Needs> {
        let mut needs = Needs::default();
        self.for_each_catalog(|catalog| {
            needs.files.extend(catalog.pieces().cloned());
            if let Some(trail) = catalog.trail {
                let after = needs.trails.entry(trail).or_insert(u64::MAX);
                *after = catalog.generation.seqno.min(*after);
            }
        })?;
        Ok(needs)
    }

    /// A bucket needs a `notice` that lists the `names`.
    fn remove_files(&self, names: &[String], notice: Option<&Notice>) -> Result<()> {
        let storage = &self.storage;
        let remove = |name: &String| match notice {
            Some(notice) => notice.send(|bucket| bucket.delete(name)),
            None => storage.env.remove_file(&storage.path(name)),
        };
        storage.for_each(names, |name| remove(name).map_err(storage.failed(name, "remove"))).map(drop)
    }

    fn remove_folders(&self, trails: impl Iterator<Item = u128>) -> Result<()> {
        let storage = &self.storage;
        let remove = |name: String| {
            storage.env.remove_dir_all(&storage.path(&name)).map_err(storage.failed(&name, "remove"))
        };
        trails.map(trail::folder).try_for_each(remove)
    }
}

fn meets_backup(notice: Option<&Notice>) -> Result<bool> {
    notice.map_or(Ok(false), |notice| Ok(notice.others()?.has_backup))
}

/// What the generations need.
#[derive(Default)]
struct Needs {
    files: BTreeSet<Stored>,
    /// For each trail, the last write of its oldest generation.
    trails: BTreeMap<u128, u64>,
}

impl Needs {
    fn has(&self, stretch: &Stretch) -> bool {
        self.trails.get(&stretch.trail).is_some_and(|&after| stretch.last > after)
    }
}
