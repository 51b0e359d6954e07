//! [`Request`] and [`Response`]: client requests and their results.

use super::level::Level;
use crate::causality::{Context, ContextKey, Dot};
use crate::store::{Change, KeyspaceId};
use esker::{Durability, Slice};
use std::fmt;
use std::time::Duration;

/// The operation of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Reads the values of a key.
    Get {
        /// The key.
        key: Slice,
        /// If given, the answer covers at least what this context covers.
        context: Option<Context>,
    },
    /// Writes a key.
    Write {
        /// The key.
        key: Slice,
        /// The new value, or a delete.
        change: Change,
        /// If given, the write replaces what this context covers, and in causal mode nothing else. Without a
        /// context, the write replaces everything that the coordinating replica has, and at a quorum all that
        /// a quorum has acknowledged. In a linearizable keyspace, a write with a context is a
        /// compare-and-set: see [`Rejection::Conflict`].
        context: Option<Context>,
    },
    /// Reads keys in the order of their tokens, a page at a time.
    Scan {
        /// Where to continue: `next` of the previous response, or empty for the beginning.
        from: Vec<u8>,
        /// The approximate number of keys.
        limit: usize,
        /// Whether to return values.
        values: bool,
    },
    /// Deletes all earlier writes to the keyspace. Concurrent writes may survive.
    Clear,
    /// Reads or changes keys of one [group](crate::consensus::Group) in one step. Only for linearizable
    /// keyspaces.
    ///
    /// If there are changes and all conditions hold, the response is [`Response::Written`]. Otherwise nothing
    /// changes, and the response is [`Response::Scanned`], with what each key holds, in the order of `keys`.
    Atomic {
        /// Distinct keys: at least one, and at most [`MAX_KEYS`](crate::consensus::MAX_KEYS).
        keys: Vec<AtomicKey>,
        /// How many earlier attempts of this client failed their conditions. If this is above 0 and the
        /// conditions fail again, requests from other nodes wait briefly for the client's next attempt. This
        /// keeps clients from starving.
        losses: u8,
    },
}

impl Operation {
    /// Whether the operation may write keys that it names.
    pub fn is_write(&self) -> bool {
        match self {
            Operation::Write { .. } => true,
            Operation::Atomic { keys, .. } => keys.iter().any(|key| key.change.is_some()),
            Operation::Get { .. } | Operation::Scan { .. } | Operation::Clear => false,
        }
    }

    /// Whether the operation may write a value that expires.
    pub(crate) fn writes_expiry(&self) -> bool {
        let expires = |change: &Change| matches!(change, Change::Put { expires_at: Some(_), .. });
        match self {
            Operation::Write { change, .. } => expires(change),
            Operation::Atomic { keys, .. } => keys.iter().filter_map(|key| key.change.as_ref()).any(expires),
            Operation::Get { .. } | Operation::Scan { .. } | Operation::Clear => false,
        }
    }
}

/// A key of [`Operation::Atomic`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AtomicKey {
    /// The key.
    pub key: Slice,
    /// What the key must hold.
    pub condition: Condition,
    /// Its change, if there is one.
    pub change: Option<Change>,
}

impl AtomicKey {
    /// A key that is only read.
    pub fn read(key: Slice) -> AtomicKey {
        AtomicKey { key, condition: Condition::Any, change: None }
    }
}

/// What a key must hold for an atomic change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Anything.
    Any,
    /// The value with this [dot](Version::dot), or no value.
    Holds(Option<Dot>),
}

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The operation.
    pub operation: Operation,
    /// The consistency level.
    pub level: Level,
    /// Whether a write also goes to fallbacks, in place of absent replicas (a sloppy quorum). Fallbacks count
    /// only at levels ANY and ONE.
    pub sloppy: bool,
    /// How durable a write must be at each replica that counts.
    pub durability: Durability,
    /// The client's timeout.
    pub timeout: Duration,
}

