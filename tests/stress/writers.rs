//! Many writers fill the log side by side, while the process is killed, the power is cut, and the device
//! fails or is full.
//!
//! Each writer puts the keys 0, 1, 2 and so on under its own prefix. So each crash must leave a gapless
//! series of each writer, at least up to what was acknowledged. One seed in four uses a real directory. There
//! a reader takes the place of a kill.

use crate::campaign::Campaign;
use esker::env::Background;
use esker::layers::random::Random;
use esker::options::Recovery;
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Builder, Db, Durability, WriteBatch, WriteOptions};
use esker_tests::tally::Tally;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// The writes of all writers together.
const WRITES: u64 = 6000;

/// Each value begins with this. It must never reach the files of an encrypted store.
const MARKER: &[u8] = b"in plain text";

/// The crashes that have left an intact record behind a hole, although the power stayed on.
static HOLES: AtomicU64 = AtomicU64::new(0);

fn key(writer: usize, number: u64) -> String {
    format!("{writer:02}/{number:06}")
}

/// A few values are too long for the map.
fn value(writer: usize, number: u64) -> Vec<u8> {
    let mut random = Random::new((writer as u64) << 32 | number);
    let longest = if random.index(300) == 0 { 40_000 } else { 300 };
    let len = random.index(longest);
    [MARKER, &random.bytes(len)].concat()
}

/// How many writes of one writer were acknowledged, and how many of these are synced.
#[derive(Default)]
struct Progress {
    written: AtomicU64,
    synced: AtomicU64,
}

struct Case<'a> {
    builder: Builder,
    dir: &'a Path,
    db: Db,
    writers: Vec<Progress>,
    /// One write in so many is synced.
    sync_every: usize,
}

impl Case<'_> {
    fn write(&self, writer: usize, mut random: Random) -> esker::Result<()> {
        let (db, progress) = (&self.db, &self.writers[writer]);
        for number in 0..WRITES / self.writers.len() as u64 {
            let (key, value, mut batch) = (key(writer, number), value(writer, number), WriteBatch::new());
            batch.delete(&key).put(&key, &value);
            let buffered = WriteOptions::new(Durability::Buffered);
            match random.index(5) {
                _ if random.index(self.sync_every) == 0 => {
                    db.write(batch, Durability::Synced)?;
                    progress.synced.store(number + 1, SeqCst);
                }
                0 => db.write_with(&batch, buffered)?,
                1 => db.submit(&batch, buffered)?.wait()?,
                2 => db
                    .submit(&batch, buffered.deferred(true))
                    .and_then(|_| db.barrier(Durability::Buffered)?.wait())?,
                3 => db.transaction(|tx| tx.lock([number as u8]).and_then(|()| tx.put(&key, &value)))?,
                _ => db.delete(&key).and_then(|()| db.put(&key, &value))?,
            }
            progress.written.store(number + 1, SeqCst);
        }
        Ok(())
    }

    /// The store that `crash` opens must have the writes that were `promised` before.
    fn check(
        &self,
        promised: fn(&Progress) -> &AtomicU64,
        crash: impl FnOnce(Builder) -> esker::Result<Db>,
    ) -> Db {
        let promised = Vec::from_iter(self.writers.iter().map(|writer| promised(writer).load(SeqCst)));
        let db = crash(self.builder.clone()).unwrap();
        for (writer, least) in promised.into_iter().enumerate() {
            let mut count = 0;
            for (found_key, found) in db.prefix(format!("{writer:02}/")).map(Result::unwrap) {
                assert_eq!(found_key, key(writer, count));
                assert!(found == value(writer, count), "{found_key:?} has a wrong value");
                count += 1;
            }
            assert!(count >= least, "writer {writer} has {count} of {least} writes");
        }
        db
    }

    fn crash(&self, sim: Option<&SimEnv>, random: &mut Random) {
        let Some(sim) = sim else {
            self.check(
                |writer| &writer.written,
                |builder| builder.recovery(Recovery::Absolute).open_reader(self.dir),
            );
            return;
        };
        let killed =
            self.check(|writer| &writer.written, |builder| builder.env(Arc::new(sim.kill())).open(self.dir));
        HOLES.fetch_add(killed.recovery().torn.iter().filter(|torn| torn.records > 0).count() as u64, SeqCst);
        let mode = [CrashMode::LoseAll, CrashMode::Subset(random.below(u64::MAX))][random.index(2)];
        self.check(
            |writer| &writer.synced,
            |builder| builder.env(Arc::new(sim.power_loss(mode))).open(self.dir),
        );
    }
}

fn run(seed: u64) -> Result<Tally, String> {
    let (mut random, dir) = (Random::new(seed), tempfile::tempdir().unwrap());
    let sim = SimEnv::new().with_ready_pages().with_background(Background::Threads).with_forbidden(&[MARKER]);
    let (is_real, fails, is_encrypted) = (seed.is_multiple_of(4), seed % 4 == 3, seed % 3 == 1);
    let mut builder = Db::builder()
        .memory_budget(esker::MIN_MEMORY_BUDGET << random.index(4))
        .segment_bytes(50_000 << random.index(6));
    if is_encrypted {
        builder = builder.encryption_key([0x5a; 32]);
    }
    if !is_real {
        builder = builder.env(Arc::new(sim.clone()));
    }
    let db = builder.clone().open(dir.path()).unwrap();
    if fails {
        sim.fail_at(sim.calls() + random.below(500), [Fault::Io, Fault::NoSpace][random.index(2)]);
    }
    let writers = (0..[2, 16, 64][random.index(3)]).map(|_| Progress::default()).collect();
    let case = &Case { builder, dir: dir.path(), db, writers, sync_every: 30 << random.index(8) };
    let crashing = (!is_real).then_some(&sim);
    std::thread::scope(|scope| {
        let start = |writer| scope.spawn(move || case.write(writer, Random::new(seed << 8 | writer as u64)));
        let threads = Vec::from_iter((0..case.writers.len()).map(start));
        while !threads.iter().all(|thread| thread.is_finished()) {
            case.crash(crashing, &mut random);
        }
        for result in threads.into_iter().map(|thread| thread.join().unwrap()) {
            assert!(result.is_ok() || fails, "{result:?}");
        }
    });
    case.crash(crashing, &mut random);
    // A close cuts off the zeros of the log, and must leave the records.
    assert!(case.db.clone().close().is_ok() || fails);
    case.crash(crashing, &mut random);
    assert!(!is_encrypted || sim.leaks().is_empty());
    Ok(Tally::default())
}

#[test]
fn no_crash_among_many_writers_loses_an_acknowledged_write() {
    let campaign = Campaign { test: "writers::", one: run };
    if !campaign.run_on_request() {
        campaign.run(0..5, None);
    }
    println!("{} kills have left holes", HOLES.load(SeqCst));
}

#[test]
fn a_barrier_after_acknowledged_writes_is_done_at_once() {
    let db = Db::builder().env(Arc::new(SimEnv::new().with_ready_pages())).open("store").unwrap();
    for number in 0..200 {
        db.put(key(0, number), value(0, number)).unwrap();
        assert!(matches!(db.barrier(Durability::Buffered).unwrap().poll(), Some(Ok(()))));
    }
}
