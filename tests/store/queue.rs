//! Queues, stacks and caches: deleted entries must not slow down later reads. The tests count the deleted
//! entries that reads step over.

use esker::layers::random::Random;
use esker::testing::SimEnv;
use esker::{Db, KeyspaceOptions};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const JOBS: u64 = 20_000;

/// A store whose background work never runs, so that every delete stays where it is.
fn open() -> Db {
    Db::builder().env(Arc::new(SimEnv::new())).open("/store").unwrap()
}

fn number(key: &[u8]) -> u64 {
    u64::from_be_bytes(key.try_into().unwrap())
}

/// How many deleted entries `what` steps over on average, if it repeats an operation `times` times.
fn steps(db: &Db, times: u64, what: impl FnOnce()) -> u64 {
    let before = db.stats().deletes_passed;
    what();
    (db.stats().deletes_passed - before).div_ceil(times)
}

#[test]
fn a_queue_is_popped_as_fast_at_its_end_as_at_its_beginning() {
    for place in ["memtable", "tables"] {
        let db = open();
        (0..JOBS).for_each(|i| db.put(i.to_be_bytes(), "job").unwrap());
        let held = db.snapshot();
        let passed = steps(&db, JOBS, || {
            for i in 0..JOBS {
                let (key, _) = db.first().unwrap().unwrap();
                assert_eq!(number(&key), i);
                db.delete(&key).unwrap();
                // Producers go on meanwhile.
                db.put((JOBS + i).to_be_bytes(), "job").unwrap();
                if place == "tables" && i % 5000 == 4999 {
                    db.flush().unwrap();
                }
            }
        });
        assert!(passed <= 40, "{place}: {passed} deleted entries are stepped over for each job");
        assert_eq!(held.range(..).count() as u64, JOBS);
        let passed = steps(&db, 100, || (0..100).for_each(|_| assert!(held.range(..).next().is_some())));
        assert!(passed <= 40, "{place}: {passed} for each look through the snapshot");
    }
}

#[test]
fn an_open_cursor_keeps_keys_that_later_scans_find_deleted() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).open("/store").unwrap();
    (0..100u8).for_each(|key| db.put([key], "old").unwrap());
    db.flush().unwrap();
    let lifetime = std::time::Duration::from_secs(1);
    db.delete([0]).unwrap();
    (1..100u8).for_each(|key| db.put_expiring([key], "new", lifetime).unwrap());
    let open = [db.range(..), db.range([1]..)];
    env.advance(2 * lifetime);
    // This turns the expired entries into deletes.
    db.flush().unwrap();
    assert_eq!(db.range(..).count(), 0);
    assert_eq!(open.map(Iterator::count), [99, 99]);
}

#[test]
fn a_queue_with_random_keys_is_popped_as_fast() {
    let (db, mut random) = (open(), Random::new(1));
    for round in 0..4 {
        let passed = steps(&db, JOBS / 2, || {
            for _ in 0..JOBS / 2 {
                let key = random.next_u64().to_be_bytes();
                db.put(key, "job").unwrap();
                assert_eq!(db.first().unwrap().unwrap().0, key);
                db.delete(key).unwrap();
            }
        });
        assert!(passed <= 100, "round {round}: {passed} deleted entries are stepped over for each job");
    }
}

#[test]
fn dozens_of_queues_share_a_keyspace() {
    const QUEUES: u64 = 50;
    let db = open();
    // Old deletes in many other places must not slow down the queues.
    for place in 0..1000u64 {
        (0..100u64)
            .for_each(|i| db.delete([&[0], &place.to_be_bytes()[..], &i.to_be_bytes()].concat()).unwrap());
        db.put([&[0], &place.to_be_bytes()[..], b"~"].concat(), "left").unwrap();
    }
    assert_eq!(db.range(..).count(), 1000);
    let job = |queue: u64, i: u64| [&[1], &queue.to_be_bytes()[..], &i.to_be_bytes()].concat();
    let jobs = JOBS / QUEUES;
    (0..JOBS).for_each(|n| db.put(job(n % QUEUES, n / QUEUES), "job").unwrap());
    let passed = steps(&db, JOBS, || {
        for i in 0..jobs {
            for queue in 0..QUEUES {
                let (key, _) = db.range(job(queue, 0)..job(queue, jobs)).next().unwrap().unwrap();
                assert_eq!(key, job(queue, i));
                db.delete(&key).unwrap();
            }
        }
    });
    assert!(passed <= 40, "{passed} deleted entries are stepped over for each job");
}

#[test]
fn a_stack_and_an_empty_store_are_as_fast() {
    let db = open();
    (0..JOBS).for_each(|i| db.put(i.to_be_bytes(), "item").unwrap());
    let passed = steps(&db, JOBS, || {
        for i in (0..JOBS).rev() {
            let (key, _) = db.last().unwrap().unwrap();
            assert_eq!(number(&key), i);
            db.delete(&key).unwrap();
        }
    });
    assert!(passed <= 40, "{passed} for each item popped");
    let passed = steps(&db, 1000, || {
        for i in 0..1000u64 {
            assert!(db.first().unwrap().is_none() && db.last().unwrap().is_none());
            assert_eq!(db.range(..).count(), 0);
            // What is pushed again is found, and popped again.
            db.put((i % 7).to_be_bytes(), "again").unwrap();
            assert_eq!(number(&db.last().unwrap().unwrap().0), i % 7);
            db.delete((i % 7).to_be_bytes()).unwrap();
        }
    });
    assert!(passed <= 100, "{passed} for each push and pop");
}

#[test]
fn what_is_left_between_deletes_is_counted_without_them() {
    let db = open();
    (0..JOBS).for_each(|i| db.put(i.to_be_bytes(), "session").unwrap());
    (0..JOBS).filter(|i| i % 1000 != 0).for_each(|i| db.delete(i.to_be_bytes()).unwrap());
    assert_eq!(db.range(..).count() as u64, JOBS / 1000);
    let passed = steps(&db, 100, || {
        for _ in 0..50 {
            assert_eq!(db.range(..).count() as u64, JOBS / 1000);
            assert_eq!(db.range(..).rev().count() as u64, JOBS / 1000);
        }
    });
    assert!(passed <= 16 * JOBS / 1000, "{passed} for each count");
}

#[test]
fn a_queue_with_several_consumers_gives_each_job_once() {
    let db = Db::builder()
        .env(Arc::new(SimEnv::new()))
        .keyspace_defaults(KeyspaceOptions::new())
        .open("/store")
        .unwrap();
    let (taken, turn) = (AtomicU64::new(0), std::sync::Mutex::new(()));
    let passed = steps(&db, JOBS, || {
        std::thread::scope(|scope| {
            scope.spawn(|| (0..JOBS).for_each(|i| db.put(i.to_be_bytes(), "job").unwrap()));
            for _ in 0..3 {
                scope.spawn(|| {
                    while taken.load(Ordering::Relaxed) < JOBS {
                        // All consumers look at the first job at any time, but only one at a time takes it.
                        let _ = db.first().unwrap();
                        let _one = turn.lock().unwrap();
                        if let Some((key, _)) = db.first().unwrap() {
                            assert_eq!(
                                number(&key),
                                taken.fetch_add(1, Ordering::Relaxed),
                                "none is skipped"
                            );
                            db.delete(&key).unwrap();
                        }
                    }
                });
            }
        });
    });
    assert!(passed <= 400, "{passed} for each job");
}
