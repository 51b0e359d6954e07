//! The write path: how writes become visible and durable. Start with [`committer`].

mod absences;
mod awaiting;
pub(crate) mod backpressure;
pub(crate) mod batch;
pub(crate) mod claims;
pub(crate) mod committer;
mod conflicts;
pub(crate) mod context;
pub(crate) mod droppable;
pub(crate) mod group_commit;
pub(crate) mod health;
pub(crate) mod keyspace_state;
pub(crate) mod locks;
mod old_tables;
pub(crate) mod open_ends;
mod options;
pub(crate) mod outside_writes;
mod publish_queue;
pub(crate) mod range_map;
pub(crate) mod read_set;
mod recent;
mod rotation;
mod seal;
mod signposts;
pub(crate) mod submitted;
mod unreadable_tables;
pub(crate) mod watches;
pub(crate) mod workers;

#[cfg(all(test, loom))]
mod loom_tests;

pub use awaiting::CommitFuture;
pub use batch::WriteBatch;
pub use options::WriteOptions;
pub use submitted::Commit;
