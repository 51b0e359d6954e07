//! Continuous backups, and restores to a moment.

use super::backed::{Backed, HOUR, PATIENCE};
use super::buckets::opened;
use super::crashes::fail_everywhere;
use super::{Contents, backups, builder, contents, files, restored, write_day};
use esker::env::{Background, Env};
use esker::testing::SimEnv;
use esker::tools::{Backups, Bucket, ContinuousOptions, Until};
use esker::{Builder, Db, Durability, Error, KeyspaceOptions, Writable, WriteOptions};
use esker_tests::bucket::{SimBucket, Weather};
use esker_tests::hooks::Carry;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Barrier, Once};
use std::time::{Duration, Instant, SystemTime};

#[test]
fn every_commit_is_a_moment_that_can_be_restored() {
    let backed = Backed::new(ContinuousOptions::new());
    let (db, mut moments) = (&backed.db, Vec::new());
    for number in 0..20u8 {
        moments.push((db.seqno(), contents(db)));
        db.transaction(|tx| tx.put([number], vec![number; 20_000]).and_then(|()| tx.delete([number / 2, 1])))
            .unwrap();
        if number % 7 == 0 {
            db.flush().map(|()| backed.wait()).unwrap();
        }
    }
    backed.wait();
    for (seqno, expected) in moments {
        // The second number lies within the next commit.
        assert!(
            [seqno, seqno + 1].into_iter().all(|seqno| backed.at(Until::Seqno(seqno)).unwrap() == expected)
        );
    }
    assert!(backed.at(Until::End).unwrap() == contents(db));
    assert_eq!(backed.backups().numbers().unwrap(), [1]);
}

#[test]
fn a_restore_to_a_time_lacks_a_mistake_in_the_same_millisecond() {
    let backed = Backed::new(ContinuousOptions::new());
    write_day(&backed.db, 1);
    backed.wait();
    let expected = contents(&backed.db);
    backed.env.advance(Duration::from_millis(1));
    let before = SystemTime::UNIX_EPOCH + Duration::from_micros(backed.env.now_millis() * 1000 + 300);
    backed.db.delete_range(..).unwrap();
    backed.wait();
    assert!(backed.at(Until::Time(before)).unwrap() == expected);
}

#[test]
fn a_restore_to_a_time_has_no_later_write_and_an_idle_store_sends_nothing() {
    let backed = Backed::new(ContinuousOptions::new());
    write_day(&backed.db, 1);
    backed.wait();
    let (before_the_mistake, expected) = (backed.now(), contents(&backed.db));
    backed.env.advance(Duration::from_millis(1));
    backed.db.delete_range(..).unwrap();
    backed.env.advance(Duration::from_secs(3));
    assert_eq!(backed.db.stats().backup.unwrap().lag, Duration::from_millis(3001));
    backed.wait();
    assert!(
        backed.at(before_the_mistake).unwrap() == expected && backed.at(backed.now()).unwrap().is_empty()
    );
    assert!(matches!(backed.at(Until::Time(SystemTime::UNIX_EPOCH)), Err(Error::Invalid { .. })));

    backed.env.advance(HOUR);
    backed.wait();
    let before = backed.bucket.traffic();
    backed.env.advance(100 * HOUR);
    backed.wait();
    // The wait looks at the generation. The backup reads its catalog, lists its files, and lists the other
    // generations in case one is of a copy.
    let after = backed.bucket.traffic();
    assert_eq!((after.requests, after.bytes_in), (before.requests + 4, before.bytes_in));
}

#[test]
fn whatever_the_log_does_not_show_brings_a_generation() {
    let backed = Backed::new(ContinuousOptions::new());
    let db = &backed.db;
    let create = |name| db.keyspace_or_create(name, KeyspaceOptions::new());
    let changes: [&dyn Fn() -> esker::Result<()>; 8] = [
        &|| db.ingest(|writer| writer.put("ingested", "1")).map(drop),
        &|| db.transaction(|tx| (0..100u8).try_for_each(|key| tx.put([key], [key; 10_000]))),
        &|| db.with(WriteOptions::new(Durability::Buffered).unlogged(true)).put("unlogged", "1"),
        &|| create("new")?.put("k", "v"),
        &|| db.rename_keyspace("new", "renamed"),
        &|| create("brief")?.put("k", "v").and_then(|()| db.drop_keyspace("brief")),
        &|| create("renamed")?.set_options(KeyspaceOptions::new().ttl(HOUR)),
        &|| db.drop_keyspace("renamed"),
    ];
    for (number, change) in (1u8..).zip(changes) {
        db.put("before", [number]).unwrap();
        let (seqno, before) = (db.seqno(), contents(db));
        change().and_then(|()| db.put("after", [number])).unwrap();
        backed.wait();
        assert_eq!(backed.backups().numbers().unwrap().len(), usize::from(number) + 1);
        assert!(backed.at(Until::End).unwrap() == contents(db), "{number}");
        assert!(backed.at(Until::Seqno(seqno)).unwrap() == before, "{number}");
    }
}

