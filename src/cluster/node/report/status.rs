//! [`NodeStatus`]: what a node knows of its cluster, for operators.

use super::change::ring_change;
use super::problems::{failing_text, obstacle_text, widest_keyspace};
use super::view::NodeView;
use crate::anti_entropy::{AntiEntropyCounters, RepairStatus};
use crate::coordinator::Counters;
use crate::id::NodeId;
use crate::membership::{CopyProgress, Liveness};
use crate::node::address::mismatch_reason;
use crate::rebuild::Rebuild;
use crate::replica::CopiedCounters;
use crate::request::Level;
use crate::state::{ClusterState, MemberRecord};
use crate::tree::CollectTree;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The state of a member, as one node sees it.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// The member.
    pub id: NodeId,
    /// Its address for other nodes.
    pub peer_address: String,
    /// Its address for RESP clients.
    pub resp_address: String,
    /// Its HTTP address.
    pub http_address: String,
    /// Its zone.
    pub zone: String,
    /// Its data centre.
    pub dc: String,
    /// Its share of the ring, relative to others.
    pub weight: u32,
    /// Whether it is alive.
    pub liveness: Liveness,
    /// Whether it has all its data, and is not being stopped.
    pub ready: bool,
    /// Whether it takes writes.
    pub writable: bool,
    /// The fraction of all partition replicas that the member stores, in thousandths.
    pub share_per_mille: u32,
    /// The number of hints that the reporting node stores for it.
    pub hints_for_it: u64,
    /// The number of hints that it stores for others.
    pub hints_kept: u64,
    /// Its wall clock minus that of the reporting node, in milliseconds. `None` if unknown.
    pub skew_millis: Option<i64>,
    /// The member's progress, if it copies data from others.
    pub copying: Option<CopyProgress>,
    /// How many more bytes of data its disk can take. `None` if unknown.
    pub room_bytes: Option<u64>,
}

/// How long new hints may still appear after a member has come or gone.
const STIRRED_FOR: Duration = Duration::from_secs(3);

/// What a node knows of its cluster.
#[derive(Clone, Debug, Default)]
pub struct NodeStatus {
    /// The node.
    pub id: NodeId,
    /// The cluster, or 0 if the node belongs to none yet.
    pub cluster: u128,
    /// The epoch of the cluster state.
    pub epoch: u64,
    /// The member that leads: it makes the changes of the cluster.
    pub leader: Option<NodeId>,
    /// Whether the ring is sealed.
    pub sealed: bool,
    /// Whether the cluster accepts requests: the ring is sealed, and a majority is known to have it.
    pub open: bool,
    /// The highest replication factor N of the keyspaces.
    pub replicas: u8,
    /// Whether the node has all its data.
    pub ready: bool,
    /// Why its store is read-only, if it is.
    pub read_only: Option<String>,
    /// The change of the ring that is under way.
    pub ring_change: Option<String>,
    /// The number of records that the current rebuild has fetched.
    pub rebuilding: Option<u64>,
    /// Why the rebuild is stuck and what an operator can do, if it is stuck.
    pub obstacle: Option<String>,
    /// Why the node belongs to no cluster yet, if it belongs to none.
    pub waits: Option<String>,
    /// Why the node takes no part in changes of the cluster: it may have forgotten
    /// [promises](crate::formation::Promise), and waits for a member that is down.
    pub forgotten: Option<String>,
    /// Advice for the operator if the cluster has recorded another address for the node. Such a node stores
    /// and answers nothing.
    pub away: Option<String>,
    /// What is wrong with the node's clock, compared with other members.
    pub clock: Option<String>,
    /// A warning if too few nodes are available to read all keys at QUORUM. It states the fraction of the
    /// keys affected.
    pub minority: Option<String>,
    /// Like `minority`, for LOCAL_QUORUM in this node's data centre.
    pub local_minority: Option<String>,
    /// Whether a majority of the members was reachable at any time since the node started.
    pub had_majority: bool,
    /// Whether an operator wants the node to leave the cluster.
    pub draining: bool,
    /// Whether a member came or went, or a connection to one was lost, within the last seconds.
    pub stirred: bool,
    /// The number of requests without an answer.
    pub open_requests: usize,
    /// Counters of the requests that the node has coordinated.
    pub counters: Counters,
    /// The lowest replication factor among the keyspaces.
    pub fewest_copies: u8,
    /// The permanently lost former member whose partitions the other members are copying.
    pub lost: Option<NodeId>,
    /// The number of hints that did not fit or could not be stored, since the node started.
    pub hints_overflowed: u64,
    /// The number of hints that were delivered, since the node started.
    pub hints_replayed: u64,
    /// The records and bytes that the node has sent to nodes that copy data, since it started.
    pub copied: CopiedCounters,
    /// The node's counters of anti-entropy, which finds and exchanges keys that differ between replicas.
    pub anti_entropy: AntiEntropyCounters,
    /// The number of ranges of keys that differed in the last comparison and were not examined. A range
    /// counts once for each replica and keyspace. Writes in progress count too.
    pub differing_leaves: usize,
    /// The time of the oldest tombstone or expired value that a replica may lack: when it was written, or
    /// when it expired. In milliseconds since 1970.
    pub oldest_delete: Option<u64>,
    /// The member that delays the removal of tombstones, because it has made the least progress towards
    /// settled periods. `None` if no member is behind this node.
    pub deletes_wait_for: Option<NodeId>,
    /// The last repair that an operator requested.
    pub repair: Option<RepairStatus>,
    /// The members, by id.
    pub members: Vec<MemberStatus>,
}

