//! [`Stats`]: numbers about the contents and the work of a store.

use crate::encryption::PLAIN;
use crate::keyspaces::KeyspaceState;
use crate::store::{BackupStats, Core};
use crate::sync::std_lock;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering;

/// Numbers about the contents of a store, and about its work since it was opened. Counters may be slightly
/// behind.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Stats {
    /// Each keyspace, by name.
    pub keyspaces: Vec<KeyspaceStats>,
    /// Operations written.
    pub writes: u64,
    /// Bytes of keys and values written by users, in the encoding of the log. Ingested entries count with the
    /// size of their tables.
    pub user_bytes: u64,
    /// Bytes written to the log.
    pub wal_bytes: u64,
    /// How many times records of the log were handed to the operating system. Commits in a group share one
    /// write.
    pub wal_writes: u64,
    /// Bytes written to tables by flushes and ingests.
    pub flush_bytes: u64,
    /// Bytes written to tables by compactions.
    pub compaction_bytes: u64,
    /// Bytes of tables read by compactions.
    pub compaction_read_bytes: u64,
    /// Flushes done.
    pub flushes: u64,
    /// Compactions done, including those that only moved or dropped tables.
    pub compactions: u64,
    /// [Expired entries](crate::Keyspace::put_expiring) that flushes and compactions have removed.
    pub expired: u64,
    /// The approximate number of file and directory syncs.
    pub fsyncs: u64,
    /// Bytes written to disk for each byte written by users; 0 before anything was written.
    pub write_amplification: f64,
    /// The size of all tables, divided by the size of those in the last level of their keyspace. 0 without
    /// tables.
    pub space_amplification: f64,
    /// The average number of tables that a point lookup searches, including those that their filters
    /// excluded. 0 before the first lookup.
    pub read_amplification: f64,
    /// How many times a write was stopped until background work made progress.
    pub stalls: u64,
    /// How long stopped and slowed writes waited, in microseconds.
    pub stalled_micros: u64,
    /// How many times a write was slowed down.
    pub slowed: u64,
    /// Point lookups.
    pub gets: u64,
    /// Point lookups that found a value.
    pub hits: u64,
    /// How many tables were searched by point lookups, including those that their filters excluded.
    pub table_probes: u64,
    /// How many of these tables were excluded by their filters.
    pub filter_negatives: u64,
    /// The number of deleted entries that scans (cursors and ranges) stepped over one by one.
    pub deletes_passed: u64,
    /// Blocks found in the block cache.
    pub cache_hits: u64,
    /// Blocks that were not in the block cache.
    pub cache_misses: u64,
    /// Bytes that the block cache holds, including [`pair_cache_bytes`](Stats::pair_cache_bytes), and the
    /// indexes and filters that open tables have pinned.
    pub cache_bytes: u64,
    /// How many times the cache of pairs answered in place of a table. Only a store that is larger than
    /// memory uses it.
    pub pair_cache_hits: u64,
    /// Bytes of the block cache that hold hot pairs. In a pool, those of all its stores.
    pub pair_cache_bytes: u64,
    /// Heap memory of the block cache's own tables, in bytes.
    pub cache_overhead_bytes: u64,
    /// The capacity of the block cache in bytes.
    pub cache_capacity: u64,
    /// Tables that are open.
    pub open_tables: u64,
    /// Heap memory of open tables in bytes.
    pub open_table_bytes: u64,
    /// The part of that in the filters that let scans of a prefix skip tables. At most a sixteenth of the
    /// budget.
    pub prefix_filter_bytes: u64,
    /// Bytes in active memtables, to within a thousandth.
    pub memtable_bytes: u64,
    /// Bytes in memtables that wait to be flushed.
    pub sealed_bytes: u64,
    /// About the memory of the keyspaces themselves: their state, the records of their tables, and what their
    /// active memtables take beside the entries. The block cache leaves that much of the budget to them,
    /// unless several stores share it.
    pub keyspace_bytes: u64,
    /// The memory of the writes of open transactions, with their indexes. Each is rounded down to a 32nd of
    /// the budget. The block cache leaves that much to them too.
    pub transaction_bytes: u64,
    /// Snapshots that exist.
    pub snapshots: u64,
    /// When the oldest of them was taken, in milliseconds since 1970.
    pub oldest_snapshot_millis: Option<u64>,
    /// The number of the oldest segment of the log on disk. `None` if the store was opened read-only.
    pub oldest_wal_segment: Option<u64>,
    /// The bytes a second to which writers are slowed now. `None` unless they are.
    pub slowed_rate: Option<u64>,
    /// Segments of the log on disk, the current one included.
    pub wal_segments: u64,
    /// Damaged tables that compaction leaves out; see
    /// [`Keyspace::unreadable_tables`](crate::Keyspace::unreadable_tables).
    pub unreadable_tables: u64,
    /// Why the store is read-only. `None` if it accepts writes or is closed.
    pub read_only: Option<String>,
    /// Whether the store refuses writes that add data, because the [disk is full](crate#a-full-disk). Deletes
    /// and compactions go on.
    pub is_disk_full: bool,
    /// The state of its keys. `None` if the store is not encrypted.
    pub encryption: Option<EncryptionStats>,
    /// How far its continuous backup is. `None` if none runs.
    pub backup: Option<BackupStats>,
}

