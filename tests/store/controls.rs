//! What a program controls: compactions, the log, ingests, expiries, feeds, and memory shared by many stores.

use crate::ordered_key as key;
use esker::changes::ChangeKind;
use esker::env::Env;
use esker::hooks::{CompactionFilter, FilterDecision};
use esker::memory::Pool;
use esker::operator::Counter;
use esker::options::ByLevel;
use esker::testing::{CrashMode, SimEnv};
use esker::{Atomic, Db, Durability, Error, KeyspaceOptions, Readable, Writable, WriteBatch, WriteOptions};
use esker_tests::block_on;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20).segment_bytes(4096).open("/db").unwrap()
}

fn settle(db: &Db) {
    while db.step_background().unwrap() {}
}

#[test]
fn paused_compactions_neither_run_nor_stop_writers() {
    let db = open(&SimEnv::new());
    db.pause_compaction().unwrap();
    db.set_options(KeyspaceOptions::new().block_bytes(512)).unwrap();
    for round in 0..100 {
        (0..3).for_each(|i| db.with(WriteOptions::default().no_stall(true)).put(key(i), key(round)).unwrap());
        db.flush().unwrap();
        settle(&db);
    }
    assert_eq!((db.stats().compactions, db.stats().keyspaces[0].entries), (0, 300));
    db.resume_compaction().unwrap();
    assert!(db.is_stalled());
    assert_eq!(db.stats().keyspaces[0].stall, Some("L0 has too many runs"));
    settle(&db);
    let own = &db.stats().keyspaces[0];
    assert_eq!(
        (own.flushes, own.compactions, own.is_compacting, own.stall),
        (100, db.stats().compactions, false, None)
    );
    assert!(!db.is_stalled() && db.stats().keyspaces[0].entries < 30);
}

/// Notes the levels that it is asked for, and removes what is marked once it is told to.
#[derive(Default)]
struct Late(Mutex<(bool, Vec<usize>)>);

impl CompactionFilter for Late {
    fn name(&self) -> &str {
        "late"
    }

    fn filter_at(&self, level: usize, _key: &[u8], value: &[u8]) -> FilterDecision {
        let (removes, levels) = &mut *self.0.lock().unwrap();
        levels.push(level);
        if *removes && value == b"marked" { FilterDecision::Remove } else { FilterDecision::Keep }
    }

    fn max_table_age(&self) -> Option<Duration> {
        Some(HOUR)
    }
}

#[test]
fn a_filter_sees_old_tables_again_and_knows_their_level() {
    let (env, filter) = (SimEnv::new(), Arc::new(Late::default()));
    let db = open(&env);
    db.set_options(KeyspaceOptions::new().filter(filter.clone())).unwrap();
    db.put("a", "marked").and_then(|()| db.put("b", "")).and_then(|()| db.compact(..)).unwrap();
    *filter.0.lock().unwrap() = (true, Vec::new());
    env.advance(HOUR / 2);
    settle(&db);
    assert_eq!(db.len().unwrap(), 2);
    for _ in 0..2 {
        env.advance(HOUR / 2);
        settle(&db);
    }
    let level = db.view().unwrap().tables()[0].level;
    assert_eq!((db.len().unwrap(), &filter.0.lock().unwrap().1), (1, &vec![level; 2]));
}

#[test]
fn an_unlogged_write_survives_a_close_and_a_checkpoint_but_no_crash() {
    let (env, unlogged) = (SimEnv::new(), WriteOptions::default().unlogged(true));
    let db = open(&env);
    db.put("a", "logged")
        .and_then(|()| db.with(unlogged).put("a", "unlogged"))
        .and_then(|()| db.put("b", ""))
        .unwrap();
    let crashed = open(&env.kill());
    assert!(crashed.get("a").unwrap().unwrap() == "logged" && crashed.contains_key("b").unwrap());

    let env = SimEnv::new();
    let db = open(&env);
    db.with(unlogged).put("a", "unlogged").and_then(|()| db.checkpoint("/copy")).unwrap();
    assert!(Db::builder().env(Arc::new(env.clone())).open("/copy").unwrap().contains_key("a").unwrap());
    let synced = db.with(WriteOptions::new(Durability::Synced).unlogged(true)).put("c", "");
    assert!(matches!(synced, Err(Error::Invalid { option: "durability", .. })));
    db.with(unlogged).put("b", "").and_then(|()| db.close()).unwrap();
    assert_eq!(open(&env.power_loss(CrashMode::LoseAll)).len().unwrap(), 2);
}