impl Request {
    /// Returns the id that ties the contexts of this request and its response to the key. Only gets and
    /// writes use contexts.
    pub fn context_key(&self) -> ContextKey {
        match &self.operation {
            Operation::Get { key, .. } | Operation::Write { key, .. } => self.keyspace.context_key(key),
            Operation::Scan { .. } | Operation::Clear | Operation::Atomic { .. } => {
                self.keyspace.context_key(&[])
            }
        }
    }
}

/// A value that a read returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The value.
    pub value: Slice,
    /// The write that made it.
    pub dot: Dot,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at: Option<u64>,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The result of a read. A key without a value has no versions; one with siblings has several.
    Found {
        /// The values, sorted by dot.
        versions: Vec<Version>,
        /// What the client has seen now.
        context: Context,
        /// The number of replicas that answered.
        replied: u32,
    },
    /// The write succeeded: enough replicas for the level have acknowledged it, each with the requested
    /// durability. Fallbacks are included at the levels where they count.
    Written {
        /// What the client has seen now, including the write.
        context: Context,
        /// The number of replicas that acknowledged the write.
        acks: u32,
        /// The number of fallbacks that acknowledged the write.
        fallbacks: u32,
    },
    /// A page of a scan.
    Scanned {
        /// Keys with their values. The values are empty if they were not requested.
        pairs: Vec<(Slice, Vec<Version>)>,
        /// Where to continue; `None` at the end.
        next: Option<Vec<u8>>,
    },
    /// The request had no effect, and will have none.
    Rejected(Rejection),
    /// The write may exist, or may appear later. Reads never end this way.
    Unknown {
        /// The number of replicas that acknowledged the write.
        acks: u32,
        /// The reason.
        why: String,
    },
}

impl Response {
    pub(crate) fn not_ready(why: impl Into<String>) -> Response {
        Response::Rejected(Rejection::NotReady(why.into()))
    }
}

/// Why a request was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rejection {
    /// Too few replicas are available.
    Unavailable {
        /// The number of replicas that answered, or that are available.
        have: u32,
        /// The number of replicas that the level needs.
        need: u32,
        /// The reason.
        why: String,
    },
    /// Too few replicas answered a read in time.
    Timeout {
        /// The number of replicas that answered.
        have: u32,
        /// The number of replicas that the level needs.
        need: u32,
    },
    /// The node has too many requests in progress.
    Overloaded,
    /// Key and value together are too large.
    PairTooLarge {
        /// Their length in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The key already has as many siblings as allowed.
    TooManySiblings {
        /// The number of siblings.
        siblings: u32,
    },
    /// The keyspace is linearizable, and the key has changed since the request that returned the context.
    Conflict,
    /// The request is invalid. The text says why.
    Invalid(String),
    /// The node cannot take the request now. The text says why.
    NotReady(String),
}

impl Rejection {
    pub(crate) fn unavailable(have: usize, need: usize, why: &str) -> Rejection {
        Rejection::Unavailable { have: have as u32, need: need as u32, why: why.to_owned() }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rejection::Unavailable { have, need, why } => {
                write!(f, "the level needs {need} replicas and {have} can answer: {why}")
            }
            Rejection::Timeout { have, need } => {
                write!(f, "{have} of {need} replicas answered in time; nothing was changed, ask again")
            }
            Rejection::Overloaded => f.write_str(
                "the node has more requests than it can finish in time: ask again later, or another node",
            ),
            Rejection::PairTooLarge { bytes, limit } => {
                write!(f, "key and value have {bytes} bytes together, and the limit is {limit}")
            }
            Rejection::TooManySiblings { siblings } => write!(
                f,
                "the key has {siblings} siblings, as many as it may have: read them, and write with the context of that read"
            ),
            Rejection::Conflict => {
                f.write_str("the key has changed since this context: read it, and write with the new context")
            }
            Rejection::Invalid(what) | Rejection::NotReady(what) => f.write_str(what),
        }
    }
}
