//! The JSON document of `/status`: the server, and its cluster as this node sees it.

use super::call::{Call, Refused};
use super::exposition::{Count, LIVENESS, coordinator, traffic};
use crate::health::{Health, severity_name};
use crate::machine::file_system;
use crate::server::{Server, why_no_writes};
use esker_cluster::{MemberStatus, NodeId, NodeStatus, Problem};
use serde_json::{Value, json};
use std::collections::HashMap;

/// Builds the `/status` document. Its field `node` is null if the node is stopped, and `recent` unless it is
/// asked for.
pub(super) async fn document(Call { server, query, recent, .. }: Call) -> Result<Value, Refused> {
    let Health { node, problems, readiness, may_stop } = &Health::of(&server).await;
    let (Ok(reason) | Err(reason)) = may_stop;
    let stats = server.served_db().stats();
    let addresses = server.addresses.get();
    let members = Vec::from_iter(node.iter().flat_map(|node| &node.members).map(|member| member.id));
    let rates = server
        .node
        .call(move |node| members.iter().filter_map(|id| Some((*id, node.copy_rate(*id)?))).collect());
    let rates: HashMap<NodeId, u64> = rates.await.unwrap_or_default();
    Ok(json!({
        "version": env!("CARGO_PKG_VERSION"),
        "run_id": server.run_id,
        "uptime_seconds": server.started.elapsed().as_secs(),
        "ready": readiness.is_ok(),
        "reason": readiness.as_ref().err(),
        "listen": addresses.map(|at| json!({ "resp": at.resp, "peer": at.peer, "http": at.http })),
        "safe_to_stop": { "safe": may_stop.is_ok(), "reason": reason },
        "warnings": server.warnings(),
        "problems": problems.iter().map(of_problem).collect::<Vec<_>>(),
        "databases": databases(&server),
        "keyspaces": server.databases.existing().map(|(_, database)| &database.name).collect::<Vec<_>>(),
        "needs_password": server.access.unauthenticated_user().is_none(),
        "clients": {
            "connected": server.clients.count(),
            "accepted": server.metrics.connections_opened.get(),
            "refused": server.metrics.connections_refused.get(),
        },
        "commands": server.metrics.total_commands(),
        "store": store(&server),
        "memory": memory(&server, &stats),
        "trees": stats.keyspaces.iter().map(of_tree).collect::<Vec<_>>(),
        "recent": (query.get("recent") == "true").then(|| recent.samples()),
        "node": node.as_ref().map(|node| of_node(node, problems, &rates)),
        "traffic": object(&traffic(&server.node.traffic().counts())),
    }))
}

fn databases(server: &Server) -> Vec<Value> {
    let of_database = |(number, database): (usize, &crate::database::Database)| {
        let kind = database.keyspace().kind();
        json!({ "number": number, "keyspace": database.name, "kind": kind })
    };
    server.databases.iter().enumerate().map(of_database).collect()
}

fn store(server: &Server) -> Value {
    let (stats, scrub) = (server.db.stats(), server.db.scrub_stats());
    json!({
        "path": server.db.path(),
        "disk": file_system(server.db.path()).map(|disk| json!({ "size_bytes": disk.size, "free_bytes": disk.free })),
        "durability": server.config.durability_name(),
        "writes": stats.writes,
        "gets": stats.gets,
        "fsyncs": stats.fsyncs,
        "stalls": stats.stalls,
        "memtable_bytes": stats.memtable_bytes,
        "wal_segments": stats.wal_segments,
        "unreadable_tables": stats.unreadable_tables,
        "scrub": {
            "bytes_per_second": server.config.scrub_rate,
            "all_read_since_millis": scrub.all_read_since_millis,
            "left_bytes": scrub.left_bytes,
        },
        "read_only": why_no_writes(&stats),
        "backup": stats.backup.as_ref().map(|backup| {
            json!({ "seqno": backup.seqno, "lag_seconds": backup.lag.as_secs_f64(), "error": backup.error })
        }),
    })
}

