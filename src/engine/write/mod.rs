//! The write path: how writes become visible and durable. Start with [`committer`].

mod awaiting;
pub(crate) mod backpressure;
pub(crate) mod commit_state;
pub(crate) mod committer;
mod failures;
mod group_commit;
pub(crate) mod hidden;
mod in_place;
pub(crate) mod limits;
pub(crate) mod log;
mod options;
mod publish_queue;
mod rotation;
mod schedule;
mod seal;
pub(crate) mod submitted;
mod sync_thread;
mod timed_sync;
pub(crate) mod unbounded_deletes;
pub(crate) mod unflushed;
mod validation;
mod watching;
mod write_through;

#[cfg(all(test, loom))]
mod loom_tests;

pub use awaiting::CommitFuture;
pub use options::WriteOptions;
pub use submitted::Commit;
