//! A compaction that sleeps for a rate limit holds nothing that others need. Each would take minutes, so none
//! may have ended.

use super::{key, noise};
use esker::env::Background;
use esker::memory::{Pool, RateLimit};
use esker::stats::Event;
use esker::testing::SimEnv;
use esker::{Builder, Db, Error};
use std::sync::Arc;
use std::time::{Duration, Instant};

const SLOW: u64 = 64 << 10;

fn builder() -> Builder {
    Db::builder().env(Arc::new(SimEnv::new().with_background(Background::Threads)))
}

/// Flushes so many runs of so many rows of 4 KB.
fn flush_runs(db: &Db, runs: u64, rows: u64) {
    for run in 0..runs {
        (0..rows).for_each(|row| db.put(key(run * rows + row), noise(run * rows + row, 4000)).unwrap());
        db.flush().unwrap();
    }
}

fn wait_until(holds: impl Fn() -> bool) {
    while !holds() {
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn is_compacting(db: &Db) -> bool {
    db.keyspace_stats().unwrap().is_compacting
}

/// A store with a table in the last level, and a compaction that sleeps.
fn sleeping(builder: Builder) -> Db {
    let db = builder.open("/db").unwrap();
    db.put("old", "").and_then(|()| db.compact(..)).unwrap();
    db.set_compaction_rate(Some(SLOW)).unwrap();
    flush_runs(&db, 4, 1000);
    wait_until(|| is_compacting(&db));
    db
}

fn has_finished_none(db: &Db) -> bool {
    db.stats().compaction_bytes < 1 << 20
}

#[test]
fn a_pause_and_a_drop_interrupt_it() {
    let db = sleeping(builder());
    db.pause_compaction().unwrap();
    assert!(has_finished_none(&db) && !is_compacting(&db));
    db.resume_compaction().unwrap();
    wait_until(|| is_compacting(&db));
    db.drop_tables(..).unwrap();
    assert!(has_finished_none(&db) && !db.contains_key("old").unwrap());
}

#[test]
fn a_manual_one_goes_on_after_a_pause_and_ends_with_a_close() {
    let db = sleeping(builder());
    db.pause_compaction().unwrap();
    std::thread::scope(|scope| {
        let manual = scope.spawn(|| db.compact(..));
        wait_until(|| is_compacting(&db));
        db.pause_compaction().unwrap();
        assert!(has_finished_none(&db));
        wait_until(|| is_compacting(&db));
        db.clone().close().unwrap();
        assert!(matches!(manual.join().unwrap(), Err(Error::Closed)));
    });
}

/// Closes a brief run that has compactions due, with so many bytes of the disk left. Sets a limit if the
/// close begins a compaction, and returns whether it did.
fn close_begins_compaction(free: u64) -> bool {
    let env = SimEnv::new().with_background(Background::Threads);
    let limit = RateLimit::new(SLOW).unwrap();
    let (its_limit, closing) = (limit.clone(), std::thread::current().id());
    let listener = move |event: &Event| {
        // A single table is only moved.
        if matches!(event, Event::CompactionBegin { tables: 2.., .. })
            && std::thread::current().id() == closing
        {
            its_limit.set(Some(SLOW)).unwrap();
        }
    };
    let builder = Db::builder().env(Arc::new(env.clone())).compaction_rate(&limit);
    let db = builder.clone().open("/db").unwrap();
    db.pause_compaction().unwrap();
    for run in 0..8 {
        (0..1000).for_each(|row| db.put(key(run * 1000 + row), noise(row, 4000)).unwrap());
        db.flush().unwrap();
    }
    db.close().unwrap();
    let db = builder.listener(Arc::new(listener)).open("/db").unwrap();
    db.put("brief", "").unwrap();
    env.set_capacity(Some(env.used_space() + free));
    let began = Instant::now();
    limit.set(None).and_then(|()| db.close()).unwrap();
    assert!(began.elapsed() < Duration::from_secs(240), "half of what the limit would take");
    limit.get().is_some()
}

#[test]
fn a_close_waits_neither_for_a_new_limit_nor_for_slices() {
    // A background thread may be quicker than the close.
    assert!((0..10).any(|_| close_begins_compaction(1 << 30)));
    assert!(!close_begins_compaction(4 << 20));
}

#[test]
fn the_pool_keeps_its_thread() {
    let pool = Pool::of_threads(2).unwrap();
    let (slow, quick) = (sleeping(builder().pool(&pool)), builder().pool(&pool).open("/db").unwrap());
    flush_runs(&quick, 8, 10);
    wait_until(|| quick.stats().compaction_bytes > 0);
    assert!(has_finished_none(&slow));
    slow.set_compaction_rate(None).unwrap();
    wait_until(|| !has_finished_none(&slow));
}

#[test]
fn stores_share_a_limit() {
    let limit = RateLimit::new(1_000_000).unwrap();
    let stores = [(); 4].map(|()| builder().compaction_rate(&limit).open("/db").unwrap());
    stores.iter().for_each(|db| flush_runs(db, 2, 70));
    // Each pays for its first 512 KiB. A slow machine only makes it longer.
    let began = Instant::now();
    std::thread::scope(|scope| stores.iter().for_each(|db| drop(scope.spawn(|| db.compact(..).unwrap()))));
    assert!(began.elapsed() > Duration::from_millis(1500));
}
