//! The calls of a [`Store`] that concern its files: flushes, compactions and checkpoints.

use super::{Store, side_files};
use crate::family::Family;
use crate::lock;
use crate::options::{Options, Treatment};
use crate::status::{Code, Result, Status};
use esker::Error;
use std::ops::Bound::{self, Included, Unbounded};
use std::path::Path;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::{Duration, Instant};

/// Both ends count.
fn closed<'a>(first: Option<&'a [u8]>, last: Option<&'a [u8]>) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    (first.map_or(Unbounded, Included), last.map_or(Unbounded, Included))
}

fn is_fixed(name: &str) -> Status {
    Code::NotSupported.with(format!("`{name}` cannot change while the store is open; open it again"))
}

impl Store {
    /// Writes the memtables of a family to tables, and waits for that.
    pub fn flush(&self, family: &Family) -> Result<()> {
        self.check_writable()?;
        Ok(family.keyspace.flush()?)
    }

    /// Waits until the listeners have had all notices so far. One of them may wait for the caller, so this
    /// gives up after ten seconds.
    pub fn wait_for_listeners(&self) {
        if self.check_origin().is_ok() {
            self.listeners.errands.wait_at_most(Duration::from_secs(10));
        }
    }

    /// Like [`flush`](Store::flush), but returns at once.
    pub fn begin_flush(&self, family: &Family) -> Result<()> {
        self.resume()?;
        if family.wanted.flush.swap(true, SeqCst) {
            return Ok(());
        }
        let (keyspace, wanted, log) =
            (family.keyspace.clone(), family.wanted.clone(), self.failure_log("a flush"));
        let added = self.flushes.add(move || {
            wanted.flush.store(false, SeqCst);
            let _ = keyspace.flush().inspect_err(log);
        });
        added.inspect_err(|_| family.wanted.flush.store(false, SeqCst))
    }

    fn failure_log(&self, work: &'static str) -> impl FnOnce(&Error) + use<> {
        let log = side_files::logger(&self.path, &self.options);
        move |error| {
            if !matches!(error, Error::Closed) {
                log(side_files::ERROR, &format!("{work} has failed: {error}"));
            }
        }
    }

    /// Fails if the store takes no writes. After a full disk it resumes by itself, and after other errors by
    /// a new opening.
    pub fn resume(&self) -> Result<()> {
        self.check_writable()?;
        match self.stats().read_only {
            Some(why) => Err(Code::Io.with(format!("the store is read-only: {why}"))),
            None => Ok(()),
        }
    }

    /// Reads all files. `Corruption` names the first damage.
    pub fn verify(&self) -> Result<()> {
        match self.db.verify()?.problems.first() {
            Some(problem) => Err(Code::Corruption.with(problem.to_string())),
            None => Ok(()),
        }
    }

    /// With `sync`, makes all logged writes survive a power loss. The operating system has them anyway.
    pub fn flush_log(&self, sync: bool) -> Result<()> {
        Ok(if sync && self.is_writable { self.db.sync_log() } else { Ok(()) }?)
    }

    /// Compacts the keys from `first` to `last` into the last level. An error is also logged, because the C
    /// interface drops it.
    pub fn compact(&self, family: &Family, first: Option<&[u8]>, last: Option<&[u8]>) -> Result<()> {
        self.check_writable()?;
        let goes_on = || *lock(&self.manual_pauses) <= 0;
        if goes_on() {
            self.without_fifo_pause(family, || {
                let compacted = family.keyspace.compact_while(closed(first, last), goes_on);
                Ok(compacted.inspect_err(self.failure_log("a compaction"))?)
            })?;
            self.wait_for_listeners();
        }
        if goes_on() {
            Ok(())
        } else {
            Err(Code::Incomplete.with("Manual compaction paused: enable it first"))
        }
    }

    /// The limits of a paused FIFO family hold only during `work`.
    fn without_fifo_pause(&self, family: &Family, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let definitions = lock(&self.definitions);
        let Some(resumed) = lock(&family.options).resumed_fifo() else {
            drop(definitions);
            return work();
        };
        family.keyspace.set_options(resumed.keyspace(family.ttl))?;
        work().and(family.change_options(|_| Ok(())))
    }

    /// Like [`compact`](Store::compact), but returns at once. It counts as background work, so a family that
    /// pauses that ignores it.
    pub fn suggest_compaction(
        &self,
        family: &Family,
        first: Option<&[u8]>,
        last: Option<&[u8]>,
    ) -> Result<()> {
        self.check_writable()?;
        let [first, last] = [first, last].map(|key| key.map(<[u8]>::to_vec));
        let mut pending = lock(&family.wanted.compaction);
        if let Some((least, greatest)) = pending.take() {
            *pending = Some((least.min(first), greatest.zip(last).map(|(a, b)| a.max(b))));
            return Ok(());
        }
        let (keyspace, wanted) = (family.keyspace.clone(), family.wanted.clone());
        let (is_stopping, log) = (self.is_stopping.clone(), self.failure_log("a compaction"));
        self.suggestions.add(move || {
            let goes_on = || !wanted.pause.load(SeqCst) && !is_stopping.load(SeqCst);
            let keys = lock(&wanted.compaction).take();
            if let Some((first, last)) = keys.filter(|_| goes_on()) {
                let _ = keyspace
                    .compact_while(closed(first.as_deref(), last.as_deref()), goes_on)
                    .inspect_err(log);
            }
        })?;
        *pending = Some((first, last));
        Ok(())
    }

