//! `esker stats`: prints the statistics of a store.

use super::failure::RunResult;
use super::output::finish_with;
use super::store::{Location, open_any_for_reading};
use clap::Args;
use serde_json::{Value, json};

/// Print the levels and sizes of a store. What a running node has done is in its /metrics.
#[derive(Args)]
pub(crate) struct Stats {
    #[command(flatten)]
    location: Location,
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

impl Stats {
    pub(crate) fn run(&self) -> RunResult {
        // It prints no pairs, and must show how far `esker encrypt` is.
        let location = Location { db: self.location.db.clone(), keys: self.location.keys.with_plain_files() };
        let stats = open_any_for_reading(&location)?.0.stats();
        finish_with(if self.json { object(&stats).to_string() } else { text(&stats) })
    }
}

/// Formats the table statistics of each keyspace as text. Leaves out the counters, which restart at zero
/// whenever a process opens the store.
fn text(stats: &esker::stats::Stats) -> String {
    let all = stats.to_string();
    let is_of_keyspace = |line: &&str| line.starts_with("keyspace ") || line.starts_with("  ");
    let mut lines: Vec<String> = all.lines().take_while(is_of_keyspace).map(str::to_owned).collect();
    lines.push(format!("space amplification: {:.2}", stats.space_amplification));
    lines.push(format!("log segments: {}", stats.wal_segments));
    lines.extend(stats.encryption.map(|encryption| encryption.to_string()));
    lines.join("\n")
}

pub(super) fn encryption(stats: &esker::stats::EncryptionStats) -> Value {
    json!({
        "old_keys": stats.old_keys, "has_plain_files": stats.has_plain_files, "current_bytes": stats.current_bytes,
        "old_bytes": stats.old_bytes, "plain_bytes": stats.plain_bytes,
    })
}

fn keyspace(stats: &esker::stats::KeyspaceStats) -> Value {
    let levels = stats.levels.iter().map(|l| {
        json!({
            "level": l.level, "runs": l.runs, "tables": l.tables, "bytes": l.bytes, "entries": l.entries,
            "deletes": l.deletes, "range_deletes": l.range_deletes,
        })
    });
    json!({ "entries": stats.entries, "sealed_memtables": stats.sealed_memtables, "levels": Value::from_iter(levels) })
}

/// Converts [`esker::stats::Stats`] to a JSON object with the same field names. The keyspaces become an
/// object keyed by name.
fn object(stats: &esker::stats::Stats) -> Value {
    let keyspaces: serde_json::Map<String, Value> =
        stats.keyspaces.iter().map(|k| (k.name.clone(), keyspace(k))).collect();
    json!({
        "keyspaces": keyspaces,
        "writes": stats.writes,
        "user_bytes": stats.user_bytes,
        "wal_bytes": stats.wal_bytes,
        "wal_writes": stats.wal_writes,
        "flush_bytes": stats.flush_bytes,
        "compaction_bytes": stats.compaction_bytes,
        "compaction_read_bytes": stats.compaction_read_bytes,
        "flushes": stats.flushes,
        "compactions": stats.compactions,
        "fsyncs": stats.fsyncs,
        "write_amplification": stats.write_amplification,
        "space_amplification": stats.space_amplification,
        "read_amplification": stats.read_amplification,
        "stalls": stats.stalls,
        "stalled_micros": stats.stalled_micros,
        "slowed": stats.slowed,
        "gets": stats.gets,
        "hits": stats.hits,
        "table_probes": stats.table_probes,
        "filter_negatives": stats.filter_negatives,
        "cache_hits": stats.cache_hits,
        "cache_misses": stats.cache_misses,
        "cache_bytes": stats.cache_bytes,
        "cache_capacity": stats.cache_capacity,
        "open_tables": stats.open_tables,
        "open_table_bytes": stats.open_table_bytes,
        "memtable_bytes": stats.memtable_bytes,
        "sealed_bytes": stats.sealed_bytes,
        "snapshots": stats.snapshots,
        "wal_segments": stats.wal_segments,
        "read_only": stats.read_only,
        "encryption": stats.encryption.as_ref().map(encryption),
    })
}