#[test]
fn a_bucket_that_is_away_or_full_stops_no_write_and_fills_no_disk() {
    for weather in [Weather::Away, Weather::Full] {
        let backed = Backed::new(ContinuousOptions::new().max_kept_bytes(100_000));
        backed.bucket.set_weather(weather);
        for round in 0..50u8 {
            (0..50).for_each(|key| backed.db.put([key], [round; 1000]).unwrap());
            backed.db.flush().unwrap();
            backed.env.advance(Duration::from_secs(1));
            assert!(matches!(backed.backup.wait(PATIENCE), Err(Error::Io { .. })));
            let log = backed
                .env
                .files()
                .into_iter()
                .filter(|(path, _)| path.ends_with(".wal") || path.contains("unsent-"));
            assert!(log.map(|(_, len)| len).sum::<u64>() < 200_000);
        }
        let stats = backed.db.stats().backup.unwrap();
        assert!(stats.lag == Duration::from_secs(50) && stats.error.is_some(), "{stats:?}");

        backed.bucket.set_weather(Weather::Calm);
        backed.wait();
        assert!(backed.at(Until::End).unwrap() == contents(&backed.db));
        assert_eq!(backed.db.stats().backup.unwrap().error, None);
    }
}

#[test]
fn a_backlog_keeps_its_times() {
    let (backed, mut moments) = (Backed::new(ContinuousOptions::new()), Vec::new());
    backed.bucket.set_weather(Weather::Away);
    for key in 0..5 {
        backed.env.advance(Duration::from_secs(1));
        backed.db.put([key], "v").unwrap();
        assert!(backed.backup.wait(PATIENCE).is_err());
        moments.push(backed.now());
    }
    backed.bucket.set_weather(Weather::Calm);
    backed.env.advance(Duration::from_secs(1));
    backed.wait();
    assert!(moments.into_iter().map(|until| backed.at(until).unwrap().len()).eq(1..=5));
}

#[test]
fn the_writes_beside_a_backlog_get_their_own_times() {
    let env = SimEnv::new();
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    let (clock, store, plain) = (env.clone(), db.clone(), bucket.clone());
    // Each chunk that arrives takes a second, in which the store gets a write.
    let place = bucket.place_with(move |name| {
        if name.starts_with("trails/") && name.contains("/00") && plain.list("busy").is_ok() {
            clock.advance(Duration::from_secs(1));
            store.put(clock.now_millis().to_string(), "v").unwrap();
        }
    });
    let backup = db.back_up_continuously(place, ContinuousOptions::new()).unwrap();
    let backed = Backed { env, db, bucket, backup };
    backed.wait();
    backed.bucket.set_weather(Weather::Away);
    for key in 0..40 {
        backed.db.put([key], "v").unwrap();
        assert!(backed.backup.wait(PATIENCE).is_err());
    }
    backed.bucket.set_weather(Weather::Calm);
    let after_half = SystemTime::UNIX_EPOCH + Duration::from_millis(backed.env.now_millis() + 20_000);
    (0..2).for_each(|_| backed.wait());
    let beside = backed.at(Until::Time(after_half)).unwrap().len() - 40;
    assert!((12..=20).contains(&beside), "{beside}");
}

#[test]
fn no_wait_succeeds_on_a_generation_that_somebody_has_removed() {
    for (is_idle, is_number_taken) in [(true, false), (false, false), (true, true), (false, true)] {
        let backed = Backed::new(ContinuousOptions::new());
        backed.db.put("before", "v").map(|()| backed.wait()).unwrap();
        backed.backups().remove(1).unwrap();
        if is_number_taken {
            let other = builder(&backed.env).open("other").unwrap();
            assert_eq!(other.backup(backed.bucket.place()).unwrap().generation.number, 1);
        }
        if !is_idle {
            backed.db.put("after", "v").unwrap();
        }
        backed.wait();
        if is_number_taken {
            assert!(matches!(backed.at(Until::End), Err(Error::Invalid { option: "history", .. })));
            backed.backups().remove(1).unwrap();
        }
        assert!(backed.at(Until::End).unwrap() == contents(&backed.db));
    }
}

