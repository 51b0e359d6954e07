//! Helpers for tests of tables and of the modules that read them: tables in memory, and functions that fill
//! them.

mod files;
mod tiny;

pub(crate) use files::TestFiles;
pub(crate) use tiny::{TINY, TinyFormat};

use crate::encryption::Keys;
use crate::fs::Env;
use crate::fs::filename::FileName;
use crate::manifest::{FileGuard, FileMeta};
use esker_table::{Fragments, RangeTombstone, SeqNo, TableFormat, Trailer, WriteOptions};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The entries of a table, as `(user key, trailer, value)` in ascending order.
pub(crate) type Entries = Vec<(Vec<u8>, Trailer, Vec<u8>)>;

/// The tables of a store, without the store.
pub(crate) struct TestTables {
    pub(crate) files: Arc<TestFiles>,
    pub(crate) cache: super::TableCache,
    pub(crate) dir: PathBuf,
    formats: Vec<Arc<dyn TableFormat>>,
    next: AtomicU64,
}

impl TestTables {
    pub(crate) fn new(formats: Vec<Arc<dyn TableFormat>>) -> TestTables {
        let files = Arc::new(TestFiles::default());
        files.fail(false);
        let metrics = Arc::new(crate::metrics::Metrics::default());
        let mut registry = super::FormatRegistry::default();
        for format in &formats {
            registry.register(format.clone()).unwrap();
        }
        let blocks = Arc::new(super::CachedBlocks::new(1 << 20, 256, metrics.clone()));
        let dir = PathBuf::from("/store");
        let env: Arc<dyn Env> = files.clone();
        let io = crate::options::TableIo::Mmap;
        let cache = super::TableCache::new(env, &dir, &Keys::NONE, io, Arc::new(registry), blocks, metrics);
        TestTables { files, cache, dir, formats, next: AtomicU64::new(1) }
    }

    /// Writes a table and returns its record for the MANIFEST. Tombstones may come in any order.
    pub(crate) fn build(&self, entries: &Entries, tombstones: Vec<RangeTombstone>) -> FileMeta {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let format = &self.formats[number as usize % self.formats.len()];
        let (mut bytes, options) = (Vec::new(), WriteOptions::default().with_block_size(256));
        let mut writer = format.writer(Box::new(&mut bytes), &options).unwrap();
        for (key, trailer, value) in entries {
            writer.add(key, *trailer, value).unwrap();
        }
        for tombstone in Fragments::new(tombstones).iter() {
            writer.add_range_tombstone(&tombstone).unwrap();
        }
        let summary = writer.finish(Vec::new()).unwrap();
        assert_eq!(summary.file_size, bytes.len() as u64);
        self.files.put(FileName::Table(number).path(&self.dir), bytes);
        let guard = FileGuard::new(number, Arc::default());
        let meta = FileMeta::written(number, format.id(), summary.file_size, summary.properties, 0, guard);
        // Some tables are read by pread through the cache.
        FileMeta { own: !number.is_multiple_of(3), ..meta }
    }
}

/// A put.
pub(crate) fn entry(key: &str, seqno: SeqNo, value: &str) -> (Vec<u8>, Trailer, Vec<u8>) {
    (key.into(), Trailer::new(seqno, esker_table::Kind::Put), value.into())
}
