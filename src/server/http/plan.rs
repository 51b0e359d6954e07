//! `GET /plan` describes a change of the cluster before it is made, and changes nothing:
//! - `?change=drain`: this node leaves. `&allow_fewer_copies=true` has the same meaning as for `/drain`.
//! - `?change=replace&node=ID`: a new node takes the place of a member that is down.
//! - `?change=join`: a new node joins. `&weight=N`, `&zone=NAME` and `&dc=NAME` are its options.

use super::call::{Call, Query, Refused, bad_request, conflict, unavailable};
use super::drain::{must_stay, no_room, too_few_copies};
use super::node_state::{cluster_state, member, status};
use super::operator::is_needed;
use crate::config::Config;
use crate::database::{ATOMIC_COMMANDS, TO_LINEARIZABLE};
use crate::health::reason_to_refuse_members;
use crate::server::Server;
use crate::tasks::HTTP_THREADS;
use esker_cluster::formation::{BYTES_PER_SECOND, NodePlan, Plan, Proposal, partition_sizes};
use esker_cluster::membership::Liveness;
use esker_cluster::{ClusterState, NodeStatus};
use serde_json::{Value, json};

pub(super) async fn plan(Call { server, query, .. }: Call) -> Result<Value, Refused> {
    let proposal = proposal(&server, &query).await?;
    let (status, state) = (status(&server).await?, cluster_state(&server)?);
    if let Some(reason) = obstacle(&server, &status, &state, &proposal, &query) {
        return Ok(json!({ "can_begin": false, "reason": reason }));
    }
    let sizes = HTTP_THREADS.run(|| partition_sizes(&state, status.id, server.node.store())).await;
    let sizes = sizes.map_err(unavailable)?;
    let no_place = "the ring has no place for such a node: give it a shorter `zone` and `dc`";
    match (Plan::without(&state, &proposal, &sizes, &status.down_members()), status.may_change_members()) {
        (Some(plan), _) => {
            let mut document = document(&plan, &status);
            if matches!(proposal, Proposal::Join { .. }) && state.members.len() == 1 {
                document["warning"] = json!(commands_that_stop(&server));
            }
            Ok(document)
        }
        (None, Err(reason)) => Ok(json!({ "can_begin": false, "reason": reason })),
        (None, Ok(())) => Err(conflict(no_place)),
    }
}

/// Says which commands a second node would stop, if any.
fn commands_that_stop(server: &Server) -> Option<String> {
    let [all, in_use] = [false, true].map(|only_in_use| server.databases.without_consensus(only_in_use));
    if all.is_empty() {
        None
    } else if in_use.is_empty() {
        Some(format!(
            "if clients use {ATOMIC_COMMANDS} in {all}, a second node stops them. To keep them, first {TO_LINEARIZABLE}"
        ))
    } else {
        Some(format!(
            "clients use {ATOMIC_COMMANDS} in {in_use}, and a second node stops them. First {TO_LINEARIZABLE}"
        ))
    }
}

/// Parses the proposed change from `query`.
async fn proposal(server: &Server, query: &Query) -> Result<Proposal, Refused> {
    match query.get("change").as_str() {
        "drain" => Ok(Proposal::Leave(status(server).await?.id)),
        "replace" => Ok(Proposal::Replace(member(server, &query.get("node"))?.0)),
        "join" => {
            let Config { weight, zone, dc, .. } = Config::default();
            let weight = query.given("weight").map_or(Some(weight), |text| text.parse().ok());
            let weight = weight.filter(|weight| (1..=1000).contains(weight));
            let weight = weight.ok_or_else(|| bad_request("`weight` is a number from 1 to 1000"))?;
            let (zone, dc) = (query.given("zone").unwrap_or(zone), query.given("dc").unwrap_or(dc));
            Ok(Proposal::Join { weight, zone, dc })
        }
        _ => Err(bad_request("name a change: /plan?change=drain, ?change=replace&node=ID or ?change=join")),
    }
}

/// Why the change cannot begin now.
fn obstacle(
    server: &Server,
    status: &NodeStatus,
    state: &ClusterState,
    proposal: &Proposal,
    query: &Query,
) -> Option<String> {
    if !state.is_member(status.id) {
        return Some("this node has left the cluster: ask another one".to_owned());
    }
    // The plan shows whether the change can do without the members that are down.
    let members = status.members.iter().filter(|member| member.liveness != Liveness::Down).cloned().collect();
    let up = NodeStatus { members, minority: None, ..status.clone() };
    match proposal {
        Proposal::Leave(node) => {
            let leaves = status.draining && status.ring_change.is_none();
            let is_leaving = || leaves.then(|| "this node is leaving already".to_owned());
            must_stay(server, state, *node)
                .or_else(is_leaving)
                .or_else(|| up.may_change_members().err())
                .or_else(|| too_few_copies(state, *node, query))
                .or_else(|| no_room(server, status, state))
        }
        Proposal::Join { .. } => reason_to_refuse_members(server).or_else(|| up.may_change_members().err()),
        Proposal::Replace(node) => {
            let with = |liveness| status.members.iter().filter(move |member| member.liveness == liveness);
            if with(Liveness::Down).all(|member| member.id != *node) {
                return Some(is_needed(*node));
            }
            let has_majority = with(Liveness::Alive).count() > status.members.len() / 2;
            let most = || "a majority of the members must be up".to_owned();
            // A node estimates the sizes of all partitions from its own data, so none of its data may be
            // missing.
            let lacks_data = || status.takes_requests().err().filter(|_| !status.ready);
            (!has_majority).then(most).or_else(lacks_data)
        }
    }
}

fn document(plan: &Plan, status: &NodeStatus) -> Value {
    let of_node = |node: &NodePlan| {
        let member = status.members.iter().find(|member| Some(member.id) == node.node);
        json!({
            "id": node.node.map(|id| id.to_string()),
            "peer": member.map(|member| &member.peer_address),
            "records": node.gains.records.round() as u64,
            "bytes": node.gains.bytes.round() as u64,
            "share_per_mille": node.share_before,
            "next_share_per_mille": node.share_after,
        })
    };
    let total = |part: fn(&NodePlan) -> f64| plan.nodes.iter().map(part).sum::<f64>().round() as u64;
    json!({
        "can_begin": true,
        "records": total(|node| node.gains.records),
        "bytes": total(|node| node.gains.bytes),
        "sent_bytes": total(|node| node.receives.bytes),
        "seconds": plan.seconds(),
        "bytes_per_second": BYTES_PER_SECOND,
        "sources": plan.sources,
        "replicas": status.replicas,
        "copies": plan.copies_before,
        "next_copies": plan.copies_after,
        "lacking_per_mille": plan.lacking,
        "nodes": plan.nodes.iter().map(of_node).collect::<Vec<_>>(),
    })
}
