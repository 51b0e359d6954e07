//! What callers are told is what happens, while several write and read, and the device is slow, full or
//! broken.
//!
//! - A call that fails leaves no trace. If it says that its outcome is unknown, it may leave one, but only
//!   after the store is opened again.
//! - No answer shows a synced write that a power loss could still take.
//! - A write that has returned is seen, also while an earlier one waits for its sync.
//!
//! Each writer owns the keys under its prefix, and writes each once.

use crate::campaign::Campaign;
use esker::env::Background;
use esker::layers::random::Random;
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Atomic, Builder, Db, Durability, Error, Readable, Writable, WriteBatch, WriteOptions};
use esker_tests::block_on;
use esker_tests::tally::Tally;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const WRITERS: usize = 3;
const READERS: u64 = 2;
const WRITES_EACH: usize = 150;

/// How long the device holds a sync back, and how long a writer rests after a refusal.
const PAUSE: Duration = Duration::from_micros(300);

/// The key of a write says whether it is synced.
fn key(writer: usize, number: usize, durability: Durability) -> String {
    format!("{writer}/{number:04}{}", if durability == Durability::Synced { "s" } else { "b" })
}

type Keys = Mutex<BTreeSet<String>>;

struct Case {
    db: Db,
    /// The number of the key that each writer is at.
    progress: [AtomicUsize; WRITERS],
    is_over: AtomicBool,
    /// The keys of synced writes that an answer has shown.
    shown: Keys,
    /// The keys of the writes that have returned.
    written: Keys,
    /// The keys of the calls that have failed, without and with an unknown outcome.
    refused: Keys,
    in_doubt: Keys,
}

impl Case {
    fn write(&self, writer: usize, mut random: Random) {
        for number in 0..WRITES_EACH {
            let durability = [Durability::Synced, Durability::Buffered][random.index(2)];
            let key = key(writer, number, durability);
            self.progress[writer].store(number, SeqCst);
            match self.write_one(&key, WriteOptions::new(durability), &mut random) {
                Ok(()) => {
                    assert!(!matches!(self.db.get(&key), Ok(None)), "{key} has returned, and is not seen");
                    self.written.lock().unwrap().insert(key);
                }
                Err(error) => {
                    let is_unknown = error.to_string().contains("outcome unknown");
                    assert!(!matches!(self.db.get(&key), Ok(Some(_))), "{key} is seen after: {error}");
                    (if is_unknown { &self.in_doubt } else { &self.refused }).lock().unwrap().insert(key);
                    std::thread::sleep(PAUSE);
                }
            }
        }
    }

    fn write_one(&self, key: &str, options: WriteOptions, random: &mut Random) -> esker::Result<()> {
        let longest = if random.index(20) == 0 { 40_000 } else { 600 };
        let (db, value) = (&self.db, vec![7; random.index(longest)]);
        match random.index(4) {
            0 => db.with(options).put(key, value),
            1 => db.write_with(WriteBatch::new().delete(key).put(key, value), options),
            2 => db.with(options).insert_if_absent(key, value).map(|is_new| assert!(is_new)),
            _ => {
                let transaction = db.begin();
                transaction.put(key, value)?;
                transaction.commit_with(options)
            }
        }
    }

    fn read(&self, mut random: Random) {
        while !self.is_over.load(SeqCst) {
            let writer = random.index(WRITERS);
            let key = key(writer, self.progress[writer].load(SeqCst), Durability::Synced);
            // A read may fail if it has to wait for a sync that fails.
            if self.finds(&key, &mut random).unwrap_or(false) {
                self.shown.lock().unwrap().insert(key);
            }
            std::thread::yield_now();
        }
    }

    /// Asks in one of many ways whether the key is there.
    fn finds(&self, key: &str, random: &mut Random) -> esker::Result<bool> {
        let db = &self.db;
        let has_key = |mut range: esker::Range| range.try_fold(false, |has, pair| Ok(has || pair?.0 == key));
        match random.index(11) {
            0 => Ok(db.get(key)?.is_some()),
            1 => db.contains_key(key),
            2 => Ok(db.multi_get([key, "other"]).remove(0)?.is_some()),
            3 => has_key(db.prefix(key)),
            4 => has_key(db.prefix(&key[..5])),
            5 => Ok(db.snapshot().get(key)?.is_some()),
            6 => Ok(block_on(db.fetch(key))?.is_some()),
            7 => db.transaction(|tx| tx.contains_key(key)),
            8 => db.transaction(|tx| Ok(tx.prefix(key).next().transpose()?.is_some())),
            9 => {
                let transaction = db.begin();
                let is_there = transaction.contains_key(key)?;
                transaction.submit(WriteOptions::new(Durability::Synced))?.wait().map(|()| is_there)
            }
            _ => {
                // The closure's error is the answer.
                let refuse = |is_there| if is_there { Err(Error::Forked) } else { Ok(()) };
                match db.transaction(|tx| refuse(tx.contains_key(key)?)) {
                    Err(Error::Forked) => Ok(true),
                    other => other.map(|()| false),
                }
            }
        }
    }

