//! Scans shape the tree while memtables keep filling. The clock stands still, so no rule for a calm store helps.

use crate::{noise, ordered_key};
use esker::random::Random;
use esker::testing::SimEnv;
use esker::{Db, Durability, Event, Slice, WriteBatch, WriteOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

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
                self.db.delete_to(&mut batch, key);
                self.model.remove(&key);
            } else {
                let value = noise(self.random.below(u64::MAX), VALUE);
                self.db.put_to(&mut batch, key, &value);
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
