//! Chooses the generations to remove, and checks those that stay.

use super::catalog::{self, Catalog, Generation};
use super::generations::Backups;
use super::pool::Stored;
use super::sweep::Turn;
use super::verified::{verify, verify_once};
use crate::error::{Error, Result};
use crate::fs::LockMode;
use crate::sorted::FlatMap;
use crate::sync::std_lock;
use std::collections::BTreeSet;
use std::io;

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
    /// The newest generation of each store that loses one. While it exists, no old number is given out again.
    newest: FlatMap<u64, Generation>,
}

/// Which of the files that stay are read.
#[derive(Clone, Copy)]
enum Reading<'a> {
    All,
    /// Those that no earlier removal has read, until this function says to give up.
    New(&'a (dyn Fn() -> bool + Sync)),
}

impl Backups {
    /// Removes a generation, even a damaged one, and the files that no other generation needs. A crash leaves
    /// all other generations intact. While a backup to a bucket runs, the files stay until the next removal.
    ///
    /// # Errors
    /// `Invalid` if there is no such generation. `Corruption` or `Unsupported` if the catalog of another
    /// generation cannot be read: the given generation is still removed, but its files stay. `Io`.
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

    /// Removes all but the newest `count` generations of each store and cluster. Returns the numbers of the
    /// removed ones.
    ///
    /// The [identity](Generation::identity) tells whose a generation is, and not the path. A generation
    /// without one stays. A [partial](Generation::is_partial) generation never takes the place of a whole
    /// one. [Continued](Generation::is_continued) generations stay and do not count: their continuous backup
    /// removes them by age.
    ///
    /// Before a store loses a generation, its other ones are read and checked. In a bucket, no file is read
    /// twice.
    ///
    /// # Errors
    /// `Invalid` if `count` is 0. `Corruption` if a catalog is damaged, or if a file of a generation that
    /// would stay is missing or damaged. Nothing is removed then. `Unsupported`, `Io`.
    pub fn keep_newest(&self, count: usize) -> Result<Vec<u64>> {
        if count == 0 {
            return Err(Error::invalid(
                "keep",
                "at least 1 generation must stay; remove the last one by its number",
            ));
        }
        // For each identity, how many newer generations there are, and how many of them are whole.
        let mut newer = FlatMap::<u128, (usize, usize)>::new();
        let _lock = self.lock(LockMode::Exclusive)?;
        let reading = if self.storage.bucket().is_some() { Reading::New(&|| false) } else { Reading::All };
        let plan = self.plan(reading, |catalog| {
            let Generation { identity, is_partial, is_continued, .. } = catalog.generation;
            let Some(identity) = identity.filter(|_| !is_continued) else { return false };
            let (all, whole) = newer.entry(identity).or_default();
            let replacing = if is_partial { *all } else { *whole };
            *all += 1;
            *whole += usize::from(!is_partial);
            replacing >= count
        })?;
        self.carry_out(&plan, None).map(|()| plan.old)
    }

    /// Removes the generations of a continuous backup that `is_old` chooses, from the newest to the oldest.
    /// The long part needs no lock, so new generations go on meanwhile.
    ///
    /// Files without a catalog may be those of an unfinished copy of the place. So they stay until a
    /// generation is old, or the place `is_full`.
    pub(super) fn prune(
        &self,
        is_old: impl FnMut(&Catalog) -> bool,
        gives_up: &(dyn Fn() -> bool + Sync),
        is_full: bool,
        mut turn: Turn<'_>,
    ) -> Result<()> {
        let plan = self.plan(Reading::New(gives_up), is_old)?;
        if plan.old.is_empty() && !is_full {
            return Ok(());
        }
        let _turn = turn.take_if(|_| self.storage.bucket().is_none()).map(std_lock);
        let _lock = self.lock(LockMode::Exclusive)?;
        self.carry_out(&plan, turn)
    }

    /// The check may have taken hours, in which somebody may have removed what was to stay.
    fn carry_out(&self, plan: &Plan, turn: Turn<'_>) -> Result<()> {
        for (&number, newest) in &plan.newest {
            if Catalog::read(&self.storage, number)?.is_none_or(|catalog| catalog.generation != *newest) {
                let cause =
                    io::Error::new(io::ErrorKind::WouldBlock, "another removal has taken it; try again");
                return Err(self.storage.failed(&catalog::full_name(number), "keep")(cause));
            }
        }
        self.delete(&plan.old, &plan.archives, turn)
    }

    /// Asks `is_old` about each generation, from the newest to the oldest, and checks the others.
    fn plan(&self, reading: Reading<'_>, mut is_old: impl FnMut(&Catalog) -> bool) -> Result<Plan> {
        self.mark_ends()?;
        let mut plan = Plan::default();
        let mut unread = FlatMap::<Option<u128>, BTreeSet<Stored>>::new();
        let mut newest = FlatMap::new();
        self.for_each_catalog(|catalog| {
            let generation = &catalog.generation;
            let of_store = unread.entry(generation.identity).or_default();
            let kind = (generation.identity, generation.is_continued);
            let newest: &Generation = newest.entry(kind).or_insert_with(|| generation.clone());
            if is_old(&catalog) {
                plan.newest.insert(newest.number, newest.clone());
                plan.old.push(generation.number);
                plan.archives.extend(catalog.archive);
                plan.successors.extend(std::mem::take(of_store));
                return;
            }
            plan.kept.extend(catalog.pieces().cloned());
            // The backup of a cluster reads its new files, unless it lacks their key.
            if matches!(reading, Reading::All) || generation.nodes.is_empty() || generation.is_encrypted {
                of_store.extend(catalog.pieces().cloned());
            }
        })?;
        plan.old.reverse();
        loop {
            let Err(error) = self.check(&plan, reading) else { return Ok(plan) };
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

    fn check(&self, plan: &Plan, reading: Reading<'_>) -> Result<()> {
        let pool = self.pool();
        let listing = pool.list()?;
        plan.kept.iter().try_for_each(|file| pool.check_len(&listing, file))?;
        match reading {
            _ if plan.successors.is_empty() => Ok(()),
            Reading::All => verify(&pool, &plan.successors),
            Reading::New(gives_up) => verify_once(&pool, &plan.successors, &plan.kept, gives_up),
        }
    }
}