    /// Checks a store against what the callers were told before it was opened.
    fn check(&self, open: impl FnOnce() -> Db, promised: &Keys, is_reopened: bool) {
        let copy = |keys: &Keys| keys.lock().unwrap().clone();
        let (promised, mut absent) = (copy(promised), copy(&self.refused));
        if !is_reopened {
            absent.extend(copy(&self.in_doubt));
        }
        let db = open();
        for key in promised {
            assert!(db.contains_key(&key).unwrap(), "a caller was told of {key}, and it is gone");
        }
        for key in absent {
            assert!(!matches!(db.get(&key), Ok(Some(_))), "the write of {key} has failed, and left a trace");
        }
    }

    /// Holds the syncs back for a moment, and then cuts the power of a copy of the disk.
    fn cut_power(&self, sim: &SimEnv, builder: &Builder) {
        let held = sim.hold_syncs();
        std::thread::sleep(PAUSE);
        let open = || {
            let left = sim.power_loss(CrashMode::LoseAll);
            drop(held);
            builder.clone().env(Arc::new(left)).open("store").unwrap()
        };
        self.check(open, &self.shown, true);
    }
}

fn run(seed: u64) -> Result<Tally, String> {
    let mut random = Random::new(seed);
    let background = [Background::Threads, Background::Stepped][random.index(2)];
    let mut sim = SimEnv::new().with_background(background);
    if random.index(2) == 0 {
        sim = sim.with_ready_pages();
    }
    let mut builder = Db::builder()
        .memory_budget(esker::MIN_MEMORY_BUDGET << random.index(2))
        .segment_bytes(4096 << random.index(8));
    if random.index(3) == 0 {
        builder = builder.encryption_key([0x5a; 32]);
    }
    let open = |sim: &SimEnv| builder.clone().env(Arc::new(sim.clone())).open("store").unwrap();
    let (progress, is_over, shown, written, refused, in_doubt) = Default::default();
    let case = &Case { db: open(&sim), progress, is_over, shown, written, refused, in_doubt };
    for _ in 0..random.index(4) {
        let fault = [Fault::NoSpace, Fault::NoSpace, Fault::Io, Fault::FailedSync][random.index(4)];
        sim.fail_at(sim.calls() + random.below(600), fault);
    }
    let ended = std::thread::scope(|scope| {
        let of_thread = |number: u64| Random::new(seed << 8 | number);
        let write = |writer| scope.spawn(move || case.write(writer, of_thread(writer as u64)));
        let writers = Vec::from_iter((0..WRITERS).map(write));
        for reader in 0..READERS {
            scope.spawn(move || case.read(of_thread(WRITERS as u64 + reader)));
        }
        let device = scope.spawn(|| {
            while !case.is_over.load(SeqCst) {
                case.cut_power(&sim, &builder);
                sim.advance(Duration::from_millis(300));
                // This also resumes writing after a full disk. The writers meet its errors too.
                let _ = case.db.step_background();
            }
        });
        let mut ended = Vec::from_iter(writers.into_iter().map(|writer| writer.join()));
        case.is_over.store(true, SeqCst);
        ended.push(device.join());
        ended
    });
    if let Some(panic) = ended.into_iter().find_map(Result::err) {
        return Err(panic.downcast::<String>().map_or_else(|_| "a thread panicked".to_owned(), |what| *what));
    }
    sim.clear_faults();
    let _ = case.db.step_background();
    case.check(|| case.db.clone(), &case.written, false);
    case.cut_power(&sim, &builder);
    // A failed sync may lose buffered writes.
    let promised = if sim.faults_fired() == 0 { &case.written } else { &case.shown };
    case.check(|| open(&sim.kill()), promised, true);
    Ok(Tally::default())
}

#[test]
fn callers_are_told_what_happens() {
    let campaign = Campaign { test: "outcomes::", one: run };
    if !campaign.run_on_request() {
        campaign.run(0..esker_test_depth::by_depth(12, 100), None);
    }
}
