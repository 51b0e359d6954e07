//! Writes table files, and ingests them.

use crate::boundary::give;
use crate::callbacks::rocksdb_comparator_t;
use crate::handles::*;
use crate::writes::no_timestamps;
use esker_rocksdb::Write::{Delete, DeleteRange, Merge, Put};
use esker_rocksdb::{Family, Result, Status, Store, TableFile};
use std::path::PathBuf;

type File = rocksdb_sstfilewriter_t;
type Ingest = rocksdb_ingestexternalfileoptions_t;

create_and_destroy! {
    rocksdb_envoptions_t: rocksdb_envoptions_create, rocksdb_envoptions_destroy;
    Ingest: rocksdb_ingestexternalfileoptions_create, rocksdb_ingestexternalfileoptions_destroy;
}

setters! {
    Ingest, options:
    rocksdb_ingestexternalfileoptions_set_move_files(yes: u8) => options.moves = yes != 0;
    rocksdb_ingestexternalfileoptions_set_allow_global_seqno(yes: u8) => options.refuses_overlap = yes == 0;
    rocksdb_ingestexternalfileoptions_set_ingest_behind(yes: u8) => options.is_behind = yes != 0;
    rocksdb_ingestexternalfileoptions_set_fail_if_not_bottommost_level(yes: u8) => options.needs_last_level = yes != 0;
}

ignored! {
    Ingest:
    rocksdb_ingestexternalfileoptions_set_allow_blocking_flush(u8)
    rocksdb_ingestexternalfileoptions_set_snapshot_consistency(u8)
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
    if options.refuses_overlap {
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
