//! Damage beside deletes hides no live key, and brings back no deleted one.

use super::STORE;
use esker::env::Env as _;
use esker::layers::random::Random;
use esker::testing::SimEnv;
use esker::tools::RepairOptions;
use esker::{Db, KeyspaceOptions, ReadOptions, Readable, Writable, WriteOptions};
use std::sync::Arc;

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).open(STORE).unwrap()
}

fn last_table(env: &SimEnv) -> (String, u64) {
    env.files().into_iter().filter(|(path, _)| path.ends_with(".sst")).max().unwrap()
}

#[test]
fn a_scan_that_skips_damage_does_not_hide_it_from_others() {
    let (env, mut random) = (SimEnv::new(), Random::new(1));
    let db = open(&env);
    (0..1000u32).for_each(|key| db.put(key.to_be_bytes(), random.bytes(100)).unwrap());
    db.flush().unwrap();
    drop(db);
    let (path, len) = last_table(&env);
    env.flip(path, (len / 2) as _, 1).unwrap();
    let (db, skipping) = (open(&env), ReadOptions::default().skip_damaged(true));
    db.with(&skipping).range(..).for_each(|pair| db.delete(pair.unwrap().0).unwrap());
    assert_eq!(db.with(&skipping).range(..).count(), 0);
    assert!(db.first().is_err_and(|error| error.is_corruption()));
}

#[test]
fn a_repair_takes_no_put_from_the_log_that_was_compacted_with_its_delete() {
    let env = SimEnv::new();
    let db = open(&env);
    db.create_keyspace("other", KeyspaceOptions::new()).unwrap().put("keeps", "the log").unwrap();
    ["a", "deleted", "in a range", "z"].into_iter().for_each(|key| db.put(key, "v").unwrap());
    db.delete("deleted").and_then(|()| db.delete_range("i".."j")).unwrap();
    db.keyspace("default").unwrap().compact(..).unwrap();
    let env = env.kill();
    env.remove_file(last_table(&env).0.as_ref()).unwrap();
    esker::tools::repair(STORE, RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
    assert_eq!(Vec::from_iter(open(&env).keys().map(Result::unwrap)), ["a", "z"]);
}

#[test]
fn a_repair_says_that_the_log_does_not_know_all_deletes() {
    let env = SimEnv::new();
    let db = open(&env);
    db.create_keyspace("other", KeyspaceOptions::new()).unwrap().put("keeps", "the log").unwrap();
    ["a", "deleted", "z"].into_iter().for_each(|key| db.put(key, "v").unwrap());
    db.with(WriteOptions::default().unlogged(true)).delete("deleted").unwrap();
    db.keyspace("default").unwrap().compact(..).unwrap();
    let env = env.kill();
    env.remove_file(last_table(&env).0.as_ref()).unwrap();
    let notes = esker::tools::repair(STORE, RepairOptions::new().env(Arc::new(env))).unwrap().notes;
    assert!(notes.iter().any(|note| note.contains("deleted without the log")), "{notes:?}");
}
