//! Does each operation of the library `N` and 10 `N` times, and fails if that costs over 15 times as much.
//!
//! The store holds as many entries as there are operations. So an operation also fails if its cost grows with
//! the store. The cost is what the test's thread does: its steps in the engine's loops, its allocations, and
//! their bytes. Bytes may grow 25 times, because a memtable rebuilds its index of range deletes a logarithmic
//! number of times. A quadratic cost grows 100 times.

use esker::changes::Changes;
use esker::memory::Eviction;
use esker::operator::{Append, Counter, MergeOperator, Set};
use esker::testing::{SimEnv, steps};
use esker::{
    Db, Durability, Keyspace, KeyspaceOptions, Readable, Result, Slice, Snapshot, Transaction, Writable,
    WriteBatch, WriteOptions,
};
use esker_tests::counting::{allocated_bytes, allocations};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const N: u32 = 100;
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    Disk,
    Cache,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Group {
    Alone,
    Batch,
    Transaction,
}

/// A store with the keys `key(0)` to `key(n - 1)` in a table, and the batch or transaction that takes the
/// operations.
struct Job {
    n: u32,
    db: Db,
    counters: Keyspace,
    sets: Keyspace,
    logs: Keyspace,
    other: Keyspace,
    batch: Option<WriteBatch>,
    tx: Option<Transaction>,
    snapshots: Vec<Snapshot>,
    feeds: Vec<Changes>,
    position: u64,
}

fn key(i: u32) -> Vec<u8> {
    format!("k{i:06}").into_bytes()
}

/// Does a write in the job's batch or transaction, or alone.
macro_rules! write {
    ($job:ident.$keyspace:ident, $method:ident, $($argument:expr),*) => {
        match (&mut $job.batch, &$job.tx) {
            (Some(batch), _) => batch.keyspace(&$job.$keyspace).$method($($argument),*),
            (_, Some(tx)) => tx.keyspace(&$job.$keyspace).$method($($argument),*),
            _ => $job.$keyspace.$method($($argument),*),
        }
    };
}

impl Job {
    fn new(place: Place, group: Group, n: u32) -> Result<Job> {
        let db = match place {
            Place::Disk => Db::builder().env(Arc::new(SimEnv::new())).open("store")?,
            Place::Cache => Db::builder().in_memory_limited(256 << 20, Eviction::LeastRecentlyUsed)?,
        };
        db.ingest(|writer| (0..n).try_for_each(|i| writer.put(key(i), "stored")))?;
        let merging = |name, operator: Arc<dyn MergeOperator>| {
            db.create_keyspace(name, KeyspaceOptions::new().merge_operator(operator))
        };
        Ok(Job {
            n,
            counters: merging("counters", Arc::new(Counter))?,
            sets: merging("sets", Arc::new(Set))?,
            logs: merging("logs", Arc::new(Append))?,
            other: db.create_keyspace("other", KeyspaceOptions::new())?,
            batch: (group == Group::Batch).then(WriteBatch::new),
            tx: (group == Group::Transaction).then(|| db.begin()),
            snapshots: Vec::new(),
            feeds: Vec::new(),
            position: db.snapshot().seqno() + 1,
            db,
        })
    }

    /// Repeats the operation. A transaction runs beside other writes, and its commit must search the store
    /// for conflicts.
    fn run(&mut self, operation: Operation) -> Result<()> {
        for i in 0..self.n {
            operation(self, i)?;
            if self.tx.is_some() {
                self.db.delete_range([b"a", &key(i)[..]].concat()..[b"a", &key(i + 1)[..]].concat())?;
            }
        }
        if let Some(tx) = self.tx.take() {
            self.other.ingest(|writer| writer.put("k", ""))?;
            tx.put("done", "").and_then(|()| tx.commit())?;
        }
        self.batch.take().map_or(Ok(()), |batch| self.db.write(batch, Durability::Buffered))
    }

