//! The stores: one for reads, which is the same in every run, and an empty one for writes.

use crate::Result;
use crate::record::record;
use esker::options::ByLevel;
use esker::{Db, Keyspace, KeyspaceOptions};
use std::path::Path;
use tempfile::TempDir;

/// Records per keyspace.
pub(crate) const RECORDS: u64 = 100_000;

/// The keyspaces of the store for reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The default keyspace, with default options.
    Default,
    /// All tables are of the format `block`.
    Block,
    /// All tables are of the format `plain`.
    Plain,
    /// Default options. The records lie in [`RUNS`] sorted runs that overlap.
    Runs,
}

/// The sorted runs of [`Layout::Runs`]. Too few for a compaction.
const RUNS: u64 = 3;

impl Layout {
    /// The keyspaces that are compacted.
    pub(crate) const COMPACTED: [Layout; 3] = [Layout::Default, Layout::Block, Layout::Plain];

    /// The name of the keyspace.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Layout::Default => "default",
            Layout::Block => "block",
            Layout::Plain => "plain",
            Layout::Runs => "runs",
        }
    }
}

/// Builds the store for reads.
pub(crate) fn build(dir: &Path) -> Result<()> {
    let db = Db::builder().error_if_exists(true).open(dir)?;
    for name in [Layout::Block, Layout::Plain].map(Layout::name) {
        db.create_keyspace(name, KeyspaceOptions::new().format(ByLevel::all(name.to_owned())))?;
    }
    for layout in Layout::COMPACTED {
        let keyspace = db.keyspace(layout.name())?;
        for number in 0..RECORDS {
            let (key, value) = record(number);
            keyspace.put(key, value)?;
        }
        keyspace.compact(..)?;
    }
    let keyspace = db.create_keyspace(Layout::Runs.name(), KeyspaceOptions::new())?;
    for run in 0..RUNS {
        for (key, value) in (run..RECORDS).step_by(RUNS as usize).map(record) {
            keyspace.put(key, value)?;
        }
        keyspace.flush()?;
    }
    if keyspace.keyspace_stats()?.levels.iter().map(|level| level.runs).sum::<u64>() != RUNS {
        return Err("the runs were compacted".into());
    }
    db.close()?;
    // This open empties the log. Otherwise each later open would replay it.
    Ok(Db::open(dir)?.close()?)
}

/// Opens a keyspace of the store for reads. In read-only mode there are no background threads, and nothing
/// changes.
pub(crate) fn open(dir: &Path, layout: Layout) -> Result<Keyspace> {
    let db = Db::builder().read_only(true).open(dir)?;
    if db.stats().memtable_bytes > 0 {
        return Err("the store has not settled: something is in no table yet".into());
    }
    Ok(db.keyspace(layout.name())?)
}

/// An empty store in a temporary directory.
pub(crate) fn empty() -> Result<(TempDir, Keyspace)> {
    let dir = tempfile::tempdir()?;
    // A timed sync would come at another count in each run.
    let db = Db::builder().without_timed_syncs().open(dir.path())?;
    Ok((dir, db.keyspace(Layout::Default.name())?))
}
