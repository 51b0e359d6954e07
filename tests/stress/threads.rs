//! Several threads on one store: writers, readers, one that flushes, compacts and copies, and one that
//! restores a continuous backup. Even seeds use a real directory. Odd ones simulate a machine without memory
//! for tables, so that pairs are cached. Every third seed encrypts, and one more thread changes and retires
//! the data keys.
//!
//! The seed and a count determine each batch of a writer, and the batch also writes the count. So the counts
//! that a reader finds determine everything else that it must find. This shows partial batches, lost writes,
//! and differences between two reads of one snapshot.

use esker::env::{Background, Env, LocalEnv};
use esker::layers::random::Random;
use esker::options::{CompactionStrategy, TableIo};
use esker::testing::SimEnv;
use esker::tools::{Backups, ContinuousOptions, Until};
use esker::{
    Builder, Db, Durability, Error, Keyspace, KeyspaceOptions, Readable, Snapshot, Writable, WriteBatch,
    WriteOptions,
};
use esker_tests::bucket::SimBucket;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The number of writers. Each has its own keys in each keyspace.
const WRITERS: usize = 3;
/// The number of batches that each writer writes.
const BATCHES: u64 = 4000;
/// The keyspaces.
const NAMES: [&str; 2] = ["default", "other"];
/// The number of snapshots that a reader keeps, to read them again later.
const KEPT: usize = 4;

/// The master key of the stores that are encrypted.
const KEY: [u8; 32] = [0x5a; 32];

/// The entries of one keyspace.
type Map = BTreeMap<Vec<u8>, Vec<u8>>;
/// The entries of every keyspace.
type Maps = [Map; NAMES.len()];

/// An operation in a batch. The first field is the index of the keyspace.
enum Action {
    Put(usize, Vec<u8>, Vec<u8>),
    Delete(usize, Vec<u8>),
    DeleteRange(usize, Vec<u8>, Vec<u8>),
}

fn count_key(writer: usize) -> Vec<u8> {
    format!("{writer}/count").into_bytes()
}

/// The operations in batch number `count` of a writer, from 1 on. The same arguments always give the same
/// batch.
fn actions(seed: u64, writer: usize, count: u64) -> Vec<Action> {
    let mut random = Random::new(seed ^ (writer as u64) << 40 ^ count << 8);
    let key = |random: &mut Random| format!("{writer}/key/{:03}", random.index(150)).into_bytes();
    let mut actions: Vec<Action> = (0..1 + random.index(5))
        .map(|_| {
            let (keyspace, first) = (random.index(NAMES.len()), key(&mut random));
            match random.index(16) {
                0 => {
                    let mut last = first.clone();
                    last.push(b'0' + random.index(3) as u8);
                    DeleteRange(keyspace, first, last)
                }
                1 => DeleteRange(keyspace, first, key(&mut random)),
                2..=4 => Delete(keyspace, first),
                _ => {
                    let len = [20, 100, 1000][random.index(3)];
                    let mut value = format!("{writer} at {count} ").into_bytes();
                    value.extend(random.bytes(len));
                    Put(keyspace, first, value)
                }
            }
        })
        .collect();
    let put = |keyspace| Put(keyspace, count_key(writer), count.to_string().into_bytes());
    actions.extend((0..NAMES.len()).map(put));
    actions
}

use Action::{Delete, DeleteRange, Put};

/// The model of all writers: their counts, and the content after these batches.
#[derive(Clone, Default)]
struct Model {
    counts: [u64; WRITERS],
    maps: Maps,
}

impl Model {
    /// Applies the batches up to these counts. No count may be lower than before.
    fn advance(&mut self, seed: u64, counts: [u64; WRITERS]) {
        for (writer, to) in counts.into_iter().enumerate() {
            let from = self.counts[writer];
            assert!(from <= to && to <= BATCHES, "writer {writer} went from {from} to {to}");
            for action in (from + 1..=to).flat_map(|count| actions(seed, writer, count)) {
                match action {
                    Put(keyspace, key, value) => drop(self.maps[keyspace].insert(key, value)),
                    Delete(keyspace, key) => drop(self.maps[keyspace].remove(&key)),
                    DeleteRange(keyspace, start, end) => {
                        self.maps[keyspace].retain(|key, _| *key < start || *key >= end);
                    }
                }
            }
            self.counts[writer] = to;
        }
    }

