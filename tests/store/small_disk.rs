//! A store on a disk that it can fill: dead space is freed in time, and deletes always get it out again.

use super::{key, noise};
use esker::testing::SimEnv;
use esker::{CompactionStrategy, Db, Error, KeyspaceOptions, Readable, Writable, WriteOptions};
use std::sync::Arc;

const DISK: u64 = 12 << 20;

/// Calls `test` with a disk, a way to open a store on it, and a length of values.
fn each_setting(test: impl Fn(&SimEnv, &dyn Fn(&SimEnv) -> Db, u64)) {
    let (leveled, tiered) = (CompactionStrategy::default(), CompactionStrategy::tiered());
    for (strategy, budget, len) in [
        (leveled, 2 << 20, 2000),
        (leveled, 256 << 20, 16_000),
        (tiered, 256 << 20, 2000),
        (tiered, 2 << 20, 16_000),
    ] {
        println!("{strategy}, budget {budget}, values of {len} bytes");
        let env = SimEnv::new();
        env.set_capacity(Some(DISK));
        let builder = Db::builder()
            .memory_budget(budget)
            .keyspace_defaults(KeyspaceOptions::new().compaction(strategy));
        test(&env, &|env| builder.clone().env(Arc::new(env.clone())).open("/db").unwrap(), len);
    }
}

#[test]
fn overwrites_of_two_thirds_of_the_disk_never_fail() {
    each_setting(|env, open, len| {
        let (db, count) = (open(env), DISK / 3 * 2 / len);
        let mut newest: Vec<u64> = (0..count).collect();
        for n in 0..3 * count {
            let i = if n < count { n } else { (u64::from_be_bytes(key(n)) >> 20) % count };
            db.put(key(i), noise(n, len)).unwrap();
            newest[i as usize] = n;
        }
        db.compact(..).unwrap();
        assert!((0..).zip(newest).all(|(i, n)| db.get(key(i)).unwrap().unwrap() == noise(n, len)));
        assert_eq!(env.faults_fired(), 0, "the disk was full for a moment");
    });
}

#[test]
fn deletes_make_room_on_a_full_disk_even_after_a_kill() {
    each_setting(|env, open, len| {
        let db = open(env);
        let (count, error) = (0..).find_map(|i| Some((i, db.put(key(i), noise(i, len)).err()?))).unwrap();
        assert!(error.is_out_of_space() && db.stats().is_disk_full, "{error}");
        assert!(count * len > DISK / 4 * 3, "only {count} values fit");
        assert!(db.ingest(|to| to.put("k", noise(0, 300_000))).unwrap_err().is_out_of_space());

        let db = open(&env.kill());
        assert_eq!(db.len().unwrap(), count);
        db.compact(..).unwrap();
        (0..count).step_by(4).for_each(|i| db.delete(key(i)).unwrap());
        (count..count + count / 6).for_each(|i| db.put(key(i), noise(i, len)).unwrap());
        assert!(!db.stats().is_disk_full);
        assert!((0..count).all(|i| db.contains_key(key(i)).unwrap() == (i % 4 != 0)));
    });
}

#[test]
fn writes_that_must_not_wait_leave_the_work_to_the_background() {
    let env = SimEnv::new();
    env.set_capacity(Some(DISK));
    let db = Db::builder().env(Arc::new(env)).open("/db").unwrap();
    let put = |i| db.with(WriteOptions::default().no_stall(true)).put(key(i), noise(i, 4000));
    let settle = || while db.step_background().unwrap() {};
    let mut count = 0;
    let error = loop {
        match put(count) {
            Ok(()) => count += 1,
            Err(Error::Busy { .. }) => settle(),
            Err(error) => break error,
        }
    };
    assert!(error.is_out_of_space() && count * 4000 > DISK / 4 * 3, "{count}: {error}");
    db.delete_range(..[0x80]).unwrap();
    settle();
    put(count).unwrap();
}
