//! Changes that bypass the log keep their place in the order of writes.

use esker::changes::{ChangeKind, Changes};
use esker::env::Env;
use esker::operator::{Append, Counter};
use esker::testing::{CrashMode, SimEnv};
use esker::tools::{RepairOptions, repair};
use esker::{Db, Durability, Error, Keyspace, KeyspaceOptions, Readable, Writable, WriteOptions};
use std::sync::Arc;
use std::time::Duration;

fn builder(env: &SimEnv) -> esker::Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20)
}

fn unlogged() -> WriteOptions {
    WriteOptions::default().unlogged(true)
}

type Delete = fn(&Db, &Keyspace) -> esker::Result<()>;

/// Each deletes the key `k` of the keyspace `orders`, durably and without the log.
const DELETES: [(&str, Delete); 6] = [
    ("ingest", |_, orders| orders.ingest(|to| to.delete("k")).map(drop)),
    ("large commit", |db, orders| {
        db.transaction(|tx| {
            tx.keyspace(orders).delete("k").and_then(|()| tx.keyspace(orders).put("long", vec![1; 600_000]))
        })
    }),
    ("sync", |db, orders| orders.with(unlogged()).delete("k").and_then(|()| db.sync())),
    ("barrier", |db, orders| {
        orders.with(unlogged()).delete("k").and_then(|()| db.barrier(Durability::Synced)?.wait())
    }),
    ("drop_tables", |_, orders| orders.drop_tables(..)),
    ("drop_keyspace", |db, _| db.drop_keyspace("orders")),
];

/// The key `k` of the keyspace `orders` is in a table. The default keyspace keeps its put in the log.
fn store(env: &SimEnv) -> (Db, Keyspace) {
    let db = builder(env).open("/db").unwrap();
    let orders = db.create_keyspace("orders", KeyspaceOptions::new()).unwrap();
    db.put("first", "").and_then(|()| orders.put("k", "")).and_then(|()| orders.compact(..)).unwrap();
    (db, orders)
}

