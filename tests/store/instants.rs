//! A transaction judges expiry by its own instant, and stays serializable. The suite `model` checks random
//! cases.

use esker::operator::Counter;
use esker::testing::SimEnv;
use esker::{Db, Error, Keyspace, KeyspaceOptions, Readable, Transaction, Writable};
use std::sync::Arc;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Runs a test on a keyspace in which `lease` expires after a second: by its own expiry, and by the
/// keyspace's time to live.
fn with_lease(test: impl Fn(&SimEnv, &Db, &Keyspace)) {
    for by_ttl in [false, true] {
        let env = SimEnv::new();
        let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
        let options = if by_ttl { KeyspaceOptions::new().ttl(SECOND) } else { KeyspaceOptions::new() };
        let leases = db.create_keyspace("leases", options).unwrap();
        if by_ttl { leases.put("lease", "ada") } else { leases.put_expiring("lease", "ada", SECOND) }
            .unwrap();
        test(&env, &db, &leases);
    }
}

fn is_conflict(result: esker::Result<()>) -> bool {
    matches!(result, Err(Error::Conflict { .. })) || result.map(|()| false).unwrap()
}

#[test]
fn a_transaction_sees_a_lease_that_was_renewed_after_its_first_read() {
    with_lease(|env, db, leases| {
        let tx = db.begin();
        tx.get("job").and(leases.put("lease", "alan")).unwrap();
        env.advance(2 * SECOND);
        leases.compact(..).unwrap();
        assert_eq!(tx.keyspace(leases).get("lease").unwrap().unwrap(), "ada");
        assert_eq!(tx.keyspace(leases).range(..).count(), 1);
    });
}

#[test]
fn an_expiry_conflicts_once_another_transaction_has_acted_on_it() {
    type Other = fn(&Transaction, &Keyspace) -> esker::Result<()>;
    let others: [(Other, bool); 5] = [
        (|tx, leases| tx.keyspace(leases).get("lease").map(drop), false),
        (|tx, leases| tx.keyspace(leases).get("other").and(tx.put("failed", "")), false),
        (|tx, leases| tx.keyspace(leases).get("lease").and(tx.put("failed", "")), true),
        (|tx, leases| tx.put("holders", tx.keyspace(leases).range(..).count().to_string()), true),
        (|tx, leases| tx.keyspace(leases).put("lease", "alan"), true),
    ];
    for (other, conflicts) in others {
        for reads_late in [false, true] {
            with_lease(|env, db, leases| {
                let worker = db.begin();
                worker.keyspace(leases).get(if reads_late { "start" } else { "lease" }).unwrap();
                env.advance(2 * SECOND);
                db.transaction(|tx| other(tx, leases)).and(leases.compact(..)).unwrap();
                assert!(worker.keyspace(leases).get("lease").unwrap().is_some());
                assert_eq!(is_conflict(worker.put("result", "").and(worker.commit())), conflicts);
            });
        }
    }
}

#[test]
fn a_lock_moves_the_instant_only_as_far_as_the_reads_allow() {
    with_lease(|env, db, leases| {
        let (idle, reader, misled) = (db.begin(), db.begin(), db.begin());
        db.put_expiring("brief", "", SECOND / 2).unwrap();
        idle.get("job").and(reader.keyspace(leases).get("lease")).and(misled.get("brief")).unwrap();
        env.advance(2 * SECOND);
        assert_eq!(idle.keyspace(leases).get_for_update("lease").unwrap(), None);
        drop(idle);
        leases.compact(..).unwrap();
        assert!(reader.keyspace(leases).get_for_update("lease").unwrap().is_some());
        reader.put("result", "").and(reader.commit()).unwrap();
        // The lock shows a write that followed from the expiry, together with the lease.
        db.transaction(|tx| tx.keyspace(leases).get("lease").and(tx.put("failed", ""))).unwrap();
        assert!(misled.get_for_update("failed").unwrap().is_some());
        assert!(misled.keyspace(leases).get("lease").unwrap().is_some());
        assert!(is_conflict(misled.commit()));
    });
}

#[test]
fn a_transaction_has_read_the_value_that_expires_under_operands() {
    type Read = fn(&Transaction) -> esker::Result<Option<esker::Slice>>;
    let reads: [Read; 4] = [
        |tx| tx.get("count"),
        |tx| Ok(tx.range(..).next().transpose()?.map(|pair| pair.1)),
        |tx| Ok(tx.range(..).next_back().transpose()?.map(|pair| pair.1)),
        |tx| tx.merge("count", Counter::encode(0)).and_then(|()| tx.get("count")),
    ];
    for read in reads {
        let env = SimEnv::new();
        let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
        let log = db.create_keyspace("log", KeyspaceOptions::new()).unwrap();
        db.put_expiring("count", Counter::encode(10), SECOND).unwrap();
        db.set_options(KeyspaceOptions::new().merge_operator(Arc::new(Counter))).unwrap();
        db.merge("count", Counter::encode(5)).unwrap();
        assert_eq!(db.get_expiring("count").unwrap().unwrap().1, None, "the operand stays");
        let (tx, count) = (db.begin(), |tx: &Transaction| read(tx).unwrap().and_then(Counter::decode));
        assert_eq!(count(&tx), Some(15));
        env.advance(2 * SECOND);
        tx.lock("other").unwrap();
        assert_eq!(count(&tx), Some(15));
        db.transaction(|other| other.keyspace(&log).put("seen", other.get("count")?.unwrap())).unwrap();
        assert!(is_conflict(tx.keyspace(&log).put("result", "").and(tx.commit())));
    }
}

#[test]
fn a_count_of_values_that_expire_all_the_time_commits_beside_other_transactions() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
    (1..=1000).for_each(|n| db.put_expiring(format!("session/{n}"), "", n * SECOND).unwrap());
    let tx = db.begin();
    assert_eq!(tx.get("paused").unwrap(), None);
    let mut count = 0;
    for pair in tx.prefix("session/") {
        count += u32::from(tx.get(pair.unwrap().0).unwrap().is_some());
        env.advance(SECOND);
        // These find no value on both sides of the sessions.
        let name = format!("{}/{count}", ["rate", "token"][count as usize % 2]);
        db.transaction(|other| other.get("paused").and(other.get(&name)).and(other.put(&name, ""))).unwrap();
    }
    tx.get_for_update("online").and(tx.put("online", count.to_string())).and(tx.commit()).unwrap();
    assert_eq!(db.get("online").unwrap().unwrap(), "1000");
}

#[test]
fn an_update_does_not_revive_a_value_that_expires_meanwhile() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
    for is_taken in [false, true] {
        db.put_expiring("lease", "ada", SECOND).unwrap();
        let mut seen = Vec::new();
        let change = |holder: Option<&[u8]>| {
            env.advance(2 * SECOND);
            assert!(!is_taken || db.insert_if_absent("lease", "alan").unwrap() == seen.is_empty());
            seen.push(holder.unwrap().to_vec());
            Some([holder.unwrap(), b"!"].concat())
        };
        db.update("lease", change).unwrap();
        assert_eq!(seen.len(), 1 + usize::from(is_taken));
        assert_eq!(db.get("lease").unwrap(), is_taken.then(|| "alan!".into()));
    }
}
