//! The functions for the options of stores and families that take objects, or set several options at once.

use crate::boundary::give;
use crate::callbacks::{rocksdb_compactionfilter_t, rocksdb_comparator_t};
use crate::constants::*;
use crate::handles::*;
use crate::noted::Word;
use esker_rocksdb::Options;
use std::ffi::{c_char, c_int};
use std::path::PathBuf;

create_and_destroy! {
    rocksdb_options_t: rocksdb_options_create, rocksdb_options_destroy;
    rocksdb_block_based_table_options_t: rocksdb_block_based_options_create, rocksdb_block_based_options_destroy;
    rocksdb_fifo_compaction_options_t: rocksdb_fifo_compaction_options_create, rocksdb_fifo_compaction_options_destroy;
    rocksdb_universal_compaction_options_t: rocksdb_universal_compaction_options_create, rocksdb_universal_compaction_options_destroy;
    rocksdb_cuckoo_table_options_t: rocksdb_cuckoo_options_create, rocksdb_cuckoo_options_destroy;
}

// A filter never sees the values that a snapshot needs.
ignored! { rocksdb_compactionfilter_t: rocksdb_compactionfilter_set_ignore_snapshots(u8) }

ignored! { rocksdb_cuckoo_table_options_t: rocksdb_cuckoo_options_set_hash_ratio(f64) }

/// RocksDB's default level of statistics.
const USUAL_STATISTICS: i128 = 3;

const COMPRESSION: &str = "compression_opts";
const BOTTOMMOST: &str = "bottommost_compression_opts";

/// Declares the setter and the getter of a part of `compression_opts`.
macro_rules! compression_parts {
    ($($set:ident, $get:ident($part:ident: $kind:ty);)*) => {functions! {$(
        fn $set(options: &mut rocksdb_options_t, value: $kind) { options.set_compression_part(COMPRESSION, stringify!($part), value) }
        fn $get(options: &rocksdb_options_t) -> $kind {
            Word::of_word(options.compression_part(COMPRESSION, stringify!($part)) as u64)
        }
    )*}};
}

compression_parts! {
    rocksdb_options_set_compression_options_max_dict_buffer_bytes, rocksdb_options_get_compression_options_max_dict_buffer_bytes(max_dict_buffer_bytes: u64);
    rocksdb_options_set_compression_options_parallel_threads, rocksdb_options_get_compression_options_parallel_threads(parallel_threads: c_int);
    rocksdb_options_set_compression_options_use_zstd_dict_trainer, rocksdb_options_get_compression_options_use_zstd_dict_trainer(use_zstd_dict_trainer: u8);
    rocksdb_options_set_compression_options_zstd_max_train_bytes, rocksdb_options_get_compression_options_zstd_max_train_bytes(zstd_max_train_bytes: c_int);
}

/// Declares the setter and the getter of an option that is a text.
macro_rules! texts {
    ($($set:ident, $get:ident($name:ident = $default:literal);)*) => {functions! {$(
        fn $set(options: &mut rocksdb_options_t, value: text) { options.set(stringify!($name), value) }
        fn $get(options: &rocksdb_options_t, len: out usize) -> *const c_char {
            len.lend(options.text(stringify!($name)).unwrap_or($default).as_bytes())
        }
    )*}};
}

texts! {
    rocksdb_options_set_daily_offpeak_time_utc, rocksdb_options_get_daily_offpeak_time_utc(daily_offpeak_time_utc = "");
    rocksdb_options_set_db_host_id, rocksdb_options_get_db_host_id(db_host_id = "__hostname__");
    rocksdb_options_set_db_log_dir, rocksdb_options_get_db_log_dir(db_log_dir = "");
    rocksdb_options_set_wal_dir, rocksdb_options_get_wal_dir(wal_dir = "");
}

/// Declares the functions of an option that is a set of small numbers. Its value has a bit for each.
macro_rules! number_set {
    ($name:ident = $default:literal: $add:ident $remove:ident $clear:ident $contains:ident $count:ident) => {
        fn $name(options: &Options) -> u64 {
            options.number(stringify!($name)).unwrap_or($default)
        }

        functions! {
            fn $add(options: &mut rocksdb_options_t, one: c_int) { options.set(stringify!($name), $name(options) | bit(one)) }
            fn $remove(options: &mut rocksdb_options_t, one: c_int) { options.set(stringify!($name), $name(options) & !bit(one)) }
            fn $clear(options: &mut rocksdb_options_t) { options.set(stringify!($name), 0) }
            fn $contains(options: &rocksdb_options_t, one: c_int) -> u8 { ($name(options) & bit(one) != 0).into() }
            fn $count(options: &rocksdb_options_t) -> usize { $name(options).count_ones() as usize }
        }
    };
}

fn bit(number: c_int) -> u64 {
    1u64.unbounded_shl(number as u32)
}

