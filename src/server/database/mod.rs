//! The keyspaces that the server serves. [`Databases`] numbers them for `SELECT`. Each is
//! a [`ServedKeyspace`]: plain or replicated.

mod adoption;
mod atomic_use;
mod databases;
mod old_expiries;
mod replicated;
mod sweep;

pub(crate) use adoption::AdoptionProgress;
pub(crate) use atomic_use::{ATOMIC_COMMANDS, TO_LINEARIZABLE};
pub(crate) use databases::{Database, Databases, OpenError, ServedKeyspace};
pub(crate) use esker_redis::value::{STRING_LIKE_COLLECTION, is_collection, now_ms};
pub(crate) use old_expiries::ExpiryLookup;
pub(crate) use replicated::ReplicatedKeyspace;
pub(crate) use sweep::sweep;
