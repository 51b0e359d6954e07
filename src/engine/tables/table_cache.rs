//! [`TableCache`]: all tables of the live versions. A version is the list of a keyspace's tables at one moment. Each table
//! is opened at its first use and shared by all versions.
//!
//! Each table has a [`TableSlot`], and the cache holds only weak references to the slots. So a table is closed when the
//! last version, read or cursor that uses it is gone.

use super::block_cache::CachedBlocks;
use super::read_mode::{ReadMode, TableFile, UnmappedFile};
use super::registry::FormatRegistry;
use super::table::Table;
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::manifest::FileMeta;
use crate::metrics::Metrics;
use crate::options::TableIo;
use crate::sync::std_lock;
use esker_table::{BlockSource, TableFormat};
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

/// The tables of one store.
#[derive(Clone)]
pub(crate) struct TableCache {
    shared: Arc<TableCacheInner>,
}

struct TableCacheInner {
    origin: Origin,
    env: Arc<dyn Env>,
    dir: PathBuf,
    io: TableIo,
    formats: Arc<FormatRegistry>,
    blocks: Arc<CachedBlocks>,
    metrics: Arc<Metrics>,
    read_mode: Arc<ReadMode>,
    slots: Mutex<HashMap<u64, Weak<TableSlot>>>,
    /// Whether the store is closed. A missing table is then not corruption: the next process that opens the store removes
    /// obsolete tables, even if readers of this handle still need them.
    closed: AtomicBool,
}

impl TableCache {
    /// The tables in `dir`.
    pub(crate) fn new(
        env: Arc<dyn Env>,
        dir: &Path,
        io: TableIo,
        formats: Arc<FormatRegistry>,
        blocks: Arc<CachedBlocks>,
        metrics: Arc<Metrics>,
    ) -> TableCache {
        let (read_mode, slots, closed) = Default::default();
        let shared = TableCacheInner {
            origin: Origin::default(),
            env,
            dir: dir.to_owned(),
            io,
            formats,
            blocks,
            metrics,
            read_mode,
            slots,
            closed,
        };
        TableCache { shared: Arc::new(shared) }
    }

    /// Marks the store as closed, and opens the tables that remaining readers need. The next process that opens the store
    /// may remove the files, and then only open tables can be read. `idle` lists tables without readers.
    pub(crate) fn close(&self, idle: &BTreeSet<u64>) {
        self.shared.closed.store(true, Ordering::Release);
        self.open_all_but(idle);
    }

    /// Opens the tables that readers still use, apart from `listed`, because their files are about to go.
    pub(crate) fn open_all_but(&self, listed: &BTreeSet<u64>) {
        let slots: Vec<_> = std_lock(&self.shared.slots).values().filter_map(Weak::upgrade).collect();
        for slot in slots.iter().filter(|slot| !listed.contains(&slot.meta.number)) {
            // An error is reported when the table is read.
            let _ = slot.table();
        }
    }

    /// The bytes of a table that is in no version.
    pub(crate) fn open_unlisted(
        &self,
        path: &Path,
        len: u64,
    ) -> io::Result<Arc<dyn esker_table::ByteSource>> {
        if self.shared.io == TableIo::Mmap {
            self.shared.env.map(path, len)
        } else {
            self.shared.env.open(path)
        }
    }

    /// The slot of this table. Opens no file.
    pub(crate) fn slot(&self, meta: &Arc<FileMeta>) -> Arc<TableSlot> {
        // `TableSlot::drop` locks `slots` too. So a slot that does not match `meta` must be dropped after the lock is released.
        let _stale;
        let mut slots = std_lock(&self.shared.slots);
        match slots.get(&meta.number).and_then(Weak::upgrade) {
            Some(slot) if slot.serves(meta) => return slot,
            other => _stale = other,
        }
        let slot = Arc::new(TableSlot {
            meta: meta.clone(),
            opened: OnceLock::new(),
            opening: Mutex::default(),
            seeks: AtomicU64::new(0),
            shared: self.shared.clone(),
        });
        slots.insert(meta.number, Arc::downgrade(&slot));
        slot
    }

    /// Fails if the table's format is not registered. Opens no file.
    ///
    /// # Errors
    /// `Unsupported`.
    pub(crate) fn check_format(&self, meta: &FileMeta) -> Result<()> {
        self.shared.format(&self.path(meta.number), meta).map(drop)
    }

    /// The path of a table under its final name.
    pub(crate) fn path(&self, number: u64) -> PathBuf {
        FileName::Table(number).path(&self.shared.dir)
    }

    /// The process that has opened the store.
    pub(crate) fn origin(&self) -> Origin {
        self.shared.origin
    }

    /// The environment of the store.
    pub(crate) fn env(&self) -> &dyn Env {
        &*self.shared.env
    }

    /// Whether mapped tables are read by mmap or by pread.
    pub(crate) fn read_mode(&self) -> &ReadMode {
        &self.shared.read_mode
    }

    /// The cache of blocks and pairs.
    pub(crate) fn blocks(&self) -> &CachedBlocks {
        &self.shared.blocks
    }

    /// Returns the store's counters.
    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.shared.metrics
    }

    /// The number of open tables, and their heap memory in bytes.
    pub(crate) fn open_tables(&self) -> (usize, usize) {
        let slots: Vec<_> = std_lock(&self.shared.slots).values().filter_map(Weak::upgrade).collect();
        let open = slots.iter().filter_map(|s| s.opened.get());
        open.fold((0, 0), |(count, bytes), table| (count + 1, bytes + table.heap_bytes()))
    }
}

