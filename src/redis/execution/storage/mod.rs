//! A copy of some keys, and how its changes reach a keyspace. Nothing here knows a command or a connection.
//!
//! | file | purpose |
//! |---|---|
//! | `options` | the limits |
//! | `header_locks`, `collections` | who may write pages; opens and saves collections |
//! | `workspace` | the copy |
//! | `locked`, `watched`, `commit` | writes it to a local keyspace, unless what it rests on has changed |

mod collections;
mod commit;
mod drafts;
mod header_locks;
mod locked;
mod options;
mod watched;
mod workspace;

pub(crate) use collections::{Collections, Storage};
pub(crate) use commit::{Terms, write};
pub(crate) use drafts::Drafts;
pub(crate) use locked::{Purpose, Unwritten, locked, sorted};
pub use options::Options;
pub(crate) use watched::{Watched, WatchedKeys, check_all_watches, check_watches};
pub(crate) use workspace::Workspace;
