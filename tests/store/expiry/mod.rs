//! Time to live on the simulated clock: flushes, compactions, restarts and power losses under each strategy.

mod both;
mod instants;
mod single;

use esker::layers::{Fold, Folded, Shadow};
use esker::operator::Counter;
use esker::options::CompactionStrategy;
use esker::testing::{CrashMode, SimEnv};
use esker::{Builder, Db, Durability, Error, KeyspaceOptions, WriteBatch};
use std::sync::Arc;
use std::time::Duration;

const STORE: &str = "/store";
const TTL: Duration = Duration::from_secs(3200);
/// An entry expires at most this much later than its time to live.
const LATE: Duration = Duration::from_secs(101);

fn strategies() -> [CompactionStrategy; 3] {
    [
        CompactionStrategy::Leveled { l0_trigger: 2, ratio: 3, table_bytes: 4096 },
        CompactionStrategy::tiered(),
        CompactionStrategy::Fifo { max_bytes: u64::MAX },
    ]
}

fn builder(env: &SimEnv, options: KeyspaceOptions) -> Builder {
    Db::builder().env(Arc::new(env.clone())).keyspace_defaults(options)
}

fn open(env: &SimEnv, strategy: CompactionStrategy) -> Db {
    builder(env, KeyspaceOptions::new().compaction(strategy).ttl(TTL)).open(STORE).unwrap()
}

/// Runs background work until there is none.
fn settle(db: &Db) {
    for _ in 0..1000 {
        if !db.step_background().unwrap() {
            return;
        }
    }
    panic!("background work does not come to rest");
}

fn tables(env: &SimEnv) -> usize {
    env.files().iter().filter(|(name, _)| name.ends_with(".sst")).count()
}

fn get(db: &Db, key: &str) -> Option<String> {
    db.get(key).unwrap().map(|v| String::from_utf8(v.to_vec()).unwrap())
}

#[test]
fn what_is_old_goes_without_a_write_and_what_is_younger_stays() {
    for strategy in strategies() {
        let env = SimEnv::new();
        let db = open(&env, strategy);
        for i in 0..500 {
            db.put(format!("key{i:03}"), "old").unwrap();
        }
        db.flush().unwrap();
        settle(&db);
        env.advance(TTL / 2);
        for i in 0..50 {
            db.put(format!("key{i:03}"), "new").unwrap();
        }
        db.flush().unwrap();
        settle(&db);
        env.advance(TTL / 2 - Duration::from_millis(1));
        db.compact(..).unwrap();
        assert_eq!(db.range(..).count(), 500, "{strategy:?}: nothing goes early");
        env.advance(LATE);
        db.compact(..).unwrap();
        assert_eq!(db.range(..).count(), 50, "{strategy:?}");
        assert_eq!(get(&db, "key007").as_deref(), Some("new"));
        env.advance(TTL);
        settle(&db);
        assert_eq!(
            (db.range(..).count(), tables(&env)),
            (0, 0),
            "{strategy:?}: no call but the background's"
        );
    }
}

#[test]
fn entries_expire_that_were_never_flushed() {
    for strategy in strategies() {
        let env = SimEnv::new();
        let db = open(&env, strategy);
        db.put("a", "in the memtable").unwrap();
        settle(&db);
        assert_eq!(tables(&env), 0);
        env.advance(TTL - Duration::from_millis(1));
        settle(&db);
        assert_eq!((db.range(..).count(), tables(&env)), (1, 0));
        env.advance(Duration::from_millis(1));
        settle(&db);
        assert_eq!((db.range(..).count(), tables(&env)), (0, 0), "{strategy:?}");
    }
}

#[test]
fn no_older_version_comes_back() {
    for strategy in strategies() {
        let env = SimEnv::new();
        let db = open(&env, strategy);
        let mut written = Vec::new();
        // Versions and deletes of the same keys, spread over the levels.
        for version in 0..12u64 {
            for i in 0..200u64 {
                let key = format!("key{:03}", (i * 7 + version * 13) % 300);
                if (i + version) % 5 == 0 {
                    db.delete(&key).unwrap();
                    written.push((key, None));
                } else {
                    db.put(&key, version.to_string()).unwrap();
                    written.push((key, Some(version.to_string())));
                }
            }
            db.flush().unwrap();
            if version % 3 == 0 {
                settle(&db);
            }
            env.advance(TTL / 8);
        }
        let newest: std::collections::BTreeMap<_, _> = written.into_iter().collect();
        for _ in 0..20 {
            settle(&db);
            for (key, value) in &newest {
                let seen = get(&db, key);
                assert!(seen.is_none() || seen == *value, "{strategy:?}, {key}: {seen:?}, newest {value:?}");
            }
            env.advance(TTL / 16);
        }
        assert_eq!(tables(&env), 0, "{strategy:?}");
    }
}

