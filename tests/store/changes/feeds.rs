//! What a feed gives, when it waits, and when it ends.

use super::{builder, fill, kept, lines, open};
use esker::changes::ChangeKind;
use esker::env::Background;
use esker::testing::{CrashMode, Fault, Op, SimEnv};
use esker::{Db, Durability, Error, KeyspaceOptions, Writable, WriteBatch, WriteOptions};
use esker_tests::block_on;
use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);

#[track_caller]
fn wait_until(holds: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "it does not happen");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn every_sequence_number_is_accounted_for() {
    let db = open(&SimEnv::new());
    let users = db.create_keyspace("users", KeyspaceOptions::new()).unwrap();
    let cache = db.create_keyspace("cache", KeyspaceOptions::new().log(false)).unwrap();
    let mut batch = WriteBatch::new();
    batch.keyspace(&users).put("a", "1").unwrap();
    batch.delete("b").keyspace(&db).delete_range("c".."d").unwrap();
    db.submit(&batch, WriteOptions::default().deferred(true)).unwrap();
    cache.put("x", "").unwrap();
    cache.put("y", "").unwrap();
    users.ingest(|writer| writer.put("i", "")).unwrap();
    db.drop_keyspace("users").unwrap();
    db.create_keyspace("users", KeyspaceOptions::new()).unwrap().put("a", "2").unwrap();
    cache.put("z", "").unwrap();
    let all = [
        "1 users a=1, 2 default -b, 3 default -c..d",
        "4  Unlogged { count: 2 }",
        "6 users Ingested",
        "7 users KeyspaceDropped",
        "8 users a=2",
        "9  Unlogged { count: 1 }",
    ];
    for (since, skipped) in [(0, 0), (1, 0), (3, 0), (4, 1), (6, 2), (7, 3), (8, 4), (9, 5), (10, 6)] {
        let mut feed = db.changes(since).unwrap();
        assert_eq!(lines(&mut feed), all[skipped..], "since {since}");
        assert_eq!(feed.position(), 10);
    }
    assert!(matches!(db.changes(11), Err(Error::ChangesGone { since: 11, .. })));
    assert!(matches!(db.changes(u64::MAX), Err(Error::ChangesGone { .. })));
}

#[test]
fn a_watch_gives_what_concerns_its_prefix_and_never_syncs() {
    let env = SimEnv::new();
    let db = open(&env);
    let jobs = db.create_keyspace("jobs", KeyspaceOptions::new()).unwrap();
    let cache = db.create_keyspace("cache", KeyspaceOptions::new().log(false)).unwrap();
    assert!(matches!(cache.watch(""), Err(Error::Invalid { .. })));
    assert!(matches!(open(&SimEnv::new()).changes(1).unwrap().only(&jobs, ""), Err(Error::Invalid { .. })));
    jobs.put("a/0", "before").unwrap();
    let mut watch = jobs.watch("a/").unwrap();
    env.start_trace();
    let mut batch = WriteBatch::new();
    for key in ["a/1", "b/1", "a/2"] {
        batch.keyspace(&jobs).put(key, "").unwrap();
    }
    db.write_with(batch.put("a/3", ""), WriteOptions::default()).unwrap();
    cache.put("a/4", "").unwrap();
    jobs.delete_range("b".."c").unwrap();
    jobs.delete_range("".."z").unwrap();
    assert_eq!(lines(&mut watch), ["2 jobs a/1=, 4 jobs a/2=", "8 jobs -..z"]);
    assert!(env.trace().iter().all(|call| call.op != Op::Sync));
    db.ingest(|writer| writer.put("a/5", "")).unwrap();
    jobs.ingest(|writer| writer.put("z", "")).unwrap();
    db.drop_keyspace("jobs").unwrap();
    assert_eq!(lines(&mut watch), ["10 jobs Ingested", "11 jobs KeyspaceDropped"]);
}

#[test]
fn an_open_feed_keeps_what_it_has_not_read_and_no_more() {
    let env = SimEnv::new();
    let db = open(&env);
    let (mut reader, idle) = (db.changes(1).unwrap(), db.changes(1).unwrap());
    fill(&db, 100);
    assert_eq!(lines(&mut reader).len(), 100);
    for since in 1..=100 {
        assert_eq!(db.changes(since).unwrap().try_next().unwrap().unwrap().changes[0].seqno, since);
    }
    assert!(kept(&env).len() > 9);
    drop(idle);
    assert!(kept(&env).len() <= 1);
    drop(reader);
    assert_eq!(kept(&env), [""; 0]);
    assert!(matches!(db.changes(1), Err(Error::ChangesGone { since: 1, .. })));
    db.put("k", "v").unwrap();
    assert_eq!(lines(&mut db.changes(101).unwrap()), ["101 default k=v"]);
    drop(db);
    assert!(matches!(open(&env).changes(101), Err(Error::ChangesGone { .. })), "nobody asked to keep it");
}

