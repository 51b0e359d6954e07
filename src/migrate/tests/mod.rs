//! Tests on the simulated disk. This file makes their stores. `tests/foreign` has those of the real engines.

mod exports;
mod power_loss;
mod refusals;

use crate::disk::Disk;
use crate::files::frame;
use crate::{Engine, Export, Source, SourceOptions};
use esker::testing::SimEnv;
use esker::{Builder, Db, Result};
use esker_table::codec::varint;
use std::sync::Arc;

fn disk(env: &SimEnv) -> Disk {
    Disk::of(Arc::new(env.clone()))
}

fn options(env: &SimEnv) -> SourceOptions {
    SourceOptions::default().env(Arc::new(env.clone()))
}

fn builder(env: &SimEnv) -> Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(4 << 20).create_if_missing(false)
}

/// The keys of all keyspaces, with spaces between them. Each key is its own value.
fn keys(db: &Db) -> String {
    let mut keys = Vec::new();
    for name in db.keyspaces() {
        for (key, value) in db.keyspace(&name).unwrap().range(..).map(Result::unwrap) {
            assert_eq!(key, value);
            keys.push(key.escape_ascii().to_string());
        }
    }
    keys.join(" ")
}

/// The keys of a store of the other engine.
fn their_keys(dir: &str, options: &SourceOptions) -> Result<String> {
    Ok(keys(&Source::open_with(dir, options)?.db(Db::builder().memory_budget(4 << 20))?))
}

/// A store with the key `a`, and `z` in a second keyspace. Its last sequence number is 2.
fn two_keyspaces() -> Db {
    let db = Db::in_memory().unwrap();
    db.put("a", "a").unwrap();
    db.create_keyspace("other", Default::default()).unwrap().put("z", "z").unwrap();
    db
}

fn export_to(env: &SimEnv, db: &Db, engine: Engine, dir: &str) -> Result<()> {
    let mut export = Export::new(engine).env(Arc::new(env.clone()));
    export.add(db, &db.keyspaces())?;
    export.write(dir, &mut |_, _| ()).map(drop)
}

/// A disk that has [`two_keyspaces`] as a store of RocksDB in `db`.
fn with_rocksdb() -> SimEnv {
    let env = SimEnv::new();
    export_to(&env, &two_keyspaces(), Engine::RocksDb, "db").unwrap();
    env
}

/// A log with one batch for each key.
fn log(first_seqno: u64, keys: &[&str]) -> Vec<u8> {
    const PUT: u8 = 1;
    frame(keys.iter().zip(first_seqno..).map(|(key, seqno)| {
        let mut batch = [&seqno.to_le_bytes()[..], &1u32.to_le_bytes(), &[PUT]].concat();
        varint::put_bytes(&mut batch, key.as_bytes());
        varint::put_bytes(&mut batch, key.as_bytes());
        batch
    }))
}
