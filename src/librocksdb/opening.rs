//! Opens and closes stores of all three kinds, and creates and drops their families.

use crate::boundary::{Out, allocated, contain, copy_of, give};
use crate::handles::*;
use esker_rocksdb::{Access, Options, Result, Status, Store};
use std::borrow::Cow;
use std::ffi::{c_char, c_int};
use std::path::Path;
use std::ptr::null_mut;
use std::sync::Arc;

type Cf = rocksdb_column_family_handle_t;

fn open(dir: &Path, options: &Options, access: Access<'_>) -> Result<Store> {
    Ok(Store::open(dir, options, &[("default", options)], access)?.0)
}

fn open_families(
    dir: &Path,
    options: &Options,
    (names, all, handles): (Vec<Cow<'_, str>>, Vec<&Options>, Out<'_, *mut Cf>),
    access: Access<'_>,
) -> Result<Store> {
    let (store, families) =
        Store::open(dir, options, &Vec::from_iter(names.iter().map(|name| &**name).zip(all)), access)?;
    handles.fill(families.into_iter().map(give));
    Ok(store)
}

fn reading(needs_no_log: u8) -> Access<'static> {
    if needs_no_log == 0 { Access::Read } else { Access::ReadWithoutLog }
}

/// A time to live that is not positive means for ever.
fn seconds(ttl: c_int) -> u64 {
    ttl.try_into().unwrap_or(0)
}

fn copies<'a>(names: impl Iterator<Item = &'a String>) -> *mut *mut c_char {
    allocated(&Vec::from_iter(names.map(|name| copy_of(name.as_bytes()))), 0)
}

frees!(rocksdb_create_column_families_destroy(*mut Cf));
destroys_options!(rocksdb_load_latest_options_destroy(rocksdb_options_t));

