//! Transactions that take long, and commits that are larger than memory.

use crate::ordered_key as key;
use esker::changes::ChangeKind;
use esker::testing::SimEnv;
use esker::{
    Atomic, Db, Durability, Error, Isolation, KeyspaceOptions, Readable, TransactionOptions, Writable,
    WriteBatch,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

/// Runs `work` while another thread calls `write` with ascending numbers.
fn beside<T>(write: impl Fn(u64) + Sync, work: impl FnOnce(&AtomicU64) -> T) -> T {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, SeqCst);
        }
    }
    let (is_done, written) = (AtomicBool::new(false), AtomicU64::new(0));
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(SeqCst) {
                write(written.load(SeqCst));
                written.fetch_add(1, SeqCst);
            }
        });
        let _stop = Stop(&is_done);
        work(&written)
    })
}

/// Waits until two more writes are done, so that one of them began after this call. Gives up if the writer is
/// held up.
fn let_writer_in(written: &AtomicU64) {
    let before = written.load(SeqCst);
    let _ = (0..50).find(|_| {
        thread::sleep(Duration::from_millis(1));
        written.load(SeqCst) > before + 1
    });
}

fn patient(isolation: Isolation) -> TransactionOptions {
    TransactionOptions::new().isolation(isolation).timeout(Duration::from_secs(120))
}

#[test]
fn a_transaction_that_would_always_lose_gets_its_turn() {
    for isolation in [Isolation::Serializable, Isolation::Snapshot] {
        let (db, mut attempts) = (Db::in_memory().unwrap(), 0);
        let total = beside(
            |i| db.put(key(i % 2), key(i)).unwrap(),
            |written| {
                db.transaction_with(patient(isolation), |tx| {
                    attempts += 1;
                    let count = tx.range(..).count();
                    tx.delete_range(..)?;
                    let_writer_in(written);
                    Ok::<_, Error>(count)
                })
            },
        );
        assert!(total.unwrap() <= 2 && attempts < 20, "{attempts} attempts");
    }
}

#[test]
fn a_transaction_that_reads_other_keys_each_time_gets_its_keyspaces() {
    let (db, mut attempts) = (Db::in_memory().unwrap(), 0);
    let other = db.create_keyspace("other", KeyspaceOptions::new()).unwrap();
    let hot = AtomicU64::new(0);
    let done = beside(
        |_| db.put(key(hot.load(SeqCst)), "").unwrap(),
        |written| {
            db.transaction_with(patient(Isolation::Serializable), |tx| {
                attempts += 1;
                tx.get(key(hot.fetch_add(1, SeqCst) + 1))?;
                // The writer of the old key may be waiting. This one is free, unless the whole keyspace is
                // claimed.
                let no_stall = esker::WriteOptions::default().no_stall(true);
                let put = |keyspace: &esker::Keyspace| keyspace.with(no_stall).put(key(hot.load(SeqCst)), "");
                let (here, there) =
                    thread::scope(|scope| scope.spawn(|| (put(&db), put(&other))).join().unwrap());
                assert!(there.is_ok() && matches!(here, Ok(()) | Err(Error::Busy { .. })));
                let_writer_in(written);
                tx.put("done", "")
            })
        },
    );
    assert!(done.is_ok() && (2..20).contains(&attempts), "{attempts} attempts");
}

#[test]
fn a_transaction_with_its_turn_and_holders_of_locks_let_each_other_finish() {
    let db = Db::in_memory().unwrap();
    let locked_add = |_| {
        db.transaction_with(patient(Isolation::Serializable), |tx| {
            tx.lock("lock").and_then(|()| tx.increment("n", 1, None))
        })
        .unwrap();
    };
    let added = beside(locked_add, |written| {
        for _ in 0..5 {
            db.transaction_with(patient(Isolation::Serializable), |tx| {
                tx.get("n")?;
                let_writer_in(written);
                tx.lock("lock").and_then(|()| tx.increment("n", 1 << 32, None))
            })
            .unwrap();
        }
        5
    });
    assert_eq!(db.increment("n", 0, None).unwrap() >> 32, added);
}

fn small(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20).open("/db").unwrap()
}

/// The numbers up to `count`, in a scattered order.
fn scattered(count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(move |i| i * 7919 % count)
}

