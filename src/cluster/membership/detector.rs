//! The failure detector: suspects silent members and declares them down.
//!
//! One observer is not enough to declare a member down: the observer or its connection may have failed
//! instead. Two live members, of which this node may be one, must report the same last heartbeat, and this
//! node must not know a later one. If no other member is alive, this node's own report suffices.

use super::member::{Liveness, Member};
use super::state::Change;
use crate::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Suspects members whose heartbeat has not advanced for `suspect_after` while this node was running.
pub(super) fn observe(
    members: &mut BTreeMap<NodeId, Member>,
    me: NodeId,
    now: Duration,
    suspect_after: Duration,
    changes: &mut Vec<Change>,
) {
    for (id, member) in members {
        if now.saturating_sub(member.watched_since) < suspect_after {
            continue;
        }
        member.observers.insert(me);
        if member.liveness == Liveness::Alive {
            member.liveness = Liveness::Suspect;
            changes.push(Change::Suspect(*id));
        }
    }
}

/// Resets the silence timers of all live members. Called after this node was suspended.
pub(super) fn restart_observation(members: &mut BTreeMap<NodeId, Member>, now: Duration) {
    for member in members.values_mut().filter(|member| member.liveness == Liveness::Alive) {
        member.watched_since = now;
    }
}

/// Declares a member down if enough live members report it as silent. Repeats until nothing changes, because
/// each member that goes down can no longer report, and may lower the number of reports needed.
pub(super) fn declare_down(members: &mut BTreeMap<NodeId, Member>, me: NodeId, changes: &mut Vec<Change>) {
    loop {
        if members.values().all(|member| member.liveness == Liveness::Down || member.observers.is_empty()) {
            return;
        }
        let alive = alive(members);
        let down: Vec<NodeId> = members
            .iter()
            .filter(|(id, member)| member.liveness != Liveness::Down && is_down(**id, member, &alive, me))
            .map(|(id, _)| *id)
            .collect();
        if down.is_empty() {
            return;
        }
        for id in down {
            if let Some(member) = members.get_mut(&id) {
                member.liveness = Liveness::Down;
            }
            changes.push(Change::Down(id));
        }
    }
}

fn alive(members: &BTreeMap<NodeId, Member>) -> BTreeSet<NodeId> {
    members.iter().filter(|(_, member)| member.liveness == Liveness::Alive).map(|(id, _)| *id).collect()
}

fn is_down(id: NodeId, member: &Member, alive: &BTreeSet<NodeId>, me: NodeId) -> bool {
    let others_who_can = alive.len() - usize::from(alive.contains(&id));
    let needed = if others_who_can == 0 { 1 } else { 2 };
    let counts = |observer: &&NodeId| **observer != id && (**observer == me || alive.contains(observer));
    member.observers.iter().filter(counts).count() >= needed
}
