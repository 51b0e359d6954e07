//! Transactions: locks, limits, long transactions, and commits that are awaited. The suite `model` checks
//! their answers.

use esker::testing::{SimEnv, steps};
use esker::{
    Atomic, Db, Durability, Error, Isolation, KeyspaceOptions, Readable, TransactionOptions, Writable,
    WriteBatch, WriteOptions,
};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Barrier};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20).open("store").unwrap()
}

fn impatient() -> TransactionOptions {
    TransactionOptions::new().timeout(Duration::from_millis(1))
}

#[test]
fn a_lock_is_held_until_its_transaction_ends_in_any_way() {
    let db = open(&SimEnv::new());
    let is_free = || match db.begin_with(impatient()).lock("k") {
        Err(Error::LockTimeout { key }) if key == b"k" => false,
        other => other.map(|()| true).unwrap(),
    };
    let ends: [fn(esker::Transaction); 3] = [
        drop,
        |tx| tx.commit().unwrap(),
        |tx| {
            tx.put("k", "v").unwrap();
            tx.commit().unwrap();
        },
    ];
    for end in ends {
        let holder = db.begin();
        holder.lock("k").and_then(|()| holder.lock("k")).unwrap();
        assert!(!is_free());
        end(holder);
        assert!(is_free());
    }
    let panics = || {
        db.transaction(|tx| tx.lock("k").and_then(|()| tx.put("k", "lost")).map(|()| panic!("in the body")))
    };
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(panics)).is_err());
    assert!(is_free());
    assert_eq!(db.get("k").unwrap().unwrap(), "v");
}

#[test]
fn one_side_of_a_deadlock_is_told_and_the_other_goes_on() {
    let (db, both) = (open(&SimEnv::new()), Barrier::new(2));
    let run = |first, second| {
        let tx = db.begin_with(TransactionOptions::new().timeout(Duration::MAX));
        tx.lock(first).unwrap();
        both.wait();
        tx.lock(second)
    };
    let results = std::thread::scope(|scope| {
        let other = scope.spawn(|| run("a", "b"));
        [run("b", "a"), other.join().unwrap()]
    });
    assert!(
        matches!(results, [Ok(()), Err(Error::Deadlock { .. })] | [Err(Error::Deadlock { .. }), Ok(())]),
        "{results:?}"
    );
}

#[test]
fn a_range_that_is_open_across_a_lock_reads_its_rest_at_the_new_snapshot() {
    let db = open(&SimEnv::new());
    (0..9u8).for_each(|n| db.put([n], "old").unwrap());
    let tx = db.begin();
    let mut range = tx.range(..);
    assert_eq!(range.nth(1).unwrap().unwrap().0, [1]);
    db.put([2], "new").unwrap();
    tx.lock("other").unwrap();
    assert_eq!(range.next().unwrap().unwrap().1, "new");
    db.put([0], "new").unwrap();
    assert!(matches!(tx.lock("third"), Err(Error::Conflict { key, .. }) if key == [0]));
}

#[test]
fn a_long_transaction_conflicts_only_with_writes_to_what_it_read() {
    let db = open(&SimEnv::new());
    let noise = || (0..15_000u32).for_each(|n| db.put(format!("noise/{n}"), "").unwrap());
    type Change = fn(&Db) -> esker::Result<()>;
    let changes: [(Change, bool); 5] = [
        (|db| db.put("range0", ""), false),
        (|db| db.put("key", ""), true),
        (|db| db.put("range/phantom", ""), true),
        (|db| db.delete_range("a".."l"), true),
        (|db| db.delete_range("range/p".."s"), true),
    ];
    for (change, conflicts) in changes {
        let tx = db.begin();
        tx.get("key").and_then(|_| tx.put("sum", tx.prefix("range/").count().to_string())).unwrap();
        // Another transaction makes the store keep the recent writes, which the noise then pushes out.
        db.update("other", |_| db.put("noise", "").ok().map(|()| "")).unwrap();
        change(&db).unwrap();
        noise();
        db.compact(..).unwrap();
        assert_eq!(matches!(tx.commit(), Err(Error::Conflict { .. })), conflicts);
    }
}

