//! What a listener can ask about a flush, a compaction, an ingest or a failure.

use crate::boundary::show;
use esker::stats::{Job, JobKind, JobStage, JobTable};
use esker_rocksdb::{Code, Status};
use std::ffi::{CString, c_char, c_int};
use std::path::Path;
use std::ptr::null;

handles! {
    rocksdb_flushjobinfo_t => JobReport,
    rocksdb_compactionjobinfo_t => JobReport,
    rocksdb_compaction_job_stats_t => JobReport,
    rocksdb_compaction_file_info_t => TableReport,
    rocksdb_table_properties_t => TableReport,
    rocksdb_externalfileingestioninfo_t => TableReport,
    rocksdb_status_ptr_t => Status,
    // No listener gets these.
    rocksdb_blob_file_addition_info_t => (),
    rocksdb_blob_file_garbage_info_t => (),
    rocksdb_memtableinfo_t => (),
    rocksdb_subcompactionjobinfo_t => (),
    rocksdb_writestallinfo_t => (),
}

type Compaction = rocksdb_compactionjobinfo_t;

/// RocksDB's number for this reason of a compaction. All other reasons are given as unknown.
const MANUAL: u32 = 9;

#[derive(Default)]
pub(crate) struct TableReport {
    family: CString,
    family_id: u32,
    path: CString,
    table: JobTable,
}

impl TableReport {
    pub(crate) fn of_file(family: &str, path: &Path) -> TableReport {
        let text = |bytes: &[u8]| CString::new(bytes).unwrap_or_default();
        TableReport {
            family: text(family.as_bytes()),
            path: text(path.as_os_str().as_encoded_bytes()),
            ..TableReport::default()
        }
    }
}

#[derive(Default)]
pub(crate) struct JobReport {
    job: Job,
    /// The inputs, and then the outputs.
    tables: Vec<TableReport>,
    /// All outputs under the name of the first, because RocksDB's flushes write one table.
    written: TableReport,
    read: JobTable,
}

fn sum(tables: &[JobTable]) -> JobTable {
    let add = |mut sum: JobTable, table: JobTable| {
        sum.bytes += table.bytes;
        sum.entries += table.entries;
        sum.deletes += table.deletes;
        sum.level = sum.level.min(table.level);
        sum.min_seqno = sum.min_seqno.min(table.min_seqno);
        sum.max_seqno = sum.max_seqno.max(table.max_seqno);
        sum
    };
    tables.iter().copied().reduce(add).unwrap_or_default()
}

impl JobReport {
    pub(crate) fn new(job: &Job, dir: &Path) -> JobReport {
        let report = |table: JobTable| {
            let path = (table.number > 0).then(|| dir.join(format!("{:06}.sst", table.number)));
            TableReport {
                family_id: job.keyspace_id,
                table,
                ..TableReport::of_file(&job.keyspace, &path.unwrap_or_default())
            }
        };
        let tables = job.inputs.iter().chain(&job.outputs).copied().map(report).collect();
        JobReport { job: job.clone(), tables, written: report(sum(&job.outputs)), read: sum(&job.inputs) }
    }

    fn inputs(&self) -> &[TableReport] {
        &self.tables[..self.job.inputs.len()]
    }

    fn outputs(&self) -> &[TableReport] {
        &self.tables[self.job.inputs.len()..]
    }

    fn inputs_at_output_level(&self) -> usize {
        self.job.inputs.iter().filter(|table| table.level == self.job.output_level).count()
    }
}

macro_rules! getters {
    ($handle:ty, $this:ident: $($name:ident -> $result:ty = $value:expr;)*) => {functions! {$(
        fn $name($this: &$handle) -> $result { $value }
    )*}};
}

macro_rules! text_getters {
    ($this:ident: $($name:ident($handle:ty) = $value:expr;)*) => {functions! {$(
        fn $name($this: &$handle, len: out usize) -> *const c_char { len.lend($value.as_bytes()) }
    )*}};
}

/// Declares the getters for the path and for the handle of a table in a list.
macro_rules! listed {
    ($this:ident: $($path:ident, $one:ident -> $handle:ty = $list:expr;)*) => {functions! {$(
        fn $path($this: &Compaction, index: usize, len: out usize) -> *const c_char {
            len.lend_or_null($list.get(index).map(|table| table.path.as_bytes()))
        }
        fn $one($this: &Compaction, index: usize) -> *const $handle { $list.get(index).map_or(null(), show) }
    )*}};
}

listed! {
    it:
    rocksdb_compactionjobinfo_input_file_at, rocksdb_compactionjobinfo_input_file_info_at -> rocksdb_compaction_file_info_t = it.inputs();
    rocksdb_compactionjobinfo_output_file_at, rocksdb_compactionjobinfo_output_file_info_at -> rocksdb_compaction_file_info_t = it.outputs();
    rocksdb_compactionjobinfo_table_properties_key_at, rocksdb_compactionjobinfo_table_properties_value_at -> rocksdb_table_properties_t = it.tables;
}

