//! The types of the C interface, each with what it is here. Those of callbacks, of listeners and of refused
//! calls are with their functions.

use crate::boundary::Lent;
use crate::noted::Noted;
use esker::hooks::CompactionInfo;
use esker::operator::MergeOperator;
use esker::{Slice, Snapshot};
use esker_rocksdb::*;
use std::ffi::{CString, c_int};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

handles! {
    rocksdb_t => Arc<Store>,
    rocksdb_optimistictransactiondb_t => Arc<Store>,
    rocksdb_transactiondb_t => Locking,
    rocksdb_column_family_handle_t => Arc<Family>,
    rocksdb_snapshot_t => Lent<Snapshot>,
    rocksdb_iterator_t => Iter,
    rocksdb_pinnableslice_t => Slice,
    rocksdb_pinnable_handle_t => Slice,
    rocksdb_pinnable_multi_get_t => Vec<std::result::Result<Option<Slice>, CString>>,
    rocksdb_writebatch_t => Batch,
    rocksdb_writebatch_wi_t => Lent<Mutex<IndexedBatch>>,
    rocksdb_transaction_t => (Transaction, LentSnapshot),
    rocksdb_wal_iterator_t => Updates,
    rocksdb_checkpoint_t => std::sync::Weak<Store>,
    rocksdb_backup_engine_t => Backups,
    rocksdb_backup_engine_info_t => Vec<BackupInfo>,
    rocksdb_sstfilewriter_t => TableFile,

    rocksdb_options_t => Options,
    rocksdb_block_based_table_options_t => Options,
    rocksdb_fifo_compaction_options_t => Options,
    rocksdb_universal_compaction_options_t => Options,
    rocksdb_cuckoo_table_options_t => Noted<()>,
    rocksdb_readoptions_t => Noted<ReadOptions>,
    rocksdb_writeoptions_t => Noted<WriteOptions>,
    rocksdb_transaction_options_t => Noted<Checked<TransactionOptions>>,
    rocksdb_optimistictransaction_options_t => Noted<TransactionOptions>,
    rocksdb_transactiondb_options_t => Noted<Checked<LockOptions>>,
    rocksdb_flushoptions_t => Noted<Checked<FlushOptions>>,
    rocksdb_compactoptions_t => Noted<()>,
    rocksdb_envoptions_t => Noted<()>,
    rocksdb_wal_readoptions_t => Noted<()>,
    rocksdb_wait_for_compact_options_t => Noted<WaitOptions>,
    rocksdb_ingestexternalfileoptions_t => Noted<IngestOptions>,
    rocksdb_backup_engine_options_t => Noted<BackupOptions>,
    rocksdb_restore_options_t => Noted<RestoreOptions>,
    rocksdb_lru_cache_options_t => usize,
    rocksdb_hyper_clock_cache_options_t => usize,
    rocksdb_import_column_family_options_t => Noted<()>,
    rocksdb_flushwaloptions_t => Noted<bool>,
    rocksdb_create_backup_options_t => Noted<Checked<NewBackupOptions>>,
    rocksdb_optimistictransactiondb_options_t => Noted<()>,
    rocksdb_size_approximation_options_t => Noted<SizeOptions>,
    rocksdb_column_family_metadata_options_t => Noted<TableChoice>,

    rocksdb_cache_t => Quota,
    rocksdb_write_buffer_manager_t => WriteBuffers,
    rocksdb_sst_file_manager_t => FileManager,
    rocksdb_file_checksum_gen_factory_t => (),
    rocksdb_sst_partitioner_factory_t => (),
    rocksdb_optimistictransactiondb_lock_buckets_t => (),
    rocksdb_table_properties_collector_factory_t => (),
    rocksdb_eventlistener_t => Listener,
    rocksdb_memory_allocator_t => (),
    rocksdb_env_t => Noted<Option<MemoryEnv>>,
    rocksdb_logger_t => Option<Logger>,
    rocksdb_ratelimiter_t => Quota,
    rocksdb_dbpath_t => PathBuf,
    rocksdb_filterpolicy_t => f64,
    rocksdb_mergeoperator_t => Arc<dyn MergeOperator>,
    rocksdb_slicetransform_t => Prefix,
    rocksdb_compactionfilterfactory_t => Arc<dyn esker::hooks::CompactionFilter>,
    rocksdb_compactionfiltercontext_t => CompactionInfo,

    rocksdb_livefile_t => FileInfo,
    rocksdb_sst_file_metadata_t => FileInfo,
    rocksdb_livefiles_t => Vec<FileInfo>,
    rocksdb_level_metadata_t => (c_int, Vec<FileInfo>),
    rocksdb_column_family_metadata_t => (String, Vec<FileInfo>),
    rocksdb_export_import_files_metadata_t => (String, Vec<FileInfo>),
    rocksdb_statistics_histogram_data_t => Histogram,
    rocksdb_memory_consumers_t => (Vec<std::sync::Weak<Store>>, Vec<Quota>),
    rocksdb_memory_usage_t => MemoryUsage,
    rocksdb_perfcontext_t => (),
}