#[test]
fn a_closure_that_always_conflicts_ends_with_the_conflict() {
    let db = open(&SimEnv::new());
    let rival = || std::thread::scope(|scope| scope.spawn(|| db.put("k", "")).join().unwrap());
    let result = db.transaction_with(impatient(), |tx| tx.get("k").and(rival()).and(tx.put("l", "")));
    assert!(result.unwrap_err().to_string().starts_with("`k` in keyspace `default` has changed"));
    assert!(!db.contains_key("l").unwrap());
    assert_eq!(db.stats().snapshots, 0);
}

#[test]
fn a_write_past_the_transaction_does_not_repeat_itself() {
    let is_refused = |error: Error| error.to_string().contains("conflicts with itself");
    for isolation in [Isolation::Serializable, Isolation::Snapshot] {
        let db = open(&SimEnv::new());
        let options = TransactionOptions::new().isolation(isolation);
        let twice =
            db.transaction_with(options, |tx| tx.increment("n", 100, None).and(db.increment("n", 1, None)));
        assert!(twice.is_err_and(is_refused));
        assert_eq!(db.increment("n", 0, None).unwrap(), 1);
    }
    let db = open(&SimEnv::new());
    assert!(db.try_update("k", |_| db.put("k", "outside").map(|()| Some("inside"))).is_err_and(is_refused));
    // Each attempt takes another key, so only its conflict shows the repetition.
    (0..9).for_each(|job| db.put([job], "").unwrap());
    assert!(db.transaction(|tx| tx.pop_first().and(db.pop_first())).is_err_and(is_refused));
    assert_eq!(db.first().unwrap().unwrap().0, [2]);
}

#[test]
fn a_closure_may_create_what_it_misses_and_write_what_it_has_not_read_yet() {
    let db = open(&SimEnv::new());
    let attempts = db.transaction(|tx| {
        db.increment("attempts", 1, None)?;
        if tx.get("settings")?.is_none() {
            db.put("settings", "")?;
        }
        tx.increment("attempts", 0, None)
    });
    assert_eq!(attempts.unwrap(), 2);
}

#[test]
fn a_refused_write_leaves_the_rest_of_the_transaction() {
    let (db, other) = (open(&SimEnv::new()), open(&SimEnv::new()));
    let tx = db.begin();
    tx.put("kept", "").unwrap();
    assert!(matches!(tx.put(vec![0; 70_000], ""), Err(Error::KeyTooLong { .. })));
    assert!(matches!(tx.merge("k", ""), Err(Error::Invalid { option: "merge", .. })));
    assert!(matches!(tx.keyspace(&other).put("k", ""), Err(Error::Invalid { option: "keyspace", .. })));
    assert!(matches!(
        tx.keyspace(&other).range(..).next(),
        Some(Err(Error::Invalid { option: "keyspace", .. }))
    ));
    tx.commit().unwrap();
    assert_eq!(db.range(..).map(|pair| pair.unwrap().0).collect::<Vec<_>>(), ["kept"]);
}

#[test]
fn a_commit_has_the_durability_of_the_store_unless_no_keyspace_of_it_has_a_log() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).durability(Durability::Synced).open("store").unwrap();
    let cache = db.create_keyspace("cache", KeyspaceOptions::new().log(false)).unwrap();
    assert!(cache.insert_if_absent("k", "").unwrap() && db.insert_if_absent("synced", "").unwrap());
    let tx = db.begin();
    tx.put("buffered", "").and_then(|()| tx.commit_with(WriteOptions::new(Durability::Buffered))).unwrap();
    let after = open(&env.power_loss(esker::testing::CrashMode::LoseAll));
    assert!(after.contains_key("synced").unwrap() && !after.contains_key("buffered").unwrap());
}

