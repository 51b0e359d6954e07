//! Which durability a write gets from its options, its transaction and its store.

use esker::Durability::{self, Buffered, Synced};
use esker::testing::{CrashMode, SimEnv};
use esker::{Atomic, Db, KeyspaceOptions, TransactionOptions, Writable, WriteBatch, WriteOptions};
use std::sync::Arc;

type Write = fn(&Db, WriteOptions) -> esker::Result<()>;

/// Each way to delete the key `k` with options.
const WRITES: [Write; 8] = [
    |db, options| db.with(options).delete("k"),
    |db, options| db.with(options).delete_range(..),
    |db, options| db.with(options).pop_first().map(drop),
    |db, options| db.write_with(WriteBatch::new().delete("k"), options),
    |db, options| db.submit(WriteBatch::new().delete("k"), options)?.wait(),
    |db, options| db.snapshot().write_if_unchanged(&[], WriteBatch::new().delete("k"), options),
    |db, options| deleting(db.begin()).commit_with(options),
    |db, options| deleting(db.begin()).submit(options)?.wait(),
];

fn deleting(tx: esker::Transaction) -> esker::Transaction {
    tx.delete("k").unwrap();
    tx
}

fn survives_power_loss(store: Durability, write: Write, options: WriteOptions) -> bool {
    let open = |env| Db::builder().env(Arc::new(env)).durability(store).open("store").unwrap();
    let env = SimEnv::new();
    let db = open(env.clone());
    db.put("k", "").and(db.sync()).and(write(&db, options)).unwrap();
    !open(env.power_loss(CrashMode::LoseAll)).contains_key("k").unwrap()
}

#[test]
fn options_that_choose_no_durability_take_that_of_the_store_or_the_transaction() {
    let unchosen = WriteOptions::default().no_stall(true);
    let mut assigned = unchosen;
    assigned.durability = Synced;
    for (way, write) in WRITES.into_iter().enumerate() {
        assert!(survives_power_loss(Synced, write, unchosen), "{way}");
        assert!(survives_power_loss(Buffered, write, assigned), "{way}");
        assert!(!survives_power_loss(Buffered, write, unchosen), "{way}");
        assert!(!survives_power_loss(Synced, write, WriteOptions::new(Buffered)), "{way}");
    }
    let commit: Write = |db, options| {
        deleting(db.begin_with(TransactionOptions::new().durability(Synced))).commit_with(options)
    };
    assert!(survives_power_loss(Buffered, commit, unchosen));
}

#[test]
fn a_synced_store_still_takes_writes_without_a_log() {
    for has_log in [false, true] {
        let builder = Db::builder().env(Arc::new(SimEnv::new())).durability(Synced);
        let db = builder.keyspace_defaults(KeyspaceOptions::new().log(has_log)).open("store").unwrap();
        for write in WRITES {
            db.put("k", "").and(write(&db, WriteOptions::default().unlogged(has_log))).unwrap();
            assert!(!db.contains_key("k").unwrap());
        }
    }
}