/// How far an [encrypted](crate::encryption) store is with its current key.
/// [`Db::retire_keys`](crate::Db::retire_keys) does the rest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EncryptionStats {
    /// The data keys beside the current one.
    pub old_keys: u64,
    /// Whether files may be left from before the store was encrypted.
    pub has_plain_files: bool,
    /// The bytes of the tables that have the current key.
    pub current_bytes: u64,
    /// The bytes of those that have an old one.
    pub old_bytes: u64,
    /// The bytes of those that are not encrypted.
    pub plain_bytes: u64,
}

impl EncryptionStats {
    pub(crate) fn of(core: &Core) -> Option<EncryptionStats> {
        let keyring = core.store.keys().keyring()?;
        let mut stats = EncryptionStats {
            old_keys: keyring.ids().filter(|&id| id != PLAIN).count() as u64 - 1,
            has_plain_files: keyring.allows_plain(),
            ..EncryptionStats::default()
        };
        for keyspace in core.all_keyspaces() {
            for table in keyspace.version().all_tables() {
                *match table.key() {
                    PLAIN => &mut stats.plain_bytes,
                    id if id < keyring.current() => &mut stats.old_bytes,
                    _ => &mut stats.current_bytes,
                } += table.size;
            }
        }
        Some(stats)
    }

    /// Whether all files have the current key, and the store has forgotten all others.
    pub fn is_done(&self) -> bool {
        self.old_keys == 0 && !self.has_plain_files
    }
}

impl fmt::Display for EncryptionStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let EncryptionStats { old_keys, current_bytes, old_bytes, plain_bytes, .. } = self;
        write!(f, "encryption: {current_bytes} bytes of tables have the current key")?;
        if *old_keys > 0 {
            write!(f, "; old keys: {old_keys}, for {old_bytes} bytes")?;
        }
        if self.has_plain_files {
            write!(f, "; not encrypted yet: {plain_bytes} bytes, and perhaps a part of the log")?;
        }
        Ok(())
    }
}

/// One keyspace.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct KeyspaceStats {
    /// Its name.
    pub name: String,
    /// Its levels, from L0 on, without empty ones at the end.
    pub levels: Vec<LevelStats>,
    /// Entries in tables, including overwritten ones and deletes.
    pub entries: u64,
    /// The bytes and the entries of each memtable: first the active one, then those that wait to be flushed.
    pub memtables: Vec<(u64, u64)>,
    /// The deletes in each of them.
    pub memtable_deletes: Vec<u64>,
    /// Heap memory of its open tables in bytes.
    pub open_table_bytes: u64,
    /// Memtables that wait to be flushed.
    pub sealed_memtables: u64,
    /// Tables that hold long values. They are in no level.
    pub value_tables: u64,
    /// Bytes in them that are known to be overwritten or deleted, and are not freed yet.
    pub dead_value_bytes: u64,
    /// Its flushes since the store was opened.
    pub flushes: u64,
    /// Its compactions since then.
    pub compactions: u64,
    /// Whether one is running.
    pub is_compacting: bool,
    /// Why its writers are slowed or stopped now, if they are.
    pub stall: Option<&'static str>,
}

/// One level.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct LevelStats {
    /// Its number.
    pub level: usize,
    /// Sorted runs.
    pub runs: u64,
    /// Tables.
    pub tables: u64,
    /// Their total size in bytes, with the long values that they point to.
    pub bytes: u64,
    /// The same bytes by the name of the table format.
    pub formats: BTreeMap<&'static str, u64>,
    /// Entries, including deletes.
    pub entries: u64,
    /// Deletes.
    pub deletes: u64,
    /// Range deletes.
    pub range_deletes: u64,
}

fn ratio(a: u64, b: u64) -> f64 {
    if b == 0 { 0.0 } else { a as f64 / b as f64 }
}

