//! Stores in memory: they answer like a map, stay within their limit, and evict the right keys.

use super::key;
use super::noise;
use esker::layers::{Fold, Folded, Shadow};
use esker::memory::Eviction;
use esker::operator::{Append, Counter, MergeOperator};
use esker::options::CompactionStrategy;
use esker::stats::Event;
use esker::{Db, Durability, Error, Keyspace, KeyspaceOptions, Writable, WriteBatch, WriteOptions};
#[cfg(target_os = "linux")]
use esker_test_depth::by_depth;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, SystemTime};

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

const HOUR: Duration = Duration::from_secs(3600);

/// With the smallest budget, so that there are flushes and compactions.
fn limited(max_bytes: u64, eviction: Eviction) -> Db {
    Db::builder().memory_budget(1 << 20).in_memory_limited(max_bytes, eviction).unwrap()
}

fn contents(keyspace: &Keyspace) -> Map {
    keyspace.range(..).map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap()).collect()
}

fn charge(map: &Map) -> u64 {
    map.iter().map(|(key, value)| (2 * key.len() + value.len() + 128) as u64).sum()
}

fn used(db: &Db) -> u64 {
    db.memory_usage().unwrap().used_bytes
}

/// Writes a random batch, directly or in a transaction, and applies it to the model unless the store is full.
fn write_something(db: &Db, model: &mut Map, step: u64) {
    let random = |n: u64| xxhash_rust::xxh3::xxh3_64_with_seed(&n.to_le_bytes(), step);
    let (mut batch, tx) = (WriteBatch::new(), db.begin());
    let mut undo = Vec::new();
    for n in (0..=random(0) % 3).map(|op| 10 + op * 10) {
        let number = (random(n) % 600) as u16;
        let (key, value) = (number.to_be_bytes().to_vec(), noise(random(n), random(n + 1) % 1500));
        let (last, new) = match random(n + 2) % 40 {
            0 => {
                let end = (number + 20).to_be_bytes();
                tx.delete_range(&key[..]..&end[..]).unwrap();
                batch.keyspace(&db).delete_range(&key[..]..&end[..]).unwrap();
                (number + 19, None)
            }
            1..5 => tx.delete(&key).map(|()| batch.delete(&key)).map(|_| (number, None)).unwrap(),
            5..25 => {
                tx.put_expiring(&key, &value, HOUR).unwrap();
                batch.keyspace(&db).put_expiring(&key, &value, HOUR).unwrap();
                (number, Some(value))
            }
            _ => {
                tx.put(&key, &value).map(|()| batch.put(&key, &value)).map(|_| (number, Some(value))).unwrap()
            }
        };
        for key in (number..=last).map(|number| number.to_be_bytes().to_vec()) {
            undo.push((model.remove(&key), key));
        }
        model.extend(new.map(|value| (key, value)));
    }
    match if random(1).is_multiple_of(2) { tx.commit() } else { db.write(batch, Durability::Synced) } {
        Err(Error::Full { .. }) => {
            for (old, key) in undo.into_iter().rev() {
                model.remove(&key);
                model.extend(old.map(|value| (key, value)));
            }
        }
        written => {
            written.unwrap();
            for (_, key) in undo {
                assert_eq!(
                    db.get(&key).unwrap().as_deref(),
                    model.get(&key).map(Vec::as_slice),
                    "step {step}"
                );
            }
        }
    }
}

#[test]
fn a_store_in_memory_answers_like_a_map_and_can_be_saved() {
    let (db, mut model) = (Db::builder().memory_budget(1 << 20).in_memory().unwrap(), Map::new());
    for step in 0..3000 {
        write_something(&db, &mut model, step);
        assert!(step % 100 != 0 || contents(&db) == model, "step {step}");
    }
    assert!(db.stats().flushes > 0 && db.memory_usage().is_none());
    assert!(db.verify().unwrap().problems.is_empty());
    assert!(!db.path().exists() && Db::in_memory().unwrap().first().unwrap().is_none());
    let dir = tempfile::tempdir().unwrap();
    db.checkpoint(dir.path().join("copy")).unwrap();
    db.compact(..).unwrap();
    assert!(contents(&db) == model);
    db.close().unwrap();
    assert!(contents(&Db::open(dir.path().join("copy")).unwrap()) == model);
}

