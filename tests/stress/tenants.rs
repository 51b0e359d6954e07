//! Hundreds of keyspaces under a small budget, in runs that are often short, and that end by a close, a kill,
//! a power loss or a failure of the disk. A reader follows the writer.

use crate::campaign::Campaign;
use esker::env::Background;
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Builder, Db, Durability, Keyspace, KeyspaceOptions, Result, Writable, WriteBatch};
use esker_table::random::Random;
use esker_test_depth::by_depth;
use esker_tests::tally::{Tally, count};
use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const RUNS: usize = 12;
const KEYS: u64 = 400;

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// The keyspaces that have any pairs, by name.
type State = BTreeMap<String, Rc<Pairs>>;

struct Case {
    random: Random,
    env: SimEnv,
    tenants: u64,
    /// The states since the last durable one. The last is the present one.
    states: Vec<State>,
}

fn contents(db: &Db) -> Result<State> {
    let mut state = State::new();
    for name in db.keyspaces() {
        let pairs = db.keyspace(&name)?.range(..).map(|pair| pair.map(|(k, v)| (k.to_vec(), v.to_vec())));
        state.insert(name, Rc::new(pairs.collect::<Result<_>>()?));
    }
    state.retain(|_, pairs| !pairs.is_empty());
    Ok(state)
}

impl Case {
    fn builder(&mut self) -> Builder {
        Db::builder().env(Arc::new(self.env.clone())).memory_budget((1 + self.random.index(4)) << 20)
    }

    fn key(&mut self) -> Vec<u8> {
        format!("{:03}", self.random.below(KEYS)).into_bytes()
    }

    /// A few keyspaces get most writes, so that their memtables take every step of their growth.
    fn keyspace(&mut self, db: &Db) -> Result<Keyspace> {
        let among = if self.random.below(2) == 0 { 3 } else { self.tenants };
        db.keyspace_or_create(&format!("tenant-{}", self.random.below(among)), KeyspaceOptions::new())
    }

    fn present(&self) -> &State {
        self.states.last().unwrap()
    }

    /// The next state counts as possible even if `write` fails.
    fn commit(
        &mut self,
        mut next: State,
        is_durable: bool,
        write: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        next.retain(|_, pairs| !pairs.is_empty());
        self.states.push(next);
        write()?;
        if is_durable {
            self.states.drain(..self.states.len() - 1);
        }
        Ok(())
    }

    fn write(&mut self, db: &Db, edits: u64) -> Result<()> {
        let (mut batch, mut next) = (WriteBatch::new(), self.present().clone());
        for _ in 0..edits {
            let (keyspace, key) = (self.keyspace(db)?, self.key());
            let pairs = Rc::make_mut(next.entry(keyspace.name().to_owned()).or_default());
            match self.random.below(40) {
                0 => {
                    let range = key..self.key();
                    pairs.retain(|key, _| !range.contains(key));
                    batch.keyspace(&keyspace).delete_range(range)?;
                }
                1..8 => {
                    pairs.remove(&key);
                    batch.keyspace(&keyspace).delete(key)?;
                }
                length => {
                    let value = self.random.next_u64().to_le_bytes().repeat(length as usize - 8);
                    batch.keyspace(&keyspace).put(&key, &value)?;
                    pairs.insert(key, value);
                }
            }
        }
        let is_synced = self.random.below(4) == 0 && !batch.is_empty();
        let durability = if is_synced { Durability::Synced } else { Durability::Buffered };
        self.commit(next, is_synced, || db.write(batch, durability))
    }

    fn read(&mut self, db: &Db) -> Result<()> {
        let (keyspace, from) = (self.keyspace(db)?, self.key());
        let pairs = self.present().get(keyspace.name()).cloned().unwrap_or_default();
        assert_eq!(keyspace.get(&from)?.as_deref(), pairs.get(&from).map(Vec::as_slice));
        let keys = pairs.range(from.clone()..).count() as u64;
        assert_eq!(keyspace.estimate(from..)?.keys, keys);
        Ok(())
    }

    fn check_checkpoint(&mut self, db: &Db) -> Result<()> {
        let dir = format!("/copy-{}", self.random.next_u64());
        db.checkpoint(&dir)?;
        let copy = self.builder().read_only(true).open(&dir)?;
        assert!(contents(&copy)? == *self.present(), "the checkpoint differs");
        Ok(())
    }

    fn step(&mut self, db: &Db, reader: &Db) -> Result<()> {
        match self.random.below(100) {
            0 => db.flush(),
            1..4 => self.keyspace(db)?.flush(),
            4..6 => {
                let (keyspace, mut next) = (self.keyspace(db)?, self.present().clone());
                next.remove(keyspace.name());
                self.commit(next, true, || db.drop_keyspace(keyspace.name()))
            }
            6..8 => {
                reader.catch_up()?;
                assert!(contents(reader)? == *self.present(), "the reader differs");
                Ok(())
            }
            8 => self.keyspace(db)?.compact(..),
            9 => self.check_checkpoint(db),
            10..20 => {
                self.env.advance(Duration::from_millis(self.random.below(20_000)));
                db.step_background().map(drop)
            }
            20..40 => self.read(db),
            40..50 => self.write(db, 150),
            _ => self.write(db, 1),
        }
    }

    /// Opens the store, which must be in one of the possible states.
    fn open(&mut self) -> Db {
        let db = self.builder().open("/store").unwrap();
        let found = contents(&db).unwrap();
        assert!(self.states.contains(&found), "the store is in none of {} states", self.states.len());
        self.states = vec![found];
        db
    }

    fn run(&mut self) {
        let (db, reader) = (self.open(), self.builder().open_reader("/store").unwrap());
        let steps = [0, 1, 3, 20, 150][self.random.index(5)];
        if self.random.below(3) == 0 {
            let fault = [Fault::Stop, Fault::Io, Fault::FailedSync, Fault::NoSpace][self.random.index(4)];
            self.env.fail_at(self.env.calls() + self.random.below(10 + 30 * steps), fault);
        }
        let mut outcome = (0..steps).try_for_each(|_| self.step(&db, &reader));
        count("operations", steps);
        if outcome.is_ok() && self.random.below(3) > 0 {
            outcome = self.commit(self.present().clone(), true, || db.close());
        }
        assert!(outcome.is_ok() || self.env.faults_fired() > 0, "{outcome:?}");
        self.env = match self.random.below(3) {
            0 => self.env.power_loss(CrashMode::LoseAll),
            1 => self.env.power_loss(CrashMode::Subset(self.random.next_u64())),
            _ => self.env.kill(),
        };
    }
}

fn one(seed: u64) -> std::result::Result<Tally, String> {
    let case = move || {
        let mut random = Random::new(seed);
        let background = if seed.is_multiple_of(3) { Background::Threads } else { Background::Stepped };
        let (env, tenants) = (SimEnv::new().with_background(background), [5, 100, 600][random.index(3)]);
        let mut case = Case { random, env, tenants, states: vec![State::new()] };
        (0..RUNS).for_each(|_| case.run());
        case.open();
    };
    catch_unwind(case).map(|()| Tally::take()).map_err(|_| "see the panic above".to_owned())
}

#[test]
fn hundreds_of_keyspaces_keep_their_writes_through_short_runs_and_crashes() {
    let campaign = Campaign { test: "hundreds_of_keyspaces", one };
    if !campaign.run_on_request() {
        campaign.run(0..by_depth(6, 40), None);
    }
}