#[test]
fn ages_survive_restarts_and_power_losses() {
    for strategy in strategies() {
        let mut env = SimEnv::new();
        let mut db = open(&env, strategy);
        db.put("a", "1").unwrap();
        db.flush().unwrap();
        // Each opening writes a new MANIFEST, which must have the ages of the old one.
        for part in 0..8 {
            env.advance(TTL / 8);
            if part % 2 == 0 {
                db.close().unwrap();
            } else {
                drop(db);
                env = env.power_loss(CrashMode::LoseAll);
            }
            db = open(&env, strategy);
            assert_eq!(db.range(..).count(), usize::from(part < 7), "{strategy:?}");
        }
        settle(&db);
        assert_eq!((db.range(..).count(), tables(&env)), (0, 0), "{strategy:?}");
    }
}

#[test]
fn a_number_that_a_power_loss_took_back_is_not_old_already() {
    let env = SimEnv::new();
    let db = open(&env, CompactionStrategy::default());
    let mut durable = WriteBatch::new();
    durable.put("a", "durable");
    db.write(durable, Durability::Synced).unwrap();
    db.flush().unwrap();
    for i in 0..100 {
        db.put(format!("b{i}"), "lost").unwrap();
    }
    settle(&db);
    env.advance(TTL / 2);
    let env = env.power_loss(CrashMode::LoseAll);
    drop(db);
    let db = open(&env, CompactionStrategy::default());
    assert_eq!(db.range(..).count(), 1);
    for i in 0..100 {
        db.put(format!("c{i}"), "kept").unwrap();
    }
    db.flush().unwrap();
    env.advance(TTL / 2);
    db.compact(..).unwrap();
    settle(&db);
    assert_eq!(db.range(..).count(), 100);
}

#[test]
fn ingested_entries_expire() {
    for strategy in strategies() {
        let env = SimEnv::new();
        let db = open(&env, strategy);
        db.ingest(|writer| (0..100u32).try_for_each(|i| writer.put(i.to_be_bytes(), "v"))).unwrap();
        env.advance(TTL - Duration::from_millis(1));
        settle(&db);
        assert_eq!(db.range(..).count(), 100, "{strategy:?}");
        env.advance(Duration::from_millis(1));
        settle(&db);
        assert_eq!((db.range(..).count(), tables(&env)), (0, 0), "{strategy:?}");
    }
}

#[test]
fn tables_from_before_the_time_to_live_count_from_the_opening() {
    let env = SimEnv::new();
    let db = builder(&env, KeyspaceOptions::new()).open(STORE).unwrap();
    db.put("a", "1").unwrap();
    db.flush().unwrap();
    db.close().unwrap();
    env.advance(TTL * 10);
    let mut db = open(&env, CompactionStrategy::default());
    for _ in 0..2 {
        settle(&db);
        assert_eq!(db.range(..).count(), 1);
        db.close().unwrap();
        env.advance(TTL / 2);
        // The age that was recorded at the first opening counts at the next ones.
        db = open(&env, CompactionStrategy::default());
    }
    settle(&db);
    assert_eq!(db.range(..).count(), 0);
}

#[test]
fn a_snapshot_keeps_what_it_sees_and_nothing_later() {
    let env = SimEnv::new();
    let db = open(&env, CompactionStrategy::default());
    db.put("a", "1").unwrap();
    db.flush().unwrap();
    let snapshot = db.snapshot();
    env.advance(TTL);
    db.put("b", "1").and_then(|()| db.put_expiring("c", "1", TTL / 2)).and_then(|()| db.flush()).unwrap();
    env.advance(TTL);
    db.compact(..).unwrap();
    assert_eq!(snapshot.get("a").unwrap().unwrap(), "1");
    assert_eq!((db.range(..).count(), db.stats().keyspaces[0].entries), (0, 1));
    drop(snapshot);
    settle(&db);
    assert_eq!(tables(&env), 0);
}

struct Newest;

impl Fold for Newest {
    fn name(&self) -> &str {
        "newest"
    }

    fn fold(&self, _: &Shadow<'_>) -> Folded {
        Folded::Newer
    }
}

#[test]
fn what_cannot_work_is_refused() {
    let env = SimEnv::new();
    let db = open(&env, CompactionStrategy::default());
    for options in [
        KeyspaceOptions::new().ttl(TTL).fold(Arc::new(Newest)),
        KeyspaceOptions::new().ttl(Duration::ZERO),
        KeyspaceOptions::new().ttl(Duration::from_micros(999)),
    ] {
        let refused = db.create_keyspace("other", options);
        assert!(matches!(refused, Err(Error::Invalid { option: "ttl", .. })), "{refused:?}");
    }
    db.create_keyspace("other", KeyspaceOptions::new().ttl(Duration::MAX)).unwrap();
}

