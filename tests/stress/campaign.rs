//! Runs many seeds on all processors, and reports each that fails with the command that repeats it.

use crate::number;
use esker_tests::op::Case;
use esker_tests::shrink::{attempt, shrink};
use esker_tests::tally::Tally;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant, SystemTime};

/// The most time that is spent on shrinking a finding.
const SHRINK: Duration = Duration::from_secs(40);

/// A seed that takes this long hangs.
const HANG: Duration = Duration::from_secs(600);

fn goes_on() -> bool {
    number("ESKER_STRESS_GO_ON").is_some_and(|yes| yes != 0)
}

/// Runs a case. If it fails, returns why, with the fewest operations that were found to show it.
pub(crate) fn check(case: &Case) -> Result<Tally, String> {
    attempt(case).map_err(|(_, first)| {
        if goes_on() {
            return first;
        }
        let (small, why) = shrink(case, SHRINK);
        format!("{first}\nshrunk to {} of {} operations: {why}\n{small}", small.ops.len(), case.ops.len())
    })
}

pub(crate) struct Campaign {
    /// The name of the test.
    pub(crate) test: &'static str,
    /// Runs one seed.
    pub(crate) one: fn(u64) -> Result<Tally, String>,
}

impl Campaign {
    /// Runs the seeds that the environment asks for. Returns whether it asks for any.
    pub(crate) fn run_on_request(&self) -> bool {
        let tally = match (number("ESKER_SEED"), number("ESKER_STRESS_SECONDS")) {
            (Some(seed), _) => self.run(seed..seed + 1, None),
            (None, Some(seconds)) => {
                let fresh = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
                self.run(
                    number("ESKER_STRESS_FIRST").unwrap_or(fresh)..u64::MAX,
                    Some(Duration::from_secs(seconds)),
                )
            }
            (None, None) => return false,
        };
        println!("{tally}\n{:?}", esker::testing::encryptions());
        true
    }

    /// Panics if a seed fails.
    pub(crate) fn run(&self, seeds: Range<u64>, limit: Option<Duration>) -> Tally {
        let (began, first) = (Instant::now(), seeds.start);
        let (seeds, total, failed) =
            (Mutex::new(seeds), Mutex::new(Tally::default()), Mutex::new(Vec::new()));
        let next = || {
            let is_over = limit.is_some_and(|limit| began.elapsed() >= limit)
                || !(goes_on() || failed.lock().unwrap().is_empty());
            if is_over { None } else { seeds.lock().unwrap().next() }
        };
        let work = || {
            while let Some(seed) = next() {
                match self.watched(seed) {
                    Ok(tally) => total.lock().unwrap().add(&tally),
                    Err(why) => {
                        let seconds = began.elapsed().as_secs();
                        println!(
                            "FAILED after {seconds} s: ESKER_SEED={seed} cargo test --test stress {}\n  {why}",
                            self.test
                        );
                        failed.lock().unwrap().push(seed);
                    }
                }
            }
        };
        let threads = number("ESKER_STRESS_THREADS")
            .unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from) as u64);
        std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
        let (total, failed) = (total.into_inner().unwrap(), failed.into_inner().unwrap());
        println!(
            "{} seeds from {first} on in {:.0?}",
            seeds.into_inner().unwrap().start - first,
            began.elapsed()
        );
        assert!(
            failed.is_empty(),
            "{} seeds failed: {failed:?}. The others did this:\n{total}",
            failed.len()
        );
        total
    }

    /// Runs a seed on a thread of its own, so that a hang is reported too.
    fn watched(&self, seed: u64) -> Result<Tally, String> {
        let ((done, result), one) = (channel(), self.one);
        std::thread::spawn(move || done.send(one(seed)));
        result.recv_timeout(HANG).unwrap_or_else(|error| Err(format!("the case does not end: {error}")))
    }
}
