//! The calls that Esker refuses as a whole, and the objects that only they take or return.

use crate::boundary::{allocated, give};
use crate::callbacks::*;
use crate::handles::*;
use crate::job_reports::*;
use crate::noted::Noted;
use esker_rocksdb::Status;
use std::ffi::{c_char, c_int, c_ulonglong, c_void};
use std::io::Write;

handles! {
    rocksdb_walfilter_t => Owned,
    rocksdb_compactionservice_t => Owned,
    rocksdb_block_cache_trace_options_t => Noted<()>,
    rocksdb_block_cache_trace_writer_options_t => Noted<()>,
    rocksdb_compaction_options_t => Noted<()>,
    rocksdb_compaction_service_options_override_t => Noted<()>,
    rocksdb_compactionservice_jobinfo_t => (),
    rocksdb_compactionservice_scheduleresponse_t => (),
    rocksdb_livefiles_storage_info_options_t => Noted<()>,
    rocksdb_livefiles_storage_info_t => (),
    rocksdb_open_and_compact_options_t => Noted<()>,
    rocksdb_replay_options_t => Noted<()>,
    rocksdb_replayer_t => (),
    rocksdb_trace_options_t => Noted<()>,
    rocksdb_trace_reader_t => (),
    rocksdb_wal_file_t => (),
    rocksdb_wal_files_t => (),
    rocksdb_writestallcondition_t => (),
}

type Bytes = *const c_char;
type OnLogs =
    callback!((State, *const u32, *const u64, usize, *const Bytes, *const usize, *const u32, usize));
type OnRecord = callback!((State, c_ulonglong, Bytes, usize, *const rocksdb_writebatch_t, *mut rocksdb_writebatch_t, *mut u8) -> c_int);
type Schedule = callback!((State, *const rocksdb_compactionservice_jobinfo_t, Bytes, usize) -> *mut rocksdb_compactionservice_scheduleresponse_t);
type Wait = callback!((State, Bytes, *mut *mut c_char, *mut usize) -> c_int);
type OnInstalled = callback!((State, Bytes, c_int));
type TableFilter = callback!((State, *const rocksdb_table_properties_t) -> u8);

frees!(rocksdb_compaction_options_canceled_destroy(u8));
frees!(rocksdb_open_and_compact_canceled_destroy(u8));

// The opening or the read that gets these options fails.
functions! {
    fn rocksdb_walfilter_create(
        state: State, destroy: Destroy, _logs: OnLogs, _record: OnRecord, _name: Name
    ) -> *mut rocksdb_walfilter_t {
        give(Owned(state, destroy))
    }
    fn rocksdb_walfilter_destroy(_filter: Box<rocksdb_walfilter_t>) {}
    fn rocksdb_options_set_wal_filter(options: &mut rocksdb_options_t, filter: ?&rocksdb_walfilter_t) {
        options.set("wal_filter", filter.is_some())
    }
    fn rocksdb_options_clear_wal_filter(options: &mut rocksdb_options_t) { options.set("wal_filter", false) }

    fn rocksdb_compactionservice_create(
        state: State, destroy: Destroy, _schedule: Schedule, _name: Bytes, _wait: Wait, _cancel: Destroy, _installed: OnInstalled
    ) -> *mut rocksdb_compactionservice_t {
        give(Owned(state, destroy))
    }
    fn rocksdb_options_set_compaction_service(options: &mut rocksdb_options_t, service: Box<rocksdb_compactionservice_t>) {
        options.set("compaction_service", service.is_some())
    }

    fn rocksdb_readoptions_set_table_filter(options: &mut rocksdb_readoptions_t, state: State, destroy: Destroy, filter: TableFilter) {
        drop(Owned(state, destroy));
        options.has_table_filter = filter.is_some()
    }
    fn rocksdb_readoptions_has_table_filter(options: &rocksdb_readoptions_t) -> u8 { options.has_table_filter.into() }
    fn rocksdb_readoptions_clear_table_filter(options: &mut rocksdb_readoptions_t) { options.has_table_filter = false }
}

// Only refused calls take what follows. A program gets as far as those, and has an error from them.
functions! {
    fn rocksdb_compaction_options_canceled_create() -> *mut u8 { allocated(&[0], 0) }
    fn rocksdb_open_and_compact_canceled_create() -> *mut u8 { allocated(&[0], 0) }
    fn rocksdb_compaction_service_options_override_create_from_options(
        _options: ?&rocksdb_options_t
    ) -> *mut rocksdb_compaction_service_options_override_t {
        give(Noted::default())
    }
}

