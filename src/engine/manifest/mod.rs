//! Which tables and keyspaces exist: versions, the edits between them, and the MANIFEST, which records the
//! edits.
//!
//! ```text
//!   VersionSet ── applies edits one at a time: check, write and sync, rename tables, install
//!    ├─ Manifest     the log on disk, with one VersionEdit in each record; CURRENT names it; it has a mirror
//!    ├─ StoreState   the result of all edits: keyspaces, numbers, obsolete files
//!    │   ├─ Version  the levels of one keyspace, immutable; readers pin it
//!    │   │   ├─ ValueTable             a table of long values, which tables in the levels point into
//!    │   │   └─ FileMeta, FileGuard    a table; its file is removed after the last version that names it is gone
//!    │   ├─ DataFile each file that the versions need: a table, or a Bundle of small tables
//!    │   └─ Ages     how old the keyspace's entries are
//!    └─ Reclaim      the numbers of files that nobody needs any more
//! ```
#![doc = include_str!("FORMAT.md")]

mod ages;
mod bundles;
mod bypassed;
mod data_file;
mod edit;
mod encoding;
mod file_meta;
mod footprint;
mod inventory;
mod limits;
mod log;
mod pointers;
mod replayed;
mod run_tables;
mod set;
mod stamp;
mod state;
mod value_table;
mod version;

pub(crate) use ages::{AgeSample, Ages};
pub(crate) use bundles::LiveBundle;
pub(crate) use bypassed::Bypassed;
pub(crate) use data_file::DataFile;
pub(crate) use edit::{AddedFile, ClosedWal, KeyspaceEdit, KeyspaceId, KeyspaceRecord, VersionEdit};
pub(crate) use encoding::DecodeError;
pub(crate) use file_meta::{Bundle, Bundled, FileGuard, FileMeta, name_in_bundle};
pub(crate) use footprint::Footprint;
#[cfg(test)]
pub(crate) use log::encode_current;
pub(crate) use log::{FIRST_MANIFEST, Loaded, decode_current, exists, read_current, replay};
pub(crate) use pointers::Pointers;
pub(crate) use run_tables::Totals;
pub(crate) use set::{LoadReport, VersionSet, write_store};
pub(crate) use stamp::{STAMP, Stamp};
pub(crate) use state::{KeyspaceState as RecordedKeyspace, StoreState};
pub(crate) use value_table::ValueTable;
pub(crate) use version::{Level, MAX_LEVELS, SortedRun, Version};
