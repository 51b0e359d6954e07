//! Conversions between protobuf messages and the types of the node.
//!
//! Keys and values are not copied: they share memory with the request or with the store.

use super::proto;
use crate::database::{STRING_LIKE_COLLECTION, is_collection};
use bytes::Bytes;
use esker::{Durability, Slice};
use esker_cluster::causality::{Context, ContextKey};
use esker_cluster::membership::Liveness;
use esker_cluster::request::{Level, Rejection, Response, Version};
use esker_cluster::{MemberStatus, NodeStatus};
use std::sync::Arc;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// The trailers that tell the outcome of a request that has failed.
const REJECTED: &str = "esker-rejected-bin";
const UNKNOWN: &str = "esker-unknown-bin";

/// Many clients take at most 8 KiB of trailers. A character takes up to 12 bytes in the status's message,
/// and 6 in Esker's trailer.
const MAX_REASON_CHARS: usize = 400;

pub(super) fn slice(bytes: Bytes) -> Slice {
    Slice::from_owner(Arc::new(bytes))
}

fn bytes(slice: Slice) -> Bytes {
    Bytes::from_owner(slice)
}

/// Converts a value to write. Rejects a value that would later be read as a Redis collection.
pub(super) fn value(bytes: Bytes) -> Result<Slice, Rejection> {
    if is_collection(&bytes) {
        Err(Rejection::Invalid(STRING_LIKE_COLLECTION.to_owned()))
    } else {
        Ok(slice(bytes))
    }
}

/// Replaces a response that has a Redis collection by a rejection. A client would mistake it for a string.
pub(super) fn without_collections(response: Response) -> Response {
    let has_collection = |versions: &[Version]| versions.iter().any(|version| is_collection(&version.value));
    let why = match &response {
        Response::Found { versions, .. } if has_collection(versions) => {
            "the key holds a Redis list or another collection: read it with LRANGE or the like".to_owned()
        }
        Response::Scanned { pairs, .. } => {
            match pairs.iter().find(|(_, versions)| has_collection(versions)) {
                Some((key, _)) => format!(
                    "the key `{}` holds a Redis list or another collection: scan without values, and read it with LRANGE or the like",
                    key.get(..100).unwrap_or(key).escape_ascii()
                ),
                None => return response,
            }
        }
        _ => return response,
    };
    Response::Rejected(Rejection::Invalid(why))
}

pub(super) fn context(bytes: Option<Bytes>, key: ContextKey) -> Result<Option<Context>, Rejection> {
    let read = bytes.map(|bytes| Context::from_bytes(&bytes, key)).transpose();
    read.map_err(|malformed| Rejection::Invalid(malformed.to_string()))
}

/// Converts a time to live to an expiry.
pub(super) fn expiry(ttl_ms: u64, now_ms: u64) -> Result<u64, Rejection> {
    match ttl_ms {
        0 => Err(Rejection::Invalid("a time to live of 0 ms makes no sense: delete the key".to_owned())),
        ttl => Ok(now_ms.saturating_add(ttl)),
    }
}

/// Returns `None` if the client leaves the choice to the node.
pub(super) fn durability(options: &proto::Options) -> Result<Option<Durability>, Rejection> {
    match proto::Durability::try_from(options.durability) {
        Ok(proto::Durability::Unspecified) => Ok(None),
        Ok(proto::Durability::Buffered) => Ok(Some(Durability::Buffered)),
        Ok(proto::Durability::Synced) => Ok(Some(Durability::Synced)),
        Err(_) => {
            Err(Rejection::Invalid(format!("this node does not know durability {}", options.durability)))
        }
    }
}

pub(super) fn level(options: &proto::Options) -> Result<Level, Rejection> {
    let known = proto::Level::try_from(options.level)
        .map_err(|_| Rejection::Invalid(format!("this node does not know level {}", options.level)))?;
    let level = match known {
        proto::Level::Unspecified | proto::Level::Quorum => Level::Quorum,
        proto::Level::Any => Level::Any,
        proto::Level::One => Level::One,
        proto::Level::Two => Level::Two,
        proto::Level::Three => Level::Three,
        proto::Level::All => Level::All,
        proto::Level::LocalOne => Level::LocalOne,
        proto::Level::LocalQuorum => Level::LocalQuorum,
        proto::Level::EachQuorum => Level::EachQuorum,
        proto::Level::Count => match u8::try_from(options.replicas) {
            Ok(replicas) if replicas > 0 => Level::Count(replicas),
            _ => {
                let what = format!("{} is not a valid number of replicas: give 1 to 255", options.replicas);
                return Err(Rejection::Invalid(what));
            }
        },
    };
    if options.replicas != 0 && !matches!(level, Level::Count(_)) {
        let what = "a number of replicas is allowed only with LEVEL_COUNT";
        return Err(Rejection::Invalid(what.to_owned()));
    }
    Ok(level)
}

fn version(version: Version) -> proto::Version {
    proto::Version {
        value: bytes(version.value),
        actor: version.dot.actor.0,
        counter: version.dot.counter,
        expires_at_ms: version.expires_at,
    }
}

