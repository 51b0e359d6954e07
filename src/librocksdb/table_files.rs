//! Writes table files, and ingests them.

use crate::boundary::give;
use crate::callbacks::rocksdb_comparator_t;
use crate::handles::*;
use crate::writes::no_timestamps;
use esker_rocksdb::Write::{Delete, DeleteRange, Merge, Put};
use esker_rocksdb::{Family, Result, Status, Store, TableFile};
use std::ffi::c_int;
use std::path::PathBuf;

type File = rocksdb_sstfilewriter_t;
type Ingest = rocksdb_ingestexternalfileoptions_t;

create_and_destroy! {
    rocksdb_envoptions_t: rocksdb_envoptions_create, rocksdb_envoptions_destroy;
    Ingest: rocksdb_ingestexternalfileoptions_create, rocksdb_ingestexternalfileoptions_destroy;
}

pub(crate) fn check(options: &IngestOptions) -> Result<()> {
    match options {
        IngestOptions { is_behind: true, .. } => Err(Status::refused("the option `ingest_behind`")),
        IngestOptions { needs_last_level: true, .. } => {
            Err(Status::refused("the option `fail_if_not_bottommost_level`"))
        }
        _ => Ok(()),
    }
}

fn ingest(db: &Store, family: &Family, files: &[PathBuf], options: &IngestOptions) -> Result<()> {
    check(options)?;
    if options.refuses_overlap || options.is_of_store {
        return db.ingest_in_gaps(&[(family, files, options.moves)]);
    }
    db.ingest(family, files, options.moves)
}

functions! {
    fn rocksdb_sstfilewriter_create(_env: ?&rocksdb_envoptions_t, options: &rocksdb_options_t) -> *mut File {
        give(TableFile::new(options))
    }
    /// As in RocksDB, only the comparator of the options counts.
    fn rocksdb_sstfilewriter_create_with_comparator(
        _env: ?&rocksdb_envoptions_t, options: &rocksdb_options_t, _comparator: ?&rocksdb_comparator_t
    ) -> *mut File {
        give(TableFile::new(options))
    }
    fn rocksdb_sstfilewriter_destroy(_file: Box<File>) {}
    fn rocksdb_sstfilewriter_open(file: &mut File, name: path), fails { file.open(&name) }
    fn rocksdb_sstfilewriter_put(file: &mut File, key: bytes, value: bytes), fails { file.add(Put, key, value) }
    fn rocksdb_sstfilewriter_add(file: &mut File, key: bytes, value: bytes), fails { file.add(Put, key, value) }
    fn rocksdb_sstfilewriter_merge(file: &mut File, key: bytes, value: bytes), fails { file.add(Merge, key, value) }
    fn rocksdb_sstfilewriter_delete(file: &mut File, key: bytes), fails { file.add(Delete, key, &[]) }
    fn rocksdb_sstfilewriter_delete_range(file: &mut File, start: bytes, end: bytes), fails {
        file.add(DeleteRange, start, end)
    }
    fn rocksdb_sstfilewriter_put_with_ts(_file: &File, _key: bytes, _time: bytes, _value: bytes), fails { no_timestamps() }
    fn rocksdb_sstfilewriter_delete_with_ts(_file: &File, _key: bytes, _time: bytes), fails { no_timestamps() }
    fn rocksdb_sstfilewriter_finish(file: &mut File), fails { file.finish() }
    fn rocksdb_sstfilewriter_file_size(file: &File, size: out u64) { size.set(file.bytes()) }

    fn rocksdb_ingest_external_file(db: &rocksdb_t, files: [path; n], n: usize, options: &Ingest), fails {
        ingest(db, db.default_family(), &files, options)
    }
    fn rocksdb_ingest_external_file_cf(
        db: &rocksdb_t, family: &rocksdb_column_family_handle_t, files: [path; n], n: usize, options: &Ingest
    ), fails {
        ingest(db, family, &files, options)
    }
}

