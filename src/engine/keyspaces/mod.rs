//! The state of the open keyspaces. Start with [`KeyspaceState`]; the other modules are its parts.
//!
//! Writers seal its memtables, background work installs its tables, and readers pin its read state.

mod activity;
mod agenda;
mod backlog;
mod claims;
mod debt;
mod estimates;
mod final_sizes;
mod lent;
mod map;
mod min_end;
mod old_tables;
mod old_versions;
mod pace;
mod state;
mod stock;
mod unreadable_tables;

pub(crate) use activity::Activity;
#[cfg(all(test, not(loom)))]
pub(crate) use backlog::Backlog;
pub(crate) use claims::Claim;
pub(crate) use estimates::Estimate;
pub(crate) use map::{KeyspaceMap, Keyspaces};
pub(crate) use min_end::len_after;
pub(crate) use pace::{Cause, Memtables, Pace};
pub(crate) use state::{KeyspaceState, Sealed};
pub(crate) use stock::Stock;
