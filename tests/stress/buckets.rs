//! Three threads share a bucket that fails, repeats and delays their requests: a continuous backup, the
//! single backups of a second store, and a pruning. No listed generation may ever lack a file, and no write
//! that was waited for may be lost.

use crate::campaign::Campaign;
use esker::env::{Background, Env};
use esker::layers::random::Random;
use esker::testing::SimEnv;
use esker::tools::{Backups, ContinuousOptions, Until};
use esker::{Builder, Db, Error, MIN_MEMORY_BUDGET};
use esker_test_depth::by_depth;
use esker_tests::bucket::{SimBucket, Weather};
use esker_tests::tally::Tally;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// After each round, all notices expire.
const ROUNDS: usize = 6;
const STEPS: usize = 12;

/// Of all seeds: the requests that arrived late, and the files that were pruned.
static LATE: AtomicU64 = AtomicU64::new(0);
static DELETED: AtomicU64 = AtomicU64::new(0);

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(MIN_MEMORY_BUDGET).segment_bytes(4096)
}

fn count_of(db: &Db) -> u64 {
    db.get("count").unwrap().map_or(0, |count| u64::from_be_bytes(count[..].try_into().unwrap()))
}

/// Adds the next number, atomically with the count. Returns the count.
fn write(db: &Db, random: &mut Random) -> u64 {
    let count = (count_of(db) + 1).to_be_bytes();
    if random.one_in(12) {
        db.ingest(|writer| writer.put(count, count).and_then(|()| writer.put("count", count))).unwrap();
    } else {
        db.transaction(|tx| tx.put(count, count).and_then(|()| tx.put("count", count))).unwrap();
    }
    match random.below(10) {
        0 => db.compact(..).unwrap(),
        1 | 2 => db.flush().unwrap(),
        _ => {}
    }
    u64::from_be_bytes(count)
}

/// Restores a generation with its archive, checks that it has a prefix of the writes, and returns their
/// number.
fn restore(env: &SimEnv, backups: &Backups, generation: u64) -> u64 {
    backups.restore_until(Some(generation), Until::End, builder(env), "restored").unwrap();
    let db = builder(env).open("restored").unwrap();
    let count = count_of(&db);
    assert!(
        db.range(.."count")
            .map(|pair| pair.unwrap().0.to_vec())
            .eq((1..=count).map(|n| n.to_be_bytes().to_vec()))
    );
    db.close().unwrap();
    env.remove_dir_all("restored".as_ref()).unwrap();
    count
}

/// Whether a call has worked. Only the bucket may fail it.
fn has_worked<T>(result: esker::Result<T>) -> bool {
    assert!(matches!(result, Ok(_) | Err(Error::Io { .. })), "{:?}", result.err());
    result.is_ok()
}

/// Writes a few times, and calls `save` after each. Returns the last count that it has saved, or 0.
fn write_and_save(db: &Db, seed: u64, save: impl Fn() -> bool) -> u64 {
    let mut random = Random::new(seed);
    let counts = (0..random.index(STEPS)).map(|_| write(db, &mut random));
    counts.filter(|_| save()).max().unwrap_or(0)
}

/// Leaves the newest generation of each kind.
fn prune(backups: &Backups) -> esker::Result<()> {
    backups.keep_newest(1)?;
    let mut continued = Vec::new();
    for number in backups.numbers()? {
        if backups.generation(number)?.is_continued {
            continued.push(number);
        }
    }
    continued.pop();
    continued.into_iter().try_for_each(|number| backups.remove(number))
}

/// Checks all generations. Returns the count in the newest of each store.
fn check(env: &SimEnv, bucket: &SimBucket) -> [u64; 2] {
    let backups = Backups::open_in(Arc::new(env.clone()), bucket.place()).unwrap();
    let check = backups.verify(None).unwrap();
    assert!(check.is_intact(), "{:?}", check.problems);
    let mut counts = [0, 0];
    for number in check.intact {
        counts[usize::from(!backups.generation(number).unwrap().is_continued)] =
            restore(env, &backups, number);
    }
    counts
}

fn run(seed: u64) -> Result<Tally, String> {
    let env = SimEnv::new().with_background(if seed.is_multiple_of(2) {
        Background::Threads
    } else {
        Background::Stepped
    });
    let (bucket, mut random) = (SimBucket::new(&env, seed), Random::new(seed));
    let [first, second] = ["first", "second"].map(|name| builder(&env).open(name).unwrap());
    // The first write is there before the place is.
    let starting = first.back_up_continuously(bucket.place(), ContinuousOptions::new()).unwrap();
    write(&first, &mut random);
    starting.finish(Duration::MAX).unwrap();
    let backups = Backups::open_in(Arc::new(env.clone()), bucket.place()).unwrap();
    let options = ContinuousOptions::new().interval(Duration::from_millis(5)).keep_for(Duration::ZERO);
    for _ in 0..ROUNDS {
        bucket.set_weather(random.pick(&[
            Weather::Calm,
            Weather::Rough(100),
            Weather::Rough(25),
            Weather::BadListings(5),
        ]));
        let (continuous, seeds) =
            (first.back_up_continuously(bucket.place(), options.clone()).unwrap(), random.next_u64());
        let saved = std::thread::scope(|scope| {
            let savers = [
                scope.spawn(|| write_and_save(&first, seeds, || has_worked(continuous.wait(Duration::MAX)))),
                scope.spawn(|| write_and_save(&second, !seeds, || has_worked(second.backup(bucket.place())))),
            ];
            while savers.iter().any(|saver| !saver.is_finished()) {
                match prune(&backups) {
                    // The continuous backup has pruned it first.
                    Err(Error::Invalid { .. }) => {}
                    pruned => _ = has_worked(pruned),
                }
            }
            savers.map(|saver| saver.join().unwrap())
        });
        // No request may be sent across the jump of the clock. A backup begins only when the one before it
        // has ended.
        drop(continuous);
        let next = first.back_up_continuously(SimBucket::new(&env, 0).place(), options.clone()).unwrap();
        next.finish(Duration::MAX).unwrap();
        bucket.set_weather(Weather::Calm);
        env.advance(Duration::from_secs(80 * 60));
        backups.keep_newest(2).unwrap();
        let found = check(&env, &bucket);
        assert!(
            found[0] >= saved[0] && found[1] >= saved[1],
            "{saved:?} were saved, and {found:?} came back"
        );
    }
    LATE.fetch_add(bucket.traffic().late, Relaxed);
    DELETED.fetch_add(bucket.traffic().deleted, Relaxed);
    bucket.incomplete().map_or(Ok(Tally::default()), Err)
}

#[test]
fn no_listed_generation_is_ever_incomplete() {
    let campaign = Campaign { test: "buckets::", one: run };
    if !campaign.run_on_request() {
        campaign.run(0..by_depth(6, 60), None);
    }
    let (late, deleted) = (LATE.load(Relaxed), DELETED.load(Relaxed));
    println!("{late} requests arrived late, and {deleted} files were pruned");
    assert!(deleted > 0);
}
