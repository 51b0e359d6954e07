//! An open store, below its handles and its background work: the state that they share, and how it comes from the directory.

mod core;
pub(crate) mod directory;
mod open;
pub(crate) mod recorded;
mod settings;
pub(crate) mod ttl;

pub(crate) use self::core::Core;
pub use open::{RecoveryReport, TornLog};
pub(crate) use open::{known_log, open};
pub use settings::MIN_MEMORY_BUDGET;
pub(crate) use settings::Settings;

/// The name of the keyspace that every store has.
pub const DEFAULT_KEYSPACE_NAME: &str = "default";
