//! [`RateLimit`]: how many bytes a second compactions may write.

use crate::fork::Origin;
use crate::sync::std_lock;
use crate::workers::Counted;
use crate::{Error, Result};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Compactions may be this far ahead of the limit, and sleep at most this long at a time.
const BURST: Duration = Duration::from_millis(20);

/// The lowest rate in bytes a second. A lower one is probably in the wrong unit.
const MIN_RATE: u64 = 64 << 10;

/// One limit for the bytes a second that the compactions of several stores write together. Clones are the
/// same limit. The default is no limit. [`Db::set_compaction_rate`](crate::Db::set_compaction_rate) says what
/// counts.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// use esker::{Db, memory::RateLimit};
/// let limit = RateLimit::new(100 << 20)?;
/// let orders = Db::builder().compaction_rate(&limit).open(dir.path().join("orders"))?;
/// let users = Db::builder().compaction_rate(&limit).open(dir.path().join("users"))?;
/// limit.set(Some(20 << 20))?; // for both
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct RateLimit(Arc<Shared>);

/// It goes by real time, because an environment's clock need not advance during a sleep.
#[derive(Debug, Default)]
struct Shared {
    origin: Origin,
    /// 0 if there is no limit.
    bytes_per_second: AtomicU64,
    /// When the limit allows all bytes so far.
    paid_at: Mutex<Option<Instant>>,
    /// The compactions that run beside the threads of a pool.
    turns: AtomicUsize,
}

impl RateLimit {
    /// A limit of this many bytes a second.
    ///
    /// # Errors
    /// `Invalid` below 64 KiB.
    pub fn new(bytes_per_second: u64) -> Result<RateLimit> {
        let limit = RateLimit::default();
        limit.set(Some(bytes_per_second)).map(|()| limit)
    }

    /// Changes the limit, also for the compactions that are running. `None` is no limit.
    ///
    /// # Errors
    /// `Invalid` below 64 KiB.
    pub fn set(&self, bytes_per_second: Option<u64>) -> Result<()> {
        self.check_origin()?;
        if bytes_per_second.is_some_and(|rate| rate < MIN_RATE) {
            let what = format!("give at least {MIN_RATE} bytes a second, or no limit");
            return Err(Error::invalid("set_compaction_rate", what));
        }
        let rate = bytes_per_second.unwrap_or(0);
        if self.0.bytes_per_second.swap(rate, Relaxed) != rate {
            *std_lock(&self.0.paid_at) = None;
        }
        Ok(())
    }

    /// The limit in bytes a second, if there is one.
    pub fn get(&self) -> Option<u64> {
        Some(self.0.bytes_per_second.load(Relaxed)).filter(|&rate| rate > 0)
    }

    /// Fails in a forked child, where the parent's compactions would keep their turns for ever.
    pub(crate) fn check_origin(&self) -> Result<()> {
        self.0.origin.check()
    }

    /// `None` if `most` compactions have a turn already.
    pub(crate) fn take_turn(&self, most: usize) -> Option<Counted<'_>> {
        Counted::below(&self.0.turns, most)
    }

    /// Counts `bytes`, and waits until they are allowed, or the work `is_urgent`. Calls `meanwhile` between
    /// short sleeps, and ends with its error.
    pub(super) fn wait_for(
        &self,
        bytes: u64,
        is_urgent: impl Fn() -> bool,
        meanwhile: impl Fn() -> Result<()>,
    ) -> Result<()> {
        let Some(rate) = self.get() else { return Ok(()) };
        if bytes == 0 || is_urgent() {
            return Ok(());
        }
        let paid_at = self.charge(Duration::from_secs_f64(bytes as f64 / rate as f64), Instant::now());
        while paid_at > Instant::now() + BURST && self.get() == Some(rate) && !is_urgent() {
            std::thread::sleep(BURST / 2);
            meanwhile()?;
        }
        Ok(())
    }

    fn charge(&self, cost: Duration, now: Instant) -> Instant {
        let mut paid_at = std_lock(&self.0.paid_at);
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
