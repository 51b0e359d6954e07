//! [`Policy`]: how long a request may stand still, and when it is repeated.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// After an attempt that stood still, the next one may do so twice as long, up to this factor. So a server
/// that is only slow gets its turn.
const MAX_STALL_FACTOR: u32 = 4;

/// The limits for all requests to a bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    /// An attempt ends when no byte has moved for this long.
    pub(crate) stall_timeout: Duration,
    /// A request is repeated for this long.
    pub(crate) retry_for: Duration,
    /// The same until the server has answered once. Before that, a wrong address is the likely cause.
    pub(crate) retry_unknown_server_for: Duration,
    pub(crate) first_pause: Duration,
    pub(crate) max_pause: Duration,
}

impl Policy {
    pub(crate) const DEFAULT: Policy = Policy {
        stall_timeout: Duration::from_secs(10),
        retry_for: Duration::from_secs(90),
        retry_unknown_server_for: Duration::from_secs(2),
        first_pause: Duration::from_millis(100),
        max_pause: Duration::from_secs(5),
    };

    /// The pause after so many failures in the time `elapsed`. `None` means to give up.
    pub(crate) fn pause(&self, failures: u32, elapsed: Duration, has_answered: bool) -> Option<Duration> {
        let limit = if has_answered { self.retry_for } else { self.retry_unknown_server_for };
        if elapsed >= limit {
            return None;
        }
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        let half = self.first_pause.saturating_mul(factor).min(self.max_pause) / 2;
        // Requests that were throttled together must not come back together.
        let jitter = RandomState::new().hash_one(failures) as f64 / u64::MAX as f64;
        Some(half + half.mul_f64(jitter))
    }

    /// The timeout of an attempt, after so many have stood still.
    pub(crate) fn timeout_after(&self, stalls: u32) -> Duration {
        self.stall_timeout.saturating_mul(2_u32.saturating_pow(stalls).min(MAX_STALL_FACTOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pauses(has_answered: bool) -> Vec<Duration> {
        let mut all = Vec::new();
        while let Some(pause) = Policy::DEFAULT.pause(all.len() as u32 + 1, all.iter().sum(), has_answered) {
            all.push(pause);
        }
        all
    }

    #[test]
    fn few_growing_pauses_outlast_a_minute() {
        let pauses = pauses(true);
        assert!(pauses[..6].is_sorted() && pauses.len() < 45, "{pauses:?}");
        assert!(pauses.iter().sum::<Duration>() > Duration::from_secs(60));
    }

    #[test]
    fn a_server_that_never_answered_gets_seconds() {
        assert!(pauses(false).iter().sum::<Duration>() < Duration::from_secs(6));
    }
}
