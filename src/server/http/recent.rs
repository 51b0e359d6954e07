//! [`Recent`]: the requests and the background work of the last minutes, for `/status?recent=true`.
//!
//! The node keeps them, because people open the console after something has happened.

use crate::metrics::BOUNDS;
use crate::server::Server;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

const KEPT: Duration = Duration::from_secs(300);

/// A sample covers several looks at the store, because a stall shows its reason only while it lasts.
const LOOK_EVERY: Duration = Duration::from_millis(250);
const LOOKS: usize = 8;

/// Samples with the times of their ends, the oldest first.
#[derive(Default)]
pub(super) struct Recent(Mutex<VecDeque<(Instant, Value)>>);

/// The counters at one moment. A sample is the difference of two.
struct Totals {
    at: Instant,
    /// The requests that took up to each of the [`BOUNDS`], and then all.
    requests: Vec<u64>,
    errors: u64,
    store: esker::stats::Stats,
}

impl Totals {
    fn of(server: &Server) -> Totals {
        let both = server.metrics.latency.cumulative().zip(server.node.calls().cumulative());
        Totals {
            at: Instant::now(),
            requests: both.map(|((_, resp), (_, grpc))| resp + grpc).collect(),
            errors: server.metrics.commands.iter().map(|command| command.errors.get()).sum(),
            store: server.served_db().stats(),
        }
    }

    /// The sample since `before`. `stalls` has the reasons that were seen meanwhile, by keyspace.
    fn since(&self, before: &Totals, stalls: &BTreeMap<String, &str>) -> Value {
        let requests: Vec<u64> =
            self.requests.iter().zip(&before.requests).map(|(now, then)| now - then).collect();
        let work = self.store.keyspaces.iter().filter_map(|now| {
            let then = before.store.keyspaces.iter().find(|then| then.name == now.name);
            let flushes = now.flushes.saturating_sub(then.map_or(0, |then| then.flushes));
            let compactions = now.compactions.saturating_sub(then.map_or(0, |then| then.compactions));
            let stall = stalls.get(&now.name);
            (flushes + compactions > 0 || now.is_compacting || stall.is_some()).then(|| {
                json!({
                    "keyspace": now.name,
                    "flushes": flushes,
                    "compactions": compactions,
                    "compacting": now.is_compacting,
                    "stall": stall,
                })
            })
        });
        json!({
            "millis": (self.at - before.at).as_millis() as u64,
            "requests": requests.last(),
            // `CONFIG RESETSTAT` sets this counter back.
            "errors": self.errors.saturating_sub(before.errors),
            "p50_micros": quantile(&requests, 0.5),
            "p99_micros": quantile(&requests, 0.99),
            "stalled_micros": self.store.stalled_micros - before.store.stalled_micros,
            "work": work.collect::<Vec<_>>(),
        })
    }
}

/// Estimates a quantile in microseconds, as if the requests of a bucket were spread evenly. `None` without
/// requests.
fn quantile(cumulative: &[u64], share: f64) -> Option<u64> {
    let rank = *cumulative.last().filter(|all| **all > 0)? as f64 * share;
    let at = cumulative.partition_point(|upto| (*upto as f64) < rank);
    let (low, below) = at.checked_sub(1).map_or((0, 0), |before| (BOUNDS[before], cumulative[before]));
    let width = BOUNDS.get(at).map_or(0, |high| high - low);
    Some(low + (width as f64 * (rank - below as f64) / (cumulative[at] - below) as f64) as u64)
}

impl Recent {
    /// Takes samples until the future is dropped.
    pub(super) async fn record(self: Arc<Self>, server: Arc<Server>) {
        let mut before = Totals::of(&server);
        loop {
            let mut stalls = BTreeMap::new();
            for _ in 0..LOOKS {
                tokio::time::sleep(LOOK_EVERY).await;
                if server.served_db().is_stalled() {
                    let keyspaces = server.served_db().stats().keyspaces.into_iter();
                    stalls.extend(keyspaces.filter_map(|keyspace| Some((keyspace.name, keyspace.stall?))));
                }
            }
            let now = Totals::of(&server);
            let mut samples = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            samples.retain(|(end, _)| now.at - *end < KEPT);
            samples.push_back((now.at, now.since(&before, &stalls)));
            before = now;
        }
    }

    /// The samples. Each begins where the one before ends.
    pub(super) fn samples(&self) -> Value {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
            .map(|(_, sample)| sample.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Histogram;

    #[test]
    fn quantiles_lie_in_their_buckets() {
        let histogram = Histogram::default();
        let of = |share| quantile(&Vec::from_iter(histogram.cumulative().map(|(_, upto)| upto)), share);
        assert_eq!(of(0.5), None);
        histogram.observe(Duration::from_micros(100), 98);
        assert_eq!(of(0.5), Some(96));
        histogram.observe(Duration::from_secs(60), 2);
        assert_eq!((of(0.98), of(0.99)), (Some(128), Some(16 << 19)));
    }
}
