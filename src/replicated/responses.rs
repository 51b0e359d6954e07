//! Reads the node's responses, and turns its failures into the errors that clients get.
//!
//! | error | meaning |
//! |---|---|
//! | `CLUSTERDOWN …` | too few replicas are available, or the node is not ready; nothing was done |
//! | `TIMEOUT …` | too few replicas answered a read in time; nothing was done |
//! | `OVERLOADED …` | the node has too many requests, or its store is too far behind; nothing was done |
//! | `SIBLINGS n …` | the key has n values, and the command needs one |
//! | `SIBLINGS the key …` | the key has as many values as it may have, and the write would add one |
//! | `CONFLICT …` | the key of a linearizable keyspace has changed since the context; nothing was done |
//! | `READONLY …` | this node has the only copy, and its store refuses writes |
//! | `UNKNOWN …` | the write may have been done, or may still be done |
//! | `ERR …` | the request is invalid, or the node failed |

use esker_cluster::causality;
use esker_cluster::request::{Rejection, Response, Version};
use esker_cluster::store::StoreFailure;
use esker_redis::ErrorReply;

/// The error while the node does not know the keyspace.
pub const NO_KEYSPACE: ErrorReply = ErrorReply::fixed(
    "CLUSTERDOWN this node is not part of a cluster yet, or its cluster does not have this keyspace; ask again later",
);

/// The error for a command whose answer will not come, because the server stops.
pub const STOPPING: ErrorReply =
    ErrorReply::fixed("ERR the connection is being closed; it is unknown whether the command was executed");

/// The error for a request that had no effect.
pub fn rejected(rejection: Rejection) -> ErrorReply {
    let code = match rejection {
        Rejection::Unavailable { .. } | Rejection::NotReady(_) => "CLUSTERDOWN",
        Rejection::Timeout { .. } => "TIMEOUT",
        Rejection::Overloaded => "OVERLOADED",
        Rejection::Conflict => "CONFLICT",
        Rejection::TooManySiblings { .. } => "SIBLINGS",
        _ => "ERR",
    };
    ErrorReply::new(format!("{code} {rejection}"))
}

/// The error for a failure of this node's store.
pub fn failed(failure: StoreFailure) -> ErrorReply {
    let code = match failure {
        StoreFailure::ReadOnly(_) => "READONLY",
        StoreFailure::TooManySiblings { .. } => "SIBLINGS",
        StoreFailure::Busy(_) => "OVERLOADED",
        _ => "ERR",
    };
    ErrorReply::new(format!("{code} {failure}"))
}

/// The error for a response that is not of the expected kind.
pub fn unexpected(response: Response) -> ErrorReply {
    match response {
        Response::Rejected(rejection) => rejected(rejection),
        Response::Unknown { acks, why } => ErrorReply::new(format!(
            "UNKNOWN {acks} replicas acknowledged the write and more were needed: {why}; read before you write again"
        )),
        _ => ErrorReply::fixed("ERR the node gave an unexpected response; see its log"),
    }
}

/// The values that a read found, and their causal context.
pub fn found(response: Response) -> Result<(Vec<Version>, causality::Context), ErrorReply> {
    match response {
        Response::Found { versions, context, .. } => Ok((versions, context)),
        other => Err(unexpected(other)),
    }
}

/// The number of replicas that acknowledged a write.
pub fn written(response: Response) -> Result<u32, ErrorReply> {
    match response {
        Response::Written { acks, .. } => Ok(acks),
        other => Err(unexpected(other)),
    }
}

/// Sums up the responses to the writes of one command: how many were done, and the fewest replicas that
/// acknowledged one. If some have failed, returns the first error. `verb` says what the others have done.
pub fn all_written(
    responses: impl Iterator<Item = Response>,
    verb: &str,
) -> Result<(usize, u32), ErrorReply> {
    let (mut done, mut min_acks, mut first_error) = (0, u32::MAX, None);
    for response in responses {
        match written(response) {
            Ok(acks) => (done, min_acks) = (done + 1, min_acks.min(acks)),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    match first_error {
        None => Ok((done, min_acks)),
        Some(error) if done == 0 => Err(error),
        Some(error) => Err(ErrorReply::new(format!(
            "UNKNOWN {done} of the keys were {verb}, and not all: {error}; read before you write again"
        ))),
    }
}