#[test]
fn a_large_transaction_reads_its_writes_and_commits_beside_a_writer() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::builder().memory_budget(1 << 20).open(dir.path()).unwrap();
    let other = db.create_keyspace("other", KeyspaceOptions::new()).unwrap();
    db.put([0xff; 3], "deleted").unwrap();
    let mut feed = db.changes(db.keep_changes("feed").unwrap()).unwrap().only(&db, "").unwrap();
    let (before, tx) = (db.snapshot(), db.begin());
    tx.delete_range(..).unwrap();
    scattered(30_000).for_each(|i| tx.put(key(i), key(i).repeat(12)).unwrap());
    tx.set_savepoint();
    scattered(30_000).for_each(|i| tx.put(key(i + 15_000), [0; 50]).unwrap());
    tx.rollback_to_savepoint().unwrap();
    tx.keyspace(&other).put("too", "").unwrap();
    assert!(tx.range(..).rev().map(|pair| pair.unwrap().1).eq((0..30_000).rev().map(|i| key(i).repeat(12))));
    beside(|i| other.put(key(i), "").unwrap(), |_| tx.commit().unwrap());

    assert!(db.range(..).map(|pair| pair.unwrap().1).eq((0..30_000).map(|i| key(i).repeat(12))));
    assert!(other.contains_key("too").unwrap() && before.len().unwrap() == 1);
    assert_eq!(feed.try_next().unwrap().unwrap().changes[0].kind, ChangeKind::Ingested);
    db.put(key(0), "later").and_then(|()| db.compact(..)).and_then(|()| db.close()).unwrap();
    assert!(
        std::fs::read_dir(dir.path()).unwrap().all(|entry| entry
            .unwrap()
            .path()
            .extension()
            .is_none_or(|end| end != "spill"))
    );
    let db = Db::open(dir.path()).unwrap();
    assert!(db.get(key(0)).unwrap().unwrap() == "later" && db.verify().unwrap().is_intact());
}

#[test]
fn a_large_batch_expires_as_one_write_and_is_refused_only_where_it_must_not_wait() {
    let (env, hour) = (SimEnv::new(), Duration::from_secs(3600));
    let db = small(&env);
    db.set_options(KeyspaceOptions::new().ttl(hour)).and_then(|()| db.put("older", "")).unwrap();
    env.advance(hour / 2);
    let mut batch = WriteBatch::new();
    scattered(100).for_each(|i| _ = batch.put(key(i), [1; 10_000]));
    assert!(matches!(db.submit(&batch, Default::default()), Err(Error::BatchTooLarge { .. })));
    db.write(batch, Durability::Buffered).unwrap();
    env.advance(hour * 3 / 4);
    assert_eq!((db.len().unwrap(), small(&env.kill()).len().unwrap()), (100, 100));
    env.advance(hour / 2);
    assert_eq!(db.len().unwrap(), 0);
}

#[test]
fn a_transaction_that_conflicts_with_itself_lets_others_write() {
    let (db, is_seen) = (Db::in_memory().unwrap(), AtomicBool::new(false));
    let mut attempts = 0;
    let done = beside(
        |i| db.put(key(i), "").unwrap(),
        |written| {
            let mut before = 0;
            db.transaction_with(patient(Isolation::Serializable), |tx| {
                attempts += 1;
                tx.get("own")?;
                if attempts <= 20 {
                    before = written.load(SeqCst);
                }
                is_seen.store(written.load(SeqCst) > before + 3, SeqCst);
                if !is_seen.load(SeqCst) {
                    // A put would be refused when it comes again.
                    db.ingest(|writer| writer.put("own", ""))?;
                }
                tx.put("done", "")
            })
        },
    );
    assert!(done.is_ok() && attempts > 20);
}

#[test]
fn a_transaction_of_many_spills_reads_them_and_rolls_back_into_them() {
    let env = SimEnv::new();
    let db = small(&env);
    let tx = db.begin();
    for i in 0..110 {
        if i == 20 {
            tx.set_savepoint();
        }
        tx.put(key(i % 50), key(i).repeat(40_000)).unwrap();
    }
    assert!(tx.get(key(5)).unwrap().unwrap().starts_with(&key(105)));
    tx.rollback_to_savepoint().and_then(|()| tx.put(key(21), key(21))).and_then(|()| tx.commit()).unwrap();
    assert!(db.range(..).map(|pair| pair.unwrap().1[..8].to_vec()).eq((0..20).chain([21]).map(key)));
}

/// The memory of this process that no file backs, in MiB.
#[cfg(target_os = "linux")]
fn anonymous_memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<u64>().unwrap() >> 10
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "writes 2 GB, and measures the whole process: run it alone"]
fn five_million_pairs_commit_at_once() {
    const PAIRS: u64 = 5_000_000;
    let value = |i: u64| key(i.wrapping_mul(0x9e37_79b9_7f4a_7c15)).repeat(12);
    for kind in ["transaction", "batch"] {
        let dir = tempfile::tempdir().unwrap();
        let open = || Db::builder().memory_budget(256 << 20).open(dir.path()).unwrap();
        let (db, peak, began) = (open(), AtomicU64::new(0), std::time::Instant::now());
        let watch = |_| {
            peak.fetch_max(anonymous_memory(), SeqCst);
            thread::sleep(Duration::from_millis(5));
        };
        beside(watch, |_| {
            if kind == "batch" {
                let mut batch = WriteBatch::new();
                scattered(PAIRS).for_each(|i| _ = batch.put(key(i), value(i)));
                db.write(batch, Durability::Buffered).map(drop)
            } else {
                db.transaction(|tx| scattered(PAIRS).try_for_each(|i| tx.put(key(i), value(i))))
            }
            .unwrap()
        });
        let peak = peak.into_inner();
        println!("{kind}: {PAIRS} pairs in {:.1?}, at most {peak} MiB of memory", began.elapsed());
        // A batch is in the program's memory before the store sees it.
        assert!(kind == "batch" || peak <= 256, "{peak} MiB");
        db.close().unwrap();
        assert!(open().range(..).map(|pair| pair.unwrap().1).eq((0..PAIRS).map(value)));
    }
}
