//! [`TransactionOptions`] and [`Isolation`].

use crate::options::Durability;
use std::time::Duration;

/// What makes a transaction conflict with other writes. At both levels, its reads see one snapshot and its
/// own writes.
///
/// ```
/// use esker::{Db, Error, Isolation, TransactionOptions};
/// let db = Db::in_memory()?;
/// let tx = db.begin_with(TransactionOptions::new().isolation(Isolation::Snapshot));
/// tx.get("read")?;
/// tx.put("written", "mine")?;
/// db.put("read", "theirs")?; // no conflict
/// db.put("written", "theirs")?;
/// assert!(matches!(tx.commit(), Err(Error::Conflict { key, .. }) if key == b"written"));
/// # Ok::<(), esker::Error>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Isolation {
    /// The commit fails if somebody has changed what the transaction has read. So transactions act as if they
    /// ran one after the other.
    #[default]
    Serializable,
    /// The commit fails if somebody has changed what the transaction writes, merges into, or has read with
    /// `get_for_update`, since its first read or write. A transaction that writes nothing never fails. Other
    /// reads are neither remembered nor checked. So two transactions can each act on a value that the other
    /// changes (*write skew*).
    Snapshot,
}

/// The options of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionOptions {
    /// The durability of the commit. `None`, the default, means that of the
    /// [store](crate::Builder::durability), which is `Synced` unless the program has chosen one.
    pub durability: Option<Durability>,
    /// How long the transaction waits for one lock, and how long [`Db::transaction`](crate::Db::transaction)
    /// keeps retrying its closure after the first conflict. Default 10 seconds. Unless it is zero, a slow
    /// closure gets the time of eight attempts in addition.
    pub timeout: Duration,
    /// What makes it conflict. Default [`Isolation::Serializable`].
    pub isolation: Isolation,
    /// Whether it is one call of [`Atomic`](crate::Atomic), whose default durability is that of a put.
    pub(crate) is_single_call: bool,
}

impl Default for TransactionOptions {
    fn default() -> TransactionOptions {
        TransactionOptions {
            durability: None,
            timeout: Duration::from_secs(10),
            isolation: Isolation::default(),
            is_single_call: false,
        }
    }
}

impl TransactionOptions {
    /// The defaults.
    pub fn new() -> TransactionOptions {
        TransactionOptions::default()
    }

    /// Sets the durability of the commit.
    #[must_use]
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Sets the isolation level.
    #[must_use]
    pub fn isolation(mut self, isolation: Isolation) -> Self {
        self.isolation = isolation;
        self
    }

    /// Sets the time limit.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
}
