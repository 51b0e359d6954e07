//! Every reader sees the store at one instant, and nothing but writes and the clock changes what it sees.
//!
//! Random puts, operands, deletes and changes of the time to live are compared with a model that never
//! flushes, compacts or restarts. Readers are the present, snapshots and cursors of any age, and copies of
//! the store. `ESKER_SEED=n` runs one seed.

use esker::env::Env;
use esker::layers::random::Random;
use esker::operator::{Append, MergeOperator};
use esker::testing::SimEnv;
use esker::tools::Backups;
use esker::{
    Cursor, Db, Durability, Keyspace, KeyspaceOptions, ReadOptions, Readable, Snapshot, Writable, WriteBatch,
};
use esker_test_depth::by_depth;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The clock moves in whole ticks of the longest time to live, so that no entry expires late.
const TICK: u64 = 100;
const TTLS: [Option<u64>; 3] = [Some(32 * TICK), Some(8 * TICK), None];
const KEYS: usize = 40;
const NAMES: [&str; 2] = ["expiring", "merged"];

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// Like `Append`, but its operands cannot be combined.
struct Apart;

impl MergeOperator for Apart {
    fn name(&self) -> &str {
        "apart"
    }

    fn merge(&self, key: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
        Append.merge(key, value, operands)
    }
}

/// A put or an operand.
struct Part {
    bytes: Vec<u8>,
    /// When it was written, or got a time to live. `None` without one.
    since: Option<u64>,
    expires_at: u64,
}

/// One keyspace. The value of a key is the concatenation of its parts.
#[derive(Default)]
struct Model {
    ttl: Option<u64>,
    keys: BTreeMap<Vec<u8>, Vec<Part>>,
}

impl Model {
    fn pairs(&mut self, now: u64) -> Pairs {
        let is_young = |part: &Part| self.ttl.zip(part.since).is_none_or(|(ttl, since)| now < since + ttl);
        self.keys.retain(|_, parts| {
            parts.retain(|part| now < part.expires_at && is_young(part));
            !parts.is_empty()
        });
        let value = |parts: &Vec<Part>| parts.iter().flat_map(|part| part.bytes.clone()).collect();
        self.keys.iter().map(|(key, parts)| (key.clone(), value(parts))).collect()
    }
}

struct World {
    random: Random,
    env: SimEnv,
    operator: Arc<dyn MergeOperator>,
    db: Db,
    models: [Model; 2],
    snapshots: Vec<(Snapshot, [Pairs; 2])>,
    cursors: Vec<(Cursor, Pairs)>,
}

fn key(number: usize) -> Vec<u8> {
    format!("k{number:02}").into_bytes()
}

fn walk(cursor: &mut Cursor, forward: bool) -> Pairs {
    let mut pairs = Pairs::new();
    let mut more = if forward { cursor.seek_first() } else { cursor.seek_last() };
    while more.unwrap() {
        pairs.insert(if forward { pairs.len() } else { 0 }, (cursor.key().to_vec(), cursor.value().to_vec()));
        more = if forward { cursor.next() } else { cursor.prev() };
    }
    pairs
}

fn check(keyspace: &Keyspace, options: &ReadOptions, expected: &Pairs, forward: bool) {
    assert_eq!(&walk(&mut keyspace.with(options).cursor().unwrap(), forward), expected);
    let last = keyspace.with(options).range(..).next_back().map(|pair| pair.unwrap().0.to_vec());
    assert_eq!(last.as_ref(), expected.last().map(|(key, _)| key));
    let values = keyspace.with(options).multi_get((0..KEYS).map(key)).into_iter().enumerate();
    let found: Pairs = values.filter_map(|(n, value)| Some((key(n), value.unwrap()?.to_vec()))).collect();
    assert_eq!(&found, expected);
    let first = keyspace.with(options).get(key(0)).unwrap().map(|value| (key(0), value.to_vec()));
    assert_eq!(first.as_ref(), expected.first().filter(|pair| pair.0 == key(0)));
}

fn open(env: &SimEnv, operator: &Arc<dyn MergeOperator>, path: &str, read_only: bool) -> Db {
    let merged = KeyspaceOptions::new().merge_operator(operator.clone());
    let builder = Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20).read_only(read_only);
    builder.keyspace_options("merged", merged).open(path).unwrap()
}

impl World {
    fn new(seed: u64) -> World {
        let (mut random, env) = (Random::new(seed), SimEnv::new());
        let operator: Arc<dyn MergeOperator> = if seed % 4 < 2 { Arc::new(Append) } else { Arc::new(Apart) };
        let db = open(&env, &operator, "/store", false);
        let options =
            KeyspaceOptions::new().compaction(crate::expiry::strategies()[random.index(3)]).block_bytes(256);
        NAMES.iter().for_each(|name| drop(db.create_keyspace(name, options.clone()).unwrap()));
        let (models, snapshots, cursors) = Default::default();
        let mut world = World { random, env, operator, db, models, snapshots, cursors };
        (0..2).for_each(|which| world.change_ttl(which));
        world
    }

    fn keyspace(&self, which: usize) -> Keyspace {
        self.db.keyspace(NAMES[which]).unwrap()
    }

    fn now(&mut self) -> [Pairs; 2] {
        self.models.each_mut().map(|model| model.pairs(self.env.now_millis()))
    }

