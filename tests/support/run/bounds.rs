//! Bounds of what a store uses: memory, descriptors, threads and disk space.

use super::halt::{Check, ensure};
use super::writes::stored_size;
use super::{DIR, World};
use crate::model::short;
use crate::settings::{AMPLE_TABLES, Workers};
use crate::tally::{call, count};
use esker::stats::KeyspaceStats;
use esker::{Db, Keyspace};
use std::time::{Duration, Instant};

/// A pool that holds a closed store for this long never lets go.
const POOL_PATIENCE: Duration = Duration::from_secs(60);

/// The most bytes that a table needs beside its entries.
pub(super) const TABLE_OVERHEAD: u64 = 2048;

/// The descriptors that a store may hold beside those of its tables, feeds and log.
const OWN_DESCRIPTORS: u64 = 5;

/// The most segments of the log that wait open for their sync.
const OPEN_SEGMENTS: u64 = 64;

/// A failure may leave these small files. Their next writing replaces them.
const SIDE_FILES: [&str; 7] = [
    "KEYS.tmp",
    "KEYS.copy.tmp",
    "CHANGES.tmp",
    "CHECKSUMS.tmp",
    "SCRUB.tmp",
    "STORE-ID.tmp",
    "STORE-ORIGIN.tmp",
];

fn tables(stats: &KeyspaceStats) -> u64 {
    stats.levels.iter().map(|level| level.tables).sum::<u64>() + stats.value_tables
}

/// The bytes of a keyspace's tables, with the long values that they point to.
pub(super) fn table_bytes(handle: &Keyspace) -> Check<u64> {
    Ok(handle.keyspace_stats()?.levels.iter().map(|level| level.bytes).sum())
}

impl World {
    /// Whether nothing but the store itself has a reason to keep a file.
    pub(super) fn is_undisturbed(&self) -> bool {
        let is_held =
            !self.held.cursors.is_empty() || !self.held.ranges.is_empty() || self.held.files.is_some();
        !is_held && !self.has_failed() && self.store.workers == Workers::Stepped
    }

    /// The bounds that hold between any two calls.
    pub(super) fn check_bounds(&self) -> Check {
        let (stats, budget) = (self.db()?.stats(), self.store.memory as u64);
        ensure!(
            stats.read_only.is_none() || self.has_failed(),
            "the store has become read-only: {:?}",
            stats.read_only
        );
        // A commit always fits into a memtable, however full the others are.
        let commit = self.keyspaces().map(|(_, open, _)| open.largest_entry).fold(budget / 2, u64::max);
        let (memtables, cache) = (stats.memtable_bytes + stats.sealed_bytes, stats.cache_bytes);
        ensure!(
            memtables + cache <= budget.max(self.replayed_bytes + budget / 2) + commit || self.has_failed(),
            "memtables take {memtables} bytes and the cache {cache}, with a budget of {budget}"
        );
        let most = if let Workers::Threads(threads) = self.store.workers { threads + 1 } else { 0 };
        ensure!(self.env.threads() <= most, "{} threads run, not {most}", self.env.threads());
        // Cursors and ranges keep the snapshots from which they were created.
        let (live, held) = (self.held.snapshots.len(), self.held.cursors.len() + self.held.ranges.len());
        ensure!(
            (live..=live + held).contains(&(stats.snapshots as usize)),
            "{live} snapshots are alive, not {}",
            stats.snapshots
        );
        if self.is_undisturbed() && self.reader.is_none() {
            let (live, quota) =
                (stats.keyspaces.iter().map(tables).sum::<u64>(), self.store.open_tables as u64);
            ensure!(
                stats.open_tables <= 2 * quota,
                "{} tables are open, with a quota of {quota}",
                stats.open_tables
            );
            // With a small quota, even few tables may have been opened while none could be resident.
            let are_all_mapped =
                !self.store.pread && !self.store.small && self.store.open_tables == AMPLE_TABLES;
            let of_tables = if are_all_mapped { 0 } else { live.min(quota) };
            let (open, most) = (
                self.env.descriptors() as u64,
                of_tables
                    + self.held.feeds.len() as u64
                    + u64::from(self.held.continuous.is_some())
                    + stats.wal_segments.min(OPEN_SEGMENTS)
                    + OWN_DESCRIPTORS,
            );
            ensure!(open <= most, "{open} descriptors are open, not {most} at most");
        }
        Ok(())
    }

    /// A store that has ended holds nothing.
    pub(super) fn check_released(&self) -> Check {
        ensure!(self.env.threads() == 0, "threads outlive their store");
        if self.reader.is_some() {
            return Ok(());
        }
        // A thread of a pool may be the last to let go, also of an earlier opening.
        let began = Instant::now();
        while self.had_pool && self.env.descriptors() > 0 && began.elapsed() < POOL_PATIENCE {
            std::thread::sleep(Duration::from_millis(1));
        }
        ensure!(self.env.descriptors() == 0, "{} descriptors outlive their store", self.env.descriptors());
        Ok(())
    }

    /// The number and the bytes of the store's files whose names contain `part`.
    pub(super) fn files_with(&self, part: &str) -> (u64, u64) {
        let (files, prefix) = (self.env.files(), format!("/{DIR}/"));
        let is_meant = |path: &str| {
            path.strip_prefix(&prefix).is_some_and(|name| name.contains(part) && !name.starts_with("lost/"))
        };
        files
            .iter()
            .filter(|(path, _)| is_meant(path))
            .fold((0, 0), |(files, bytes), (_, len)| (files + 1, bytes + len))
    }

