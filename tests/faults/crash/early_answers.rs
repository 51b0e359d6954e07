//! Nobody acts on a synced write while its sync is under way.

use esker::testing::{CrashMode, Fault, HeldSyncs, SimEnv};
use esker::{Atomic, Db, Durability, Error, WriteBatch, WriteOptions};
use std::sync::Arc;
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

/// A call that does not wait has returned long before this.
const MOMENT: Duration = Duration::from_millis(100);

/// A store in which `a`, `order` and `z` are `old`, and the sync of a write of `order` hangs.
fn paying() -> (Db, HeldSyncs, JoinHandle<()>) {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
    ["a", "order", "z"].iter().for_each(|key| db.put(key, "old").unwrap());
    let (held, writer) = (env.hold_syncs(), db.clone());
    let paying = spawn(move || writer.transaction(|tx| tx.put("order", "paid")).unwrap());
    held.wait_for(1);
    (db, held, paying)
}

fn values(range: esker::Range) -> Vec<String> {
    range.map(|pair| String::from_utf8(pair.unwrap().1.to_vec()).unwrap()).collect()
}

fn is_paid(value: Option<esker::Slice>) -> bool {
    value.unwrap() == "paid"
}

/// Each call must wait for the sync, and then say yes.
fn assert_all_wait(db: &Db, held: HeldSyncs, calls: &[fn(&Db) -> bool]) {
    let start = |&call: &fn(&Db) -> bool| {
        let db = db.clone();
        spawn(move || call(&db))
    };
    let threads = Vec::from_iter(calls.iter().map(start));
    sleep(MOMENT);
    let early = threads.iter().position(JoinHandle::is_finished);
    drop(held);
    assert_eq!(early, None, "this call did not wait");
    assert!(threads.into_iter().all(|thread| thread.join().unwrap()));
}

#[test]
fn reads_give_the_state_before_the_write_without_waiting() {
    let (db, held, paying) = paying();
    assert_eq!(values(db.iter()), ["old"; 3]);
    assert!(!is_paid(db.get("order").unwrap()) && !is_paid(db.snapshot().get("order").unwrap()));
    assert!(!is_paid(db.fetch("order").if_ready().unwrap().unwrap()));
    assert_eq!(db.seqno(), 3);
    // Later writes return, and are seen.
    db.put("z", "new").unwrap();
    assert_eq!(values(db.range("p"..)), ["new"]);
    assert_eq!(values(db.range(.."order")), ["old"]);
    assert_eq!(db.snapshot().get("z").unwrap().unwrap(), "new");
    assert_eq!(db.increment("counter", 1, None).unwrap(), 1);
    drop(held);
    paying.join().unwrap();
    assert_eq!(values(db.range("order"..)), ["paid", "new"]);
}

#[test]
fn a_read_waits_if_it_would_otherwise_miss_a_later_write() {
    let (db, held, _paying) = paying();
    db.put("z", "new").unwrap();
    let reads: &[fn(&Db) -> bool] = &[
        |db| values(db.iter()) == ["old", "paid", "new"],
        // The store's number has passed the write. A conditional write from there on would overwrite it.
        |db| db.seqno() == 5 && is_paid(db.get("order").unwrap()),
        |db| is_paid(esker_tests::block_on(db.fetch("order")).unwrap()),
        |db| is_paid(db.multi_get(["order", "z"]).remove(0).unwrap()),
        |db| is_paid(db.snapshot().get("order").unwrap()),
    ];
    assert_all_wait(&db, held, reads);
}

#[test]
fn transactions_and_conditional_writes_return_only_after_the_sync() {
    let (db, held, _paying) = paying();
    let calls: &[fn(&Db) -> bool] = &[
        |db| !db.insert_if_absent("order", "paid twice").unwrap(),
        |db| is_paid(db.transaction(|tx| tx.get("order")).unwrap()),
        |db| db.transaction(|tx| tx.get("order").and(Err::<(), _>(Error::Closed))).is_err(),
        |db| {
            let tx = db.begin();
            is_paid(tx.get("order").unwrap())
        },
        |db| {
            let tx = db.begin();
            let was_paid = is_paid(tx.range("b"..).next().map(|pair| pair.unwrap().1));
            tx.submit(WriteOptions::new(Durability::Synced)).unwrap().wait().is_ok() && was_paid
        },
        |db| {
            let tx = db.begin();
            tx.put("receipt", tx.get("order").unwrap().unwrap()).unwrap();
            tx.commit_with(WriteOptions::new(Durability::Buffered)).is_ok()
        },
        |db| db.snapshot().has_changed(db, "order").unwrap(),
        |db| {
            let keys = [(&**db, &b"order"[..], 0)];
            db.snapshot().write_if_unchanged(&keys, &WriteBatch::new(), WriteOptions::default()).is_err()
        },
        |db| {
            let _watch = db.watch("").unwrap();
            is_paid(db.get("order").unwrap())
        },
    ];
    assert_all_wait(&db, held, calls);
}

#[test]
fn a_reader_in_another_process_shows_only_what_survives_a_power_loss() {
    let env = SimEnv::new();
    let builder = |env: &SimEnv| Db::builder().env(Arc::new(env.clone()));
    let db = builder(&env).open("store").unwrap();
    let reader = builder(&env).open_reader("store").unwrap();
    // This leaves the record in the file without a sync, as a synced write does for a moment.
    db.put("order", "paid").unwrap();
    assert!(reader.catch_up().unwrap() && is_paid(reader.get("order").unwrap()));
    let after = builder(&env.power_loss(CrashMode::LoseAll)).open("store").unwrap();
    assert!(is_paid(after.get("order").unwrap()));
}

#[test]
fn after_a_failed_sync_only_reads_of_its_keys_fail() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
    (0..1000).for_each(|number| db.put(format!("m{number}"), "").unwrap());
    let (held, writer) = (env.hold_syncs(), db.clone());
    env.fail_from(env.calls(), Fault::FailedSync);
    let failing = spawn(move || writer.transaction(|tx| tx.put("a", "")));
    held.wait_for(1);
    db.put("z", "").unwrap();
    drop(held);
    assert!(failing.join().unwrap().unwrap_err().is_outcome_unknown());
    assert_eq!(values(db.range("b"..)).len(), 1001);
    assert_eq!(db.transaction(|tx| tx.range("b"..).collect::<Result<Vec<_>, _>>()).unwrap().len(), 1001);
    assert!(matches!(db.get("a"), Err(Error::ReadOnly { .. })));
}

#[test]
fn commits_of_one_key_share_a_sync() {
    let (db, held, paying) = paying();
    let syncs = db.stats().fsyncs;
    let append = |_| {
        let db = db.clone();
        let body = |tx: &mut esker::Transaction| {
            tx.put("order", [&tx.get_for_update("order")?.unwrap()[..], b"!"].concat())
        };
        spawn(move || db.transaction(body).unwrap())
    };
    let threads = Vec::from_iter((0..8).map(append));
    while db.stats().writes < 12 {
        sleep(MOMENT / 100);
    }
    assert_eq!(db.get("order").unwrap().unwrap(), "old");
    drop(held);
    threads.into_iter().chain([paying]).for_each(|thread| thread.join().unwrap());
    assert_eq!(db.get("order").unwrap().unwrap(), "paid!!!!!!!!");
    assert_eq!(db.stats().fsyncs - syncs, 2);
}