pub(super) fn get_answer(response: Response, key: ContextKey) -> Result<proto::GetAnswer, Status> {
    match without_collections(response) {
        Response::Found { versions, context, replied } => {
            let versions = versions.into_iter().map(version).collect();
            let found = proto::Found { versions, context: context.to_bytes(key).into(), replied };
            Ok(proto::GetAnswer { outcome: Some(proto::get_answer::Outcome::Found(found)) })
        }
        other => Err(rejected(refusal(other))),
    }
}

pub(super) fn write_answer(response: Response, key: ContextKey) -> Result<proto::WriteAnswer, Status> {
    match response {
        Response::Written { context, acks, fallbacks } => {
            let done = proto::Acknowledged { context: context.to_bytes(key).into(), acks, fallbacks };
            Ok(proto::WriteAnswer { outcome: Some(proto::write_answer::Outcome::Acknowledged(done)) })
        }
        Response::Rejected(rejection) => Err(rejected(rejection)),
        Response::Unknown { acks, why } => Err(unknown(acks, why)),
        // The node never answers a write like this. If it did, the result of the write would be unknown.
        Response::Found { .. } | Response::Scanned { .. } => {
            Err(unknown(0, "the node answered something else".to_owned()))
        }
    }
}

pub(super) fn scan_piece(pairs: Vec<(Slice, Vec<Version>)>, next: Bytes) -> proto::ScanAnswer {
    let pair = |(key, versions): (Slice, Vec<Version>)| proto::Pair {
        key: bytes(key),
        versions: versions.into_iter().map(version).collect(),
    };
    let piece = proto::Piece { pairs: pairs.into_iter().map(pair).collect(), next };
    proto::ScanAnswer { outcome: Some(proto::scan_answer::Outcome::Piece(piece)) }
}

/// Converts the response to a failed read to a rejection.
pub(super) fn refusal(response: Response) -> Rejection {
    match response {
        Response::Rejected(rejection) => rejection,
        Response::Unknown { why, .. } => Rejection::NotReady(why),
        _ => Rejection::NotReady("the node answered something else".to_owned()),
    }
}

/// The status of a request that has had no effect.
pub(super) fn rejected(rejection: Rejection) -> Status {
    use proto::rejected::Reason;
    let why = shortened(rejection.to_string());
    let (reason, have, need) = match rejection {
        Rejection::Unavailable { have, need, .. } => (Reason::Unavailable, have, need),
        Rejection::Timeout { have, need } => (Reason::Timeout, have, need),
        Rejection::Overloaded => (Reason::Overloaded, 0, 0),
        Rejection::PairTooLarge { .. } => (Reason::PairTooLarge, 0, 0),
        Rejection::TooManySiblings { .. } => (Reason::TooManySiblings, 0, 0),
        Rejection::Conflict => (Reason::Conflict, 0, 0),
        Rejection::Invalid(_) => (Reason::Invalid, 0, 0),
        Rejection::NotReady(_) => (Reason::NotReady, 0, 0),
        _ => (Reason::Unspecified, 0, 0),
    };
    let code = match reason {
        Reason::Unavailable | Reason::Timeout | Reason::NotReady => Code::Unavailable,
        Reason::Overloaded => Code::ResourceExhausted,
        Reason::PairTooLarge | Reason::Invalid => Code::InvalidArgument,
        Reason::Conflict => Code::Aborted,
        Reason::TooManySiblings | Reason::Unspecified => Code::FailedPrecondition,
    };
    let status = Status::new(code, &why);
    with_trailer(status, REJECTED, &proto::Rejected { reason: reason.into(), why, have, need })
}

/// The status of a write that may have had an effect.
fn unknown(acks: u32, why: String) -> Status {
    let why = shortened(why);
    with_trailer(Status::unknown(format!("outcome unknown: {why}")), UNKNOWN, &proto::Unknown { acks, why })
}

fn with_trailer(mut status: Status, name: &'static str, message: &impl prost::Message) -> Status {
    status.metadata_mut().insert_bin(name, MetadataValue::from_bytes(&message.encode_to_vec()));
    status
}

/// A reason may repeat a long name from the request.
fn shortened(why: String) -> String {
    why.chars().take(MAX_REASON_CHARS).collect()
}

pub(super) fn status(status: NodeStatus) -> proto::StatusAnswer {
    proto::StatusAnswer {
        id: status.id.0,
        cluster: format!("{:032x}", status.cluster),
        epoch: status.epoch,
        sealed: status.sealed,
        open: status.open,
        replicas: status.replicas.into(),
        ready: status.ready,
        read_only: status.read_only,
        members: status.members.into_iter().map(member).collect(),
    }
}

fn member(member: MemberStatus) -> proto::Member {
    proto::Member {
        id: member.id.0,
        peer_address: member.peer_address,
        resp_address: member.resp_address,
        http_address: member.http_address,
        zone: member.zone,
        dc: member.dc,
        weight: member.weight,
        alive: member.liveness == Liveness::Alive,
        ready: member.ready,
        writable: member.writable,
        share_per_mille: member.share_per_mille,
        hints_for_it: member.hints_for_it,
        hints_kept: member.hints_kept,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_is_an_error_with_its_details() {
        let status = unknown(1, "no answer".to_owned());
        let details = status.metadata().get_bin("esker-unknown-bin").unwrap().to_bytes().unwrap();
        let details = <proto::Unknown as prost::Message>::decode(details).unwrap();
        assert_eq!((status.code(), details.acks), (Code::Unknown, 1));
    }
}
