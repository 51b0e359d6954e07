//! Interleaves transactions, swaps, operands and entries that expire with flushes, compactions, crashes and
//! repairs, and compares every answer with a model. `ESKER_SEED=n` runs one seed.
//!
//! A commit must fail if a read of the transaction would now give another answer, and must succeed if nobody
//! wrote to what it read. With snapshot isolation, the same holds for the keys that it writes. Some
//! transactions are too large for memory. An expiry counts as a write of the first transaction that sees it
//! and commits.

mod model;
mod reader;
mod reads;
mod single_key;

use esker::env::Env;
use esker::layers::random::Random;
use esker::operator::{Append, MergeOperator};
use esker::options::{ByLevel, CompactionStrategy};
use esker::testing::{CrashMode, SimEnv};
use esker::tools::RepairOptions;
use esker::{
    Db, Durability, Error, Isolation, Keyspace, KeyspaceOptions, Snapshot, Transaction, TransactionOptions,
    Writable, WriteBatch,
};
use esker_test_depth::by_depth;
use model::{EXPIRING, Footprint, MERGED, State, Write, key, millis};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Like `Append`, but its operands stay apart until they meet a value.
struct Apart;

impl MergeOperator for Apart {
    fn name(&self) -> &str {
        "apart"
    }

    fn merge(&self, key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        Append.merge(key, value, operands)
    }
}

/// An open transaction, and its model.
struct Open {
    transaction: Transaction,
    is_serializable: bool,
    /// How many writes it had when it last grew too large for memory.
    spilled_at: Option<usize>,
    /// The state at its snapshot, and the number of writes before that.
    base: Option<(State, usize)>,
    /// The time by which it judges expiry.
    instant: u64,
    writes: Vec<Write>,
    savepoints: Vec<usize>,
    /// What its answers depend on, and what it may count as read.
    needed: Vec<Footprint>,
    touched: Vec<Footprint>,
    /// The first expiry among the values that it was given.
    first_expiry: Option<SystemTime>,
}

/// The reads of a transaction that has committed writes.
struct Committed {
    instant: u64,
    needed: Vec<Footprint>,
    touched: Vec<Footprint>,
}

#[derive(Debug, Default)]
struct Tally {
    commits_after_expiry: u64,
    conflicts_by_expiry: u64,
    commits_after_writes: u64,
    conflicts: u64,
    /// The outcomes of snapshot isolation and of large transactions: conflicts, then commits.
    isolated: [u64; 2],
    large: [u64; 2],
    compactions: u64,
    swaps: u64,
    refused_swaps: u64,
}

struct World {
    random: Random,
    env: SimEnv,
    options: KeyspaceOptions,
    operator: Arc<dyn MergeOperator>,
    db: Db,
    keyspaces: [Keyspace; 2],
    /// The states that a power loss may leave. The last one is the current state.
    states: Vec<State>,
    /// Every write so far.
    log: Vec<Write>,
    committed: Vec<Committed>,
    /// Each with its state and its instant.
    snapshots: Vec<(Snapshot, State, u64)>,
    open: Vec<Open>,
    reader: Option<reader::Reader>,
    stamp: u32,
}

fn open_store(
    env: &SimEnv,
    options: &KeyspaceOptions,
    operator: &Arc<dyn MergeOperator>,
) -> (Db, [Keyspace; 2]) {
    let builder = Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20).segment_bytes(8192);
    let db = builder.keyspace_defaults(options.clone()).open("store").unwrap();
    // A repair without the MANIFEST would not know a keyspace that has no table. So the default keyspace has
    // the operands.
    db.set_options(KeyspaceOptions::new().merge_operator(operator.clone())).unwrap();
    let expiring = db.keyspace_or_create("expiring", options.clone()).unwrap();
    (db.clone(), [expiring, db.keyspace("default").unwrap()])
}

