//! The tables of a store, and lists of tables.

use crate::boundary::{copy_of, give};
use crate::handles::*;
use crate::noted::Noted;
use esker_rocksdb::{Family, LiveFile, Result, Status, Store};
use std::ffi::{CString, c_char, c_int};
use std::ptr::{null, null_mut};

type Cf = rocksdb_column_family_handle_t;
type File = rocksdb_livefile_t;
type Files = rocksdb_livefiles_t;
type OfFamily = rocksdb_column_family_metadata_t;
type Choice = rocksdb_column_family_metadata_options_t;
type OfLevel = rocksdb_level_metadata_t;
type OfTable = rocksdb_sst_file_metadata_t;
type Export = rocksdb_export_import_files_metadata_t;
type Import = rocksdb_import_column_family_options_t;

/// The levels of a family.
const LEVELS: usize = 7;

fn c_string(text: impl Into<Vec<u8>>) -> CString {
    CString::new(text).unwrap_or_default()
}

fn files(db: &Store, only: Option<&Family>) -> Result<Vec<FileInfo>> {
    let info = |LiveFile { family, name, table }| FileInfo {
        family: c_string(family),
        dir: c_string(db.path().as_os_str().as_encoded_bytes()),
        name: c_string(name),
        level: table.level as c_int,
        bytes: table.bytes,
        entries: table.entries,
        deletes: table.deletes,
        min_seqno: table.min_seqno,
        max_seqno: table.max_seqno,
        smallest: table.smallest,
        largest: table.largest,
    };
    Ok(db.live_files(only)?.into_iter().map(info).collect())
}

fn metadata(db: &Store, family: &Family, choice: Option<&Noted<TableChoice>>) -> *mut OfFamily {
    let mut files = files(db, Some(family)).unwrap_or_default();
    if let Some(choice) = choice {
        files.retain(|file| {
            choice.level.is_none_or(|level| level == file.level)
                && choice.first.as_ref().is_none_or(|first| *first <= file.largest)
                && choice.last.as_ref().is_none_or(|last| *last >= file.smallest)
        });
    }
    give((family.name().to_owned(), files))
}

fn size(files: &[FileInfo]) -> u64 {
    files.iter().map(|file| file.bytes).sum()
}

/// Declares functions that return something of one table in a list, or 0 if there is no such table.
macro_rules! of_listed {
    ($file:ident: $($name:ident -> $result:ty = $value:expr;)*) => {functions! {$(
        fn $name(files: &Files, index: c_int) -> $result { files.get(index as usize).map(|$file| $value).unwrap_or_default() }
    )*}};
}

of_listed! {
    file:
    rocksdb_livefiles_column_family_name -> *const c_char = file.family.as_ptr();
    rocksdb_livefiles_directory -> *const c_char = file.dir.as_ptr();
    rocksdb_livefiles_name -> *const c_char = file.name.as_ptr();
    rocksdb_livefiles_level -> c_int = file.level;
    rocksdb_livefiles_size -> usize = file.bytes as usize;
    rocksdb_livefiles_entries -> u64 = file.entries;
    rocksdb_livefiles_deletions -> u64 = file.deletes;
    rocksdb_livefiles_smallest_seqno -> u64 = file.min_seqno;
    rocksdb_livefiles_largest_seqno -> u64 = file.max_seqno;
}

create_and_destroy! {
    rocksdb_column_family_metadata_options_t: rocksdb_column_family_metadata_options_create, rocksdb_column_family_metadata_options_destroy;
    File: rocksdb_livefile_create, rocksdb_livefile_destroy;
    Files: rocksdb_livefiles_create, rocksdb_livefiles_destroy;
    Export: rocksdb_export_import_files_metadata_create, rocksdb_export_import_files_metadata_destroy;
    Import: rocksdb_import_column_family_options_create, rocksdb_import_column_family_options_destroy;
}

setters! {
    File, file:
    rocksdb_livefile_set_level(level: c_int) => file.level = level;
    rocksdb_livefile_set_size(len: usize) => file.bytes = len as u64;
    rocksdb_livefile_set_num_entries(count: u64) => file.entries = count;
    rocksdb_livefile_set_num_deletions(count: u64) => file.deletes = count;
    rocksdb_livefile_set_smallest_seqno(seqno: u64) => file.min_seqno = seqno;
    rocksdb_livefile_set_largest_seqno(seqno: u64) => file.max_seqno = seqno;
}

