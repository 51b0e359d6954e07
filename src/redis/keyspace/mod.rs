//! The interface below the commands. Commands know no kind of keyspace, only these traits.
//!
//! A [`Keyspace`] is [`Local`] or [`Remote`]. Both run a [`Transaction`]: the first while it holds locks, the second as an
//! [`Attempt`] that other nodes must accept. Reads and blind writes need no transaction, and have calls of their own, so that
//! those of a pipeline can go together.
//!
//! A new kind of access, such as a read of a range, is one more method of [`Transaction`].

mod cursors;
mod glob;
mod reach;
mod scan;
mod transaction;

pub use cursors::{ScanPosition, cursor_bits, first_token};
pub(crate) use cursors::{ScanPositions, hash_bits};
pub use glob::Glob;
pub use reach::{Answer, AnswerAll, Cleared, KeyAccess, Keyspace, Local, Outbox, Put, Reach, Remote, Sent};
pub use scan::{KeyCounts, Matches, Scan, ScanFilter, ScanPage};
pub(crate) use transaction::wait_durable;
pub use transaction::{Attempt, Later, Transaction, Watch, Work};

/// Returns the hash that assigns `key` to a lock or a queue. The hash is neither stored nor sent, so the function may change
/// between releases.
pub(crate) fn hash(key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key)
}
