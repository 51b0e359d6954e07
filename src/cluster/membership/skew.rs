//! [`Skew`]: estimates how far another node's wall clock differs from this one's.
//!
//! A message carries its sender's time. The difference between that time and the arrival time is the skew
//! minus the unknown transit time. Slow messages must not make equal clocks look different. So of the last
//! few differences, the one closest to zero is the estimate.

const SAMPLES: usize = 8;

/// The last few differences of two clocks.
#[derive(Clone, Debug, Default)]
pub(super) struct Skew {
    samples: [i64; SAMPLES],
    taken: usize,
}

impl Skew {
    /// Adds a sample: a message was sent at `theirs` by the other node's clock, and arrived at `ours` by this
    /// node's clock.
    pub(super) fn note(&mut self, theirs: u64, ours: u64) {
        let difference = i128::from(theirs) - i128::from(ours);
        let bounded = difference.clamp(i128::from(i64::MIN), i128::from(i64::MAX)) as i64;
        self.samples[self.taken % SAMPLES] = bounded;
        self.taken += 1;
    }

    /// Returns the other node's clock minus this node's, in milliseconds. `None` without samples.
    pub(super) fn ms(&self) -> Option<i64> {
        let known = &self.samples[..self.taken.min(SAMPLES)];
        known.iter().copied().min_by_key(|sample| sample.unsigned_abs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fastest_recent_message_determines_the_skew() {
        let mut skew = Skew::default();
        assert_eq!(skew.ms(), None);
        for delay in [40, 5, 300] {
            skew.note(10_000, 10_000 + delay);
        }
        assert_eq!(skew.ms(), Some(-5));
        for _ in 0..SAMPLES {
            skew.note(3_610_000, 10_000);
        }
        assert_eq!(skew.ms(), Some(3_600_000));
        skew.note(u64::MAX, 0);
        skew.note(0, u64::MAX);
        assert_eq!(skew.ms(), Some(3_600_000));
    }
}
