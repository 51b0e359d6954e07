//! [`Problem`]: something that makes requests fail, puts data at risk, or needs an operator.

use super::change::{awaited, ring_change};
use super::stalls::stall_text;
use super::view::NodeView;
use crate::cluster_view::KeyReplicas;
use crate::id::NodeId;
use crate::membership::Note;
use crate::node::address::mismatch_reason;
use crate::node::cluster::Cluster;
use crate::node::forget::cost_of_forgetting;
use crate::node::stalls::Work;
use crate::rebuild::Obstacle;
use crate::request::Level;
use crate::state::ClusterState;
use crate::store::KeyspaceDefinition;
use crate::tree::CollectTree;
use std::time::Duration;

/// How long after its start a node waits to hear from a member that others can hear.
const HEARING_PATIENCE: Duration = Duration::from_secs(60);

/// What a [`Problem`] forbids. Each level includes the ones before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Severity {
    /// Nothing yet.
    Warning,
    /// No node should be stopped.
    UnsafeToStop,
    /// This node should get no requests.
    NotReady,
}

/// The command that ends a [`Problem`]. Its text says the same in words.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remedy {
    /// Start these members. If they are gone for good, [forget](crate::Node::forget) them.
    StartOrForget {
        /// The members that are down.
        nodes: Vec<NodeId>,
        /// Whether it takes `force` to forget them all.
        force: bool,
    },
    /// Start the members that are down. If none can be started, send [`AcceptLoss`](crate::Event::AcceptLoss)
    /// to this member.
    AcceptLoss(NodeId),
    /// Start a new node that joins.
    AddNode,
}

/// Something that makes requests fail, puts data at risk, or needs an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// A name for programs, such as `node_down`.
    pub kind: &'static str,
    /// What it forbids.
    pub severity: Severity,
    /// What is wrong, and what to do.
    pub text: String,
    /// The command that ends it, if the cluster has one.
    pub remedy: Option<Remedy>,
}

impl Problem {
    /// A problem without a remedy.
    pub fn new(kind: &'static str, severity: Severity, text: String) -> Problem {
        Problem { kind, severity, text, remedy: None }
    }

    fn mended_by(self, remedy: Remedy) -> Problem {
        Problem { remedy: Some(remedy), ..self }
    }
}

/// See [`Node::problems`](crate::Node::problems).
pub(in crate::node) fn problems(seen: &NodeView<'_>, level: Level) -> Vec<Problem> {
    use Severity::{NotReady, UnsafeToStop, Warning};
    let of = |kind, severity, text: Option<String>| text.map(|text| Problem::new(kind, severity, text));
    let waits = seen.cluster.waiting_reason(seen.now);
    let own = [
        of("no_cluster", NotReady, waits.or_else(|| seen.sender.stopped.clone())),
        of("other_address", UnsafeToStop, mismatch_reason(seen.cluster)),
        of("other_cluster", NotReady, seen.strangers.claim_text(seen.sender.cluster, seen.now)),
        of("other_cluster", Warning, seen.strangers.foreign_join_text(seen.sender.cluster)),
    ];
    let mut problems: Vec<Problem> = own.into_iter().flatten().collect();
    if let Some(state) = seen.cluster.state()
        && seen.sender.stopped.is_none()
    {
        problems.extend(failing_requests(seen, level));
        problems.extend(unheard(seen));
        problems.extend(wrong_clocks(seen.cluster));
        // A joining node may only wait for its answer, which takes a majority. So it is not advised to forget
        // it with the others.
        problems.extend(down_members(seen, state, state.voters()));
        problems.extend(down_members(seen, state, state.joining().into_iter()));
        problems.extend(slow_members(seen));
        problems.extend(losses(seen));
        problems.extend(paused_keyspace(seen));
        problems.extend(few_copies(seen, state, level));
        problems.extend(ignored_options(seen, state));
    }
    if seen.sender.stopped.is_none() {
        problems.extend(stalls(seen));
    }
    problems
}

