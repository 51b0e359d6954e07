//! Prepares a cluster for a restore: checks that it is empty, and creates its keyspaces.
//!
//! While a restore is incomplete, the node's [`Mark`] names the backup. A cluster that already has keys
//! accepts only that backup. This lets an interrupted restore continue.

use super::mark::{Mark, unfinished_restore};
use super::protocol::Announcement;
use crate::database::{ReplicatedKeyspace, ServedKeyspace};
use crate::server::Server;
use esker::Durability;
use esker_cluster::Event;
use esker_cluster::causality::ConflictMode;
use esker_cluster::membership::Liveness;
use esker_cluster::request::{Level, Response};
use esker_cluster::store::{KeyspaceDefinition, is_internal};
use std::time::Duration;

/// `TRIES` is how many times `define` asks the cluster to create or change a keyspace. `PAUSE` is how long it
/// waits each time.
const TRIES: u32 = 20;
const PAUSE: Duration = Duration::from_millis(500);

/// The number of records per scan request when `has_keys` checks whether a keyspace is empty.
const SCANNED: usize = 1000;

/// The maximum length of a keyspace name. The engine allows 255 bytes, and the node's store appends
/// `.bodies`.
const NAME_BYTES: usize = 248;

const NO_CLUSTER: &str = "the node is of no cluster yet; try again when it has joined";

/// Returns a handle to the replicated keyspace `name` that makes synced writes. The node need not serve the
/// keyspace to clients.
pub(super) fn keyspace(server: &Server, name: &str) -> ReplicatedKeyspace {
    ReplicatedKeyspace::new(server.node.clone(), name, Durability::Synced, server.config.request_timeout)
}

/// Begins a restore. Returns whether it continues one that was interrupted. It `is_marked` if at least half
/// of the members have its mark.
pub(crate) async fn begin(
    server: &Server,
    announced: &Announcement,
    is_marked: bool,
) -> Result<bool, String> {
    if server.config.is_cache() {
        return Err("`maxmemory` makes this server a cache, which takes no backup; restore into a server without that option".into());
    }
    let status = server.node.status().await.filter(|status| !status.members.is_empty()).ok_or(NO_CLUSTER)?;
    let mark = Mark::new(announced, status.cluster, None);
    if mark.is_continued(server) {
        return Ok(true);
    }
    // All members must be up. The first write assigns the keys to nodes, and may remove a member that is
    // down. And a member that has taken the pairs so far must hear that this one takes them now.
    if let Some(absent) = status.members.iter().find(|member| member.liveness != Liveness::Alive) {
        return Err(format!(
            "all nodes must be up, and {} at {} is not: start or replace it",
            absent.id, absent.peer_address
        ));
    }
    if is_marked {
        return mark.set(server).await.map(|()| true);
    }
    for name in &announced.keyspaces {
        if has_keys(server, name).await? {
            let also = unfinished_restore(&server.db).map(|state| format!(". Also, {state}"));
            return Err(format!(
                "the cluster is not empty: `{name}` has keys. Give a node of a new or emptied cluster with --at{}",
                also.unwrap_or_default()
            ));
        }
    }
    mark.set(server).await.map(|()| false)
}

/// Records that the member at the HTTP address `through` has begun a restore.
pub(crate) async fn follow(server: &Server, announced: &Announcement, through: &str) -> Result<(), String> {
    let cluster = server.node.cluster_state().ok_or(NO_CLUSTER)?.cluster;
    Mark::new(announced, cluster, Some(through)).set(server).await
}

/// Whether this node has the mark of the announced restore.
pub(crate) fn is_marked(server: &Server, announced: &Announcement) -> bool {
    server.node.cluster_state().is_some_and(|state| Mark::new(announced, state.cluster, None).is_set(server))
}

async fn has_keys(server: &Server, name: &str) -> Result<bool, String> {
    let served = server.databases.iter().find(|database| database.name == name);
    if served.is_some_and(|database| matches!(database.keyspace(), ServedKeyspace::Plain(_))) {
        return Err(format!(
            "the node has a plain keyspace `{name}`, which would hide the restored one; restore through a node that has none"
        ));
    }
    if !server.node.view().lists(name) {
        return Ok(false);
    }
    let keyspace = keyspace(server, name);
    let id = keyspace.id().ok_or_else(|| {
        format!(
            "cannot tell whether `{name}` is empty: a majority of the members has not confirmed it; try again"
        )
    })?;
    let mut position = Some(Vec::new());
    while let Some(from) = position {
        match keyspace.scan(id, from, SCANNED, Level::Quorum).await {
            Response::Scanned { pairs, next } if pairs.is_empty() => position = next,
            Response::Rejected(why) => return Err(format!("cannot tell whether `{name}` is empty: {why}")),
            _ => return Ok(true),
        }
    }
    Ok(false)
}

/// Creates the keyspace `name` if it is missing. If `mode` is given, makes sure that the keyspace has this
/// conflict mode.
pub(crate) async fn define(
    server: &Server,
    name: &str,
    mode: Option<ConflictMode>,
) -> Result<KeyspaceDefinition, String> {
    if !is_valid_name(name) {
        return Err(format!("`{name}` cannot be the name of a replicated keyspace"));
    }
    let is_right = |keyspace: &KeyspaceDefinition| mode.is_none_or(|mode| mode == keyspace.mode);
    let mut views = server.node.views();
    for _ in 0..TRIES {
        match server.node.keyspace(name) {
            Some(keyspace) if is_right(&keyspace) => return Ok(keyspace),
            Some(_) => {
                server.node.tell(Event::ChangeKeyspace { name: name.to_owned(), mode, replicas: None })
            }
            None => {
                let replicas =
                    server.copies_of_new_keyspaces(server.node.cluster_state().ok_or(NO_CLUSTER)?.replicas);
                server.node.define_keyspace(name, mode.unwrap_or(server.config.conflicts), replicas).await?;
            }
        }
        let _ = tokio::time::timeout(PAUSE, views.wait_for(|view| view.keyspace(name).is_some_and(is_right)))
            .await;
    }
    Err(format!(
        "the cluster does not set up the keyspace `{name}`: all nodes must be up, and none may be joining or leaving; see `esker \
         cluster status`"
    ))
}

/// Whether every node can create a keyspace with this name.
fn is_valid_name(name: &str) -> bool {
    !is_internal(name) && (1..=NAME_BYTES).contains(&name.len()) && !name.chars().any(char::is_control)
}
