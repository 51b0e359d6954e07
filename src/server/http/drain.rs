//! `POST /drain` makes this node leave its cluster, after it has given its data to the others. `GET` returns
//! the progress, and `DELETE` lets the node stay after all.
//!
//! The node stays if keys would have fewer copies than `replicas`, unless the query has
//! `allow_fewer_copies=true`. It also stays if the others have no room for its data.

use super::call::{Call, Query, Refused, conflict, not_found};
use super::node_state::{cluster_state, status, until};
use super::room::lack_of_room;
use crate::server::Server;
use esker_cluster::formation::Growth;
use esker_cluster::store::is_internal;
use esker_cluster::{ClusterState, Event, Node, NodeId, NodeStatus};
use serde_json::{Value, json};
use std::time::Duration;

/// About how long the leader takes to learn what a node wants.
const GOSSIP_TIME: Duration = Duration::from_millis(1500);

pub(super) async fn drain(Call { server, is_post, query, .. }: Call) -> Result<Value, Refused> {
    let (status, state) = (status(&server).await?, cluster_state(&server)?);
    let id = status.id;
    if !state.is_member(id) {
        let copies = usize::from(state.replicas).min(state.members.len());
        return Ok(json!({ "state": "done", "copies": copies, "replicas": state.replicas }));
    }
    must_stay(&server, &state, id).map_or(Ok(()), |why| Err(conflict(why)))?;
    let is_leaving = status.draining || state.leaving() == Some(id);
    if !is_leaving
        && let Some(why) = too_few_copies(&state, id, &query).or_else(|| no_room(&server, &status, &state))
    {
        return Err(conflict(why));
    }
    // The cluster can remove a member without data directly. Repeat that request on every call, even a `GET`,
    // until the member is removed.
    if is_post || status.draining && state.can_remove(id) {
        server.node.tell(if allows_fewer_copies(&query) { Event::Drain } else { Event::DrainKeepingCopies });
    }
    let state = if is_post || is_leaving { "running" } else { "none" };
    Ok(json!({ "state": state, "progress": status.progress() }))
}

pub(super) async fn cancel(Call { server, .. }: Call) -> Result<String, Refused> {
    let id = status(&server).await?.id;
    server.node.call(Node::cancel_drain).await;
    // The leader may have begun the departure just before it learned that the node stays.
    let has_begun =
        |_: &NodeStatus| server.node.cluster_state().is_some_and(|state| state.leaving() == Some(id));
    let _ = tokio::time::timeout(GOSSIP_TIME, until(&server, &has_begun)).await;
    let_stay(&server, id).await
}

/// Cancels the departure of the member `id`, if it has begun.
pub(super) async fn let_stay(server: &Server, id: NodeId) -> Result<String, Refused> {
    let is_over = |_: &NodeStatus| {
        let is_leaving = server.node.cluster_state().is_some_and(|state| state.leaving() == Some(id));
        if is_leaving {
            server.node.tell(Event::Forget(id));
        }
        !is_leaving
    };
    if !until(server, &is_over).await {
        return Err(conflict("it waits for a majority of the members; ask again"));
    }
    if server.node.cluster_state().is_some_and(|state| state.is_member(id)) {
        Ok(format!("the member {id} stays in the cluster"))
    } else {
        Err(not_found(format!("the cluster has no member {id}: it has left already")))
    }
}

fn allows_fewer_copies(query: &Query) -> bool {
    query.get("allow_fewer_copies") == "true"
}

/// The error message if the departure would leave keys with too few copies, and the query does not allow
/// that.
pub(super) fn too_few_copies(state: &ClusterState, id: NodeId, query: &Query) -> Option<String> {
    let keyspace = state.keyspaces.iter().max_by_key(|keyspace| keyspace.replicas)?;
    (state.loses_copies_with(id) && !allows_fewer_copies(query)).then(|| {
        format!(
            "the node stays: without it, too few nodes are left for {} copies of each key. Add a node first, lower the number with \
             `esker cluster keyspace {} --replicas N`, or pass --allow-fewer-copies (HTTP: allow_fewer_copies=true)",
            state.replicas, keyspace.name
        )
    })
}

/// The error message if the other members lack the disk space for the data of this node.
pub(super) fn no_room(server: &Server, status: &NodeStatus, state: &ClusterState) -> Option<String> {
    lack_of_room(server, status, state, Growth::Leave(status.id, &status.down_members()))
}

/// Returns the name of a plain keyspace that has pairs, if any. No other node has a copy of such pairs.
fn plain_keyspace(server: &Server) -> Option<String> {
    let has_pairs = |name: &String| {
        let keyspace = server.db.keyspace(name);
        !is_internal(name) && keyspace.is_ok_and(|keyspace| !matches!(keyspace.first(), Ok(None)))
    };
    server.db.keyspaces().into_iter().find(has_pairs)
}

/// Returns the reason, if any, why this node cannot leave its cluster even with all other nodes up.
pub(super) fn must_stay(server: &Server, state: &ClusterState, id: NodeId) -> Option<String> {
    if state.members.len() == 1 {
        return Some("this is the only node of its cluster, and has the only copy of the data".to_owned());
    }
    if let Some(name) = plain_keyspace(server) {
        return Some(format!(
            "only this node has the plain keyspace `{name}`: replicate it first, with `esker cluster adopt {name}`, or empty it"
        ));
    }
    let leads = state.ring.is_none() && state.founder == id;
    leads.then(|| "this node leads the cluster, which has no data yet: let another one leave".to_owned())
}
