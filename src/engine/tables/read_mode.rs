//! [`ReadMode`]: whether mapped tables are read by mmap or by pread. [`TableFile`]: a mapped table that is read
//! in the current mode. [`UnmappedFile`]: a table of another engine, which is always read by pread.
//!
//! While all tables fit into memory, reading through a map is fastest: it needs no system call and no copy.
//! When they do not fit, a map loads one page at a time, the system knows less about which pages are used
//! often, and evicting a mapped page is slower. Data blocks are then read by pread, and only indexes and
//! filters through the map.
//!
//! These reads go through the page cache, although a block may then be in memory twice. Bypassing it (`RWF_DONTCACHE`) saves no
//! reads from the device, because a cached page also holds parts of other blocks.

use crate::fs::Env;
use esker_table::{Advice, ByteSource, Slice};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// The current mode: pread if the tables are larger than the memory that is left for them.
#[derive(Debug, Default)]
pub(crate) struct ReadMode {
    by_position: AtomicBool,
    /// The number of files open for pread.
    open: AtomicUsize,
    /// The limit for `open`.
    most_open: AtomicUsize,
    /// Whether reads poll the device instead of sleeping.
    polls: AtomicBool,
}

/// Tables may use at most 1/`OTHERS` of the process's file descriptors. Other files need them more: a store that cannot open its
/// next file stops accepting writes, whereas a table without a descriptor can still be read through its map.
const OTHERS: u64 = 4;
/// The largest number of file descriptors that tables hold for pread, unless the store was opened without maps.
const MOST_OPEN: u64 = 1024;

impl ReadMode {
    /// Chooses the mode. `tables` is the size of all tables, `others` the memory that the store uses for other things,
    /// and `limit` the memory of the process. If the tables only just fit, the mode stays as it is.
    pub(crate) fn choose(&self, tables: u64, others: u64, limit: Option<u64>) {
        let room = limit.map_or(u64::MAX, |limit| limit.saturating_sub(others));
        if tables > room {
            self.by_position.store(true, Ordering::Relaxed);
        } else if tables < room / 8 * 7 {
            self.by_position.store(false, Ordering::Relaxed);
        }
    }

    /// Sets how many files the process may have open.
    pub(crate) fn set_file_limit(&self, limit: u64) {
        let most = (limit / OTHERS).min(MOST_OPEN);
        self.most_open.store(usize::try_from(most).unwrap_or(usize::MAX), Ordering::Relaxed);
    }

    /// Sets whether reads poll the device.
    pub(crate) fn set_polling(&self, yes: bool) {
        self.polls.store(yes, Ordering::Relaxed);
    }

    /// Opens a table for pread.
    pub(super) fn open(&self, env: &dyn Env, path: &Path) -> io::Result<Arc<dyn ByteSource>> {
        if self.polls.load(Ordering::Relaxed) { env.open_hurried(path) } else { env.open(path) }
    }

    /// Whether tables are read by pread, because they are larger than memory.
    #[inline]
    pub(crate) fn is_pread(&self) -> bool {
        self.by_position.load(Ordering::Relaxed)
    }

    /// Counts another open file. Returns `false` if the limit is reached.
    fn count(&self) -> bool {
        let most = self.most_open.load(Ordering::Relaxed);
        // Check with a plain load first, so that readers do not contend for the counter once the limit is reached.
        if self.open.load(Ordering::Relaxed) >= most {
            return false;
        }
        let is_counted = self.open.fetch_add(1, Ordering::Relaxed) < most;
        if !is_counted {
            self.open.fetch_sub(1, Ordering::Relaxed);
        }
        is_counted
    }
}

/// A mapped table whose data may also be read by pread.
pub(super) struct TableFile {
    pub(super) map: Arc<dyn ByteSource>,
    pub(super) read_mode: Arc<ReadMode>,
    pub(super) env: Arc<dyn Env>,
    pub(super) path: PathBuf,
    /// The file, opened at the first read by pread. The inner value is `None` if that failed, for example because the
    /// file was removed.
    pub(super) file: OnceLock<Option<Arc<dyn ByteSource>>>,
}

impl TableFile {
    fn open(&self) -> Option<Arc<dyn ByteSource>> {
        let file =
            self.read_mode.open(&*self.env, &self.path).ok().filter(|file| file.len() == self.map.len())?;
        file.advise(Advice::Random, 0, file.len());
        Some(file)
    }