    /// Makes calls of [`compact`](Store::compact) fail, also running ones after their current step, or undoes
    /// one such call.
    pub fn pause_manual_compaction(&self, yes: bool) {
        let mut pauses = lock(&self.manual_pauses);
        *pauses = if yes { pauses.saturating_add(1) } else { pauses.saturating_sub(1) };
    }

    /// Drops the tables that lie between `first` and `last`; see [`esker::Keyspace::drop_tables`].
    pub fn delete_files(&self, family: &Family, first: Option<&[u8]>, last: Option<&[u8]>) -> Result<()> {
        self.check_writable()?;
        Ok(family.keyspace.drop_tables(closed(first, last))?)
    }

    /// Waits until no flush or compaction is due. With `flush`, all memtables are.
    pub fn wait_for_compaction(&self, flush: bool, timeout: Option<Duration>) -> Result<()> {
        if !self.is_writable {
            return Ok(());
        }
        self.check_origin()?;
        if flush {
            self.db.flush()?;
        }
        let began = Instant::now();
        let left = || timeout.unwrap_or(Duration::MAX).saturating_sub(began.elapsed());
        let is_done = self.flushes.wait_at_most(left())
            && self.suggestions.wait_at_most(left())
            && self.db.wait_for_compaction(left())?
            && self.listeners.errands.wait_at_most(left());
        if is_done { Ok(()) } else { Err(Code::TimedOut.with("compactions are still running")) }
    }

    /// Prepares the end of a program that may not close the store. Flushes the writes that have no log, and
    /// begins no more compactions.
    pub fn stop_background_work(&self, waits: bool) -> Result<()> {
        self.check_origin()?;
        self.is_stopping.store(true, SeqCst);
        let families = Vec::from_iter(self.families().values().cloned());
        families.iter().try_for_each(|family| family.keyspace.set_compaction_paused(true))?;
        if self.has_unlogged.load(Relaxed) {
            self.db.flush()?;
        }
        if waits {
            self.db.pause_compaction()?;
            self.flushes.wait();
            self.suggestions.wait();
            self.listeners.errands.wait();
        }
        Ok(())
    }

    /// Stops the removal of files, or undoes one such call. Returns whether files are still kept.
    pub fn keep_files(&self, yes: bool) -> Result<bool> {
        self.check_writable()?;
        let mut kept = lock(&self.kept_files);
        if yes {
            kept.push(self.db.keep_files())
        } else {
            drop(kept.pop())
        }
        Ok(!kept.is_empty())
    }

    /// Changes options of a family, until the store is closed.
    pub fn set_options(&self, family: &Family, changes: &[(&str, &str)]) -> Result<()> {
        self.check_writable()?;
        if changes.is_empty() {
            return Err(Code::InvalidArgument.with("no option was given"));
        }
        if let Some((name, _)) =
            changes.iter().find(|(name, _)| ["merge_operator", "prefix_extractor"].contains(name))
        {
            return Err(is_fixed(name));
        }
        let _one = lock(&self.definitions);
        family.change_options(|options| {
            changes.iter().try_for_each(|(name, value)| options.set_checked(name.trim(), value.trim()))
        })?;
        self.record_options();
        Ok(())
    }

    /// Checks changes of the store's own options. Those that have an effect are fixed while it is open.
    pub fn set_store_options(&self, changes: &[(&str, &str)]) -> Result<()> {
        self.check_writable()?;
        for (name, value) in changes.iter().map(|(name, value)| (name.trim(), value.trim())) {
            let mut changed = Options::default();
            changed.set_checked(name, value)?;
            let is_same = changed.integer(name).is_some_and(|new| Some(new) == self.options.integer(name));
            if !is_same && Treatment::of(name) != Some(Treatment::Ignored) {
                return Err(is_fixed(name));
            }
        }
        Ok(())
    }

    /// Copies the store into a new directory, mostly by hard links. With `flush`, the copy needs no log.
    pub fn checkpoint(&self, to: &Path, flush: bool) -> Result<()> {
        if self.options.env.is_some() {
            return Err(Status::refused("checkpoints of a store in memory"));
        }
        if flush && self.is_writable && !to.exists() {
            self.db.flush()?;
        }
        self.db.checkpoint(to)?;
        self.record_options_in(to);
        Ok(())
    }
}