    /// Compares one keyspace with the model.
    fn check(&self, keyspace: usize, found: &Map, what: &str) {
        let map = &self.maps[keyspace];
        if map != found {
            let differs = |key: &&Vec<u8>| map.get(*key) != found.get(*key);
            let mut keys = map.keys().chain(found.keys()).filter(differs);
            let key = keys.next().cloned().unwrap_or_default();
            let text = |map: &Map| map.get(&key).map(|v| v[..v.len().min(20)].escape_ascii().to_string());
            panic!(
                "{what}, keyspace {keyspace} at {:?}: {} is {:?} and not {:?}; {} keys differ",
                self.counts,
                key.escape_ascii(),
                text(found),
                text(map),
                keys.count() + 1,
            );
        }
    }
}

/// The counts in the content of a keyspace.
fn counts_in(found: &Map) -> [u64; WRITERS] {
    std::array::from_fn(|writer| {
        let count = found.get(&count_key(writer));
        count.map_or(0, |count| String::from_utf8_lossy(count).parse().expect("a count"))
    })
}

fn collect(entries: impl Iterator<Item = esker::Result<(esker::Slice, esker::Slice)>>) -> Map {
    entries.map(|entry| entry.map(|(k, v)| (k.to_vec(), v.to_vec())).expect("a scan")).collect()
}

/// What the threads share.
struct Shared {
    seed: u64,
    env: Arc<dyn Env>,
    db: Db,
    keyspaces: Vec<Keyspace>,
    /// For each writer, the count of the last batch that was acknowledged.
    acknowledged: [AtomicU64; WRITERS],
    writing: AtomicUsize,
    /// The number of callbacks that were registered, and of those that were called.
    wanted: AtomicU64,
    called: Arc<AtomicU64>,
}

/// Counts a writer as ended even if it panics, because the other threads go on as long as one writes.
struct Writing<'a>(&'a AtomicUsize);

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Release);
    }
}

impl Shared {
    fn is_written(&self) -> bool {
        self.writing.load(Ordering::Acquire) > 0
    }

    fn acknowledged(&self) -> [u64; WRITERS] {
        std::array::from_fn(|writer| self.acknowledged[writer].load(Ordering::Acquire))
    }

    /// Nothing that was acknowledged before may be missing.
    fn at_least(&self, acknowledged: [u64; WRITERS], found: [u64; WRITERS], what: &str) {
        let behind = (0..WRITERS).any(|writer| found[writer] < acknowledged[writer]);
        assert!(!behind, "{what} shows {found:?} after {acknowledged:?} was acknowledged");
    }

    fn write(&self, writer: usize) {
        let _writing = Writing(&self.writing);
        let mut random = Random::new(self.seed ^ (77 + writer as u64));
        let mut commits = Vec::new();
        for count in 1..=BATCHES {
            let mut batch = WriteBatch::new();
            for action in actions(self.seed, writer, count) {
                match action {
                    Put(keyspace, key, value) => {
                        batch.keyspace(&self.keyspaces[keyspace]).put(key, value).unwrap()
                    }
                    Delete(keyspace, key) => batch.keyspace(&self.keyspaces[keyspace]).delete(key).unwrap(),
                    DeleteRange(keyspace, start, end) => {
                        batch.keyspace(&self.keyspaces[keyspace]).delete_range(start..end).unwrap()
                    }
                };
            }
            let synced = random.index(32) == 0;
            let durability = if synced { Durability::Synced } else { Durability::Buffered };
            let options = WriteOptions::new(durability).no_stall(random.index(2) == 0);
            if random.index(3) == 0 {
                let commit = match self.db.submit(&batch, options) {
                    Err(Error::Busy { .. }) if options.no_stall => {
                        self.db.submit(&batch, options.no_stall(false))
                    }
                    other => other,
                };
                let commit = commit.expect("submit");
                if random.index(2) == 0 {
                    let called = self.called.clone();
                    self.wanted.fetch_add(1, Ordering::Relaxed);
                    commit.on_done(move |done| {
                        done.expect("a commit");
                        called.fetch_add(1, Ordering::Relaxed);
                    });
                } else {
                    commits.push(commit);
                }
            } else {
                match self.db.write_with(&batch, options) {
                    Err(Error::Busy { .. }) if options.no_stall => {
                        self.db.write_with(&batch, options.no_stall(false)).expect("write");
                    }
                    other => other.expect("write"),
                }
            }
            self.acknowledged[writer].store(count, Ordering::Release);
        }
        let seqnos: Vec<u64> = commits.iter().map(esker::Commit::seqno).collect();
        assert!(seqnos.is_sorted(), "a later write has a lower sequence number");
        commits.iter().for_each(|commit| commit.wait().expect("wait"));
        self.db.sync().expect("sync");
        println!("writer {writer}: {} handles", commits.len());
    }

