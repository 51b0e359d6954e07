//! Tests of backups. They are a part of the test `store`.

mod backed;
mod buckets;
mod continuous;
mod crashes;
mod generations;
mod histories;
mod identities;
mod lifetimes;
mod losses;
mod outages;
mod pruning;

use esker::env::Env;
use esker::testing::SimEnv;
use esker::tools::Backups;
use esker::{Builder, Db};
use std::path::Path;
use std::sync::Arc;

/// The keyspace, key and value of each entry of a store.
type Contents = Vec<(String, Vec<u8>, Vec<u8>)>;

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20).segment_bytes(1 << 12)
}

fn backups(env: &SimEnv) -> Backups {
    Backups::open_in(Arc::new(env.clone()), "backups").unwrap()
}

fn contents(db: &Db) -> Contents {
    let of_keyspace = |name: String| {
        let pairs = db.keyspace(&name).unwrap().range(..).map(Result::unwrap);
        pairs.map(move |(key, value)| (name.clone(), key.to_vec(), value.to_vec()))
    };
    db.keyspaces().into_iter().flat_map(of_keyspace).collect()
}

/// Restores a generation, opens it, and returns what it has.
fn restored(env: &SimEnv, generation: Option<u64>) -> Contents {
    backups(env).restore(generation, "restored").unwrap();
    let db = builder(env).open("restored").unwrap();
    assert!(db.verify().unwrap().is_intact());
    let found = contents(&db);
    drop(db);
    env.remove_dir_all(Path::new("restored")).unwrap();
    found
}

/// Writes one table, and then entries that stay in the log.
fn write_day(db: &Db, day: u8) {
    (0..20).for_each(|i| db.put([day, i], [day; 100]).unwrap());
    db.flush().unwrap();
    (0..5).for_each(|i| db.put([b'l', i], [day; 1000]).unwrap());
}

/// The paths of the files below a directory whose names contain `part`.
fn files(env: &SimEnv, dir: &str, part: &str) -> Vec<String> {
    let paths = env.files().into_iter().map(|(path, _)| path);
    paths.filter(|path| path.strip_prefix(dir).is_some_and(|name| name.contains(part))).collect()
}
