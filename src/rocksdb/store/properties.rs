//! What a [`Store`] tells about itself, under the names of RocksDB's properties.

use super::Store;
use crate::family::Family;
use crate::lock;
use crate::status::Result;
use esker::Readable;
use esker::layers::TableInfo;
use esker::stats::{KeyspaceStats, LevelStats, Stats};

/// A table of a store.
#[derive(Clone, Debug)]
pub struct LiveFile {
    /// The name of its family.
    pub family: String,
    /// Its name, with a slash in front.
    pub name: String,
    /// Its level, size, keys and counts.
    pub table: TableInfo,
}

impl Store {
    /// The tables of one family, or of all.
    pub fn live_files(&self, only: Option<&Family>) -> Result<Vec<LiveFile>> {
        let mut files = Vec::new();
        for family in
            self.families().values().filter(|family| only.is_none_or(|only| only.id() == family.id()))
        {
            let file = |table: &TableInfo| LiveFile {
                family: family.name().to_owned(),
                name: format!("/{:06}.sst", table.number),
                table: table.clone(),
            };
            files.extend(family.keyspace.view()?.tables().iter().map(file));
        }
        Ok(files)
    }

    /// About how many bytes the keys from `start` up to `end` take in tables.
    pub fn approximate_size(&self, family: &Family, start: &[u8], end: &[u8]) -> Result<u64> {
        Ok(family.keyspace.approximate_size(start..end)?)
    }

    /// Its directory.
    pub fn path(&self) -> &std::path::Path {
        &self.path
    }

    /// The engine's statistics.
    pub fn stats(&self) -> Stats {
        self.db.stats()
    }

    /// The value of a property, such as `rocksdb.estimate-num-keys`. `None` if Esker has no such thing.
    pub fn property(&self, family: &Family, name: &str) -> Option<String> {
        let (name, own) = (name.strip_prefix("rocksdb.")?, &family.keyspace.keyspace_stats().ok()?);
        let level = |prefix| name.strip_prefix(prefix)?.parse::<usize>().ok().filter(|level| *level < 7);
        if let Some(level) = level("num-files-at-level") {
            return Some(own.levels.get(level).map_or(0, |level| level.tables).to_string());
        }
        Some(match name {
            "stats" => format!("{}\n{}", levels(own), self.stats()),
            "cfstats" | "cfstats-no-file-histogram" | "levelstats" => levels(own),
            "dbstats" => self.stats().to_string(),
            "sstables" => {
                let line = |LiveFile { name, table, .. }| {
                    format!("level {}: {name}, {} bytes\n", table.level, table.bytes)
                };
                self.live_files(Some(family)).ok()?.into_iter().map(line).collect()
            }
            "options-statistics" => self.options.statistics.as_ref()?.to_string(),
            _ => self.number(family, name, own)?.to_string(),
        })
    }

    fn number(&self, family: &Family, name: &str, own: &KeyspaceStats) -> Option<u64> {
        let ((active_bytes, active_entries), sealed) = own.memtables.split_first()?;
        let table_bytes: u64 = own.levels.iter().map(|level| level.bytes).sum();
        Some(match name {
            "estimate-num-keys" => family.keyspace.approximate_len().ok()?,
            "total-sst-files-size" | "live-sst-files-size" => table_bytes + own.dead_value_bytes,
            "estimate-live-data-size" => own.levels.iter().map(|level| level.bytes).max().unwrap_or(0),
            "cur-size-active-mem-table" => *active_bytes,
            "cur-size-all-mem-tables" | "size-all-mem-tables" => {
                own.memtables.iter().map(|(bytes, _)| bytes).sum()
            }
            "num-entries-active-mem-table" => *active_entries,
            "num-entries-imm-mem-tables" => sealed.iter().map(|(_, entries)| entries).sum(),
            "num-deletes-active-mem-table" => own.memtable_deletes.iter().take(1).sum(),
            "num-deletes-imm-mem-tables" => own.memtable_deletes.iter().skip(1).sum(),
            "num-immutable-mem-table" => own.sealed_memtables,
            "mem-table-flush-pending" => (own.sealed_memtables > 0).into(),
            "num-running-flushes" => self.stats().keyspaces.iter().any(|one| one.sealed_memtables > 0).into(),
            "num-running-compactions" => {
                let families = Vec::from_iter(self.families().values().cloned());
                let is_running = |one: &&std::sync::Arc<Family>| {
                    !lock(&one.options).pauses_compaction() && one.keyspace.compaction_due().is_some()
                };
                if self.is_writable { families.iter().filter(is_running).count() as u64 } else { 0 }
            }
            "compaction-pending" => family.keyspace.compaction_due().is_some().into(),
            "estimate-pending-compaction-bytes" => family.keyspace.compaction_due().unwrap_or(0),
            "estimate-table-readers-mem" => own.open_table_bytes,
            "block-cache-capacity" => self.stats().cache_capacity,
            "block-cache-usage" => self.stats().cache_bytes,
            "num-snapshots" => self.stats().snapshots,
            "oldest-snapshot-time" => self.stats().oldest_snapshot_millis.map_or(0, |millis| millis / 1000),
            "min-log-number-to-keep" => self.stats().oldest_wal_segment.unwrap_or(0),
            "actual-delayed-write-rate" => self.stats().slowed_rate.unwrap_or(0),
            // It grows whenever the tables change.
            "current-super-version-number" => 1 + own.flushes + own.compactions,
            // An iterator holds single tables, and no version.
            "num-live-versions" => 1,
            // No obsolete table is kept, or all are.
            "min-obsolete-sst-number-to-keep" if lock(&self.kept_files).is_empty() => u64::MAX,
            "min-obsolete-sst-number-to-keep" => 0,
            "background-errors" => (self.is_writable && self.stats().read_only.is_some()).into(),
            "is-write-stopped" => self.db.is_stalled().into(),
            "is-file-deletions-enabled" => lock(&self.kept_files).is_empty().into(),
            "base-level" => {
                own.levels.iter().skip(1).find(|level| level.tables > 0).map_or(6, |level| level.level as u64)
            }
            // Esker has none of these things.
            "block-cache-pinned-usage"
            | "num-immutable-mem-table-flushed"
            | "num-blob-files"
            | "total-blob-file-size"
            | "live-blob-file-size" => 0,
            _ => return None,
        })
    }
}

fn levels(keyspace: &KeyspaceStats) -> String {
    let line = |LevelStats { level, runs, tables, bytes, entries, .. }: &LevelStats| {
        format!("L{level}: {runs} runs, {tables} tables, {bytes} bytes, {entries} entries\n")
    };
    format!("column family `{}`\n{}", keyspace.name, String::from_iter(keyspace.levels.iter().map(line)))
}
