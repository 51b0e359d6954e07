//! [`Reserve`]: the disk space that a store keeps free, because freeing space needs some.
//!
//! ```text
//!   free space  ├── to flush the memtables ──┼── for one merge ──┼───────── spare ─────────┤
//! ```
//!
//! Writes may use only the *spare* part. Asking the system for each write would be slow, so writers get an allowance between two looks.

use crate::manifest::Version;
use crate::write::committer::Committer;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

/// A new table takes at most 1/`TABLE_SHARE` of the space that the store can have, so that the reserve stays a small part of it.
const TABLE_SHARE: u64 = 32;
const LEAST_TABLE_BYTES: u64 = 256 << 10;
/// The margin is 1/`MARGIN_SHARE` of that space, within these bounds.
const MARGIN_SHARE: u64 = 64;
const LEAST_MARGIN: u64 = 64 << 10;
const MOST_MARGIN: u64 = 32 << 20;
/// The largest allowance. Other programs may fill the disk too.
const MOST_ALLOWED: u64 = 8 << 20;

/// What a store knows about its need of disk space.
#[derive(Debug, Default)]
pub(crate) struct Reserve {
    /// The size of all tables.
    table_bytes: AtomicU64,
    /// The least that a merge needs: room for the largest table and the largest value table.
    merge_bytes: AtomicU64,
    /// What the running merges may write.
    promised: AtomicU64,
    /// Writers need not look at the disk until the store has taken this many bytes.
    allowed: AtomicU64,
    /// The size of a write for which background work should free space, or 0.
    pub(crate) wanted: AtomicU64,
    /// Whether the last attempt to free space ended because nothing was left to free.
    pub(crate) is_exhausted: AtomicBool,
    /// The size of the write for which that attempt was made.
    pub(crate) refused: AtomicU64,
    /// Held during such an attempt. Locked before any claim.
    pub(crate) reclaiming: Mutex<()>,
    /// Held by a merge that may need the reserve, which has room for only one. Locked after its claim.
    pub(crate) in_use: Mutex<()>,
    /// Held by a merge from its look at the disk to its promise, so that no two count on the same bytes. Locked after `in_use`.
    pub(crate) promising: Mutex<()>,
}

/// The disk at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Space {
    /// The free bytes.
    pub(crate) free: u64,
    /// Those that neither flushes nor running merges will take.
    pub(crate) unpromised: u64,
    /// What the running merges may write, including what they have written so far.
    pub(crate) promised: u64,
    /// Those that writes may take.
    pub(crate) spare: u64,
    /// The unit in which `spare` is judged.
    pub(crate) margin: u64,
    /// The size at which a new table must end.
    pub(crate) table_bytes: u64,
    /// The size of the memtables.
    pub(crate) unflushed: u64,
}

/// Counts bytes as taken until it is dropped.
pub(crate) struct Promise<'a> {
    reserve: &'a Reserve,
    bytes: u64,
}

impl Reserve {
    /// Takes the sizes of all tables of the store.
    pub(crate) fn note_tables(&self, versions: &[Arc<Version>]) {
        let tables =
            versions.iter().flat_map(|version| version.runs()).map(|run| run.tables.extremes().max_size);
        let value_tables = versions.iter().flat_map(|version| version.value_tables()).map(|table| table.size);
        self.table_bytes.store(versions.iter().map(|version| version.bytes()).sum(), Relaxed);
        self.merge_bytes.store(tables.max().unwrap_or(0) + value_tables.max().unwrap_or(0), Relaxed);
        self.allowed.store(0, Relaxed);
    }

    /// Looks at the disk. `None` if the environment does not know its free space.
    pub(crate) fn measure(&self, committer: &Committer) -> Option<Space> {
        let free = committer.store.env.free_space(&committer.store.dir)?;
        let whole = free.saturating_add(self.table_bytes.load(Relaxed));
        let unflushed = (committer.active_bytes() + committer.backpressure.sealed_bytes()) as u64;
        let promised = self.promised.load(Relaxed);
        // A copy may be larger than its table. One huge table must not keep the store from using the disk.
        let for_merge = (self.merge_bytes.load(Relaxed) / 4 * 5).min(whole / 4);
        Some(Space {
            free,
            promised,
            unpromised: free.saturating_sub(unflushed + promised),
            spare: free.saturating_sub(unflushed + promised.max(for_merge)),
            margin: (whole / MARGIN_SHARE).clamp(LEAST_MARGIN, MOST_MARGIN),
            table_bytes: (whole / TABLE_SHARE).max(LEAST_TABLE_BYTES),
            unflushed,
        })
    }

    /// Whether a write of this size is within the allowance.
    #[inline]
    pub(crate) fn allows(&self, committer: &Committer, bytes: u64) -> bool {
        committer.backpressure.taken_bytes() + bytes < self.allowed.load(Relaxed)
    }

    /// Lets writers go on until they may have used half of `spare` bytes. Each byte goes to the log and to a table.
    pub(crate) fn allow(&self, committer: &Committer, spare: u64) {
        self.allowed.store(committer.backpressure.taken_bytes() + (spare / 4).min(MOST_ALLOWED), Relaxed);
    }

    /// Keeps writers and other merges from the `bytes` that a merge may write.
    pub(crate) fn promise(&self, bytes: u64) -> Promise<'_> {
        self.promised.fetch_add(bytes, Relaxed);
        self.allowed.store(0, Relaxed);
        Promise { reserve: self, bytes }
    }
}

impl Drop for Promise<'_> {
    fn drop(&mut self) {
        self.reserve.promised.fetch_sub(self.bytes, Relaxed);
    }
}
