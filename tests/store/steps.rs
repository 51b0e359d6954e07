//! A compaction in steps: it frees its inputs as it goes, and may end after any of them.

use crate::{key, noise};
use esker::env::Env;
use esker::hooks::{CompactionFilter, FilterDecision};
use esker::options::CompactionStrategy;
use esker::stats::Event;
use esker::testing::{CrashMode, SimEnv};
use esker::tools::RepairOptions;
use esker::{Db, KeyspaceOptions, Readable};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

fn table_bytes(env: &SimEnv) -> u64 {
    env.files().iter().filter(|(path, _)| path.contains(".sst")).map(|(_, len)| len).sum()
}

/// Opens a store that calls `look` whenever it has removed a table.
fn open_watched(env: &SimEnv, options: KeyspaceOptions, look: impl Fn() + Send + Sync + 'static) -> Db {
    let listener = move |event: &Event| {
        if let Event::TableRemoved { .. } = event {
            look();
        }
    };
    let builder = Db::builder().env(Arc::new(env.clone())).memory_budget(64 << 20).keyspace_defaults(options);
    builder.listener(Arc::new(listener)).open("/db").unwrap()
}

fn settle(db: &Db) {
    while db.step_background().unwrap() {}
}

#[test]
fn a_compaction_of_all_takes_little_more_than_the_store() {
    const ROWS: u64 = 80_000;
    let (env, peak) = (SimEnv::new(), Arc::new(Mutex::new(0)));
    let (seen, its_env) = (peak.clone(), env.clone());
    let db = open_watched(&env, KeyspaceOptions::new(), move || {
        let mut peak = seen.lock().unwrap();
        *peak = table_bytes(&its_env).max(*peak);
    });
    db.pause_compaction().unwrap();
    for row in 0..ROWS {
        db.put(key(row), noise(row, 1000)).unwrap();
        settle(&db);
    }
    db.flush().unwrap();
    let before = table_bytes(&env);
    db.resume_compaction().unwrap();
    settle(&db);
    let peak = *peak.lock().unwrap();
    assert!(db.stats().compaction_bytes > before / 10 * 9 && db.len().unwrap() == ROWS);
    assert!((before..before / 10 * 13).contains(&peak), "{before} bytes of tables took up to {peak}");
}

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

fn pairs_of(pairs: esker::Range) -> Pairs {
    pairs.map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap()).collect()
}

fn small_tables() -> KeyspaceOptions {
    let strategy = CompactionStrategy::Leveled { l0_trigger: 2, ratio: 4, table_bytes: 16 << 10 };
    KeyspaceOptions::new().compaction(strategy)
}

/// Leaves one wide table with puts, and above it narrow ones that delete some of them. So a compaction
/// removes the deletes while the file of their puts is still there. Returns the pairs that are left.
fn write_wide_and_narrow(db: &Db) -> Pairs {
    const ROWS: u32 = 3000;
    const RANGE: u32 = 300;
    db.pause_compaction().unwrap();
    (0..ROWS).for_each(|row| db.put(row.to_be_bytes(), noise(row.into(), 300)).unwrap());
    for first in (0..ROWS).step_by(RANGE as usize) {
        db.flush().unwrap();
        (first..first + RANGE).step_by(7).for_each(|row| db.delete(row.to_be_bytes()).unwrap());
        db.delete_range((first + 280).to_be_bytes()..(first + 320).to_be_bytes()).unwrap();
    }
    db.flush().unwrap();
    pairs_of(db.range(..))
}

fn tables_have(env: &SimEnv, bytes: &[u8]) -> bool {
    let tables = env.files().into_iter().filter(|(path, _)| path.ends_with(".sst"));
    let mut files = tables.map(|(path, _)| env.read_file(path).unwrap());
    files.any(|file| file.windows(bytes.len()).any(|part| part == bytes))
}

/// Whether a file still has the first value, which is deleted.
fn has_first_value(env: &SimEnv) -> bool {
    tables_have(env, &noise(0, 300)[100..200])
}

