//! [`Subject`]: a store with several keyspaces and one memory budget.

use super::history::Write;
use crate::command::Large;
use crate::peer::{Result, Visit};
use std::path::Path;

/// Creates a store in an empty directory.
pub(super) type Open = fn(&Path, &Large) -> Result<Box<dyn Subject>>;

/// What the phases need of a store. Keyspaces are numbered from 0.
pub(super) trait Subject {
    /// Writes one batch, and hands its log to the system.
    fn write(&self, writes: &[Write]) -> Result<()>;

    /// Reads a key, and returns whether it has this value.
    fn has(&self, keyspace: usize, key: &[u8], value: Option<&[u8]>) -> Result<bool>;

    /// Passes the pairs from this key on to `visit`.
    fn scan(&self, keyspace: usize, from: &[u8], visit: Visit<'_>) -> Result<()>;

    /// Waits until everything is in tables and background work is done.
    fn settle(&self) -> Result<()>;

    /// The most bytes that one compaction has written, if the store reports that.
    fn largest_compaction(&self) -> Option<u64> {
        None
    }

    /// Closes the store. If it has a row cache that must be asked for, opens it again with that.
    fn with_row_cache(self: Box<Self>, _large: &Large) -> Result<Option<Box<dyn Subject>>> {
        Ok(None)
    }
}