number_set! {
    checksum_handoff_file_types = 0:
    rocksdb_options_checksum_handoff_file_types_add
    rocksdb_options_checksum_handoff_file_types_remove
    rocksdb_options_checksum_handoff_file_types_clear
    rocksdb_options_checksum_handoff_file_types_contains
    rocksdb_options_checksum_handoff_file_types_count
}

number_set! {
    calculate_sst_write_lifetime_hint_set = 1:
    rocksdb_options_calculate_sst_write_lifetime_hint_set_add
    rocksdb_options_calculate_sst_write_lifetime_hint_set_remove
    rocksdb_options_calculate_sst_write_lifetime_hint_set_clear
    rocksdb_options_calculate_sst_write_lifetime_hint_set_contains
    rocksdb_options_calculate_sst_write_lifetime_hint_set_count
}

fn set_compression(options: &mut Options, name: &str, values: [c_int; 4]) {
    for (part, value) in ["window_bits", "level", "strategy", "max_dict_bytes"].into_iter().zip(values) {
        options.set_compression_part(name, part, value);
    }
}

fn set_bottommost(options: &mut Options, part: &str, value: impl ToString, is_on: u8) {
    options.set_compression_part(BOTTOMMOST, part, value);
    options.set_compression_part(BOTTOMMOST, "enabled", is_on);
}

fn joined<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(":")
}

fn paths(all: &[&PathBuf]) -> String {
    joined(all.iter().map(|path| path.display()))
}

/// Gives the memtables what RocksDB's presets do. What else these set would only suit RocksDB.
fn size_memtables(options: &mut Options, bytes: u64) {
    options.set("write_buffer_size", bytes / 4);
    options.set("max_write_buffer_number", 6);
}

