//! [`Snapshot`]: a consistent view of the whole store at one moment.

use super::Keyspace;
use crate::Slice;
use crate::error::Result;
use crate::read::{Bounds, Cursor, KeyRange, Keys, Range, ReadOptions, SnapshotGuard};
use std::sync::Arc;

/// A consistent view of the whole store at one moment. Compactions keep what it sees until it is dropped.
/// Cloning is cheap.
///
/// It is [`Readable`](crate::Readable) in the default keyspace, and [`keyspace`](Snapshot::keyspace) gives
/// the same methods for another one.
///
/// Time stands still for a snapshot: it sees the entries that had not expired when it was taken, however long
/// it is held.
///
/// Entries that are overwritten, deleted or expired still take disk space while a snapshot sees them, so drop
/// snapshots that are no longer needed. A snapshot does not survive the closing of the store.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// # let db = esker::Db::open(dir.path())?;
/// db.put("a", "1")?;
/// let snapshot = db.snapshot();
/// db.delete("a")?;
/// db.put("b", "2")?;
/// assert_eq!(snapshot.get("a")?.unwrap(), "1");
/// assert_eq!(snapshot.range(..).count(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub(crate) default: Keyspace,
    guard: Arc<SnapshotGuard>,
    /// Refers to `guard` too, so that a read need not count a reference.
    options: ReadOptions,
}

impl Snapshot {
    pub(crate) fn new(default: &Keyspace) -> Snapshot {
        let guard = default.core().snapshot(None);
        Snapshot { default: default.clone(), options: ReadOptions::new().at(guard.clone()), guard }
    }

    /// The sequence number of the newest write that the snapshot sees.
    pub fn seqno(&self) -> u64 {
        self.guard.seqno()
    }

    pub(crate) fn options(&self) -> &ReadOptions {
        &self.options
    }

    /// The value of a key in the default keyspace.
    ///
    /// # Errors
    /// Those of [`Keyspace::get`]. The same holds for the methods below.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Slice>> {
        self.default.get_with(key, &self.options)
    }

    /// All entries of the default keyspace.
    pub fn iter(&self) -> Range {
        self.range(..)
    }

    /// All keys of the default keyspace, without their values.
    pub fn keys(&self) -> Keys {
        self.range(..).keys()
    }

    /// The entries of a range in the default keyspace.
    pub fn range(&self, range: impl KeyRange) -> Range {
        self.default.range_within(range.bounds(), &self.options)
    }

    /// The entries of the default keyspace whose keys begin with these bytes.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Range {
        self.range(Bounds::prefix(prefix.as_ref()))
    }

    /// A cursor over the default keyspace.
    ///
    /// # Errors
    /// Those of [`Keyspace::cursor`].
    pub fn cursor(&self) -> Result<Cursor> {
        self.default.cursor_within(.., &self.options)
    }
}

impl ReadOptions {
    /// Makes reads see the store as of `snapshot`.
    #[must_use]
    pub fn snapshot(self, snapshot: &Snapshot) -> ReadOptions {
        self.at(snapshot.guard.clone())
    }
}
