//! The types and constants of the C interface, each type with what it is here. Two more types are in `callbacks`.

use crate::boundary::Lent;
use crate::noted::Noted;
use esker::hooks::CompactionInfo;
use esker::operator::MergeOperator;
use esker::{Slice, Snapshot};
use esker_rocksdb::*;
use std::ffi::{CString, c_int, c_uint};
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
    rocksdb_cuckoo_table_options_t => (),
    rocksdb_readoptions_t => Noted<ReadOptions>,
    rocksdb_writeoptions_t => Noted<WriteOptions>,
    rocksdb_transaction_options_t => TransactionOptions,
    rocksdb_optimistictransaction_options_t => TransactionOptions,
    rocksdb_transactiondb_options_t => LockOptions,
    rocksdb_flushoptions_t => Noted<()>,
    rocksdb_compactoptions_t => Noted<()>,
    rocksdb_envoptions_t => (),
    rocksdb_wal_readoptions_t => (),
    rocksdb_wait_for_compact_options_t => Noted<WaitOptions>,
    rocksdb_ingestexternalfileoptions_t => IngestOptions,
    rocksdb_backup_engine_options_t => Noted<BackupOptions>,
    rocksdb_restore_options_t => RestoreOptions,
    rocksdb_lru_cache_options_t => usize,
    rocksdb_hyper_clock_cache_options_t => usize,
    rocksdb_import_column_family_options_t => (),

    rocksdb_cache_t => Quota,
    rocksdb_write_buffer_manager_t => WriteBuffers,
    rocksdb_sst_file_manager_t => FileManager,
    rocksdb_memory_allocator_t => (),
    rocksdb_env_t => Noted<Option<MemoryEnv>>,
    rocksdb_logger_t => Option<Logger>,
    rocksdb_ratelimiter_t => i64,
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

/// The crate `rocksdb` casts this handle to `rocksdb_t`, to drop a family. So it must begin with the value of that one.
#[repr(C)]
pub(crate) struct Locking {
    pub(crate) store: Arc<Store>,
    pub(crate) locking: Arc<LockingStore>,
}

impl Locking {
    pub(crate) fn new(store: Store, options: LockOptions) -> Locking {
        let store = Arc::new(store);
        Locking { locking: Arc::new(LockingStore::new(store.clone(), options)), store }
    }
}

/// The snapshot that a transaction has lent out. It stays at its address for as long as the transaction lives.
pub(crate) type LentSnapshot = OnceLock<Arc<Snapshot>>;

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

macro_rules! constants {
    ($($name:ident = $value:literal)*) => {$(pub const $name: c_uint = $value;)*};
}

constants! {
    rocksdb_no_compression = 0 rocksdb_snappy_compression = 1 rocksdb_zlib_compression = 2 rocksdb_bz2_compression = 3
    rocksdb_lz4_compression = 4 rocksdb_lz4hc_compression = 5 rocksdb_xpress_compression = 6 rocksdb_zstd_compression = 7
    rocksdb_level_compaction = 0 rocksdb_universal_compaction = 1 rocksdb_fifo_compaction = 2
    rocksdb_k_by_compensated_size_compaction_pri = 0 rocksdb_k_oldest_largest_seq_first_compaction_pri = 1
    rocksdb_k_oldest_smallest_seq_first_compaction_pri = 2 rocksdb_k_min_overlapping_ratio_compaction_pri = 3
    rocksdb_k_round_robin_compaction_pri = 4
    rocksdb_similar_size_compaction_stop_style = 0 rocksdb_total_size_compaction_stop_style = 1
    rocksdb_tolerate_corrupted_tail_records_recovery = 0 rocksdb_absolute_consistency_recovery = 1
    rocksdb_point_in_time_recovery = 2 rocksdb_skip_any_corrupted_records_recovery = 3
    rocksdb_block_based_k_fallback_pinning_tier = 0 rocksdb_block_based_k_none_pinning_tier = 1
    rocksdb_block_based_k_flush_and_similar_pinning_tier = 2 rocksdb_block_based_k_all_pinning_tier = 3
}
