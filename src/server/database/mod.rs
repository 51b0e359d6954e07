//! The keyspaces that the server serves. [`Databases`] numbers them for `SELECT`. Each is a [`ServedKeyspace`]: plain or
//! replicated.
//!
//! Commands access them in three ways: reads, blind writes and read-modify-writes. A replicated keyspace with several copies
//! refuses read-modify-writes that must be atomic.

mod adoption;
mod cursors;
mod databases;
mod expired;
mod glob;
mod group_locks;
mod list;
mod locks;
mod old_expiries;
mod plain;
mod replicated;
mod scan;
mod single_copy;
mod sweep;
mod turns;
mod value;
mod waiters;
mod watch;
mod workspace;

pub(crate) use adoption::AdoptionProgress;
pub(crate) use cursors::{ScanPosition, cursor_bits, first_token};
pub(crate) use databases::{Database, Databases, OpenError, ServedKeyspace};
pub(crate) use glob::Glob;
pub(crate) use list::{End, List, OpenList, STRING_LIKE_LIST, is_list};
pub(crate) use locks::Stripes;
pub(crate) use old_expiries::ExpiryLookup;
pub(crate) use plain::{ADOPTING, PlainKeyspace, hash};
pub(crate) use replicated::{Levels, ReplicatedKeyspace};
pub(crate) use scan::{ScanFilter, ScanPage};
pub(crate) use sweep::sweep;
pub(crate) use turns::{Turn, TurnKeys};
pub(crate) use value::{Change, Expiry, StoredValue, now_ms, type_name};
pub(crate) use waiters::{QueueId, Waiter, Waiters};
pub(crate) use watch::Watch;
pub(crate) use workspace::{Effects, Lookups, Workspace};