#[test]
fn an_ingest_takes_deletes_operands_and_expiries() {
    for format in ["dict", "block", "plain"] {
        let (env, options) = (SimEnv::new(), KeyspaceOptions::new().format(ByLevel::all(format.to_owned())));
        let db = open(&env);
        db.set_options(options.clone()).unwrap();
        let sums = db.create_keyspace("sums", options.merge_operator(Arc::new(Counter))).unwrap();
        db.put("deleted", "")
            .and_then(|()| db.put("expiring", "old"))
            .and_then(|()| sums.merge("n", Counter::encode(1)))
            .unwrap();
        let before = db.snapshot();
        db.ingest(|writer| {
            assert!(matches!(writer.merge("a", ""), Err(Error::Invalid { option: "merge", .. })));
            writer.delete("deleted")?;
            writer.put_expiring("expiring", vec![1; 20_000], HOUR)
        })
        .unwrap();
        (0..2).for_each(|_| _ = sums.ingest(|writer| writer.merge("n", Counter::encode(10))).unwrap());
        assert_eq!(before.keyspace(&sums).get("n").unwrap().and_then(Counter::decode), Some(1));
        assert_eq!((db.len().unwrap(), db.get("expiring").unwrap().unwrap().len()), (1, 20_000));
        env.advance(HOUR);
        assert_eq!(db.get("expiring").unwrap(), None);
        let db = open(&env.power_loss(CrashMode::LoseAll));
        for _ in 0..2 {
            let sums = db.keyspace("sums").unwrap();
            assert_eq!((db.len().unwrap(), sums.get("n").unwrap().and_then(Counter::decode)), (0, Some(21)));
            db.compact(..).and_then(|()| sums.compact(..)).unwrap();
        }
    }
}

#[test]
fn closures_return_the_programs_own_error() {
    let db = Db::in_memory().unwrap();
    let failures: [Result<(), Box<dyn std::error::Error>>; 2] = [
        db.try_transaction(|tx| tx.put("a", "").map_err(Into::into).and(Err("mine".into()))),
        db.try_update::<&str, _>("a", |_| Err("mine".into())).map(drop),
    ];
    assert!(
        failures.iter().all(|failure| failure.as_ref().unwrap_err().to_string() == "mine")
            && db.is_empty().unwrap()
    );
}

#[test]
fn a_counter_keeps_its_first_expiry_until_that_is_changed() {
    let env = SimEnv::new();
    let db = open(&env);
    let count = || db.increment("hits", 2, Some(HOUR.into())).unwrap();
    assert_eq!((count(), env.advance(HOUR / 2), count(), env.advance(HOUR / 2), count()), (2, (), 4, (), 2));
    assert!(db.set_expiry("hits", Some((2 * HOUR).into())).unwrap() && !db.set_expiry("none", None).unwrap());
    assert_eq!((env.advance(HOUR), count(), db.set_expiry("hits", None).unwrap()), ((), 4, true));
    assert_eq!((env.advance(9 * HOUR), count()), ((), 6));
    db.put("text", "one").unwrap();
    for refused in [db.increment("text", 1, None), db.increment("hits", i64::MAX, None)] {
        assert!(matches!(refused, Err(Error::Invalid { option: "increment", .. })));
    }
}

#[test]
fn len_scans_only_what_no_table_can_count() {
    let db = open(&SimEnv::new());
    for run in 0..4 {
        (0..500).for_each(|i| db.put(key(run * 1000 + i), "").unwrap());
        db.flush().unwrap();
    }
    db.pause_compaction().unwrap();
    let snapshot = db.snapshot();
    assert_eq!((db.len().unwrap(), db.approximate_len().unwrap()), (2000, 2000));
    db.put(key(700), "")
        .and_then(|()| db.delete(key(1001)))
        .and_then(|()| db.delete_range(key(2400)..key(2600)))
        .unwrap();
    for _ in 0..2 {
        assert_eq!(
            (db.len().unwrap(), snapshot.len().unwrap(), db.approximate_len().unwrap()),
            (1900, 2000, 2000)
        );
        db.flush().unwrap();
    }
    // A table that knows its number is not read, so damage in its data does not show.
    let env = SimEnv::new();
    let db = open(&env);
    db.ingest(|writer| (0..5000).try_for_each(|i| writer.put(key(i), key(i))))
        .and_then(|_| db.close())
        .unwrap();
    let (table, len) = env.files().into_iter().find(|(path, _)| path.ends_with(".sst")).unwrap();
    env.flip(table, len / 4, 1).unwrap();
    let db = open(&env);
    assert!(db.len().unwrap() == 5000 && db.range(..).any(|pair| pair.is_err()));
}

