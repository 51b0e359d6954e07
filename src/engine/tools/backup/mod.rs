//! Backups: generations of stores and [clusters](cluster) in a directory or a [bucket], which share their files.
//!
//! A generation is one backup, described by a [catalog] of its files. The [pool] names each file by its content, so any number
//! of generations and stores can share a file. A backup [adds](adding) only what the pool lacks. A store remembers
//! its [identity], and the [checksums] of its tables, so that a backup need not read the tables that the pool already has.
//!
//! A [continuous] backup adds the writes after a generation to a [trail]. A restore can then end at any [moment].
#![doc = include_str!("FORMAT.md")]

mod adding;
mod bucket;
mod catalog;
mod checksums;
mod cluster;
mod continuous;
mod create;
mod digest;
mod generations;
mod identity;
mod in_place;
mod moment;
mod notice;
mod place;
mod pool;
mod read_ahead;
mod removal;
mod replay;
mod restore;
mod spool;
mod storage;
mod trail;
mod verify;

pub use adding::BackupReport;
pub use bucket::{Bucket, BucketEntry};
pub use catalog::Generation;
pub use cluster::ClusterBackup;
pub use continuous::{ContinuousBackup, ContinuousOptions};
pub use digest::BackupSource;
pub use generations::Backups;
pub use moment::{Restored, Until};
pub use place::BackupPlace;
pub use verify::BackupCheck;
