//! [`Census`]: counts the subscribers of all nodes, for `PUBSUB`.
//!
//! Clients take a cluster for one server, and some wait for as many answers as `PUBSUB NUMSUB` counts. No
//! node keeps the subscriptions of another, so it asks each time.

use super::channels::{Channels, Counts, Family, Wanted};
use std::collections::{BTreeSet, HashMap};

/// What nodes tell each other about one count.
#[derive(Debug)]
pub(super) enum Step {
    /// Asks for a `Count` of each of these channels that has subscribers.
    Ask(Family, Wanted),
    /// Follows the last `Ask`, and asks for a `Counted`.
    Asked,
    Count(Vec<u8>, usize),
    Counted,
}

/// The counts that clients of this node wait for, by id. Each has the sums so far, and the members that have
/// finished.
#[derive(Debug, Default)]
pub(super) struct Census {
    pub(super) open: HashMap<u64, (Counts, BTreeSet<u64>)>,
    begun: u64,
}

impl Census {
    /// Begins a count with this node's numbers, and returns its id. `run` is random, which keeps the ids of
    /// nodes apart.
    pub(super) fn begin(&mut self, run: u64, own: Counts) -> u64 {
        self.begun += 1;
        let id = run.wrapping_add(self.begun);
        self.open.insert(id, (own, BTreeSet::new()));
        id
    }

    /// Takes a step from the member `sender`, and returns the steps that answer it.
    pub(super) fn hear(&mut self, sender: u64, id: u64, step: Step, channels: &Channels) -> Vec<Step> {
        match (step, self.open.get_mut(&id)) {
            (Step::Ask(family, wanted), _) => {
                return channels
                    .count(family, &[wanted])
                    .into_iter()
                    .map(|(name, count)| Step::Count(name, count))
                    .collect();
            }
            (Step::Asked, _) => return vec![Step::Counted],
            (Step::Count(name, count), Some((counts, _))) => *counts.entry(name).or_default() += count,
            (Step::Counted, Some((_, finished))) => _ = finished.insert(sender),
            // Every batch goes to all nodes.
            (_, None) => {}
        }
        Vec::new()
    }
}
