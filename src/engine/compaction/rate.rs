//! [`RateLimit`]: how many bytes a second all merges of a store may write.

use crate::Result;
use crate::sync::std_lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Merges may be this far ahead of the limit, and sleep at most this long at a time.
const BURST: Duration = Duration::from_millis(20);

/// It goes by real time, because an environment's clock need not advance during a sleep.
#[derive(Debug, Default)]
pub(crate) struct RateLimit {
    /// 0 if there is no limit.
    bytes_per_second: AtomicU64,
    /// When the limit allows all bytes so far.
    paid_at: Mutex<Option<Instant>>,
}

impl RateLimit {
    pub(crate) fn set(&self, bytes_per_second: Option<u64>) {
        if self.bytes_per_second.swap(bytes_per_second.unwrap_or(0), Relaxed) != bytes_per_second.unwrap_or(0)
        {
            *std_lock(&self.paid_at) = None;
        }
    }

    pub(crate) fn get(&self) -> Option<u64> {
        Some(self.bytes_per_second.load(Relaxed)).filter(|&rate| rate > 0)
    }

    /// Counts `bytes`, and waits until they are allowed. Calls `meanwhile` between short sleeps, and ends with its error.
    pub(super) fn wait_for(&self, bytes: u64, meanwhile: impl Fn() -> Result<()>) -> Result<()> {
        let rate = self.bytes_per_second.load(Relaxed);
        if rate > 0 && bytes > 0 {
            let paid_at = self.charge(Duration::from_secs_f64(bytes as f64 / rate as f64), Instant::now());
            while paid_at > Instant::now() + BURST && self.bytes_per_second.load(Relaxed) == rate {
                std::thread::sleep(BURST / 2);
                meanwhile()?;
            }
        }
        Ok(())
    }

    fn charge(&self, cost: Duration, now: Instant) -> Instant {
        let mut paid_at = std_lock(&self.paid_at);
        let next = paid_at.map_or(now, |before| before.max(now)) + cost;
        *paid_at.insert(next)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn bytes_add_up_and_idle_time_is_not_saved() {
        let (rate, start) = (RateLimit::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(
            [(2, 0), (1, 1), (1, 60)].map(|(cost, now)| rate.charge(Duration::from_secs(cost), at(now))),
            [at(2), at(3), at(61)]
        );
    }
}
