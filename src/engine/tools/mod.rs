//! Work on a store as a whole: copies it, checks it, repairs it, and shows its files.

mod backup;
mod checkpoint;
mod inspect;
mod repair;
mod verify;

pub use crate::remains::DamagedTable;
pub use backup::*;
pub use inspect::{InspectOptions, Inspected, inspect};
pub use repair::{DamagedLog, RepairOptions, RepairReport, repair};
pub use verify::VerifyReport;
