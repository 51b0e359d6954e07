//! Transactions on eight threads, with real background work and with power losses: a bank, doctors on call,
//! and histories that a checker must accept as serializable. Changes of single keys run on eight threads too,
//! without power losses. `ESKER_TRANSACTIONS=1000000` sets the number of transactions, which scales each
//! test.

use esker::env::Background;
use esker::layers::random::Random;
use esker::testing::{CrashMode, SimEnv};
use esker::{Db, Durability, Keyspace, Readable, Slice, Transaction, TransactionOptions, Writable};
use esker_test_depth::by_depth;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

const THREADS: u64 = 8;
const ROUNDS: u64 = 8;

fn transactions() -> u64 {
    crate::number("ESKER_TRANSACTIONS").unwrap_or(by_depth(4000, 16_000))
}

fn open(env: &SimEnv) -> Db {
    Db::builder()
        .env(Arc::new(env.clone()))
        .memory_budget(1 << 20)
        .segment_bytes(64 << 10)
        .open("store")
        .unwrap()
}

/// No time limit, because a busy machine may stop a thread for long.
fn patient() -> TransactionOptions {
    TransactionOptions::new().timeout(Duration::MAX)
}

/// Runs `each` for `count` numbers, on all threads.
fn in_threads(seed: u64, count: u64, each: impl Fn(u64, &mut Random) + Sync) {
    let next = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let (each, next, mut random) = (&each, &next, Random::new(seed * THREADS + thread));
            let numbers =
                std::iter::repeat_with(|| next.fetch_add(1, SeqCst)).take_while(move |&n| n < count);
            scope.spawn(move || numbers.for_each(|n| each(n, &mut random)));
        }
    });
}

/// Sometimes lets other threads run between the reads and the commit, so that transactions overlap on any
/// machine.
fn dawdle(random: &mut Random) {
    if random.index(4) == 0 {
        std::thread::yield_now();
    }
}

/// Which store a check gets.
#[derive(Clone, Copy)]
enum Stage {
    /// The store that went on to the end of the round.
    EndOfRound,
    /// What the power loss left. `synced` is the last number whose transaction was synced before the power
    /// failed.
    Recovered { synced: Option<u64> },
}

/// Runs `each` in rounds. The power fails in the middle of each round, and the next one goes on with what was
/// left. `check` gets both stores of each round.
fn with_power_losses(
    start: impl Fn(&Db),
    each: impl Fn(&Db, TransactionOptions, u64, &mut Random) + Sync,
    check: impl Fn(&Db, Stage),
) {
    let (mut env, count) = (SimEnv::new().with_background(Background::Threads), transactions() / ROUNDS);
    let mut db = open(&env);
    start(&db);
    db.sync().unwrap();
    for round in 0..ROUNDS {
        let (synced, left) = (Mutex::new(None), Mutex::new(None));
        in_threads(round, count, |n, random| {
            let durability = if n % 50 == 0 { Durability::Synced } else { Durability::Buffered };
            each(&db, patient().durability(durability), round * count + n, random);
            if durability == Durability::Synced {
                *synced.lock().unwrap() = Some(round * count + n);
            }
            if n == count / 2 + round {
                let synced = *synced.lock().unwrap();
                *left.lock().unwrap() = Some((env.power_loss(CrashMode::Subset(round)), synced));
            }
        });
        check(&db, Stage::EndOfRound);
        let (after, synced) = left.into_inner().unwrap().unwrap();
        env = after.with_background(Background::Threads);
        db = open(&env);
        check(&db, Stage::Recovered { synced });
    }
}

fn amount(value: Option<Slice>) -> i64 {
    i64::from_be_bytes(value.unwrap()[..].try_into().unwrap())
}

