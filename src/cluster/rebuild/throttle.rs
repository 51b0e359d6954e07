//! [`Throttle`]: how many bytes a second a copy may fetch.
//!
//! Without clients there is no limit. With them, it begins at its floor. It grows while no member reports
//! late answers to clients, and shrinks when one does.

use std::time::Duration;

/// The rate is measured, and the limit changed, at this interval. Gossip brings news about as often.
const STEP: Duration = Duration::from_millis(500);
/// A slow copy gets fewer pages than that. So a step without one lasts up to this long.
const EMPTY_STEP: Duration = Duration::from_secs(5);
/// The factors by which the limit grows or shrinks in a step.
const GROWTH: f64 = 1.25;
const DECLINE: f64 = 0.7;
/// The limit is at most this many times the rate, so that a decline has an effect soon.
const HEADROOM: f64 = 2.0;
/// The floor with a [`copy_pause`](crate::NodeConfig::copy_pause) of 1, in bytes a second.
const FLOOR: f64 = 16e6;
/// The cluster counts as serving clients for this long after a sign of them.
const IN_USE_FOR: Duration = Duration::from_secs(5);

/// What a node knows of the clients of its cluster.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clients {
    /// How many reads and writes of single keys this node has done.
    pub(crate) served: u64,
    /// Whether any member answers them later than before the copy.
    pub(crate) are_delayed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// In bytes a second.
    pub(super) limit: Option<f64>,
    /// The bytes a second in the last step.
    pub(super) rate: f64,
    /// When this step began, and its bytes so far.
    step: (Duration, usize),
    /// When the limit has covered all bytes so far.
    paid_at: Duration,
    served: Option<u64>,
    in_use_until: Duration,
}

impl Throttle {
    /// The floor is divided by `pause`. With 0 there is no limit.
    pub(super) fn tick(&mut self, clients: Clients, pause: u32, now: Duration) {
        if self.served.is_none() {
            self.step.0 = now;
        }
        if self.served.replace(clients.served).is_some_and(|before| before != clients.served)
            || clients.are_delayed
        {
            self.in_use_until = now + IN_USE_FOR;
        }
        let ((began, bytes), mut limit) = (self.step, self.limit.unwrap_or(self.rate));
        if now >= began + if bytes > 0 { STEP } else { EMPTY_STEP } {
            (self.rate, self.step) = (bytes as f64 / (now - began).as_secs_f64(), (now, 0));
            if clients.are_delayed {
                limit *= DECLINE;
            } else if limit * GROWTH <= self.rate * HEADROOM {
                limit *= GROWTH;
            }
        }
        self.limit = (pause > 0 && now < self.in_use_until).then(|| limit.max(FLOOR / f64::from(pause)));
    }

    /// Counts a page that was requested at `asked_at`. Returns when its source may be asked again.
    pub(super) fn pay(&mut self, bytes: usize, asked_at: Duration) -> Duration {
        self.step.1 += bytes;
        let Some(limit) = self.limit else { return asked_at };
        self.paid_at = self.paid_at.max(asked_at) + Duration::from_secs_f64(bytes as f64 / limit);
        self.paid_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The megabytes a second of a copy whose link has 200, beside clients that suffer above `bearable`.
    fn rate(bearable: Option<f64>, pause: u32) -> f64 {
        let (mut throttle, mut now, mut pages) = (Throttle::default(), Duration::ZERO, 0);
        while now.as_secs() < 100 {
            let clients =
                bearable.map(|most| Clients { served: pages, are_delayed: throttle.rate > most * 1e6 });
            throttle.tick(clients.unwrap_or_default(), pause, now);
            now = throttle.pay(1_000_000, now).max(now + Duration::from_millis(5));
            pages += 1;
        }
        pages as f64 / 100.0
    }

    #[test]
    fn a_copy_takes_what_the_clients_can_spare_but_at_least_its_floor() {
        assert_eq!((rate(None, 2), rate(Some(0.0), 0)), (200.0, 200.0));
        assert!(rate(Some(500.0), 2) > 180.0);
        assert!((35.0..55.0).contains(&rate(Some(50.0), 2)));
        assert!((8.0..8.2).contains(&rate(Some(0.0), 2)));
    }
}
