//! [`TableCache`]: all tables of the live versions. A version is the list of a keyspace's tables at one
//! moment. Each table is opened at its first use and shared by all versions.
//!
//! Each table has a [`TableSlot`], and the cache holds only weak references to the slots. So a table is
//! closed when the last version, read or cursor that uses it is gone.
//!
//! As far as the [quota](crate::fs::TableQuota) goes, tables are *resident*: they stay open until then, so a
//! read only borrows them. Further tables are evicted when they are not in demand, and a read counts a
//! reference to them.

use super::block_cache::CachedBlocks;
use super::bundle;
use super::prefix_filter::{Misses, PrefixFilter, PrefixFilterBuilder};
use super::read_mode::ReadMode;
use super::registry::FormatRegistry;
use super::table::{Scanner, Table, TableRuns, read_error};
use super::table_file::{TableDir, TableFile, UnlistedFile};
use super::verification::{check_checksum, verify_by_format};
use crate::encryption::Keys;
use crate::error::{Error, Result};
use crate::fork::Origin;
use crate::fs::filename::FileName;
use crate::fs::{Env, Evictable, HeldFile, Permit, no_wait};
use crate::manifest::{DataFile, FileMeta, StoreState, name_in_bundle};
use crate::metrics::Metrics;
use crate::options::TableIo;
use crate::sorted::sort_by_key;
use crate::sync::std_lock;
use crate::workers::Workers;
use esker_table::stripes::LazyStripes;
use esker_table::{BlockSource, ByteSource, Fragments, ReadOptions, TableFormat};
use std::borrow::Cow;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

/// Less [credit](TableSlot::credit) than this is not worth the syncs of a compaction.
pub(crate) const MIN_CREDIT: u64 = 1 << 20;

/// The tables of one store.
#[derive(Clone)]
pub(crate) struct TableCache {
    shared: Arc<TableCacheInner>,
}

struct TableCacheInner {
    dir: Arc<TableDir>,
    keys: Keys,
    formats: Arc<FormatRegistry>,
    blocks: Arc<CachedBlocks>,
    metrics: Arc<Metrics>,
    /// A table that was clipped has a slot for each of its bounds that is still read, the newest last.
    slots: Mutex<HashMap<u64, Vec<Weak<TableSlot>>>>,
    workers: OnceLock<Arc<Workers>>,
    /// The tables whose prefix filters are paid for, and not begun.
    wanting_filters: Mutex<BTreeSet<u64>>,
    prefix_filter_bytes: AtomicUsize,
}

impl TableCache {
    /// The tables in `dir`.
    pub(crate) fn new(
        env: Arc<dyn Env>,
        dir: &Path,
        keys: &Keys,
        io: TableIo,
        formats: Arc<FormatRegistry>,
        blocks: Arc<CachedBlocks>,
        metrics: Arc<Metrics>,
    ) -> TableCache {
        let (read_mode, slots, closed, workers, wanting_filters, prefix_filter_bytes) = Default::default();
        let dir = Arc::new(TableDir {
            origin: Origin::default(),
            env,
            path: dir.to_owned(),
            io,
            read_mode,
            closed,
        });
        let shared = TableCacheInner {
            dir,
            keys: keys.clone(),
            formats,
            blocks,
            metrics,
            slots,
            workers,
            wanting_filters,
            prefix_filter_bytes,
        };
        TableCache { shared: Arc::new(shared) }
    }

    /// Names the threads that [credit](TableSlot::add_credit) wakes.
    pub(crate) fn set_workers(&self, workers: &Arc<Workers>) {
        self.shared.workers.get_or_init(|| workers.clone());
    }

    /// Tells those threads that readers have paid for work.
    pub(crate) fn wake(&self) {
        self.shared.wake();
    }