    /// Opens the file if the limit of open files allows it. Otherwise the next read tries again, because another table may have
    /// been closed by then.
    #[cold]
    fn open_counted(&self) -> Option<&dyn ByteSource> {
        if !self.read_mode.count() {
            return None;
        }
        let mut is_opened = false;
        let file = self.file.get_or_init(|| {
            let file = self.open();
            is_opened = file.is_some();
            file
        });
        if !is_opened {
            self.read_mode.open.fetch_sub(1, Ordering::Relaxed);
        }
        file.as_deref()
    }
}

impl Drop for TableFile {
    fn drop(&mut self) {
        if matches!(self.file.get(), Some(Some(_))) {
            self.read_mode.open.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl ByteSource for TableFile {
    fn len(&self) -> u64 {
        self.map.len()
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        self.map.read(offset, len)
    }

    fn is_mapped(&self) -> bool {
        self.map.is_mapped()
    }

    fn whole(&self) -> Option<Slice> {
        self.map.whole()
    }

    #[inline]
    fn by_position(&self) -> Option<&dyn ByteSource> {
        if !self.read_mode.is_pread() {
            return None;
        }
        match self.file.get() {
            Some(file) => file.as_deref(),
            None => self.open_counted(),
        }
    }

    fn populate(&self, offset: u64, len: usize) -> io::Result<()> {
        self.map.populate(offset, len)
    }

    fn advise(&self, advice: Advice, offset: u64, len: u64) {
        self.map.advise(advice, offset, len);
    }
}

/// A table that another engine has written. Such a store may have many thousands of small tables. So a table holds a file descriptor
/// only while the limit allows it, and otherwise opens its file for each read.
pub(super) struct UnmappedFile {
    held: Option<Arc<dyn ByteSource>>,
    len: u64,
    read_mode: Arc<ReadMode>,
    env: Arc<dyn Env>,
    path: PathBuf,
}

impl UnmappedFile {
    pub(super) fn open(
        read_mode: &Arc<ReadMode>,
        env: &Arc<dyn Env>,
        path: &Path,
    ) -> io::Result<UnmappedFile> {
        let file = read_mode.open(&**env, path)?;
        let (len, held) = (file.len(), read_mode.count().then_some(file));
        Ok(UnmappedFile { held, len, read_mode: read_mode.clone(), env: env.clone(), path: path.to_owned() })
    }
}

impl Drop for UnmappedFile {
    fn drop(&mut self) {
        self.read_mode.open.fetch_sub(self.held.is_some().into(), Ordering::Relaxed);
    }
}

impl ByteSource for UnmappedFile {
    fn len(&self) -> u64 {
        self.len
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Slice> {
        match &self.held {
            Some(file) => file.read(offset, len),
            None => self.env.open(&self.path)?.read(offset, len),
        }
    }

    fn is_mapped(&self) -> bool {
        false
    }

    fn advise(&self, advice: Advice, offset: u64, len: u64) {
        self.held.iter().for_each(|file| file.advise(advice, offset, len));
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use crate::fs::LocalEnv;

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

    #[test]
    fn a_file_that_is_gone_is_read_through_its_map() {
        let dir = tempfile::tempdir().unwrap();
        let mode = Arc::new(ReadMode::default());
        let table = |name: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, b"a table").unwrap();
            let map = LocalEnv.map(&path, 7).unwrap();
            TableFile { map, read_mode: mode.clone(), env: Arc::new(LocalEnv), path, file: OnceLock::new() }
        };
        let (there, gone) = (table("there"), table("gone"));
        std::fs::remove_file(dir.path().join("gone")).unwrap();
        assert!(there.by_position().is_none());
        mode.choose(7, 0, Some(1));
        mode.set_file_limit(8);
        assert_eq!(there.by_position().unwrap().read(2, 5).unwrap(), b"table");
        assert!(gone.by_position().is_none());
        assert_eq!(gone.read(2, 5).unwrap(), b"table");
        // Removed tables do not count as open, and closing a table allows another one to be opened.
        let (second, third) = (table("second"), table("third"));
        assert!(second.by_position().is_some());
        assert!(third.by_position().is_none(), "more files are open than may be");
        drop(there);
        assert!(third.by_position().is_some() && table("fourth").by_position().is_none());
        drop(second);
        assert!(table("fourth").by_position().is_some());
    }
}
