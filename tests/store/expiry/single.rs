//! Entries with an expiry of their own: their space comes back, and hooks see their values. The suite `model`
//! checks the answers.

use esker::env::Env;
use esker::hooks::{CompactionFilter, FilterDecision};
use esker::layers::random::Random;
use esker::options::CompactionStrategy;
use esker::testing::SimEnv;
use esker::{Db, KeyspaceOptions};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const MINUTE: Duration = Duration::from_secs(60);

fn open(env: &SimEnv, options: KeyspaceOptions) -> Db {
    Db::builder()
        .env(Arc::new(env.clone()))
        .memory_budget(1 << 20)
        .keyspace_defaults(options)
        .open("store")
        .unwrap()
}

fn entries(db: &Db) -> u64 {
    while db.step_background().unwrap() {}
    db.stats().keyspaces[0].entries
}

#[test]
fn an_entry_is_there_until_its_last_millisecond_also_after_a_restart() {
    let env = SimEnv::new();
    let db = open(&env, KeyspaceOptions::new());
    db.put("k", "older").and_then(|()| db.flush()).and_then(|()| db.put_expiring("k", "v", MINUTE)).unwrap();
    let until = SystemTime::UNIX_EPOCH + Duration::from_millis(env.now_millis()) + MINUTE;
    db.update("k", |_| Some("updated")).unwrap();
    env.advance(MINUTE - Duration::from_millis(1));
    let env = env.kill();
    let db = open(&env, KeyspaceOptions::new());
    assert_eq!(db.get_expiring("k").unwrap(), Some(("updated".into(), Some(until))));
    let mut cursor = db.cursor().unwrap();
    assert!(
        db.compare_and_swap("k", Some(b"updated"), Some(b"swapped")).unwrap().is_ok()
            && cursor.seek("k").unwrap()
    );
    env.advance(Duration::from_millis(1));
    assert!(cursor.seek("k").unwrap(), "a cursor keeps its instant");
    drop(cursor);
    assert_eq!((db.get("k").unwrap(), db.last().unwrap()), (None, None));
    db.compact(..).unwrap();
    assert_eq!(entries(&db), 0);
}

/// With ascending keys, tables only move down, and no regular compaction reads them again.
#[test]
fn a_series_that_is_written_forever_takes_bounded_space_and_none_in_the_end() {
    for compaction in [CompactionStrategy::default(), CompactionStrategy::tiered()] {
        let env = SimEnv::new();
        let db = open(&env, KeyspaceOptions::new().compaction(compaction));
        for second in 0..600u32 {
            (0..100).for_each(|n| {
                db.put_expiring([second, n].map(u32::to_be_bytes).concat(), [7; 100], MINUTE).unwrap()
            });
            env.advance(Duration::from_secs(1));
            let stored = entries(&db);
            assert!(stored < 3 * 60 * 100, "{compaction}: {stored} entries after {second} seconds");
        }
        db.flush().and_then(|()| db.close()).unwrap();
        let db = open(&env, KeyspaceOptions::new());
        assert_eq!(db.range(..).count(), 59 * 100);
        for _ in 0..10 {
            env.advance(MINUTE / 4);
            entries(&db);
        }
        assert_eq!(entries(&db), 0, "{compaction}");
    }
}

struct Shout;

impl CompactionFilter for Shout {
    fn name(&self) -> &str {
        "shout"
    }

    fn filter(&self, _: &[u8], value: &[u8]) -> FilterDecision {
        FilterDecision::Replace([value.strip_suffix(b"!").unwrap_or(value), b"!"].concat())
    }
}

#[test]
fn a_filter_replaces_the_value_and_leaves_the_expiry() {
    let db = open(&SimEnv::new(), KeyspaceOptions::new().filter(Arc::new(Shout)));
    db.put_expiring("k", "hello", MINUTE).unwrap();
    let (_, until) = db.get_expiring("k").unwrap().unwrap();
    assert_eq!(db.view().unwrap().unflushed().next().unwrap().value.unwrap(), "hello");
    db.compact(..).unwrap();
    assert_eq!(db.get_expiring("k").unwrap(), Some(("hello!".into(), until)));
}

/// Lets background work run for a minute without writes.
fn idle(env: &SimEnv, db: &Db) {
    for _ in 0..20 {
        env.advance(MINUTE / 20);
        entries(db);
    }
}

#[test]
fn long_values_leave_the_disk_when_the_short_ones_that_replaced_them_expire() {
    for compaction in [CompactionStrategy::default(), CompactionStrategy::tiered()] {
        for (is_flushed, lasting) in [(false, 0), (true, 0), (false, 20_000)] {
            let (env, mut random) = (SimEnv::new(), Random::new(1));
            let db = open(&env, KeyspaceOptions::new().compaction(compaction));
            db.ingest(|writer| (0..200u8).try_for_each(|n| writer.put([n], random.bytes(5000)))).unwrap();
            (0..200u8).for_each(|n| db.put_expiring([n], "gone", MINUTE / 2).unwrap());
            db.put("lasting", random.bytes(lasting)).unwrap();
            if is_flushed {
                db.flush().unwrap();
            }
            idle(&env, &db);
            let size = db.approximate_size(..).unwrap();
            assert!(size < 30_000, "{compaction}, {is_flushed}, {lasting}: {size} bytes");
            let compactions = db.stats().compactions;
            idle(&env, &db);
            assert_eq!(db.stats().compactions, compactions, "the store comes to rest");
        }
    }
}

#[test]
fn long_values_leave_the_disk_also_if_what_replaced_them_is_a_small_part_of_its_table() {
    // The longer values are in a value table.
    for len in [8000, 20_000] {
        let (env, mut random) = (SimEnv::new(), Random::new(1));
        let db = Db::builder().env(Arc::new(env.clone())).open("store").unwrap();
        db.ingest(|writer| (0..100u8).try_for_each(|n| writer.put([n], random.bytes(len)))).unwrap();
        (0..100u8).for_each(|n| db.put_expiring([n], "gone", MINUTE / 2).unwrap());
        (0..5000).for_each(|n| db.put(format!("user{n}"), "x").unwrap());
        db.flush().unwrap();
        idle(&env, &db);
        let bytes: u64 =
            env.files().iter().filter(|(path, _)| path.ends_with(".sst")).map(|(_, len)| len).sum();
        assert!(bytes < 100_000 && db.range(..).count() == 5000, "{len}: {bytes} bytes");
    }
}

#[test]
fn expired_entries_push_no_living_ones_out_of_a_fifo_keyspace() {
    // With the shorter life, entries expire before their flush.
    for life in [MINUTE, MINUTE * 3] {
        let (env, mut random) = (SimEnv::new(), Random::new(1));
        let db =
            open(&env, KeyspaceOptions::new().compaction(CompactionStrategy::Fifo { max_bytes: 200_000 }));
        (0..=255u8).for_each(|n| db.put([n], random.bytes(400)).unwrap());
        db.flush().and_then(|()| db.put_expiring([7], "hides the older value", life)).unwrap();
        for _ in 0..40 {
            (0..300).for_each(|_| db.put_expiring(random.bytes(24), random.bytes(40), life).unwrap());
            env.advance(MINUTE * 2);
            db.flush().unwrap();
            entries(&db);
        }
        idle(&env, &db);
        idle(&env, &db);
        assert_eq!((db.range(..).count(), entries(&db)), (255, 257));
    }
}
