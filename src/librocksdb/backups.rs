//! The backup engine.

use crate::boundary::give;
use crate::callbacks::{
    rocksdb_create_backup_options_exclude_files_cb, rocksdb_create_backup_options_progress_cb,
};
use crate::handles::*;
use esker_rocksdb::{Backups, Result, Status};
use std::ffi::{c_char, c_int, c_void};
use std::path::Path;

type Engine = rocksdb_backup_engine_t;
type New = rocksdb_create_backup_options_t;
type Info = rocksdb_backup_engine_info_t;

create_and_destroy! { rocksdb_restore_options_t: rocksdb_restore_options_create, rocksdb_restore_options_destroy; }

noted! {
    Backup, rocksdb_backup_engine_options_t, options:
    rocksdb_backup_engine_options_set_destroy_old_data, rocksdb_backup_engine_options_get_destroy_old_data(yes: u8 = 0) => options.destroys_old = yes != 0;
    rocksdb_backup_engine_options_set_backup_log_files, rocksdb_backup_engine_options_get_backup_log_files(yes: u8 = 1);
    rocksdb_backup_engine_options_set_backup_rate_limit, rocksdb_backup_engine_options_get_backup_rate_limit(rate: u64 = 0);
    rocksdb_backup_engine_options_set_callback_trigger_interval_size, rocksdb_backup_engine_options_get_callback_trigger_interval_size(len: u64 = 4 << 20);
    rocksdb_backup_engine_options_set_max_background_operations, rocksdb_backup_engine_options_get_max_background_operations(count: c_int = 1);
    rocksdb_backup_engine_options_set_max_valid_backups_to_open, rocksdb_backup_engine_options_get_max_valid_backups_to_open(count: c_int = c_int::MAX);
    rocksdb_backup_engine_options_set_restore_rate_limit, rocksdb_backup_engine_options_get_restore_rate_limit(rate: u64 = 0);
    rocksdb_backup_engine_options_set_share_files_with_checksum_naming, rocksdb_backup_engine_options_get_share_files_with_checksum_naming(naming: c_int = c_int::MIN | 2);
    rocksdb_backup_engine_options_set_share_table_files, rocksdb_backup_engine_options_get_share_table_files(yes: u8 = 1);
    rocksdb_backup_engine_options_set_sync, rocksdb_backup_engine_options_get_sync(yes: u8 = 1);
    rocksdb_backup_engine_options_set_current_temperatures_override_manifest, rocksdb_backup_engine_options_get_current_temperatures_override_manifest(yes: u8 = 0);
    rocksdb_backup_engine_options_set_io_buffer_size, rocksdb_backup_engine_options_get_io_buffer_size(value: u64 = 0);
    rocksdb_backup_engine_options_set_schema_version, rocksdb_backup_engine_options_get_schema_version(value: c_int = 1);
    rocksdb_backup_engine_options_set_share_files_with_checksum, rocksdb_backup_engine_options_get_share_files_with_checksum(yes: u8 = 1);
}

fn open(options: &BackupOptions) -> Result<Backups> {
    if options.is_in_memory {
        return Err(no_memory());
    }
    let backups = Backups::open(&options.dir)?;
    if options.destroys_old {
        backups.purge(0)?;
    }
    Ok(backups)
}

fn no_memory() -> Status {
    Status::refused("backups in a memory environment")
}

fn restore(
    backups: &Backups,
    id: Option<u32>,
    [to, logs]: [&Path; 2],
    options: &RestoreOptions,
) -> Result<()> {
    if options.keeps_logs {
        Err(Status::refused("the option `keep_log_files`"))
    } else {
        backups.restore(id, to, logs)
    }
}

