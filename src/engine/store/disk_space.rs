//! What an open store knows about its disk: how much room there is, and what holds the rest.

use super::core::Core;
use crate::error::Error;
use crate::fs::filename::{FileName, KEPT_LOG};
use crate::keyspaces::KeyspaceState;
use crate::manifest::Version;
use crate::options::CompactionStrategy;
use crate::space::{Booking, Space, Usage};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A message looks for links to this many tables, so that it stays cheap.
const LOOKED_AT: usize = 16;

/// More idle keyspaces than this get no memtable within one allowance, unless it is by one batch.
const MORE_KEYSPACES: u64 = 1024;

/// The words between the cause and the list of what holds the space.
const HOLDERS: &str = "; tables take ";

fn size(bytes: u64) -> String {
    if bytes < 10 << 20 { format!("{} KiB", bytes >> 10) } else { format!("{} MiB", bytes >> 20) }
}

impl Core {
    pub(crate) fn usage(&self) -> Usage {
        let (keyspaces, has_replaced) = self
            .store
            .versions
            .with_state(|state| (state.keyspaces.len() as u64, !state.obsolete.is_empty()));
        let backpressure = &self.committer.backpressure;
        // In this order, a concurrent write or seal is counted twice rather than not at all.
        let taken = backpressure.taken_bytes();
        let unflushed = (backpressure.active_bytes() + backpressure.sealed_bytes()) as u64;
        let keyspaces = keyspaces.min(backpressure.memtables() as u64 + MORE_KEYSPACES);
        Usage { unflushed, taken, keyspaces, has_replaced }
    }

    /// The space on the store's disk. `None` if the environment does not know it, or the store keeps no
    /// reserve.
    pub(crate) fn space(&self) -> Option<Space> {
        if self.settings.reserve_space { self.store.disk.measure(self.usage()) } else { None }
    }

    /// See [`Disk::book_compaction`](crate::space::Disk::book_compaction).
    pub(crate) fn book_compaction(
        &self,
        choose: impl FnOnce(Option<Space>) -> Option<u64>,
    ) -> Option<Booking<'_>> {
        self.store.disk.book_compaction(self.settings.reserve_space.then(|| self.usage()), choose)
    }

    /// Like [`space`](Core::space), but first replenishes the reserve for a write of `bytes` bytes.
    pub(crate) fn replenish(&self, bytes: u64) -> Option<Space> {
        self.replenish_within(bytes, true)
    }

    /// The same. Unless the caller `may_wait` for a sync, the result may rest on a late report.
    pub(crate) fn replenish_within(&self, bytes: u64, may_wait: bool) -> Option<Space> {
        let (disk, mut space) = (&self.store.disk, None);
        if self.settings.reserve_space && !self.read_only {
            space = disk.replenish(self.usage(), bytes, may_wait.then(|| self.committer.log_bytes()));
        }
        // Without a floor, a new MANIFEST might not fit.
        let is_scarce = space.is_some_and(|space| space.usable > 0 && !space.is_enough_for(0));
        self.store.versions.is_space_scarce.store(is_scarce, Ordering::Relaxed);
        if disk.is_full() && space.is_none_or(|space| !self.still_refuses(&space)) && disk.note_room() {
            space.iter_mut().for_each(|space| space.is_full = false);
            // A FIFO limit may have had to leave what a rewrite can now shrink.
            self.all_keyspaces().iter().for_each(|keyspace| keyspace.kept_excess.store(0, Ordering::Relaxed));
            self.committer.workers.wake();
        }
        space
    }

    /// Whether the write that has found the disk full would still be refused. One that is very large for the
    /// disk does not count.
    pub(crate) fn still_refuses(&self, space: &Space) -> bool {
        !space.is_enough_for(self.store.disk.refused().min(space.margin))
    }

    /// See [`Stats::is_disk_full`](crate::stats::Stats::is_disk_full).
    pub(crate) fn is_disk_full(&self) -> bool {
        let health = &self.store.health;
        (health.is_short() && health.check_writable().is_err_and(|error| error.is_out_of_space()))
            || (self.store.disk.is_full() && self.space().is_some_and(|space| self.still_refuses(&space)))
    }

    /// The error for work that would take the reserve. `what` names that work.
    pub(crate) fn refusal(&self, what: &str) -> Error {
        let cause = io::Error::new(io::ErrorKind::StorageFull, format!("no room for {what}"));
        self.explain(Error::io(&self.store.dir, "write to", cause))
    }

    /// Lets an error for lack of space say what holds the space. Other errors stay as they are.
    #[cold]
    pub(crate) fn explain(&self, error: Error) -> Error {
        if !error.is_out_of_space() || error.to_string().contains(HOLDERS) {
            return error;
        }
        error.with_remark(self.holders())
    }

    fn holders(&self) -> String {
        let _survey = self.survey();
        let (env, dir) = (&self.store.env, &self.store.dir);
        let (tables, log) = (size(self.store.disk.table_bytes()), size(self.committer.log_bytes()));
        let mut parts = vec![format!("{HOLDERS}{tables} and the log {log}")];
        if let Some(Space { free, held, .. }) = self.space() {
            parts.push(format!("the reserve has {}, and {} are free", size(held), size(free)));
        }
        let replaced = self.store.versions.with_state(|state| state.obsolete.len());
        if replaced > 0 {
            parts.push(format!("replaced tables that wait for a cursor, a copy or `keep_files`: {replaced}"));
        }
        let keyspaces = self.all_keyspaces();
        if keyspaces.iter().any(|keyspace| !self.kept_versions(keyspace).is_empty()) {
            parts.push("an open range or cursor keeps old tables".to_owned());
        }
        if self.snapshots.count() > 0 {
            let count = self.snapshots.count();
            parts.push(format!(
                "snapshots or transactions that keep old values: {count} (a refused transaction counts \
                 itself)"
            ));
        }
        let versions = Vec::from_iter(keyspaces.iter().map(|keyspace| keyspace.version()));
        let oldest = versions.iter().filter_map(|version| version.runs().last()?.tables.first());
        if oldest.take(LOOKED_AT).any(|table| env.is_linked(&FileName::Table(table.file_number()).path(dir)))
        {
            parts.push("a checkpoint or another hard link keeps tables".to_owned());
        }
        if let kept @ 1.. = self.kept_log_size() {
            parts.push(format!("a continuous backup, a subscription or a feed keeps {} of log", size(kept)));
        }
        if let Some(paused) =
            keyspaces.iter().filter(|one| one.is_paused()).max_by_key(|one| one.version().bytes())
        {
            parts.push(format!("the compactions of `{}` are paused", paused.name()));
        }
        if let Some(fifo) =
            keyspaces.iter().find(|one| matches!(one.options().compaction, CompactionStrategy::Fifo { .. }))
        {
            parts.push(format!("`{}` is FIFO, and frees only whole tables", fifo.name()));
        }
        parts.join("; ")
    }

    /// The bytes of the files that only readers of the log need.
    fn kept_log_size(&self) -> u64 {
        let (env, folder) = (&self.store.env, self.store.dir.join(KEPT_LOG));
        let names = env.read_dir(&folder).unwrap_or_default();
        names.iter().filter_map(|name| env.file_len(&folder.join(name)).ok()).sum()
    }

    /// The earlier versions of a keyspace that readers hold for more than a moment.
    pub(crate) fn kept_versions(&self, keyspace: &KeyspaceState) -> Vec<Arc<Version>> {
        // Without threads, no reader ends while the store works.
        if self.committer.workers.stepped {
            keyspace.old_versions.all()
        } else {
            keyspace.old_versions.lasting()
        }
    }
}