/// The crate `rocksdb` casts this handle to `rocksdb_t`, to drop a family. So it must begin with the value of
/// that one.
#[repr(C)]
pub(crate) struct Locking {
    pub(crate) store: Arc<Store>,
    pub(crate) locking: Arc<LockingStore>,
}

impl Locking {
    pub(crate) fn new(store: Store, options: LockOptions) -> Locking {
        let store = store.shared();
        Locking { locking: Arc::new(LockingStore::new(store.clone(), options)), store }
    }
}

/// The snapshot that a transaction has lent out. It stays at its address for as long as the transaction
/// lives.
pub(crate) type LentSnapshot = OnceLock<Arc<Snapshot>>;

/// Options, and the names of those among them that are set and refused.
#[derive(Default)]
pub(crate) struct Checked<T> {
    pub(crate) served: T,
    refused: Vec<&'static str>,
}

impl<T> Checked<T> {
    pub(crate) fn refuse_if(&mut self, is_set: bool, name: &'static str) {
        self.refused.retain(|other| *other != name);
        if is_set {
            self.refused.push(name);
        }
    }

    pub(crate) fn check(&self) -> Result<&T> {
        match self.refused.first() {
            Some(name) => Err(Status::refused(&format!("the option `{name}`"))),
            None => Ok(&self.served),
        }
    }
}

#[derive(Default)]
pub(crate) struct FlushOptions {
    pub(crate) returns_at_once: bool,
    pub(crate) waits_for_listeners: bool,
}

#[derive(Default)]
pub(crate) struct NewBackupOptions {
    pub(crate) flushes: bool,
}

#[derive(Default)]
pub(crate) struct SizeOptions {
    pub(crate) counts_memtables: bool,
    pub(crate) skips_tables: bool,
}

/// The tables of a level that overlap a range. Both of its ends count.
#[derive(Default)]
pub(crate) struct TableChoice {
    pub(crate) level: Option<c_int>,
    pub(crate) first: Option<Vec<u8>>,
    pub(crate) last: Option<Vec<u8>>,
}

#[derive(Default)]
pub(crate) struct WaitOptions {
    pub(crate) flush: bool,
    pub(crate) closes: bool,
    pub(crate) timeout: Option<Duration>,
}

#[derive(Default)]
pub(crate) struct IngestOptions {
    pub(crate) moves: bool,
    pub(crate) refuses_overlap: bool,
    /// RocksDB takes the tables of another store only where they overlap nothing.
    pub(crate) is_of_store: bool,
    pub(crate) is_behind: bool,
    pub(crate) needs_last_level: bool,
}

#[derive(Default)]
pub(crate) struct BackupOptions {
    pub(crate) dir: PathBuf,
    pub(crate) is_in_memory: bool,
    pub(crate) destroys_old: bool,
}

pub(crate) struct WriteBuffers {
    pub(crate) quota: Quota,
    pub(crate) has_cache: bool,
    /// It is ignored: the largest memtable is flushed first.
    pub(crate) policy: std::sync::atomic::AtomicI32,
}

/// Only the quota has an effect.
pub(crate) struct FileManager {
    pub(crate) quota: Quota,
    pub(crate) delete_rate: i64,
    pub(crate) trash_ratio: f64,
}

/// What the C interface tells of a table.
#[derive(Clone, Default)]
pub(crate) struct FileInfo {
    pub(crate) family: CString,
    pub(crate) dir: CString,
    /// It begins with a slash.
    pub(crate) name: CString,
    pub(crate) level: c_int,
    pub(crate) bytes: u64,
    pub(crate) entries: u64,
    pub(crate) deletes: u64,
    pub(crate) smallest: Vec<u8>,
    pub(crate) largest: Vec<u8>,
    pub(crate) min_seqno: u64,
    pub(crate) max_seqno: u64,
}

#[derive(Default)]
pub(crate) struct RestoreOptions {
    pub(crate) keeps_logs: bool,
}

pub(crate) struct MemoryUsage {
    pub(crate) memtables: u64,
    pub(crate) tables: u64,
    pub(crate) caches: u64,
}