functions! {
    fn rocksdb_backup_engine_options_create(dir: path) -> *mut rocksdb_backup_engine_options_t {
        give(BackupOptions { dir, ..Default::default() }.into())
    }
    fn rocksdb_backup_engine_options_destroy(_options: Box<rocksdb_backup_engine_options_t>) {}
    fn rocksdb_backup_engine_options_set_backup_dir(options: &mut rocksdb_backup_engine_options_t, dir: path) {
        options.dir = dir
    }
    fn rocksdb_backup_engine_options_set_env(options: &mut rocksdb_backup_engine_options_t, env: ?&rocksdb_env_t) {
        options.is_in_memory = env.is_some_and(|env| env.is_some())
    }
    fn rocksdb_backup_engine_options_get_backup_dir(options: &rocksdb_backup_engine_options_t, len: out usize) -> *const c_char {
        len.lend(options.dir.as_os_str().as_encoded_bytes())
    }
    fn rocksdb_restore_options_set_keep_log_files(options: &mut rocksdb_restore_options_t, yes: c_int) {
        options.keeps_logs = yes != 0
    }
    fn rocksdb_restore_options_get_keep_log_files(options: &rocksdb_restore_options_t) -> u8 { options.keeps_logs.into() }
    fn rocksdb_create_backup_options_set_exclude_files_callback(
        how: &mut New, _state: *mut c_void, excludes: rocksdb_create_backup_options_exclude_files_cb
    ) {
        how.refuse_if(excludes.is_some(), "exclude_files_callback")
    }
    fn rocksdb_create_backup_options_set_progress_callback(
        how: &mut New, _state: *mut c_void, reports: rocksdb_create_backup_options_progress_cb
    ) {
        how.refuse_if(reports.is_some(), "progress_callback")
    }

    fn rocksdb_backup_engine_open(_options: ?&rocksdb_options_t, dir: path) -> *mut Engine, fails {
        Backups::open(&dir).map(give)
    }
    fn rocksdb_backup_engine_open_opts(
        options: &rocksdb_backup_engine_options_t, env: ?&rocksdb_env_t
    ) -> *mut Engine, fails {
        if env.is_some_and(|env| env.is_some()) { Err(no_memory()) } else { open(options).map(give) }
    }
    fn rocksdb_backup_engine_close(_backups: Box<Engine>) {}
    fn rocksdb_backup_engine_create_new_backup(backups: &Engine, db: &rocksdb_t), fails { backups.add(db, false) }
    fn rocksdb_backup_engine_create_new_backup_flush(backups: &Engine, db: &rocksdb_t, flush: u8), fails {
        backups.add(db, flush != 0)
    }
    fn rocksdb_backup_engine_create_new_backup_with_options(backups: &Engine, db: &rocksdb_t, how: &New, id: out u32), fails {
        backups.add_numbered(db, how.check()?.flushes).map(|new| id.set(new))
    }
    fn rocksdb_backup_engine_purge_old_backups(backups: &Engine, count: u32), fails { backups.purge(count as usize) }
    fn rocksdb_backup_engine_verify_backup(backups: &Engine, id: u32), fails { backups.verify(id) }
    fn rocksdb_backup_engine_restore_db_from_latest_backup(
        backups: &Engine, to: path, logs: path, options: &rocksdb_restore_options_t
    ), fails {
        restore(backups, None, [&to, &logs], options)
    }
    fn rocksdb_backup_engine_restore_db_from_backup(
        backups: &Engine, to: path, logs: path, options: &rocksdb_restore_options_t, id: u32
    ), fails {
        restore(backups, Some(id), [&to, &logs], options)
    }

    fn rocksdb_backup_engine_get_backup_info(backups: &Engine) -> *const Info { give::<Info>(backups.list()).cast_const() }
    fn rocksdb_backup_engine_info_destroy(_all: Box<Info>) {}
    fn rocksdb_backup_engine_info_count(all: &Info) -> c_int { all.len() as c_int }
    fn rocksdb_backup_engine_info_backup_id(all: &Info, index: c_int) -> u32 { all[index as usize].id }
    fn rocksdb_backup_engine_info_timestamp(all: &Info, index: c_int) -> i64 { all[index as usize].seconds as i64 }
    fn rocksdb_backup_engine_info_size(all: &Info, index: c_int) -> u64 { all[index as usize].bytes }
    fn rocksdb_backup_engine_info_number_files(all: &Info, index: c_int) -> u32 { all[index as usize].files }
}

create_and_destroy! {
    rocksdb_create_backup_options_t: rocksdb_create_backup_options_create, rocksdb_create_backup_options_destroy;
}

noted! {
    CreateBackupSlots, rocksdb_create_backup_options_t, options:
    rocksdb_create_backup_options_set_atomic_flush, rocksdb_create_backup_options_get_atomic_flush(yes: u8 = 0) => options.refuse_if(yes != 0, "atomic_flush");
    rocksdb_create_backup_options_set_background_thread_cpu_priority, rocksdb_create_backup_options_get_background_thread_cpu_priority(value: c_int = 2);
    rocksdb_create_backup_options_set_decrease_background_thread_cpu_priority, rocksdb_create_backup_options_get_decrease_background_thread_cpu_priority(yes: u8 = 0);
    rocksdb_create_backup_options_set_flush_before_backup, rocksdb_create_backup_options_get_flush_before_backup(yes: u8 = 0) => options.served.flushes = yes != 0;
}

noted! {
    RestoreSlots, rocksdb_restore_options_t, options:
    rocksdb_restore_options_set_mode, rocksdb_restore_options_get_mode(value: c_int = 65_535);
}

unrecorded! {
    rocksdb_backup_engine_info_t:
    rocksdb_backup_engine_info_app_metadata(c_int) -> text;
}

ignored! {
    rocksdb_backup_engine_options_t:
    rocksdb_backup_engine_options_set_backup_rate_limiter(*mut rocksdb_ratelimiter_t)
    rocksdb_backup_engine_options_set_restore_rate_limiter(*mut rocksdb_ratelimiter_t)
}