impl World {
    fn new(seed: u64) -> World {
        let mut random = Random::new(seed);
        let compaction = match random.index(3) {
            0 => CompactionStrategy::Tiered { runs: 3, max_space_amp_percent: 400 },
            n => CompactionStrategy::Leveled { l0_trigger: n + 1, ratio: 2, table_bytes: 4096 },
        };
        let format = ByLevel::all(["dict", "plain"][random.index(2)].to_owned());
        let options = KeyspaceOptions::new().compaction(compaction).block_bytes(256).format(format);
        let operator: Arc<dyn MergeOperator> =
            if random.index(2) == 0 { Arc::new(Append) } else { Arc::new(Apart) };
        let env = SimEnv::new();
        let (db, keyspaces) = open_store(&env, &options, &operator);
        let (states, (log, committed, snapshots, open)) = (vec![State::default()], Default::default());
        World {
            random,
            env,
            options,
            operator,
            db,
            keyspaces,
            states,
            log,
            committed,
            snapshots,
            open,
            reader: None,
            stamp: 0,
        }
    }

    fn state(&self) -> &State {
        self.states.last().unwrap()
    }

    fn any_write(&mut self) -> Write {
        self.stamp += 1;
        Write::random(&mut self.random, self.stamp, self.env.now_millis())
    }

    fn written(&mut self, writes: &[Write]) {
        self.states.push(self.state().with(writes));
        self.log.extend_from_slice(writes);
    }

    fn write(&mut self, writes: &[Write]) {
        let mut batch = WriteBatch::new();
        writes.iter().for_each(|write| write.add_to(&self.keyspaces, &mut batch));
        self.db.write(batch, Durability::Buffered).unwrap();
        self.written(writes);
    }

    fn step(&mut self, tally: &mut Tally) {
        let keyspace = self.random.index(2);
        match self.random.index(223) {
            0..=39 => {
                let writes: Vec<Write> = (0..=self.random.index(3)).map(|_| self.any_write()).collect();
                self.write(&writes);
            }
            40..=43 => {
                let hot = key(self.random.index(3));
                self.write(&(0..20u8).map(|n| Write::Merge(hot.clone(), vec![b'A' + n])).collect::<Vec<_>>());
            }
            44..=69 => self.check_reads(keyspace),
            70..=159 => self.step_transaction(tally),
            160..=169 => self.keyspaces[keyspace].flush().unwrap(),
            170..=179 => drop(self.db.step_background().unwrap()),
            180 => self.keyspaces[keyspace].compact(..).unwrap(),
            181..=185 => self.env.advance(Duration::from_millis(self.random.index(40) as u64)),
            186..=189 => {
                self.snapshots.push((self.db.snapshot(), self.state().clone(), self.env.now_millis()))
            }
            190..=194 if !self.snapshots.is_empty() => {
                self.snapshots.swap_remove(self.random.index(self.snapshots.len()));
            }
            195..=197 => {
                let key = key(self.random.index(model::KEYS));
                self.keyspaces[keyspace].ingest(|writer| writer.put(&key, "ingested")).unwrap();
                self.written(&[Write::Put(keyspace, key, b"ingested".to_vec(), None)]);
            }
            198 => self.crash(tally),
            199 | 220.. => self.race_expiry(tally),
            200..=211 => self.swap(keyspace, tally),
            212..=219 => self.check_reader(),
            _ => {}
        }
    }

    fn begin(&self, is_serializable: bool) -> Open {
        let (base, instant, writes, savepoints, needed, touched, first_expiry) = Default::default();
        Open {
            transaction: self.db.begin_with(TransactionOptions::new().isolation(if is_serializable {
                Isolation::Serializable
            } else {
                Isolation::Snapshot
            })),
            is_serializable,
            spilled_at: None,
            base,
            instant,
            writes,
            savepoints,
            needed,
            touched,
            first_expiry,
        }
    }

    /// Runs two transactions with time between their reads, and commits the later one first.
    fn race_expiry(&mut self, tally: &mut Tally) {
        let racers = [(); 2].map(|()| {
            let (mut open, write) = (self.begin(true), self.any_write());
            (0..6).for_each(|_| self.scan_in(&mut open));
            write.add_in(&self.keyspaces, &open.transaction);
            open.writes.push(write);
            self.env.advance(Duration::from_millis(60));
            open
        });
        racers.into_iter().rev().for_each(|open| self.commit(open, tally));
    }

