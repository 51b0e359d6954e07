//! RocksDB's C interface on Esker. The names and signatures are those of RocksDB 11, and the behaviour is
//! that of [`esker_rocksdb`]. `docs/library/from-rocksdb.md` in Esker's repository says how to use it.
//!
//! It has every function of RocksDB 7.8 to 11.12. Those that it does not serve fail with their names. The
//! public modules are the interfaces of older versions and of forks.
//!
//! # Safety
//! Every function has the contract that RocksDB's header gives it: each pointer is to a living object of its
//! type, or to as many bytes or elements as its length says, and no other thread uses an object that the
//! function changes or destroys.
//!
//! No panic leaves a function. It becomes the error of the function, of its iterator or of each of its keys.
//! A function that has no way to report it ends the process, because any result would be false.
#![allow(non_camel_case_types, non_snake_case, non_upper_case_globals, reason = "the names are RocksDB's")]
#![allow(missing_docs, clippy::missing_safety_doc, reason = "RocksDB's header documents them")]

#[macro_use]
mod boundary;
#[macro_use]
mod noted;
#[macro_use]
mod unserved;
mod backups;
mod batches;
mod call_options;
mod callbacks;
#[cfg(not(feature = "symbols"))]
pub mod ckb;
mod constants;
mod handles;
mod indexed_batches;
mod iterators;
mod job_reports;
mod listeners;
mod live_files;
mod named_options;
#[cfg(not(feature = "symbols"))]
pub mod older;
mod opening;
mod options;
#[cfg(not(feature = "symbols"))]
pub mod oxigraph;
mod reads;
mod refused;
mod reports;
mod resources;
#[cfg(not(feature = "symbols"))]
pub mod rust_rocksdb;
#[cfg(not(feature = "symbols"))]
pub mod surrealdb;
mod table_files;
mod transactions;
mod upkeep;
mod writes;

pub use boundary::{rocksdb_free, rocksdb_list_column_families_destroy, rocksdb_slice_t};
pub use {
    backups::*, batches::*, call_options::*, callbacks::*, constants::*, handles::*, indexed_batches::*,
    iterators::*, job_reports::*, listeners::*, live_files::*, named_options::*, opening::*, options::*,
    reads::*, refused::*, reports::*, resources::*, table_files::*, transactions::*, upkeep::*, writes::*,
};

/// Locks a mutex. No panic leaves the data behind these half changed.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