#[test]
fn a_feed_that_has_read_everything_frees_the_log_without_a_further_write() {
    for durability in [Durability::Synced, Durability::Buffered] {
        let env = SimEnv::new();
        let db = open(&env);
        let mut feed = db.changes(1).unwrap().durability(durability);
        // It fills a segment, so the flush begins the next.
        db.put("long", crate::noise(0, 8000)).unwrap();
        assert_eq!(lines(&mut feed).len(), 1);
        db.flush().unwrap();
        assert!(feed.try_next().unwrap().is_none());
        assert_eq!(kept(&env), [""; 0]);
        db.put("k", "v").unwrap();
        assert_eq!(lines(&mut feed), ["2 default k=v"]);
    }
}

#[test]
fn a_flush_wakes_a_sleeping_feed_so_that_it_frees_the_log() {
    for is_async in [false, true] {
        let env = SimEnv::new();
        let db = open(&env);
        let mut feed = db.changes(1).unwrap();
        db.put("long", crate::noise(0, 8000)).unwrap();
        assert_eq!(lines(&mut feed).len(), 1);
        let sleeper =
            std::thread::spawn(move || if is_async { block_on(feed.next_async()) } else { feed.next() });
        // A feed that is not asleep yet would pass without being woken.
        std::thread::sleep(Duration::from_millis(100));
        db.flush().unwrap();
        wait_until(|| db.step_background().is_ok() && kept(&env).is_empty());
        db.close().unwrap();
        assert!(sleeper.join().unwrap().is_none());
    }
}

#[test]
fn the_task_of_a_feed_is_woken_also_while_the_log_is_out_of_space() {
    struct Tell(Sender<()>);
    impl Wake for Tell {
        fn wake(self: Arc<Self>) {
            let _ = self.0.send(());
        }
    }
    let env = SimEnv::new().with_background(Background::Threads);
    let db = builder(&env).reserve_space(false).open("store").unwrap();
    let (_unread, files) = (db.changes(1).unwrap(), db.keep_files());
    fill(&db, 100);
    env.fail_from(env.calls(), Fault::NoSpace);
    assert!(db.put("k", "v").and_then(|()| db.sync()).unwrap_err().is_out_of_space());
    // The sync thread has begun its attempts to resume.
    let calls = env.calls();
    wait_until(|| env.calls() > calls);

    let (tell, woken) = channel();
    let mut feed = db.changes(db.seqno() + 1).unwrap();
    let (mut next, waker) = (pin!(feed.next_async()), Waker::from(Arc::new(Tell(tell))));
    assert!(next.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    drop(files);
    // At the latest after this, the store sets aside the segments that it has kept for `files`.
    let _ = db.verify();
    woken.recv_timeout(PATIENCE).unwrap();
}

#[test]
fn only_a_buffered_feed_sees_writes_that_a_power_loss_takes_back() {
    for (durability, survives) in [(Durability::Synced, true), (Durability::Buffered, false)] {
        let env = SimEnv::new();
        let db = open(&env);
        db.keep_changes("reader").unwrap();
        db.put("k", "v").unwrap();
        // Without a writer, nobody can sync what a killed process has left.
        let resting = builder(&env.kill()).read_only(true).open("store").unwrap();
        assert_eq!(resting.changes(1).unwrap().durability(durability).count(), usize::from(!survives));
        assert_eq!(lines(&mut db.changes(1).unwrap().durability(durability)).len(), 1);
        let db = open(&env.power_loss(CrashMode::LoseAll));
        assert_eq!((db.contains_key("k").unwrap(), db.changes(2).is_ok()), (survives, survives));
    }
}

#[test]
fn a_feed_waits_and_ends_with_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let (mut feed, mut behind) = (db.changes(1).unwrap(), db.changes(1).unwrap());
    assert_eq!(feed.next_timeout(Duration::from_millis(5)).unwrap(), None);
    let (sender, receiver) = std::sync::mpsc::channel();
    let reader = std::thread::spawn(move || {
        feed.by_ref().for_each(|batch| sender.send(batch.unwrap().next).unwrap());
        feed.next_timeout(Duration::MAX)
    });
    for next in 2..20 {
        db.put("k", "v").unwrap();
        assert_eq!(receiver.recv().unwrap(), next);
    }
    drop(db);
    assert!(matches!(reader.join().unwrap(), Err(Error::Closed)));
    assert!(matches!(behind.next(), Some(Err(Error::Closed))), "it has missed writes");
    assert!(behind.next().is_none());
    Db::open(dir.path()).unwrap();
}