#[test]
fn with_a_limit_every_key_is_absent_or_has_its_newest_value() {
    use Eviction::{ByExpiry, LeastFrequentlyUsed, LeastRecentlyUsed};
    for eviction in [Eviction::None, LeastRecentlyUsed, LeastFrequentlyUsed, ByExpiry] {
        let (db, mut model) = (limited(150_000, eviction), Map::new());
        for step in 0..2000 {
            write_something(&db, &mut model, step);
            assert!(used(&db) <= 150_000, "{eviction:?}, step {step}");
            if step % 50 == 0 {
                let found = contents(&db);
                assert!(found.iter().all(|(key, value)| model.get(key) == Some(value)), "{eviction:?}");
                assert!(eviction != Eviction::None || found == model);
                assert_eq!(used(&db), charge(&found), "{eviction:?}, step {step}");
            }
        }
        assert_eq!(db.memory_usage().unwrap().evicted > 0, eviction != Eviction::None);
    }
}

#[test]
fn a_full_store_refuses_only_what_needs_more_room() {
    let db = limited(10 * 1144, Eviction::None);
    (0..10).for_each(|i| db.put(key(i), [1; 1000]).unwrap());
    let error = db.put(key(10), "").unwrap_err();
    assert!(matches!(error, Error::Full { needed: 11_584, max: 11_440 }), "{error}");
    assert!(matches!(db.put(key(0), [1; 1001]), Err(Error::Full { .. })));
    assert!(matches!(db.ingest(|writer| writer.put("a", "")), Err(Error::Full { .. })));
    assert_eq!(contents(&db).len(), 10);
    db.put(key(0), [2; 1000]).unwrap();
    db.with(WriteOptions::default().no_stall(true)).delete(key(1)).unwrap();
    db.put_expiring(key(10), [3; 1000], SystemTime::UNIX_EPOCH).unwrap();
    db.ingest(|writer| writer.put(key(11), [4; 1000])).unwrap();
    assert_eq!((used(&db), db.memory_usage().unwrap().expired, db.stats().expired), (11_440, 1, 1));
    db.delete_range(..).unwrap();
    assert_eq!(used(&db), 0);

    let cache = limited(2000, Eviction::LeastRecentlyUsed);
    cache.put("small", "").unwrap();
    assert!(matches!(cache.put("large", [0; 2000]), Err(Error::Full { .. })));
    assert!(cache.contains_key("small").unwrap());
}

#[test]
fn operands_dropped_keyspaces_and_dropped_tables_are_counted_as_they_end_up() {
    let db = limited(50_000, Eviction::None);
    let counters = db.create_keyspace("n", KeyspaceOptions::new().merge_operator(Arc::new(Counter))).unwrap();
    let texts = db.create_keyspace("t", KeyspaceOptions::new().merge_operator(Arc::new(Append))).unwrap();
    for _ in 0..100 {
        counters.merge("k", Counter::encode(1)).and_then(|()| texts.merge("k", "more")).unwrap();
    }
    assert_eq!(used(&db), charge(&contents(&counters)) + charge(&contents(&texts)));
    db.drop_keyspace("t").unwrap();
    assert_eq!(used(&db), 138);

    let fifo = KeyspaceOptions::new().compaction(CompactionStrategy::Fifo { max_bytes: 1 });
    let events = db.create_keyspace("events", fifo).unwrap();
    for name in ["a", "b"] {
        events.put(name, noise(1, 20_000)).and_then(|()| events.flush()).unwrap();
    }
    while events.contains_key("a").unwrap() || db.stats().compactions == 0 {
        db.step_background().unwrap();
    }
    db.put("fits now", [0; 20_000]).unwrap();
}

