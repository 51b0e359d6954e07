//! The routes of `esker cluster restore`:
//! - `POST /restore/marked` takes an [`Announcement`], and returns whether the node has the mark of that
//!   restore.
//! - `POST /restore?marked=false` takes one too, and returns whether it continues an interrupted restore.
//! - `POST /restore/keyspace?name=NAME&conflicts=MODE` sets up a keyspace. The response gives the keyspace's
//!   number of copies, and whether this node serves it.
//! - `POST /restore/pairs?keyspace=NAME&repeated=false` writes a [`RestoreBatch`]. After status 503, send it
//!   with `repeated=true`.
//! - `DELETE /restore` records that the restore is complete or abandoned.
//! - `POST /restore/member?node=ID&through=HOST:PORT` gives the [`Announcement`] to another member, and
//!   `DELETE /restore/member?node=ID` tells it of the end. With `wait=true`, it answers when it
//!   serves clients again.

use super::call::{Call, Query, Refused, bad_request, conflict, unavailable};
use super::node_state::until;
use super::port::Reply;
use crate::backup::protocol::{Announcement, BATCH_BYTES, RestoreBatch};
use crate::backup::{Mark, target, writing};
use crate::config::parse_conflicts;
use crate::server::Server;
use bytes::Bytes;
use esker_cluster::membership::Liveness;
use esker_cluster::store::StoreConfig;
use http_body_util::{BodyExt as _, Limited};
use prost::Message as _;
use std::sync::atomic::Ordering;
use tonic::body::Body;

fn malformed(why: impl std::fmt::Display) -> Refused {
    bad_request(format!("the node does not understand the request: {why}"))
}

/// Receives a body of at most `limit` bytes.
async fn to_bytes(body: Body, limit: usize) -> Result<Bytes, String> {
    Ok(Limited::new(body, limit).collect().await.map_err(|error| error.to_string())?.to_bytes())
}

async fn announcement(body: Body) -> Result<Announcement, Refused> {
    serde_json::from_slice(&to_bytes(body, BATCH_BYTES).await.map_err(malformed)?).map_err(malformed)
}

pub(super) async fn begin(Call { server, query, body, .. }: Call) -> Result<Reply, Refused> {
    let announced = announcement(body).await?;
    // In a cluster that has just started, this node may not have heard from all others yet.
    until(&server, &|status| status.members.iter().all(|member| member.liveness == Liveness::Alive)).await;
    let continues =
        target::begin(&server, &announced, query.get("marked") == "true").await.map_err(conflict)?;
    Ok(Reply::text(continues.to_string()))
}

pub(super) async fn marked(Call { server, body, .. }: Call) -> Result<Reply, Refused> {
    Ok(Reply::text(target::is_marked(&server, &announcement(body).await?).to_string()))
}

pub(super) async fn end(Call { server, .. }: Call) -> Result<Reply, Refused> {
    Mark::clear(&server).await.map_err(conflict)?;
    server.events.end_of_restore().await;
    Ok(Reply::default())
}

/// The address that a member advertises may lead to another node, even to one of another cluster.
fn check_member(server: &Server, query: &Query) -> Result<(), Refused> {
    if query.get("node") == server.node.view().id.to_string() {
        Ok(())
    } else {
        Err(conflict("another node answers at its address; check its `advertise-http`"))
    }
}

pub(super) async fn begin_on_member(Call { server, query, body, .. }: Call) -> Result<Reply, Refused> {
    check_member(&server, &query)?;
    let through = query.get("through");
    target::follow(&server, &announcement(body).await?, &through)
        .await
        .map(|()| Reply::default())
        .map_err(conflict)
}

pub(super) async fn end_on_member(Call { server, query, .. }: Call) -> Result<Reply, Refused> {
    check_member(&server, &query)?;
    Mark::clear(&server).await.map_err(conflict)?;
    if query.get("wait") == "true" {
        server.events.end_of_restore().await;
    }
    Ok(Reply::default())
}

pub(super) async fn keyspace(Call { server, query, .. }: Call) -> Result<Reply, Refused> {
    let mode = query.given("conflicts").map(|text| parse_conflicts(&text)).transpose().map_err(malformed)?;
    let defined = target::define(&server, &query.get("name"), mode).await.map_err(conflict)?;
    let served = server.databases.existing().any(|(_, database)| database.name == defined.name);
    Ok(Reply::text(serde_json::json!({ "replicas": defined.replicas, "served": served }).to_string()))
}

pub(super) async fn pairs(Call { server, query, body, .. }: Call) -> Result<Reply, Refused> {
    // A batch can exceed `BATCH_BYTES` by its last key. That key may have the maximum number of siblings,
    // each of the maximum size.
    let pair_bytes = usize::try_from(server.config.max_pair_bytes).unwrap_or(usize::MAX);
    let limit =
        pair_bytes.saturating_mul(StoreConfig::default().max_siblings).saturating_add(2 * BATCH_BYTES);
    let too_large =
        |error| conflict(format!("cannot receive the pairs: {error}; raise `max-pair-bytes` on every node"));
    let batch = RestoreBatch::decode(to_bytes(body, limit).await.map_err(too_large)?).map_err(malformed)?;
    if !server.is_restoring.load(Ordering::Relaxed) {
        return Err(conflict("the restore was abandoned, and clients may be using the cluster"));
    }
    let name = query.get("keyspace");
    let missing = || conflict(format!("the cluster has no keyspace `{name}`"));
    let definition = server.node.keyspace(&name).ok_or_else(missing)?;
    let written = writing::write(&server, definition, batch, query.get("repeated") != "false").await;
    written
        .map(|()| Reply::default())
        .map_err(|failed| if failed.is_temporary { unavailable(failed.why) } else { conflict(failed.why) })
}
