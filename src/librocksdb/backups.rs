//! The backup engine.

use crate::boundary::give;
use crate::handles::*;
use esker_rocksdb::{Backups, Result, Status};
use std::ffi::c_int;
use std::path::Path;

type Engine = rocksdb_backup_engine_t;
type Info = rocksdb_backup_engine_info_t;

create_and_destroy! { rocksdb_restore_options_t: rocksdb_restore_options_create, rocksdb_restore_options_destroy; }
ignored! { rocksdb_backup_engine_options_t: rocksdb_backup_engine_options_set_max_background_operations(c_int) }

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
        give(BackupOptions { dir, sync: 1 })
    }
    fn rocksdb_backup_engine_options_destroy(_options: Box<rocksdb_backup_engine_options_t>) {}
    fn rocksdb_backup_engine_options_set_sync(options: &mut rocksdb_backup_engine_options_t, yes: u8) { options.sync = yes }
    fn rocksdb_backup_engine_options_get_sync(options: &rocksdb_backup_engine_options_t) -> u8 { options.sync }
    fn rocksdb_restore_options_set_keep_log_files(options: &mut rocksdb_restore_options_t, yes: c_int) {
        options.keeps_logs = yes != 0
    }

    fn rocksdb_backup_engine_open(_options: ?&rocksdb_options_t, dir: path) -> *mut Engine, fails {
        Backups::open(&dir).map(give)
    }
    fn rocksdb_backup_engine_open_opts(
        options: &rocksdb_backup_engine_options_t, env: ?&rocksdb_env_t
    ) -> *mut Engine, fails {
        if env.is_some_and(Option::is_some) { Err(Status::refused("backups in a memory environment")) } else { Backups::open(&options.dir).map(give) }
    }
    fn rocksdb_backup_engine_close(_backups: Box<Engine>) {}
    fn rocksdb_backup_engine_create_new_backup(backups: &Engine, db: &rocksdb_t), fails { backups.add(db, false) }
    fn rocksdb_backup_engine_create_new_backup_flush(backups: &Engine, db: &rocksdb_t, flush: u8), fails {
        backups.add(db, flush != 0)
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
