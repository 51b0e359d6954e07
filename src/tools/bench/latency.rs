//! Histograms of latencies in nanoseconds, accurate to three significant figures.

use super::store::Result;
use hdrhistogram::Histogram;
use std::time::Duration;

/// The longest latency that is recorded: an hour. Longer ones count as an hour.
const LONGEST_NANOS: u64 = 3_600_000_000_000;

/// An empty histogram.
pub fn histogram() -> Result<Histogram<u64>> {
    Ok(Histogram::new_with_bounds(1, LONGEST_NANOS, 3)?)
}

/// A latency as a value of a histogram.
pub fn nanos(latency: Duration) -> u64 {
    u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_keep_three_figures_from_nanoseconds_to_an_hour() {
        let mut latencies = histogram().unwrap();
        for nanos in [80, 5_000, 1_234_000, 2_500_000_000, u64::MAX] {
            latencies.saturating_record(nanos);
            let (max, expected) = (latencies.max() as f64, nanos.min(LONGEST_NANOS) as f64);
            assert!((max / expected - 1.0).abs() < 0.001, "{max} for {nanos}");
        }
        assert_eq!(latencies.len(), 5);
    }
}