#[test]
fn a_bank_keeps_its_sum() {
    const ACCOUNTS: u8 = 20;
    let banks =
        |db: &Db| ["east", "west"].map(|name| db.keyspace_or_create(name, Default::default()).unwrap());
    let sum = |tx: &Transaction, banks: &[Keyspace]| -> esker::Result<i64> {
        let balances = banks.iter().flat_map(|bank| tx.keyspace(bank).range(..));
        balances.map(|pair| Ok(amount(Some(pair?.1))).inspect(|balance| assert!(*balance >= 0))).sum()
    };
    let start = |db: &Db| {
        for bank in banks(db) {
            (0..ACCOUNTS / 2).for_each(|account| bank.put([account], 100i64.to_be_bytes()).unwrap());
        }
    };
    let transfer = |db: &Db, options, n: u64, random: &mut Random| {
        let banks = banks(db);
        let [from, to] =
            [(); 2].map(|()| (&banks[random.index(2)], [random.index(usize::from(ACCOUNTS / 2)) as u8]));
        let done: esker::Result<()> = db.transaction_with(options, |tx| {
            if n % 16 == 1 {
                assert_eq!(sum(tx, &banks)?, 100 * i64::from(ACCOUNTS));
            }
            // A third of the transfers take locks, in any order. So they meet deadlocks, and writers without
            // locks.
            let read = |(bank, account): (&Keyspace, _)| {
                if n.is_multiple_of(3) {
                    tx.keyspace(bank).get_for_update(account)
                } else {
                    tx.keyspace(bank).get(account)
                }
            };
            let balance = amount(read(from)?);
            let moved = balance.min(1 + random.index(60) as i64);
            tx.keyspace(from.0).put(from.1, (balance - moved).to_be_bytes())?;
            dawdle(random);
            tx.keyspace(to.0).put(to.1, (amount(read(to)?) + moved).to_be_bytes())?;
            tx.put(n.to_be_bytes(), "receipt")
        });
        done.unwrap();
    };
    with_power_losses(start, transfer, |db, stage| {
        assert_eq!(sum(&db.begin(), &banks(db)).unwrap(), 100 * i64::from(ACCOUNTS));
        if let Stage::Recovered { synced: Some(n) } = stage {
            assert!(db.contains_key(n.to_be_bytes()).unwrap(), "a synced transfer is lost");
        }
    });
}

/// Write skew would leave no doctor: two transactions both see two doctors on call, and each removes a
/// different one. A phantom would leave three: two transactions both see one doctor, and each adds a
/// different one.
#[test]
fn one_or_two_doctors_are_always_on_call() {
    let start = |db: &Db| (0..3u8).for_each(|ward| db.put([ward, 0], "").unwrap());
    let change = |db: &Db, options, _, random: &mut Random| {
        let (ward, doctor, leaving) = (random.index(3) as u8, random.index(200) as u8, random.index(2));
        let done: esker::Result<()> = db.transaction_with(options, |tx| {
            let on_call = tx.prefix([ward]).collect::<esker::Result<Vec<_>>>()?;
            dawdle(random);
            match on_call.len() {
                1 => tx.put([ward, doctor], ""),
                2 => tx.delete(&on_call[leaving].0),
                n => panic!("{n} doctors are on call"),
            }
        });
        done.unwrap();
    };
    let check = |db: &Db, _| assert!((0..3u8).all(|ward| (1..=2).contains(&db.prefix([ward]).count())));
    with_power_losses(start, change, check);
}

/// A committed transaction: the keys that it read, each with the transaction whose value it found, and the
/// keys that it wrote. It has read every key that it wrote. Transactions are numbered from 1; 0 stands for
/// the state before the history.
#[derive(Clone, Debug, Default)]
struct Record {
    reads: Vec<(u32, u64)>,
    writes: Vec<u32>,
    /// Those of the writes that are deletes.
    deletes: Vec<u32>,
}

