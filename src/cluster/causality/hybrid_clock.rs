//! [`HybridClock`]: a hybrid logical clock. Its counters never go back and stay close to the wall clock.
//!
//! The upper 48 bits of a counter are milliseconds since 1970, the lower 16 bits count within one millisecond
//! (Kulkarni and others, "Logical Physical Clocks", 2014). A new counter is always above the last one, and
//! above those of the writes that it must follow, even if the wall clock is behind them.

/// The number of low bits of a counter that count within one millisecond. The higher bits hold the
/// milliseconds.
pub const MILLIS_SHIFT: u32 = 16;

/// How far a new lease (the stored upper limit for counters) is above the next counter, in milliseconds.
pub const LEASE_MILLIS: u64 = 500;

/// A counter that leads the wall clock by more than this came from a node whose clock was wrong.
const WRONG_MILLIS: u64 = 60 * 1000;

/// Returns whether `counter` is so far ahead of `wall_millis` that it must have come from a wrong clock.
pub(crate) fn is_of_wrong_clock(counter: u64, wall_millis: u64) -> bool {
    millis_of(counter) > wall_millis.saturating_add(WRONG_MILLIS)
}

/// The time of a counter, in milliseconds since 1970.
pub fn millis_of(counter: u64) -> u64 {
    counter >> MILLIS_SHIFT
}

/// Issues the counters of one actor.
///
/// The *lease* is an upper limit for the counters that the clock may issue. The store writes a new lease
/// before it uses the counters up to that lease. After a restart the clock continues above the lease, so
/// every new counter is above every counter in use.
#[derive(Clone, Debug)]
pub struct HybridClock {
    last: u64,
    lease: u64,
}

impl HybridClock {
    /// Creates a clock that continues above `lease`. A restarted store does not know its last counter, only
    /// that it issued none above `lease`.
    pub(crate) fn resumed(lease: u64) -> HybridClock {
        HybridClock { last: lease, lease }
    }

    /// The last counter that was issued, or the lease that the clock was resumed from.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Issues the next counter. It is above all earlier ones and above `floor`. Returns `None` if it would be
    /// beyond the lease: call [`extend`](HybridClock::extend) first.
    pub fn next(&mut self, wall_millis: u64, floor: u64) -> Option<u64> {
        let next = self.peek(wall_millis, floor);
        if next > self.lease {
            return None;
        }
        self.last = next;
        Some(next)
    }

    /// Returns the counter that [`next`](HybridClock::next) would issue if the lease allowed it.
    pub(crate) fn peek(&self, wall_millis: u64, floor: u64) -> u64 {
        let wall = wall_millis.min(u64::MAX >> MILLIS_SHIFT) << MILLIS_SHIFT;
        wall.max(self.last.saturating_add(1)).max(floor.saturating_add(1))
    }

    /// Returns the lease to store before `counter` is issued. The lease is a little above `counter`, so that
    /// the store seldom has to write a new lease. The margin is small, because after a crash the clock starts
    /// at the lease, which is ahead of the wall clock.
    pub(crate) fn lease_for(counter: u64) -> u64 {
        counter.saturating_add(LEASE_MILLIS << MILLIS_SHIFT)
    }

    /// Raises the clock's lease to `lease`. The caller must have stored `lease` first.
    pub fn extend(&mut self, lease: u64) {
        self.lease = self.lease.max(lease);
    }
}