    fn put(&mut self, i: u32) -> Result<()> {
        write!(self.db, put, key(i), "value")
    }

    fn delete(&mut self, key: &[u8]) -> Result<()> {
        write!(self.db, delete, key)
    }

    fn delete_range(&mut self, range: impl esker::KeyRange) -> Result<()> {
        write!(self.db, delete_range, range)
    }

    fn count_up(&mut self, i: u32) -> Result<()> {
        write!(self.counters, merge, key(i), Counter::encode(1))
    }

    fn get(&self, keyspace: &Keyspace, i: u32) -> Result<Option<Slice>> {
        self.tx.as_ref().map_or_else(|| keyspace.get(key(i)), |tx| tx.keyspace(keyspace).get(key(i)))
    }

    /// The first or the last key with this prefix.
    fn end(&self, prefix: &[u8], is_first: bool) -> Result<Option<Slice>> {
        let mut range: Box<dyn DoubleEndedIterator<Item = _>> = match &self.tx {
            Some(tx) => Box::new(tx.prefix(prefix)),
            None => Box::new(self.db.prefix(prefix)),
        };
        Ok(if is_first { range.next() } else { range.next_back() }.transpose()?.map(|(key, _)| key))
    }

    /// Deletes the first or the last key, which must be `key(expected)`.
    fn pop(&mut self, is_first: bool, expected: u32) -> Result<()> {
        assert_eq!(self.end(b"k", is_first)?.unwrap(), key(expected));
        self.delete(&key(expected))
    }

    /// Runs `work` only in the last round, for operations whose job is the whole store.
    fn once<T>(&mut self, i: u32, work: impl FnOnce(&Db) -> Result<T>) -> Result<()> {
        self.put(i)?;
        if i + 1 == self.n { work(&self.db).map(drop) } else { Ok(()) }
    }
}

type Operation = fn(&mut Job, u32) -> Result<()>;

const WRITES: &[(&str, Operation)] = &[
    ("put", |job, i| job.put(job.n + i)),
    ("overwrite", |job, _| job.put(0)),
    ("delete", |job, i| job.delete(&key(i))),
    ("put_expiring", |job, i| write!(job.db, put_expiring, key(i), "", HOUR)),
    ("merge into many keys", |job, i| job.count_up(i)),
    ("merge into a counter", |job, _| job.count_up(0)),
    ("merge into a set", |job, i| write!(job.sets, merge, "set", Set::insert(key(i)))),
    ("merge into a log", |job, i| write!(job.logs, merge, "log", key(i))),
    ("delete_range beside puts", |job, i| job.put(job.n + i).and(job.delete_range(key(i)..key(i + 1)))),
    ("delete_range from the start", |job, i| job.delete_range(key(0)..=key(i))),
    ("delete_range to the end", |job, i| job.delete_range(key(job.n - 1 - i)..)),
    ("put and clear", |job, i| job.put(i).and(job.delete_range(key(0)..))),
];