text_getters! {
    it:
    rocksdb_flushjobinfo_cf_name(rocksdb_flushjobinfo_t) = it.written.family;
    rocksdb_flushjobinfo_file_path(rocksdb_flushjobinfo_t) = it.written.path;
    rocksdb_compactionjobinfo_cf_name(Compaction) = it.written.family;
    rocksdb_table_properties_column_family_name(rocksdb_table_properties_t) = it.family;
    rocksdb_externalfileingestioninfo_cf_name(rocksdb_externalfileingestioninfo_t) = it.family;
    rocksdb_externalfileingestioninfo_external_file_path(rocksdb_externalfileingestioninfo_t) = it.path;
}

create_and_destroy! { Compaction: rocksdb_compactionjobinfo_create, rocksdb_compactionjobinfo_destroy; }

// A listener cannot make a store that has failed take writes again.
ignored! { rocksdb_status_ptr_t: rocksdb_reset_status() }

functions! {
    fn rocksdb_status_ptr_get_error(status: &rocksdb_status_ptr_t), fails { Err(status.clone()) }
    fn rocksdb_compactionjobinfo_status(it: &Compaction), fails {
        match it.job.stage {
            JobStage::Failed => Err(Code::Incomplete.with("the compaction was interrupted, or has failed; see LOG")),
            _ => Ok(()),
        }
    }
    fn rocksdb_compactionjobinfo_table_properties_for_file(it: &Compaction, file: bytes) -> *const rocksdb_table_properties_t {
        it.tables.iter().find(|table| table.path.as_bytes() == file).map_or(null(), show)
    }
}

getters! {
    rocksdb_flushjobinfo_t, it:
    rocksdb_flushjobinfo_cf_id -> u32 = it.job.keyspace_id;
    rocksdb_flushjobinfo_file_number -> u64 = it.written.table.number;
    rocksdb_flushjobinfo_job_id -> c_int = it.job.number as c_int;
    rocksdb_flushjobinfo_largest_seqno -> u64 = it.written.table.max_seqno;
    rocksdb_flushjobinfo_smallest_seqno -> u64 = it.written.table.min_seqno;
    rocksdb_flushjobinfo_table_properties -> *const rocksdb_table_properties_t = show(&it.written);
}

unrecorded! {
    rocksdb_flushjobinfo_t:
    rocksdb_flushjobinfo_blob_compression_type() -> u32;
    rocksdb_flushjobinfo_blob_file_addition_info_at(usize) -> *const rocksdb_blob_file_addition_info_t;
    rocksdb_flushjobinfo_blob_file_addition_infos_count() -> usize;
    rocksdb_flushjobinfo_flush_reason() -> u32;
    rocksdb_flushjobinfo_oldest_blob_file_number() -> u64;
    rocksdb_flushjobinfo_thread_id() -> u64;
    rocksdb_flushjobinfo_triggered_writes_slowdown() -> u8;
    rocksdb_flushjobinfo_triggered_writes_stop() -> u8;
}

getters! {
    rocksdb_compactionjobinfo_t, it:
    rocksdb_compactionjobinfo_base_input_level -> c_int = it.read.level as c_int;
    rocksdb_compactionjobinfo_cf_id -> u32 = it.job.keyspace_id;
    rocksdb_compactionjobinfo_compaction_reason -> u32 = if it.job.kind == JobKind::ManualCompaction { MANUAL } else { 0 };
    rocksdb_compactionjobinfo_elapsed_micros -> u64 = it.job.took.as_micros() as u64;
    rocksdb_compactionjobinfo_input_file_infos_count -> usize = it.inputs().len();
    rocksdb_compactionjobinfo_input_files_count -> usize = it.inputs().len();
    rocksdb_compactionjobinfo_num_input_files -> usize = it.inputs().len();
    rocksdb_compactionjobinfo_input_records -> u64 = it.read.entries;
    rocksdb_compactionjobinfo_job_id -> c_int = it.job.number as c_int;
    rocksdb_compactionjobinfo_num_input_files_at_output_level -> usize = it.inputs_at_output_level();
    rocksdb_compactionjobinfo_output_file_infos_count -> usize = it.outputs().len();
    rocksdb_compactionjobinfo_output_files_count -> usize = it.outputs().len();
    rocksdb_compactionjobinfo_output_level -> c_int = it.job.output_level as c_int;
    rocksdb_compactionjobinfo_output_records -> u64 = it.written.table.entries;
    rocksdb_compactionjobinfo_stats -> *const rocksdb_compaction_job_stats_t = show(it);
    rocksdb_compactionjobinfo_table_properties_count -> usize = it.tables.len();
    rocksdb_compactionjobinfo_total_input_bytes -> u64 = it.read.bytes;
    rocksdb_compactionjobinfo_total_output_bytes -> u64 = it.written.table.bytes;
}

