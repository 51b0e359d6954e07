//! The commands of an operator:
//! - `POST /move?node=ID` lets a member continue at a new address, where a node runs on a copy of the
//!   member's data directory.
//! - `POST /replace?node=ID` replaces a member that is down with a new node. `&with=HOST:PORT` gives the new
//!   node's peer address.
//! - `POST /accept-loss` lets a node that waits for lost data continue without it.

use super::call::{Call, Refused, bad_request, conflict};
use super::node_state::{member, status, until};
use esker_cluster::membership::Liveness;
use esker_cluster::{ClusterState, Event, NodeId, NodeStatus};

/// The peer address of the member `id`.
fn address_in(state: &ClusterState, id: NodeId) -> Option<String> {
    state.members.iter().find(|member| member.id == id).map(|member| member.peer_address.clone())
}

pub(super) async fn replace(Call { server, query, .. }: Call) -> Result<String, Refused> {
    let (id, state) = member(&server, &query.get("node"))?;
    let address = query.get("with");
    let port = address.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    if !address.is_empty() && !matches!(port, Some(Ok(_))) {
        let why = format!("`{address}` is no peer address: give HOST:PORT, as the new node advertises it");
        return Err(bad_request(why));
    }
    if let Some(other) = state.members.iter().find(|member| member.peer_address == address) {
        return Err(conflict(format!(
            "{address} is the address of the member {}. {}",
            other.id,
            has_joined(id)
        )));
    }
    let liveness = |status: &NodeStatus| status.members.iter().find(|m| m.id == id).map(|m| m.liveness);
    if liveness(&status(&server).await?) != Some(Liveness::Down) {
        return Err(conflict(is_needed(id)));
    }
    let (before, now) = (address_in(&state, id), || address_in(&*server.node.cluster_state()?, id));
    server.node.tell(Event::Replace { member: id, address });
    let is_replaced = |status: &NodeStatus| now() != before && liveness(status) == Some(Liveness::Alive);
    if until(&server, &is_replaced).await {
        return Ok(format!(
            "the new node has the place of {id}, and copies its data: see `esker cluster status`"
        ));
    }
    match now() {
        after if after != before => Ok(format!(
            "the place of {id} is kept for the node at {}: start it there, with an empty directory and `join`",
            after.unwrap_or_default()
        )),
        _ => Err(conflict(format!(
            "no new node asks to join, or several do: name its peer address with --with, and then start it with an empty directory \
             and `join`. A majority of the members must be up. {}",
            has_joined(id)
        ))),
    }
}

/// What to do if the node that should replace the member `id` was started first, and was taken as a further
/// member.
fn has_joined(id: NodeId) -> String {
    format!("If the new node has joined already, remove the old one: `esker cluster forget {id}`")
}

/// Why a member that is not down cannot be replaced.
pub(super) fn is_needed(id: NodeId) -> String {
    format!(
        "the member {id} is up, or stopped a moment ago: stop it, and try again in some seconds. To remove a node that works, let it \
         leave: `esker cluster drain`"
    )
}

pub(super) async fn allow_move(Call { server, query, .. }: Call) -> Result<String, Refused> {
    let (id, state) = member(&server, &query.get("node"))?;
    let before = address_in(&state, id);
    server.node.tell(Event::AllowMove(id));
    let has_moved =
        |_: &NodeStatus| server.node.cluster_state().is_some_and(|state| address_in(&state, id) != before);
    if until(&server, &has_moved).await {
        return Ok(format!("the cluster knows {id} at its new address"));
    }
    Err(conflict(format!(
        "no node at another address claims to be {id}, or {id} still answers at {}; start the copy at its new address, and try again",
        before.unwrap_or_default()
    )))
}

pub(super) async fn accept_loss(Call { server, .. }: Call) -> Result<String, Refused> {
    let status = status(&server).await?;
    let is_whole =
        |status: &NodeStatus| status.ready && status.obstacle.is_none() && status.forgotten.is_none();
    if is_whole(&status) {
        return Err(conflict("this node is not missing any data that it knows of"));
    }
    if status.obstacle.is_none() && status.forgotten.is_none() {
        return Err(conflict(
            "this node is still copying data from the others, or looking for them: wait until its status advises this",
        ));
    }
    server.node.tell(Event::AcceptLoss);
    let is_done = until(&server, &is_whole).await;
    let when = if is_done { "" } else { ", once it has read what other nodes have" };
    Ok(format!("this node goes on with the data that is left{when}"))
}
