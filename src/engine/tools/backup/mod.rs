//! Backups: generations of stores and [clusters](cluster) in a directory or a [bucket], which share their
//! files.
//!
//! A generation is one backup, described by a [catalog] of its files. The [pool] names each file by its
//! content, so any number of generations and stores can share a file. A backup [adds](adding) only what the
//! pool lacks. A store remembers its [identity], and the [checksums] of its tables, so that a backup need not
//! read the tables that the pool already has.
//!
//! A [continuous] backup adds the writes after a generation to a log [archive]. A restore can then end at any
//! [moment]. The [lineage] tells which store it should follow, and its [route] says what it may lack.
#![doc = include_str!("FORMAT.md")]

mod adding;
mod archive;
mod bucket;
mod catalog;
mod checksums;
pub(crate) mod cluster;
mod continuous;
pub(crate) mod create;
pub(crate) mod digest;
mod generations;
mod history;
mod identity;
mod in_place;
mod lineage;
mod listing;
mod moment;
mod notice;
mod place;
mod pool;
mod reach;
mod read_ahead;
mod removal;
mod replay;
mod restore;
mod route;
mod spool;
mod steady;
mod storage;
mod sweep;
mod timeline;
mod verified;
mod verify;
mod warning;

pub use crate::store::descent::Parent;
pub use adding::BackupReport;
pub use bucket::{Bucket, BucketEntry};
pub use catalog::Generation;
pub use continuous::{ContinuousBackup, ContinuousOptions};
pub use generations::Backups;
pub use history::{History, Span};
pub use moment::{Restored, Until};
pub use place::BackupPlace;
pub use verify::BackupCheck;
pub use warning::RestoreWarning;
