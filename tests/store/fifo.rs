//! A FIFO limit keeps the newest entries, and at least three quarters of its size.

use super::{key, noise, ordered_key};
use esker::layers::FifoTables;
use esker::options::{ByLevel, CompactionStrategy, Compression, TableIo};
use esker::testing::SimEnv;
use esker::{Db, KeyspaceOptions};
use std::sync::Arc;
use std::time::Duration;

const LIMIT: u64 = 400_000;

fn open(options: KeyspaceOptions) -> Db {
    Db::builder().env(Arc::new(SimEnv::new())).keyspace_defaults(options).open("/db").unwrap()
}

fn limited() -> KeyspaceOptions {
    KeyspaceOptions::new().compaction(CompactionStrategy::Fifo { max_bytes: LIMIT })
}

/// Lets background work end, and returns the size of the tables.
fn settled(db: &Db) -> u64 {
    db.flush().unwrap();
    while db.step_background().unwrap() {}
    assert_eq!(db.compaction_due(), None);
    db.keyspace_stats().unwrap().levels.iter().map(|level| level.bytes).sum()
}

/// `keys` are in the order in which they were written.
#[track_caller]
fn check(db: &Db, keys: impl Iterator<Item = [u8; 8]>) {
    let size = settled(db);
    assert!((LIMIT / 4 * 3..=LIMIT).contains(&size), "{size}");
    let stay: Vec<bool> = keys.map(|key| db.contains_key(key).unwrap()).collect();
    assert!(stay.is_sorted() && stay.ends_with(&[true]), "a newer entry went before an older one");
}

#[test]
fn a_limit_that_comes_after_compactions_takes_the_oldest_of_every_table() {
    for len in [100, 16_000] {
        let db = open(KeyspaceOptions::new().compaction(CompactionStrategy::Leveled {
            l0_trigger: 4,
            ratio: 10,
            table_bytes: 50_000,
        }));
        let count = LIMIT / len * 11 / 10;
        (0..count).for_each(|i| db.put(key(i), noise(i, len)).unwrap());
        db.compact(..).and_then(|()| db.set_options(limited())).unwrap();
        check(&db, (0..count).map(key));
    }
}

#[test]
fn memtables_and_ingests_may_be_larger_than_the_limit_of_a_paused_keyspace() {
    let db = open(limited());
    db.pause_compaction().unwrap();
    (0..3000).for_each(|i| db.put(key(i), noise(i, 400)).unwrap());
    check(&db, (0..3000).map(key));
    db.ingest(|to| (1..3000).try_for_each(|i| to.put(ordered_key(i), noise(i, 400)))).unwrap();
    check(&db, (0..3000).map(key).chain((1..3000).map(ordered_key)));
}

#[test]
fn entries_that_compress_unequally_do_not_mislead_the_limit() {
    for noisy in [0..1200, 4000..5200] {
        let db = open(limited().compression(ByLevel::all(Compression::Lz4)));
        for i in 0..5200 {
            db.put(key(i), if noisy.contains(&i) { noise(i, 400) } else { vec![0; 2000] }).unwrap();
        }
        check(&db, (0..5200).map(key));
    }
}

/// Tables that are read by pread compress whole blocks, and others each value by itself.
#[test]
fn a_trim_is_measured_as_it_is_written() {
    for table_io in [TableIo::Mmap, TableIo::Pread] {
        let builder = Db::builder().env(Arc::new(SimEnv::new())).table_io(table_io);
        let db = builder.keyspace_defaults(limited()).open("/db").unwrap();
        // Few, old values take most of the space. Each of the others is like its neighbours, and no other.
        let value = |i| if i < 1000 { noise(i, 400) } else { noise(i / 8, 400) };
        (0..4000).for_each(|i| db.put(ordered_key(i), value(i)).unwrap());
        check(&db, (0..4000).map(ordered_key));
    }
}

