//! The interface below the commands. Commands know no kind of keyspace, only these traits.
//!
//! A [`Keyspace`] is [`Local`] or [`Remote`]. Both run a [`Transaction`]: the first while it holds locks, the
//! second as an [`Attempt`] that other nodes must accept. Reads and blind writes need no transaction, and
//! have calls of their own, so that those of a pipeline can go together.
//!
//! A large collection is one key and its [`Pages`]. So a keyspace needs no ranges, and knows no types.

mod cursors;
mod glob;
mod hash_tag;
mod locks;
mod pages;
mod reach;
mod scan;
mod threads;
mod transaction;

pub use cursors::{ScanPosition, cursor_bits, first_token};
pub(crate) use cursors::{ScanPositions, hash, hash_bits};
pub use glob::Glob;
pub use hash_tag::hash_tag;
pub(crate) use locks::{KeyLocks, StripeGuards, Stripes};
pub(crate) use pages::{CLAIM, PULSE, PageKey};
pub use pages::{
    PAGE_PREFIX, PageChanges, PageList, PageSource, Pages, by_collection, is_claim, is_page, owner_of_page,
};
pub use reach::{
    Answer, AnswerAll, Cleared, KeyAccess, Keyspace, Local, Outbox, Put, Reach, Remote, Sent, read,
};
pub use scan::{KeyCounts, Matches, Scan, ScanFilter, ScanPage};
pub(crate) use threads::{LOCAL_WRITES, REMOTE_JOBS, is_any_write_stalled};
pub use threads::{ThreadPermit, ThreadQuota, scan_on_thread, wait_for, wait_for_store};
pub(crate) use transaction::wait_durable;
pub use transaction::{Attempt, Later, Reader, Transaction, Watch, Work};
