//! Work on a store as a whole: copies it, checks it, repairs it, and shows its files.

pub(crate) mod backup;
mod checkpoint;
mod inspect;
mod repair;
pub(crate) mod table_writer;
mod verify;

pub use crate::salvage::DamagedTable;
pub use backup::*;
pub use inspect::{InspectOptions, Inspected, inspect};
pub use repair::{DamagedLog, RepairOptions, RepairReport, repair};
pub use verify::VerifyReport;