noted! {
    EnvSlots, rocksdb_envoptions_t, options:
    rocksdb_envoptions_set_allow_fallocate, rocksdb_envoptions_get_allow_fallocate(yes: u8 = 1);
    rocksdb_envoptions_set_bytes_per_sync, rocksdb_envoptions_get_bytes_per_sync(value: u64 = 0);
    rocksdb_envoptions_set_compaction_readahead_size, rocksdb_envoptions_get_compaction_readahead_size(value: usize = 2 << 20);
    rocksdb_envoptions_set_fallocate_with_keep_size, rocksdb_envoptions_get_fallocate_with_keep_size(yes: u8 = 1);
    rocksdb_envoptions_set_fd_cloexec, rocksdb_envoptions_get_fd_cloexec(yes: u8 = 1);
    rocksdb_envoptions_set_strict_bytes_per_sync, rocksdb_envoptions_get_strict_bytes_per_sync(yes: u8 = 0);
    rocksdb_envoptions_set_use_direct_reads, rocksdb_envoptions_get_use_direct_reads(yes: u8 = 0);
    rocksdb_envoptions_set_use_direct_writes, rocksdb_envoptions_get_use_direct_writes(yes: u8 = 0);
    rocksdb_envoptions_set_use_mmap_reads, rocksdb_envoptions_get_use_mmap_reads(yes: u8 = 0);
    rocksdb_envoptions_set_use_mmap_writes, rocksdb_envoptions_get_use_mmap_writes(yes: u8 = 0);
    rocksdb_envoptions_set_writable_file_max_buffer_size, rocksdb_envoptions_get_writable_file_max_buffer_size(value: usize = 1 << 20);
}

noted! {
    IngestSlots, rocksdb_ingestexternalfileoptions_t, options:
    rocksdb_ingestexternalfileoptions_set_allow_blocking_flush, rocksdb_ingestexternalfileoptions_get_allow_blocking_flush(yes: u8 = 1);
    rocksdb_ingestexternalfileoptions_set_allow_db_generated_files, rocksdb_ingestexternalfileoptions_get_allow_db_generated_files(yes: u8 = 0) => options.is_of_store = yes != 0;
    rocksdb_ingestexternalfileoptions_set_allow_global_seqno, rocksdb_ingestexternalfileoptions_get_allow_global_seqno(yes: u8 = 1) => options.refuses_overlap = yes == 0;
    rocksdb_ingestexternalfileoptions_set_fail_if_not_bottommost_level, rocksdb_ingestexternalfileoptions_get_fail_if_not_bottommost_level(yes: u8 = 0) => options.needs_last_level = yes != 0;
    rocksdb_ingestexternalfileoptions_set_failed_move_fall_back_to_copy, rocksdb_ingestexternalfileoptions_get_failed_move_fall_back_to_copy(yes: u8 = 1);
    rocksdb_ingestexternalfileoptions_set_file_opening_threads, rocksdb_ingestexternalfileoptions_get_file_opening_threads(value: c_int = 1);
    rocksdb_ingestexternalfileoptions_set_fill_cache, rocksdb_ingestexternalfileoptions_get_fill_cache(yes: u8 = 1);
    rocksdb_ingestexternalfileoptions_set_ingest_behind, rocksdb_ingestexternalfileoptions_get_ingest_behind(yes: u8 = 0) => options.is_behind = yes != 0;
    rocksdb_ingestexternalfileoptions_set_link_files, rocksdb_ingestexternalfileoptions_get_link_files(yes: u8 = 0);
    rocksdb_ingestexternalfileoptions_set_move_files, rocksdb_ingestexternalfileoptions_get_move_files(yes: u8 = 0) => options.moves = yes != 0;
    rocksdb_ingestexternalfileoptions_set_prefetch_lmax_index_and_filter_blocks, rocksdb_ingestexternalfileoptions_get_prefetch_lmax_index_and_filter_blocks(yes: u8 = 1);
    rocksdb_ingestexternalfileoptions_set_snapshot_consistency, rocksdb_ingestexternalfileoptions_get_snapshot_consistency(yes: u8 = 1);
    rocksdb_ingestexternalfileoptions_set_verify_checksums_before_ingest, rocksdb_ingestexternalfileoptions_get_verify_checksums_before_ingest(yes: u8 = 0);
    rocksdb_ingestexternalfileoptions_set_verify_checksums_readahead_size, rocksdb_ingestexternalfileoptions_get_verify_checksums_readahead_size(value: usize = 0);
    rocksdb_ingestexternalfileoptions_set_verify_file_checksum, rocksdb_ingestexternalfileoptions_get_verify_file_checksum(yes: u8 = 1);
    rocksdb_ingestexternalfileoptions_set_write_global_seqno, rocksdb_ingestexternalfileoptions_get_write_global_seqno(yes: u8 = 0);
}

ignored! { rocksdb_envoptions_t: rocksdb_envoptions_set_rate_limiter(*mut rocksdb_ratelimiter_t) }