#[test]
fn a_subscription_beyond_its_limit_loses_its_changes_and_frees_the_log() {
    let env = SimEnv::new();
    let kept = || {
        env.files().into_iter().filter(|(path, _)| path.contains("kept-log")).map(|(_, len)| len).sum::<u64>()
    };
    let db = open(&env);
    db.keep_changes("slow")
        .and_then(|_| db.limit_changes("slow", Some(40_000)))
        .and_then(|()| db.close())
        .unwrap();
    let db = open(&env);
    let write =
        |count| (0..count).try_for_each(|i| db.put(key(i), [0; 1000])).and_then(|()| db.flush()).unwrap();
    write(20);
    assert!(
        kept() > 10_000
            && db.keep_changes("slow").is_ok()
            && db.subscriptions().unwrap()[0].limit == Some(40_000)
    );
    write(60);
    assert_eq!(kept(), 0);
    let db = open(&env.power_loss(CrashMode::LoseAll));
    assert!(db.keep_changes("slow").unwrap_err().to_string().contains("exceeded its limit"));
    assert!(matches!(db.changes(1), Err(Error::ChangesGone { .. })));
    assert!(db.release_changes("slow").unwrap() && db.keep_changes("slow").is_ok());
    assert_eq!(db.subscriptions().unwrap()[0].limit, None);
}

#[test]
fn an_awaited_feed_gets_every_write_and_ends_with_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::builder().segment_bytes(4096).open(dir.path()).unwrap();
    let (done, finished) = std::sync::mpsc::channel();
    thread::scope(|scope| {
        for (mut feed, step) in [(db.changes(1).unwrap(), 1), (db.watch("even").unwrap(), 2)] {
            let done = done.clone();
            scope.spawn(move || {
                for i in (0..400).step_by(step) {
                    // A future that is dropped loses nothing.
                    let at_once = pin!(feed.next_async()).poll(&mut Context::from_waker(std::task::Waker::noop()));
                    let batch = if let Poll::Ready(batch) = at_once { batch } else { block_on(feed.next_async()) };
                    assert!(matches!(&batch.unwrap().unwrap().changes[0].kind, ChangeKind::Put { value, .. } if *value == key(i)));
                }
                done.send(()).unwrap();
                assert!(block_on(feed.next_async()).is_none());
            });
        }
        drop(done);
        (0..400).for_each(|i| db.put(["even", "odd"][i as usize % 2], key(i)).unwrap());
        assert_eq!(finished.iter().take(2).count(), 2);
        db.close().unwrap();
    });
}

#[test]
fn stores_of_a_pool_share_its_memory_and_its_threads_but_no_blocks() {
    let (dir, budget) = (tempfile::tempdir().unwrap(), 4 << 20);
    let pool = Pool::new(budget, 2).unwrap();
    let block = KeyspaceOptions::new().format(ByLevel::all("block".to_owned()));
    let open = |n: u64| {
        Db::builder()
            .pool(&pool)
            .keyspace_defaults(block.clone())
            .open(dir.path().join(n.to_string()))
            .unwrap()
    };
    let stores: Vec<Db> = (0..16).map(open).collect();
    // No store reaches a limit of its own, and all have tables with the same numbers.
    for i in 0..1000 {
        stores.iter().zip(0..).for_each(|(db, n)| db.put(key(i), [n; 400]).unwrap());
        assert!(pool.used_bytes() < budget as u64 * 3 / 5);
    }
    stores[0].clone().close().unwrap();
    for (db, n) in stores.iter().zip(0..).skip(1) {
        let mut batch = WriteBatch::new();
        batch.put(key(0), [n; 400]);
        block_on(db.submit(&batch, WriteOptions::new(Durability::Synced)).unwrap().into_future()).unwrap();
        assert!((0..1000).all(|i| db.get(key(i)).unwrap().unwrap() == [n; 400]));
    }
    assert!(pool.used_bytes() < budget as u64);
    let reopened = open(0);
    drop((stores, pool));
    (1000..4000).for_each(|i| reopened.put(key(i), [0; 1000]).unwrap());
    assert_eq!(reopened.len().unwrap(), 4000);
}

#[test]
fn a_store_keeps_to_its_own_budget_within_a_pool() {
    let (dir, pool) = (tempfile::tempdir().unwrap(), Pool::new(64 << 20, 2).unwrap());
    let db = Db::builder().pool_with_budget(&pool, 1 << 20).open(dir.path()).unwrap();
    for i in 0..3000 {
        db.put(key(i), [0; 1000]).unwrap();
        assert!(pool.used_bytes() < 1 << 20);
    }
}

