//! Describes the change of the cluster that is under way, and what it waits for.

use super::view::NodeView;
use crate::formation::spared;
use crate::id::NodeId;

/// Describes the change that is under way, and names the member that it waits for.
pub(super) fn ring_change(seen: &NodeView<'_>) -> Option<String> {
    let change = change_text(seen)?;
    Some(match awaited(seen) {
        Some((node, why)) => format!("{change}; this waits for {}, which {why}", seen.cluster.name(node)),
        None => change,
    })
}

/// The member that the next step of a change needs most, and what is the matter with it.
pub(super) fn awaited(seen: &NodeView<'_>) -> Option<(NodeId, &'static str)> {
    let (view, membership) = (seen.view, seen.cluster.peers.list.as_ref()?);
    let present = || view.members.keys().copied().filter(|node| !view.absent.contains(node));
    let has_done_its_part = |node| {
        if node == view.me {
            seen.has_done_its_part
        } else {
            membership.note(node).is_some_and(|note| note.compared == view.epoch)
        }
    };
    let is_shared = view.is_moving() || view.copied_change().is_some();
    let needs_writes = |node| match seen.cluster.state() {
        Some(state) if state.has_running_change() => !spared(state).contains(&node),
        _ => view.retires && node != view.me,
    };
    let cannot_store = seen.cluster.formation.is_storing() && !view.is_writable(view.me);
    let reasons: [(&str, &dyn Fn(NodeId) -> bool); 7] = [
        ("cannot store the next state of the cluster", &|node| node == view.me && cannot_store),
        ("is down or cannot be reached", &|node| !view.is_reachable(node)),
        ("does not know the state of the cluster yet", &|node| node != view.me && !view.is_in_step(node)),
        ("has not got all its data yet", &|node| !view.is_readable(node) && view.joining != Some(node)),
        ("takes no writes", &|node| !view.is_writable(node) && needs_writes(node)),
        ("has not been heard by this node", &|node| node != view.me && membership.note(node).is_none()),
        ("has not done its part yet", &|node| is_shared && !has_done_its_part(node)),
    ];
    reasons.into_iter().find_map(|(why, is_so)| Some((present().find(|node| is_so(*node))?, why)))
}

/// Says why a node that asks to join is no member yet.
pub(in crate::node) fn join_delay_text(seen: &NodeView<'_>) -> String {
    if seen.strangers.claim_text(seen.sender.cluster, seen.now).is_some() {
        let at = &seen.cluster.config.peer_address;
        return format!("two clusters have a member at {at}, and the status of that node says what to do");
    }
    match (ring_change(seen), awaited(seen)) {
        (Some(change), _) => format!("the cluster makes one change at a time, and {change}"),
        (None, Some((node, why))) => format!("the cluster needs {}, which {why}", seen.cluster.name(node)),
        (None, None) => "the cluster is about to take it".to_owned(),
    }
}

fn change_text(seen: &NodeView<'_>) -> Option<String> {
    let is_silent =
        |node| seen.cluster.peers.list.as_ref().is_some_and(|membership| membership.note(node).is_none());
    if let Some(node) = seen.view.leaving {
        return Some(if seen.view.is_copying {
            format!("node {node} leaves, and the others copy its part of the data")
        } else {
            format!("node {node} leaves, and the replicas compare the keys that the others got")
        });
    }
    if let Some(resize) = seen.view.resize {
        let name = seen.view.keyspace(resize.keyspace).map_or("", |keyspace| &keyspace.name);
        return Some(if resize.is_copying {
            format!("the keyspace `{name}` gets more copies, and its new replicas copy it")
        } else if resize.is_pause() {
            format!(
                "the keyspace `{name}` gets another conflict mode, and takes no requests until all nodes have compared it, or \
                 `esker cluster keyspace` asks for the previous mode"
            )
        } else {
            format!("the keyspace `{name}` gets another number of copies, and its replicas compare it")
        });
    }
    match (seen.view.joining, &seen.view.other_ring) {
        (Some(node), _) if node != seen.view.me && is_silent(node) => Some(format!(
            "node {node} asked to join, and is silent since. If it is gone, let others join by `esker cluster forget {node}`"
        )),
        (Some(node), None) => Some(format!("node {node} joins, and copies all data")),
        (Some(node), Some(_)) => Some(format!("node {node} joins, and copies its part of the data")),
        (None, Some(_)) => Some("keys have moved to a new node, and the replicas compare them".to_owned()),
        (None, None) if seen.view.has_lost => {
            Some("the others are to copy what forgotten nodes had".to_owned())
        }
        (None, None)
            if seen.departure.wants_to_give_up(seen.cluster)
                || seen.departure.draining && awaited(seen).is_some() =>
        {
            Some("this node is to leave".to_owned())
        }
        (None, None) => None,
    }
}
