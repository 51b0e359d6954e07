//! An open store, below its handles and its background work: the state that they share, and how it comes from
//! the directory.

mod backup_lag;
mod catch_up;
mod core;
pub(crate) mod descent;
pub(crate) mod directory;
mod disk_space;
mod open;
pub(crate) mod openings;
mod reader;
pub(crate) mod recorded;
mod recovery;
mod settings;
pub(crate) mod store_id;
mod surveys;
pub(crate) mod ttl;
mod unnumbered;
mod writable;

pub(crate) use self::core::{Core, Rebundling};
pub(crate) use backup_lag::BackupLag;
pub use backup_lag::BackupStats;
pub(crate) use catch_up::catch_up;
pub(crate) use open::{open, open_in_state};
pub use recovery::RecoveryReport;
pub(crate) use recovery::known_log;
pub use settings::MIN_MEMORY_BUDGET;
pub(crate) use settings::{KeyOwner, Settings, Shared, SharedMemory, check_formats};
pub(crate) use unnumbered::Archiver;

/// The name of the keyspace that every store has.
pub const DEFAULT_KEYSPACE_NAME: &str = "default";
