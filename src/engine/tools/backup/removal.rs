//! Chooses the generations to remove, and checks those that stay.

use super::catalog::{Catalog, Generation};
use super::generations::Backups;
use super::pool::Stored;
use super::sweep::Turn;
use super::verified::{verify, verify_once};
use crate::error::{Error, Result};
use crate::fs::LockMode;
use crate::sync::std_lock;
use std::collections::{BTreeMap, BTreeSet};

/// What a removal by rule takes, and what it leaves.
#[derive(Default)]
struct Plan {
    /// Ascending.
    old: Vec<u64>,
    /// The archives of the old generations.
    archives: BTreeSet<u128>,
    /// The files of all other generations.
    kept: BTreeSet<Stored>,
    /// Those of them that take the place of the old ones.
    successors: BTreeSet<Stored>,
}

impl Backups {
    /// Removes a generation, even a damaged one, and the files that no other generation needs. A crash leaves all other
    /// generations intact. While a backup to a bucket runs, the files stay until the next removal.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation. `Corruption` or `Unsupported` if the catalog of another generation cannot be
    /// read: the given generation is still removed, but its files stay. `Io`.
    pub fn remove(&self, generation: u64) -> Result<()> {
        self.remove_many(&[generation])
    }

    /// Like [`remove`](Backups::remove) for each of `generations`, at about the cost of one.
    ///
    /// # Errors
    /// Those of [`remove`](Backups::remove). Nothing is removed unless all exist.
    pub fn remove_many(&self, generations: &[u64]) -> Result<()> {
        let _lock = self.lock(LockMode::Exclusive)?;
        self.mark_ends()?;
        let existing = self.numbers()?;
        let numbers = Vec::from_iter(BTreeSet::from_iter(generations.iter().copied()));
        if let Some(absent) = numbers.iter().find(|number| existing.binary_search(number).is_err()) {
            return Err(self.no_generation(*absent));
        }
        let archive_of = |&number: &u64| Ok(self.catalog(number).ok().and_then(|catalog| catalog.archive));
        let archives = self.storage.for_each(&numbers, archive_of)?;
        self.delete(&numbers, &archives.into_iter().flatten().collect(), None)
    }

    /// Removes all but the newest `count` generations of each store and cluster. Returns the numbers of the removed ones.
    ///
    /// The [identity](Generation::identity) tells whose a generation is, and not the path. A generation without one stays. A
    /// [partial](Generation::is_partial) generation never takes the place of a whole one.
    /// [Continued](Generation::is_continued) generations stay and do not count: their continuous backup removes them by age.
    ///
    /// Before a store loses a generation, its other ones are read and checked. In a bucket, no file is read twice.
    ///
    /// # Errors
    /// `Invalid` if `count` is 0. `Corruption` if a catalog is damaged, or if a file of a generation that would stay is missing or
    /// damaged. Nothing is removed then. `Unsupported`, `Io`.
    pub fn keep_newest(&self, count: usize) -> Result<Vec<u64>> {
        if count == 0 {
            return Err(Error::invalid(
                "keep",
                "at least 1 generation must stay; remove the last one by its number",
            ));
        }
        // For each identity, how many newer generations there are, and how many of them are whole.
        let mut newer = BTreeMap::<u128, (usize, usize)>::new();
        let _lock = self.lock(LockMode::Exclusive)?;
        let plan = self.plan(self.storage.bucket().is_some(), |catalog| {
            let Generation { identity, is_partial, is_continued, .. } = catalog.generation;
            let Some(identity) = identity.filter(|_| !is_continued) else { return false };
            let (all, whole) = newer.entry(identity).or_default();
            let replacing = if is_partial { *all } else { *whole };
            *all += 1;
            *whole += usize::from(!is_partial);
            replacing >= count
        })?;
        self.delete(&plan.old, &plan.archives, None).map(|()| plan.old)
    }

    /// Removes the generations of a continuous backup that `is_old` chooses, from the newest to the oldest. The
    /// long part needs no lock, so new generations go on meanwhile.
    pub(super) fn prune(&self, is_old: impl FnMut(&Catalog) -> bool, mut turn: Turn<'_>) -> Result<()> {
        let plan = self.plan(true, is_old)?;
        let _turn = turn.take_if(|_| self.storage.bucket().is_none()).map(std_lock);
        let _lock = self.lock(LockMode::Exclusive)?;
        self.delete(&plan.old, &plan.archives, turn)
    }

    /// Asks `is_old` about each generation, from the newest to the oldest, and checks the others. If it
    /// `trusts_earlier` checks, it reads only the files that are new since.
    fn plan(&self, trusts_earlier: bool, mut is_old: impl FnMut(&Catalog) -> bool) -> Result<Plan> {
        self.mark_ends()?;
        let mut plan = Plan::default();
        let mut unread = BTreeMap::<Option<u128>, BTreeSet<Stored>>::new();
        self.for_each_catalog(|catalog| {
            let generation = &catalog.generation;
            let of_store = unread.entry(generation.identity).or_default();
            if is_old(&catalog) {
                plan.old.push(generation.number);
                plan.archives.extend(catalog.archive);
                plan.successors.extend(std::mem::take(of_store));
                return;
            }
            plan.kept.extend(catalog.pieces().cloned());
            // The backup of a cluster reads its new files, unless it lacks their key.
            if !trusts_earlier || generation.nodes.is_empty() || generation.is_encrypted {
                of_store.extend(catalog.pieces().cloned());
            }
        })?;
        plan.old.reverse();
        loop {
            let Err(error) = self.check(&plan, trusts_earlier) else { return Ok(plan) };
            if !error.is_corruption() {
                return Err(error);
            }
            // Another removal may have taken a generation meanwhile.
            let needed = self.needs()?.files;
            if plan.kept.is_subset(&needed) {
                return Err(error);
            }
            plan.kept.retain(|file| needed.contains(file));
            plan.successors.retain(|file| needed.contains(file));
        }
    }

    fn check(&self, plan: &Plan, trusts_earlier: bool) -> Result<()> {
        let pool = self.pool();
        let listing = pool.list()?;
        plan.kept.iter().try_for_each(|file| pool.check_len(&listing, file))?;
        if trusts_earlier && !plan.successors.is_empty() {
            verify_once(&pool, &plan.successors, &plan.kept)
        } else {
            verify(&pool, &plan.successors)
        }
    }
}