/// Whether some order of the transactions explains all reads. It knows nothing of sequence numbers.
///
/// Each write follows the version that its transaction read, so the order of a key's versions is known. A
/// transaction comes after the writer of each version that it read, and before the writer of the next
/// version. The history is serializable if these constraints have no cycle (Adya, "Weak Consistency", 1999).
fn is_serializable(history: &HashMap<u64, Record>) -> bool {
    let mut next_version = HashMap::new();
    for (&id, record) in history {
        for read in record.reads.iter().filter(|(key, _)| record.writes.contains(key)) {
            if next_version.insert(*read, id).is_some_and(|other| other != id) {
                return false;
            }
        }
    }
    let (mut later, mut waiting): (HashMap<u64, Vec<u64>>, HashMap<u64, usize>) = Default::default();
    for (&id, record) in history {
        for read in &record.reads {
            let edges = [Some((read.1, id)), next_version.get(read).map(|&next| (id, next))];
            for (before, after) in
                edges.into_iter().flatten().filter(|&(before, after)| before != 0 && before != after)
            {
                later.entry(before).or_default().push(after);
                *waiting.entry(after).or_default() += 1;
            }
        }
    }
    let mut free: Vec<u64> = history.keys().copied().filter(|id| !waiting.contains_key(id)).collect();
    let mut ordered = 0;
    while let Some(id) = free.pop() {
        ordered += 1;
        for after in later.remove(&id).unwrap_or_default() {
            let count = waiting.get_mut(&after).unwrap();
            *count -= 1;
            if *count == 0 {
                free.push(after);
            }
        }
    }
    ordered == history.len()
}