pub(super) fn keyspace_stats(core: &Core, keyspace: &KeyspaceState) -> KeyspaceStats {
    let version = keyspace.version();
    let used = &version.levels[..version.bottom().map_or(0, |bottom| bottom + 1)];
    let levels = Vec::from_iter(used.iter().enumerate().map(|(number, level)| LevelStats {
        level: number,
        runs: level.runs.len() as u64,
        tables: level.tables().count() as u64,
        bytes: level.tables().map(|t| t.size_with_values()).sum(),
        formats: level.tables().fold(BTreeMap::new(), |mut formats, t| {
            let name = core.formats.by_id(t.format).map_or("unknown", |format| format.name());
            *formats.entry(name).or_default() += t.size_with_values();
            formats
        }),
        entries: level.tables().map(|t| t.entries).sum(),
        deletes: level.tables().map(|t| t.deletes).sum(),
        range_deletes: level.tables().map(|t| t.range_tombstones).sum(),
    }));
    let (entries, sealed_memtables) =
        (levels.iter().map(|l| l.entries).sum(), keyspace.sealed().len() as u64);
    let (value_tables, dead_value_bytes) = (version.values.len() as u64, version.dead_bytes());
    let (state, tables) = (keyspace.read_state(), version.levels.iter().flat_map(|level| level.tables()));
    let numbers = tables.map(|table| table.number);
    KeyspaceStats {
        name: keyspace.name().to_owned(),
        levels,
        entries,
        memtables: state.memtables().map(|one| (one.memory() as u64, one.entries())).collect(),
        memtable_deletes: state.memtables().map(|one| one.deletes()).collect(),
        open_table_bytes: core.caches.tables.heap_bytes(numbers) as u64,
        sealed_memtables,
        value_tables,
        dead_value_bytes,
        flushes: keyspace.work.flushes.load(Ordering::Relaxed),
        compactions: keyspace.work.compactions.load(Ordering::Relaxed),
        is_compacting: keyspace.backlog.debt().compacting > 0,
        stall: core.committer.backpressure.stall_of(keyspace),
    }
}

fn backup_stats(core: &Core) -> Option<BackupStats> {
    let lag = std_lock(&core.backup_lag).upgrade()?;
    Some(std_lock(&lag).stats(core.seqno(), core.store.env.monotonic()))
}

pub(super) fn stats(core: &Core) -> Stats {
    if let Err(forked) = core.store.health.origin.check() {
        return Stats { read_only: Some(forked.to_string()), ..Stats::default() };
    }
    let (read, write) = (&core.store.metrics.read, &core.store.metrics.write);
    let backpressure = &core.committer.backpressure;
    let stalls = &backpressure.counters;
    let all = core.all_keyspaces();
    let keyspaces: Vec<KeyspaceStats> = all.iter().map(|keyspace| keyspace_stats(core, keyspace)).collect();
    let bytes_of =
        |one: &KeyspaceStats| one.levels.iter().map(|level| level.bytes).sum::<u64>() + one.dead_value_bytes;
    let table_bytes = keyspaces.iter().map(bytes_of).sum();
    let bottom_bytes = keyspaces.iter().filter_map(|keyspace| keyspace.levels.last()).map(|l| l.bytes).sum();
    let (open_tables, open_table_bytes) = core.caches.tables.open_tables();
    let written = write.wal_bytes.get() + write.flush_bytes.get() + write.compaction_bytes.get();
    Stats {
        keyspaces,
        writes: write.writes.get(),
        user_bytes: write.user_bytes.get(),
        wal_bytes: write.wal_bytes.get(),
        wal_writes: write.wal_writes.get(),
        flush_bytes: write.flush_bytes.get(),
        compaction_bytes: write.compaction_bytes.get(),
        compaction_read_bytes: write.compaction_read_bytes.get(),
        flushes: write.flushes.get(),
        expired: write.expired.get(),
        compactions: write.compactions.get(),
        fsyncs: write.fsyncs.get(),
        write_amplification: ratio(written, write.user_bytes.get()),
        space_amplification: ratio(table_bytes, bottom_bytes),
        read_amplification: ratio(read.sum(|read| &read.table_probes), read.sum(|read| &read.gets)),
        stalls: stalls.stalls.load(Ordering::Relaxed),
        stalled_micros: stalls.stalled_micros.load(Ordering::Relaxed),
        slowed: stalls.slowed.load(Ordering::Relaxed),
        gets: read.sum(|read| &read.gets),
        hits: read.sum(|read| &read.hits),
        table_probes: read.sum(|read| &read.table_probes),
        filter_negatives: read.sum(|read| &read.filter_negatives),
        deletes_passed: read.sum(|read| &read.deletes_passed),
        cache_hits: read.sum(|read| &read.cache_hits),
        cache_misses: read.sum(|read| &read.cache_misses),
        cache_bytes: core.caches.blocks.bytes_used(),
        pair_cache_hits: core.store.metrics.pair_hits.sum(|hits| hits),
        pair_cache_bytes: core.caches.blocks.pair_bytes(),
        cache_overhead_bytes: core.caches.blocks.overhead(),
        cache_capacity: core.caches.blocks.capacity(),
        open_tables: open_tables as u64,
        open_table_bytes: open_table_bytes as u64,
        prefix_filter_bytes: core.caches.tables.prefix_filter_bytes() as u64,
        memtable_bytes: core.committer.backpressure.active_bytes() as u64,
        sealed_bytes: backpressure.sealed_bytes() as u64,
        keyspace_bytes: core.keyspace_bytes(),
        transaction_bytes: core.caches.transaction_bytes.load(Ordering::Relaxed) as u64,
        snapshots: core.snapshots.count() as u64,
        oldest_snapshot_millis: core.snapshots.earliest_millis(),
        oldest_wal_segment: core.committer.log.oldest_segment(),
        slowed_rate: backpressure.slowed_rate(),
        wal_segments: core.committer.log.closed_segments().len() as u64 + u64::from(!core.read_only),
        unreadable_tables: all.iter().map(|keyspace| keyspace.unreadable.count() as u64).sum(),
        read_only: core.store.health.reason(),
        is_disk_full: core.is_disk_full(),
        encryption: EncryptionStats::of(core),
        backup: backup_stats(core),
    }
}

impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for keyspace in &self.keyspaces {
            writeln!(f, "keyspace {}: {} entries in tables", keyspace.name, keyspace.entries)?;
            if !keyspace.levels.is_empty() {
                writeln!(
                    f,
                    "  level  runs  tables         bytes       entries       deletes  range deletes"
                )?;
            }
            for l in &keyspace.levels {
                writeln!(
                    f,
                    "  {:>5} {:>5} {:>7} {:>13} {:>13} {:>13} {:>14}",
                    l.level, l.runs, l.tables, l.bytes, l.entries, l.deletes, l.range_deletes
                )?;
            }
            if keyspace.value_tables > 0 {
                let KeyspaceStats { value_tables, dead_value_bytes, .. } = keyspace;
                writeln!(
                    f,
                    "  long values are in {value_tables} more tables, beside {dead_value_bytes} dead bytes"
                )?;
            }
        }
        writeln!(
            f,
            "amplification: write {:.2}, read {:.2}, space {:.2}",
            self.write_amplification, self.read_amplification, self.space_amplification
        )?;
        writeln!(
            f,
            "written: {} operations, {} bytes; log {} bytes in {} calls, flush {} bytes, compaction {} bytes; {} syncs",
            self.writes,
            self.user_bytes,
            self.wal_bytes,
            self.wal_writes,
            self.flush_bytes,
            self.compaction_bytes,
            self.fsyncs
        )?;
        writeln!(f, "stalls: {} ({} µs), {} writes slowed", self.stalls, self.stalled_micros, self.slowed)?;
        writeln!(
            f,
            "reads: {} lookups, {} found; {} tables asked, {} answered by filters; {} deleted entries passed by scans",
            self.gets, self.hits, self.table_probes, self.filter_negatives, self.deletes_passed
        )?;
        writeln!(
            f,
            "block cache: {} of {} bytes, {} hits, {} misses; {} tables open ({} bytes)",
            self.cache_bytes,
            self.cache_capacity,
            self.cache_hits,
            self.cache_misses,
            self.open_tables,
            self.open_table_bytes
        )?;
        if self.pair_cache_bytes > 0 {
            writeln!(
                f,
                "hot pairs: {} bytes of the block cache, {} hits",
                self.pair_cache_bytes, self.pair_cache_hits
            )?;
        }
        write!(
            f,
            "memtables: {} bytes active, {} bytes sealed; keyspaces: {} bytes; {} log segments; {} snapshots",
            self.memtable_bytes, self.sealed_bytes, self.keyspace_bytes, self.wal_segments, self.snapshots
        )?;
        if let Some(BackupStats { lag, error, .. }) = &self.backup {
            write!(f, "\ncontinuous backup: {:.1} s behind", lag.as_secs_f64())?;
            error.iter().try_for_each(|error| write!(f, ", because: {error}"))?;
        }
        if let Some(encryption) = &self.encryption {
            write!(f, "\n{encryption}")?;
        }
        if self.is_disk_full {
            f.write_str("\nthe disk is full: only deletes are written")?;
        }
        if let Some(reason) = &self.read_only {
            write!(f, "\nread-only: {reason}")?;
        }
        Ok(())
    }
}