    /// The content of a keyspace in a snapshot. `way` selects how it is read.
    fn content(&self, snapshot: &Snapshot, keyspace: usize, way: usize) -> Map {
        let handle = &self.keyspaces[keyspace];
        match way {
            0 => collect(snapshot.keyspace(handle).range(..)),
            1 => collect(snapshot.keyspace(handle).range(..).rev()),
            _ => {
                let mut cursor = snapshot.keyspace(handle).cursor().expect("a cursor");
                let mut found = Map::new();
                let mut valid = cursor.seek_first().expect("a cursor");
                while valid {
                    found.insert(cursor.key().to_vec(), cursor.value().to_vec());
                    // A step back and a step forward lead to the same entry.
                    if found.len().is_multiple_of(7) {
                        cursor.prev().expect("a cursor");
                        cursor.next().expect("a cursor");
                    }
                    valid = cursor.next().expect("a cursor");
                }
                found
            }
        }
    }

    fn check_snapshot(&self, snapshot: &Snapshot, model: &Model, random: &mut Random) {
        for keyspace in 0..NAMES.len() {
            let found = self.content(snapshot, keyspace, random.index(3));
            model.check(keyspace, &found, "a snapshot");
            for _ in 0..20 {
                let key = format!("{}/key/{:03}", random.index(WRITERS), random.index(150)).into_bytes();
                let fetched = esker_tests::block_on(snapshot.keyspace(&self.keyspaces[keyspace]).fetch(&key))
                    .expect("fetch");
                assert_eq!(fetched.as_deref(), found.get(&key).map(Vec::as_slice), "a fetch in a snapshot");
                let got = snapshot.keyspace(&self.keyspaces[keyspace]).get(&key).expect("get");
                assert_eq!(got.as_deref(), found.get(&key).map(Vec::as_slice), "a get in a snapshot");
            }
        }
    }

    fn read(&self, reader: u64) {
        let mut random = Random::new(self.seed ^ reader << 20);
        let (mut model, mut kept, mut looks) = (Model::default(), Vec::new(), 0);
        while self.is_written() {
            looks += 1;
            let acknowledged = self.acknowledged();
            let snapshot = self.db.snapshot();
            let counts = counts_in(&self.content(&snapshot, 0, 0));
            self.at_least(acknowledged, counts, "a snapshot");
            model.advance(self.seed, counts);
            self.check_snapshot(&snapshot, &model, &mut random);
            if kept.len() == KEPT {
                let (snapshot, model): (Snapshot, Model) = kept.remove(random.index(KEPT));
                self.check_snapshot(&snapshot, &model, &mut random);
            }
            kept.push((snapshot, model.clone()));
            // A scan without a snapshot also sees a single state of its keyspace.
            let keyspace = random.index(NAMES.len());
            let found = collect(self.keyspaces[keyspace].range(..));
            let mut then = model.clone();
            then.advance(self.seed, counts_in(&found));
            then.check(keyspace, &found, "a scan");
        }
        println!("reader {reader}: {looks} looks");
    }