/// Copies the disk whenever a compaction comes to one of some rows, all of which are in the first table.
struct Copies {
    env: SimEnv,
    disks: Mutex<Vec<SimEnv>>,
}

impl CompactionFilter for Copies {
    fn name(&self) -> &str {
        "copies"
    }

    fn filter(&self, key: &[u8], _: &[u8]) -> FilterDecision {
        if [551u32, 652, 751, 851].iter().any(|row| key == row.to_be_bytes()) {
            let copy = SimEnv::new();
            copy.create_dir_all("/db".as_ref()).unwrap();
            for (path, _) in self.env.files().iter().filter(|(path, _)| !path.contains("RESERVE")) {
                copy.write_file(path, &self.env.read_file(path).unwrap()).unwrap();
            }
            self.disks.lock().unwrap().push(copy.power_loss(CrashMode::KeepAll));
        }
        FilterDecision::Keep
    }
}

/// What a power loss would have left while the first table was clipped, and the pairs of the store.
fn disks_between_steps() -> (Vec<SimEnv>, Pairs) {
    let copies = Arc::new(Copies { env: SimEnv::new(), disks: Mutex::default() });
    let db = open_watched(&copies.env, small_tables().filter(copies.clone()), || ());
    let pairs = write_wide_and_narrow(&db);
    db.compact(..).unwrap();
    assert!(pairs_of(db.range(..)) == pairs);
    let disks = std::mem::take(&mut *copies.disks.lock().unwrap());
    assert!(disks.len() == 4 && disks.iter().all(|env| tables_have(env, b"esker.clipped")));
    (disks, pairs)
}

#[test]
fn a_store_goes_on_from_between_two_steps() {
    let (disks, pairs) = disks_between_steps();
    for env in disks {
        let db = open_watched(&env, small_tables(), || ());
        assert!(pairs_of(db.range(..)) == pairs && db.verify().unwrap().is_intact());
        assert_eq!(db.len().unwrap(), pairs.len() as u64);
        db.compact(..).unwrap();
        assert!(pairs_of(db.range(..)) == pairs);
        assert_eq!(db.keyspace_stats().unwrap().entries, pairs.len() as u64);
    }
}

#[test]
fn a_repair_without_the_manifest_brings_no_clipped_pair_back() {
    let (disks, pairs) = disks_between_steps();
    for env in disks {
        let is_lost = |path: &str| ["MANIFEST", ".mirror", ".wal"].iter().any(|part| path.contains(part));
        for (path, _) in env.files().iter().filter(|(path, _)| is_lost(path)) {
            env.remove_file(path.as_ref()).unwrap();
        }
        esker::tools::repair("/db", RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
        assert!(pairs_of(open_watched(&env, small_tables(), || ()).range(..)) == pairs);
    }
}

#[test]
fn a_range_outlasts_the_steps_that_clip_its_tables_and_the_store() {
    let env = SimEnv::new();
    let db = open_watched(&env, small_tables(), || ());
    let pairs = write_wide_and_narrow(&db);
    let range = db.range(..);
    db.compact(..).unwrap();
    db.close().unwrap();
    drop(open_watched(&env, small_tables(), || ()));
    assert!(pairs_of(range) == pairs);
}

#[test]
fn what_an_interrupted_compaction_has_clipped_leaves_the_disk() {
    for (case, env) in disks_between_steps().0.iter().enumerate() {
        let db = open_watched(env, small_tables(), || ());
        assert!(db.get([0; 4]).unwrap().is_none() && has_first_value(env));
        if case % 2 == 0 {
            db.compact(..=[0; 4]).unwrap();
        } else {
            // So nothing else is due.
            let patient = CompactionStrategy::Tiered { runs: 100, max_space_amp_percent: 1000 };
            db.set_options(KeyspaceOptions::new().compaction(patient)).unwrap();
            settle(&db);
        }
        assert!(!has_first_value(env), "{case}: {:?}", env.files());
    }
}
