//! A keyspace's time to live together with the calls that show or set the expiry of one entry.

use crate::expiry::{STORE, TTL, open};
use esker::env::Env;
use esker::operator::Counter;
use esker::options::CompactionStrategy;
use esker::testing::SimEnv;
use esker::{Atomic, Db, Error, KeyspaceOptions, Readable};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

fn now(env: &SimEnv) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(env.now_millis())
}

/// The expiries of all keys, on which lookups and cursors in both directions must agree.
fn expiries(scope: &impl Readable) -> Vec<SystemTime> {
    let (mut cursor, mut found) = (scope.cursor().unwrap(), Vec::new());
    while cursor.next().unwrap() {
        assert_eq!(scope.get_expiring(cursor.key()).unwrap().unwrap().1, cursor.expires_at());
        found.push(cursor.expires_at().unwrap());
    }
    assert_eq!(cursor.expires_at(), None);
    assert!(found.iter().rev().all(|&time| cursor.prev().unwrap() && cursor.expires_at() == Some(time)));
    found
}

#[test]
fn an_entry_goes_at_the_time_that_reads_show() {
    let env = SimEnv::new();
    let (db, start) = (open(&env, CompactionStrategy::default()), now(&env));
    db.put_expiring("a", "", TTL / 2).and(db.put("b", [0; 9000])).and(db.put("c", "")).unwrap();
    env.advance(TTL / 4);
    db.put_expiring("c", "", TTL * 9).unwrap();
    let ends = [TTL / 2, TTL, TTL + TTL / 4].map(|span| start + span);
    let tx = db.begin();
    tx.put("c", "own").unwrap();
    assert_eq!([expiries(&db), expiries(&db.snapshot()), expiries(&tx)], [ends; 3]);
    db.flush().and(db.close()).unwrap();
    let db = Db::builder().env(Arc::new(env.clone())).open(STORE).unwrap();
    let millisecond = Duration::from_millis(1);
    for (gone, end) in ends.iter().enumerate() {
        env.advance(end.duration_since(now(&env)).unwrap() - millisecond);
        assert_eq!(expiries(&db), ends[gone..]);
        env.advance(millisecond);
        assert_eq!(expiries(&db), ends[gone + 1..]);
    }
}

#[test]
fn an_update_renews_the_time_to_live_and_no_expiry_is_set_beyond_it() {
    let env = SimEnv::new();
    let db = open(&env, CompactionStrategy::default());
    db.put("k", "").unwrap();
    env.advance(TTL / 2);
    db.update("k", |_| Some("changed")).unwrap();
    assert_eq!(expiries(&db), [now(&env) + TTL]);
    env.advance(TTL / 2);
    for beyond in [None, Some((TTL * 2).into())] {
        assert!(matches!(db.set_expiry("k", beyond), Err(Error::Invalid { option: "expiry", .. })));
    }
    assert!(db.set_expiry("k", Some(TTL.into())).unwrap());
    assert_eq!(expiries(&db), [now(&env) + TTL]);
}

#[test]
fn an_increment_does_not_renew_its_counter() {
    let merging = KeyspaceOptions::new().merge_operator(Arc::new(Counter));
    for (options, expected) in [(KeyspaceOptions::new(), [1, 2, 3, 4, 1, 2]), (merging, [1, 2, 3, 4, 4, 4])] {
        let env = SimEnv::new();
        let db = open(&env, CompactionStrategy::default());
        db.set_options(options).unwrap();
        for sum in expected {
            assert_eq!(db.increment("hits", 1, None).unwrap(), sum);
            env.advance(TTL / 4);
        }
    }
}