/// The notes of the other members that are not down.
pub(in crate::node) fn notes_of_others(cluster: &Cluster) -> impl Iterator<Item = (NodeId, Note)> {
    let others = cluster.view.others().filter(|node| !cluster.peers.is_down(*node));
    others.filter_map(|node| Some((node, cluster.peers.note(node)?)))
}

fn wrong_clocks(cluster: &Cluster) -> impl Iterator<Item = Problem> {
    let wrong = cluster.clocks.walls.wrong().map(|wrong| cluster.clock_text(wrong));
    wrong.chain(cluster.unknown_time_text()).map(|text| Problem::new("clock", Severity::Warning, text))
}

fn names(seen: &NodeView<'_>, nodes: &[NodeId]) -> String {
    nodes.iter().map(|node| seen.cluster.name(*node)).collect::<Vec<_>>().join(" and ")
}

/// The keyspace with the most copies.
pub(super) fn widest_keyspace<'a>(seen: &NodeView<'a>) -> Option<&'a KeyspaceDefinition> {
    seen.view.keyspaces.iter().min_by_key(|keyspace| std::cmp::Reverse(keyspace.replicas))
}

/// Says for how many keys of `keyspace` requests at `level` fail, if they do for any.
pub(super) fn failing_text(
    seen: &NodeView<'_>,
    keyspace: &KeyspaceDefinition,
    level: Level,
) -> Option<String> {
    let members = &seen.view.members;
    let readable: Vec<NodeId> = seen.view.readable().collect();
    if readable.len() == members.len() && !seen.view.has_lost {
        return None;
    }
    let is_enough =
        |replicas: &KeyReplicas| seen.view.quota(level, replicas).is_ok_and(|quota| quota.is_met(&readable));
    let share = seen.view.per_cent(keyspace, |replicas| !is_enough(replicas));
    (share > 0).then(|| {
        format!(
            "only {} of {} nodes can be reached and have their data: requests at {level} fail for {share} % of the keys of `{}`",
            readable.len(),
            members.len(),
            keyspace.name
        )
    })
}

/// The level that requests to `keyspace` have, if clients ask for `level`.
fn level_in(seen: &NodeView<'_>, keyspace: &KeyspaceDefinition, level: Level) -> Level {
    if seen.view.is_linearizable(keyspace.id) { Level::Quorum } else { level }
}

/// Reports each keyspace whose requests fail. One with fewer copies than others does not take this node out
/// of service. Nor does a level above a quorum, which fails on all nodes as soon as one is down.
fn failing_requests(seen: &NodeView<'_>, level: Level) -> impl Iterator<Item = Problem> {
    let most = widest_keyspace(seen).map_or(0, |keyspace| keyspace.replicas);
    seen.view.keyspaces.iter().filter_map(move |keyspace| {
        let level = level_in(seen, keyspace, level);
        let text = failing_text(seen, keyspace, level)?;
        let is_main = matches!(level, Level::Quorum | Level::LocalQuorum) && keyspace.replicas == most;
        let severity = if is_main && seen.cluster.peers.had_majority {
            Severity::NotReady
        } else {
            Severity::UnsafeToStop
        };
        Some(Problem::new("requests_fail", severity, text))
    })
}

/// Reports a member that takes this node's connection, but has sent nothing since this node started. It may
/// not be able to reach this node yet, for example because its name has a new address.
fn unheard(seen: &NodeView<'_>) -> Option<Problem> {
    let is_early = seen.now < seen.verify_until + HEARING_PATIENCE;
    let is_awaited =
        |node: NodeId| !seen.cluster.peers.had_majority || is_early && !seen.cluster.peers.is_down(node);
    let (node, _) = seen.view.members.iter().find(|(node, member)| {
        !seen.cluster.has_heard(**node)
            && !seen.view.unreachable.contains(&member.address)
            && is_awaited(**node)
    })?;
    let text = format!(
        "this node has not heard from {} since it started, which may not be able to reach it yet",
        seen.cluster.name(*node)
    );
    seen.cluster.formation.is_sealed().then(|| Problem::new("not_heard", Severity::NotReady, text))
}

