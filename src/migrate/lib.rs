//! Moves whole stores between Esker and LevelDB or RocksDB, without either library.
//!
//! | task | see |
//! |---|---|
//! | read such a directory or one of its files as it is | [`Source::db`], [`inspect()`] |
//! | make a store of Esker from it | [`import()`], [`Source::import`] |
//! | do that in the same directory | [`take_over`] |
//! | go back | [`export()`], [`Export`] |
//!
//! ```
//! use esker_migrate::{Engine, Mode};
//! # let dir = tempfile::tempdir()?;
//! # let (rocksdb, store) = (dir.path().join("rocksdb"), dir.path().join("store"));
//! let db = esker::Db::in_memory()?;
//! db.put("user/1", "ada")?;
//! esker_migrate::export(&db, Engine::RocksDb, &rocksdb)?;
//! esker_migrate::import(&rocksdb, &store, Mode::Attach)?;
//! assert_eq!(esker::Db::open(&store)?.get("user/1")?.unwrap(), "ada");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! `docs/library/formats.md` in Esker's repository says what is refused, and why.

#![forbid(unsafe_code)]

mod directory;
mod disk;
mod engine;
mod export;
mod failure;
mod files;
mod import;
mod in_place;
mod inspect;
mod logs;
mod old_batches;
mod operators;
mod program;
mod replay;
mod source;
mod staging;
mod tables;
mod unapplied;

pub use engine::Engine;
pub use export::{Export, ExportReport, export};
#[doc(hidden)]
pub use files::{batch_record, fuzz};
pub use import::{ImportReport, Mode, import};
pub use in_place::{
    OLD_STORE, finish_replacement, finish_replacement_in, holds_other_store, remove_old_logs, remove_store,
    replace, take_over,
};
pub use inspect::inspect;
pub use old_batches::OldBatches;
pub use operators::built_in_operator;
#[doc(hidden)]
pub use program::option_number;
pub use source::{Source, SourceOptions};

#[cfg(test)]
mod tests;
