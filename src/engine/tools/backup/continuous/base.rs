//! [`Base`]: the last generation of the current archive, and the checks of the place that keep it valid.

use super::job::Job;
use crate::error::Result;
use crate::tools::backup::catalog::{self, Catalog, Generation};
use crate::tools::backup::pool::Pool;
use crate::tools::backup::reach::Reach;
use crate::tools::backup::storage::Storage;
use esker_table::SeqNo;
use std::time::Duration;

/// How often a check of the generation reads its whole catalog, which finds damage too.
const WHOLE_READ_EVERY: Duration = Duration::from_secs(60);

/// How often the [`Reach`] of a growing archive is recorded. With each chunk it would double the puts.
const RECORD_EVERY: Duration = Duration::from_secs(60);

/// How often the backup searches for a restored copy that has replaced its store, and for the files of its
/// generation.
const SEARCH_EVERY: Duration = Duration::from_secs(300);

/// See the head of this file. Times are those of the monotonic clock.
pub(super) struct Base {
    /// The id of the log archive that has the writes after the generation.
    pub(super) archive: u128,
    pub(super) generation: Generation,
    /// When the work on the generation began.
    pub(super) began_at: Duration,
    /// The last write that the archive had when the generation was last seen.
    pub(super) seen_with: SeqNo,
    /// When the catalog was written, or last read in full.
    pub(super) read_whole_at: Duration,
    /// How far a restore from this archive is known to get.
    pub(super) reach: Reach,
    /// The last write that the place knows of without the chunks, and the last attempt to raise that.
    recorded: SeqNo,
    recorded_at: Duration,
    /// Whether a restore would take a copy for the successor of this store. A new generation shows that the
    /// store still runs, and makes the two rivals.
    pub(super) is_replaced: bool,
    /// Whether a file of the generation is gone. A new generation brings it back, or does without it.
    pub(super) lacks_file: bool,
    /// The last search for such a copy, and the newest generation then.
    searched_at: Duration,
    newest_seen: u64,
}

impl Base {
    pub(super) fn new(job: &Job, archive: u128, generation: Generation, began_at: Duration) -> Base {
        let now = job.now();
        Base {
            archive,
            began_at,
            seen_with: generation.seqno,
            read_whole_at: now,
            reach: Reach::default(),
            recorded: generation.seqno,
            recorded_at: now,
            is_replaced: false,
            lacks_file: false,
            searched_at: now,
            newest_seen: generation.number,
            generation,
        }
    }

    /// Whether its catalog is neither removed nor found damaged. The end of the backup is the last chance to
    /// replace a lost file, so its files count too then.
    pub(super) fn is_there(&mut self, job: &Job) -> Result<bool> {
        let (storage, now) = (&job.storage, job.now());
        if job.signals.is_finishing()
            && check_files(storage, self.generation.number).is_err_and(|error| error.is_corruption())
        {
            return Ok(false);
        }
        if now.saturating_sub(self.read_whole_at) < WHOLE_READ_EVERY {
            return catalog::is_in_archive(storage, &self.generation, self.archive);
        }
        let catalog = intact_catalog(storage, self.generation.number)?;
        self.read_whole_at = now;
        Ok(catalog.is_some_and(|catalog| catalog.archive == Some(self.archive)))
    }

    /// Records the reach of the archive, if that is due.
    pub(super) fn record_reach(&mut self, job: &Job) -> Result<()> {
        let is_due = self.reach.seqno > self.recorded && job.has_passed(RECORD_EVERY, Some(self.recorded_at));
        if (!is_due && !job.signals.is_finishing()) || self.reach == Reach::default() {
            return Ok(());
        }
        self.recorded_at = job.now();
        // In a place that was emptied, the file would be taken for a stranger's.
        if catalog::is_in_archive(&job.storage, &self.generation, self.archive)? {
            self.reach.write(&job.storage, self.archive)?;
            self.recorded = self.reach.seqno;
        }
        Ok(())
    }

    /// Begins to find out whether the store [is replaced](Base::is_replaced), if a search is due.
    pub(super) fn begin_search(&mut self, job: &Job) -> Option<SuccessorSearch> {
        if !job.has_passed(SEARCH_EVERY, Some(self.searched_at)) || job.signals.is_finishing() {
            return None;
        }
        self.searched_at = job.now();
        Some(SuccessorSearch {
            identity: self.generation.identity,
            seqno: self.seen_with,
            newest_seen: self.newest_seen,
        })
    }

    /// Takes the result of [`SuccessorSearch::run`].
    pub(super) fn end_search(&mut self, (is_replaced, newest): (bool, u64)) {
        self.is_replaced |= is_replaced;
        self.newest_seen = newest;
    }
}

/// A search for a restored copy that knows all writes of a store.
pub(super) struct SuccessorSearch {
    identity: Option<u128>,
    seqno: SeqNo,
    newest_seen: u64,
}

impl SuccessorSearch {
    /// Returns whether there is such a copy, and the number of the newest generation.
    pub(super) fn run(&self, storage: &Storage) -> Result<(bool, u64)> {
        let numbers = catalog::list(storage)?;
        let mut is_replaced = false;
        for &number in numbers.iter().filter(|&&number| number > self.newest_seen) {
            let parent = intact_catalog(storage, number)?.and_then(|catalog| catalog.generation.parent);
            is_replaced |= parent
                .is_some_and(|parent| parent.identity == self.identity && parent.known_seqno >= self.seqno);
        }
        Ok((is_replaced, numbers.last().copied().unwrap_or(0)))
    }
}

/// Checks that the files of a generation are there. A generation that is gone has none.
///
/// # Errors
/// `Corruption` names the first one that is not. `Io`.
pub(super) fn check_files(storage: &Storage, number: u64) -> Result<()> {
    let Some(catalog) = intact_catalog(storage, number)? else { return Ok(()) };
    let pool = Pool { storage: storage.clone() };
    let listing = pool.list()?;
    catalog.pieces().try_for_each(|file| pool.check_len(&listing, file))
}

fn intact_catalog(storage: &Storage, number: u64) -> Result<Option<Catalog>> {
    match Catalog::read(storage, number) {
        Err(error) if error.is_corruption() => Ok(None),
        read => read,
    }
}
