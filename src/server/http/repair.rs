//! `POST /repair` compares the data of this node with that of all other replicas now, and exchanges what
//! differs. Anti-entropy does the same all the time, at a slower pace. `?keyspace=K` limits it to a
//! replicated keyspace. `GET` returns the progress.
//!
//! A comparison uses stored digests, and so misses damage. `POST /scrub` reads all tables of this node now.

use super::call::{Call, Refused, bad_request, conflict, not_found, value};
use super::node_state::status;
use crate::server::Server;
use esker_cluster::store::KeyspaceId;
use esker_cluster::{Event, NodeStatus};
use serde_json::{Value, json};

pub(super) async fn repair(Call { server, is_post, query, .. }: Call) -> Result<Value, Refused> {
    let keyspace = query.0.filter(|_| is_post).map(|query| keyspace_of(&server, &query)).transpose()?;
    let mut status = status(&server).await?;
    check_ready(&status)?;
    if is_post {
        server.node.tell(Event::Repair(keyspace));
        status = self::status(&server).await?;
    }
    let Some(repair) = status.repair else { return Ok(json!({ "state": "none" })) };
    let missed: Vec<String> = repair.missed.iter().map(ToString::to_string).collect();
    let state = if repair.done { "done" } else { "running" };
    Ok(json!({
        "state": state,
        "sent": repair.sent,
        "fetched": repair.fetched,
        "missed": missed,
        "damaged_tables": server.db.stats().unreadable_tables,
    }))
}

pub(super) async fn scrub(Call { server, is_post, .. }: Call) -> Result<Value, Refused> {
    if is_post {
        server.db.scrub_now().map_err(conflict)?;
    }
    let stats = server.db.scrub_stats();
    let state = match stats.error {
        Some(_) => "failed",
        None if stats.is_requested => "running",
        None if stats.passes > 0 => "done",
        None => "none",
    };
    Ok(json!({
        "state": state,
        "reason": stats.error,
        "left_bytes": stats.left_bytes,
        "damaged_tables": server.db.stats().unreadable_tables,
    }))
}

/// Checks whether the node can compare its data with others now.
fn check_ready(status: &NodeStatus) -> Result<(), Refused> {
    let why = match (&status.read_only, &status.away) {
        _ if !status.ready => "this node is being rebuilt from the other replicas, which repairs it too",
        (Some(why), _) => &format!("this node takes no writes: {why}"),
        (_, Some(why)) => why,
        _ if !status.sealed => "nothing was written to the cluster yet, so there is nothing to compare",
        _ => return Ok(()),
    };
    Err(conflict(why))
}

/// The replicated keyspace that a query names.
fn keyspace_of(server: &Server, query: &str) -> Result<KeyspaceId, Refused> {
    let name = value(query, "keyspace");
    let name = name.ok_or_else(|| bad_request("say which keyspace: /repair?keyspace=NAME"))?;
    let state = server.node.cluster_state();
    let known = state.iter().flat_map(|state| &state.keyspaces).find(|keyspace| keyspace.name == name);
    Ok(known.ok_or_else(|| not_found(format!("the cluster has no replicated keyspace `{name}`")))?.id)
}