#[test]
fn a_generation_whose_catalog_has_lost_its_end_is_replaced() {
    let backed = Backed::new(ContinuousOptions::new());
    let (name, bytes) = backed.bucket.objects("generations/").pop_first().unwrap();
    backed.bucket.put(&name, bytes.len() as u64 - 1, &mut &bytes[..]).unwrap();
    backed.env.advance(Duration::from_secs(60));
    // A look that fails does not count.
    backed.bucket.set_weather(Weather::Away);
    assert!(backed.backup.wait(PATIENCE).is_err());
    backed.bucket.set_weather(Weather::Calm);
    backed.db.put("k", "v").map(|()| backed.wait()).unwrap();
    // Nobody can tell whose the damaged generation was. The store reports it until it is removed.
    assert!(backed.is_lossy(Until::End));
    backed.env.advance(HOUR);
    backed.wait();
    let error = backed.db.stats().backup.unwrap().error;
    assert!(error.as_ref().is_some_and(|error| error.contains(&name)), "{error:?}");
    backed.backups().remove(1).unwrap();
    assert!(backed.at(Until::End).unwrap() == contents(&backed.db));
}

#[test]
fn a_removed_generation_in_a_directory_is_replaced_too() {
    let env = SimEnv::new();
    // The path comes before the archive in the catalog.
    let db = builder(&env).open("store/".repeat(300)).unwrap();
    let backup = db.back_up_continuously("backups", ContinuousOptions::new()).unwrap();
    (0..2).for_each(|key| db.put([key], "v").and_then(|()| backup.wait(PATIENCE)).unwrap());
    for is_idle in [true, false] {
        backups(&env).remove(1).unwrap();
        assert_eq!(backups(&env).numbers().unwrap(), [0; 0]);
        if !is_idle {
            db.put("after", "v").unwrap();
        }
        backup.wait(PATIENCE).unwrap();
        assert!(restored(&env, None) == contents(&db));
    }
}

#[test]
fn without_a_wait_the_thread_rests_while_idle_and_replaces_a_removed_generation_at_a_write() {
    let env = SimEnv::new().with_background(Background::Threads);
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    let options = ContinuousOptions::new().interval(Duration::from_millis(1));
    let _backup = db.back_up_continuously(bucket.place(), options).unwrap();
    let soon = |is_over: &dyn Fn() -> bool| {
        let deadline = Instant::now() + PATIENCE;
        while !is_over() {
            assert!(Instant::now() < deadline);
            std::thread::yield_now();
        }
    };
    let has_all = || db.stats().backup.unwrap().seqno == Some(db.seqno());
    soon(&has_all);
    soon(&|| {
        let before = bucket.traffic();
        std::thread::sleep(Duration::from_millis(100));
        bucket.traffic() == before
    });
    bucket.delete("generations/000001").unwrap();
    // The clock stands still, so only the short pause of a young backup lets the generation come.
    db.put("k", "v").map(|()| soon(&has_all)).unwrap();
    assert_eq!(opened(&env, &bucket).generation(1).unwrap().seqno, db.seqno());
}

#[test]
fn a_slow_single_backup_hides_no_continued_generation() {
    let Backed { env, db, bucket, backup } = Backed::new(ContinuousOptions::new());
    let (once, store) = (Once::new(), db.clone());
    let slow = bucket.place().on_progress(move |_| {
        once.call_once(|| {
            store.ingest(|writer| writer.put("later", "v")).unwrap();
            backup.wait(PATIENCE).unwrap();
        });
    });
    db.ingest(|writer| writer.put("k", "v")).and_then(|_| db.backup(slow)).unwrap();
    assert!(bucket.objects("trails/").is_empty());
    assert_eq!(opened(&env, &bucket).restore(None, "restored").unwrap().seqno, db.seqno());
}

