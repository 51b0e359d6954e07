//! [`Random`]: the random numbers of a schedule. They follow from its seed.

use std::time::Duration;

/// The engine's generator, with the draws that schedules need.
#[derive(Clone, Debug)]
pub(crate) struct Random(esker::layers::random::Random);

impl Random {
    pub(crate) fn new(seed: u64) -> Random {
        let mut random = Random(esker::layers::random::Random::new(seed ^ 0x5bd1_e995_9d1c_a3e5));
        random.next();
        random
    }

    /// A separate generator for one part of a schedule. So a change in one part leaves the numbers of the
    /// others unchanged.
    pub(crate) fn fork(&mut self) -> Random {
        Random::new(self.next())
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number below `n`, or 0 if `n` is 0.
    pub(crate) fn below(&mut self, n: u64) -> u64 {
        self.0.below(n)
    }

    /// A random index of a list with `len` items.
    pub(crate) fn index(&mut self, len: usize) -> usize {
        self.0.index(len)
    }

    /// True with this probability in 1000.
    pub(crate) fn chance(&mut self, per_mille: u32) -> bool {
        self.below(1000) < u64::from(per_mille)
    }

    /// A time from `from` up to, but not including, `to`.
    pub(crate) fn time(&mut self, from: Duration, to: Duration) -> Duration {
        let (from, to) = (from.as_micros() as u64, to.as_micros() as u64);
        Duration::from_micros(from + self.below(to.saturating_sub(from)))
    }

    /// A random index with a probability in proportion to its weight. The last index if all weights are 0.
    pub(crate) fn weighted(&mut self, weights: &[u32]) -> usize {
        let mut at = self.below(weights.iter().map(|w| u64::from(*w)).sum());
        for (index, weight) in weights.iter().enumerate() {
            if at < u64::from(*weight) {
                return index;
            }
            at -= u64::from(*weight);
        }
        weights.len() - 1
    }
}