ignored! { u8: rocksdb_compaction_options_canceled_set(u8) rocksdb_open_and_compact_canceled_set(u8) }
ignored! { *mut c_char: rocksdb_compact_files_output_file_names_destroy(usize) }

create_and_destroy! {
    rocksdb_block_cache_trace_options_t: rocksdb_block_cache_trace_options_create, rocksdb_block_cache_trace_options_destroy;
    rocksdb_block_cache_trace_writer_options_t: rocksdb_block_cache_trace_writer_options_create, rocksdb_block_cache_trace_writer_options_destroy;
    rocksdb_compaction_options_t: rocksdb_compaction_options_create, rocksdb_compaction_options_destroy;
    rocksdb_compaction_service_options_override_t: rocksdb_compaction_service_options_override_create, rocksdb_compaction_service_options_override_destroy;
    rocksdb_livefiles_storage_info_options_t: rocksdb_livefiles_storage_info_options_create, rocksdb_livefiles_storage_info_options_destroy;
    rocksdb_open_and_compact_options_t: rocksdb_open_and_compact_options_create, rocksdb_open_and_compact_options_destroy;
    rocksdb_replay_options_t: rocksdb_replay_options_create, rocksdb_replay_options_destroy;
    rocksdb_trace_options_t: rocksdb_trace_options_create, rocksdb_trace_options_destroy;
}

noted! {
    BlockCacheTraceSlots, rocksdb_block_cache_trace_options_t, options:
    rocksdb_block_cache_trace_options_set_sampling_frequency, rocksdb_block_cache_trace_options_get_sampling_frequency(value: u64 = 1);
}

noted! {
    BlockCacheTraceWriterSlots, rocksdb_block_cache_trace_writer_options_t, options:
    rocksdb_block_cache_trace_writer_options_set_max_trace_file_size, rocksdb_block_cache_trace_writer_options_get_max_trace_file_size(value: u64 = 64 << 30);
}

noted! {
    CompactionSlots, rocksdb_compaction_options_t, options:
    rocksdb_compaction_options_set_allow_trivial_move, rocksdb_compaction_options_get_allow_trivial_move(yes: u8 = 0);
    rocksdb_compaction_options_set_compression, rocksdb_compaction_options_get_compression(value: c_int = 255);
    rocksdb_compaction_options_set_max_subcompactions, rocksdb_compaction_options_get_max_subcompactions(value: u32 = 0);
    rocksdb_compaction_options_set_output_file_size_limit, rocksdb_compaction_options_get_output_file_size_limit(value: u64 = u64::MAX);
    rocksdb_compaction_options_set_output_temperature_override, rocksdb_compaction_options_get_output_temperature_override(value: c_int = 0);
}

noted! {
    LivefilesStorageInfoSlots, rocksdb_livefiles_storage_info_options_t, options:
    rocksdb_livefiles_storage_info_options_set_atomic_flush, rocksdb_livefiles_storage_info_options_get_atomic_flush(yes: u8 = 0);
    rocksdb_livefiles_storage_info_options_set_include_checksum_info, rocksdb_livefiles_storage_info_options_get_include_checksum_info(yes: u8 = 0);
    rocksdb_livefiles_storage_info_options_set_wal_size_for_flush, rocksdb_livefiles_storage_info_options_get_wal_size_for_flush(value: u64 = 0);
}

noted! {
    OpenAndCompactSlots, rocksdb_open_and_compact_options_t, options:
    rocksdb_open_and_compact_options_set_allow_resumption, rocksdb_open_and_compact_options_get_allow_resumption(yes: u8 = 0);
    rocksdb_open_and_compact_options_set_max_secondary_open_retries, rocksdb_open_and_compact_options_get_max_secondary_open_retries(value: u32 = 2);
}

noted! {
    ReplaySlots, rocksdb_replay_options_t, options:
    rocksdb_replay_options_set_fast_forward, rocksdb_replay_options_get_fast_forward(value: f64 = 1.0);
    rocksdb_replay_options_set_num_threads, rocksdb_replay_options_get_num_threads(value: u32 = 1);
}

