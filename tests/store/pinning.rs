//! A table that is often read keeps its filter and its index in the memory of the block cache.

use crate::{key, noise};
use esker::Db;
use esker::testing::SimEnv;
use std::sync::Arc;

const PAIRS: u64 = 20_000;

/// Ten bits for each key.
const FILTER_BYTES: u64 = PAIRS * 10 / 8;

#[test]
fn a_table_is_pinned_by_many_gets() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    (0..PAIRS).for_each(|i| db.put(key(i), noise(i, 200)).unwrap());
    db.flush().unwrap();
    let get = |i| assert_eq!(db.get(key(i)).unwrap().unwrap(), noise(i, 200));
    (0..5).for_each(get);
    assert_eq!(db.stats().cache_bytes, 0);
    (0..PAIRS).for_each(get);
    let pinned = db.stats().cache_bytes;
    assert!((FILTER_BYTES..4 * FILTER_BYTES).contains(&pinned), "{pinned} bytes");
}

#[test]
fn the_memory_comes_back_with_the_table() {
    let db = Db::builder().env(Arc::new(SimEnv::new())).open("store").unwrap();
    (0..PAIRS).for_each(|i| db.put(key(i), noise(i, 200)).unwrap());
    db.flush().unwrap();
    (0..PAIRS).for_each(|i| assert!(db.get(key(i)).unwrap().is_some()));
    let with_table = db.stats().cache_bytes;
    (0..PAIRS).for_each(|i| db.delete(key(i)).unwrap());
    db.compact(..).unwrap();
    assert!(db.get(key(0)).unwrap().is_none());
    assert!(db.stats().cache_bytes + FILTER_BYTES <= with_table);
}