/// Fills a store that holds 500 pairs six times. Returns how many of 50 hot keys are left. These are read 20
/// times at first, and then after every `pause` writes.
fn hot_keys_left(eviction: Eviction, pause: u64) -> usize {
    let db = limited(500 * 244, eviction);
    let read_hot = || db.multi_get((0..50).map(key)).into_iter().flatten().flatten().count();
    (0..50).for_each(|i| db.put(key(i), [0; 100]).unwrap());
    (0..20).for_each(|_| assert_eq!(read_hot(), 50));
    for i in 1..3000 {
        db.put(key(50 + i), [0; 100]).unwrap();
        if i % pause == 0 {
            (0..50).for_each(|i| drop(db.get(key(i))));
        }
    }
    assert_eq!(db.memory_usage().unwrap().keys, 500);
    read_hot()
}

#[test]
fn hot_keys_survive() {
    assert_eq!(hot_keys_left(Eviction::LeastRecentlyUsed, 50), 50);
    assert_eq!(hot_keys_left(Eviction::LeastFrequentlyUsed, 50), 50);
    // Only the count protects keys that were hot long ago.
    assert_eq!(hot_keys_left(Eviction::LeastRecentlyUsed, 9000), 0);
    assert_eq!(hot_keys_left(Eviction::LeastFrequentlyUsed, 9000), 50);
}

#[test]
fn the_key_that_expires_first_goes_first_and_lasting_keys_stay() {
    let db = limited(3 * 130, Eviction::ByExpiry);
    let keys = || contents(&db).into_keys().flatten().collect::<Vec<u8>>();
    db.put("a", "").unwrap();
    db.put_expiring("b", "", 3 * HOUR).and_then(|()| db.put_expiring("c", "", 2 * HOUR)).unwrap();
    db.put_expiring("d", "", HOUR).unwrap();
    assert_eq!(keys(), b"abd");
    db.put("e", "").and_then(|()| db.put("f", "")).unwrap();
    assert!(matches!(db.put_expiring("g", "", HOUR), Err(Error::Full { .. })));
    assert_eq!(keys(), b"aef");
}

#[test]
fn an_eviction_is_a_delete_for_snapshots_and_transactions() {
    let db = limited(200, Eviction::LeastRecentlyUsed);
    db.put("a", "1").unwrap();
    let (snapshot, tx) = (db.snapshot(), db.begin());
    tx.put("copy", tx.get("a").unwrap().unwrap()).unwrap();
    db.put("b", "2").unwrap();
    assert!(matches!(tx.commit(), Err(Error::Conflict { .. })));
    assert_eq!(snapshot.get("a").unwrap().unwrap(), "1");
    assert_eq!(contents(&db).into_keys().collect::<Vec<_>>(), [b"b"]);
}

#[test]
fn threads_lose_no_update_while_they_evict() {
    let db = limited(100_000, Eviction::ByExpiry);
    let add = |old: Option<&[u8]>| Some(Counter::encode(old.and_then(Counter::decode).unwrap_or(0) + 1));
    std::thread::scope(|scope| {
        for thread in 0..4 {
            let db = &db;
            scope.spawn(move || {
                for i in 0..500 {
                    db.put_expiring(key(thread * 250 + i), noise(i, 500), HOUR).unwrap();
                    db.update("count", add).unwrap();
                }
            });
        }
    });
    assert_eq!(db.get("count").unwrap().and_then(Counter::decode), Some(2000));
    assert!(used(&db) <= 100_000 && used(&db) == charge(&contents(&db)));
}

#[test]
fn an_ingest_evicts_only_other_keys_and_replaced_pairs_make_room() {
    for eviction in [Eviction::LeastRecentlyUsed, Eviction::LeastFrequentlyUsed, Eviction::None] {
        let db = limited(100 * 244, eviction);
        (0..100u64).for_each(|i| db.put(i.to_be_bytes(), [0; 100]).unwrap());
        let keys = (0..40u64).chain(if eviction == Eviction::None { 40..80 } else { 100..140 });
        db.ingest(|writer| keys.clone().try_for_each(|i| writer.put(i.to_be_bytes(), [1; 100]))).unwrap();
        let found = contents(&db);
        assert_eq!(found.values().filter(|value| value[0] == 1).count(), 80, "{eviction:?}");
        assert_eq!((found.len(), used(&db)), (100, charge(&found)));
    }
}

