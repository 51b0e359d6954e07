//! The state of the log in an open store. [`super::group_commit`] takes records through it, and
//! [`crate::wal`] has the files.

mod buffer;
mod lease;
mod log_index;
mod open_files;
mod requests;
mod segments;
mod sync_turn;

pub(crate) use buffer::{KEEP_BUFFER, LeaseEnd, LogBuffer, clear_for_reuse};
pub(crate) use lease::Place;
pub(crate) use requests::{Awaited, Callback, Requested, SyncRequests};
pub(crate) use segments::{Log, LogWriter};
