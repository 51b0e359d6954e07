//! What the routes ask the node: its status, and the members of its cluster.

use super::call::{Refused, bad_request, conflict, not_found, unavailable};
use crate::server::Server;
use esker_cluster::{ClusterState, NodeId, NodeStatus};
use std::sync::Arc;
use std::time::Duration;

/// How long a command waits for its effect. The client waits a little longer for the response.
const DONE_WITHIN: Duration = Duration::from_secs(4);
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(super) async fn status(server: &Server) -> Result<NodeStatus, Refused> {
    server.node.status().await.ok_or_else(|| unavailable("the node is stopped"))
}

pub(super) fn cluster_state(server: &Server) -> Result<Arc<ClusterState>, Refused> {
    server.node.cluster_state().ok_or_else(|| conflict("the node is of no cluster yet"))
}

/// The member with this id, and the cluster state.
pub(super) fn member(server: &Server, id: &str) -> Result<(NodeId, Arc<ClusterState>), Refused> {
    let (id, state) = (id.parse::<NodeId>().map_err(bad_request)?, cluster_state(server)?);
    if !state.is_member(id) {
        return Err(not_found(format!("the cluster has no member {id}")));
    }
    Ok((id, state))
}

/// Polls the node's status until `is_so` returns `true`. Returns `false` if that takes longer than
/// `DONE_WITHIN`.
pub(super) async fn until(server: &Server, is_so: &(dyn Fn(&NodeStatus) -> bool + Sync)) -> bool {
    let looks = async {
        while !server.node.status().await.is_some_and(|status| is_so(&status)) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    tokio::time::timeout(DONE_WITHIN, looks).await.is_ok()
}