    /// Marks the store as closed, and holds the files that remaining readers need, because the next process
    /// that opens the store may remove them. `idle` lists tables without readers.
    pub(crate) fn close(&self, idle: &BTreeSet<u64>) {
        for slot in self.slots_but(idle) {
            let is_mapped = slot.resident.get().is_some() && slot.file.may_be_mapped();
            if !is_mapped {
                slot.file.hold();
            }
        }
        self.shared.dir.closed.store(true, Ordering::Release);
    }

    /// Lets the tables that are still in use, apart from `listed`, take over their files from an image that
    /// will release them.
    pub(crate) fn take_over_files(
        &self,
        listed: &BTreeSet<u64>,
        file: impl Fn(u64) -> Option<Arc<HeldFile>>,
    ) {
        for slot in self.slots_but(listed) {
            slot.file.hold_by(|| file(slot.meta.file_number()));
        }
    }

    /// The slots of all tables but these, and but those in these bundles, in the order of their numbers.
    fn slots_but(&self, numbers: &BTreeSet<u64>) -> Vec<Arc<TableSlot>> {
        let all: Vec<Vec<_>> = std_lock(&self.shared.slots)
            .values()
            .map(|slots| slots.iter().filter_map(Weak::upgrade).collect())
            .collect();
        // A reader may have a table by its slot in an earlier bundle.
        let left_in = |slots: Vec<Arc<TableSlot>>| {
            let is_only = slots.len() == 1;
            slots.into_iter().filter(move |slot| {
                !numbers.contains(&slot.meta.file_number())
                    && !(is_only && numbers.contains(&slot.meta.number))
            })
        };
        let mut slots = Vec::from_iter(all.into_iter().flat_map(left_in));
        sort_by_key(&mut slots, |slot| slot.meta.number);
        slots
    }

    /// Opens the file of a table that is in no version.
    pub(crate) fn open_unlisted(&self, path: &Path, len: u64) -> io::Result<UnlistedFile> {
        UnlistedFile::open(&self.shared.dir, path, len)
    }

    /// The file of a table past all caches. The result does not hold `meta`.
    pub(crate) fn open_direct(&self, meta: &Arc<FileMeta>) -> Result<Arc<dyn ByteSource>> {
        TableFile::new(&self.shared.dir, meta).open_direct()
    }

    /// Verifies `file`, which should have the bytes of a table. Errors name `path`. Without its format, a
    /// table of a release before 0.1.5 cannot be verified, and passes.
    pub(crate) fn verify_file(&self, meta: &FileMeta, file: Arc<dyn ByteSource>, path: &Path) -> Result<()> {
        self.shared.verify_file(meta, file, path)
    }

    /// Verifies the live tables in `bytes`, which should be those of a file of `state`. Errors name `path`.
    pub(crate) fn verify_data_file(
        &self,
        state: &StoreState,
        file: DataFile<'_>,
        bytes: Arc<dyn ByteSource>,
        path: &Path,
    ) -> Result<()> {
        state.tables_in(file).into_iter().try_for_each(|table| {
            let name =
                if table.bundled.is_some() { name_in_bundle(path, table.number) } else { path.to_owned() };
            self.verify_file(table, bundle::table_in(bytes.clone(), table), &name)
        })
    }

    /// The slot of this table. Opens no file.
    pub(crate) fn slot(&self, meta: &Arc<FileMeta>) -> Arc<TableSlot> {
        // `TableSlot::drop` locks `slots` too. So the slots that do not match `meta` must be dropped after
        // the lock is released.
        let mut others = Vec::new();
        let mut slots = std_lock(&self.shared.slots);
        let of_table = slots.entry(meta.number).or_default();
        for slot in of_table.iter().rev().filter_map(Weak::upgrade) {
            if slot.serves(meta) {
                return slot;
            }
            others.push(slot);
        }
        let slot = Arc::new(TableSlot {
            meta: meta.clone(),
            file: TableFile::new(&self.shared.dir, meta),
            scanners: LazyStripes::default(),
            resident: OnceLock::new(),
            cached: Arc::default(),
            fragments: OnceLock::new(),
            opening: Mutex::default(),
            credit: AtomicU64::new(0),
            missed_prefixes: Mutex::default(),
            prefix_filter: OnceLock::new(),
            shared: self.shared.clone(),
        });
        of_table.push(Arc::downgrade(&slot));
        slot
    }

