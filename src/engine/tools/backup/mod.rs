//! Backups: generations of stores and [clusters](cluster) in a directory, which share their files.
//!
//! A generation is one backup, described by a [catalog] of its files. The [pool] names each file by its content, so any number
//! of generations and stores can share a file. A backup [adds](adding) only what the pool lacks. A store remembers
//! its [identity], and the [checksums] of its tables, so that a backup need not read the tables that the pool already has.
#![doc = include_str!("FORMAT.md")]

mod adding;
mod catalog;
mod checksums;
mod cluster;
mod create;
mod digest;
mod generations;
mod identity;
mod in_place;
mod pool;
mod restore;

pub use adding::BackupReport;
pub use catalog::Generation;
pub use cluster::ClusterBackup;
pub use digest::BackupSource;
pub use generations::{BackupCheck, Backups};