#[test]
fn a_value_above_the_limit_stays_until_enough_is_newer() {
    let db = open(limited());
    for i in 0..3 {
        db.put(key(i), noise(i, 2 * LIMIT)).unwrap();
    }
    assert!((2 * LIMIT..3 * LIMIT).contains(&settled(&db)) && db.contains_key(key(2)).unwrap());
    db.put(key(3), noise(3, LIMIT / 5 * 4)).unwrap();
    check(&db, (0..4).map(key));
}

#[test]
fn long_values_count_with_the_size_that_they_have_in_the_end() {
    // One table needs a trim, and ten allow drops.
    for per_table in [100, 10] {
        let db = open(KeyspaceOptions::new().compression(ByLevel::all(Compression::None)));
        db.pause_compaction().unwrap();
        for i in 1..=100 {
            db.put(key(i), [noise(i, 5000), vec![0; 15_000]].concat()).unwrap();
            if i % per_table == 0 {
                db.flush().unwrap();
            }
        }
        db.set_options(limited().compression(ByLevel::all(Compression::Lz4))).unwrap();
        db.resume_compaction().unwrap();
        check(&db, (1..=100).map(key));
    }
}

#[test]
fn a_full_disk_neither_stops_the_limit_nor_lets_it_take_more() {
    // Once they are compressed, 60 values fit the limit and 200 do not.
    for (count, per_table) in [(60, 10), (200, 10), (200, 100)] {
        let env = SimEnv::new();
        let options = KeyspaceOptions::new().compression(ByLevel::all(Compression::None));
        let db = Db::builder().env(Arc::new(env.clone())).keyspace_defaults(options).open("/db").unwrap();
        db.pause_compaction().unwrap();
        for i in 1..=count {
            db.put(key(i), [noise(i, 6000), vec![0; 14_000]].concat()).unwrap();
            if i % per_table == 0 {
                db.flush().unwrap();
            }
        }
        while db.step_background().unwrap() {}
        db.set_options(limited().compression(ByLevel::all(Compression::Lz4))).unwrap();
        db.resume_compaction().unwrap();

        env.set_capacity(Some(env.used_space() + 20_000));
        assert!(db.step_background().unwrap_err().is_out_of_space());
        for _ in 0..100 {
            env.advance(Duration::from_secs(60));
            assert!(db.step_background().err().is_none_or(|error| error.is_out_of_space()));
        }
        let left = db.range(..).count();
        assert!((50..=66).contains(&left), "{left} of {count} values are left");

        env.set_capacity(None);
        env.advance(Duration::from_secs(60));
        db.put(key(count + 1), "").unwrap();
        check(&db, (1..=count + 1).map(key));
    }
}

#[test]
fn nothing_goes_for_a_table_that_shrinks_when_it_is_copied() {
    // With an older table, the limit would begin with a drop. Without one, it would begin with a trim.
    for has_older_table in [true, false] {
        let db = open(limited().compression(ByLevel::all(Compression::None)));
        db.put("old", noise(1, 1000)).unwrap();
        if has_older_table {
            db.flush().unwrap();
        }
        db.put("long", vec![0; 2 * LIMIT as usize]).unwrap();
        db.flush().unwrap();
        db.set_options(limited().compression(ByLevel::all(Compression::Lz4))).unwrap();
        assert!(settled(&db) < LIMIT / 10);
        assert_eq!(db.range(..).count(), 2);
    }
}

#[test]
fn a_table_goes_when_it_has_reached_its_age_and_no_sooner() {
    let minutes = |count: u64| Duration::from_secs(60 * count);
    let env = Arc::new(SimEnv::new());
    let rules = FifoTables { max_age: Some(minutes(60)), ..FifoTables::default() };
    let open = || Db::builder().env(env.clone()).keyspace_defaults(limited().fifo_tables(rules)).open("/db");
    for (wait, key, expected) in [(0, "a", "a"), (59, "b", "ab"), (2, "c", "bc"), (120, "d", "d")] {
        env.advance(minutes(wait));
        let db = open().unwrap();
        db.put(key, "").unwrap();
        settled(&db);
        let kept = Vec::from_iter(db.keys().map(|key| key.unwrap()[0]));
        assert_eq!(kept, expected.as_bytes());
    }
}