noted! {
    TraceSlots, rocksdb_trace_options_t, options:
    rocksdb_trace_options_set_filter, rocksdb_trace_options_get_filter(value: u64 = 0);
    rocksdb_trace_options_set_max_trace_file_size, rocksdb_trace_options_get_max_trace_file_size(value: u64 = 64 << 30);
    rocksdb_trace_options_set_preserve_write_order, rocksdb_trace_options_get_preserve_write_order(yes: u8 = 0);
    rocksdb_trace_options_set_sampling_frequency, rocksdb_trace_options_get_sampling_frequency(value: u64 = 1);
}

ignored! { rocksdb_compaction_options_t: rocksdb_compaction_options_set_canceled(*mut u8) }

ignored! {
    rocksdb_compaction_service_options_override_t:
    rocksdb_compaction_service_options_override_add_event_listener(*mut rocksdb_eventlistener_t)
    rocksdb_compaction_service_options_override_add_table_properties_collector_factory(*mut rocksdb_table_properties_collector_factory_t)
    rocksdb_compaction_service_options_override_set_block_based_table_factory(*mut rocksdb_block_based_table_options_t)
    rocksdb_compaction_service_options_override_set_compaction_filter(*mut rocksdb_compactionfilter_t)
    rocksdb_compaction_service_options_override_set_compaction_filter_factory(*mut rocksdb_compactionfilterfactory_t)
    rocksdb_compaction_service_options_override_set_comparator(*mut rocksdb_comparator_t)
    rocksdb_compaction_service_options_override_set_cuckoo_table_factory(*mut rocksdb_cuckoo_table_options_t)
    rocksdb_compaction_service_options_override_set_env(*mut rocksdb_env_t)
    rocksdb_compaction_service_options_override_set_file_checksum_gen_factory(*mut rocksdb_file_checksum_gen_factory_t)
    rocksdb_compaction_service_options_override_set_info_log(*mut rocksdb_logger_t)
    rocksdb_compaction_service_options_override_set_merge_operator(*mut rocksdb_mergeoperator_t)
    rocksdb_compaction_service_options_override_set_option(*const c_char, *const c_char)
    rocksdb_compaction_service_options_override_set_prefix_extractor(*mut rocksdb_slicetransform_t)
    rocksdb_compaction_service_options_override_set_sst_partitioner_factory(*mut rocksdb_sst_partitioner_factory_t)
    rocksdb_compaction_service_options_override_set_statistics(*mut rocksdb_options_t)
}

ignored! { rocksdb_compactionservice_scheduleresponse_t: rocksdb_compactionservice_scheduleresponse_t_destroy() }

ignored! { rocksdb_livefiles_storage_info_t: rocksdb_livefiles_storage_info_destroy() }

ignored! { rocksdb_open_and_compact_options_t: rocksdb_open_and_compact_options_set_canceled(*mut u8) }

ignored! { rocksdb_replayer_t: rocksdb_replayer_destroy() }

ignored! { rocksdb_table_properties_collector_factory_t: rocksdb_table_properties_collector_factory_destroy() }

ignored! { rocksdb_trace_reader_t: rocksdb_trace_reader_destroy() }

ignored! { rocksdb_wal_file_t: rocksdb_wal_file_destroy() }

ignored! { rocksdb_wal_files_t: rocksdb_wal_files_destroy() }