/// Closes the store, loses its MANIFEST, repairs it and opens it.
fn repaired(env: &SimEnv, db: Db) -> Db {
    db.close().unwrap();
    for (path, _) in env.files().iter().filter(|(path, _)| path.contains("MANIFEST")) {
        env.remove_file(path.as_ref()).unwrap();
    }
    repair("/db", RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
    builder(env).open("/db").unwrap()
}

fn has_key(db: &Db, key: &str) -> bool {
    db.keyspaces().iter().any(|name| db.keyspace(name).unwrap().contains_key(key).unwrap())
}

fn kinds(feed: &mut Changes) -> Vec<ChangeKind> {
    std::iter::from_fn(|| feed.try_next().unwrap())
        .flat_map(|batch| batch.changes)
        .map(|one| one.kind)
        .collect()
}

#[test]
fn earlier_writes_survive_a_power_loss() {
    for (how, delete) in DELETES {
        for options in [WriteOptions::default(), unlogged()] {
            let env = SimEnv::new();
            let (db, orders) = store(&env);
            db.with(options).put("copy", "").and_then(|()| delete(&db, &orders)).unwrap();
            let db = builder(&env.power_loss(CrashMode::LoseAll)).open("/db").unwrap();
            assert!(has_key(&db, "copy") && !has_key(&db, "k"), "{how}");
        }
    }
}

#[test]
fn repairs_bring_nothing_back() {
    for (how, delete) in DELETES {
        let env = SimEnv::new();
        let (mut db, orders) = store(&env);
        delete(&db, &orders).unwrap();
        db.keyspace("orders").into_iter().for_each(|orders| orders.compact(..).unwrap());
        for _ in 0..2 {
            db = repaired(&env, db);
            assert!(has_key(&db, "first") && !has_key(&db, "k"), "{how}");
        }
    }
}

#[test]
fn a_repair_leaves_out_the_replaced_tables_of_a_cursor() {
    let env = SimEnv::new();
    let db = builder(&env).open("/db").unwrap();
    db.put("k", "").and_then(|()| db.put("other", "")).and_then(|()| db.flush()).unwrap();
    let cursor = db.range(..);
    db.delete("k").and_then(|()| db.compact(..)).unwrap();

    let killed = env.kill();
    drop(cursor);
    for (path, _) in killed.files().iter().filter(|(path, _)| path.contains("MANIFEST")) {
        killed.remove_file(path.as_ref()).unwrap();
    }
    repair("/db", RepairOptions::new().env(Arc::new(killed.clone()))).unwrap();
    let db = builder(&killed).open("/db").unwrap();
    assert_eq!((has_key(&db, "k"), has_key(&db, "other")), (false, true));
}

#[test]
fn a_repair_does_not_take_a_shorter_range_delete_for_an_earlier_one() {
    let env = SimEnv::new();
    let (db, orders) = store(&env);
    orders.delete_range("b".."z").and_then(|()| orders.compact(..)).unwrap();
    orders.delete_range("a".."c").and_then(|()| orders.flush()).unwrap();
    assert!(!has_key(&repaired(&env, db), "k"));
}

#[test]
fn the_watches_of_writer_and_reader_report_once() {
    for (how, delete) in DELETES {
        let env = SimEnv::new();
        let (db, orders) = store(&env);
        let reader = builder(&env).open_reader("/db").unwrap();
        let mut watches =
            [&orders, &reader.keyspace("orders").unwrap(), &reader].map(|one| one.watch("k").unwrap());
        delete(&db, &orders).unwrap();
        assert!(reader.catch_up().unwrap() && !reader.catch_up().unwrap());
        assert_eq!(watches.each_mut().map(|watch| kinds(watch).len()), [1, 1, 0], "{how}");
    }
}

#[test]
fn a_reader_learns_of_an_unlogged_write_when_it_is_flushed() {
    let env = SimEnv::new();
    let (db, orders) = store(&env);
    let reader = builder(&env).open_reader("/db").unwrap();
    let mut watch = reader.keyspace("orders").unwrap().watch("").unwrap();
    orders.with(unlogged()).delete("k").and_then(|()| db.put("later", "")).unwrap();
    assert!(reader.catch_up().unwrap() && kinds(&mut watch).is_empty());
    orders.flush().unwrap();
    assert!(reader.catch_up().unwrap() && !has_key(&reader, "k"));
    assert_eq!(kinds(&mut watch), [ChangeKind::Ingested]);
}

#[test]
fn a_feed_reports_the_unlogged_writes_that_it_cannot_return() {
    let (db, orders) = store(&SimEnv::new());
    let since = db.seqno() + 1;
    let synced = || db.changes(since).unwrap().only(&orders, "").unwrap();
    let (mut early, mut watch) = (synced(), orders.watch("").unwrap());
    orders.with(unlogged()).delete("k").unwrap();
    assert_eq!([kinds(&mut early), kinds(&mut synced())], [[ChangeKind::Ingested], [ChangeKind::Ingested]]);
    orders.with(unlogged()).put("too long for the queue", vec![0; 300_000]).unwrap();
    assert_eq!(kinds(&mut watch), [ChangeKind::Delete { key: b"k"[..].into() }, ChangeKind::Ingested]);
}

#[test]
fn a_drop_of_tables_leaves_operands_their_values() {
    let db = Db::in_memory().unwrap();
    let counts =
        db.create_keyspace("counts", KeyspaceOptions::new().merge_operator(Arc::new(Counter))).unwrap();
    counts.merge("k", Counter::encode(100)).and_then(|()| counts.compact(..)).unwrap();
    counts.merge("k", Counter::encode(1)).and_then(|()| counts.drop_tables(..)).unwrap();
    assert_eq!(counts.get("k").unwrap().and_then(Counter::decode), Some(101));
    counts.compact(..).and_then(|()| counts.drop_tables(..)).unwrap();
    assert!(counts.is_empty().unwrap());
}

#[test]
fn an_ingest_in_gaps_replaces_no_pair_that_is_written_meanwhile() {
    let env = SimEnv::new();
    builder(&env).open("/from").unwrap().ingest(|writer| writer.put("k", "ingested")).unwrap();
    let tables = env.files().into_iter().filter(|(path, _)| path.ends_with(".sst"));
    let tables = Vec::from_iter(tables.map(|(path, _)| path.into()));
    let db = builder(&env).open("/to").unwrap();
    db.put("other", "").unwrap();
    let ingest = || db.ingest_files_in_gaps(&[(&db, &tables)]);
    std::thread::scope(|scope| {
        let (held, files) = (env.hold_syncs(), env.files().len());
        let copying = scope.spawn(ingest);
        while env.files().len() == files && !copying.is_finished() {
            std::thread::yield_now();
        }
        db.put("k", "written").unwrap();
        drop(held);
        assert!(matches!(copying.join().unwrap(), Err(Error::Invalid { .. })));
    });
    assert_eq!(db.get("k").unwrap().unwrap(), "written");
    db.delete("k").unwrap();
    assert_eq!(ingest().unwrap(), 1);
}

#[test]
fn an_ingest_refuses_tables_that_would_lose_their_meaning() {
    let new = KeyspaceOptions::new;
    for (options, len) in [
        (new(), 10_000),
        (new().ttl(Duration::from_secs(9)), 8),
        (new().kind("other"), 8),
        (new().merge_operator(Arc::new(Append)), 8),
    ] {
        let env = SimEnv::new();
        let from = builder(&env).open("/from").unwrap().create_keyspace("from", options).unwrap();
        from.merge("k", vec![1; len])
            .or_else(|_| from.put("k", vec![1; len]))
            .and_then(|()| from.flush())
            .unwrap();
        let options = new().kind("counts").merge_operator(Arc::new(Counter));
        let to = builder(&env).open("/to").unwrap().create_keyspace("to", options).unwrap();
        let tables = env.files().into_iter().filter(|(path, _)| path.ends_with(".sst"));
        let errors: Vec<Error> = tables.map(|(path, _)| to.ingest_files([path]).unwrap_err()).collect();
        assert!(
            !errors.is_empty() && errors.iter().all(|error| matches!(error, Error::Unsupported { .. })),
            "{errors:?}"
        );
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_reader_notices_another_store_in_its_place() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    drop(Db::open(&path).unwrap());
    let reader = Db::open_reader(&path).unwrap();
    std::fs::rename(&path, dir.path().join("old")).unwrap();
    assert!(!reader.catch_up().unwrap());
    drop(Db::open(&path).unwrap());
    assert!(reader.catch_up().unwrap_err().to_string().contains("open the store again"));
}

#[test]
fn an_open_range_delete_covers_keys_that_have_left_the_tables() {
    const KEY: [u8; 3] = [0xff; 3];
    // After the first reopening, the log no longer has the key, but a subscriber may.
    for reopenings in 0..4 {
        let env = SimEnv::new();
        let (mut db, orders) = store(&env);
        orders.put(KEY, "").and_then(|()| orders.compact(..)).and_then(|()| orders.drop_tables(..)).unwrap();
        drop(orders);
        for _ in 0..reopenings {
            db.put("k", "v").and_then(|()| db.flush()).unwrap();
            db.close().unwrap();
            db = builder(&env).open("/db").unwrap();
        }
        let mut feed = db.changes(db.seqno() + 1).unwrap();
        db.keyspace("orders").unwrap().delete_range(..).and_then(|()| db.sync()).unwrap();
        let kinds = kinds(&mut feed);
        assert!(
            matches!(&kinds[..], [ChangeKind::DeleteRange { end, .. }] if end[..] > KEY[..]),
            "{kinds:?}"
        );
    }
}

#[test]
fn the_feed_of_a_reader_gets_a_deferred_write_that_was_flushed() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let reader = Db::open_reader(dir.path()).unwrap();
    let mut feed = reader.changes(reader.seqno() + 1).unwrap().durability(esker::Durability::Buffered);
    let mut batch = esker::WriteBatch::new();
    batch.put("k", "v");
    let _commit = db.submit(&batch, esker::WriteOptions::default().deferred(true)).unwrap();
    db.compact(..).unwrap();
    assert!(reader.catch_up().unwrap());
    let kinds = kinds(&mut feed);
    assert!(matches!(&kinds[..], [ChangeKind::Put { .. }]), "{kinds:?}");
}