#[test]
fn a_single_backup_keeps_the_identity_of_its_store_if_a_generation_comes_during_its_start() {
    let Backed { env, db, bucket, backup } = Backed::new(ContinuousOptions::new());
    let (backup, listings) = (Arc::new(backup), AtomicUsize::new(0));
    let (store, continuous) = (db.clone(), backup.clone());
    let slow = bucket.place_with(move |folder| {
        // The first listing gives its number, and the second the count of the store's last backup.
        if folder == "generations" && listings.fetch_add(1, Relaxed) == 1 {
            store.ingest(|writer| writer.put("ingested", "v")).unwrap();
            continuous.wait(PATIENCE).unwrap();
        }
    });
    assert_eq!(db.backup(slow).unwrap().generation.number, 3);
    db.put("last", "v").and_then(|()| backup.wait(PATIENCE)).unwrap();
    let restored = opened(&env, &bucket).restore_until(None, Until::End, builder(&env), "restored");
    assert_eq!(restored.unwrap().seqno, db.seqno());
}

#[test]
fn a_slow_generation_gives_up_before_its_old_tables_fill_the_disk() {
    let env = SimEnv::new();
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    for day in 0..3 {
        (0..20).for_each(|key| db.put([key], [day; 100]).unwrap());
        db.flush().unwrap();
    }
    let (once, store, disk) = (Once::new(), db.clone(), env.clone());
    let place = bucket.place().on_progress(move |_| {
        once.call_once(|| {
            store.compact(..).unwrap();
            disk.advance(Duration::from_secs(1));
            disk.set_capacity(Some(disk.used_space() + 100));
        });
    });
    let backup = db.back_up_continuously(place, ContinuousOptions::new()).unwrap();
    assert!(backup.wait(PATIENCE).is_err_and(|error| error.to_string().contains("would fill the disk")));
    env.set_capacity(None);
    backup.wait(PATIENCE).unwrap();
    assert!(opened(&env, &bucket).verify(None).unwrap().is_intact());
}

#[test]
fn a_backup_that_is_dropped_during_a_generation_completes_none() {
    let env = SimEnv::new().with_background(Background::Threads);
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    write_day(&db, 1);
    let (once, meeting) = (Once::new(), Arc::new(Barrier::new(2)));
    let in_transfer = meeting.clone();
    let place = bucket.place().on_progress(move |_| {
        once.call_once(|| (0..2).for_each(|_| _ = in_transfer.wait()));
    });
    let backup = db.back_up_continuously(place, ContinuousOptions::new()).unwrap();
    meeting.wait();
    // Neither waits for the transfer.
    write_day(&db, 2);
    drop(backup);
    meeting.wait();
    db.back_up_continuously(bucket.place(), ContinuousOptions::new()).unwrap().finish(PATIENCE).unwrap();
    let backups = opened(&env, &bucket);
    assert_eq!(backups.numbers().unwrap(), [1]);
    assert_eq!(backups.generation(1).unwrap().seqno, db.seqno());
    assert!(bucket.objects("busy/").is_empty());
}

#[test]
fn a_generation_that_keeps_failing_stays_in_the_statistics() {
    let backed = Backed::new(ContinuousOptions::new());
    write_day(&backed.db, 1);
    backed.env.flip(&files(&backed.env, "/store/", ".sst")[0], 10, 1).unwrap();
    backed.env.advance(HOUR);
    for key in 0..2 {
        backed.db.put([key], "v").map(|()| backed.wait()).unwrap();
        assert!(backed.db.stats().backup.unwrap().error.is_some_and(|error| error.contains("is damaged")));
    }
    assert_eq!(backed.at(Until::End).unwrap().len(), 27);
}

#[test]
fn a_damaged_catalog_is_not_passed_over_if_writes_may_follow_it() {
    let backed = Backed::new(ContinuousOptions::new());
    backed.db.backup(backed.bucket.place()).unwrap();
    backed.db.put("k", "v").map(|()| backed.wait()).unwrap();
    backed.bucket.put("generations/000001", 3, &mut &b"bad"[..]).unwrap();
    assert!(backed.at(Until::End).unwrap_err().is_corruption());
}