#[test]
fn a_pair_that_has_expired_already_needs_no_room() {
    for eviction in [Eviction::None, Eviction::LeastRecentlyUsed] {
        let db = limited(130, eviction);
        db.put("a", "").unwrap();
        db.put_expiring("b", "", SystemTime::UNIX_EPOCH).unwrap();
        assert!(db.contains_key("a").unwrap() && used(&db) == 130);
    }
}

#[test]
fn a_large_value_is_not_read_for_each_operand() {
    /// Counts its calls. Its result is the longest of value and operands.
    struct Longest(AtomicUsize);
    impl MergeOperator for Longest {
        fn name(&self) -> &str {
            "longest"
        }

        fn merge(&self, _: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
            self.0.fetch_add(1, Relaxed);
            Ok(operands.iter().copied().chain(value).max_by_key(|bytes| bytes.len()).unwrap().to_vec())
        }
    }
    let db = Db::builder().in_memory_limited(1 << 20, Eviction::None).unwrap();
    let operator = Arc::new(Longest(AtomicUsize::new(0)));
    db.set_options(KeyspaceOptions::new().merge_operator(operator.clone())).unwrap();
    db.put("k", vec![0; 100_000]).unwrap();
    for _ in 0..500 {
        db.merge("k", [0; 100]).unwrap();
        assert!((100_130..106_400).contains(&used(&db)));
    }
    assert!(operator.0.load(Relaxed) < 50);
}

#[test]
fn evictions_free_the_tables_of_a_keyspace_that_nobody_writes() {
    let db = limited(1 << 20, Eviction::LeastRecentlyUsed);
    // Without a log, because a memtable that keeps old segments of the log is flushed for that reason.
    let idle = db.create_keyspace("idle", KeyspaceOptions::new().log(false)).unwrap();
    (0..100).for_each(|i| idle.put(key(i), noise(i, 8000)).unwrap());
    idle.flush().unwrap();
    (0..600).for_each(|i| db.put(key(i), noise(i, 8000)).unwrap());
    let bytes: u64 = idle.view().unwrap().tables().iter().map(|table| table.bytes).sum();
    assert!(bytes < 700_000, "{bytes} bytes");
}

#[test]
fn a_write_that_must_not_wait_does_not_run_ahead_of_compactions() {
    let ((flushed, has_flushed), (go_on, may_go_on)) = (mpsc::channel(), mpsc::channel::<()>());
    let may_go_on = Mutex::new(may_go_on);
    // Holds the only background thread between its second flush and the compaction.
    let listener = move |event: &Event| {
        if matches!(event, Event::FlushEnd { .. }) && flushed.send(()).is_ok() {
            let _ = may_go_on.lock().unwrap().recv();
        }
    };
    let strategy = CompactionStrategy::Leveled { l0_trigger: 1, ratio: 10, table_bytes: 64 << 10 };
    let builder = Db::builder().memory_budget(1 << 20).background_threads(1).listener(Arc::new(listener));
    let builder = builder.keyspace_defaults(KeyspaceOptions::new().compaction(strategy));
    let db = builder.in_memory_limited(200_000, Eviction::LeastRecentlyUsed).unwrap();
    go_on.send(()).unwrap();
    for i in 0..2 {
        // This fills the memtable.
        db.put(key(i), noise(i, 160_000)).unwrap();
        has_flushed.recv().unwrap();
    }
    let hurried = db.with(WriteOptions::default().no_stall(true)).put("k", "");
    drop(go_on);
    assert!(matches!(hurried, Err(Error::Busy { .. })), "{hurried:?}");
    db.put("k", "").unwrap();
}

