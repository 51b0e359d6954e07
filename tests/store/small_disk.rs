//! A store on a disk that it can fill: dead space is freed in time, and deletes always get it out again.

use super::{key, noise};
use esker::options::CompactionStrategy;
use esker::testing::SimEnv;
use esker::{Db, Error, KeyspaceOptions, Readable, Writable, WriteOptions};
use std::sync::Arc;
use std::time::Duration;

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

fn on(env: &SimEnv) -> esker::Builder {
    Db::builder().env(Arc::new(env.clone())).memory_budget(2 << 20)
}

fn disk_of(bytes: u64) -> SimEnv {
    let env = SimEnv::new();
    env.set_capacity(Some(bytes));
    env
}

/// Returns how many values of 2,000 bytes fit.
fn fill(db: &Db) -> u64 {
    (0..).find(|&i| db.put(key(i), noise(i, 2000)).is_err()).unwrap()
}

#[test]
fn the_error_names_what_keeps_deleted_pairs_and_nothing_is_rewritten_for_it() {
    for keeper in ["snapshots", "cursor", "checkpoint"] {
        let env = disk_of(DISK);
        let db = on(&env).open("/db").unwrap();
        let count = fill(&db);
        db.compact(..).unwrap();
        let held: Box<dyn std::any::Any> = match keeper {
            "snapshots" => Box::new(db.snapshot()),
            "cursor" => Box::new(db.cursor().unwrap()),
            _ => Box::new(db.checkpoint("/copy").map(|()| keeper).unwrap()),
        };
        let before = db.stats().compaction_bytes;
        (0..count).step_by(3).for_each(|i| db.delete(key(i)).unwrap());
        let error = db.put("more", noise(0, 500_000)).unwrap_err();
        assert!(error.is_out_of_space() && error.to_string().contains(keeper), "{error}");
        assert_eq!(db.stats().compaction_bytes, before, "{keeper}");
        drop((held, esker::env::Env::remove_dir_all(&env, "/copy".as_ref())));
        db.put("more", noise(0, 500_000)).unwrap();
    }
}

#[test]
fn the_error_says_how_much_log_its_readers_keep() {
    let env = disk_of(DISK);
    let db = on(&env).open("/db").unwrap();
    db.keep_changes("reader").unwrap();
    fill(&db);
    let error = db.put("more", noise(0, 500_000)).unwrap_err().to_string();
    let kept = env.files().into_iter().filter(|(path, _)| path.contains("kept-log"));
    let kib = kept.map(|(_, len)| len).sum::<u64>() >> 10;
    assert!(error.contains(&format!("a subscription or a feed keeps {kib} KiB of log")), "{kib}: {error}");
}

#[test]
fn expired_entries_make_room_before_half_of_a_table_has_expired() {
    let env = disk_of(DISK);
    let db = on(&env).open("/db").unwrap();
    let life = |i: u64| Duration::from_secs(if i.is_multiple_of(4) { 100 } else { 100_000 });
    let count = (0..).find(|&i| db.put_expiring(key(i), noise(i, 2000), life(i)).is_err()).unwrap();
    env.advance(life(0));
    (count..count + count / 8).for_each(|i| db.put(key(i), noise(i, 2000)).unwrap());
}

#[test]
fn a_small_store_stays_small_and_opens_again_and_again_on_a_disk_that_others_fill() {
    let mut env = disk_of(1 << 40);
    let mut db = on(&env).open("/db").unwrap();
    db.put("k", "v").unwrap();
    assert!(env.used_space() < 512 << 10, "{}", env.used_space());
    (0..100).for_each(|i| db.put(key(i), noise(i, 2000)).unwrap());
    for _ in 0..200 {
        env = env.kill();
        env.set_capacity(Some(env.used_space()));
        db = on(&env).open("/db").unwrap();
    }
    assert_eq!(db.len().unwrap(), 101);
    db.delete_range(..).and_then(|()| db.compact(..)).unwrap();
}

#[test]
fn all_that_is_accepted_on_a_disk_that_others_have_filled_can_be_flushed() {
    for count in (20..400).step_by(20) {
        let env = disk_of(DISK);
        let db = on(&env).open("/db").unwrap();
        db.put("k", "v").unwrap();
        let capacity = env.used_space();
        env.set_capacity(Some(capacity));
        let accepted = (0..count).take_while(|&i| db.delete(noise(i, 200)).is_ok()).count();
        assert!(env.used_space() <= capacity, "the simulated disk holds more than its size");
        assert!(accepted >= 20, "{accepted}");
        db.flush().unwrap_or_else(|error| panic!("after {accepted} deletes: {error}"));
    }
}

/// That is how 0.1.3 got stuck.
#[test]
fn replaced_tables_free_a_store_that_has_no_reserve() {
    let env = SimEnv::new();
    let db = on(&env).reserve_space(false).open("/db").unwrap();
    (0..2000).for_each(|i| db.put(key(i), noise(i, 2000)).unwrap());
    let cursor = db.cursor().unwrap();
    db.compact(..).unwrap();
    env.set_capacity(Some(env.used_space()));
    assert!((2000..).find_map(|i| db.delete(key(i)).err()).unwrap().is_out_of_space());
    assert!(db.delete("k").unwrap_err().is_out_of_space() && db.stats().read_only.is_some());

    let reopened = on(&env.kill()).open("/db").unwrap();
    assert_eq!(reopened.len().unwrap(), 2000);
    reopened
        .delete_range(..)
        .and_then(|()| reopened.compact(..))
        .and_then(|()| reopened.put("k", "v"))
        .unwrap();
    drop(cursor);
    db.step_background().and_then(|_| db.delete("k")).unwrap();
}

