//! `POST /forget?node=ID,ID` removes members that have no data yet, or are gone for good. `GET` says what may
//! be lost by that. If anything may be, the removal needs `&force=true`.
//!
//! The answer has the status 202 if only some of the members are removed so far. Its text is then the ids of
//! the rest.

use super::call::{Call, Query, Refused, conflict};
use super::drain::let_stay;
use super::keyspace::obstacle;
use super::node_state::{member, status};
use crate::server::Server;
use esker_cluster::membership::Liveness;
use esker_cluster::{NodeId, NodeStatus};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tonic::codegen::http::StatusCode;

/// How long one request repeats the command.
const PATIENCE: Duration = Duration::from_secs(4);

pub(super) async fn risks(Call { server, query, .. }: Call) -> Result<String, Refused> {
    let gone = members(&server, &query)?;
    Ok(server.node.call(move |node| node.risks_of_forgetting(&gone)).await.unwrap_or_default().join("\n"))
}

/// The members that the query names.
fn members(server: &Server, query: &Query) -> Result<Vec<NodeId>, Refused> {
    let ids: Result<BTreeSet<_>, _> =
        query.get("node").split(',').map(|id| Ok(member(server, id)?.0)).collect();
    ids.map(Vec::from_iter)
}

pub(super) async fn forget(Call { server, query, .. }: Call) -> Result<String, Refused> {
    let (gone, force) = (members(&server, &query)?, query.get("force") == "true");
    let is_down =
        |status: &NodeStatus, id| status.members.iter().any(|m| m.id == id && m.liveness == Liveness::Down);
    // Before there was `DELETE /drain`, this was the way to cancel a drain.
    if let ([id], Some(state)) = (&gone[..], server.node.cluster_state())
        && state.leaving() == Some(*id)
        && !is_down(&status(&server).await?, *id)
    {
        return let_stay(&server, *id).await;
    }
    let left = || -> Vec<NodeId> {
        let state = server.node.cluster_state();
        gone.iter().copied().filter(|id| state.as_ref().is_none_or(|state| state.is_member(*id))).collect()
    };
    let began = Instant::now();
    while !left().is_empty() && began.elapsed() < PATIENCE {
        let rest = left();
        if let Some(Err(why)) = server.node.call(move |node| node.forget(&rest, force)).await {
            return Err(conflict(why));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let ids =
        |nodes: &[NodeId], between| nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(between);
    let (status, rest) = (status(&server).await?, left());
    if rest.is_empty() {
        let copies = if status.lost.is_some() {
            ", and the others copy what they lack: see `esker cluster status`"
        } else {
            ""
        };
        let are = if gone.len() == 1 { "is no member" } else { "are no members" };
        return Ok(format!("{} {are} any more{copies}", ids(&gone, " and ")));
    } else if rest.len() < gone.len() {
        return Err((StatusCode::ACCEPTED, ids(&rest, ",")));
    }
    let members = status.members.iter().filter(|member| !gone.contains(&member.id)).cloned().collect();
    Err(conflict(obstacle(&NodeStatus { members, ..status })))
}