impl TableCacheInner {
    fn format(&self, path: &Path, meta: &FileMeta) -> Result<&Arc<dyn TableFormat>> {
        self.formats.by_id(meta.format).ok_or_else(|| {
            let what = format!(
                "the table is in format {}, which is not registered; open the store with that format",
                meta.format
            );
            Error::Unsupported { path: path.to_owned(), what }
        })
    }

    fn open(&self, path: PathBuf, meta: &Arc<FileMeta>) -> Result<Table> {
        let format = self.format(&path, meta)?;
        let bytes = self.bytes(&path, meta)?;
        let source = BlockSource::with_cache(bytes, self.blocks.clone(), meta.number);
        let reader = format.open(source).map_err(|e| Error::table(&path, e))?;
        Ok(Table::new(meta.clone(), path, reader))
    }

    /// The file's bytes. The file is mapped if the engine wrote it and maps are allowed. A file whose length
    /// differs from the MANIFEST's record is damaged and is not mapped.
    fn bytes(&self, path: &Path, meta: &FileMeta) -> Result<Arc<dyn esker_table::ByteSource>> {
        let fail = |e: io::Error| match e.kind() {
            io::ErrorKind::NotFound => {
                Error::MissingFile { path: path.to_owned(), what: "the MANIFEST names this table".to_owned() }
            }
            io::ErrorKind::UnexpectedEof => Error::corruption(
                path,
                meta.size,
                format!("the file is shorter than the {} bytes that the MANIFEST says", meta.size),
            ),
            _ => Error::io(path, "open", e),
        };
        let len = self.env.file_len(path).map_err(fail)?;
        if len != meta.size {
            let what = format!("the file has {len} bytes, but the MANIFEST says {}", meta.size);
            return Err(Error::corruption(path, len.min(meta.size), what));
        }
        if !meta.own {
            Ok(Arc::new(UnmappedFile::open(&self.read_mode, &self.env, path).map_err(fail)?))
        } else if self.io == TableIo::Mmap {
            let map = self.env.map(path, meta.size).map_err(fail)?;
            let (read_mode, env, path) = (self.read_mode.clone(), self.env.clone(), path.to_owned());
            Ok(Arc::new(TableFile { map, read_mode, env, path, file: OnceLock::new() }))
        } else {
            self.read_mode.open(&*self.env, path).map_err(fail)
        }
    }
}

/// A table that is opened on demand.
pub(crate) struct TableSlot {
    meta: Arc<FileMeta>,
    opened: OnceLock<Arc<Table>>,
    /// Held while the table is opened, so that two readers do not open it twice. A failure is not stored: the
    /// next reader tries again.
    opening: Mutex<()>,
    /// About how many seeks have read this table although an older one also covers their key.
    pub(crate) seeks: AtomicU64,
    shared: Arc<TableCacheInner>,
}

impl TableSlot {
    /// The MANIFEST's record of the table.
    #[inline]
    pub(crate) fn meta(&self) -> &Arc<FileMeta> {
        &self.meta
    }

    /// The open table.
    ///
    /// # Errors
    /// `MissingFile`, `Corruption`, `Unsupported` or `Io`. `Closed` if the file was removed after the store was closed.
    #[inline]
    pub(crate) fn table(&self) -> Result<&Arc<Table>> {
        match self.opened.get() {
            Some(table) => Ok(table),
            None => self.open(),
        }
    }

    #[cold]
    fn open(&self) -> Result<&Arc<Table>> {
        let _one_at_a_time = std_lock(&self.opening);
        if let Some(table) = self.opened.get() {
            return Ok(table);
        }
        let inside = || FileName::Table(self.meta.number).path(&self.shared.dir);
        let path = self.meta.outside.as_deref().map_or_else(inside, Path::to_path_buf);
        let table = match self.shared.open(path, &self.meta) {
            // After a crash a table may still have its temporary name. A read-only store does not rename it.
            Err(missing @ Error::MissingFile { .. }) => {
                let path = FileName::TableTmp(self.meta.number).path(&self.shared.dir);
                self.shared.open(path, &self.meta).map_err(|error| match error {
                    Error::MissingFile { .. } if self.shared.closed.load(Ordering::Acquire) => Error::Closed,
                    Error::MissingFile { .. } => missing,
                    other => other,
                })
            }
            opened => opened,
        };
        let table = Arc::new(table?);
        Ok(self.opened.get_or_init(|| table))
    }

    /// Whether this slot can be used for `meta`, which may be another record of the same file. Both records must look the
    /// same to readers.
    fn serves(&self, meta: &Arc<FileMeta>) -> bool {
        let mine = &self.meta;
        Arc::ptr_eq(mine, meta)
            || (mine.smallest == meta.smallest
                && mine.largest == meta.largest
                && mine.largest_exclusive == meta.largest_exclusive
                && mine.clipped == meta.clipped
                && mine.seqno_override == meta.seqno_override
                && mine.size == meta.size
                && mine.range_tombstones == meta.range_tombstones
                && mine.kept_tombstones == meta.kept_tombstones)
    }
}

impl Drop for TableSlot {
    fn drop(&mut self) {
        if self.shared.origin.is_inherited() {
            return;
        }
        let mut slots = std_lock(&self.shared.slots);
        // A new slot may have replaced this one already.
        if slots.get(&self.meta.number).is_some_and(|weak| weak.strong_count() == 0) {
            slots.remove(&self.meta.number);
        }
    }
}