    /// Fails if the table's format is not registered. Opens no file.
    ///
    /// # Errors
    /// `Unsupported`.
    pub(crate) fn check_format(&self, meta: &FileMeta) -> Result<()> {
        self.shared.format(&self.name(meta), meta).map(drop)
    }

    /// What messages call a table.
    pub(crate) fn name(&self, table: &FileMeta) -> PathBuf {
        table.name_in(&self.shared.dir.path)
    }

    /// The path of a file under its final name.
    pub(crate) fn file_path(&self, number: u64) -> PathBuf {
        FileName::Table(number).path(&self.shared.dir.path)
    }

    /// The process that has opened the store.
    pub(crate) fn origin(&self) -> Origin {
        self.shared.dir.origin
    }

    /// The environment of the store.
    pub(crate) fn env(&self) -> &dyn Env {
        &*self.shared.dir.env
    }

    /// Whether mapped tables are read by mmap or by pread.
    pub(crate) fn read_mode(&self) -> &ReadMode {
        &self.shared.dir.read_mode
    }

    /// The cache of blocks and pairs.
    pub(crate) fn blocks(&self) -> &CachedBlocks {
        &self.shared.blocks
    }

    /// Returns the store's counters.
    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.shared.metrics
    }

    /// Takes the newest table whose prefix filter is paid for, with a builder for the lengths that scans have
    /// missed.
    pub(crate) fn take_wanted_filter(&self) -> Option<(Arc<TableSlot>, PrefixFilterBuilder)> {
        std::iter::from_fn(|| std_lock(&self.shared.wanting_filters).pop_last()).find_map(|number| {
            let slot = std_lock(&self.shared.slots).get(&number)?.last()?.upgrade()?;
            let builder = std_lock(&slot.missed_prefixes).builder();
            slot.prefix_filter().is_none().then_some((slot, builder))
        })
    }

    /// The memory of all prefix filters.
    pub(crate) fn prefix_filter_bytes(&self) -> usize {
        self.shared.prefix_filter_bytes.load(Ordering::Relaxed)
    }

    /// The number of open tables, and their heap memory in bytes.
    pub(crate) fn open_tables(&self) -> (usize, usize) {
        let slots: Vec<_> =
            std_lock(&self.shared.slots).values().flatten().filter_map(Weak::upgrade).collect();
        let open = slots.iter().filter_map(|slot| slot.if_open());
        open.fold((0, self.prefix_filter_bytes()), |(count, bytes), table| {
            (count + 1, bytes + table.heap_bytes())
        })
    }

    /// The heap memory of those of these tables that are open, in bytes.
    pub(crate) fn heap_bytes(&self, numbers: impl Iterator<Item = u64>) -> usize {
        let slots: Vec<_> = {
            let all = std_lock(&self.shared.slots);
            numbers.filter_map(|number| all.get(&number)?.last()?.upgrade()).collect()
        };
        let filters = slots.iter().filter_map(|slot| slot.prefix_filter()).map(PrefixFilter::bytes);
        slots.iter().filter_map(|slot| slot.if_open()).map(|table| table.heap_bytes()).chain(filters).sum()
    }
}

impl TableCacheInner {
    fn wake(&self) {
        // A forked child has no workers, and may have inherited their lock while it was held.
        if let Some(workers) = self.workers.get().filter(|_| !self.dir.origin.is_inherited()) {
            workers.wake();
        }
    }

    fn verify_file(&self, meta: &FileMeta, file: Arc<dyn ByteSource>, path: &Path) -> Result<()> {
        let found = self.verify_by_format(meta, file, path)?;
        check_checksum(found, meta.checksum).map_err(|error| Error::table(path, error))
    }