impl NodeStatus {
    /// The members that are down.
    pub fn down_members(&self) -> BTreeSet<NodeId> {
        let down = self.members.iter().filter(|member| member.liveness == Liveness::Down);
        down.map(|member| member.id).collect_tree()
    }

    /// Describes the ring change that is under way, with the progress of the slowest member.
    pub fn progress(&self) -> Option<String> {
        let change = self.ring_change.as_ref()?;
        let copying = self.members.iter().filter_map(|member| member.copying);
        let slowest = copying.max_by_key(|progress| progress.seconds_left.unwrap_or(u32::MAX));
        Some(slowest.map_or_else(|| change.clone(), |progress| format!("{change}: {progress}")))
    }
}

/// The current status of this node and its cluster.
pub(in crate::node) fn status(seen: &NodeView<'_>) -> NodeStatus {
    let state = seen.cluster.state();
    let hints = seen.data.handoff.totals();
    let rebuild = seen.data.copying.rebuild.as_ref().filter(|rebuild| !rebuild.is_of_gained());
    let minority = |level| failing_text(seen, widest_keyspace(seen)?, level);
    NodeStatus {
        id: seen.view.me,
        cluster: seen.sender.cluster,
        epoch: state.map_or(0, |state| state.epoch),
        leader: state.map(|state| state.founder),
        sealed: seen.cluster.formation.is_sealed(),
        open: seen.cluster.formation.is_open(),
        replicas: state.map_or(0, |state| state.replicas),
        fewest_copies: state.map_or(0, ClusterState::fewest_copies),
        lost: state.and_then(ClusterState::lost),
        ready: seen.data.replica.ready,
        forgotten: seen.cluster.forgotten_text(),
        read_only: seen.data.replica.read_only.clone(),
        ring_change: ring_change(seen),
        rebuilding: rebuild.map(Rebuild::records),
        obstacle: obstacle_text(seen),
        waits: seen.cluster.waiting_reason(seen.now),
        away: mismatch_reason(seen.cluster),
        clock: seen.cluster.own_clock_text(),
        minority: minority(Level::Quorum),
        local_minority: minority(Level::LocalQuorum),
        had_majority: seen.cluster.peers.had_majority,
        draining: seen.departure.draining,
        stirred: seen.now.saturating_sub(seen.cluster.peers.changed_at) < STIRRED_FOR,
        open_requests: seen.data.coordinator.open(),
        counters: seen.data.coordinator.counters(),
        hints_overflowed: hints.overflowed,
        hints_replayed: hints.delivered,
        copied: seen.data.replica.copied,
        anti_entropy: seen.data.anti_entropy.counters(),
        differing_leaves: seen.data.anti_entropy.differing_leaves(),
        oldest_delete: seen.data.anti_entropy.oldest_delete(),
        deletes_wait_for: seen.data.settling.waits_for(seen.view),
        repair: seen.data.anti_entropy.repair_status(),
        members: member_statuses(seen),
    }
}

fn member_statuses(seen: &NodeView<'_>) -> Vec<MemberStatus> {
    let Some(state) = seen.cluster.state() else { return Vec::new() };
    let hints: BTreeMap<NodeId, u64> = seen.data.handoff.waiting().collect_tree();
    let places: BTreeMap<NodeId, u32> = state
        .ring
        .iter()
        .flat_map(|ring| ring.shares())
        .map(|(node, places, _)| (node, places))
        .collect_tree();
    let all: u64 = places.values().map(|n| u64::from(*n)).sum::<u64>().max(1);
    let status = |member: &MemberRecord| {
        let membership = seen.cluster.peers.list.as_ref();
        let info = membership.and_then(|membership| membership.info(member.id));
        let is_me = member.id == seen.view.me;
        let share = u64::from(places.get(&member.id).copied().unwrap_or(0)) * 1000 / all;
        MemberStatus {
            id: member.id,
            peer_address: info.map_or_else(|| member.peer_address.clone(), |info| info.peer.clone()),
            resp_address: info.map(|info| info.resp.clone()).unwrap_or_default(),
            http_address: info.map(|info| info.http.clone()).unwrap_or_default(),
            zone: member.zone.clone(),
            dc: member.dc.clone(),
            weight: member.weight,
            liveness: match membership.and_then(|m| m.liveness(member.id)).unwrap_or(Liveness::Down) {
                // A lost connection is noticed earlier than missing gossip.
                Liveness::Alive if !seen.view.is_reachable(member.id) => Liveness::Suspect,
                liveness => liveness,
            },
            ready: if is_me { seen.data.replica.ready } else { info.is_some_and(|info| info.status.ready) },
            writable: info.is_some_and(|info| info.status.writable),
            share_per_mille: share as u32,
            hints_for_it: hints.get(&member.id).copied().unwrap_or(0),
            hints_kept: info.map_or(0, |info| info.status.hints_waiting),
            skew_millis: membership.and_then(|membership| membership.skew_ms(member.id)),
            room_bytes: if is_me {
                seen.cluster.peers.room_bytes
            } else {
                seen.cluster.peers.note(member.id).and_then(|note| note.room_bytes)
            },
            copying: if is_me {
                seen.data.copying.progress
            } else {
                seen.cluster
                    .peers
                    .note(member.id)
                    .and_then(|note| note.copying)
                    .filter(|_| seen.view.is_reachable(member.id))
            },
        }
    };
    state.members.iter().map(status).collect()
}
