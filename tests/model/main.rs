//! Runs random sequences of all operations in the simulated environment, and compares the store with a model.
//!
//! The plain run takes a fixed number of seeds. `ESKER_MODEL_SECONDS=600` runs further seeds for that long, from seed
//! `ESKER_MODEL_FIRST` on if it is set. `ESKER_SEED=n` runs one seed and prints its operations. A finding is printed
//! with its seed and the fewest operations that were found to show it.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod serializable;
mod threads;
mod transactions;

use esker_test_depth::by_depth;
use esker_tests::op::Case;
use esker_tests::run::Tally;
use esker_tests::shrink::{attempt, shrink};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The number of seeds in the plain run.
const SEEDS: u64 = 280;

/// The most time that is spent on shrinking a finding.
const SHRINK: Duration = Duration::from_secs(60);

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text}")))
}

fn check(seed: u64) -> Tally {
    let case = Case::of_seed(seed);
    match attempt(&case) {
        Ok(tally) => tally,
        Err((_, first)) => {
            let hook = std::panic::take_hook();
            std::panic::set_hook(Box::new(|_| {}));
            let (small, why) = shrink(&case, SHRINK);
            std::panic::set_hook(hook);
            panic!(
                "ESKER_SEED={seed}: {first}\nshrunk to {} of {} operations: {why}\n{small}",
                small.ops.len(),
                case.ops.len()
            );
        }
    }
}

#[test]
fn every_answer_is_the_models() {
    if let Some(seed) = number("ESKER_SEED") {
        println!("{}", Case::of_seed(seed));
        println!("{:?}", check(seed));
        return;
    }
    let seconds = number("ESKER_MODEL_SECONDS").map(Duration::from_secs);
    let began = Instant::now();
    // The long run begins after the seeds of the plain run, so that it tries new ones.
    let first = if seconds.is_some() { number("ESKER_MODEL_FIRST").unwrap_or(SEEDS) } else { 0 };
    let next = AtomicU64::new(0);
    let is_over =
        |seed| seconds.map_or(seed >= by_depth(SEEDS / 10, SEEDS), |seconds| began.elapsed() >= seconds);
    let some_seeds = || {
        let mut tally = Tally::default();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if is_over(seed) {
                return tally;
            }
            tally.add(&check(first + seed));
        }
    };
    let mut total = Tally::default();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let running: Vec<_> = (0..threads).map(|_| scope.spawn(some_seeds)).collect();
        // The text of a failed seed was printed by its thread.
        running.into_iter().for_each(|thread| total.add(&thread.join().expect("a seed failed")));
    });
    let seed = next.into_inner() - threads as u64;
    println!("{seed} seeds from {first} on in {:?}: {total:?}", began.elapsed());
    // A run that does not reach these states would prove little.
    assert!(total.flushes > seed, "too few flushes: {total:?}");
    assert!(total.compactions > seed, "too few compactions: {total:?}");
    assert!(total.deepest >= 4, "no deep level was reached: {total:?}");
    assert!(total.set_back > 0, "no power loss took anything: {total:?}");
    assert!(total.changed > seed, "hooks and sizes took too little: {total:?}");
    assert!(total.busy > 0, "no write was refused: {total:?}");
}
