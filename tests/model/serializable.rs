//! Transactions on eight threads, with real background work and with power losses: a bank, doctors on call, and histories that a
//! checker must accept as serializable. `ESKER_TRANSACTIONS=1000000` sets the number of transactions in each test.

use esker::testing::{CrashMode, SimEnv};
use esker::{Background, Db, Durability, Keyspace, Slice, Transaction, TransactionOptions};
use esker_tests::bytes::Random;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const THREADS: u64 = 8;

fn transactions() -> u64 {
    crate::number("ESKER_TRANSACTIONS").unwrap_or(16_000)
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

/// Sometimes lets other threads run between the reads and the commit, so that transactions overlap on any machine.
fn dawdle(random: &mut Random) {
    if random.below(4) == 0 {
        std::thread::yield_now();
    }
}

/// Runs `each` in rounds. The power fails in the middle of each round, and the next one goes on with what was left. `check` gets
/// each such store, and the last number whose transaction was synced before the power failed.
fn with_power_losses(
    start: impl Fn(&Db),
    each: impl Fn(&Db, TransactionOptions, u64, &mut Random) + Sync,
    check: impl Fn(&Db, Option<u64>),
) {
    const ROUNDS: u64 = 8;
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
        check(&db, None);
        let (after, synced) = left.into_inner().unwrap().unwrap();
        env = after.with_background(Background::Threads);
        db = open(&env);
        check(&db, synced);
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
        let balances = banks.iter().flat_map(|bank| tx.range_in(bank, ..));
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
            [(); 2].map(|()| (&banks[random.below(2)], [random.below(usize::from(ACCOUNTS / 2)) as u8]));
        let done: esker::Result<()> = db.transaction_with(options, |tx| {
            if n % 16 == 1 {
                assert_eq!(sum(tx, &banks)?, 100 * i64::from(ACCOUNTS));
            }
            // A third of the transfers take locks, in any order. So they meet deadlocks, and writers without locks.
            let read = |(bank, account)| {
                if n.is_multiple_of(3) {
                    tx.get_for_update_in(bank, account)
                } else {
                    tx.get_in(bank, account)
                }
            };
            let balance = amount(read(from)?);
            let moved = balance.min(1 + random.below(60) as i64);
            tx.put_in(from.0, from.1, (balance - moved).to_be_bytes())?;
            dawdle(random);
            tx.put_in(to.0, to.1, (amount(read(to)?) + moved).to_be_bytes())?;
            tx.put(n.to_be_bytes(), "receipt")
        });
        done.unwrap();
    };
    with_power_losses(start, transfer, |db, synced| {
        assert_eq!(sum(&db.begin(), &banks(db)).unwrap(), 100 * i64::from(ACCOUNTS));
        assert!(
            synced.is_none_or(|n| db.contains_key(n.to_be_bytes()).unwrap()),
            "a synced transfer is lost"
        );
    });
}

/// Write skew would leave no doctor: two transactions both see two doctors on call, and each removes a different one.
/// A phantom would leave three: two transactions both see one doctor, and each adds a different one.
#[test]
fn one_or_two_doctors_are_always_on_call() {
    let start = |db: &Db| (0..3u8).for_each(|ward| db.put([ward, 0], "").unwrap());
    let change = |db: &Db, options, _, random: &mut Random| {
        let (ward, doctor, leaving) = (random.below(3) as u8, random.below(200) as u8, random.below(2));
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

/// A committed transaction: the keys that it read, each with the transaction whose value it found, and the keys that it wrote. It
/// has read every key that it wrote. Transactions are numbered from 1; 0 stands for an absent key.
#[derive(Debug, Default)]
struct Record {
    reads: Vec<(u8, u64)>,
    writes: Vec<u8>,
}

/// Whether some order of the transactions explains all reads. It knows nothing of sequence numbers.
///
/// Each write follows the version that its transaction read, so the order of a key's versions is known. A transaction comes after
/// the writer of each version that it read, and before the writer of the next version. The history is serializable if these
/// constraints have no cycle (Adya, "Weak Consistency", 1999).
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
            free.extend((*count == 0).then_some(after));
        }
    }
    ordered == history.len()
}

#[test]
fn the_checker_refuses_lost_updates_write_skew_and_reads_of_uncommitted_values() {
    type Reads<'a> = &'a [(u8, u64)];
    let history = |records: [(Reads<'_>, &[u8]); 2]| {
        let records =
            records.map(|(reads, writes)| Record { reads: reads.to_vec(), writes: writes.to_vec() });
        is_serializable(&(1..).zip(records).collect())
    };
    assert!(history([(&[(0, 0), (1, 0)], &[0]), (&[(0, 1), (1, 0)], &[1])]));
    assert!(!history([(&[(0, 0)], &[0]), (&[(0, 0)], &[0])]));
    assert!(!history([(&[(0, 0), (1, 0)], &[0]), (&[(0, 0), (1, 0)], &[1])]));
    assert!(!history([(&[(0, 0)], &[0]), (&[(1, 7)], &[])]));
}

#[test]
fn histories_are_serializable() {
    const KEYS: usize = 24;
    let db = open(&SimEnv::new().with_background(Background::Threads));
    let (history, attempts) = (Mutex::new(HashMap::new()), AtomicU64::new(0));
    let writer =
        |value: Option<&[u8]>| value.map_or(0, |value| u64::from_be_bytes(value.try_into().unwrap()));
    let in_transaction = |id: u64, random: &mut Random| {
        db.transaction_with(patient(), |tx| -> esker::Result<Record> {
            attempts.fetch_add(1, SeqCst);
            let (mut record, first, other) =
                (Record::default(), random.below(KEYS) as u8, random.below(KEYS) as u8);
            let found: HashMap<Slice, Slice> =
                tx.range([first]..[first + 3]).collect::<esker::Result<_>>()?;
            record.reads.extend(
                (first..first + 3).map(|key| (key, writer(found.get(&[key][..]).map(|value| &value[..])))),
            );
            dawdle(random);
            let value = if id.is_multiple_of(4) { tx.get_for_update([other]) } else { tx.get([other]) };
            record.reads.push((other, writer(value?.as_deref())));
            record.writes.extend([first, other].into_iter().filter(|_| random.below(2) == 0));
            record.writes.iter().try_for_each(|&key| tx.put([key], id.to_be_bytes()))?;
            Ok(record)
        })
    };
    let alone = |id: u64, key: u8| {
        let mut read = 0;
        let change = |old: Option<&[u8]>| {
            read = writer(old);
            Some(id.to_be_bytes())
        };
        db.update([key], change).map(|_| Record { reads: vec![(key, read)], writes: vec![key] })
    };
    in_threads(1, transactions(), |n, random| {
        let record =
            if n % 8 == 0 { alone(n + 1, random.below(KEYS) as u8) } else { in_transaction(n + 1, random) };
        history.lock().unwrap().insert(n + 1, record.unwrap());
    });
    println!(
        "{} transactions, {} attempts, {} flushes",
        transactions(),
        attempts.into_inner(),
        db.stats().flushes
    );
    assert!(is_serializable(&history.into_inner().unwrap()));
}