/// A cache has its pairs in memory, and `maxmemory` is its budget.
fn memory(server: &Server, stats: &esker::stats::Stats) -> Value {
    match server.served_db().memory_usage() {
        Some(usage) => json!({ "budget_bytes": server.config.maxmemory, "pair_bytes": usage.used_bytes }),
        None => json!({
            "budget_bytes": server.config.memory_budget,
            "memtable_bytes": stats.memtable_bytes,
            "sealed_bytes": stats.sealed_bytes,
            "cache_bytes": stats.cache_bytes + stats.cache_overhead_bytes,
            "open_table_bytes": stats.open_table_bytes,
        }),
    }
}

/// The LSM tree of one of the engine's keyspaces.
fn of_tree(keyspace: &esker::stats::KeyspaceStats) -> Value {
    let of_level = |level: &esker::stats::LevelStats| json!({ "level": level.level, "runs": level.runs, "tables": level.tables, "bytes": level.bytes, "formats": level.formats });
    let filled = keyspace.memtables.iter().filter(|(_, entries)| *entries > 0);
    json!({
        "keyspace": keyspace.name,
        "memtable_bytes": filled.map(|(bytes, _)| bytes).sum::<u64>(),
        "levels": keyspace.levels.iter().map(of_level).collect::<Vec<_>>(),
        "flushing": keyspace.sealed_memtables > 0,
        "compacting": keyspace.is_compacting,
        "stall": keyspace.stall,
    })
}

fn of_problem(problem: &Problem) -> Value {
    json!({ "kind": problem.kind, "severity": severity_name(problem.severity), "text": problem.text })
}

/// The node and its cluster.
fn of_node(node: &NodeStatus, problems: &[Problem], rates: &HashMap<NodeId, u64>) -> Value {
    json!({
        "id": node.id.to_string(),
        "cluster": (!node.members.is_empty()).then(|| format!("{:032x}", node.cluster)),
        "epoch": node.epoch,
        "leader": node.leader.map(|leader| leader.to_string()),
        "sealed": node.sealed,
        "open": node.open,
        "replicas": node.replicas,
        "fewest_copies": node.fewest_copies,
        "ready": node.ready,
        "read_only": node.read_only,
        "ring_change": node.ring_change,
        "rebuilding": node.rebuilding,
        "troubles": problems.iter().map(|problem| &problem.text).collect::<Vec<_>>(),
        "open_requests": node.open_requests,
        "counters": object(&coordinator(node)),
        "hints": { "overflowed": node.hints_overflowed, "replayed": node.hints_replayed },
        "anti_entropy": {
            "rounds": node.anti_entropy.rounds,
            "sent": node.anti_entropy.sent,
            "fetched": node.anti_entropy.fetched,
            "recounts": node.anti_entropy.recounts,
            "differing_ranges": node.differing_leaves,
        },
        "deletes": {
            "oldest_millis": node.oldest_delete,
            "wait_for": node.deletes_wait_for.map(|node| node.to_string()),
        },
        "members": node.members.iter().map(|member| of_member(member, rates.get(&member.id))).collect::<Vec<_>>(),
    })
}

fn of_member(member: &MemberStatus, rate: Option<&u64>) -> Value {
    json!({
        "id": member.id.to_string(),
        "peer": member.peer_address,
        "resp": member.resp_address,
        "http": member.http_address,
        "zone": member.zone,
        "dc": member.dc,
        "weight": member.weight,
        "liveness": LIVENESS.iter().find(|known| known.0 == member.liveness).map(|known| known.1),
        "ready": member.ready,
        "writable": member.writable,
        "share_per_mille": member.share_per_mille,
        "hints_for_it": member.hints_for_it,
        "hints_kept": member.hints_kept,
        "skew_millis": member.skew_millis,
        "copying": member.copying.map(|progress| {
            json!({ "per_mille": progress.per_mille, "seconds_left": progress.seconds_left, "bytes_per_second": rate })
        }),
    })
}

fn object(counts: &[Count]) -> Value {
    let mut object = json!({});
    counts.iter().for_each(|(name, _, value)| object[name] = (*value).into());
    object
}
