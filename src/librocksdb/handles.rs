//! The types and constants of the C interface, each type with what it is here. Two more types are in `callbacks`.

use crate::boundary::Lent;
use esker::hooks::CompactionInfo;
use esker::operator::MergeOperator;
use esker::{Slice, Snapshot};
use esker_rocksdb::*;
use std::ffi::{CString, c_uint};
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
    rocksdb_writebatch_t => Batch,
    rocksdb_writebatch_wi_t => Lent<Mutex<Batch>>,
    rocksdb_transaction_t => (Transaction, Loans),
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
    rocksdb_readoptions_t => ReadOptions,
    rocksdb_writeoptions_t => WriteOptions,
    rocksdb_transaction_options_t => TransactionOptions,
    rocksdb_optimistictransaction_options_t => TransactionOptions,
    rocksdb_transactiondb_options_t => LockOptions,
    rocksdb_flushoptions_t => (),
    rocksdb_compactoptions_t => (),
    rocksdb_envoptions_t => (),
    rocksdb_wal_readoptions_t => (),
    rocksdb_wait_for_compact_options_t => WaitOptions,
    rocksdb_ingestexternalfileoptions_t => IngestOptions,
    rocksdb_backup_engine_options_t => BackupOptions,
    rocksdb_restore_options_t => RestoreOptions,
    rocksdb_lru_cache_options_t => usize,

    rocksdb_cache_t => Quota,
    rocksdb_write_buffer_manager_t => Quota,
    rocksdb_env_t => Option<MemoryEnv>,
    rocksdb_logger_t => Option<Logger>,
    rocksdb_ratelimiter_t => i64,
    rocksdb_dbpath_t => PathBuf,
    rocksdb_filterpolicy_t => f64,
    rocksdb_mergeoperator_t => Arc<dyn MergeOperator>,
    rocksdb_slicetransform_t => Prefix,
    rocksdb_compactionfilterfactory_t => Arc<dyn esker::hooks::CompactionFilter>,
    rocksdb_compactionfiltercontext_t => CompactionInfo,

    rocksdb_livefiles_t => Vec<(LiveFile, [CString; 2])>,
    rocksdb_column_family_metadata_t => (String, Vec<LiveFile>),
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

/// What a transaction has lent out. Each stays at its address for as long as the transaction lives.
#[derive(Default)]
pub(crate) struct Loans {
    pub(crate) snapshot: OnceLock<Arc<Snapshot>>,
    /// A copy of its writes, as they were when they were last asked for.
    pub(crate) batch: OnceLock<Arc<Mutex<Batch>>>,
}

#[derive(Default)]
pub(crate) struct WaitOptions {
    pub(crate) flush: bool,
    pub(crate) timeout: Option<Duration>,
}

#[derive(Default)]
pub(crate) struct IngestOptions {
    pub(crate) moves: bool,
    pub(crate) is_behind: bool,
}

pub(crate) struct BackupOptions {
    pub(crate) dir: PathBuf,
    pub(crate) sync: u8,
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
    rocksdb_similar_size_compaction_stop_style = 0 rocksdb_total_size_compaction_stop_style = 1
    rocksdb_tolerate_corrupted_tail_records_recovery = 0 rocksdb_absolute_consistency_recovery = 1
    rocksdb_point_in_time_recovery = 2 rocksdb_skip_any_corrupted_records_recovery = 3
    rocksdb_block_based_k_fallback_pinning_tier = 0 rocksdb_block_based_k_none_pinning_tier = 1
    rocksdb_block_based_k_flush_and_similar_pinning_tier = 2 rocksdb_block_based_k_all_pinning_tier = 3
}
