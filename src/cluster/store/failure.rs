//! [`StoreFailure`] and [`OpenError`]: why a store fails. Also translates the errors of the engine.

use super::keyspace::KeyspaceId;
use crate::causality::Dot;
use crate::consensus::Ballot;
use esker::Error;
use std::fmt;

/// The result of a part of the store.
pub(crate) type Result<T, E = StoreFailure> = std::result::Result<T, E>;

/// Why a store operation failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreFailure {
    /// The record or a value is damaged. Or a file of the engine is missing, so the store does not know
    /// whether the key has a record.
    Unreadable(String),
    /// The store is read-only: the disk is full, a write or sync failed, or the store was closed.
    ReadOnly(String),
    /// The key already has as many siblings as allowed. To replace them, read the key and write with the
    /// returned context.
    TooManySiblings {
        /// The number of siblings.
        siblings: usize,
    },
    /// The writer's context lists a write as unseen (an *exception*), and this store does not know that
    /// write. The store must fetch the write first.
    BehindContext {
        /// The unknown write.
        missing: Dot,
    },
    /// A counter is too far in the future.
    ClockTooFarAhead {
        /// How far, in milliseconds.
        lead_millis: u64,
    },
    /// The engine's background work is so far behind that the write would have to wait, or digests cannot be
    /// compared yet.
    Busy(String),
    /// The store refuses a ballot. A proposer may try again with a ballot above this one.
    Outvoted(Ballot),
    /// The store does not know this keyspace.
    NoSuchKeyspace(KeyspaceId),
    /// A key, a value or a batch is too large for the engine.
    TooLong(String),
    /// Any other failure, in most cases an error of the engine. The text says what failed.
    Engine(String),
}

impl fmt::Display for StoreFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreFailure::Unreadable(what) => write!(f, "the record cannot be read: {what}"),
            StoreFailure::ReadOnly(why) => write!(f, "the store takes no writes: {why}"),
            StoreFailure::TooManySiblings { siblings } => write!(
                f,
                "the key has {siblings} siblings, as many as it may have: read them, and write with the context of that read"
            ),
            StoreFailure::BehindContext { missing } => write!(
                f,
                "the context stands beside the write {missing:?}, which this store does not know: read the key, and write with the \
                 context of that read"
            ),
            StoreFailure::ClockTooFarAhead { lead_millis } => write!(
                f,
                "a counter lies {lead_millis} ms in the future of this node's clock: set the clocks of the nodes"
            ),
            StoreFailure::Outvoted(_) => f.write_str("a later request for the key came first"),
            StoreFailure::NoSuchKeyspace(id) => write!(f, "this node does not know the keyspace {id}"),
            StoreFailure::Busy(what) | StoreFailure::TooLong(what) | StoreFailure::Engine(what) => {
                f.write_str(what)
            }
        }
    }
}

impl std::error::Error for StoreFailure {}

/// Converts an engine error from a write or a sync into a `StoreFailure`.
pub(crate) fn of_write(error: Error) -> StoreFailure {
    match error {
        Error::ReadOnly { reason } => StoreFailure::ReadOnly(reason),
        // After these errors the engine accepts no writes until it is opened again.
        Error::Io { .. } | Error::Closed | Error::Panicked { .. } => {
            StoreFailure::ReadOnly(error.to_string())
        }
        Error::KeyTooLong { .. } | Error::ValueTooLong { .. } | Error::BatchTooLarge { .. } => {
            StoreFailure::TooLong(error.to_string())
        }
        Error::Busy { .. } => StoreFailure::Busy(error.to_string()),
        other => StoreFailure::Engine(other.to_string()),
    }
}

/// Converts an engine error from a read into a `StoreFailure`. Only proven damage becomes `Unreadable`, which
/// makes the node heal the record from other replicas. After any other error a later read may succeed.
pub(crate) fn of_read(error: Error) -> StoreFailure {
    match error {
        Error::Corruption { .. } | Error::MissingFile { .. } => StoreFailure::Unreadable(error.to_string()),
        other => StoreFailure::Engine(other.to_string()),
    }
}

/// Why a store cannot be opened.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum OpenError {
    /// The engine failed.
    Engine(Error),
    /// An entry that the store wrote is damaged, or a newer version of Esker wrote it.
    Damaged {
        /// The entry of `esker.node`.
        entry: String,
    },
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Engine(error) => error.fmt(f),
            OpenError::Damaged { entry } => write!(
                f,
                "the entry {entry} of the store is damaged, or was written by a newer Esker: open it with that, or restore the store from a backup"
            ),
        }
    }
}

impl std::error::Error for OpenError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            OpenError::Engine(error) => Some(error),
            OpenError::Damaged { .. } => None,
        }
    }
}

impl From<Error> for OpenError {
    fn from(error: Error) -> OpenError {
        OpenError::Engine(error)
    }
}