unrecorded! {
    rocksdb_compactionjobinfo_t:
    rocksdb_compactionjobinfo_aborted() -> u8;
    rocksdb_compactionjobinfo_blob_compression_type() -> u32;
    rocksdb_compactionjobinfo_blob_file_addition_info_at(usize) -> *const rocksdb_blob_file_addition_info_t;
    rocksdb_compactionjobinfo_blob_file_addition_infos_count() -> usize;
    rocksdb_compactionjobinfo_blob_file_garbage_info_at(usize) -> *const rocksdb_blob_file_garbage_info_t;
    rocksdb_compactionjobinfo_blob_file_garbage_infos_count() -> usize;
    rocksdb_compactionjobinfo_compression() -> u32;
    rocksdb_compactionjobinfo_num_corrupt_keys() -> u64;
    rocksdb_compactionjobinfo_num_l0_files() -> c_int;
    rocksdb_compactionjobinfo_thread_id() -> u64;
}

getters! {
    rocksdb_compaction_job_stats_t, it:
    rocksdb_compaction_job_stats_elapsed_micros -> u64 = it.job.took.as_micros() as u64;
    rocksdb_compaction_job_stats_is_manual_compaction -> u8 = (it.job.kind == JobKind::ManualCompaction).into();
    rocksdb_compaction_job_stats_num_input_deletion_records -> u64 = it.read.deletes;
    rocksdb_compaction_job_stats_num_input_files -> usize = it.inputs().len();
    rocksdb_compaction_job_stats_num_input_files_at_output_level -> usize = it.inputs_at_output_level();
    rocksdb_compaction_job_stats_num_input_records -> u64 = it.read.entries;
    rocksdb_compaction_job_stats_num_output_files -> usize = it.outputs().len();
    rocksdb_compaction_job_stats_num_output_records -> u64 = it.written.table.entries;
    rocksdb_compaction_job_stats_total_input_bytes -> u64 = it.read.bytes;
    rocksdb_compaction_job_stats_total_output_bytes -> u64 = it.written.table.bytes;
}

unrecorded! {
    rocksdb_compaction_job_stats_t:
    rocksdb_compaction_job_stats_cpu_micros() -> u64;
    rocksdb_compaction_job_stats_file_fsync_nanos() -> u64;
    rocksdb_compaction_job_stats_file_prepare_write_nanos() -> u64;
    rocksdb_compaction_job_stats_file_range_sync_nanos() -> u64;
    rocksdb_compaction_job_stats_file_write_nanos() -> u64;
    rocksdb_compaction_job_stats_has_accurate_num_input_records() -> u8;
    rocksdb_compaction_job_stats_is_full_compaction() -> u8;
    rocksdb_compaction_job_stats_is_remote_compaction() -> u8;
    rocksdb_compaction_job_stats_largest_output_key_prefix() -> text;
    rocksdb_compaction_job_stats_num_blobs_read() -> u64;
    rocksdb_compaction_job_stats_num_corrupt_keys() -> u64;
    rocksdb_compaction_job_stats_num_expired_deletion_records() -> u64;
    rocksdb_compaction_job_stats_num_filtered_input_files() -> usize;
    rocksdb_compaction_job_stats_num_filtered_input_files_at_output_level() -> usize;
    rocksdb_compaction_job_stats_num_input_files_trivially_moved() -> usize;
    rocksdb_compaction_job_stats_num_output_files_blob() -> usize;
    rocksdb_compaction_job_stats_num_records_replaced() -> u64;
    rocksdb_compaction_job_stats_num_single_del_fallthru() -> u64;
    rocksdb_compaction_job_stats_num_single_del_mismatch() -> u64;
    rocksdb_compaction_job_stats_smallest_output_key_prefix() -> text;
    rocksdb_compaction_job_stats_total_blob_bytes_read() -> u64;
    rocksdb_compaction_job_stats_total_input_raw_key_bytes() -> u64;
    rocksdb_compaction_job_stats_total_input_raw_value_bytes() -> u64;
    rocksdb_compaction_job_stats_total_output_bytes_blob() -> u64;
    rocksdb_compaction_job_stats_total_skipped_input_bytes() -> u64;
}

getters! {
    rocksdb_compaction_file_info_t, it:
    rocksdb_compaction_file_info_file_number -> u64 = it.table.number;
    rocksdb_compaction_file_info_level -> c_int = it.table.level as c_int;
}

unrecorded! {
    rocksdb_compaction_file_info_t:
    rocksdb_compaction_file_info_oldest_blob_file_number() -> u64;
}