#[test]
fn a_long_archive_is_restored_without_the_hooks_of_its_program() {
    let env = SimEnv::new();
    let with_hooks = || builder(&env).keyspace_defaults(KeyspaceOptions::new().fold(Arc::new(Carry)));
    let db = with_hooks().open("store").unwrap();
    let backup = db.back_up_continuously("backups", ContinuousOptions::new()).unwrap();
    backup.wait(PATIENCE).unwrap();
    (0..9).for_each(|key| db.put([key], vec![key; 70_000]).unwrap());
    backup.finish(PATIENCE).unwrap();
    backups(&env).restore_until(None, Until::End, builder(&env), "restored").unwrap();
    assert!(builder(&env).open("restored").is_err());
    assert_eq!(contents(&with_hooks().open("restored").unwrap()).len(), 9);
}

#[test]
fn old_moments_are_pruned_and_recent_ones_stay() {
    let backed = Backed::new(ContinuousOptions::new().keep_for(3 * HOUR));
    let mut moments = Vec::new();
    for day in 0..40 {
        backed.env.advance(HOUR / 4);
        write_day(&backed.db, day);
        backed.wait();
        moments.push((backed.now(), contents(&backed.db)));
    }
    assert!(moments[27..].iter().all(|(until, expected)| backed.at(*until).unwrap() == *expected));
    assert!(matches!(backed.at(moments[26].0), Err(Error::Invalid { .. })));
    assert_eq!((backed.backups().numbers().unwrap().len(), backed.bucket.objects("trails/").len()), (4, 12));

    // A single backup neither hides the later writes nor pushes a continued generation out.
    backed.db.backup(backed.bucket.place()).unwrap();
    assert_eq!(backed.backups().keep_newest(1).unwrap(), [0; 0]);
    backed.db.put("later", "1").map(|()| backed.wait()).unwrap();
    assert!(backed.at(Until::End).unwrap() == contents(&backed.db));
}

#[test]
fn a_pruning_that_fails_is_shown_until_one_succeeds() {
    let backed = Backed::new(ContinuousOptions::new());
    backed.bucket.put("generations/000007", 3, &mut &b"bad"[..]).unwrap();
    backed.env.advance(HOUR);
    backed.db.put("k", "v").map(|()| backed.wait()).unwrap();
    let error_after_wait = || {
        backed.wait();
        backed.db.stats().backup.unwrap().error
    };
    assert!(
        error_after_wait().is_some_and(|error| error.contains("not removed") && error.contains("000007"))
    );
    backed.backups().remove(7).unwrap();
    backed.env.advance(HOUR / 12);
    backed.wait();
    assert_eq!(error_after_wait(), None);
}

#[test]
fn a_directory_that_is_full_is_pruned() {
    let env = SimEnv::new();
    let db = builder(&env).open("store").unwrap();
    let backup = db.back_up_continuously("backups", ContinuousOptions::new().keep_for(2 * HOUR)).unwrap();
    for day in 0..2 {
        write_day(&db, day);
        backup.wait(PATIENCE).unwrap();
        env.advance(HOUR);
    }
    db.put("last", [1; 1000]).and_then(|()| db.sync()).unwrap();
    env.advance(HOUR);
    env.set_capacity(Some(env.used_space()));
    assert!(backup.wait(PATIENCE).is_err_and(|error| error.is_out_of_space()));
    assert_eq!(backups(&env).numbers().unwrap(), [2]);
    backup.wait(PATIENCE).unwrap();
}

#[test]
fn entries_that_a_brief_time_to_live_has_ended_do_not_come_back() {
    let backed = Backed::new(ContinuousOptions::new());
    let with_ttl = |ttl| backed.db.keyspace_or_create("cache", KeyspaceOptions::new().ttl(ttl)).unwrap();
    with_ttl(HOUR).put("old", "v").map(|()| backed.wait()).unwrap();
    backed.env.advance(Duration::from_secs(1));
    with_ttl(Duration::from_millis(1));
    backed.env.advance(Duration::from_millis(5));
    with_ttl(HOUR).put("new", "v").map(|()| backed.wait()).unwrap();
    assert_eq!(backed.at(Until::End).unwrap(), [("cache".to_owned(), b"new".to_vec(), b"v".to_vec())]);
}