#[test]
fn a_store_with_nothing_to_spare_needs_only_a_few_blocks() {
    let env = disk_of(DISK);
    let db = on(&env).reserve_space(false).open("/db").unwrap();
    fill(&db);
    let env = env.kill();
    env.set_capacity(Some(0));
    assert!(on(&env).open("/db").unwrap_err().to_string().contains("320 KiB"));
    env.set_capacity(Some(env.used_space() + (32 << 10)));
    let db = on(&env).open("/db").unwrap();
    db.delete_range(..).and_then(|()| db.put("k", "v")).unwrap();
}

#[test]
fn long_writes_of_many_threads_leave_the_reserve() {
    let env = disk_of(DISK).with_background(esker::env::Background::Threads);
    let db = &on(&env).open("/db").unwrap();
    let barrier = &std::sync::Barrier::new(8);
    std::thread::scope(|scope| {
        for thread in 0..8 {
            scope.spawn(move || {
                let value = noise(thread, DISK / 6);
                barrier.wait();
                assert!(db.put(key(thread), value).err().is_none_or(|error| error.is_out_of_space()));
            });
        }
    });
    db.flush().unwrap();
    assert!(!db.is_empty().unwrap() && db.stats().read_only.is_none());
}

#[test]
fn many_keyspaces_can_flush_what_they_have_accepted() {
    let db = on(&disk_of(2 * DISK)).memory_budget(256 << 20).open("/db").unwrap();
    let all =
        Vec::from_iter((0..200).map(|n| db.create_keyspace(&format!("k{n}"), Default::default()).unwrap()));
    let count = (0..).find(|&i| all[i as usize % 200].put(key(i), noise(i, 1000)).is_err()).unwrap();
    assert!(count * 1000 > DISK / 4 * 5, "{count}");
    db.flush().unwrap();
}

#[test]
fn the_log_of_a_dropped_keyspace_makes_room() {
    let env = disk_of(DISK);
    let db = on(&env).memory_budget(256 << 20).open("/db").unwrap();
    let old = db.create_keyspace("old", Default::default()).unwrap();
    (0..2000).for_each(|i| old.put(key(i), noise(i, 2000)).unwrap());
    db.drop_keyspace("old").unwrap();
    db.put("long", noise(0, DISK / 3)).unwrap();
}

#[test]
fn openings_do_not_wear_down_a_reserve_whose_spare_part_deletes_have_taken() {
    let env = disk_of(1 << 40);
    let mut db = on(&env).open("/db").unwrap();
    env.set_capacity(Some(env.used_space()));
    (0..150).for_each(|i| db.delete(noise(i, 200)).unwrap());
    for _ in 0..200 {
        db.close().unwrap();
        db = on(&env).open("/db").unwrap();
    }
    db.delete_range(..).and_then(|()| db.compact(..)).unwrap();
}

/// Each of these calls replaces a small file, or appends to the MANIFEST.
#[test]
fn calls_that_store_nothing_do_not_wear_down_the_reserve_while_others_take_all_free_space() {
    type Call = fn(&Db, u64) -> Result<(), Error>;
    let calls: [Call; 4] = [
        |db, i| db.set_options(KeyspaceOptions::new().ttl(Duration::from_secs(3600 + i % 2))),
        |db, _| db.create_keyspace("new", KeyspaceOptions::new()).and_then(|_| db.drop_keyspace("new")),
        |db, _| db.rename_keyspace("old", "new").and_then(|()| db.rename_keyspace("new", "old")),
        |db, i| db.keep_changes("reader").and_then(|_| db.limit_changes("reader", Some((1 << 30) + i))),
    ];
    for (case, call) in calls.into_iter().enumerate() {
        let env = disk_of(1 << 40);
        let db = on(&env).open("/db").unwrap();
        db.create_keyspace("old", KeyspaceOptions::new()).unwrap();
        (0..100).for_each(|i| db.put(key(i), noise(i, 2000)).unwrap());
        for i in 0..1000 {
            env.set_capacity(Some(env.used_space()));
            call(&db, i).unwrap_or_else(|error| panic!("case {case}, call {i}: {error}"));
        }
        db.close().unwrap();
        env.set_capacity(Some(env.used_space()));
        assert_eq!(on(&env).open("/db").unwrap().len().unwrap(), 100, "case {case}");
    }
}

#[test]
fn a_store_begins_at_the_mount_point_of_a_new_disk_but_not_among_other_files() {
    let dir = tempfile::tempdir().unwrap();
    let (recovered, notes) = (dir.path().join("lost+found/#12"), dir.path().join("notes"));
    std::fs::create_dir_all(&recovered).unwrap();
    std::fs::write(&notes, "mine").unwrap();
    let refused = Db::open(dir.path()).unwrap_err();
    assert!(matches!(refused, Error::NotEmpty { .. }) && refused.to_string().contains("notes"), "{refused}");

    std::fs::remove_file(notes).unwrap();
    Db::open(dir.path()).unwrap().put("key", "value").unwrap();
    assert_eq!(Db::open(dir.path()).unwrap().get("key").unwrap().unwrap(), "value");
    assert!(recovered.exists());
}