    fn maintain(&self, dir: &Path) {
        let mut random = Random::new(self.seed ^ 5);
        let (mut model, mut rounds) = (Model::default(), 0);
        while self.is_written() {
            rounds += 1;
            let handle = &self.keyspaces[random.index(NAMES.len())];
            match random.index(6) {
                0 => self.db.flush().expect("flush"),
                1 => handle.flush().expect("flush"),
                2 => handle.compact(..).expect("compact"),
                3 => handle.compact("1/".."2/").expect("compact"),
                4 => {
                    let report = self.db.verify().expect("verify");
                    assert!(report.is_intact(), "{report}");
                }
                _ => {
                    let acknowledged = self.acknowledged();
                    self.db.checkpoint(dir).expect("checkpoint");
                    let copy = builder_for(self.seed)
                        .env(self.env.clone())
                        .read_only(true)
                        .open(dir)
                        .expect("a checkpoint opens");
                    let counts = counts_in(&collect(copy.range(..)));
                    self.at_least(acknowledged, counts, "a checkpoint");
                    model.advance(self.seed, counts);
                    check_all(&copy, &model, "a checkpoint");
                    drop(copy);
                    self.env.remove_dir_all(dir).expect("the copy is ours");
                }
            }
        }
        println!("{rounds} rounds of maintenance");
    }

    /// A restore must be a state of the store, and have all that was acknowledged before the wait.
    fn ship_and_restore(&self, dir: &Path) {
        let options = ContinuousOptions::new()
            .interval(Duration::from_millis(10))
            .generation_interval(Duration::from_millis(500))
            .keep_for(Duration::ZERO);
        let (bucket, mut model) = (SimBucket::new(&SimEnv::new(), self.seed), Model::default());
        let backup = self.db.back_up_continuously(bucket.place(), options).expect("a continuous backup");
        while self.is_written() {
            let acknowledged = self.acknowledged();
            backup.wait(Duration::MAX).expect("wait");
            // A pruning may take the generation from under a restore.
            let backups = Backups::open_in(self.env.clone(), bucket.copy().place()).expect("the backups");
            let builder = builder_for(self.seed).env(self.env.clone());
            backups.restore_until(None, Until::End, builder.clone(), dir).expect("restore");
            let copy = builder.read_only(true).open(dir).expect("a restored store opens");
            let counts = counts_in(&collect(copy.range(..)));
            self.at_least(acknowledged, counts, "a restored store");
            model.advance(self.seed, counts);
            check_all(&copy, &model, "a restored store");
            drop(copy);
            self.env.remove_dir_all(dir).expect("the copy is ours");
        }
        backup.finish(Duration::MAX).expect("finish");
        assert_eq!(bucket.incomplete(), None);
    }

