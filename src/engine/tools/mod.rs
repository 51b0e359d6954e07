//! Work on a store as a whole: copies it, checks it, repairs it, shows its files, and assembles it from those
//! of another engine.

mod assembly;
mod backup;
mod checkpoint;
mod inspect;
mod repair;
mod table_writer;
mod verify;

// Last, so that rustdoc shows it beside the other methods for layers.
mod kept_files;

#[doc(hidden)]
pub use crate::fs::filename::{NEW_STORE, is_store_file};
pub use crate::salvage::DamagedTable;
#[doc(hidden)]
pub use crate::store::directory::store_files_among;
pub use assembly::{KeyspaceParts, TablePart};
pub use backup::*;
pub use inspect::{InspectOptions, Inspected, inspect};
pub use kept_files::KeptFiles;
pub use repair::{DamagedLog, RepairOptions, RepairReport, repair};
pub use verify::VerifyReport;