const READS: &[(&str, Operation)] = &[
    ("get", |job, i| job.get(&job.db, 2 * i).map(drop)),
    ("overwrite and get", |job, _| job.put(0).and(job.get(&job.db, 0)).map(drop)),
    ("overwrite and scan", |job, _| {
        job.put(0).and(job.end(&key(0), true)).and(job.end(&key(0), false)).map(drop)
    }),
    ("merge and get", |job, _| job.count_up(0).and(job.get(&job.counters, 0)).map(drop)),
    ("delete_range and get", |job, i| {
        job.delete_range(key(i)..key(i + 1)).and(job.get(&job.db, i + 1)).map(drop)
    }),
    ("prefix", |job, i| job.end(&key(i), i % 2 == 0).map(drop)),
    ("pop the first", |job, i| job.pop(true, i)),
    ("pop the last", |job, i| job.pop(false, job.n - 1 - i)),
    ("pop from both ends", |job, i| job.pop(i % 2 == 0, if i % 2 == 0 { i / 2 } else { job.n - 1 - i / 2 })),
    ("queue", |job, i| job.put(job.n + i).and(job.pop(true, i))),
    ("stack", |job, i| job.put(job.n + i).and(job.pop(false, job.n + i))),
    ("pop by delete_range", |job, i| job.end(b"k", true).and(job.delete_range(key(i)..key(i + 1)))),
    ("pop the last by delete_range", |job, i| {
        assert_eq!(job.end(b"k", false)?.unwrap(), key(job.n - 1 - i));
        job.delete_range(key(job.n - 1 - i)..key(job.n - i))
    }),
    ("look into ranges that were deleted and flushed", |job, i| {
        if i == 0 {
            (0..job.n).try_for_each(|i| job.db.delete_range(key(i)..key(i + 1))).and(job.db.flush())?;
        }
        job.end(b"k", i % 2 == 0).map(|found| assert_eq!(found, None))
    }),
    ("pop by expiry", |job, i| {
        assert_eq!(job.end(b"k", true)?.unwrap(), key(i));
        write!(job.db, put_expiring, key(i), "", SystemTime::UNIX_EPOCH)
    }),
    ("look into an emptied range", |job, i| {
        if i == 0 {
            (0..job.n).try_for_each(|i| job.delete(&key(i)))?;
        }
        job.end(b"k", i % 2 == 0).map(|found| assert_eq!(found, None))
    }),
];

const IN_A_TRANSACTION: &[(&str, Operation)] = &[
    ("lock and prefix", |job, i| job.tx.as_ref().unwrap().lock(key(i)).and(job.end(&key(i), true)).map(drop)),
    ("lock and pop", |job, i| job.tx.as_ref().unwrap().lock(key(i)).and(job.pop(true, i))),
    ("pop, roll back and pop", |job, i| {
        job.tx.as_ref().unwrap().set_savepoint();
        job.pop(true, i).and(job.end(b"k", true))?;
        job.tx.as_ref().unwrap().rollback_to_savepoint().and(job.pop(true, i))
    }),
    ("delete ranges during a scan", |job, i| {
        let tx = job.tx.as_ref().unwrap();
        tx.delete_range([b"b", &key(i)[..]].concat()..[b"b", &key(i + 1)[..]].concat())?;
        let mut rows = tx.prefix("k").take(if i + 1 == job.n { usize::MAX } else { 0 });
        rows.try_for_each(|row| row.and_then(|(row, _)| tx.delete_range(&row[..]..b"l")))
    }),
];