#[test]
fn a_submitted_transaction_is_visible_and_unlocked_before_it_is_durable() {
    let env = SimEnv::new();
    let (db, synced) = (open(&env), WriteOptions::new(Durability::Synced));
    let is_durable = || open(&env.power_loss(esker::testing::CrashMode::LoseAll)).contains_key("k").unwrap();
    let (tx, late) = (db.begin(), db.begin());
    late.get("k").and_then(|_| late.put("late", "")).unwrap();
    tx.lock("k").and_then(|()| tx.put("k", "v")).unwrap();
    let commit = tx.submit(synced).unwrap();
    assert_eq!(db.get("k").unwrap().unwrap(), "v");
    db.begin_with(impatient()).lock("k").unwrap();
    assert!(commit.poll().is_none() && !is_durable());
    commit.wait().unwrap();
    assert!(is_durable());
    assert!(matches!(late.submit(synced), Err(Error::Conflict { .. })));
    assert!(!db.contains_key("late").unwrap());
    assert!(matches!(db.begin().submit(synced).unwrap().poll(), Some(Ok(()))));
}

#[test]
fn a_released_savepoint_leaves_its_writes_to_the_savepoint_before_it() {
    let db = open(&SimEnv::new());
    let tx = db.begin();
    tx.set_savepoint();
    tx.put("kept", "").and_then(|()| tx.release_savepoint()).unwrap();
    for key in ["outer", "inner"] {
        tx.set_savepoint();
        tx.put(key, "").unwrap();
    }
    tx.release_savepoint().unwrap();
    assert_eq!(tx.range(..).count(), 3);
    tx.rollback_to_savepoint().unwrap();
    assert!(matches!(tx.release_savepoint(), Err(Error::Invalid { option: "savepoint", .. })));
    tx.commit().unwrap();
    assert_eq!(db.range(..).map(|pair| pair.unwrap().0).collect::<Vec<_>>(), ["kept"]);
}

struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, SeqCst);
    }
}

#[test]
fn an_awaited_commit_wakes_its_task_with_the_result() {
    for fails in [false, true] {
        let env = SimEnv::new();
        let (db, flag) = (open(&env), Arc::new(Flag(AtomicBool::new(false))));
        let commit =
            db.submit(WriteBatch::new().put("k", "v"), WriteOptions::new(Durability::Synced)).unwrap();
        let (mut future, waker) = (std::pin::pin!(commit.into_future()), Waker::from(flag.clone()));
        assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() && !flag.0.load(SeqCst));
        if fails {
            env.fail_from(env.calls(), esker::testing::Fault::Stop);
        }
        assert_eq!(db.step_background().is_err(), fails);
        assert!(flag.0.load(SeqCst));
        assert!(
            matches!(future.poll(&mut Context::from_waker(&waker)), Poll::Ready(result) if result.is_err() == fails)
        );
    }
}

#[test]
fn pages_stay_inside_of_their_prefix() {
    let db = open(&SimEnv::new());
    ["a", "p/1", "p/2", "p/3", "z"].into_iter().for_each(|key| db.put(key, "").unwrap());
    let keys = |range: esker::Range| range.map(|pair| pair.unwrap().0).collect::<Vec<_>>();
    assert_eq!(keys(db.prefix("p/").after("")), ["p/1", "p/2", "p/3"]);
    assert_eq!(keys(db.prefix("p/").after("p/1").before("zz")), ["p/2", "p/3"]);
    assert!(keys(db.prefix("p/").after("q")).is_empty() && keys(db.prefix("p/").before("b")).is_empty());
    let mut begun = db.range(..);
    begun.nth(1).and(begun.next_back()).unwrap().unwrap();
    assert_eq!(keys(begun.after("a")), ["p/2", "p/3"]);
}

#[test]
fn transactions_that_drain_a_queue_do_not_step_over_earlier_deletes() {
    let db = open(&SimEnv::new());
    (0..3000u32).for_each(|n| db.put(n.to_be_bytes(), "").unwrap());
    let pop = |tx: &mut esker::Transaction| tx.range(..).next().map(|pair| tx.delete(pair?.0)).transpose();
    while db.transaction(pop).unwrap().is_some() {}
    assert!(db.stats().deletes_passed < 3000 * 50, "{}", db.stats().deletes_passed);
}