refused! {
    rocksdb_backup_engine_create_new_backup_with_metadata(
        *mut rocksdb_backup_engine_t, *mut rocksdb_t, *const rocksdb_create_backup_options_t, *const c_char, usize, *mut u32
    );
    rocksdb_block_based_options_set_user_defined_index_factory_from_string(
        *mut rocksdb_block_based_table_options_t, *const c_char, usize
    );
    rocksdb_compact_files(
        *mut rocksdb_t, *const rocksdb_compaction_options_t, *const *const c_char, usize, c_int, c_int, *mut *mut *mut c_char,
        *mut usize, *mut rocksdb_compactionjobinfo_t
    );
    rocksdb_compact_files_cf(
        *mut rocksdb_t, *mut rocksdb_column_family_handle_t, *const rocksdb_compaction_options_t, *const *const c_char, usize,
        c_int, c_int, *mut *mut *mut c_char, *mut usize, *mut rocksdb_compactionjobinfo_t
    );
    rocksdb_compactionservice_scheduleresponse_create(*const c_char, c_int) -> *mut rocksdb_compactionservice_scheduleresponse_t;
    rocksdb_compactionservice_scheduleresponse_create_with_status(c_int) -> *mut rocksdb_compactionservice_scheduleresponse_t;
    rocksdb_continue_background_work(*mut rocksdb_t);
    rocksdb_end_block_cache_trace(*mut rocksdb_t);
    rocksdb_end_io_trace(*mut rocksdb_t);
    rocksdb_end_trace(*mut rocksdb_t);
    rocksdb_get_cf_with_metadata(
        *mut rocksdb_t, *const rocksdb_readoptions_t, *mut rocksdb_column_family_handle_t, *const c_char, usize, *mut usize,
        *mut *mut c_char, *mut usize, *mut u8
    ) -> *mut c_char;
    rocksdb_get_current_wal_file(*mut rocksdb_t) -> *mut rocksdb_wal_file_t;
    rocksdb_get_livefiles_storage_info(
        *mut rocksdb_t, *const rocksdb_livefiles_storage_info_options_t
    ) -> *mut rocksdb_livefiles_storage_info_t;
    rocksdb_get_sorted_wal_files(*mut rocksdb_t) -> *mut rocksdb_wal_files_t;
    rocksdb_get_with_metadata(
        *mut rocksdb_t, *const rocksdb_readoptions_t, *const c_char, usize, *mut usize, *mut *mut c_char, *mut usize, *mut u8
    ) -> *mut c_char;
    rocksdb_new_default_replayer(
        *mut rocksdb_t, *mut *mut rocksdb_column_family_handle_t, usize, *mut rocksdb_env_t, *const rocksdb_envoptions_t,
        *const c_char
    ) -> *mut rocksdb_replayer_t;
    rocksdb_open_and_compact(
        *const c_char, *const c_char, *const c_char, usize, *mut usize, *const rocksdb_compaction_service_options_override_t
    ) -> *mut c_char;
    rocksdb_open_and_compact_with_options(
        *const rocksdb_open_and_compact_options_t, *const c_char, *const c_char, *const c_char, usize, *mut usize,
        *const rocksdb_compaction_service_options_override_t
    ) -> *mut c_char;
    rocksdb_pause_background_work(*mut rocksdb_t);
    rocksdb_readoptions_set_table_index_factory_from_string(*mut rocksdb_readoptions_t, *const c_char, usize);
    rocksdb_replayer_prepare(*mut rocksdb_replayer_t);
    rocksdb_replayer_replay(*mut rocksdb_replayer_t, *const rocksdb_replay_options_t);
    rocksdb_start_block_cache_trace(
        *mut rocksdb_t, *mut rocksdb_env_t, *const rocksdb_envoptions_t, *const rocksdb_trace_options_t, *const c_char
    );
    rocksdb_start_block_cache_trace_with_options(
        *mut rocksdb_t, *mut rocksdb_env_t, *const rocksdb_envoptions_t, *const rocksdb_block_cache_trace_options_t,
        *const rocksdb_block_cache_trace_writer_options_t, *const c_char
    );
    rocksdb_start_io_trace(
        *mut rocksdb_t, *mut rocksdb_env_t, *const rocksdb_envoptions_t, *const rocksdb_trace_options_t, *const c_char
    );
    rocksdb_start_trace(
        *mut rocksdb_t, *mut rocksdb_env_t, *const rocksdb_envoptions_t, *const rocksdb_trace_options_t, *const c_char
    );
    rocksdb_subcompactionjobinfo_status(*const rocksdb_subcompactionjobinfo_t);
    rocksdb_trace_reader_close(*mut rocksdb_trace_reader_t);
    rocksdb_trace_reader_create(*mut rocksdb_env_t, *const rocksdb_envoptions_t, *const c_char) -> *mut rocksdb_trace_reader_t;
    rocksdb_trace_reader_read(*mut rocksdb_trace_reader_t, *mut usize) -> *mut c_char;
    rocksdb_trace_reader_reset(*mut rocksdb_trace_reader_t);
    rocksdb_writebatch_update_timestamps(
        *mut rocksdb_writebatch_t, *const c_char, usize, *mut c_void, callback!((*mut c_void, u32) -> usize)
    );
    rocksdb_writebatch_verify_checksum(*mut rocksdb_writebatch_t);
    rocksdb_writebatch_wi_update_timestamps(
        *mut rocksdb_writebatch_wi_t, *const c_char, usize, *mut c_void, callback!((*mut c_void, u32) -> usize)
    );
}

/// For a call without a result whose refusal only keeps more data.
fn print_refusal(name: &str) {
    let _ = writeln!(std::io::stderr(), "{}", Status::refused(name));
}

