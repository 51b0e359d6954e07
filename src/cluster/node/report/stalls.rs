//! Describes work that has stalled, and what it waits for.

use super::change::ring_change;
use super::view::NodeView;
use crate::id::NodeId;
use crate::node::stalls::Work;
use std::time::Duration;

const CHECK: &str = "Check the disks and the links of these nodes";

/// Says that `work` has made no progress for this `time`, and what to do.
pub(super) fn stall_text(seen: &NodeView<'_>, work: Work, time: Duration) -> String {
    let name = |node| seen.cluster.name(node);
    let what = match work {
        Work::Change => {
            let change = ring_change(seen).unwrap_or_else(|| "this node is to leave".to_owned());
            format!("{change}{}. {CHECK}", own_wait(seen))
        }
        Work::Rebuild(node) if node == seen.view.me => {
            format!("this node rebuilds{}. {CHECK}", own_wait(seen))
        }
        Work::Rebuild(node) => format!("{} rebuilds, and its status says what it waits for", name(node)),
        Work::Hints(node) => format!("this node delivers the writes that {} has missed. {CHECK}", name(node)),
        Work::Repair => {
            "this node compares its data for a repair. Check the state of the other nodes".to_owned()
        }
        Work::State => {
            "the next state of the cluster waits for this node's disk, or for a majority".to_owned()
        }
        Work::Store => "a request waits for the disk of this node. Check it, or stop the node".to_owned(),
    };
    format!("no progress for {} s: {what}", time.as_secs())
}

/// Names the member that this node's own copy or comparison waits for.
fn own_wait(seen: &NodeView<'_>) -> String {
    let with = |what: &str, node: NodeId| format!("; this node cannot {what} {}", seen.cluster.name(node));
    match &seen.data.copying.rebuild {
        Some(rebuild) if rebuild.waits_for_store() => {
            "; this node cannot store what it has copied".to_owned()
        }
        Some(rebuild) => rebuild.awaited().map(|node| with("copy from", node)).unwrap_or_default(),
        None => {
            let awaited = seen.data.anti_entropy.exchange.awaited(seen.view);
            awaited.map(|node| with("exchange keys with", node)).unwrap_or_default()
        }
    }
}
