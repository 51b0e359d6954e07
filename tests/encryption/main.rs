//! Encryption at rest. It is a program of its own, because an encrypted store hides the keys in all messages
//! of its process.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod changed_files;
mod cluster_downloads;
mod copies;
mod fetches;
mod keys;
mod secrets;
#[cfg(target_os = "linux")]
mod wiping;

use esker::testing::SimEnv;
use esker::{Builder, Db, MIN_MEMORY_BUDGET};
use std::sync::Arc;

const DIR: &str = "store";
const KEY: [u8; 32] = [1; 32];
const OTHER_KEY: [u8; 32] = [2; 32];

/// Each key and each value has this.
const MARKER: &str = "top secret";

const PAIRS: usize = 300;

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(MIN_MEMORY_BUDGET)
}

fn pair(number: usize) -> (String, String) {
    let repeats = if number.is_multiple_of(50) { 1000 } else { 3 };
    (format!("{MARKER} {number:04}"), format!("{number} {MARKER}").repeat(repeats))
}

/// Leaves pairs in two tables, in value tables and in the log.
fn fill(db: &Db) {
    for number in 0..PAIRS {
        let (key, value) = pair(number);
        db.put(key, value).unwrap();
        if number % 120 == 119 {
            db.flush().unwrap();
        }
    }
    db.sync().unwrap();
}

fn check(db: &Db) {
    let text = |bytes: esker::Slice| String::from_utf8(bytes.to_vec()).unwrap();
    let found = db.range(..).map(Result::unwrap).map(|(key, value)| (text(key), text(value)));
    assert!(found.eq((0..PAIRS).map(pair)));
    assert!(db.verify().unwrap().is_intact());
}

/// A disk with a closed, filled store.
fn filled(key: Option<[u8; 32]>) -> SimEnv {
    let env = SimEnv::new();
    fill(&key.into_iter().fold(builder(&env), Builder::encryption_key).open(DIR).unwrap());
    env
}

fn contents(env: &SimEnv) -> Vec<(String, Vec<u8>)> {
    env.files().into_iter().map(|(path, _)| (path.clone(), env.read_file(&path).unwrap())).collect()
}

fn has_marker(bytes: &[u8]) -> bool {
    bytes.windows(MARKER.len()).any(|part| part == MARKER.as_bytes())
}

/// The files that show a key or a value.
fn revealing(env: &SimEnv) -> Vec<String> {
    contents(env).into_iter().filter(|(_, bytes)| has_marker(bytes)).map(|(path, _)| path).collect()
}
