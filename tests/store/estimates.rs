//! How close `approximate_len` comes when there are many deletes.

use esker::testing::SimEnv;
use esker::{Db, Readable};
use std::sync::Arc;

#[test]
fn only_deletes_that_end_a_key_lower_the_estimate() {
    let absent_keys: [fn(u64) -> String; 2] = [|i| format!("key/{i}+"), |i| format!("key/3/{i}")];
    for absent in absent_keys {
        for (keys, ended, missed) in [(1000, 0, 1000), (1000, 1000, 0), (100, 50, 100), (6000, 3000, 3000)] {
            let db = Db::builder().env(Arc::new(SimEnv::new())).open("store").unwrap();
            (0..keys).for_each(|i| db.put(format!("key/{i}"), "").unwrap());
            db.flush().unwrap();
            (0..ended).for_each(|i| db.delete(format!("key/{i}")).unwrap());
            (0..missed).for_each(|i| db.delete(absent(i)).unwrap());
            // A sample is exact if all deletes are alike.
            let tolerance = if ended == 0 || missed == 0 { 0 } else { keys / 5 };
            for place in ["memtable", "table"] {
                let found = db.approximate_len().unwrap();
                assert!(
                    found.abs_diff(keys - ended) <= tolerance,
                    "{found} for {keys} - {ended} in a {place}"
                );
                db.flush().unwrap();
            }
        }
    }
}

#[test]
fn a_key_with_many_versions_misleads_no_estimate() {
    let db = Db::builder().env(Arc::new(SimEnv::new())).open("store").unwrap();
    (0..20_000).for_each(|_| db.put("lock", "").and_then(|()| db.delete("lock")).unwrap());
    (0..1000).for_each(|i| db.delete(format!("absent/{i}")).unwrap());
    db.put("key", "").unwrap();
    assert_eq!(db.approximate_len().unwrap(), 1);
}

#[test]
fn the_estimate_of_a_range_is_close_in_tables_and_in_memtables() {
    const KEYS: u64 = 100_000;
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let check = |live: u64| {
        for (from, count) in [(0, KEYS), (30_000, 50_000), (77_000, 8_000), (41_230, 990), (5, 0)] {
            let found = db.estimate(super::ordered_key(from)..super::ordered_key(from + count)).unwrap();
            let keys = count * live / 10;
            let slack = if keys < 1000 { 0 } else { keys / 5 };
            assert!(found.keys.abs_diff(keys) <= slack, "{found:?} for {keys} keys from {from}");
            assert!((keys * 80..=keys * 220).contains(&found.bytes), "{found:?} for {keys} keys");
        }
    };
    let put = |n: u64| db.put(super::ordered_key(n * 7919 % KEYS), super::noise(n, 104)).unwrap();
    (0..KEYS).for_each(put);
    check(10);
    db.flush().unwrap();
    check(10);
    (0..KEYS).step_by(10).for_each(|n| db.delete(super::ordered_key(n)).unwrap());
    check(9);
}