#[test]
fn a_counter_holds_its_last_merges_in_few_entries_however_often_it_is_compacted() {
    let counts = [false, true].map(|compacts| {
        let env = SimEnv::new();
        let db = open(&env, CompactionStrategy::default());
        db.set_options(KeyspaceOptions::new().merge_operator(Arc::new(Counter))).unwrap();
        let step = |n| {
            db.merge("requests", Counter::encode(1)).unwrap();
            env.advance(TTL / 200);
            if compacts && n % 3 == 0 {
                db.compact(..).unwrap();
                assert!(db.stats().keyspaces[0].entries <= 33);
            }
            db.get("requests").unwrap().and_then(Counter::decode).unwrap()
        };
        (0..500).map(step).collect::<Vec<i64>>()
    });
    assert_eq!(counts[0], counts[1]);
    assert!(counts[0][200..].iter().all(|count| (199..=199 + 200 / 32).contains(count)));
}

#[test]
fn an_entry_that_has_expired_stays_so_if_the_next_opening_ends_the_time_to_live() {
    let env = SimEnv::new();
    let db = open(&env, CompactionStrategy::default());
    for key in ["old", "young"] {
        db.put(key, "1").unwrap();
        env.advance(TTL / 2);
    }
    db.close().unwrap();
    env.advance(TTL);
    let db = builder(&env, KeyspaceOptions::new().no_ttl()).open(STORE).unwrap();
    assert_eq!((get(&db, "old"), get(&db, "young").as_deref()), (None, Some("1")));
}

#[test]
fn ages_begin_anew_when_a_time_to_live_returns_that_an_opening_has_ended() {
    for is_flushed in [false, true] {
        for by in ["call", "builder", "reader", "builder that is killed"] {
            let (mut env, ttl) = (SimEnv::new(), KeyspaceOptions::new().ttl(TTL));
            let db = builder(&env, ttl.clone()).open(STORE).unwrap();
            db.put("a", "1").and_then(|()| if is_flushed { db.flush() } else { Ok(()) }).unwrap();
            db.close().unwrap();
            let mut db = builder(&env, KeyspaceOptions::new().no_ttl()).open(STORE).unwrap();
            env.advance(TTL * 2);
            if by == "call" {
                db.set_options(ttl).unwrap();
            } else {
                db.close().unwrap();
                db = builder(&env, ttl).read_only(by == "reader").open(STORE).unwrap();
            }
            env.advance(TTL / 2);
            if by == "builder that is killed" {
                env = env.kill();
                db = builder(&env, KeyspaceOptions::new()).open(STORE).unwrap();
            }
            assert_eq!(get(&db, "a").as_deref(), Some("1"), "{by}, {is_flushed}");
            env.advance(TTL / 2);
            assert_eq!(get(&db, "a"), None, "{by}, {is_flushed}");
        }
    }
}

#[test]
fn entries_expire_again_after_a_clock_was_years_ahead() {
    for strategy in strategies() {
        let env = SimEnv::new();
        let db = open(&env, strategy);
        env.set_clock_error(10 * 365 * 86_400_000);
        db.put("ahead", "1").unwrap();
        db.flush().unwrap();
        env.set_clock_error(0);
        settle(&db);
        env.advance(TTL);
        db.put("later", "2").unwrap();
        settle(&db);
        env.advance(TTL - LATE);
        db.put("last", "3").unwrap();
        assert!(get(&db, "later").is_some());
        env.advance(2 * LATE);
        db.flush().unwrap();
        drop(db);
        let db = open(&env, strategy);
        assert_eq!(["ahead", "later", "last"].map(|key| get(&db, key).is_some()), [false, false, true]);
    }
}

#[test]
fn a_crash_revives_nothing_that_has_expired_after_a_clock_was_ahead() {
    for is_flushed in [false, true] {
        let env = SimEnv::new();
        let db = open(&env, CompactionStrategy::tiered());
        env.set_clock_error(10 * 365 * 86_400_000);
        db.put("ahead", "1").unwrap();
        if is_flushed { db.flush() } else { db.sync() }.unwrap();
        env.set_clock_error(0);
        for _ in 0..2 {
            settle(&db);
            assert!(get(&db, "ahead").is_some());
            env.advance(TTL);
        }
        db.put("young", "2").and_then(|()| db.sync()).unwrap();
        for db in [open(&env.kill(), CompactionStrategy::tiered()), db] {
            assert_eq!(["ahead", "young"].map(|key| get(&db, key).is_some()), [false, true], "{is_flushed}");
        }
    }
}
