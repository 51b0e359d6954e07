//! Savepoints beside open ranges, against a model.

use esker::layers::random::Random;
use esker::testing::SimEnv;
use esker::{Db, Error, MIN_MEMORY_BUDGET, Readable, Slice, Writable};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

type Pairs = BTreeMap<u8, Vec<u8>>;

/// An open range, with the pairs that it still owes.
struct Open<R> {
    range: R,
    rest: VecDeque<(u8, Vec<u8>)>,
    /// How many writes it shows.
    writes: usize,
    is_undone: bool,
}

impl<R: DoubleEndedIterator<Item = esker::Result<(Slice, Slice)>>> Open<R> {
    /// Returns whether it goes on.
    fn step(&mut self, forward: bool) -> bool {
        let found = if forward { self.range.next() } else { self.range.next_back() };
        if self.is_undone {
            assert!(matches!(found, Some(Err(Error::Invalid { option: "savepoint", .. }))));
            return false;
        }
        let expected = if forward { self.rest.pop_front() } else { self.rest.pop_back() };
        assert!(found.map(Result::unwrap).map(|(key, value)| (key[0], value.to_vec())) == expected);
        expected.is_some()
    }
}

/// With long values, the writes leave memory.
fn run(seed: u64, value_len: usize) {
    let builder = Db::builder().env(Arc::new(SimEnv::new())).memory_budget(MIN_MEMORY_BUDGET);
    let (db, mut random) = (builder.open("/db").unwrap(), Random::new(seed));
    let mut pairs = Pairs::from_iter((0..60).map(|key| (key, vec![key])));
    pairs.iter().for_each(|(key, value)| db.put([*key], value).unwrap());
    let (tx, mut writes, mut savepoints, mut open) = (db.begin(), 0, Vec::new(), Vec::new());
    for _ in 0..400 {
        let key = random.index(60) as u8;
        match random.index(12) {
            0 => open.push(Open {
                range: tx.range(..),
                rest: pairs.clone().into_iter().collect(),
                writes,
                is_undone: false,
            }),
            1 | 2 => {
                tx.set_savepoint();
                savepoints.push((writes, pairs.clone()));
            }
            3 | 4 if !savepoints.is_empty() => {
                tx.rollback_to_savepoint().unwrap();
                (writes, pairs) = savepoints.pop().unwrap();
                open.iter_mut().for_each(|open| open.is_undone |= open.writes > writes);
            }
            5 => {
                tx.delete_range([key]..[key + 25]).unwrap();
                pairs.retain(|other, _| !(key..key + 25).contains(other));
                writes += 1;
            }
            6..=8 => {
                let value = random.bytes(value_len);
                tx.put([key], &value).unwrap();
                pairs.insert(key, value);
                writes += 1;
            }
            _ => open.retain_mut(|open| open.step(random.index(3) > 0)),
        }
    }
    drop(open);
    tx.commit().unwrap();
    assert!(db.iter().map(Result::unwrap).map(|(key, value)| (key[0], value.to_vec())).eq(pairs));
}

#[test]
fn a_range_outlives_the_rollbacks_of_later_writes_and_fails_after_that_of_an_earlier_one() {
    (0..60).for_each(|seed| run(seed, 4));
    (0..4).for_each(|seed| run(seed, MIN_MEMORY_BUDGET / 16));
}

/// The pairs fit into one batch, but their index does not fit into the budget.
#[test]
fn a_transaction_whose_index_has_left_memory_rolls_back_and_commits_through_the_log() {
    const PAIRS: u32 = 30_000;
    let dir = tempfile::tempdir().unwrap();
    let db = esker::Db::builder().memory_budget(4 << 20).open(dir.path()).unwrap();
    let tx = db.begin();
    let put_all = |value: &str| {
        for n in 0..PAIRS {
            tx.put(n.to_be_bytes(), value).unwrap();
            if n % 100 == 0 {
                assert_eq!(tx.get((n / 2).to_be_bytes()).unwrap().unwrap(), value);
            }
        }
    };
    put_all("old");
    tx.set_savepoint();
    tx.delete_range([0, 0, 0, 5]..[0, 0, 0, 9]).unwrap();
    put_all("new");
    tx.rollback_to_savepoint().unwrap();
    tx.put(7u32.to_be_bytes(), "last").unwrap();
    assert!(db.stats().transaction_bytes < 2 << 20);
    assert_eq!(tx.range(..).filter(|pair| pair.as_ref().unwrap().1 == "old").count() as u32, PAIRS - 1);

    let mut feed = db.changes(1).unwrap();
    tx.commit().unwrap();
    assert!(feed.next_timeout(std::time::Duration::ZERO).unwrap().is_some());
    assert_eq!(db.get(7u32.to_be_bytes()).unwrap().unwrap(), "last");
    assert_eq!(db.range(..).filter(|pair| pair.as_ref().unwrap().1 == "old").count() as u32, PAIRS - 1);
}
