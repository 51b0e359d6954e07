//! Each change of the cluster's shape ends in exactly one way: it is done, or it is aborted and everything is
//! as before.
//!
//! The checker follows the states that a majority has stored. A change ends before the next one begins, and
//! the last one ends too. A replacement is one step, in which only the address of a member changes. It may
//! happen during another change.

use crate::history::History;
use esker_cluster::ring::Partition;
use esker_cluster::{ClusterState, NodeId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Join(NodeId),
    Drain(NodeId),
    Removal(NodeId),
    /// To this number of copies.
    Resize(u8),
}

impl Change {
    fn under_way(state: &ClusterState) -> Option<Change> {
        let new = state.members.iter().map(|member| member.id).find(|id| state.is_new(*id));
        let (now, other) = state.replicas_of(&state.keyspaces[0]);
        let resize = state.resize.map(|resize| Change::Resize(if resize.is_copying { other } else { now }));
        let leaves = state.lost().map(Change::Removal).or(state.leaving().map(Change::Drain));
        // If a member is forgotten during a join, its removal waits for the end of the join.
        new.map(Change::Join).or(leaves).or(resize)
    }

    fn name(self) -> &'static str {
        match self {
            Change::Join(_) => "join",
            Change::Drain(_) => "drain",
            Change::Removal(_) => "removal",
            Change::Resize(_) => "resize",
        }
    }

    /// Whether this change, and nothing else, leads from one shape to the other.
    fn is_done(self, before: &Shape, after: &Shape) -> bool {
        let (mut had, mut has) = (before.weights.clone(), after.weights.clone());
        let (has_changed, copies) = match self {
            Change::Join(node) => (has.remove(&node).is_some(), before.copies),
            Change::Drain(node) | Change::Removal(node) => (had.remove(&node).is_some(), before.copies),
            Change::Resize(copies) => (copies != before.copies, copies),
        };
        has_changed && had == has && after.copies == copies && after.has_all_copies()
    }
}

/// The members, and where the keys of the workload are.
#[derive(Debug, PartialEq, Eq)]
struct Shape {
    weights: BTreeMap<NodeId, u32>,
    copies: u8,
    /// The replicas of each partition.
    rows: Vec<BTreeSet<NodeId>>,
}

impl Shape {
    fn of(state: &ClusterState) -> Shape {
        let (ring, copies) = (state.ring.as_ref().unwrap(), state.keyspaces[0].replicas);
        let row = |partition| ring.preference_list(Partition(partition)).take(usize::from(copies)).collect();
        let weights = state.members.iter().map(|member| (member.id, member.weight)).collect();
        Shape { weights, copies, rows: (0..state.partitions).map(row).collect() }
    }

    fn has_all_copies(&self) -> bool {
        let members = |row: &BTreeSet<NodeId>| row.iter().filter(|id| self.weights.contains_key(id)).count();
        self.rows.iter().all(|row| members(row) == self.weights.len().min(usize::from(self.copies)))
    }
}

/// The change that is under way, and its phase.
pub(crate) fn phase(state: &ClusterState) -> Option<String> {
    let phase = if state.is_copying() { "copying" } else { "comparing" };
    Some(format!("{}, {phase}", Change::under_way(state)?.name()))
}

/// How each change ended, or the first violation.
pub(crate) fn endings(history: &History) -> Result<Vec<String>, String> {
    let mut endings = replacements(history);
    let Some(mut before) = history.decided.values().next().map(Shape::of) else { return Ok(endings) };
    let mut running = None;
    for (epoch, state) in &history.decided {
        if let Some(change) = Change::under_way(state) {
            match (running.replace(change).filter(|other| *other != change), change) {
                (None, _) => {}
                // To forget a member cancels a drain or a resize. A join has ended before the removal begins.
                (Some(other), Change::Removal(_)) if !matches!(other, Change::Removal(_)) => {
                    let joined = state.members.iter().find(|member| other == Change::Join(member.id));
                    before.weights.extend(joined.map(|member| (member.id, member.weight)));
                    endings.push(format!(
                        "{} {}",
                        other.name(),
                        if joined.is_some() { "done" } else { "aborted" }
                    ));
                }
                (Some(other), _) => {
                    return Err(format!("{change:?} begins in epoch {epoch}, and {other:?} has not ended"));
                }
            }
            continue;
        }
        let after = Shape::of(state);
        // If all others have its data, a member leaves in one step.
        let has_left =
            |node: &NodeId| !state.is_member(*node) && before.weights.len() <= usize::from(before.copies);
        match running.take().or(before.weights.keys().copied().find(has_left).map(Change::Drain)) {
            None if after == before => {}
            Some(change) if after == before => endings.push(format!("{} aborted", change.name())),
            Some(change) if change.is_done(&before, &after) => {
                endings.push(format!("{} done", change.name()))
            }
            change => return Err(format!("{change:?} leads to epoch {epoch}, from {before:?} to {after:?}")),
        }
        before = after;
    }
    running.map_or(Ok(endings), |change| Err(format!("{change:?} does not end")))
}

/// How each replacement ended. It is aborted if the old node returns before the new one runs, and gets its
/// place back.
fn replacements(history: &History) -> Vec<String> {
    let (mut addresses, mut endings) = (BTreeMap::new(), Vec::new());
    for member in history.decided.values().flat_map(|state| &state.members) {
        let at = &member.peer_address;
        let had: &mut Vec<&String> = addresses.entry(member.id).or_default();
        if !had.contains(&at) {
            had.push(at);
        } else if had.pop_if(|last| *last != at).is_some() {
            endings.push("replacement aborted".to_owned());
        }
    }
    let done = addresses.values().flat_map(|had| &had[1..]);
    endings.into_iter().chain(done.map(|_| "replacement done".to_owned())).collect()
}

pub(super) fn check(history: &History) -> Vec<String> {
    endings(history).err().into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Focus, Plan};
    use crate::trace::TraceMode;

    #[test]
    fn a_change_without_an_end_or_with_two_is_noticed() {
        let mut history = crate::schedule::run(Plan::with(2, Focus::Moves, None), TraceMode::Nothing).history;
        assert!(endings(&history).unwrap().contains(&"join done".to_owned()));
        let all: Vec<ClusterState> = history.decided.values().cloned().collect();
        let joins = all.iter().position(|state| state.joining().is_some()).unwrap();
        let mut states = all.into_iter().skip(joins - 1);
        let (before, during) = (states.next().unwrap(), states.next().unwrap());
        let done = states.find(|state| !state.is_changing()).unwrap();
        let half = ClusterState { members: before.members.clone(), ..done.clone() };
        let mut ends = |states: &[&ClusterState]| {
            history.decided = (0..).zip(states.iter().copied().cloned()).collect();
            endings(&history)
        };
        assert_eq!(ends(&[&before, &during, &before]).unwrap(), ["join aborted"]);
        assert!(ends(&[&before, &during]).is_err());
        assert!(ends(&[&before, &during, &half]).is_err());
        assert!(ends(&[&before, &during, &before, &done]).is_err());
    }
}
