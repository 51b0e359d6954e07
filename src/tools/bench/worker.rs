//! [`Worker`]: the operations of the workloads, as one thread runs them. Every operation checks what it
//! reads.

use super::choice::{Random, mix};
use super::dataset::{Dataset, wrong};
use super::store::{Order, Result, Store};
use esker::Cursor;
use std::ops::Range;
use std::sync::atomic::Ordering;

/// The core workloads of the Yahoo! Cloud Serving Benchmark. [`Workload`](super::Workload) describes them.
#[derive(Clone, Copy)]
#[expect(missing_docs, reason = "the letters are their names")]
pub enum Ycsb {
    A,
    B,
    C,
    D,
    E,
    F,
}

/// One thread of a workload.
pub struct Worker<'a> {
    store: &'a dyn Store,
    data: &'a Dataset,
    /// The source of its choices.
    pub random: Random,
    stamp: u64,
    key: Vec<u8>,
    value: Vec<u8>,
    /// Bytes of keys and values that it has written.
    pub user_bytes: u64,
}

impl<'a> Worker<'a> {
    /// Creates thread number `thread` of workload number `workload`. The two numbers and the seed decide its
    /// choices.
    pub fn new(store: &'a dyn Store, data: &'a Dataset, workload: u64, thread: u64) -> Worker<'a> {
        let seed = mix(data.seed ^ mix(workload * 1000 + thread));
        let (key, value) = (Vec::new(), Vec::new());
        Worker { store, data, random: Random::new(seed), stamp: seed, key, value, user_bytes: 0 }
    }

    /// Chooses a record uniformly.
    pub fn any(&mut self) -> u64 {
        self.random.below(self.data.records)
    }

    /// Runs `operation` on a uniformly chosen record.
    pub fn on_any(&mut self, operation: impl FnOnce(&mut Self, u64) -> Result<()>) -> Result<()> {
        let number = self.any();
        operation(self, number)
    }

    /// Makes the key and a new value for record `number`, and counts the record as written.
    pub fn fill(&mut self, number: u64) -> (&[u8], &[u8]) {
        self.stamp = self.stamp.wrapping_add(1);
        self.data.shape.key(number, &mut self.key);
        self.data.shape.value(number, &self.key, self.stamp, &mut self.value);
        self.user_bytes += (self.key.len() + self.value.len()) as u64;
        (&self.key, &self.value)
    }

    /// Writes a record with a new value.
    pub fn put(&mut self, number: u64) -> Result<()> {
        let tracked = self.data.tracked.as_ref();
        self.fill(number);
        tracked.inspect(|tracked| tracked.absent.clear(number));
        self.store.put(&self.key, &self.value)?;
        tracked.inspect(|tracked| tracked.present.set(number));
        Ok(())
    }

    /// Deletes a record.
    pub fn delete(&mut self, number: u64) -> Result<()> {
        let tracked = self.data.tracked.as_ref();
        tracked.inspect(|tracked| tracked.present.clear(number));
        self.data.shape.key(number, &mut self.key);
        self.store.delete(&self.key)?;
        tracked.inspect(|tracked| tracked.absent.set(number));
        self.user_bytes += self.key.len() as u64;
        Ok(())
    }

    /// Reads a record.
    pub fn get(&mut self, number: u64) -> Result<()> {
        let tracked = self.data.tracked.as_ref();
        let must_exist = tracked.is_none_or(|tracked| tracked.present.has(number));
        let mut checked = Ok(());
        self.data.shape.key(number, &mut self.key);
        let found = self
            .store
            .get(&self.key, &mut |value| checked = self.data.check_value(number, &self.key, value))?;
        checked?;
        match found {
            // A writer clears the `absent` bit before it writes, and no workload deletes while gets run. So
            // if the bit is set, a deleted value has reappeared.
            true if tracked.is_some_and(|tracked| tracked.absent.has(number)) => {
                wrong(format!("record {number} was deleted, and came back"))
            }
            false if must_exist => wrong(format!("record {number} was written, but it is missing")),
            _ => Ok(()),
        }
    }

    /// Reads a key between a record and the next, which must not exist.
    pub fn get_missing(&mut self, number: u64) -> Result<()> {
        self.data.shape.key(number, &mut self.key);
        self.key.push(0);
        if !self.store.get(&self.key, &mut |_| ())? {
            return Ok(());
        }
        wrong(format!("a key between record {number} and the next was never written, but it exists"))
    }

    /// Seeks to record `number`, and checks that the cursor lands on that record or on the next one that
    /// exists.
    pub(super) fn seek(&mut self, cursor: &mut Cursor, number: u64) -> Result<()> {
        let expected = self.data.tracked.as_ref().and_then(|tracked| tracked.present.first_from(number));
        self.data.shape.key(number, &mut self.key);
        let found = if cursor.seek(&self.key)? {
            self.data.check_entry(cursor.key(), cursor.value(), number)?
        } else {
            None
        };
        if found.is_some_and(|found| found < number) {
            return wrong(format!("a seek to record {number} returned an earlier one"));
        }
        match expected.filter(|expected| found.is_none_or(|found| found > *expected)) {
            Some(expected) => wrong(format!("a seek to record {number} skipped record {expected}")),
            None => Ok(()),
        }
    }

    /// Reads up to `count` records from `number` on, at least one.
    pub fn scan(&mut self, number: u64, mut count: u64) -> Result<()> {
        self.walk(number..u64::MAX, Order::Forwards, || {
            count = count.saturating_sub(1);
            count > 0
        })
    }

    /// Reads the records of a range in one scan. After each record, `more` says whether to go on.
    pub fn walk(
        &mut self,
        mut unseen: Range<u64>,
        order: Order,
        mut more: impl FnMut() -> bool,
    ) -> Result<()> {
        let from = match order {
            _ if unseen.is_empty() => return Ok(()),
            Order::Forwards => unseen.start,
            Order::Backwards => unseen.end - 1,
        };
        self.data.shape.key(from, &mut self.key);
        let mut step = |key: &[u8], value: &[u8]| {
            let Range { start, end } = unseen;
            let after = |found, last| wrong(format!("a scan returned record {found} after record {last}"));
            let expected = if order == Order::Forwards { start } else { end - 1 };
            let (gap, rest) = match (order, self.data.check_entry(key, value, expected)?) {
                (Order::Forwards, Some(found)) if found < start => return after(found, start - 1),
                (Order::Backwards, Some(found)) if found >= end => return after(found, end),
                (Order::Forwards, Some(found)) if found < end => (start..found, found + 1..end),
                (Order::Backwards, Some(found)) if found >= start => (found + 1..end, start..found),
                _ => return Ok(false),
            };
            self.data.check_gap(gap)?;
            unseen = if more() { rest } else { 0..0 };
            Ok(!unseen.is_empty())
        };
        let mut checked = Ok(());
        self.store.scan(&self.key, order, &mut |key, value| {
            step(key, value).unwrap_or_else(|error| {
                checked = Err(error);
                false
            })
        })?;
        checked?;
        self.data.check_gap(unseen)
    }

    /// Runs one operation of a workload of YCSB.
    pub fn ycsb(&mut self, workload: Ycsb) -> Result<()> {
        let Dataset { zipfian, next_insert, .. } = self.data;
        let number = zipfian.scrambled(&mut self.random);
        match (workload, self.random.below(100)) {
            (Ycsb::D, 5..) => {
                let latest = zipfian.latest(&mut self.random, next_insert.load(Ordering::Acquire));
                self.get(latest)
            }
            (Ycsb::E, 5..) => {
                let count = 1 + self.random.below(100);
                self.scan(number, count)
            }
            (Ycsb::D | Ycsb::E, _) => self.put(next_insert.fetch_add(1, Ordering::AcqRel)),
            (Ycsb::A, 50..) | (Ycsb::B, 95..) => self.put(number),
            (Ycsb::F, 50..) => self.get(number).and_then(|()| self.put(number)),
            _ => self.get(number),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::{fill_value, key};
    use super::super::{Visit, Wrong};
    use super::*;

    /// A store whose scans return these records, wherever they begin. It has nothing else.
    struct Replay(&'static [u64]);

    impl Store for Replay {
        fn put(&self, _: &[u8], _: &[u8]) -> Result<()> {
            Ok(())
        }

        fn delete(&self, _: &[u8]) -> Result<()> {
            Ok(())
        }

        fn get(&self, _: &[u8], _: &mut dyn FnMut(&[u8])) -> Result<bool> {
            Ok(false)
        }

        fn scan(&self, _: &[u8], _: Order, visit: Visit<'_>) -> Result<()> {
            let mut value = Vec::new();
            let _ = self.0.iter().all(|number| {
                fill_value(*number, 1, 20, &mut value);
                visit(&key(*number), &value)
            });
            Ok(())
        }
    }

    fn verdict(checked: Result<()>) -> String {
        checked.map_or_else(|error| error.downcast::<Wrong>().unwrap().to_string(), |()| "right".to_owned())
    }

    #[test]
    fn a_scan_must_return_every_record_in_order() {
        for data in [Dataset::new(5, 20, 0), Dataset::new(5, 20, 0).tracking(5, 0)] {
            for (order, returned, expected) in [
                (Order::Forwards, &[1, 2, 3][..], "right"),
                (Order::Forwards, &[1, 3], "a scan skipped record 2"),
                (Order::Forwards, &[1, 2], "a scan skipped record 3"),
                (Order::Forwards, &[1, 2, 4], "a scan skipped record 3"),
                (Order::Forwards, &[1, 2, 2], "a scan returned record 2 after record 2"),
                (Order::Backwards, &[3, 2, 1], "right"),
                (Order::Backwards, &[2, 1], "a scan skipped record 3"),
                (Order::Backwards, &[3, 2, 0], "a scan skipped record 1"),
                (Order::Backwards, &[3, 4], "a scan returned record 4 after record 3"),
            ] {
                let walked = Worker::new(&Replay(returned), &data, 0, 0).walk(1..4, order, || true);
                assert_eq!(verdict(walked), expected, "{returned:?}");
            }
            let scan = |returned, count| verdict(Worker::new(&Replay(returned), &data, 0, 0).scan(3, count));
            assert_eq!(scan(&[3, 4], 9), "right");
            assert_eq!(scan(&[3], 1), "right");
            assert_eq!(scan(&[3], 2), "a scan skipped record 4");
        }
    }

    #[test]
    fn only_a_deleted_record_may_be_missing() {
        let (store, data) = (Replay(&[0, 2]), Dataset::new(3, 20, 0).tracking(3, 0));
        let mut worker = Worker::new(&store, &data, 0, 0);
        assert_eq!(verdict(worker.get(1)), "record 1 was written, but it is missing");
        worker.delete(1).unwrap();
        worker.get(1).unwrap();
        worker.scan(0, 3).unwrap();
        worker.put(1).unwrap();
        assert_eq!(verdict(worker.scan(0, 3)), "a scan skipped record 1");
    }
}
