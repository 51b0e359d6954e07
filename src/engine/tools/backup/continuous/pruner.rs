//! [`Pruner`]: removes what is older than a continuous backup keeps, and looks for rival histories. It reads
//! all catalogs, so it runs beside the shipping.

use super::ages::Ages;
use super::job::Job;
use crate::error::{Error, Result};
use crate::fs::Background;
use crate::sync::std_lock;
use crate::tools::backup::catalog::Catalog;
use crate::tools::backup::generations::Backups;
use crate::tools::backup::lineage::Lineage;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// The pause after a failure, or while the place is full.
const RETRY_PAUSE: Duration = Duration::from_secs(300);

/// The end of the backup interrupts a pruning only after this time, so that a program that runs briefly gets
/// on.
const MIN_CHECK: Duration = Duration::from_secs(5);

/// See the head of this file. Times are those of the monotonic clock.
pub(super) struct Pruner {
    job: Arc<Job>,
    ages: Ages,
    /// When the last pruning began.
    began_at: Option<Duration>,
    /// Whether a generation has come since. An idle store needs no pruning.
    has_news: bool,
    thread: Option<JoinHandle<()>>,
}

impl Pruner {
    pub(super) fn new(job: Arc<Job>) -> Pruner {
        let ages = Ages::new(job.now(), job.storage.env.now_millis(), job.identity_file().saved());
        Pruner { job, ages, began_at: None, has_news: false, thread: None }
    }

    pub(super) fn note_generation(&mut self, number: u64) {
        let made_at = &mut self.ages.made_at;
        // Higher numbers are of removed generations.
        made_at.split_off(&number);
        made_at.insert(number, self.job.now());
        // Only the newest of the old ones decides anything.
        let is_old = |at: &Duration| self.job.has_passed(self.job.options.keep_for, Some(*at));
        while made_at.values().nth(1).is_some_and(is_old) {
            made_at.pop_first();
        }
        self.has_news = true;
    }

    /// Begins a pruning if one is due. A place that `is_full` cannot wait for a new generation.
    pub(super) fn step(&mut self, is_full: bool) {
        if self.thread.as_ref().is_some_and(|thread| !thread.is_finished()) || !self.is_due(is_full) {
            return;
        }
        self.began_at = Some(self.job.now());
        self.has_news = false;
        let job = self.job.clone();
        let ages = self.ages.clone();
        let env = &self.job.storage.env;
        let has_threads = env.background() != Background::Stepped;
        self.thread = has_threads
            .then(|| env.spawn("esker-prune", Box::new(move || run(&job, &ages, is_full))).ok())
            .flatten();
        if self.thread.is_none() {
            run(&self.job, &self.ages, is_full);
        }
    }

    fn is_due(&self, is_full: bool) -> bool {
        let job = &self.job;
        let Some(lag) = job.lag.upgrade() else { return false };
        let lag = std_lock(&lag);
        if is_full || lag.pruning_error.is_some() {
            return job.has_passed(RETRY_PAUSE, self.began_at);
        }
        // From then on, all generations of earlier runs are known to be old.
        let proven_at = self.ages.started_at.saturating_add(job.options.keep_for);
        if self.ages.started_as.is_some()
            && self.began_at.is_some_and(|at| at < proven_at)
            && job.now() >= proven_at
        {
            return true;
        }
        (self.has_news || !lag.stats.rivals.is_empty())
            && job.has_passed(job.options.generation_interval, self.began_at)
    }

    /// Waits for a pruning that is running.
    pub(super) fn join(&mut self) {
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// A failure loses nothing, but lets the place grow without bound.
fn run(job: &Job, ages: &Ages, is_full: bool) {
    let failure = prune(job, ages, is_full).err().filter(|error| !matches!(error, Error::Closed));
    let failure = failure.map(|error| format!("old backups were not removed: {error}"));
    failure.iter().for_each(|text| job.core.store.events.report(text));
    job.show(|lag| lag.pruning_error = failure);
}

fn prune(job: &Job, ages: &Ages, is_full: bool) -> Result<()> {
    let backups = Backups::open_in(job.storage.env.clone(), job.storage.place.clone())?;
    let file = job.identity_file();
    let has_twin = |id| {
        let (count, _) = backups.last_backed_up(id, |_| true)?.unwrap_or_default();
        Ok(file.past(id)?.is_some_and(|(own, openings)| !openings.has_used(own, count)))
    };
    let (Some(own), _) = file.next(false, has_twin)? else {
        return Ok(());
    };
    let mut age_of = ages.at(job.now());
    let mut stores = BTreeSet::new();
    // The count of the generation with which the oldest moment that must stay begins.
    let mut first_needed = None;
    let is_old = |Catalog { generation, identity, .. }: &Catalog| {
        stores.insert(generation.identity);
        let Some(identity) = identity.filter(|identity| generation.is_continued && identity.id == own.id)
        else {
            return false;
        };
        if first_needed.is_none()
            && age_of(generation.number, identity, generation.created_millis) >= job.options.keep_for
        {
            first_needed = Some(identity.count);
            return false;
        }
        // A catalog may arrive after that of a later backup.
        first_needed.is_some_and(|count| identity.count <= count)
    };
    let began_at = job.now();
    let gives_up = || job.signals.is_stopped() && job.has_passed(MIN_CHECK, Some(began_at));
    let pruned = backups.prune(is_old, &gives_up, is_full, Some(&job.turn));
    if stores.len() > 1 {
        note_rivals(job, &Lineage::read(&backups)?, own.id);
    } else if pruned.is_ok() {
        job.show(|lag| lag.stats.rivals.clear());
    }
    pruned
}

fn note_rivals(job: &Job, lineage: &Lineage, own: u128) {
    let tips = lineage.tips().into_iter().map(|tip| &lineage.timelines[tip]);
    let others = tips.filter(|tip| tip.entries[0].generation.identity != Some(own));
    let rivals = Vec::from_iter(others.map(|tip| tip.number()));
    let before = job.show(|lag| std::mem::replace(&mut lag.stats.rivals, rivals.clone()));
    if !rivals.is_empty() && before.is_none_or(|before| before.is_empty()) {
        job.core.store.events.report(&format_args!(
            "{} has the history of another store, whose writes this one lacks; see `esker backup list`",
            job.storage.place
        ));
    }
}