functions! {
    fn rocksdb_options_create_copy(options: &rocksdb_options_t) -> *mut rocksdb_options_t { give(options.clone()) }
    fn rocksdb_get_options_from_string(
        base: Clone<rocksdb_options_t>, changes: text, changed: &mut rocksdb_options_t
    ), fails {
        base.with_text(&changes).map(|new| *changed = new)
    }

    fn rocksdb_options_increase_parallelism(options: &mut rocksdb_options_t, threads: c_int) {
        options.set("max_background_jobs", threads)
    }
    fn rocksdb_options_optimize_level_style_compaction(options: &mut rocksdb_options_t, bytes: u64) {
        size_memtables(options, bytes);
        options.set("compaction_style", rocksdb_level_compaction)
    }
    fn rocksdb_options_optimize_universal_style_compaction(options: &mut rocksdb_options_t, bytes: u64) {
        size_memtables(options, bytes);
        options.set("compaction_style", rocksdb_universal_compaction)
    }
    fn rocksdb_options_optimize_for_point_lookup(options: &mut rocksdb_options_t, megabytes: u64) {
        options.block_cache = Some(esker_rocksdb::Quota::new(megabytes.saturating_mul(1 << 20) as usize))
    }
    fn rocksdb_options_prepare_for_bulk_load(options: &mut rocksdb_options_t) {
        options.set("disable_auto_compactions", true);
        // RocksDB sets this here, so an export must keep to it.
        options.set("num_levels", 2);
        options.set("max_write_buffer_number", 6)
    }

    fn rocksdb_options_set_merge_operator(options: &mut rocksdb_options_t, operator: Box<rocksdb_mergeoperator_t>) {
        options.merge_operator = operator.map(|one| *one)
    }
    fn rocksdb_options_set_uint64add_merge_operator(options: &mut rocksdb_options_t) {
        _ = options.set_checked("merge_operator", "uint64add")
    }
    fn rocksdb_options_set_prefix_extractor(options: &mut rocksdb_options_t, prefix: Box<rocksdb_slicetransform_t>) {
        options.set_prefix(prefix.map(|one| *one))
    }
    fn rocksdb_options_set_comparator(options: &mut rocksdb_options_t, comparator: &rocksdb_comparator_t) {
        options.set("comparator", &comparator.name)
    }
    fn rocksdb_options_set_compaction_filter(options: &mut rocksdb_options_t, filter: ?&rocksdb_compactionfilter_t) {
        options.compaction_filter = filter.map(|filter| filter.clone() as _)
    }
    fn rocksdb_options_set_compaction_filter_factory(
        options: &mut rocksdb_options_t, factory: Box<rocksdb_compactionfilterfactory_t>
    ) {
        options.compaction_filter_factory = factory.map(|one| *one)
    }
    fn rocksdb_options_set_env(options: &mut rocksdb_options_t, env: ?&rocksdb_env_t) {
        options.env = env.and_then(|env| (**env).clone())
    }
    fn rocksdb_options_set_info_log(options: &mut rocksdb_options_t, logger: ?&rocksdb_logger_t) {
        options.info_log = logger.cloned().flatten()
    }
    fn rocksdb_options_get_info_log(options: &rocksdb_options_t) -> *mut rocksdb_logger_t { give(options.info_log.clone()) }
    fn rocksdb_options_enable_statistics(options: &mut rocksdb_options_t) { options.statistics = Some(Default::default()) }
    fn rocksdb_options_get_statistics_level(options: &rocksdb_options_t) -> c_int {
        let level = options.statistics.as_ref().map(|_| options.integer("statistics_level").unwrap_or(USUAL_STATISTICS));
        level.unwrap_or(0) as c_int
    }
    fn rocksdb_options_set_write_buffer_manager(options: &mut rocksdb_options_t, buffers: ?&rocksdb_write_buffer_manager_t) {
        options.write_buffer_manager = buffers.map(|buffers| buffers.quota.clone())
    }

    fn rocksdb_options_set_block_based_table_factory(
        options: &mut rocksdb_options_t, group: &rocksdb_block_based_table_options_t
    ) {
        options.reset_table_factory();
        options.reset(&["filter_policy", "no_block_cache", "use_delta_encoding"]);
        options.include(group)
    }
    fn rocksdb_options_set_fifo_compaction_options(
        options: &mut rocksdb_options_t, group: &rocksdb_fifo_compaction_options_t
    ) {
        options.reset(&["allow_compaction", "max_data_files_size", "max_table_files_size"]);
        options.include(group)
    }
    fn rocksdb_options_set_universal_compaction_options(
        options: &mut rocksdb_options_t, group: &rocksdb_universal_compaction_options_t
    ) {
        options.reset(&["max_size_amplification_percent"]);
        options.include(group)
    }
    fn rocksdb_block_based_options_set_block_cache(
        options: &mut rocksdb_block_based_table_options_t, cache: &rocksdb_cache_t
    ) {
        options.block_cache = Some(cache.clone())
    }
    fn rocksdb_block_based_options_set_filter_policy(
        options: &mut rocksdb_block_based_table_options_t, bits: Box<rocksdb_filterpolicy_t>
    ) {
        options.set("filter_policy", bits.map_or("nullptr".to_owned(), |bits| format!("bloomfilter:{bits}")))
    }

    fn rocksdb_options_set_compression_per_level(options: &mut rocksdb_options_t, kinds: [c_int; count], count: usize) {
        options.set("compression_per_level", joined(kinds))
    }
    fn rocksdb_options_set_min_level_to_compress(options: &mut rocksdb_options_t, first: c_int) {
        let kind = options.number("compression").unwrap_or(rocksdb_lz4_compression.into());
        let levels = if first >= 0 { 7 } else { 0 };
        options.set("compression_per_level", joined((0..levels).map(|level| if level < first { 0 } else { kind })))
    }
    fn rocksdb_options_set_compression_options(
        options: &mut rocksdb_options_t, window: c_int, level: c_int, strategy: c_int, dictionary: c_int
    ) {
        set_compression(options, COMPRESSION, [window, level, strategy, dictionary])
    }
    fn rocksdb_options_set_bottommost_compression_options(
        options: &mut rocksdb_options_t, window: c_int, level: c_int, strategy: c_int, dictionary: c_int, is_on: u8
    ) {
        set_compression(options, BOTTOMMOST, [window, level, strategy, dictionary]);
        options.set_compression_part(BOTTOMMOST, "enabled", is_on)
    }
    fn rocksdb_options_set_bottommost_compression_options_max_dict_buffer_bytes(
        options: &mut rocksdb_options_t, value: u64, is_on: u8
    ) {
        set_bottommost(options, "max_dict_buffer_bytes", value, is_on)
    }
    fn rocksdb_options_set_bottommost_compression_options_use_zstd_dict_trainer(
        options: &mut rocksdb_options_t, value: u8, is_on: u8
    ) {
        set_bottommost(options, "use_zstd_dict_trainer", value, is_on)
    }
    fn rocksdb_options_set_bottommost_compression_options_zstd_max_train_bytes(
        options: &mut rocksdb_options_t, value: c_int, is_on: u8
    ) {
        set_bottommost(options, "zstd_max_train_bytes", value, is_on)
    }
    fn rocksdb_options_get_bottommost_compression_options_use_zstd_dict_trainer(options: &rocksdb_options_t) -> u8 {
        (options.compression_part(BOTTOMMOST, "use_zstd_dict_trainer") != 0).into()
    }
    fn rocksdb_options_set_row_cache(options: &mut rocksdb_options_t, cache: &rocksdb_cache_t) {
        options.set("row_cache", cache.bytes());
        options.row_cache = Some(cache.clone())
    }
    fn rocksdb_options_set_ratelimiter(options: &mut rocksdb_options_t, rate: &rocksdb_ratelimiter_t) {
        options.set("rate_limiter_bytes_per_sec", rate.bytes());
        options.rate_limiter = Some(rate.clone())
    }
    fn rocksdb_options_set_sst_file_manager(options: &mut rocksdb_options_t, files: &rocksdb_sst_file_manager_t) {
        options.sst_file_manager = Some(files.quota.clone())
    }

    // The rest is ignored. It is recorded only for `LOG` and for exports.
    fn rocksdb_options_set_db_paths(options: &mut rocksdb_options_t, all: [&rocksdb_dbpath_t; count], count: usize) {
        options.set("db_paths", paths(&all))
    }
    fn rocksdb_options_set_cf_paths(options: &mut rocksdb_options_t, all: [&rocksdb_dbpath_t; count], count: usize) {
        options.set("cf_paths", paths(&all))
    }
    fn rocksdb_options_set_blob_cache(options: &mut rocksdb_options_t, cache: &rocksdb_cache_t) {
        options.set("blob_cache", cache.bytes())
    }
    fn rocksdb_options_set_max_bytes_for_level_multiplier_additional(
        options: &mut rocksdb_options_t, factors: [c_int; count], count: usize
    ) {
        options.set("max_bytes_for_level_multiplier_additional", joined(factors))
    }
    fn rocksdb_options_add_compact_on_deletion_collector_factory_del_ratio(
        options: &mut rocksdb_options_t, window: usize, deletes: usize, ratio: f64
    ) {
        options.set("compact_on_deletion", format_args!("{window}:{deletes}:{ratio}"))
    }
    fn rocksdb_options_add_compact_on_deletion_collector_factory(options: &mut rocksdb_options_t, window: usize, deletes: usize) {
        options.set("compact_on_deletion", format_args!("{window}:{deletes}"))
    }
    fn rocksdb_options_add_compact_on_deletion_collector_factory_min_file_size(
        options: &mut rocksdb_options_t, window: usize, deletes: usize, ratio: f64, least: u64
    ) {
        options.set("compact_on_deletion", format_args!("{window}:{deletes}:{ratio}:{least}"))
    }
    fn rocksdb_options_set_memtable_vector_rep(options: &mut rocksdb_options_t) { options.set("memtable", "vector") }
    fn rocksdb_options_set_hash_link_list_rep(options: &mut rocksdb_options_t, _buckets: usize) {
        options.set("memtable", "hash_linkedlist")
    }
    fn rocksdb_options_set_hash_skip_list_rep(
        options: &mut rocksdb_options_t, _buckets: usize, _height: i32, _branching: i32
    ) {
        options.set("memtable", "prefix_hash")
    }
    fn rocksdb_options_set_cuckoo_table_factory(options: &mut rocksdb_options_t, _group: ?&rocksdb_cuckoo_table_options_t) {
        options.set("table_factory", "CuckooTable")
    }
    fn rocksdb_options_set_plain_table_factory(
        options: &mut rocksdb_options_t, _key_len: u32, _bits: c_int, _ratio: f64, _sparseness: usize, _huge_page: usize,
        _encoding: c_char, _scans: u8, _stores_index: u8
    ) {
        options.set("table_factory", "PlainTable")
    }
}