#[test]
fn many_ranges_conflict_exactly_with_the_writes_inside_of_them() {
    let db = open(&SimEnv::new());
    let key = |n: u16| n.to_be_bytes();
    for written in [0, 9, 10, 14, 15, 17, 18, 19, 20, 9990, 9997, 9998, 20_000] {
        let tx = db.begin();
        for n in (1..1000).rev().step_by(2).map(|n| n * 10) {
            tx.range(key(n + 3)..key(n + 8)).chain(tx.range(key(n)..key(n + 5))).for_each(drop);
        }
        tx.range(..).after(key(19_999)).before(key(20_001)).for_each(drop);
        db.update("other", |old| Some([old.unwrap_or_default(), b"."].concat())).unwrap();
        let other = db.begin();
        other
            .get("x")
            .and_then(|_| db.put("y", ""))
            .and_then(|()| other.put("x", ""))
            .and_then(|()| other.commit())
            .unwrap();
        (0..10).for_each(|_| db.put("noise", "").unwrap());
        db.put(key(written), "").unwrap();
        let is_inside = (written % 20 >= 10 && written % 10 < 8) || written == 20_000;
        assert_eq!(tx.put("done", "").and_then(|()| tx.commit()).is_err(), is_inside, "{written}");
    }
}

#[test]
fn a_slow_update_gets_its_turn_among_quick_ones() {
    let (db, is_done) = (open(&SimEnv::new()), AtomicBool::new(false));
    let quick = std::thread::scope(|scope| {
        let quick = scope.spawn(|| {
            (0..2_000_000)
                .take_while(|_| !is_done.load(SeqCst))
                .filter_map(|_| db.update("k", |_| Some("quick")).unwrap())
                .count()
        });
        while !db.contains_key("k").unwrap() {}
        let slow = |_: Option<&[u8]>| {
            std::thread::sleep(Duration::from_millis(20));
            Some("slow")
        };
        db.update("k", slow).unwrap();
        is_done.store(true, SeqCst);
        quick.join().unwrap()
    });
    assert!(quick < 2_000_000, "the slow update waited for the end of the others");
}

#[test]
fn a_released_lock_wakes_one_waiter() {
    let db = open(&SimEnv::new());
    let take_turns = || {
        for _ in 0..10 {
            let tx = db.begin_with(TransactionOptions::new().timeout(Duration::MAX));
            tx.lock("k").unwrap();
            std::thread::sleep(Duration::from_micros(50));
        }
        steps()
    };
    let sleeps: u64 = std::thread::scope(|scope| {
        [(); 40].map(|()| scope.spawn(take_turns)).map(|thread| thread.join().unwrap()).iter().sum()
    });
    assert!(sleeps <= 2 * 400, "{sleeps} sleeps for 400 locks");
}

/// The search for conflicts reads a table, which shows the other thread that it has begun.
#[test]
fn writers_pass_a_long_commit_which_searches_once_and_misses_none_of_them() {
    const READS: u32 = 20_000;
    for meddles in [false, true] {
        let env = SimEnv::new();
        let builder = Db::builder().env(Arc::new(env.clone())).table_io(esker::options::TableIo::Pread);
        let (db, is_done) = (builder.open("store").unwrap(), AtomicBool::new(false));
        let tx = db.begin();
        (0..READS).for_each(|n| drop(tx.get((2 * n).to_be_bytes())));
        db.ingest(|writer| (0..READS).try_for_each(|n| writer.put((2 * n + 1).to_be_bytes(), ""))).unwrap();
        let (mut noise, calls) = (WriteBatch::new(), env.calls());
        (0..9000).for_each(|_| _ = noise.delete("noise"));
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                while env.calls() == calls {
                    std::thread::yield_now();
                }
                db.put(if meddles { [0; 4] } else { [9; 4] }, "").unwrap();
                let was_first = !db.contains_key("sum").unwrap();
                (0..10)
                    .take_while(|_| !is_done.load(SeqCst))
                    .for_each(|_| db.write_with(&noise, WriteOptions::default()).unwrap());
                was_first
            });
            let before = steps();
            let committed = tx.put("sum", "").and_then(|()| tx.commit());
            is_done.store(true, SeqCst);
            assert!(steps() - before < u64::from(READS) + 100, "{} steps", steps() - before);
            let was_first = writer.join().unwrap();
            assert!(
                if meddles { !was_first || committed.is_err() } else { committed.is_ok() },
                "{committed:?}"
            );
        });
    }
}