functions! {
    fn rocksdb_livefiles(db: &rocksdb_t) -> *const Files { files(db, None).map_or(null_mut(), give::<Files>).cast_const() }
    fn rocksdb_livefiles_count(files: &Files) -> c_int { files.len() as c_int }
    fn rocksdb_livefiles_add(files: &mut Files, file: Box<File>) { files.extend(file.map(|file| *file)) }
    fn rocksdb_livefiles_smallestkey(files: &Files, index: c_int, len: out usize) -> *const c_char {
        files.get(index as usize).map_or(null(), |file| len.lend(&file.smallest))
    }
    fn rocksdb_livefiles_largestkey(files: &Files, index: c_int, len: out usize) -> *const c_char {
        files.get(index as usize).map_or(null(), |file| len.lend(&file.largest))
    }
    fn rocksdb_livefile_set_column_family_name(file: &mut File, name: text) { file.family = c_string(&*name) }
    fn rocksdb_livefile_set_directory(file: &mut File, dir: path) { file.dir = c_string(dir.as_os_str().as_encoded_bytes()) }
    fn rocksdb_livefile_set_name(file: &mut File, name: text) { file.name = c_string(&*name) }
    fn rocksdb_livefile_set_smallest_key(file: &mut File, key: copied bytes) { file.smallest = key }
    fn rocksdb_livefile_set_largest_key(file: &mut File, key: copied bytes) { file.largest = key }

    fn rocksdb_get_column_family_metadata(db: &rocksdb_t) -> *mut OfFamily { metadata(db, db.default_family(), None) }
    fn rocksdb_get_column_family_metadata_cf(db: &rocksdb_t, family: &Cf) -> *mut OfFamily { metadata(db, family, None) }
    fn rocksdb_get_column_family_metadata_with_options(db: &rocksdb_t, choice: ?&Choice) -> *mut OfFamily {
        metadata(db, db.default_family(), choice)
    }
    fn rocksdb_get_column_family_metadata_cf_with_options(db: &rocksdb_t, family: &Cf, choice: ?&Choice) -> *mut OfFamily {
        metadata(db, family, choice)
    }
    fn rocksdb_column_family_metadata_options_set_start_key(choice: &mut Choice, key: ?bytes) { choice.first = key.map(Into::into) }
    fn rocksdb_column_family_metadata_options_set_end_key(choice: &mut Choice, key: ?bytes) { choice.last = key.map(Into::into) }
    fn rocksdb_column_family_metadata_options_get_start_key(choice: &Choice, len: out usize) -> *const c_char {
        len.lend_or_null(choice.first.as_deref())
    }
    fn rocksdb_column_family_metadata_options_get_end_key(choice: &Choice, len: out usize) -> *const c_char {
        len.lend_or_null(choice.last.as_deref())
    }
    fn rocksdb_column_family_metadata_destroy(_family: Box<OfFamily>) {}
    fn rocksdb_column_family_metadata_get_name(family: &OfFamily) -> *mut c_char { copy_of(family.0.as_bytes()) }
    fn rocksdb_column_family_metadata_get_file_count(family: &OfFamily) -> usize { family.1.len() }
    fn rocksdb_column_family_metadata_get_size(family: &OfFamily) -> u64 { size(&family.1) }
    fn rocksdb_column_family_metadata_get_level_count(_family: &OfFamily) -> usize { LEVELS }
    fn rocksdb_column_family_metadata_get_level_metadata(family: &OfFamily, level: usize) -> *mut OfLevel {
        let files = family.1.iter().filter(|file| file.level as usize == level);
        if level < LEVELS { give((level as c_int, files.cloned().collect())) } else { null_mut() }
    }
    fn rocksdb_level_metadata_destroy(_level: Box<OfLevel>) {}
    fn rocksdb_level_metadata_get_level(level: &OfLevel) -> c_int { level.0 }
    fn rocksdb_level_metadata_get_file_count(level: &OfLevel) -> usize { level.1.len() }
    fn rocksdb_level_metadata_get_size(level: &OfLevel) -> u64 { size(&level.1) }
    fn rocksdb_level_metadata_get_sst_file_metadata(level: &OfLevel, index: usize) -> *mut OfTable {
        level.1.get(index).cloned().map_or(null_mut(), give)
    }
    fn rocksdb_sst_file_metadata_destroy(_file: Box<OfTable>) {}
    fn rocksdb_sst_file_metadata_get_directory(file: &OfTable) -> *mut c_char { copy_of(file.dir.as_bytes()) }
    fn rocksdb_sst_file_metadata_get_relative_filename(file: &OfTable) -> *mut c_char {
        copy_of(file.name.as_bytes().get(1..).unwrap_or_default())
    }
    fn rocksdb_sst_file_metadata_get_size(file: &OfTable) -> u64 { file.bytes }
    fn rocksdb_sst_file_metadata_get_smallestkey(file: &OfTable, len: out usize) -> *mut c_char { len.copy(Some(&file.smallest)) }
    fn rocksdb_sst_file_metadata_get_largestkey(file: &OfTable, len: out usize) -> *mut c_char { len.copy(Some(&file.largest)) }

    fn rocksdb_export_import_files_metadata_get_db_comparator_name(export: &Export) -> *mut c_char { copy_of(export.0.as_bytes()) }
    fn rocksdb_export_import_files_metadata_set_db_comparator_name(export: &mut Export, name: text) { export.0 = name.into_owned() }
    fn rocksdb_export_import_files_metadata_get_files(export: &Export) -> *mut Files { give(export.1.clone()) }
    fn rocksdb_export_import_files_metadata_set_files(export: &mut Export, files: Box<Files>) {
        export.1 = files.map(|files| *files).unwrap_or_default()
    }
    fn rocksdb_checkpoint_export_column_family(_db: &rocksdb_checkpoint_t, _family: &Cf, _dir: path) -> *mut Export, fails {
        Err(Status::refused("`export_column_family`"))
    }
    fn rocksdb_create_column_family_with_import(
        _db: &rocksdb_t, _options: ?&rocksdb_options_t, _name: text, _how: ?&Import, _files: ?&Export
    ) -> *mut Cf, fails {
        Err(Status::refused("`create_column_family_with_import`"))
    }
}

noted! {
    ColumnFamilyMetadataSlots, rocksdb_column_family_metadata_options_t, options:
    rocksdb_column_family_metadata_options_set_level, rocksdb_column_family_metadata_options_get_level(level: c_int = -1) => options.level = (level >= 0).then_some(level);
}

noted! {
    ImportColumnFamilySlots, rocksdb_import_column_family_options_t, options:
    rocksdb_import_column_family_options_set_move_files, rocksdb_import_column_family_options_get_move_files(yes: u8 = 0);
}