noted! {
    CuckooTableSlots, rocksdb_cuckoo_table_options_t, options:
    rocksdb_cuckoo_options_set_cuckoo_block_size, rocksdb_cuckoo_options_get_cuckoo_block_size(value: u32 = 5);
    rocksdb_cuckoo_options_set_hash_table_ratio, rocksdb_cuckoo_options_get_hash_table_ratio(value: f64 = 0.9);
    rocksdb_cuckoo_options_set_identity_as_first_hash, rocksdb_cuckoo_options_get_identity_as_first_hash(yes: u8 = 0);
    rocksdb_cuckoo_options_set_max_search_depth, rocksdb_cuckoo_options_get_max_search_depth(value: u32 = 100);
    rocksdb_cuckoo_options_set_use_module_hash, rocksdb_cuckoo_options_get_use_module_hash(yes: u8 = 1);
}

unrecorded! {
    rocksdb_block_based_table_options_t:
    rocksdb_block_based_options_get_user_defined_index_factory_name() -> text;
}

ignored! {
    rocksdb_block_based_table_options_t:
    rocksdb_block_based_options_clear_user_defined_index_factory()
    rocksdb_block_based_options_set_block_cache_compressed(*mut rocksdb_cache_t)
}

ignored! {
    rocksdb_options_t:
    rocksdb_options_add_table_properties_collector_factory(*mut rocksdb_table_properties_collector_factory_t)
    rocksdb_options_set_file_checksum_gen_factory(*mut rocksdb_file_checksum_gen_factory_t)
    rocksdb_options_set_sst_partitioner_factory(*mut rocksdb_sst_partitioner_factory_t)
}