    fn change_keys(&self) {
        let mut random = Random::new(self.seed ^ 6);
        while self.is_written() {
            self.db.change_key(KEY).expect("a new data key");
            if random.index(2) == 0 {
                self.db.retire_keys().expect("retire");
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

fn builder() -> Builder {
    let options = KeyspaceOptions::new().block_bytes(512).compaction(CompactionStrategy::Leveled {
        l0_trigger: 2,
        ratio: 3,
        table_bytes: 16 << 10,
    });
    Db::builder()
        .memory_budget(esker::MIN_MEMORY_BUDGET)
        .background_threads(5)
        .segment_bytes(100_000)
        .keyspace_defaults(options)
}

fn is_encrypted(seed: u64) -> bool {
    seed % 3 == 1
}

fn builder_for(seed: u64) -> Builder {
    if is_encrypted(seed) { builder().encryption_key(KEY) } else { builder() }
}

fn check_all(db: &Db, model: &Model, what: &str) {
    for (number, name) in NAMES.iter().enumerate() {
        let handle = db.keyspace(name).expect("a keyspace");
        model.check(number, &collect(handle.range(..)), what);
    }
}

fn run(seed: u64) {
    println!("threads, ESKER_SEED={seed}");
    let dir = tempfile::tempdir().expect("a directory");
    let store = dir.path().join("store");
    let is_real = seed.is_multiple_of(2);
    let env: Arc<dyn Env> = if is_real {
        Arc::new(LocalEnv)
    } else {
        Arc::new(
            SimEnv::new().with_ready_pages().with_memory_limit(Some(0)).with_background(Background::Threads),
        )
    };
    let io = if (seed / 2).is_multiple_of(2) { TableIo::Mmap } else { TableIo::Pread };
    let db = builder_for(seed).env(env.clone()).table_io(io).open(&store).expect("a new store");
    db.create_keyspace(NAMES[1], KeyspaceOptions::new().block_bytes(200)).expect("a keyspace");
    let keyspaces = NAMES.iter().map(|name| db.keyspace(name).expect("a keyspace")).collect();
    let shared = Shared {
        seed,
        env: env.clone(),
        db,
        keyspaces,
        acknowledged: Default::default(),
        writing: AtomicUsize::new(WRITERS),
        wanted: AtomicU64::new(0),
        called: Arc::default(),
    };
    std::thread::scope(|scope| {
        let shared = &shared;
        (0..WRITERS).for_each(|writer| drop(scope.spawn(move || shared.write(writer))));
        (1..=2).for_each(|reader| drop(scope.spawn(move || shared.read(reader))));
        let copy = dir.path().join("copy");
        scope.spawn(move || shared.maintain(&copy));
        let restored = dir.path().join("restored");
        scope.spawn(move || shared.ship_and_restore(&restored));
        if is_encrypted(seed) {
            scope.spawn(move || shared.change_keys());
        }
    });
    let Shared { db, keyspaces, wanted, called, .. } = shared;
    let mut model = Model::default();
    model.advance(seed, [BATCHES; WRITERS]);
    check_all(&db, &model, "the end");
    println!("{} hits of cached pairs", db.stats().pair_cache_hits);
    drop(keyspaces);
    db.close().expect("close");
    assert_eq!(called.load(Ordering::Acquire), wanted.into_inner(), "callbacks");
    let db = builder_for(seed).env(env).open(&store).expect("the store opens again");
    check_all(&db, &model, "the store opened again");
    assert!(db.verify().expect("verify").is_intact());
    db.compact(..).expect("compact");
    assert!(!is_encrypted(seed) || db.retire_keys().expect("retire").is_done());
    check_all(&db, &model, "the store compacted");
    // How often the readers above met a cached pair depends on the scheduler. Whether such a store caches
    // pairs does not.
    for _ in 0..10 {
        db.get(count_key(0)).expect("get").expect("the count of a writer");
    }
    assert!(is_real || db.stats().pair_cache_hits > 0);
}

#[test]
fn a_store_that_is_written_and_flushed_meanwhile_verifies() {
    let dir = tempfile::tempdir().expect("a directory");
    let db = builder().segment_bytes(4096).open(dir.path()).expect("a new store");
    let writing = AtomicUsize::new(1);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let _writing = Writing(&writing);
            for i in 0..2000u32 {
                db.put(i.to_be_bytes(), [7; 500]).expect("put");
                if i % 20 == 0 {
                    db.flush().expect("flush");
                }
            }
        });
        while writing.load(Ordering::Acquire) > 0 {
            let report = db.verify().expect("verify");
            assert!(report.is_intact(), "{report}");
        }
    });
}

#[test]
fn threads_see_whole_states_and_nothing_acknowledged_is_lost() {
    if let Some(seed) = super::number("ESKER_SEED") {
        return run(seed);
    }
    let (began, seconds) = (Instant::now(), super::number("ESKER_STRESS_SECONDS").unwrap_or(0));
    let mut seed = if seconds > 0 { super::number("ESKER_STRESS_FIRST").unwrap_or(1) } else { 0 };
    loop {
        run(seed);
        seed += 1;
        if seed >= 2 && began.elapsed() >= Duration::from_secs(seconds) {
            break;
        }
    }
}