getters! {
    rocksdb_externalfileingestioninfo_t, it:
    rocksdb_externalfileingestioninfo_table_properties -> *const rocksdb_table_properties_t = show(it);
}

unrecorded! {
    rocksdb_externalfileingestioninfo_t:
    rocksdb_externalfileingestioninfo_global_seqno() -> u64;
    rocksdb_externalfileingestioninfo_internal_file_path() -> text;
}

getters! {
    rocksdb_table_properties_t, it:
    rocksdb_table_properties_column_family_id -> u64 = it.family_id.into();
    rocksdb_table_properties_data_size -> u64 = it.table.bytes;
    rocksdb_table_properties_key_largest_seqno -> u64 = it.table.max_seqno;
    rocksdb_table_properties_key_smallest_seqno -> u64 = it.table.min_seqno;
    rocksdb_table_properties_has_key_largest_seqno -> u8 = (it.table.max_seqno > 0).into();
    rocksdb_table_properties_has_key_smallest_seqno -> u8 = (it.table.max_seqno > 0).into();
    rocksdb_table_properties_num_deletions -> u64 = it.table.deletes;
    rocksdb_table_properties_num_entries -> u64 = it.table.entries;
    rocksdb_table_properties_orig_file_number -> u64 = it.table.number;
}

unrecorded! {
    rocksdb_table_properties_t:
    rocksdb_table_properties_comparator_name() -> text;
    rocksdb_table_properties_compression_name() -> text;
    rocksdb_table_properties_compression_options() -> text;
    rocksdb_table_properties_creation_time() -> u64;
    rocksdb_table_properties_data_block_restart_interval() -> u64;
    rocksdb_table_properties_db_host_id() -> text;
    rocksdb_table_properties_db_id() -> text;
    rocksdb_table_properties_db_session_id() -> text;
    rocksdb_table_properties_external_sst_file_global_seqno_offset() -> u64;
    rocksdb_table_properties_fast_compression_estimated_data_size() -> u64;
    rocksdb_table_properties_file_creation_time() -> u64;
    rocksdb_table_properties_filter_policy_name() -> text;
    rocksdb_table_properties_filter_size() -> u64;
    rocksdb_table_properties_fixed_key_len() -> u64;
    rocksdb_table_properties_format_version() -> u64;
    rocksdb_table_properties_index_block_restart_interval() -> u64;
    rocksdb_table_properties_index_key_is_user_key() -> u64;
    rocksdb_table_properties_index_partitions() -> u64;
    rocksdb_table_properties_index_size() -> u64;
    rocksdb_table_properties_index_value_is_delta_encoded() -> u64;
    rocksdb_table_properties_lsm_info_at_creation() -> u64;
    rocksdb_table_properties_merge_operator_name() -> text;
    rocksdb_table_properties_newest_key_time() -> u64;
    rocksdb_table_properties_num_data_blocks() -> u64;
    rocksdb_table_properties_num_data_blocks_compression_bypassed() -> u64;
    rocksdb_table_properties_num_data_blocks_compression_rejected() -> u64;
    rocksdb_table_properties_num_filter_entries() -> u64;
    rocksdb_table_properties_num_merge_operands() -> u64;
    rocksdb_table_properties_num_range_deletions() -> u64;
    rocksdb_table_properties_num_uniform_blocks() -> u64;
    rocksdb_table_properties_oldest_ancestor_time() -> u64;
    rocksdb_table_properties_oldest_key_time() -> u64;
    rocksdb_table_properties_prefix_extractor_name() -> text;
    rocksdb_table_properties_property_collectors_names() -> text;
    rocksdb_table_properties_raw_key_size() -> u64;
    rocksdb_table_properties_raw_value_size() -> u64;
    rocksdb_table_properties_readable_properties_count() -> usize;
    rocksdb_table_properties_readable_properties_key_at(usize) -> text;
    rocksdb_table_properties_readable_properties_value_at(usize) -> text;
    rocksdb_table_properties_separate_key_value_in_data_block() -> u64;
    rocksdb_table_properties_seqno_to_time_mapping() -> text;
    rocksdb_table_properties_slow_compression_estimated_data_size() -> u64;
    rocksdb_table_properties_tail_start_offset() -> u64;
    rocksdb_table_properties_top_level_index_size() -> u64;
    rocksdb_table_properties_udi_is_primary_index() -> u64;
    rocksdb_table_properties_uncompressed_data_size() -> u64;
    rocksdb_table_properties_user_collected_properties_count() -> usize;
    rocksdb_table_properties_user_collected_properties_key_at(usize) -> text;
    rocksdb_table_properties_user_collected_properties_value_at(usize) -> text;
    rocksdb_table_properties_user_defined_timestamps_persisted() -> u64;
}
