//! Makes sure that the header of a new tree is not written after the collector has taken its pages.
//!
//! ```text
//!   writer      claim ──► pages ──► pin the key ──► find the claim ──► write the header, if the pin holds
//!   collector   list pages ──► remove the claim ──► write the key again ──► remove what it does not name
//! ```
//! A *pin* is a condition on one write of the key, which may be a delete. "No value" would not do, because
//! that still holds after the collector's write. If the writer finds its claim, its pin is older than that
//! write. So the header comes before it and keeps its pages, or is not written.

use crate::assumed::Assumed;
use crate::connection::Connection;
use crate::responses::{found, unexpected};
use esker_cluster::causality::{Actor, Context, Dot};
use esker_cluster::request::{AtomicKey, Condition, Operation, Response};
use esker_cluster::store::Change;
use esker_redis::ErrorReply;
use esker_redis::keyspace::{by_collection, is_claim, owner_of_page};

const REVOKED: ErrorReply = ErrorReply::fixed(
    "TRYAGAIN the command stood still for so long that its new pages were removed, and nothing was done",
);

/// No key holds this write. An attempt with this pin loses as any other, and so learns the values.
const NO_WRITE: Dot = Dot { actor: Actor(1), counter: 1 };

/// Pins the keys to which an attempt gives new trees, and checks their claims. Returns whether it has any.
pub(crate) async fn secure<C: Connection>(connection: &C, assumed: &Assumed<C>) -> Result<bool, ErrorReply> {
    let claims: Vec<_> = assumed.keys().pages.replaced.iter().filter(|key| is_claim(key)).cloned().collect();
    for claims in by_collection(&claims).collect::<Vec<_>>() {
        let owner = owner_of_page(&claims[0]).ok_or(ErrorReply::PANICKED)?;
        let condition = *assumed.keys().condition(owner);
        let dot = pin(connection, owner, condition).await?;
        let keys = claims.iter().map(|key| AtomicKey::read(key[..].into())).collect();
        match ask(connection, Operation::Atomic { keys, losses: 0 }).await? {
            Response::Scanned { pairs, .. } if pairs.iter().all(|(_, values)| !values.is_empty()) => {}
            Response::Scanned { .. } => return Err(REVOKED),
            other => return Err(unexpected(other)),
        }
        *assumed.keys().condition(owner) = Condition::Holds(Some(dot));
    }
    Ok(!claims.is_empty())
}

/// Returns a write of `key` that implies `condition`.
async fn pin(connection: &impl Connection, key: &[u8], condition: Condition) -> Result<Dot, ErrorReply> {
    if let Condition::Holds(Some(dot)) = condition {
        return Ok(dot);
    }
    let write_in = |context: &Context| context.clock().entries().first().copied();
    // Unlike a write, a read uses up no turn that the proposer keeps for the attempt.
    let (values, context) = found(ask(connection, Operation::Get { key: key.into(), context: None }).await?)?;
    if let Some(dot) = write_in(&context) {
        return Ok(if values.is_empty() || condition == Condition::Any { dot } else { NO_WRITE });
    }
    let keys =
        vec![AtomicKey { key: key.into(), condition: Condition::Holds(None), change: Some(Change::Delete) }];
    match ask(connection, Operation::Atomic { keys, losses: 0 }).await? {
        Response::Written { context, .. } => Ok(write_in(&context).unwrap_or(NO_WRITE)),
        Response::Scanned { .. } | Response::Unknown { .. } => Ok(NO_WRITE),
        other => Err(unexpected(other)),
    }
}

async fn ask(connection: &impl Connection, operation: Operation) -> Result<Response, ErrorReply> {
    Ok(connection.ask(connection.keyspace_id()?, operation, connection.timeout()).await)
}