    /// See [`verify_by_format`].
    fn verify_by_format(&self, meta: &FileMeta, file: Arc<dyn ByteSource>, path: &Path) -> Result<u64> {
        let plain = self.keys.open_table(file, path, meta.key_source.as_ref())?;
        let format = self.formats.by_id(meta.format).map(|format| &**format);
        verify_by_format(plain, format).map_err(|error| read_error(meta, path, error))
    }

    fn format(&self, path: &Path, meta: &FileMeta) -> Result<&Arc<dyn TableFormat>> {
        self.formats.by_id(meta.format).ok_or_else(|| {
            let what = format!(
                "the table is in format {}, which is not registered; open the store with that format",
                meta.format
            );
            Error::Unsupported { path: path.to_owned(), what }
        })
    }
}

/// A table that is opened on demand.
pub(crate) struct TableSlot {
    meta: Arc<FileMeta>,
    file: Arc<TableFile>,
    /// Only a resident table has any. They are dropped before its permit.
    scanners: LazyStripes<Scanner>,
    resident: OnceLock<(Arc<Table>, Permit)>,
    /// The open table, if it is not resident.
    cached: Arc<Evictable<Table>>,
    /// The range tombstones. Scans borrow them, so they outlast an eviction.
    fragments: OnceLock<Option<Arc<Fragments>>>,
    /// Held while the table is opened, so that two readers do not open it twice. A failure is not stored: the
    /// next reader tries again.
    opening: Mutex<()>,
    credit: AtomicU64,
    missed_prefixes: Mutex<Misses>,
    prefix_filter: OnceLock<PrefixFilter>,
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
    /// `MissingFile`, `Corruption`, `Unsupported` or `Io`. `Closed` if the file was removed after the store
    /// was closed.
    #[inline]
    pub(crate) fn table(&self) -> Result<Cow<'_, Arc<Table>>> {
        match self.resident() {
            Some(table) => Ok(Cow::Borrowed(table)),
            None => self.open().map(Cow::Owned),
        }
    }

    /// Verifies all of the file. That takes a new reader, because an open one has parts of it in memory.
    pub(crate) fn verify(&self) -> Result<()> {
        self.shared.verify_file(&self.meta, self.file.bytes(false)?, &self.file.name())
    }

    /// Whether the file is damaged although its format finds nothing. Its reads may then be wrong.
    pub(crate) fn has_unnoticed_damage(&self) -> bool {
        let file = self.file.bytes(false);
        let found = file.and_then(|file| self.shared.verify_by_format(&self.meta, file, &self.file.name()));
        found.is_ok_and(|found| check_checksum(found, self.meta.checksum).is_err())
    }

    /// [`Table::runs`] for a scan, with the errors of [`table`](TableSlot::table).
    #[inline]
    pub(crate) fn runs(&self, options: &ReadOptions) -> Result<TableRuns> {
        match self.resident() {
            Some(table) => Ok(self.scanners.mine(|| Scanner::new(table)).runs(options)),
            None => Ok(self.open()?.runs(options)),
        }
    }

    /// What readers have lost because this table lies above others, in bytes of compaction.
    pub(crate) fn credit(&self) -> u64 {
        self.credit.load(Ordering::Relaxed)
    }

    /// Adds to the credit. From [`MIN_CREDIT`] on, each doubling wakes the compactions.
    pub(crate) fn add_credit(&self, bytes: u64) {
        let before = self.credit.fetch_add(bytes, Ordering::Relaxed);
        let doublings = |credit: u64| (credit / MIN_CREDIT).checked_ilog2();
        if doublings(before.saturating_add(bytes)) > doublings(before) {
            self.shared.wake();
        }
    }

    /// Notes that a scan has found no key with a prefix of this length. After `enough` such notes, asks for a
    /// filter.
    pub(crate) fn note_missed_prefix(&self, len: usize, enough: u64) {
        if self.prefix_filter().is_none() && std_lock(&self.missed_prefixes).add(len, enough) {
            std_lock(&self.shared.wanting_filters).insert(self.meta.number);
            self.shared.wake();
        }
    }

    #[inline]
    pub(crate) fn prefix_filter(&self) -> Option<&PrefixFilter> {
        self.prefix_filter.get()
    }

    /// `filter` must have all keys of the table.
    pub(crate) fn set_prefix_filter(&self, filter: PrefixFilter) {
        self.prefix_filter.get_or_init(|| {
            self.shared.prefix_filter_bytes.fetch_add(filter.bytes(), Ordering::Relaxed);
            filter
        });
    }

    /// See [`Table::fragments`].
    pub(crate) fn fragments(&self) -> Result<Option<&Arc<Fragments>>> {
        if let Some(known) = self.fragments.get() {
            return Ok(known.as_ref());
        }
        let fragments = self.table()?.fragments()?.cloned();
        Ok(self.fragments.get_or_init(|| fragments).as_ref())
    }

    #[inline]
    fn resident(&self) -> Option<&Arc<Table>> {
        self.resident.get().map(|(table, _)| table)
    }

    fn if_open(&self) -> Option<Arc<Table>> {
        self.resident().cloned().or_else(|| self.cached.peek())
    }

    #[cold]
    fn open(&self) -> Result<Arc<Table>> {
        if let Some(table) = self.cached.get() {
            return Ok(table);
        }
        no_wait::check().map_err(|e| Error::io(&self.file.name(), "open", e))?;
        let _one_at_a_time = std_lock(&self.opening);
        if let Some(table) = self.resident().cloned().or_else(|| self.cached.get()) {
            return Ok(table);
        }
        let (path, quota) = (self.file.name(), self.shared.dir.env.table_quota());
        let (format, permit) = (self.shared.format(&path, &self.meta)?, quota.resident());
        let bytes = self.shared.keys.open_table(
            self.file.bytes(permit.is_some())?,
            &path,
            self.meta.key_source.as_ref(),
        )?;
        let source = BlockSource::with_cache(bytes, self.shared.blocks.clone(), self.meta.number);
        let reader = format.open(source).map_err(|e| read_error(&self.meta, &path, e))?;
        let table = Arc::new(Table::new(self.meta.clone(), path, reader));
        if let Some(permit) = permit {
            self.resident.get_or_init(|| (table.clone(), permit));
        } else {
            quota.cache_table(&self.cached, table.clone());
        }
        Ok(table)
    }

    /// Whether this slot can be used for `meta`, which may be another record of the same file. Both records
    /// must look the same to readers.
    fn serves(&self, meta: &Arc<FileMeta>) -> bool {
        let mine = &self.meta;
        Arc::ptr_eq(mine, meta)
            || (mine.smallest == meta.smallest
                && mine.largest == meta.largest
                && mine.largest_exclusive == meta.largest_exclusive
                && mine.clipped == meta.clipped
                && mine.seqno_override == meta.seqno_override
                && mine.size == meta.size
                && mine.file_number() == meta.file_number()
                && mine.range_tombstones == meta.range_tombstones
                && mine.kept_tombstones == meta.kept_tombstones)
    }
}

impl Drop for TableSlot {
    fn drop(&mut self) {
        if self.shared.dir.origin.is_inherited() {
            return;
        }
        let filter_bytes = self.prefix_filter().map_or(0, PrefixFilter::bytes);
        self.shared.prefix_filter_bytes.fetch_sub(filter_bytes, Ordering::Relaxed);
        std_lock(&self.shared.wanting_filters).remove(&self.meta.number);
        let mut slots = std_lock(&self.shared.slots);
        if let Entry::Occupied(mut of_table) = slots.entry(self.meta.number) {
            of_table.get_mut().retain(|slot| slot.strong_count() > 0);
            if of_table.get().is_empty() {
                of_table.remove();
            }
        }
    }
}
