//! [`Pinned`]: the filter and the index partitions of a table that is often read, verified once and kept.
//!
//! A read then finds them without a copy, a checksum or a search in the cache. Their memory is reserved from
//! the block cache, and goes back when the table is closed. A table that gets none reads them as before.

use crate::block::Block;
use crate::filter::{Filter, LoadedFilter};
use crate::index::handle_at;
use esker_table::codec::compression::TAG_NONE;
use esker_table::layout::sections::Section;
use esker_table::layout::stored;
use esker_table::{BlockSource, Reservation, Result, Slice, TableError};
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
        let of_index = self.partitions.map_or(0, |(section, root)| {
            let len = usize::try_from(section.len).unwrap_or(usize::MAX);
            len.saturating_add(root.len() * size_of::<Slice>())
        });
        of_index.saturating_add(self.filter.map_or(0, |filter| filter.bytes()))
    }
}

/// See the head of this file.
pub(crate) struct Pinned {
    pub(crate) filter: Option<LoadedFilter>,
    /// The bodies of the partitions, in the order of the root.
    pub(crate) partitions: Vec<Slice>,
    _memory: Reservation,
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
    let partitions = match &parts.partitions {
        Some((section, root)) => load_partitions(source, section, root)?,
        None => Vec::new(),
    };
    Ok(Some(Pinned { filter, partitions, _memory: memory }))
}

/// Reads all partitions at once. Their bodies share that copy.
fn load_partitions(source: &BlockSource, section: &Section, root: &Block<'_>) -> Result<Vec<Slice>> {
    let all = source.read(section.offset, section.len as usize)?;
    let mut bodies = Vec::with_capacity(root.len());
    for i in 0..root.len() {
        let handle = handle_at(root, i, section.offset)?;
        if handle.offset < section.offset || handle.end() > section.end() {
            return Err(TableError::corruption(handle.offset, "an index partition lies outside its section"));
        }
        let start = (handle.offset - section.offset) as usize;
        let partition = all.slice(start..start + handle.len as usize);
        stored::check(&partition, handle.offset)?;
        if stored::tag(&partition) != Some(TAG_NONE) {
            return Err(TableError::corruption(handle.offset, "an index partition is compressed"));
        }
        bodies.push(stored::body(partition, handle.offset)?);
    }
    Ok(bodies)
}
