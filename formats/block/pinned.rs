//! [`Pinned`]: the filter and the index partitions of a table that is often read, verified once and kept.
//!
//! A read then finds them without a copy, a checksum or a search in the cache. Their memory is reserved from
//! the block cache, and goes back when the table is closed. A table that gets none reads them as before.

use crate::block::Block;
use crate::filter::{Filter, LoadedFilter};
use crate::handle::Handle;
use crate::index::handle_at;
use esker_table::codec::compression::TAG_NONE;
use esker_table::layout::sections::Section;
use esker_table::layout::stored::{self, Flags};
use esker_table::{BlockSource, Reservation, Result, Slice, TableError};
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Loading this many bytes takes as long as one read saves by them. A table is pinned once that would have
/// paid, and no sooner than after [`MIN_READS`].
const BYTES_PER_READ: usize = 512;
const MIN_READS: usize = 32;

/// After a refusal, the next attempt comes when the reads have doubled. Counting writes a line that threads
/// share, so it ends at this multiple of the first number.
const PATIENCE: usize = 1 << 10;

/// The parts of a table that can be pinned.
pub(crate) struct Parts<'a> {
    pub(crate) filter: Option<Filter>,
    /// The section of the partitions, and the root that lists them.
    pub(crate) partitions: Option<(Section, Block<'a>)>,
}

impl Parts<'_> {
    /// The memory that they take when they are pinned.
    pub(crate) fn bytes(&self) -> usize {
        let of_index =
            self.partitions.map_or(0, |(section, _)| usize::try_from(section.len).unwrap_or(usize::MAX));
        of_index.saturating_add(self.filter.map_or(0, |filter| filter.bytes()))
    }
}

/// See the head of this file.
pub(crate) struct Pinned {
    pub(crate) filter: Option<LoadedFilter>,
    /// The section of the partitions, and its offset.
    partitions: Slice,
    partitions_at: u64,
    _memory: Reservation,
}

impl Pinned {
    /// The section of the partitions, and where the body of one is in it. `handle` must be from the root.
    #[inline]
    pub(crate) fn partition(&self, handle: Handle) -> Option<(&Slice, Range<usize>)> {
        let start = usize::try_from(handle.offset.checked_sub(self.partitions_at)?).ok()?;
        let stored = self.partitions.get(start..)?.get(..handle.len as usize)?;
        Some((&self.partitions, start..start + stored::body_len(stored.len(), handle.is_in_pieces)?))
    }
}

/// Counts the reads of a table until it is pinned, or will not be.
pub(crate) struct Pin {
    pinned: OnceLock<Option<Pinned>>,
    reads: AtomicUsize,
    /// A power of two.
    enough: usize,
}

impl Pin {
    /// For parts of so many bytes.
    pub(crate) fn new(bytes: usize) -> Pin {
        let pinned = if bytes == 0 { OnceLock::from(None) } else { OnceLock::new() };
        let enough = MIN_READS.max(bytes / BYTES_PER_READ).next_power_of_two();
        Pin { pinned, reads: AtomicUsize::new(0), enough }
    }

    #[inline]
    pub(crate) fn get(&self) -> Option<&Pinned> {
        self.pinned.get()?.as_ref()
    }

    /// Counts a read. Returns whether the caller shall [load](Pin::load) the parts now.
    #[inline]
    pub(crate) fn is_due(&self) -> bool {
        if self.pinned.get().is_some() {
            return false;
        }
        let reads = self.reads.fetch_add(1, Ordering::Relaxed) + 1;
        reads >= self.enough && reads.is_power_of_two()
    }

    /// A failure is no error here: it concerns only the reads that need the damaged part.
    #[cold]
    pub(crate) fn load(&self, source: &BlockSource, parts: &Parts<'_>) {
        let loaded = load(source, parts).unwrap_or(None);
        if loaded.is_some() || self.reads.load(Ordering::Relaxed) / self.enough >= PATIENCE {
            self.pinned.get_or_init(|| loaded);
        }
    }
}

fn load(source: &BlockSource, parts: &Parts<'_>) -> Result<Option<Pinned>> {
    let Some(memory) = source.reserve(parts.bytes()) else { return Ok(None) };
    let filter = parts.filter.map(|filter| filter.load(source)).transpose()?;
    let (partitions, partitions_at) = match &parts.partitions {
        Some((section, root)) => (load_partitions(source, section, root)?, section.offset),
        None => (Slice::new(), 0),
    };
    Ok(Some(Pinned { filter, partitions, partitions_at, _memory: memory }))
}

/// Reads the section of the partitions, and verifies each that the root lists.
fn load_partitions(source: &BlockSource, section: &Section, root: &Block<'_>) -> Result<Slice> {
    let all = source.read(section.offset, section.len as usize)?;
    for i in 0..root.len() {
        let handle = handle_at(root, i, section.offset)?;
        if handle.offset < section.offset || handle.end() > section.end() {
            return Err(TableError::corruption(handle.offset, "an index partition lies outside its section"));
        }
        let partition = &all[(handle.offset - section.offset) as usize..][..handle.len as usize];
        stored::check(partition, handle.offset)?;
        let is_as_listed =
            |flags: Flags| flags.tag() == TAG_NONE && flags.is_in_pieces() == handle.is_in_pieces;
        if !Flags::of(partition).is_some_and(is_as_listed) {
            return Err(TableError::corruption(handle.offset, "an index partition has wrong flags"));
        }
    }
    Ok(all)
}
