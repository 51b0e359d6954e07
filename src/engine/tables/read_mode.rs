//! [`ReadMode`]: whether mapped tables are read by mmap or by pread. [`MappedTable`]: a mapped table that is
//! read in the current mode.
//!
//! While all tables fit into memory, reading through a map is fastest: it needs no system call.
//! When they do not fit, a map loads one page at a time, the system knows less about which pages are used
//! often, and evicting a mapped page is slower. Data blocks are then read by pread, and only indexes and
//! filters through the map.
//!
//! These reads go through the page cache, although a block may then be in memory twice. Bypassing it
//! (`RWF_DONTCACHE`) saves no reads from the device, because a cached page also holds parts of other blocks.

use crate::fs::LazyFile;
use crate::manifest::FileGuard;
use esker_table::{Advice, ByteSource, Mapped, Slice};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The current mode: pread if the tables are larger than the memory that is left for them.
#[derive(Debug, Default)]
pub(crate) struct ReadMode {
    by_position: AtomicBool,
}

impl ReadMode {
    /// Chooses the mode. `tables` is the size of all tables, `others` the memory that the store uses for
    /// other things, and `limit` the memory of the process. If the tables only just fit, the mode stays as it
    /// is.
    pub(crate) fn choose(&self, tables: u64, others: u64, limit: Option<u64>) {
        let room = limit.map_or(u64::MAX, |limit| limit.saturating_sub(others));
        if tables > room {
            self.by_position.store(true, Ordering::Relaxed);
        } else if tables < room / 8 * 7 {
            self.by_position.store(false, Ordering::Relaxed);
        }
    }

    /// Whether tables are read by pread, because they are larger than memory.
    #[inline]
    pub(crate) fn is_pread(&self) -> bool {
        self.by_position.load(Ordering::Relaxed)
    }
}

/// A mapped table whose data may also be read by pread.
pub(super) struct MappedTable {
    map: Arc<dyn ByteSource>,
    file: LazyFile,
    read_mode: Arc<ReadMode>,
    guard: Arc<FileGuard>,
}

impl MappedTable {
    pub(super) fn new(
        map: Arc<dyn ByteSource>,
        file: LazyFile,
        read_mode: &Arc<ReadMode>,
        guard: &Arc<FileGuard>,
    ) -> MappedTable {
        file.advise(Advice::Random, 0, file.len());
        MappedTable { map, file, read_mode: read_mode.clone(), guard: guard.clone() }
    }
}

impl ByteSource for MappedTable {
    fn len(&self) -> u64 {
        self.map.len()
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        self.map.read(offset, len)
    }

    fn is_mapped(&self) -> bool {
        self.map.is_mapped()
    }

    #[inline]
    fn by_position(&self) -> Option<&dyn ByteSource> {
        if self.read_mode.is_pread() { Some(&self.file) } else { None }
    }

    fn mapped(&self, offset: u64, len: usize) -> io::Result<Option<Mapped<'_>>> {
        // A damaged table is replaced by what its scans can read. A get that read only the intact pieces of a
        // block would return an entry that is about to be lost, and nobody would fetch it from another copy.
        if self.read_mode.is_pread() || self.guard.is_damaged() {
            return Ok(None);
        }
        self.map.mapped(offset, len)
    }

    fn populate(&self, offset: u64, len: usize) -> io::Result<()> {
        self.map.populate(offset, len)
    }

    fn advise(&self, advice: Advice, offset: u64, len: u64) {
        self.map.advise(advice, offset, len);
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn tables_that_outgrow_memory_are_read_by_position() {
        let mode = ReadMode::default();
        let chosen = |tables, limit| {
            mode.choose(tables, 100, limit);
            mode.is_pread()
        };
        assert!(!chosen(1 << 40, None));
        assert!(!chosen(900, Some(1000)));
        assert!(chosen(901, Some(1000)));
        assert!(chosen(850, Some(1000)), "not back and forth at the border");
        assert!(!chosen(700, Some(1000)));
        assert!(chosen(1, Some(50)));
    }
}