    fn step_transaction(&mut self, tally: &mut Tally) {
        let which = self.random.index(3);
        if which >= self.open.len() {
            let is_serializable = self.random.index(4) > 0;
            self.open.push(self.begin(is_serializable));
            return;
        }
        let mut open = self.open.swap_remove(which);
        match self.random.index(22) {
            20 if self.random.index(2) == 0 => self.check_all_in(&mut open),
            20 | 21 => self.spill(&mut open),
            0..=3 => self.get_in(&mut open),
            4..=6 => self.scan_in(&mut open),
            7..=12 => {
                let write = self.any_write();
                if !open.is_serializable {
                    self.seen_by(&mut open);
                }
                write.add_in(&self.keyspaces, &open.transaction);
                open.writes.push(write);
            }
            13 => {
                open.transaction.set_savepoint();
                open.savepoints.push(open.writes.len());
            }
            14 => {
                assert_eq!(open.transaction.rollback_to_savepoint().is_ok(), !open.savepoints.is_empty());
                open.writes.truncate(open.savepoints.pop().unwrap_or(usize::MAX));
                open.spilled_at.take_if(|at| *at > open.writes.len());
            }
            15 if !open.is_serializable => {
                open.transaction.lock(self.random.next_u64().to_be_bytes()).unwrap()
            }
            15 => {
                self.stamp += 1;
                let locked = open.transaction.lock(self.stamp.to_be_bytes());
                if !self.check_outcome(&open, locked, tally) {
                    return;
                }
                open.instant =
                    self.env.now_millis().min(open.first_expiry.map_or(u64::MAX, |at| millis(at) - 1));
                open.base = Some((self.state().clone(), self.log.len()));
            }
            _ => return self.commit(open, tally),
        }
        self.open.push(open);
    }

    /// Makes a transaction that has written something too large for memory, by writes that the model does not
    /// know.
    fn spill(&mut self, open: &mut Open) {
        if !open.writes.is_empty() {
            self.stamp += 1;
            let ballast = self.db.keyspace_or_create("ballast", KeyspaceOptions::new()).unwrap();
            let (ballast, key) = (open.transaction.keyspace(&ballast), self.stamp.to_be_bytes());
            ballast.put(key, vec![0; self.db.max_batch_bytes()]).and_then(|()| ballast.delete(key)).unwrap();
            open.spilled_at = Some(open.writes.len());
        }
    }

    /// Checks the commit of a transaction with snapshot isolation.
    fn commit_isolated(&mut self, open: &Open, result: esker::Result<()>, tally: &mut Tally) {
        let Some((base, since)) = open.base.as_ref().filter(|_| !open.writes.is_empty()) else {
            return result.unwrap();
        };
        let mut own = open.writes.iter().map(Write::footprint);
        tally.isolated[usize::from(result.is_ok())] += 1;
        match result {
            Ok(()) => {
                assert!(
                    own.all(|own| base.scan(&own, open.instant) == self.state().scan(&own, open.instant)),
                    "a lost conflict"
                );
                self.written(&open.writes);
            }
            Err(Error::Conflict { .. }) => {
                assert!(
                    own.any(|own| self.log[*since..].iter().any(|other| other.footprint().meets(&own))),
                    "a false conflict"
                );
            }
            Err(error) => panic!("{error}"),
        }
    }

    /// Checks the result of a commit or a lock. Returns whether it was a success.
    fn check_outcome(&self, open: &Open, result: esker::Result<()>, tally: &mut Tally) -> bool {
        let Some((base, since)) = &open.base else { return result.map(|()| true).unwrap() };
        let meet = |these: &[Footprint], read: &Footprint| these.iter().any(|other| other.meets(read));
        match result {
            Ok(()) => {
                for read in &open.needed {
                    let judges = self
                        .committed
                        .iter()
                        .filter(|other| other.instant > open.instant && meet(&other.needed, read));
                    let latest = judges.map(|other| other.instant).fold(open.instant, u64::max);
                    assert_eq!(
                        base.scan(read, open.instant),
                        self.state().scan(read, latest),
                        "a lost conflict on {read:?}"
                    );
                }
                true
            }
            Err(Error::Conflict { .. }) => {
                let is_written =
                    self.log[*since..].iter().any(|write| meet(&open.touched, &write.footprint()));
                let has_seen_expiry = |other: &Committed| {
                    open.first_expiry.is_some_and(|first| millis(first) <= other.instant)
                        && other.touched.iter().any(|read| meet(&open.touched, read))
                };
                assert!(is_written || self.committed.iter().any(has_seen_expiry), "a false conflict");
                tally.conflicts_by_expiry += u64::from(!is_written);
                false
            }
            Err(error) => panic!("{error}"),
        }
    }