#[test]
fn a_store_with_a_limit_refuses_a_fold() {
    struct UndoesEvictions;
    impl Fold for UndoesEvictions {
        fn name(&self) -> &str {
            "undoes-evictions"
        }

        fn fold(&self, shadow: &Shadow<'_>) -> Folded {
            shadow.older.map_or(Folded::Newer, |older| Folded::Value(older.to_vec()))
        }
    }
    let options = KeyspaceOptions::new().fold(Arc::new(UndoesEvictions));
    let created = limited(1000, Eviction::None).create_keyspace("k", options.clone()).err();
    let opened = Db::builder().keyspace_defaults(options).in_memory_limited(1000, Eviction::None).err();
    for error in [created, opened] {
        assert!(matches!(error, Some(Error::Invalid { option: "fold", .. })), "{error:?}");
    }
}

/// With `ESKER_LIMIT_MIB` and `ESKER_VALUE_BYTES`, run this test alone to measure other sizes.
#[test]
#[cfg(target_os = "linux")]
fn the_resident_size_follows_the_limit() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let Some(limit) = number("ESKER_LIMIT_MIB").map(|mib| mib << 20) else {
        // The size is that of the whole process, so the test needs its own.
        let mut alone = std::process::Command::new(std::env::current_exe().unwrap());
        let output = alone.arg("the_resident_size_follows").env("ESKER_LIMIT_MIB", "16").output().unwrap();
        return assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    };
    let value_len = number("ESKER_VALUE_BYTES").unwrap_or(8000);
    let db = Db::builder().in_memory_limited(limit, Eviction::LeastRecentlyUsed).unwrap();
    for i in 0..by_depth(6, 10) * limit / (value_len + 144) {
        db.put(key(i), noise(i, value_len)).unwrap();
    }
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let ratio = |name| {
        let kib = status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim_end_matches("kB");
        kib.trim().parse::<f64>().unwrap() * 1024.0 / limit as f64
    };
    println!(
        "resident: {:.2} times the limit at the peak, {:.2} at the end",
        ratio("VmHWM:"),
        ratio("VmRSS:")
    );
    assert!(ratio("VmHWM:") < 5.0);
}

#[test]
fn what_has_outlived_its_time_to_live_takes_no_room() {
    for eviction in [Eviction::None, Eviction::LeastRecentlyUsed, Eviction::ByExpiry] {
        let db = limited(100 * 244, eviction);
        let brief = db.create_keyspace("brief", KeyspaceOptions::new()).unwrap();
        (0..50).for_each(|i| db.put(key(i), [0; 100]).unwrap());
        (0..500).for_each(|i| brief.put(key(i % 25), [0; 100]).unwrap());
        brief.ingest(|writer| (0..25u64).try_for_each(|i| writer.put(i.to_be_bytes(), [0; 100]))).unwrap();
        brief.set_options(KeyspaceOptions::new().ttl(Duration::from_millis(20))).unwrap();
        while brief.first().unwrap().is_some() {
            std::thread::sleep(Duration::from_millis(5));
        }
        (50..100).for_each(|i| db.put(key(i), [0; 100]).unwrap());
        let usage = db.memory_usage().unwrap();
        assert_eq!((usage.keys, usage.evicted, contents(&db).len()), (100, 0, 100), "{eviction:?}");
    }
}

#[test]
fn guessed_sizes_neither_refuse_a_write_nor_hide_what_an_operator_adds() {
    /// Appends a thousand bytes for each operand.
    struct Pad;
    impl MergeOperator for Pad {
        fn name(&self) -> &str {
            "pad"
        }

        fn merge(&self, _: &[u8], value: Option<&[u8]>, operands: &[&[u8]]) -> Result<Vec<u8>, String> {
            Ok(vec![0; value.unwrap_or_default().len() + 1000 * operands.len()])
        }
    }
    let db = limited(100 * 152 + 8, Eviction::None);
    db.set_options(KeyspaceOptions::new().merge_operator(Arc::new(Counter))).unwrap();
    (0..1000).for_each(|i| db.merge(key(i % 99), Counter::encode(1)).unwrap());
    db.put(key(99), [0; 16]).unwrap();

    let db = limited(20_000, Eviction::LeastRecentlyUsed);
    db.set_options(KeyspaceOptions::new().merge_operator(Arc::new(Pad))).unwrap();
    for i in 0..100 {
        db.merge(key(i % 4), "").unwrap();
        assert!(charge(&contents(&db)) <= 20_000, "merge {i}");
    }
}