const ALONE: &[(&str, Operation)] = &[
    ("update", |job, i| job.db.update("k", |_| Some(key(i))).map(drop)),
    ("compare_and_swap", |job, i| job.db.compare_and_swap(key(i), Some(b"stored"), None).map(drop)),
    ("insert_if_absent", |job, i| job.db.insert_if_absent(key(job.n + i), "").map(drop)),
    ("pop in a transaction each", |job, _| {
        job.db.transaction(|tx| tx.delete(tx.range(..).next().unwrap()?.0))
    }),
    ("pop at a snapshot each", |job, _| job.db.delete(job.db.snapshot().range(..).next().unwrap()?.0)),
    ("keep a snapshot of each write", |job, i| {
        job.snapshots.push(job.db.snapshot());
        job.put(0).and(job.snapshots[i as usize / 2].get(key(0))).and(job.once(i, |db| db.compact(..)))
    }),
    ("seek", |job, i| job.db.cursor()?.seek(key(i)).map(drop)),
    ("submit", |job, i| {
        job.db.submit(WriteBatch::new().put(key(i), ""), WriteOptions::new(Durability::Synced)).map(drop)
    }),
    ("sync", |job, i| job.put(i).and(job.db.sync())),
    ("sizes and statistics", |job, i| {
        job.put(i)
            .and(job.db.approximate_size(key(i)..))
            .map(|_| drop((job.db.stats(), job.db.memory_usage())))
    }),
    ("keyspace_or_create", |job, _| job.db.keyspace_or_create("other", KeyspaceOptions::new()).map(drop)),
    ("create and drop keyspaces", |job, i| match i % 20 {
        0 => job
            .db
            .create_keyspace("brief", KeyspaceOptions::new())?
            .put("k", "")
            .and(job.db.drop_keyspace("brief")),
        _ => Ok(()),
    }),
    ("multi_get", |job, i| job.once(i, |db| Ok(db.multi_get((0..i).map(key))))),
    ("scan", |job, i| job.once(i, |db| Ok(db.range(..).count() + db.range(..).rev().count()))),
    ("ingest", |job, i| {
        job.once(i, |db| db.ingest(|writer| (0..i).try_for_each(|i| writer.put(key(i), ""))))
    }),
    ("flush, compact and verify", |job, i| job.once(i, |db| db.compact(..).and(db.verify()))),
    ("put beside idle watches", |job, i| {
        job.feeds.push(job.db.watch([b"room/", &key(i)[..]].concat())?);
        job.put(i).and(job.feeds[i as usize / 2].try_next()).map(|batch| assert_eq!(batch, None))
    }),
    ("a watch for each key", |job, i| {
        job.feeds.push(job.db.watch(key(i))?);
        job.put(i / 2).and(job.feeds[i as usize / 2].try_next()).map(|batch| assert!(batch.is_some()))
    }),
    ("follow a feed", |job, i| {
        if i == 0 {
            job.feeds.push(job.db.changes(job.position)?);
        }
        job.put(i).and(job.feeds[0].try_next()).map(|batch| assert!(batch.is_some()))
    }),
    ("resume a feed for each change", |job, i| {
        job.put(i)?;
        job.position = job.db.changes(job.position)?.try_next()?.unwrap().next;
        Ok(())
    }),
];

/// Describes the operations whose cost grows too fast.
fn growing(operations: &[(&str, Operation)], groups: &[Group]) -> Vec<String> {
    let mut found = Vec::new();
    for (name, operation) in operations {
        for (place, &group) in
            [Place::Disk, Place::Cache].into_iter().flat_map(|p| groups.iter().map(move |g| (p, g)))
        {
            let [few, many] = [N, 10 * N].map(|n| {
                let mut job = Job::new(place, group, n).unwrap();
                let before = (steps(), allocated_bytes());
                let made =
                    allocations(|| job.run(*operation).unwrap_or_else(|error| panic!("{name}: {error}")));
                [steps() - before.0, made, allocated_bytes() - before.1]
            });
            println!("{name}, {group:?}, {place:?}: {few:?} {many:?}");
            // Smaller costs than these come from buffers that grow once.
            let least = [1, 1, 256].map(|each| each * u64::from(N));
            let grows = |at: usize| many[at] > [15, 15, 25][at] * least[at].max(few[at]);
            if (0..3).any(grows) {
                found.push(format!(
                    "{name}, {group:?}, {place:?}: steps, allocations and bytes {few:?} grow to {many:?}"
                ));
            }
        }
    }
    found
}

#[test]
fn ten_times_the_writes_cost_ten_times_as_much() {
    assert_eq!(growing(WRITES, &[Group::Alone, Group::Batch, Group::Transaction]), [""; 0]);
}

#[test]
fn ten_times_the_reads_cost_ten_times_as_much() {
    let in_one = growing(IN_A_TRANSACTION, &[Group::Transaction]);
    assert_eq!([growing(READS, &[Group::Alone, Group::Transaction]), in_one].concat(), [""; 0]);
}

#[test]
fn ten_times_the_other_operations_cost_ten_times_as_much() {
    assert_eq!(growing(ALONE, &[Group::Alone]), [""; 0]);
}
