//! [`Latencies`]: estimates how long each node takes to answer. Coordinators use it to choose replicas, and
//! to decide when to hedge: to ask a further replica because one is slow.

use crate::id::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The smoothed response time of a node and its deviation, in microseconds, with the weights of TCP's
/// round-trip estimator (Jacobson and Karels, 1988).
#[derive(Clone, Copy, Debug)]
struct Estimate {
    mean: u64,
    deviation: u64,
}

/// The estimated response time of each node.
#[derive(Debug, Default)]
pub(crate) struct Latencies {
    by_node: BTreeMap<NodeId, Estimate>,
}

/// The bounds of the delay before another replica is asked.
const MIN_HEDGE_MICROS: u64 = 2_000;
const MAX_HEDGE_MICROS: u64 = 100_000;
/// The estimate for a node that has not answered yet.
const DEFAULT_MICROS: u64 = 1_000;
/// The cap on an estimate. Without a cap, a slow node might never be tried again.
const MAX_MICROS: u64 = 2_000_000;

impl Latencies {
    /// Records that an answer took this long.
    pub(crate) fn record_answer(&mut self, node: NodeId, elapsed: Duration) {
        let elapsed = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX).min(MAX_MICROS);
        let estimate = self.by_node.entry(node).or_insert(Estimate { mean: elapsed, deviation: elapsed / 2 });
        let difference = elapsed.abs_diff(estimate.mean);
        estimate.mean = (estimate.mean * 7 + elapsed) / 8;
        estimate.deviation = (estimate.deviation * 3 + difference) / 4;
    }

    /// Records that `node` is late with an answer. This raises its estimate, so that other nodes at the same
    /// distance are asked first.
    pub(crate) fn record_overdue(&mut self, node: NodeId) {
        let estimate =
            self.by_node.entry(node).or_insert(Estimate { mean: DEFAULT_MICROS, deviation: DEFAULT_MICROS });
        estimate.mean = (estimate.mean * 2 + DEFAULT_MICROS).min(MAX_MICROS);
    }

    /// Returns the smoothed response time of `node`, in microseconds. It breaks ties between replicas at the
    /// same distance.
    pub(crate) fn response_time(&self, node: NodeId) -> u64 {
        self.by_node.get(&node).map_or(DEFAULT_MICROS, |estimate| estimate.mean)
    }

    /// Returns how long to wait for `node` before also asking another replica. About 95 % of answers arrive
    /// sooner.
    pub(crate) fn hedge_delay(&self, node: NodeId) -> Duration {
        let micros = self.by_node.get(&node).map_or(MIN_HEDGE_MICROS * 5, |e| e.mean + 3 * e.deviation);
        Duration::from_micros(micros.clamp(MIN_HEDGE_MICROS, MAX_HEDGE_MICROS))
    }
}