functions! {
    fn rocksdb_backup_engine_stop_backup(_backups: &rocksdb_backup_engine_t) { print_refusal("`rocksdb_backup_engine_stop_backup`") }
    fn rocksdb_delete_file(_db: &rocksdb_t, _name: text) { print_refusal("`rocksdb_delete_file`") }
}

// RocksDB declares this, and does not define it.
fatal! { rocksdb_writebatch_wi_create_from(*const c_char, usize) -> *mut rocksdb_writebatch_wi_t; }

// A program cannot reach these, because it never gets their objects.
fatal! {
    rocksdb_blob_file_addition_info_blob_file_number(*const rocksdb_blob_file_addition_info_t) -> u64;
    rocksdb_blob_file_addition_info_blob_file_path(*const rocksdb_blob_file_addition_info_t, *mut usize) -> *const c_char;
    rocksdb_blob_file_addition_info_total_blob_bytes(*const rocksdb_blob_file_addition_info_t) -> u64;
    rocksdb_blob_file_addition_info_total_blob_count(*const rocksdb_blob_file_addition_info_t) -> u64;
    rocksdb_blob_file_garbage_info_blob_file_number(*const rocksdb_blob_file_garbage_info_t) -> u64;
    rocksdb_blob_file_garbage_info_blob_file_path(*const rocksdb_blob_file_garbage_info_t, *mut usize) -> *const c_char;
    rocksdb_blob_file_garbage_info_garbage_blob_bytes(*const rocksdb_blob_file_garbage_info_t) -> u64;
    rocksdb_blob_file_garbage_info_garbage_blob_count(*const rocksdb_blob_file_garbage_info_t) -> u64;
    rocksdb_compactionservice_jobinfo_t_get_base_input_level(*const rocksdb_compactionservice_jobinfo_t) -> c_int;
    rocksdb_compactionservice_jobinfo_t_get_cf_id(*const rocksdb_compactionservice_jobinfo_t) -> u32;
    rocksdb_compactionservice_jobinfo_t_get_cf_name(*const rocksdb_compactionservice_jobinfo_t, *mut usize) -> *const c_char;
    rocksdb_compactionservice_jobinfo_t_get_compaction_reason(*const rocksdb_compactionservice_jobinfo_t) -> c_int;
    rocksdb_compactionservice_jobinfo_t_get_db_id(*const rocksdb_compactionservice_jobinfo_t, *mut usize) -> *const c_char;
    rocksdb_compactionservice_jobinfo_t_get_db_name(*const rocksdb_compactionservice_jobinfo_t, *mut usize) -> *const c_char;
    rocksdb_compactionservice_jobinfo_t_get_db_session_id(*const rocksdb_compactionservice_jobinfo_t, *mut usize) -> *const c_char;
    rocksdb_compactionservice_jobinfo_t_get_job_id(*const rocksdb_compactionservice_jobinfo_t) -> u64;
    rocksdb_compactionservice_jobinfo_t_get_output_level(*const rocksdb_compactionservice_jobinfo_t) -> c_int;
    rocksdb_compactionservice_jobinfo_t_get_priority(*const rocksdb_compactionservice_jobinfo_t) -> c_int;
    rocksdb_compactionservice_jobinfo_t_is_bottommost_level(*const rocksdb_compactionservice_jobinfo_t) -> u8;
    rocksdb_compactionservice_jobinfo_t_is_full_compaction(*const rocksdb_compactionservice_jobinfo_t) -> u8;
    rocksdb_compactionservice_jobinfo_t_is_manual_compaction(*const rocksdb_compactionservice_jobinfo_t) -> u8;
    rocksdb_compactionservice_scheduleresponse_get_scheduled_job_id(
        *const rocksdb_compactionservice_scheduleresponse_t, *mut usize
    ) -> *const c_char;
    rocksdb_compactionservice_scheduleresponse_getstatus(*const rocksdb_compactionservice_scheduleresponse_t) -> c_int;
    rocksdb_livefiles_storage_info_count(*const rocksdb_livefiles_storage_info_t) -> usize;
    rocksdb_livefiles_storage_info_directory(*const rocksdb_livefiles_storage_info_t, usize) -> *const c_char;
    rocksdb_livefiles_storage_info_file_checksum(*const rocksdb_livefiles_storage_info_t, usize) -> *const c_char;
    rocksdb_livefiles_storage_info_file_checksum_func_name(*const rocksdb_livefiles_storage_info_t, usize) -> *const c_char;
    rocksdb_livefiles_storage_info_file_number(*const rocksdb_livefiles_storage_info_t, usize) -> u64;
    rocksdb_livefiles_storage_info_file_type(*const rocksdb_livefiles_storage_info_t, usize) -> c_int;
    rocksdb_livefiles_storage_info_relative_filename(*const rocksdb_livefiles_storage_info_t, usize) -> *const c_char;
    rocksdb_livefiles_storage_info_replacement_contents(*const rocksdb_livefiles_storage_info_t, usize, *mut usize) -> *const c_char;
    rocksdb_livefiles_storage_info_size(*const rocksdb_livefiles_storage_info_t, usize) -> u64;
    rocksdb_livefiles_storage_info_temperature(*const rocksdb_livefiles_storage_info_t, usize) -> c_int;
    rocksdb_livefiles_storage_info_trim_to_size(*const rocksdb_livefiles_storage_info_t, usize) -> u8;
    rocksdb_memtableinfo_cf_name(*const rocksdb_memtableinfo_t, *mut usize) -> *const c_char;
    rocksdb_memtableinfo_earliest_seqno(*const rocksdb_memtableinfo_t) -> u64;
    rocksdb_memtableinfo_first_seqno(*const rocksdb_memtableinfo_t) -> u64;
    rocksdb_memtableinfo_newest_udt(*const rocksdb_memtableinfo_t, *mut usize) -> *const c_char;
    rocksdb_memtableinfo_num_deletes(*const rocksdb_memtableinfo_t) -> u64;
    rocksdb_memtableinfo_num_entries(*const rocksdb_memtableinfo_t) -> u64;
    rocksdb_replayer_get_header_timestamp(*const rocksdb_replayer_t) -> u64;
    rocksdb_subcompactionjobinfo_base_input_level(*const rocksdb_subcompactionjobinfo_t) -> c_int;
    rocksdb_subcompactionjobinfo_blob_compression_type(*const rocksdb_subcompactionjobinfo_t) -> u32;
    rocksdb_subcompactionjobinfo_cf_id(*const rocksdb_subcompactionjobinfo_t) -> u32;
    rocksdb_subcompactionjobinfo_cf_name(*const rocksdb_subcompactionjobinfo_t, *mut usize) -> *const c_char;
    rocksdb_subcompactionjobinfo_compaction_reason(*const rocksdb_subcompactionjobinfo_t) -> u32;
    rocksdb_subcompactionjobinfo_compression(*const rocksdb_subcompactionjobinfo_t) -> u32;
    rocksdb_subcompactionjobinfo_job_id(*const rocksdb_subcompactionjobinfo_t) -> c_int;
    rocksdb_subcompactionjobinfo_output_level(*const rocksdb_subcompactionjobinfo_t) -> c_int;
    rocksdb_subcompactionjobinfo_stats(*const rocksdb_subcompactionjobinfo_t) -> *const rocksdb_compaction_job_stats_t;
    rocksdb_subcompactionjobinfo_subcompaction_job_id(*const rocksdb_subcompactionjobinfo_t) -> c_int;
    rocksdb_subcompactionjobinfo_thread_id(*const rocksdb_subcompactionjobinfo_t) -> u64;
    rocksdb_wal_file_log_number(*const rocksdb_wal_file_t) -> u64;
    rocksdb_wal_file_path_name(*const rocksdb_wal_file_t) -> *const c_char;
    rocksdb_wal_file_size_file_bytes(*const rocksdb_wal_file_t) -> u64;
    rocksdb_wal_file_start_sequence(*const rocksdb_wal_file_t) -> u64;
    rocksdb_wal_file_type(*const rocksdb_wal_file_t) -> c_int;
    rocksdb_wal_files_count(*const rocksdb_wal_files_t) -> usize;
    rocksdb_wal_files_get_wal_file(*const rocksdb_wal_files_t, usize) -> *const rocksdb_wal_file_t;
    rocksdb_writestallinfo_cf_name(*const rocksdb_writestallinfo_t, *mut usize) -> *const c_char;
    rocksdb_writestallinfo_cur(*const rocksdb_writestallinfo_t) -> *const rocksdb_writestallcondition_t;
    rocksdb_writestallinfo_prev(*const rocksdb_writestallinfo_t) -> *const rocksdb_writestallcondition_t;
}