    /// Whether the store has a file that holds several tables.
    fn has_bundles(&self) -> bool {
        let is_bundle = |path: &str| {
            path.strip_prefix(&format!("/{DIR}/"))
                .is_some_and(|name| name.ends_with(".sst") && !name.contains('/'))
                && self.env.read_file(path).is_ok_and(|bytes| bytes.starts_with(b"esker bundle"))
        };
        self.env.files().iter().any(|(path, _)| is_bundle(path))
    }

    /// The directory must have the live tables and no leftover files.
    pub(super) fn check_files(&self) -> Check {
        let live: u64 = self.db()?.stats().keyspaces.iter().map(tables).sum();
        let files = if self.has_bundles() { call!(Db::table_files(self.db()?)) } else { live };
        let found = [".sst", ".tmp", ".spill", "MANIFEST", ".mirror"].map(|part| self.files_with(part).0);
        let of_side_files = SIDE_FILES.iter().map(|name| self.files_with(name).0).sum();
        ensure!(
            !self.is_undisturbed() || found == [files, of_side_files, 0, 1, 1],
            "{live} tables are live, in {files} files, but the disk holds {:?}",
            self.env.files()
        );
        Ok(())
    }

    /// The bounds that hold once background work is done.
    pub(super) fn check_at_rest(&self) -> Check {
        let mut most = 0;
        for (number, open, _) in self.keyspaces() {
            let Some(handle) = &open.handle else { continue };
            let (bytes, limit) = (table_bytes(handle)?, open.choice.most_bytes().unwrap_or(u64::MAX));
            // An entry stays if less than three quarters of the limit would be left without it.
            ensure!(
                bytes <= limit.max(limit / 4 * 3 + open.largest_entry + TABLE_OVERHEAD),
                "keyspace {number} has {bytes} bytes of tables, and a limit of {limit}"
            );
            let overhead =
                tables(&handle.keyspace_stats()?) * (TABLE_OVERHEAD + stored_size(open.longest_key, 0));
            // Only a paused keyspace still has work at rest.
            let dead = handle.keyspace_stats()?.dead_value_bytes;
            ensure!(
                dead <= bytes + overhead || handle.compaction_due().is_some(),
                "keyspace {number} keeps {dead} bytes of dead values beside {bytes} others"
            );
            most += open.written_bytes + overhead;
        }
        if !self.is_undisturbed() {
            return Ok(());
        }
        let ((_, in_tables), (_, in_log)) = (self.files_with(".sst"), self.files_with(".wal"));
        ensure!(in_tables <= most, "tables take {in_tables} bytes at rest, not {most} at most");
        let most = 2 * (self.store.memory as u64 + self.store.segment);
        ensure!(
            in_log <= most || self.is_followed() || self.held.continuous.is_some(),
            "the log takes {in_log} bytes at rest, not {most} at most"
        );
        self.check_files()
    }

    /// After a full compaction without snapshots, there must be one entry for each key and nothing else.
    pub(super) fn check_compacted(&mut self, keyspace: usize) -> Check {
        let Some(handle) = self.handle(keyspace) else { return Ok(()) };
        let (stats, snapshots) = (handle.keyspace_stats()?, self.db()?.stats().snapshots);
        let (Some(open), Some(tree)) = (&mut self.open[keyspace], &self.state.trees[keyspace]) else {
            return Ok(());
        };
        if !open.choice.compacts_fully() || snapshots > 0 {
            return Ok(());
        }
        let deletes: u64 = stats.levels.iter().map(|level| level.deletes + level.range_deletes).sum();
        let (entries, dead, live) = (stats.entries as usize, stats.dead_value_bytes, tree.map.len());
        // Under a time to live, each operand expires by itself.
        let parts: usize = tree.map.values().map(|held| held.parts.len()).sum();
        let most = if open.liberties.ttl.is_some() { parts } else { live };
        ensure!(
            (live..=most).contains(&entries) && deletes + dead == 0,
            "a full compaction of {live} keys leaves {entries} entries, {deletes} deletes, {dead} dead bytes"
        );
        open.written_bytes = tree
            .map
            .iter()
            .map(|(key, held)| {
                stored_size(key.len(), held.bytes().len())
                    + (held.parts.len() as u64 - 1) * stored_size(key.len(), 0)
            })
            .sum();
        for (key, held) in tree.map.iter().filter(|_| !open.had_limit) {
            ensure!(
                held.is_settled(key, open.choice.liberties()),
                "a full compaction leaves {} = {held:?} as it is",
                short(key)
            );
        }
        Ok(())
    }

    /// Counts what the store has done since it was opened.
    pub(super) fn note_stats(&self) {
        const CLIPPED: &[u8] = b"clipped";
        let Some(stats) = self.db.as_ref().map(|db| db.stats()) else { return };
        count("hits of cached pairs", stats.pair_cache_hits);
        count("flushes", stats.flushes);
        count("compactions", stats.compactions);
        let tables = self.env.files().into_iter().filter(|(path, _)| path.ends_with(".sst"));
        for bytes in tables.filter_map(|(path, _)| self.env.read_file(path).ok()) {
            // The name of a property, which is near the end.
            let is_of_step = bytes.windows(CLIPPED.len()).rev().take(2048).any(|name| name == CLIPPED);
            count("clipping steps", is_of_step.into());
        }
        count("value tables", stats.keyspaces.iter().map(|keyspace| keyspace.value_tables).sum());
        count(
            "trees of five levels or more",
            stats.keyspaces.iter().filter(|keyspace| keyspace.levels.len() >= 5).count() as u64,
        );
    }
}
