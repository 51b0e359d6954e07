//! [`ReadOptions`]: the options of a single read.

use super::snapshot_list::SnapshotGuard;
use esker_table::Verify;
use std::sync::Arc;

/// The options of a read. By default a read sees the newest data, and uses and fills the cache.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ReadOptions {
    pub(crate) snapshot: Option<Arc<SnapshotGuard>>,
    /// The options for reading tables.
    pub(crate) tables: esker_table::ReadOptions,
}

impl ReadOptions {
    /// The defaults.
    pub fn new() -> ReadOptions {
        ReadOptions::default()
    }

    /// Whether blocks are read from their files and verified even if the cache has verified copies of them.
    /// Bytes from a file are always verified. Default false.
    #[must_use]
    pub fn verify(mut self, yes: bool) -> ReadOptions {
        self.tables.verify = if yes { Verify::Always } else { Verify::OnLoad };
        self
    }

    /// Whether the cache may keep the blocks that are read. Turn this off for a long scan whose data is not
    /// needed again. Default true.
    #[must_use]
    pub fn fill_cache(mut self, yes: bool) -> ReadOptions {
        self.tables.fill_cache = yes;
        self
    }

    /// Whether reads skip the damaged blocks of tables. A key may then be absent, or have an older value.
    /// Scan only forwards: that also skips tables that are missing or cannot be opened. Damage in formats
    /// that are no block codecs, such as `plain`, is still an error. Default false.
    #[must_use]
    pub fn skip_damaged(mut self, yes: bool) -> ReadOptions {
        self.tables.skip_damaged = yes;
        self
    }

    /// Reads at this snapshot.
    #[must_use]
    pub(crate) fn at(mut self, snapshot: Arc<SnapshotGuard>) -> ReadOptions {
        self.snapshot = Some(snapshot);
        self
    }
}
