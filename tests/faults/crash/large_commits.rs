//! A transaction that is larger than the memory budget, with a fault at each of its calls.

use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Db, KeyspaceOptions, Readable, Writable};
use std::sync::Arc;
use std::time::Duration;

const PAIRS: u64 = 700;

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).memory_budget(1 << 20).open("/db").unwrap()
}

/// A store with a subscription, and with earlier writes that are not synced.
fn prepared() -> (SimEnv, Db) {
    let env = SimEnv::new();
    let db = open(&env);
    db.keep_changes("feed").unwrap();
    db.create_keyspace("touched", KeyspaceOptions::new()).unwrap().put("old", "").unwrap();
    db.create_keyspace("untouched", KeyspaceOptions::new()).unwrap().put("earlier", "").unwrap();
    (env, db)
}

fn commit(db: &Db) -> esker::Result<()> {
    let (tx, touched) = (db.begin(), db.keyspace("touched")?);
    tx.keyspace(&touched).delete_range(..)?;
    for i in 0..PAIRS {
        tx.put(i.to_le_bytes(), [7; 1000])?;
        tx.keyspace(&touched).put_expiring(
            i.to_le_bytes(),
            vec![7; if i % 100 == 0 { 9000 } else { 500 }],
            Duration::from_secs(3600),
        )?;
    }
    tx.commit()
}

/// Returns whether the store has the transaction. Fails if it has a part of it.
fn has_commit(db: &Db) -> bool {
    let (touched, untouched) = (db.keyspace("touched").unwrap(), db.keyspace("untouched").unwrap());
    let counts = (db.range(..).count() as u64, touched.prefix("old").count(), touched.len().unwrap());
    if counts.0 == 0 {
        assert_eq!(counts.2, counts.1 as u64, "only a part of it");
        return false;
    }
    assert_eq!(counts, (PAIRS, 0, PAIRS));
    assert!(untouched.contains_key("earlier").unwrap(), "it has overtaken an earlier write");
    true
}

#[test]
fn a_large_transaction_is_whole_or_absent_after_any_fault() {
    let (env, db) = prepared();
    let first = env.calls();
    commit(&db).unwrap();
    let (calls, mut outcomes) = (env.calls(), [0, 0]);
    for (at, fault) in (first..=calls)
        .flat_map(|at| [Fault::Stop, Fault::NoSpace, Fault::FailedSync].map(|fault| (at, fault)))
    {
        if !esker_test_depth::is_thorough() && fault != Fault::Stop && at % 4 > 0 {
            continue;
        }
        let (env, db) = prepared();
        env.fail_at(at, fault);
        let committed = commit(&db);
        if fault != Fault::Stop {
            env.clear_faults();
            assert_eq!(has_commit(&db), committed.is_ok(), "{fault:?} at {at}: {committed:?}");
        }
        let after =
            env.power_loss([CrashMode::LoseAll, CrashMode::KeepAll, CrashMode::Subset(at)][at as usize % 3]);
        let db = open(&after);
        let is_there = has_commit(&db);
        assert!(is_there || committed.is_err(), "{fault:?} at {at}: it was acknowledged");
        let mut feed = db.changes(1).unwrap();
        let changes = std::iter::from_fn(|| feed.try_next().unwrap()).flat_map(|batch| batch.changes);
        assert!(
            !is_there
                || changes.filter(|change| change.kind == esker::changes::ChangeKind::Ingested).count() == 2
        );
        assert!(
            after.files().iter().all(|(path, _)| !path.ends_with(".spill") && !path.ends_with(".sst.tmp"))
        );
        outcomes[usize::from(is_there)] += 1;
    }
    assert!(outcomes[0] > 20 && outcomes[1] > 2, "{outcomes:?}");
}
