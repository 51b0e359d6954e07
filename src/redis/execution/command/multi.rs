//! [`Multi`]: the commands that a connection has queued since `MULTI`, and the keys that it watches.

use super::row::Row;
use crate::args::{Args, KeptArgs};
use crate::error_reply::ErrorReply;
use crate::execution::storage::WatchedKeys;
use std::sync::Arc;

/// The reply to `EXEC` of a transaction that cannot run.
pub(crate) const ABORTED: ErrorReply =
    ErrorReply::fixed("EXECABORT Transaction discarded because of previous errors.");

/// A queued command.
#[derive(Clone, Debug)]
pub(crate) struct Queued {
    pub(crate) command: &'static Row,
    pub(crate) args: KeptArgs,
}

/// Why a transaction cannot run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AbortReason {
    /// The keyspace does not support transactions. Every command is refused until the client ends the
    /// transaction.
    NotSupported,
    /// A command could not be queued.
    CommandRejected,
}

/// The commands since `MULTI`.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// Shared, because a transaction with a long script runs on another thread.
    pub(crate) commands: Arc<Vec<Queued>>,
    pub(crate) bytes: usize,
    pub(crate) aborted: Option<AbortReason>,
}

/// The open transaction and the watched keys.
#[derive(Debug, Default)]
pub(crate) struct Multi {
    /// The queued commands. `None` unless a transaction is open.
    pub(crate) queue: Option<Box<Queue>>,
    pub(crate) watched: WatchedKeys,
    /// Bytes of the watched keys.
    pub(crate) watched_bytes: usize,
}

impl Multi {
    /// Returns the approximate memory use of the queued commands and the watched keys, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.watched_bytes + self.queue.as_ref().map_or(0, |queue| queue.bytes)
    }

    /// Whether a transaction is open.
    pub(crate) fn is_open(&self) -> bool {
        self.queue.is_some()
    }

    /// Marks the transaction as aborted, and drops the queued commands.
    pub(crate) fn abort(&mut self) {
        if let Some(queue) = &mut self.queue {
            queue.aborted.get_or_insert(AbortReason::CommandRejected);
            (queue.commands, queue.bytes) = (Arc::default(), 0);
        }
    }

    /// Queues a command.
    pub(crate) fn add(&mut self, command: &'static Row, args: Args<'_>) {
        if let Some(queue) = self.queue.as_mut().filter(|queue| queue.aborted.is_none()) {
            let args = args.keep();
            queue.bytes += args.cost();
            Arc::make_mut(&mut queue.commands).push(Queued { command, args });
        }
    }
}
