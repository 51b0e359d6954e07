//! Reads shape the tree while writes go on. No store gets idle by its clock, so no rule for rest helps.

use crate::{noise, ordered_key};
use esker::layers::random::Random;
use esker::options::TableIo;
use esker::stats::Event;
use esker::testing::{Op, SimEnv};
use esker::{Db, Durability, Slice, Writable as _, WriteBatch, WriteOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const ROWS: u64 = 10_000;
const VALUE: u64 = 400;

/// A store, and a model of it.
struct Rows {
    db: Db,
    model: BTreeMap<[u8; 8], Vec<u8>>,
    random: Random,
    /// The levels into which seeks have caused compactions.
    levels: Arc<Mutex<BTreeSet<usize>>>,
}

impl Rows {
    fn load() -> Rows {
        let levels = Arc::new(Mutex::new(BTreeSet::new()));
        let seen = levels.clone();
        let listener = move |event: &Event| {
            if let Event::CompactionBegin { output_level, reason, .. } = event
                && reason.contains("seeks")
            {
                seen.lock().unwrap().insert(*output_level);
            }
        };
        let builder = Db::builder().env(Arc::new(SimEnv::new())).memory_budget(2 << 20);
        let db = builder.listener(Arc::new(listener)).open("/store").unwrap();
        let mut rows = Rows { db, model: BTreeMap::new(), random: Random::new(1), levels };
        for first in (0..ROWS).step_by(100) {
            rows.change(first..first + 100);
        }
        rows.db.compact(..).unwrap();
        rows
    }

    /// Overwrites these rows in one batch, and deletes some of them instead.
    fn change(&mut self, rows: impl IntoIterator<Item = u64>) {
        let mut batch = WriteBatch::new();
        for key in rows.into_iter().map(ordered_key) {
            if self.random.below(5) == 0 {
                batch.keyspace(&self.db).delete(key).unwrap();
                self.model.remove(&key);
            } else {
                let value = noise(self.random.below(u64::MAX), VALUE);
                batch.keyspace(&self.db).put(key, &value).unwrap();
                self.model.insert(key, value);
            }
        }
        self.db.write(batch, Durability::Buffered).unwrap();
        while self.db.step_background().unwrap() {}
    }

    /// Compares `count` pairs on each side of a row with the model.
    fn list(&self, row: u64, count: usize) {
        let key = ordered_key(row);
        let pair = |(key, value): (&[u8; 8], &Vec<u8>)| (Slice::copy_from(key), Slice::copy_from(value));
        let after = self.db.range(key..).map(Result::unwrap);
        assert!(after.take(count).eq(self.model.range(key..).take(count).map(pair)), "from {row} on");
        let before = self.db.range(..key).rev().map(Result::unwrap);
        assert!(before.take(count).eq(self.model.range(..key).rev().take(count).map(pair)), "before {row}");
    }

    fn runs(&self) -> u64 {
        self.db.stats().keyspaces[0].levels.iter().map(|level| level.runs).sum()
    }
}

#[test]
fn scans_keep_the_runs_few_and_writes_alone_do_not() {
    let run = |scans: bool| {
        let (mut rows, mut most) = (Rows::load(), 0);
        for _ in 0..2000 {
            let chosen = [(); 4].map(|()| rows.random.below(ROWS));
            rows.change(chosen);
            chosen.iter().filter(|_| scans).for_each(|&row| rows.list(row, 2));
            most = most.max(rows.runs());
        }
        rows.list(ROWS / 2, usize::MAX);
        (most, rows.levels.lock().unwrap().clone())
    };
    let (most, levels) = run(false);
    assert!(most >= 10 && levels.is_empty(), "{most} runs, {levels:?}");
    let (most, levels) = run(true);
    assert!(most <= 7 && levels.contains(&0), "{most} runs, {levels:?}");
}

#[test]
fn hot_rows_get_a_table_of_their_own() {
    const HOT: u64 = 30;
    let (mut rows, first) = (Rows::load(), ROWS / 4);
    let mut written = |steps| {
        let before = rows.db.stats().compaction_bytes;
        for _ in 0..steps {
            let row = first + rows.random.below(HOT);
            rows.change([row]);
            rows.list(row, 15);
        }
        rows.db.stats().compaction_bytes - before
    };
    assert!(written(5000) > 1 << 20, "the table below is rewritten once");
    let later = written(5000);
    assert!((1..ROWS * VALUE / 20).contains(&later), "{later} bytes");
}

#[test]
fn a_key_that_ends_in_its_memtable_leaves_nothing() {
    let db = Db::builder().env(Arc::new(SimEnv::new())).open("/store").unwrap();
    db.pause_compaction().unwrap();
    let deletes_after = |key: &str| {
        db.put(key, "brief").unwrap();
        db.delete(key).unwrap();
        db.flush().unwrap();
        assert_eq!(db.get(key).unwrap(), None);
        db.stats().keyspaces[0].levels.iter().map(|level| level.deletes).sum::<u64>()
    };
    db.put("a", "old").unwrap();
    db.put("z", "old").unwrap();
    db.flush().unwrap();
    assert_eq!(deletes_after("m"), 0);
    assert_eq!(deletes_after("a"), 1, "a table has the key");
    let mut batch = WriteBatch::new();
    batch.put("b", "");
    db.write_with(&batch, WriteOptions::new(Durability::Buffered).unlogged(true)).unwrap();
    assert_eq!(deletes_after("k"), 2, "the log lacks a part of the memtable");
    let _snapshot = db.snapshot();
    assert_eq!(deletes_after("m"), 3, "a transaction may look for the delete");
}

fn settle(db: &Db) {
    while db.step_background().unwrap() {}
}

/// A store in which each read of a block is a call of its environment.
fn unmapped(env: &SimEnv) -> Db {
    Db::builder()
        .env(Arc::new(env.clone()))
        .memory_budget(16 << 20)
        .table_io(TableIo::Pread)
        .open("/store")
        .unwrap()
}

fn put_run(db: &Db, rows: impl Iterator<Item = u64>) {
    put_rows(db, rows);
    db.flush().unwrap();
}

fn put_rows(db: &Db, rows: impl Iterator<Item = u64>) {
    let mut batch = WriteBatch::new();
    for row in rows {
        batch.put(ordered_key(row), noise(row, 100));
    }
    db.write(batch, Durability::Buffered).unwrap();
}

#[test]
fn scans_of_prefixes_stop_reading_the_runs_that_lack_them() {
    const RUNS: u64 = 8;
    const USERS: u64 = 2000;
    let db = unmapped(&SimEnv::new());
    db.pause_compaction().unwrap();
    let prefix = |user: u64| format!("user/{user:04}/");
    for run in 0..RUNS {
        for user in (run..USERS).step_by(RUNS as usize) {
            db.put(prefix(user) + "post", noise(user, 100)).unwrap();
        }
        if run == RUNS - 1 {
            // This run has no key of that user, and must still hide the older one.
            db.delete_prefix(prefix(800)).unwrap();
        }
        db.flush().unwrap();
    }
    let blocks_of_all_scans = || {
        let blocks = || db.stats().cache_hits + db.stats().cache_misses;
        let before = blocks();
        for user in 0..USERS {
            let counts = [db.prefix(prefix(user)).count(), db.prefix(prefix(user)).rev().count()];
            assert_eq!(counts, [usize::from(user != 800); 2], "user {user}");
        }
        blocks() - before
    };
    let unfiltered = blocks_of_all_scans();
    settle(&db);
    let filtered = blocks_of_all_scans();
    assert!(filtered * 6 < unfiltered, "{filtered} blocks, and {unfiltered} before");
    assert!((USERS..2 * USERS).contains(&db.stats().prefix_filter_bytes));
    db.compact(..).unwrap();
    assert_eq!(db.stats().prefix_filter_bytes, 0);
}

#[test]
fn gets_pay_for_the_runs_that_they_pass() {
    let db = unmapped(&SimEnv::new());
    (0..3).for_each(|run| put_run(&db, (run..ROWS).step_by(3)));
    settle(&db);
    assert_eq!(db.stats().compaction_bytes, 0);
    (0..16 * ROWS).for_each(|row| assert!(db.contains_key(ordered_key(row % ROWS)).unwrap()));
    settle(&db);
    assert_eq!(db.stats().keyspaces[0].levels[0].runs, 0);
}

#[test]
fn scans_get_a_memtable_flushed_that_is_mostly_dead() {
    const LOCKS: u64 = 20_000;
    let db = Db::builder().env(Arc::new(SimEnv::new())).open("/store").unwrap();
    for lock in 0..LOCKS {
        db.put(ordered_key(lock), "").unwrap();
        // Too few in a row for a gap.
        if lock % 10 != 0 {
            db.delete(ordered_key(lock)).unwrap();
        }
    }
    settle(&db);
    assert_eq!(db.stats().flushes, 0);
    for _ in 0..100 {
        assert_eq!(db.range(..).count() as u64, LOCKS / 10);
        settle(&db);
    }
    let stats = db.stats();
    assert!(stats.flushes == 1 && stats.deletes_passed < 15 * LOCKS, "{stats:?}");
}

#[test]
fn a_trickle_of_writes_does_not_keep_dead_rows_for_ever() {
    let env = SimEnv::new();
    let db = unmapped(&env);
    put_run(&db, 0..5 * ROWS);
    db.compact(..).unwrap();
    put_run(&db, (0..5 * ROWS).step_by(5));
    let seconds = (0..200).find(|_| {
        db.put("heartbeat", "").unwrap();
        env.advance(Duration::from_secs(1));
        settle(&db);
        db.stats().keyspaces[0].levels[0].runs == 0
    });
    assert!(seconds.is_some_and(|seconds| (30..60).contains(&seconds)), "{seconds:?}");
}

#[test]
fn a_load_with_a_hot_counter_does_not_look_like_overwrites() {
    let db = unmapped(&SimEnv::new());
    for batch in 0..100 {
        put_rows(&db, (batch..8 * ROWS).step_by(100).flat_map(|row| [row, 0]));
        settle(&db);
    }
    let stats = db.stats();
    assert!(stats.flushes >= 8 && stats.compaction_bytes == 0, "{stats:?}");
}

#[test]
fn the_estimate_of_a_short_range_delete_reads_about_a_block() {
    const RANGES: u64 = 100;
    let env = SimEnv::new();
    let db = unmapped(&env);
    put_run(&db, 0..5 * ROWS);
    for first in (0..RANGES).map(|range| range * 400) {
        db.delete_range(ordered_key(first)..ordered_key(first + 3)).unwrap();
    }
    db.flush().unwrap();
    env.start_trace();
    settle(&db);
    let read: u64 = env.trace().iter().filter(|call| call.op == Op::Read).map(|call| call.len).sum();
    assert!((1..16 << 10).contains(&(read / RANGES)), "{read} bytes");
}

#[test]
fn a_wait_for_compactions_ends_the_wait_of_l0_even_if_a_write_follows() {
    let mut rows = Rows::load();
    while rows.runs() < 7 {
        let chosen = [(); 20].map(|()| rows.random.below(ROWS));
        rows.change(chosen);
    }
    rows.db.pause_compaction().unwrap();
    rows.db.wait_for_compaction(Duration::MAX).unwrap();
    rows.db.resume_compaction().unwrap();
    rows.change([0]);
    assert!(rows.runs() < 4, "{} runs", rows.runs());
}