functions! {
    fn rocksdb_open(options: &rocksdb_options_t, dir: path) -> *mut rocksdb_t, fails {
        Ok(give(open(&dir, options, Access::Write)?.shared()))
    }
    fn rocksdb_open_with_ttl(options: &rocksdb_options_t, dir: path, ttl: c_int) -> *mut rocksdb_t, fails {
        Ok(give(open(&dir, options, Access::WriteWithTtl(&[seconds(ttl)]))?.shared()))
    }
    fn rocksdb_open_for_read_only(options: &rocksdb_options_t, dir: path, needs_no_log: u8) -> *mut rocksdb_t, fails {
        Ok(give(open(&dir, options, reading(needs_no_log))?.shared()))
    }
    fn rocksdb_open_as_secondary(options: &rocksdb_options_t, dir: path, _own_dir: path) -> *mut rocksdb_t, fails {
        Ok(give(open(&dir, options, Access::Read)?.shared()))
    }
    fn rocksdb_optimistictransactiondb_open(
        options: &rocksdb_options_t, dir: path
    ) -> *mut rocksdb_optimistictransactiondb_t, fails {
        Ok(give(open(&dir, options, Access::Write)?.shared()))
    }
    fn rocksdb_transactiondb_open(
        options: &rocksdb_options_t, locks: &rocksdb_transactiondb_options_t, dir: path
    ) -> *mut rocksdb_transactiondb_t, fails {
        let locks = *locks.check()?;
        Ok(give(Locking::new(open(&dir, options, Access::Write)?, locks)))
    }

    fn rocksdb_open_column_families(
        options: &rocksdb_options_t, dir: path, n: c_int, names: [text; n], all: [&rocksdb_options_t; n],
        handles: [out *mut Cf; n]
    ) -> *mut rocksdb_t, fails {
        Ok(give(open_families(&dir, options, (names, all, handles), Access::Write)?.shared()))
    }
    fn rocksdb_open_column_families_with_ttl(
        options: &rocksdb_options_t, dir: path, n: c_int, names: [text; n], all: [&rocksdb_options_t; n],
        handles: [out *mut Cf; n], ttls: [c_int; n]
    ) -> *mut rocksdb_t, fails {
        let ttls = Vec::from_iter(ttls.iter().copied().map(seconds));
        Ok(give(open_families(&dir, options, (names, all, handles), Access::WriteWithTtl(&ttls))?.shared()))
    }
    fn rocksdb_open_for_read_only_column_families(
        options: &rocksdb_options_t, dir: path, n: c_int, names: [text; n], all: [&rocksdb_options_t; n],
        handles: [out *mut Cf; n], needs_no_log: u8
    ) -> *mut rocksdb_t, fails {
        Ok(give(open_families(&dir, options, (names, all, handles), reading(needs_no_log))?.shared()))
    }
    fn rocksdb_open_as_secondary_column_families(
        options: &rocksdb_options_t, dir: path, _own_dir: path, n: c_int, names: [text; n], all: [&rocksdb_options_t; n],
        handles: [out *mut Cf; n]
    ) -> *mut rocksdb_t, fails {
        Ok(give(open_families(&dir, options, (names, all, handles), Access::Read)?.shared()))
    }
    fn rocksdb_optimistictransactiondb_open_column_families(
        options: &rocksdb_options_t, dir: path, n: c_int, names: [text; n], all: [&rocksdb_options_t; n],
        handles: [out *mut Cf; n]
    ) -> *mut rocksdb_optimistictransactiondb_t, fails {
        Ok(give(open_families(&dir, options, (names, all, handles), Access::Write)?.shared()))
    }
    fn rocksdb_transactiondb_open_column_families(
        options: &rocksdb_options_t, locks: &rocksdb_transactiondb_options_t, dir: path, n: c_int, names: [text; n],
        all: [&rocksdb_options_t; n], handles: [out *mut Cf; n]
    ) -> *mut rocksdb_transactiondb_t, fails {
        let locks = *locks.check()?;
        Ok(give(Locking::new(open_families(&dir, options, (names, all, handles), Access::Write)?, locks)))
    }

    fn rocksdb_optimistictransactiondb_open_with_otxn_db_options(
        options: &rocksdb_options_t, _how: ?&rocksdb_optimistictransactiondb_options_t, dir: path
    ) -> *mut rocksdb_optimistictransactiondb_t, fails {
        Ok(give(open(&dir, options, Access::Write)?.shared()))
    }
    fn rocksdb_optimistictransactiondb_open_column_families_with_otxn_db_options(
        options: &rocksdb_options_t, _how: ?&rocksdb_optimistictransactiondb_options_t, dir: path, n: c_int, names: [text; n],
        all: [&rocksdb_options_t; n], handles: [out *mut Cf; n]
    ) -> *mut rocksdb_optimistictransactiondb_t, fails {
        Ok(give(open_families(&dir, options, (names, all, handles), Access::Write)?.shared()))
    }

    fn rocksdb_open_and_trim_history(
        _options: ?&rocksdb_options_t, _dir: path, n: c_int, _names: [text; n], _all: [&rocksdb_options_t; n],
        _handles: [out *mut Cf; n], _time: bytes
    ) -> *mut rocksdb_t, fails {
        Err(Status::refused("user timestamps, which `open_and_trim_history` needs"))
    }

    fn rocksdb_close(db: Box<rocksdb_t>) { db.iter().for_each(|db| db.close()) }
    fn rocksdb_transactiondb_close(db: Box<rocksdb_transactiondb_t>) { db.iter().for_each(|db| db.store.close()) }
    fn rocksdb_transactiondb_get_base_db(db: &rocksdb_transactiondb_t) -> *mut rocksdb_t { give(db.store.clone()) }
    fn rocksdb_transactiondb_close_base_db(_db: Box<rocksdb_t>) {}
    fn rocksdb_optimistictransactiondb_close(db: Box<rocksdb_optimistictransactiondb_t>) {
        db.iter().for_each(|db| db.close())
    }
    fn rocksdb_optimistictransactiondb_get_base_db(db: &rocksdb_optimistictransactiondb_t) -> *mut rocksdb_t {
        give(Arc::clone(db))
    }
    fn rocksdb_optimistictransactiondb_close_base_db(_db: Box<rocksdb_t>) {}
    fn rocksdb_try_catch_up_with_primary(db: &rocksdb_t), fails { db.catch_up() }

    fn rocksdb_destroy_db(options: &rocksdb_options_t, dir: path), fails { Store::destroy(&dir, options) }
    fn rocksdb_repair_db(options: &rocksdb_options_t, dir: path), fails { Store::repair(&dir, options) }
    fn rocksdb_list_column_families(options: &rocksdb_options_t, dir: path, count: out usize) -> *mut *mut c_char, fails {
        let names = Store::list_families(&dir, options);
        count.set(names.as_ref().map_or(0, Vec::len));
        Ok(copies(names?.iter()))
    }
    fn rocksdb_load_latest_options(
        dir: path, _env: ?&rocksdb_env_t, _skips_unknown: bool, cache: ?&rocksdb_cache_t,
        options: out *mut rocksdb_options_t, count: out usize,
        names: out *mut *mut c_char, all: out *mut *mut rocksdb_options_t
    ), fails {
        let (store, mut families) = match Store::latest_options(&dir) {
            Ok(found) => found,
            Err(status) => {
                // A program may destroy the results all the same.
                options.set(null_mut());
                count.set(0);
                names.set(null_mut());
                all.set(null_mut());
                return Err(status);
            }
        };
        families.iter_mut().for_each(|(_, family)| family.block_cache = cache.cloned());
        options.set(give(store));
        count.set(families.len());
        names.set(copies(families.iter().map(|(name, _)| name)));
        all.set(allocated(&Vec::from_iter(families.into_iter().map(|(_, family)| give(family))), 0));
        Ok(())
    }

    fn rocksdb_create_column_family(db: &rocksdb_t, options: &rocksdb_options_t, name: text) -> *mut Cf, fails {
        db.create_family(&name, options, 0).map(give)
    }
    /// After an error, it returns the families that it has created.
    fn rocksdb_create_column_families(
        db: &rocksdb_t, options: &rocksdb_options_t, n: c_int, names: [text; n], count: out usize, error: out *mut c_char
    ) -> *mut *mut Cf {
        let mut families: Vec<*mut Cf> = Vec::new();
        let create = |name: &Cow<'_, str>| db.create_family(name, options, 0).map(|family| families.push(give(family)));
        if let Err(status) = contain(|| names.iter().try_for_each(create)) {
            error.set(copy_of(status.to_string().as_bytes()));
        }
        count.set(families.len());
        allocated(&families, 0)
    }
    fn rocksdb_create_column_family_with_ttl(
        db: &rocksdb_t, options: &rocksdb_options_t, name: text, ttl: c_int
    ) -> *mut Cf, fails {
        db.create_family(&name, options, seconds(ttl)).map(give)
    }
    fn rocksdb_transactiondb_create_column_family(
        db: &rocksdb_transactiondb_t, options: &rocksdb_options_t, name: text
    ) -> *mut Cf, fails {
        db.store.create_family(&name, options, 0).map(give)
    }
    fn rocksdb_drop_column_family(db: &rocksdb_t, family: &Cf), fails { db.drop_family(family) }
    fn rocksdb_get_default_column_family_handle(db: &rocksdb_t) -> *mut Cf { give(db.default_family().clone()) }
    fn rocksdb_column_family_handle_destroy(_family: Box<Cf>) {}
    fn rocksdb_column_family_handle_get_id(family: &Cf) -> u32 { family.id() }
    fn rocksdb_column_family_handle_get_name(family: &Cf, len: out usize) -> *mut c_char {
        len.copy(Some(family.name().as_bytes()))
    }
}
