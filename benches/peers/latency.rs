//! [`Quantiles`]: quantiles of latencies in microseconds.

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

/// Quantiles of latencies. All are 0 if there were no operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Quantiles {
    pub(crate) done: u64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
    pub(crate) p9999_us: f64,
    pub(crate) max_us: f64,
}

impl Quantiles {
    pub(crate) fn of(latencies: &Histogram<u64>) -> Quantiles {
        let micros = |nanos: u64| nanos as f64 / 1000.0;
        let at = |quantile| micros(latencies.value_at_quantile(quantile));
        Quantiles {
            done: latencies.len(),
            p50_us: at(0.5),
            p99_us: at(0.99),
            p999_us: at(0.999),
            p9999_us: at(0.9999),
            max_us: micros(latencies.max()),
        }
    }
}