#[test]
fn the_checker_refuses_lost_updates_write_skew_and_reads_of_uncommitted_values() {
    type Reads<'a> = &'a [(u32, u64)];
    let history = |records: [(Reads<'_>, &[u32]); 2]| {
        let records = records.map(|(reads, writes)| Record {
            reads: reads.to_vec(),
            writes: writes.to_vec(),
            deletes: Vec::new(),
        });
        is_serializable(&(1..).zip(records).collect())
    };
    assert!(history([(&[(0, 0), (1, 0)], &[0]), (&[(0, 1), (1, 0)], &[1])]));
    assert!(!history([(&[(0, 0)], &[0]), (&[(0, 0)], &[0])]));
    assert!(!history([(&[(0, 0), (1, 0)], &[0]), (&[(0, 0), (1, 0)], &[1])]));
    assert!(!history([(&[(0, 0)], &[0]), (&[(1, 7)], &[])]));
}

/// The transactions of a history use this many neighbouring keys at a time. This window moves on by one key
/// every `STAY` numbers.
const WINDOW: usize = 24;
const STAY: u64 = 8;

/// The length of the ranges that they read.
const SPAN: u32 = 3;

/// These stand in for the number of a writer: of a key without a value, of the first values, and of the check
/// after a round.
const ABSENT: u64 = u64::MAX;
const SETUP: u64 = u64::MAX - 1;
const CHECK: u64 = u64::MAX - 2;

/// All keys that the window passes in a round.
fn all_keys() -> Range<u32> {
    0..(transactions() / ROUNDS / STAY) as u32 + WINDOW as u32 + SPAN
}

/// Each value is the number of the transaction that wrote it.
fn writer(value: Option<&[u8]>) -> u64 {
    value.map_or(ABSENT, |value| u64::from_be_bytes(value.try_into().unwrap()))
}

/// Reads a range, and returns the writer of each of its keys.
fn writers(tx: &Transaction, keys: Range<u32>) -> esker::Result<Vec<(u32, u64)>> {
    let found: HashMap<Slice, Slice> =
        tx.range(keys.start.to_be_bytes()..keys.end.to_be_bytes()).collect::<esker::Result<_>>()?;
    Ok(keys.map(|key| (key, writer(found.get(&key.to_be_bytes()[..]).map(|value| &value[..])))).collect())
}

/// The history between two power losses.
///
/// An absent key does not tell who deleted it. So a round deletes only keys that had a value at its start,
/// and leaves it to later rounds to insert them again. Each key then has at most one absent version in a
/// round, and the checker stays exact.
struct Round {
    /// The writer of each key at the start.
    initial: HashMap<u32, u64>,
    /// The reads in these records name the writers that they found, or `ABSENT`.
    history: Mutex<HashMap<u64, Record>>,
}

impl Round {
    fn new(db: &Db) -> Round {
        let initial = writers(&db.begin(), all_keys()).unwrap().into_iter().collect();
        Round { initial, history: Mutex::default() }
    }

    /// Chooses the next value of a key that transaction `id` has read, and records the write if there is one.
    fn change(
        &self,
        id: u64,
        (key, found): (u32, u64),
        record: &mut Record,
        random: &mut Random,
    ) -> Option<[u8; 8]> {
        let had_value = self.initial[&key] != ABSENT;
        if had_value && found == ABSENT {
            return None;
        }
        record.writes.push(key);
        if had_value && random.index(4) == 0 {
            record.deletes.push(key);
            return None;
        }
        Some(id.to_be_bytes())
    }

    /// Reads a range and a key. May write that key, and the first key of the range.
    fn attempt(
        &self,
        tx: &Transaction,
        id: u64,
        [first, other]: [u32; 2],
        random: &mut Random,
    ) -> esker::Result<Record> {
        let mut record = Record { reads: writers(tx, first..first + SPAN)?, ..Record::default() };
        dawdle(random);
        let key = other.to_be_bytes();
        let value = if id.is_multiple_of(4) { tx.get_for_update(key) } else { tx.get(key) };
        let single = (other, writer(value?.as_deref()));
        record.reads.push(single);
        for read @ (key, found) in [record.reads[0], single] {
            if random.index(2) == 0 || record.writes.contains(&key) {
                continue;
            }
            match self.change(id, read, &mut record, random) {
                Some(value) => tx.put(key.to_be_bytes(), value)?,
                None if found != ABSENT => tx.delete(key.to_be_bytes())?,
                None => {}
            }
        }
        Ok(record)
    }

    /// Changes one key with `update`.
    fn update(&self, db: &Db, id: u64, key: u32, random: &mut Random) -> esker::Result<Record> {
        let mut record = Record::default();
        db.update(key.to_be_bytes(), |old| {
            let read = (key, writer(old));
            record = Record { reads: vec![read], ..Record::default() };
            self.change(id, read, &mut record, random)
        })?;
        Ok(record)
    }

    /// Runs and records the transaction that has the number `n + 1`.
    fn run(&self, db: &Db, options: TransactionOptions, n: u64, random: &mut Random) {
        let window = (n % (transactions() / ROUNDS) / STAY) as u32;
        let (id, keys) = (n + 1, [(); 2].map(|()| window + random.index(WINDOW) as u32));
        // An update cannot choose its durability.
        let record = if n.is_multiple_of(8) && options.durability != Some(Durability::Synced) {
            self.update(db, id, keys[0], random)
        } else {
            db.transaction_with(options, |tx| self.attempt(tx, id, keys, random))
        };
        let record = record.unwrap();
        self.history.lock().unwrap().insert(id, record);
    }

    /// The history for the checker. It ends with `CHECK`, which reads all keys of `db`. `CHECK` also counts
    /// as a writer of all keys, so the checker refuses the history if `db` lacks one of its writes.
    fn ending_in(&self, db: &Db) -> HashMap<u64, Record> {
        let mut history = self.history.lock().unwrap().clone();
        let reads = writers(&db.begin(), all_keys()).unwrap();
        history.insert(CHECK, Record { reads, writes: all_keys().collect(), deletes: Vec::new() });
        let deleters: HashMap<u32, u64> = history
            .iter()
            .flat_map(|(&id, record)| record.deletes.iter().map(move |&key| (key, id)))
            .collect();
        assert!(!deleters.is_empty(), "too tame a round");
        for (key, found) in history.values_mut().flat_map(|record| &mut record.reads) {
            if *found == self.initial[&*key] {
                *found = 0;
            } else if *found == ABSENT {
                *found = deleters.get(&*key).copied().unwrap_or(ABSENT);
            }
        }
        history
    }
}

/// The part of a history that a power loss has left: `CHECK`, the writers of what it read, and so on from
/// each of those.
fn survivors(history: &HashMap<u64, Record>) -> HashMap<u64, Record> {
    let (mut left, mut pending) = (HashMap::new(), vec![CHECK]);
    while let Some(id) = pending.pop() {
        if let Some(record) = history.get(&id)
            && left.insert(id, record.clone()).is_none()
        {
            pending.extend(record.reads.iter().map(|read| read.1));
        }
    }
    left
}

#[test]
fn histories_are_serializable() {
    let round = RwLock::new(None::<Round>);
    let begin_round = |db: &Db| *round.write().unwrap() = Some(Round::new(db));
    let start = |db: &Db| {
        all_keys().step_by(2).for_each(|key| db.put(key.to_be_bytes(), SETUP.to_be_bytes()).unwrap());
        begin_round(db);
    };
    let each = |db: &Db, options: TransactionOptions, n: u64, random: &mut Random| {
        round.read().unwrap().as_ref().unwrap().run(db, options, n, random);
        if n % 700 == 699 {
            db.flush().unwrap();
        }
    };
    with_power_losses(start, each, |db, stage| {
        let history = round.read().unwrap().as_ref().unwrap().ending_in(db);
        match stage {
            Stage::EndOfRound => assert!(is_serializable(&history)),
            Stage::Recovered { synced } => {
                let left = survivors(&history);
                assert!(
                    is_serializable(&left),
                    "the power loss left a part of a transaction, or of its causes"
                );
                let is_kept = |n: u64| history[&(n + 1)].writes.is_empty() || left.contains_key(&(n + 1));
                assert!(synced.is_none_or(is_kept), "a synced transaction is lost");
                begin_round(db);
            }
        }
    });
}

#[test]
fn exactly_one_thread_inserts_each_key() {
    let (db, winners) = (open(&SimEnv::new().with_background(Background::Threads)), Mutex::new(Vec::new()));
    let keys = transactions() / THREADS;
    // The threads take consecutive numbers, so they try the same key at the same time.
    in_threads(1, keys * THREADS, |n, random| {
        dawdle(random);
        if db.insert_if_absent((n / THREADS).to_be_bytes(), n.to_be_bytes()).unwrap() {
            winners.lock().unwrap().push(n);
        }
    });
    let mut winners = winners.into_inner().unwrap();
    winners.sort_unstable();
    assert!(winners.iter().map(|n| n / THREADS).eq(0..keys), "a key has no winner, or several");
    assert!(db.range(..).map(|pair| writer(Some(&pair.unwrap().1[..]))).eq(winners), "a loser has written");
}

#[test]
fn a_counter_by_compare_and_swap_loses_no_update_among_other_writes() {
    let (db, count) = (open(&SimEnv::new().with_background(Background::Threads)), transactions() / 4);
    db.put("counter", 0i64.to_be_bytes()).unwrap();
    in_threads(1, 2 * count, |n, random| {
        if n.is_multiple_of(2) {
            return db.put(n.to_be_bytes(), [0u8; 200]).unwrap();
        }
        let mut seen = amount(db.get("counter").unwrap());
        dawdle(random);
        let swap = |old: i64| {
            db.compare_and_swap("counter", Some(&old.to_be_bytes()[..]), Some(&(old + 1).to_be_bytes()[..]))
        };
        while let Err(current) = swap(seen).unwrap() {
            let current = amount(current);
            assert!(current > seen, "a swap of {seen} was refused at {current}");
            seen = current;
        }
    });
    assert_eq!(amount(db.get("counter").unwrap()), count as i64);
}