    fn commit(&mut self, mut open: Open, tally: &mut Tally) {
        let result = std::mem::replace(&mut open.transaction, self.db.begin()).commit();
        tally.large[usize::from(result.is_ok())] += u64::from(open.spilled_at.is_some());
        if !open.is_serializable {
            return self.commit_isolated(&open, result, tally);
        }
        let has_expired = open.first_expiry.is_some_and(|first| millis(first) <= self.env.now_millis());
        if open.writes.is_empty() {
            // Only an expiry can fail it.
            assert!(result.is_ok() || has_expired && !self.check_outcome(&open, result, tally));
        } else if self.check_outcome(&open, result, tally) {
            tally.commits_after_expiry += u64::from(has_expired);
            tally.commits_after_writes +=
                u64::from(open.base.is_some_and(|(_, since)| since < self.log.len()));
            self.written(&open.writes);
            self.committed.push(Committed {
                instant: open.instant,
                needed: open.needed,
                touched: open.touched,
            });
        } else {
            tally.conflicts += 1;
        }
    }

    /// Kills the process or cuts the power, and opens the store again. Sometimes it is repaired without its
    /// MANIFEST first.
    fn crash(&mut self, tally: &mut Tally) {
        tally.compactions += self.db.stats().compactions;
        let (is_kill, mode) = (self.random.index(2) == 0, CrashMode::Subset(self.random.next_u64()));
        let is_repaired = is_kill && self.random.index(2) == 0 && !self.log.iter().any(Write::is_ingested);
        if is_repaired {
            self.write(&[Write::Put(EXPIRING, key(0), b"names the keyspace".to_vec(), None)]);
            self.keyspaces[EXPIRING].flush().unwrap();
        }
        self.env = if is_kill { self.env.kill() } else { self.env.power_loss(mode) };
        if is_repaired {
            self.env.remove_file("store/CURRENT".as_ref()).unwrap();
            for (path, _) in self.env.files().iter().filter(|(path, _)| path.contains("MANIFEST")) {
                self.env.remove_file(path.as_ref()).unwrap();
            }
            esker::tools::repair("store", RepairOptions::new().env(Arc::new(self.env.clone()))).unwrap();
        }
        (self.committed, self.snapshots, self.open, self.reader) = Default::default();
        (self.db, self.keyspaces) = open_store(&self.env, &self.options, &self.operator);
        let now = self.env.now_millis();
        let found = [EXPIRING, MERGED].map(|keyspace| reads::walk(&self.keyspaces[keyspace], true));
        let matches = |state: &&State| (0..2).all(|n| state.scan(&Footprint::all(n), now) == found[n]);
        let possible = if is_kill { 1 } else { self.states.len() };
        let state = self.states.iter().rev().take(possible).find(matches);
        self.states = vec![
            state.unwrap_or_else(|| panic!("no such state (repaired: {is_repaired}): {found:?}")).clone(),
        ];
    }
}

#[test]
fn every_answer_of_transactions_operands_and_expiries_is_the_models() {
    let only = crate::number("ESKER_SEED");
    let seeds = only
        .map_or(0..crate::number("ESKER_TRANSACTION_SEEDS").unwrap_or(by_depth(16, 150)), |seed| {
            seed..seed + 1
        });
    let mut tally = Tally::default();
    for seed in seeds {
        let run = || {
            let mut world = World::new(seed);
            (0..[160, 1060][seed as usize % 2]).for_each(|_| world.step(&mut tally));
            world.crash(&mut tally);
        };
        assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).is_ok(), "ESKER_SEED={seed}");
    }
    println!("{tally:?}");
    let Tally { commits_after_writes, conflicts, compactions, swaps, refused_swaps, .. } = tally;
    let by_expiry = tally.commits_after_expiry.min(tally.conflicts_by_expiry);
    let rarest = commits_after_writes.min(conflicts).min(compactions).min(swaps).min(refused_swaps);
    assert!(
        only.is_some() || tally.isolated.iter().chain(&tally.large).all(|&count| count > by_depth(1, 20)),
        "too tame a run"
    );
    assert!(only.is_some() || rarest > by_depth(40, 500) && by_expiry > by_depth(0, 20), "too tame a run");
}