fn down_members(
    seen: &NodeView<'_>,
    state: &ClusterState,
    members: impl Iterator<Item = NodeId>,
) -> Option<Problem> {
    let nodes: Vec<NodeId> = members.filter(|node| seen.cluster.peers.is_down(*node)).collect();
    let ids: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    let (is, it) = if nodes.len() == 1 { ("is", "it") } else { ("are", "them") };
    let risks = (!nodes.is_empty())
        .then(|| cost_of_forgetting(seen.cluster, state, &nodes, seen.data.replica.ready).risks)?;
    let (flag, caution) = if risks.is_empty() {
        ("", String::new())
    } else {
        (" --force", format!(". But know that {}", risks.join("; ")))
    };
    let text = format!(
        "{} {is} down: start {it}, with an empty directory if the disk is lost. If a node is gone for good, forget it: \
         `esker cluster forget {}{flag}`{caution}",
        names(seen, &nodes),
        ids.join(" ")
    );
    let severity = if state.ring.is_some() { Severity::UnsafeToStop } else { Severity::Warning };
    Some(
        Problem::new("node_down", severity, text)
            .mended_by(Remedy::StartOrForget { nodes, force: !risks.is_empty() }),
    )
}

/// Only a warning, so that the slow node itself may be stopped.
fn slow_members(seen: &NodeView<'_>) -> impl Iterator<Item = Problem> {
    let slow = seen.data.coordinator.slow_nodes().filter(|node| !seen.cluster.peers.is_down(*node));
    slow.map(|node| {
        let text = format!(
            "{} answers far later than the others, so requests avoid it: check its network, disk and load",
            seen.cluster.name(node)
        );
        Problem::new("node_slow", Severity::Warning, text)
    })
}

/// Tells the operator why a rebuild or the mending of a table is stuck, and what to do about it.
pub(super) fn obstacle_text(seen: &NodeView<'_>) -> Option<String> {
    let accept = format!("`esker cluster accept-loss {}`", seen.view.me);
    let Some(obstacle) = seen.data.copying.obstacle() else {
        return Some(format!(
            "acknowledged writes may be gone: the same keys are damaged here and on {}, so reads of them fail. Put back the \
             damaged files and restart those nodes; or go on with what is left: {accept}",
            seen.cluster.name(seen.data.anti_entropy.inquiries.obstacle()?)
        ));
    };
    Some(match obstacle {
        Obstacle::Absent(absent) => format!(
            "it waits for {}, which may have what is missing: start it again; if its data is lost too, say so with {accept}",
            names(seen, absent)
        ),
        Obstacle::Damage(source) => format!(
            "it cannot copy some keys: they are damaged on {}, and nobody else need have had them. Start the nodes that are down, or \
             put back the damaged file and restart that node; or go on with what is left: {accept}",
            seen.cluster.name(*source)
        ),
        Obstacle::Loss(lacking) => format!(
            "acknowledged writes may be gone: {} lost data, and nobody else need have had them. Put back a directory that has them, \
             or a backup; or go on with what is left: {accept}",
            names(seen, lacking)
        ),
    })
}

/// Reports the members that wait for an operator to accept a loss.
fn losses(seen: &NodeView<'_>) -> impl Iterator<Item = Problem> {
    let own =
        obstacle_text(seen).into_iter().chain(seen.cluster.forgotten_text()).map(|text| (seen.view.me, text));
    let awaiting = notes_of_others(seen.cluster).filter(|(_, note)| note.awaits_loss);
    let others = awaiting.map(|(node, _)| {
        let name = seen.cluster.name(node);
        (node, format!("{name} has lost data, and cannot get all of it back. Its status says more. If no other node or backup has the data, run `esker cluster accept-loss {node}`"))
    });
    own.chain(others).map(|(node, text)| {
        Problem::new("loss", Severity::UnsafeToStop, text).mended_by(Remedy::AcceptLoss(node))
    })
}