/// `a#1` is a part of `a`.
fn before_hash_sign(key: &[u8]) -> Option<&[u8]> {
    Some(&key[..key.iter().position(|&byte| byte == b'#')?])
}

#[test]
fn a_key_stays_or_goes_with_all_its_parts() {
    const LIMIT: u64 = 100_000;
    use Eviction::{ByExpiry, LeastFrequentlyUsed, LeastRecentlyUsed};
    for eviction in [Eviction::None, LeastRecentlyUsed, LeastFrequentlyUsed, ByExpiry] {
        let db = Db::builder().key_owner(before_hash_sign).in_memory_limited(LIMIT, eviction).unwrap();
        let mut random = esker_table::random::Random::new(5);
        for _ in 0..600 {
            // An owner holds the number of its parts. One of them grows until it is refused.
            let owner = if random.below(3) == 0 { 0 } else { random.below(40) }.to_string();
            let parts = db.get(&owner).unwrap().map_or(0, |count| count[0]);
            let part = format!("{owner}#{parts}");
            if owner != "0" && random.below(8) == 0 {
                db.delete(&owner).unwrap();
            } else {
                let written = db.put(&part, [0; 1000]).and_then(|()| match random.below(4) {
                    0 => db.put(&owner, [parts + 1]),
                    hours => db.put_expiring(&owner, [parts + 1], HOUR * hours as u32),
                });
                if let Err(error) = written {
                    assert!(matches!(error, Error::Full { .. }), "{error}");
                    db.delete(&part).and_then(|()| db.delete(&owner)).unwrap();
                }
            }
            let map = contents(&db.keyspace("default").unwrap());
            let owners = map.iter().filter(|(key, _)| before_hash_sign(key).is_none());
            let parts = owners.flat_map(|(key, count)| {
                (0..count[0]).map(move |n| [key, format!("#{n}").as_bytes()].concat())
            });
            let stored = map.keys().filter(|key| before_hash_sign(key).is_some()).cloned();
            assert_eq!(BTreeSet::from_iter(parts), BTreeSet::from_iter(stored), "{eviction:?}");
            assert!(
                db.memory_usage().unwrap().used_bytes == charge(&map) && charge(&map) <= LIMIT,
                "{eviction:?}"
            );
        }
        let evicted = db.memory_usage().unwrap().evicted;
        assert_eq!(evicted > 0, eviction != Eviction::None, "{eviction:?}");
    }
}

#[test]
fn parts_cannot_exceed_the_limit_with_or_without_an_owner() {
    for part in [|n: u32| format!("film#{n}"), |n| format!("{n}#waits")] {
        let builder = Db::builder().key_owner(before_hash_sign);
        let db = builder.in_memory_limited(10_000, Eviction::LeastRecentlyUsed).unwrap();
        db.put("film", "").unwrap();
        (0..8).for_each(|n| db.put(part(n), [0; 1000]).unwrap());
        assert!(matches!(db.put(part(8), [0; 1000]), Err(Error::Full { .. })));
        db.put(part(7), [0; 1100]).unwrap();
    }
}

#[test]
fn the_parts_of_an_expired_key_go_with_the_next_write() {
    let db = Db::builder().key_owner(before_hash_sign).in_memory_limited(10_000, Eviction::None).unwrap();
    db.put("film#1", [0; 9000]).unwrap();
    db.put("film", "").unwrap();
    assert!(matches!(db.put("other", [0; 5000]), Err(Error::Full { .. })));
    db.put_expiring("film", "", SystemTime::UNIX_EPOCH + HOUR).unwrap();
    db.put("other", [0; 5000]).unwrap();
    assert_eq!(db.get("film#1").unwrap(), None);
}