#[test]
fn feeds_follow_several_writers_over_flushes_and_ingests() {
    const EACH: u32 = 1500;
    let dir = tempfile::tempdir().unwrap();
    let db = Db::builder().memory_budget(1 << 20).segment_bytes(200 << 10).open(dir.path()).unwrap();
    std::thread::scope(|scope| {
        for durability in [Durability::Synced, Durability::Buffered] {
            let mut feed = db.changes(1).unwrap().durability(durability);
            scope.spawn(move || {
                let (mut counts, mut seqno) = ([0u32; 4], 1);
                while counts != [EACH, EACH, EACH, 3] {
                    for change in feed.next().unwrap().unwrap().changes {
                        assert_eq!(change.seqno, seqno);
                        seqno += 1;
                        let writer = change.kind.key().map_or(3, |key| usize::from(key[0]));
                        match change.kind {
                            ChangeKind::Put { value, .. } => {
                                assert_eq!(value[..4], counts[writer].to_be_bytes())
                            }
                            other => assert_eq!(other, ChangeKind::Ingested),
                        }
                        counts[writer] += 1;
                    }
                }
            });
        }
        for writer in 0..3 {
            let db = &db;
            scope.spawn(move || {
                for i in 0..EACH {
                    db.put([writer], i.to_be_bytes().repeat(50)).unwrap();
                    if i == EACH / 2 {
                        db.ingest(|tables| tables.put("ingested", "")).unwrap();
                    }
                }
            });
        }
    });
}

/// A write has its number before it is visible. A reader that begins in between must still get it from one of
/// the two sides.
#[test]
fn a_snapshot_has_every_write_before_the_start_of_a_watch_or_a_subscription() {
    let starts: [fn(&Db) -> u64; 2] = [
        |db| db.watch("").unwrap().position(),
        |db| esker::changes::seqno_at(db.keep_changes("reader").unwrap()),
    ];
    let mut batch = WriteBatch::new();
    for i in 0..100_000u32 {
        batch.put(i.to_le_bytes(), "");
    }
    let missed = starts.map(|start| {
        let db = builder(&SimEnv::new()).memory_budget(64 << 20).open("store").unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| db.write_with(&batch, WriteOptions::default()).unwrap());
            loop {
                let (since, seen) = (start(&db), db.snapshot().seqno());
                if since > 1 {
                    return since - 1 - seen;
                }
                db.release_changes("reader").unwrap();
            }
        })
    });
    assert_eq!(missed, [0, 0]);
}

#[test]
fn a_feed_does_not_list_the_log_again_for_each_segment() {
    let env = SimEnv::new();
    let db = open(&env);
    db.keep_changes("reader").unwrap();
    fill(&db, 1000);
    assert!(kept(&env).len() >= 100);
    let mut feed = db.changes(1).unwrap();
    env.start_trace();
    assert_eq!(lines(&mut feed).len(), 1000);
    let listings = env.trace().iter().filter(|call| call.op == Op::ReadDir).count();
    assert!(listings <= 4, "{listings}");
}

#[test]
fn a_feed_does_not_read_the_log_again_after_each_write_without_a_log() {
    let env = SimEnv::new();
    let db = builder(&env).segment_bytes(1 << 20).open("store").unwrap();
    let cache = db.create_keyspace("cache", KeyspaceOptions::new().log(false)).unwrap();
    let mut feed = db.changes(1).unwrap();
    for _ in 0..500 {
        cache.put("k", "").unwrap();
        db.put("k", "").unwrap();
    }
    env.start_trace();
    assert_eq!(lines(&mut feed).len(), 1000);
    let reads = env.trace().iter().filter(|call| call.op == Op::Read).count();
    assert!(reads <= 4, "{reads}");
}
