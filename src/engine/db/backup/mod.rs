//! Backups: generations of a store in a directory, which share their files.
//!
//! A generation is a [catalog] of files. The [pool] names each file by its content, so any number of generations and stores can
//! share it. A backup [copies](create) only the files that the pool lacks. It identifies these files by the [checksums] that
//! the store remembers, so it need not read the other tables.
#![doc = include_str!("FORMAT.md")]

mod backups;
mod catalog;
mod checksums;
mod create;
mod digest;
mod pool;
mod restore;

pub use backups::{BackupCheck, Backups};
pub use catalog::Generation;
pub use create::BackupReport;
pub(super) use restore::{UNFINISHED, is_half_restored};