#[test]
fn a_restored_store_that_writes_on_leaves_its_history_alone() {
    let backed = Backed::new(ContinuousOptions::new());
    write_day(&backed.db, 1);
    let early = Until::Seqno(backed.db.seqno());
    write_day(&backed.db, 2);
    backed.wait();
    let (history, end) = (backed.bucket.objects(""), backed.now());

    backed.backups().restore_until(None, early, builder(&backed.env), "branch").unwrap();
    let branch = builder(&backed.env).open("branch").unwrap();
    let backup = branch
        .back_up_continuously(backed.bucket.place(), ContinuousOptions::new().keep_for(Duration::ZERO))
        .unwrap();
    for day in 3..6 {
        backed.env.advance(2 * HOUR);
        write_day(&branch, day);
        backup.wait(PATIENCE).unwrap();
    }
    let now = backed.bucket.objects("");
    assert!(history.iter().all(|(name, bytes)| now.get(name) == Some(bytes)));
    assert!(backed.at(Until::End).unwrap() == contents(&branch));
    // The first generations of the branch are pruned, so that time may have been one of its own.
    assert!(backed.is_lossy(end));
    backed.backups().restore_history(1, end, builder(&backed.env), "original").unwrap();
    assert!(contents(&builder(&backed.env).open("original").unwrap()) == contents(&backed.db));
}

#[test]
fn a_missing_or_damaged_chunk_is_an_error_and_no_shorter_history() {
    for is_missing in [true, false] {
        let backed = Backed::new(ContinuousOptions::new());
        (0..3).for_each(|key| backed.db.put([key], "v").map(|()| backed.wait()).unwrap());
        let (name, mut bytes) = backed.bucket.objects("trails/").into_iter().nth(1).unwrap();
        backed.bucket.delete(&name).unwrap();
        if !is_missing {
            bytes[70] ^= 1;
            backed.bucket.put(&name, bytes.len() as u64, &mut &bytes[..]).unwrap();
        }
        assert!(backed.at(Until::End).unwrap_err().is_corruption());
        assert_eq!(backed.backups().verify(None).unwrap().damaged, [1]);
        assert_eq!(backed.at(Until::Seqno(1)).unwrap().len(), 1);
    }
}

#[test]
fn a_crash_of_the_store_loses_no_write_that_a_directory_has_got() {
    let prepare = |env: &SimEnv| builder(env).open("store").unwrap();
    let work = |db: &Db| {
        let backup = db.back_up_continuously("backups", ContinuousOptions::new())?;
        (0..3).try_for_each(|key| db.put([key], "v").and_then(|()| backup.wait(PATIENCE)))
    };
    fail_everywhere(prepare, work, |env, has_succeeded| {
        let has_one = !files(env, "/backups/generations/", "").iter().all(|path| path.ends_with(".tmp"));
        let found = if has_one { restored(env, None) } else { Contents::new() };
        assert!(
            found.iter().map(|(_, key, _)| key[0]).eq(0..found.len() as u8)
                && (found.len() == 3 || !has_succeeded)
        );
    });
}

#[test]
fn an_interrupted_replay_is_never_opened_and_can_be_repeated() {
    let prepare = |env: &SimEnv| {
        let db = builder(env).open("store").unwrap();
        let backup = db.back_up_continuously("backups", ContinuousOptions::new()).unwrap();
        backup.wait(PATIENCE).unwrap();
        // These take two stages.
        (0..3).for_each(|key| db.put([key], vec![key; 70_000]).unwrap());
        backup.finish(PATIENCE).unwrap();
        (backups(env), builder(env))
    };
    let work = |(backups, builder): &(Backups, Builder)| {
        backups.restore_until(None, Until::End, builder.clone(), "restored").map(drop)
    };
    fail_everywhere(prepare, work, |env, has_succeeded| {
        match builder(env).create_if_missing(false).open("restored") {
            Ok(db) => assert_eq!(contents(&db).len(), 3),
            Err(error) => assert!(!has_succeeded && restored(env, None).len() == 3, "{error}"),
        }
    });
}

#[test]
fn the_thread_sends_by_itself_and_ends_with_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    let db = Db::open(path("store")).unwrap();
    let options = ContinuousOptions::new().interval(Duration::from_millis(10));
    let backup = db.back_up_continuously(path("backups"), options.clone()).unwrap();
    assert!(matches!(db.back_up_continuously(path("other"), options), Err(Error::Invalid { .. })));
    for key in ["a", "b", "c"] {
        db.put(key, "v").unwrap();
        while db.stats().backup.unwrap().seqno != Some(db.seqno()) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    db.close().unwrap();
    while !matches!(backup.wait(PATIENCE), Err(Error::Closed)) {}
    Backups::open(path("backups")).unwrap().restore(None, path("restored")).unwrap();
    assert_eq!(contents(&Db::open(path("restored")).unwrap()).len(), 3);
}