    fn change_ttl(&mut self, which: usize) {
        let ttl = TTLS[self.random.index(3)];
        let options = KeyspaceOptions::new();
        let options = ttl.map_or(options.clone().no_ttl(), |ttl| options.ttl(Duration::from_millis(ttl)));
        self.keyspace(which).set_options(options).unwrap();
        let (model, now) = (&mut self.models[which], self.env.now_millis());
        model.pairs(now);
        model.ttl = ttl;
        model.keys.values_mut().flatten().for_each(|part| part.since = ttl.and(part.since.or(Some(now))));
        self.env.advance(Duration::from_millis(TICK));
    }

    /// Writes one batch to both keyspaces.
    fn write(&mut self) {
        let (mut batch, now) = (WriteBatch::new(), self.env.now_millis());
        let keys = [2, KEYS][self.random.index(2)];
        for _ in 0..[1, 3, 40][self.random.index(3)] {
            let (which, key) = (self.random.index(2), key(self.random.index(keys)));
            let (keyspace, model) = (self.keyspace(which), &mut self.models[which]);
            let bytes = format!("{};", self.random.index(10_000)).into_bytes();
            let mut part = Part { bytes: bytes.clone(), since: model.ttl.map(|_| now), expires_at: u64::MAX };
            match self.random.index(40) {
                0 => {
                    batch.keyspace(&keyspace).delete_range(&key..).unwrap();
                    model.keys.split_off(&key);
                }
                1..=2 => {
                    batch.keyspace(&keyspace).delete(&key).unwrap();
                    model.keys.remove(&key);
                }
                3..=5 => {
                    batch.keyspace(&keyspace).put(&key, bytes).unwrap();
                    model.keys.insert(key, vec![part]);
                }
                _ if which == 0 => {
                    let life = self.random.index(12) as u64 * TICK;
                    batch.keyspace(&keyspace).put_expiring(&key, bytes, Duration::from_millis(life)).unwrap();
                    part.expires_at = now + life;
                    model.keys.insert(key, vec![part]);
                }
                _ => {
                    batch.keyspace(&keyspace).merge(&key, bytes).unwrap();
                    model.keys.entry(key).or_default().push(part);
                }
            }
        }
        self.db.write(batch, Durability::Buffered).unwrap();
    }

    fn check_store(&mut self, db: &Db) {
        for (name, expected) in NAMES.iter().zip(self.now()) {
            check(&db.keyspace(name).unwrap(), &ReadOptions::new(), &expected, self.random.index(2) == 0);
        }
    }

    fn check_readers(&mut self, which: usize) {
        self.check_store(&self.db.clone());
        let forward = self.random.index(2) == 0;
        for (snapshot, then) in &self.snapshots {
            check(&self.keyspace(which), &ReadOptions::new().snapshot(snapshot), &then[which], forward);
        }
        self.cursors.iter_mut().for_each(|(cursor, then)| assert_eq!(&walk(cursor, forward), then));
    }

    /// Ends the program or kills it. Some time later, one program reads the store, and then another opens it
    /// for writing.
    fn restart(&mut self) {
        if self.random.index(2) == 0 {
            self.db.clone().close().unwrap();
        }
        self.env = self.env.kill();
        (self.snapshots, self.cursors) = Default::default();
        self.env.advance(Duration::from_millis(self.random.index(6) as u64 * TICK));
        self.check_store(&open(&self.env, &self.operator, "/store", true));
        self.db = open(&self.env, &self.operator, "/store", false);
    }

    /// Reads a checkpoint or a restored backup some time after it was made.
    fn copy(&mut self, path: &str) {
        if self.random.index(2) == 0 {
            self.db.checkpoint(path).unwrap();
        } else {
            self.db.backup("/backups").unwrap();
            Backups::open_in(Arc::new(self.env.clone()), "/backups").unwrap().restore(None, path).unwrap();
        }
        self.env.advance(Duration::from_millis(self.random.index(6) as u64 * TICK));
        let read_only = self.random.index(2) == 0;
        self.check_store(&open(&self.env, &self.operator, path, read_only));
    }

    fn step(&mut self, number: usize) {
        let which = self.random.index(2);
        match self.random.index(100) {
            0..=29 => self.write(),
            30..=49 => self.env.advance(Duration::from_millis(self.random.index(4) as u64 * TICK)),
            50..=59 => self.check_readers(which),
            60..=68 => self.keyspace(which).flush().unwrap(),
            69..=78 => crate::expiry::settle(&self.db),
            79..=82 => self.keyspace(which).compact(..).unwrap(),
            83..=87 => {
                let now = self.now();
                self.snapshots.push((self.db.snapshot(), now));
            }
            88..=91 if !self.snapshots.is_empty() => {
                self.snapshots.swap_remove(self.random.index(self.snapshots.len()));
            }
            92..=93 => {
                self.cursors = vec![(self.keyspace(which).cursor().unwrap(), self.now()[which].clone())]
            }
            94..=95 => self.change_ttl(which),
            96..=97 => self.restart(),
            98 => self.copy(&format!("/copy{number}")),
            _ => {}
        }
    }
}

#[test]
fn only_writes_and_the_clock_change_an_answer() {
    let number = |name| std::env::var(name).ok().map(|text: String| text.parse::<u64>().unwrap());
    let all = 0..number("ESKER_EXPIRY_SEEDS").unwrap_or(by_depth(8, 40));
    for seed in number("ESKER_SEED").map_or(all, |seed| seed..seed + 1) {
        let run = || {
            let mut world = World::new(seed);
            (0..400).for_each(|number| world.step(number));
            (0..2).for_each(|which| world.check_readers(which));
        };
        assert!(std::panic::catch_unwind(run).is_ok(), "ESKER_SEED={seed}");
    }
}
