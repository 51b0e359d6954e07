//! [`ClientLatency`]: whether this node answers its clients later while data moves than before.

use std::time::Duration;

/// The usual latency is the 99th percentile in the last period without a copy. A period is at least this
/// long, and has at least so many requests.
const PERIOD: Duration = Duration::from_secs(10);
const MIN_REQUESTS: u64 = 200;
/// A request is late after this many times the usual latency.
const TOLERANCE: f64 = 1.75;
/// No request is late before this time. Waiting once for a processor takes as long.
const NEVER_LATE: Duration = Duration::from_millis(1);
/// Clients count as delayed if more than one in a hundred requests was late in the last interval. Within
/// these bounds, it lasts until it has [`MIN_REQUESTS`], so that a single late one does not count.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(500);
const LONGEST_INTERVAL: Duration = Duration::from_secs(3);
/// A bucket of the histogram has latencies with the same highest bits, so many.
const EXACT_BITS: u32 = 4;

#[derive(Debug, Default)]
pub(crate) struct ClientLatency {
    /// The number of requests in each bucket, since `since`.
    counts: Vec<u64>,
    since: Duration,
    is_copying: bool,
    usual: Option<Duration>,
    pub(crate) is_raised: bool,
}

impl ClientLatency {
    pub(super) fn record(&mut self, took: Duration) {
        let micros = took.as_micros() as u64;
        let shift = (u64::BITS - micros.leading_zeros()).saturating_sub(EXACT_BITS);
        let bucket = (shift << EXACT_BITS) as usize | (micros >> shift) as usize;
        if bucket >= self.counts.len() {
            self.counts.resize(bucket + 1, 0);
        }
        self.counts[bucket] += 1;
    }

    /// `is_copying` says whether any member copies data.
    pub(crate) fn tick(&mut self, is_copying: bool, now: Duration) {
        let has_enough_after = |least| now >= self.since + least && self.requests() >= MIN_REQUESTS;
        if is_copying != self.is_copying {
            (self.is_copying, self.is_raised) = (is_copying, false);
        } else if is_copying && (has_enough_after(SHORTEST_INTERVAL) || now >= self.since + LONGEST_INTERVAL)
        {
            self.is_raised =
                self.usual.is_some_and(|usual| self.p99() > usual.mul_f64(TOLERANCE).max(NEVER_LATE));
        } else if has_enough_after(PERIOD) {
            self.usual = Some(self.p99());
        } else {
            return;
        }
        self.counts.clear();
        self.since = now;
    }

    fn requests(&self) -> u64 {
        self.counts.iter().sum()
    }

    fn p99(&self) -> Duration {
        let (spared, mut slower) = (self.requests() / 100, 0);
        let bucket = self.counts.iter().rposition(|count| {
            slower += count;
            slower > spared
        });
        let bucket = bucket.unwrap_or(0) as u64;
        Duration::from_micros((bucket % (1 << EXACT_BITS)) << (bucket >> EXACT_BITS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tail_during_a_copy_counts_and_never_becomes_the_usual() {
        let (mut latency, mut now) = (ClientLatency::default(), Duration::ZERO);
        let mut is_raised = |is_copying, slow_requests, millis| {
            latency.tick(is_copying, now);
            (0..1000).for_each(|n| {
                latency.record(Duration::from_millis(if n < slow_requests { millis } else { 2 }))
            });
            now += PERIOD;
            latency.tick(is_copying, now);
            latency.is_raised
        };
        assert!(!is_raised(true, 1000, 50), "the usual latency is not known");
        assert!(!is_raised(false, 20, 10));
        assert!(!is_raised(true, 1000, 15));
        assert!(!is_raised(true, 10, 500));
        assert!(is_raised(true, 11, 20));
        assert!(is_raised(true, 11, 20));
        assert!(!is_raised(false, 11, 20));
    }
}
