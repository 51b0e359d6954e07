//! [`Load`]: how many threads the compactions use, and how many the next one may take.

/// What a compaction is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    L0,
    Deeper,
    /// The program has asked for it, and brings one thread of its own.
    Manual,
}

/// See the head of this file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// All background threads. If there are several, compactions leave one to flushes.
    pub(super) threads: usize,
    in_l0: usize,
    deeper: usize,
}

impl Load {
    pub(crate) fn new(threads: usize) -> Load {
        Load { threads: threads.max(1), in_l0: 0, deeper: 0 }
    }

    pub(crate) fn compaction_threads(&self) -> usize {
        (self.threads - 1).max(1)
    }

    /// The threads that are compacting.
    pub(super) fn busy(&self) -> usize {
        self.in_l0 + self.deeper
    }

    /// How many threads a compaction may take. `expects_runs` says that L0 may soon need one.
    pub(crate) fn spare(&self, lane: Lane, expects_runs: bool) -> usize {
        let threads = self.compaction_threads();
        if lane == Lane::L0 {
            // Writers would soon wait for L0. So its compaction shares the cores with the deeper ones that
            // are running, and no others begin.
            return threads.saturating_sub(self.in_l0);
        }
        // One thread stays free to begin the next compaction of L0.
        let kept = usize::from(expects_runs && threads > 1);
        threads.saturating_sub(self.deeper + self.in_l0.max(kept))
    }

    /// Counts threads for a compaction that could use `wanted` of them. Returns how many it gets, at least
    /// one.
    pub(crate) fn take(&mut self, lane: Lane, wanted: usize, expects_runs: bool) -> usize {
        let own = usize::from(lane == Lane::Manual);
        let threads = wanted.min(self.spare(lane, expects_runs) + own).clamp(1, self.threads);
        *self.count_of(lane) += threads - own;
        threads
    }

    pub(crate) fn give_back(&mut self, lane: Lane, threads: usize) {
        *self.count_of(lane) -= threads - usize::from(lane == Lane::Manual);
    }

    fn count_of(&mut self, lane: Lane) -> &mut usize {
        if lane == Lane::L0 { &mut self.in_l0 } else { &mut self.deeper }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn heavy_writes_keep_threads_for_l0() {
        let mut load = Load::new(9);
        assert_eq!((load.spare(Lane::Deeper, false), load.take(Lane::Deeper, 99, true)), (8, 7));
        assert_eq!((load.spare(Lane::Deeper, true), load.take(Lane::L0, 5, true)), (0, 5));
        load.give_back(Lane::Deeper, 7);
        assert_eq!(load.spare(Lane::Deeper, true), 3);
    }

    #[test]
    fn a_manual_compaction_has_as_many_threads_as_the_store() {
        assert_eq!([1, 2, 3].map(|threads| Load::new(threads).take(Lane::Manual, 99, false)), [1, 2, 3]);
    }
}