#[test]
fn a_store_that_cannot_flush_does_not_stop_its_pool() {
    let (pool, envs) = (
        Pool::new(1 << 20, 1).unwrap(),
        [(); 2].map(|()| SimEnv::new().with_background(esker::env::Background::Threads)),
    );
    let [broken, sound] =
        envs.each_ref().map(|env| Db::builder().env(Arc::new(env.clone())).pool(&pool).open("/db").unwrap());
    envs[0].remove_dir_all("/db".as_ref()).unwrap();
    assert!((0..100_000).any(|i| broken.put(key(i), [0; 1000]).is_err()));
    (0..3000).for_each(|i| sound.put(key(i), [0; 1000]).unwrap());
}

#[test]
fn each_key_of_a_conditional_write_counts_from_its_own_number() {
    let db = open(&SimEnv::new());
    db.put("b", "").unwrap();
    let (snapshot, options, mut batch) = (db.snapshot(), WriteOptions::default(), WriteBatch::new());
    db.put("a", "").unwrap();
    let between = db.seqno();
    db.delete("b").unwrap();
    db.compact(..).unwrap();
    batch.put("c", "");
    assert_eq!([b"a", b"b", b"c"].map(|key| snapshot.has_changed(&db, key).unwrap()), [true, true, false]);
    for (a, b) in [(0, db.seqno()), (between, between), (db.seqno(), 0)] {
        for batch in [&batch, &WriteBatch::new()] {
            let written = snapshot.write_if_unchanged(&[(&db, b"a", a), (&db, b"b", b)], batch, options);
            assert!(matches!(written, Err(Error::Conflict { .. })), "{a} {b}: {written:?}");
        }
    }
    assert_eq!(db.get("c").unwrap(), None);
    snapshot.write_if_unchanged(&[(&db, b"a", between), (&db, b"b", db.seqno())], &batch, options).unwrap();
    assert!(db.contains_key("c").unwrap());
}

#[test]
fn dropped_tables_uncover_no_older_value_and_kept_files_stay() {
    let env = SimEnv::new();
    let db = open(&env);
    let small = esker::options::CompactionStrategy::Leveled { l0_trigger: 1, ratio: 2, table_bytes: 4096 };
    db.set_options(
        KeyspaceOptions::new().compaction(small).compression(ByLevel::all(esker::options::Compression::None)),
    )
    .unwrap();
    let newest = |n: u64| if n.is_multiple_of(4) { [2; 100] } else { [1; 100] };
    (0..4000).for_each(|n| db.put(key(n), [1; 100]).unwrap());
    db.compact(..).unwrap();
    (0..4000).step_by(4).for_each(|n| db.put(key(n), [2; 100]).unwrap());
    db.flush().unwrap();
    assert!(db.wait_for_compaction(HOUR).unwrap() && db.compaction_due().is_none());

    let tables =
        || env.read_dir("/db".as_ref()).unwrap().iter().filter(|name| name.ends_with(".sst")).count();
    let (kept, before) = (db.keep_files(), tables());
    db.drop_tables(key(1000)..key(3000)).unwrap();
    assert_eq!(tables(), before);
    drop(kept);
    assert!(tables() < before * 3 / 4, "{} of {before}", tables());
    for n in 0..4000 {
        let value = db.get(key(n)).unwrap();
        assert!(value.map_or((1000..3000).contains(&n), |value| value == newest(n)), "{n}");
    }
}

#[test]
fn a_filter_may_have_a_state_for_each_compaction() {
    /// Keeps this many more entries.
    struct First(Mutex<u32>);
    impl CompactionFilter for First {
        fn name(&self) -> &str {
            "first"
        }
        fn for_compaction(&self, info: &esker::hooks::CompactionInfo) -> Option<Box<dyn CompactionFilter>> {
            (info.is_manual && info.is_full).then(|| Box::new(First(Mutex::new(2))) as _)
        }
        fn filter(&self, _: &[u8], _: &[u8]) -> FilterDecision {
            let mut left = self.0.lock().unwrap();
            left.checked_sub(1)
                .map(|fewer| *left = fewer)
                .map_or(FilterDecision::Remove, |()| FilterDecision::Keep)
        }
    }
    let db = open(&SimEnv::new());
    db.set_options(KeyspaceOptions::new().filter(Arc::new(First(Mutex::new(u32::MAX))))).unwrap();
    for _ in 0..2 {
        (0..5).for_each(|n| db.put(key(n), "").unwrap());
        db.compact(..).unwrap();
        assert_eq!(db.len().unwrap(), 2);
    }
}