/// Reports a change that pauses a keyspace.
fn paused_keyspace(seen: &NodeView<'_>) -> Option<Problem> {
    seen.view.resize.filter(|resize| resize.is_pause())?;
    let is_stuck = awaited(seen).is_some_and(|(node, _)| !seen.view.is_reachable(node));
    let severity = if is_stuck { Severity::NotReady } else { Severity::UnsafeToStop };
    Some(Problem::new("keyspace_paused", severity, ring_change(seen)?))
}

/// Reports all work that makes no progress.
fn stalls(seen: &NodeView<'_>) -> impl Iterator<Item = Problem> {
    seen.stalls.stalled().map(|(work, time)| {
        let kind = if work == Work::Change { "change_waits" } else { "stalled" };
        Problem::new(kind, Severity::UnsafeToStop, stall_text(seen, work, time))
    })
}

/// Reports what a whole cluster cannot tolerate, because of where its copies are.
fn few_copies(seen: &NodeView<'_>, state: &ClusterState, level: Level) -> Vec<Problem> {
    let mut problems = Vec::new();
    let (members, copies) = (state.members.len(), usize::from(state.replicas));
    if state.ring.is_some() && (2..copies).contains(&members) {
        let text = format!(
            "keys have only {members} of their {copies} copies: add a node, or lower the number with `esker cluster keyspace`"
        );
        problems.push(Problem::new("few_copies", Severity::Warning, text).mended_by(Remedy::AddNode));
    }
    let dcs: std::collections::BTreeSet<&str> =
        state.members.iter().map(|member| member.dc.as_str()).collect_tree();
    let is_local = |keyspace: &&KeyspaceDefinition| {
        dcs.len() > 1
            && matches!(
                level_in(seen, keyspace, level),
                Level::LocalQuorum | Level::EachQuorum | Level::LocalOne
            )
    };
    let least = if level == Level::LocalOne { 2 } else { 3 };
    for keyspace in seen.view.keyspaces.iter().filter(is_local) {
        for dc in &dcs {
            let in_dc = |replicas: &KeyReplicas| {
                replicas.ring.iter().filter(|node| seen.view.dc_of(**node) == *dc).count()
            };
            let share = seen.view.per_cent(keyspace, |replicas| in_dc(replicas) < least);
            let text = format!(
                "the data centre {dc} has fewer than {least} copies of {share} % of the keys of `{name}`: while one of its nodes is down, \
                 requests at {level} fail there. Run at least {least} nodes in each, and `esker cluster keyspace {name} --replicas {}`",
                least * dcs.len(),
                name = keyspace.name
            );
            if share > 0 {
                problems.push(Problem::new("few_local_copies", Severity::Warning, text));
            }
        }
    }
    problems
}

/// Reports settings that count only when a node joins.
pub(in crate::node) fn ignored_options(seen: &NodeView<'_>, state: &ClusterState) -> Vec<Problem> {
    let Some(record) = state.member(seen.view.me).filter(|record| record.weight > 0) else {
        return Vec::new();
    };
    let options = [
        ("dc", record.dc.clone(), seen.cluster.config.dc.clone()),
        ("zone", record.zone.clone(), seen.cluster.config.zone.clone()),
        ("weight", record.weight.to_string(), seen.cluster.config.weight.max(1).to_string()),
    ];
    let differing = options.into_iter().filter(|(_, recorded, given)| recorded != given);
    let text = |(name, recorded, given)| {
        format!(
            "`{name}` is {given}, but the cluster goes by {recorded}, with which this node joined: set it back, or drain the node and \
             start it again with `join`"
        )
    };
    differing.map(|option| Problem::new("option_differs", Severity::Warning, text(option))).collect()
}
