//! What removals need as evidence, and what they cost.

use super::backed::{Backed, HOUR, PATIENCE};
use super::buckets::opened;
use super::{backups, builder, files, write_day};
use esker::env::Background;
use esker::testing::SimEnv;
use esker::tools::{Bucket, ContinuousOptions};
use esker_tests::bucket::SimBucket;
use std::sync::{Arc, Barrier, Once};

fn for_a_day() -> ContinuousOptions {
    ContinuousOptions::new().keep_for(24 * HOUR)
}

fn put_hourly(backed: &Backed, hours: u32) {
    for _ in 0..hours {
        backed.env.advance(HOUR);
        backed.put("k").unwrap();
    }
}

#[test]
fn a_clock_that_jumps_ahead_prunes_nothing() {
    const YEARS: i64 = 300_000_000_000;
    let first = Backed::new(for_a_day());
    put_hourly(&first, 12);
    first.env.set_clock_error(YEARS);
    put_hourly(&first, 2);
    let env = first.env.kill();
    env.set_clock_error(2 * YEARS);
    let second = Backed::start(env, &first.bucket, for_a_day());
    put_hourly(&second, 2);
    assert_eq!(second.backups().numbers().unwrap(), Vec::from_iter(1..=17));
    put_hourly(&second, 30);
    assert_eq!(second.backups().numbers().unwrap().len(), 25);
}

#[test]
fn a_program_that_runs_briefly_prunes_too() {
    let mut backed = Backed::new(for_a_day());
    for _ in 0..30 {
        backed.env.advance(12 * HOUR);
        backed = Backed::start(backed.env.kill(), &backed.bucket, for_a_day());
        backed.put("k").unwrap();
    }
    // Eight pauses do not count.
    assert_eq!(backed.backups().numbers().unwrap().len(), 3 + 8);
}

#[test]
fn no_generation_is_removed_while_one_that_stays_is_damaged() {
    let env = SimEnv::new();
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    for day in 0..3 {
        write_day(&db, day);
        db.backup("backups").and_then(|_| db.backup(bucket.place())).unwrap();
    }
    let path = &files(&env, "/backups/files/", ".sst")[1];
    env.flip(path, 10, 1).unwrap();
    let damaged = env.read_file(path).unwrap();
    bucket.put(&path["/backups/".len()..], damaged.len() as u64, &mut &damaged[..]).unwrap();
    for backups in [backups(&env), opened(&env, &bucket)] {
        assert!(backups.keep_newest(1).unwrap_err().is_corruption());
        assert_eq!(backups.numbers().unwrap(), [1, 2, 3]);
    }
}

#[test]
fn removals_download_a_table_only_once() {
    let env = SimEnv::new();
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    db.put("large", esker::layers::random::Random::new(1).bytes(500_000)).and_then(|()| db.flush()).unwrap();
    for day in 0..6 {
        db.put([day], "v").and_then(|()| db.backup(bucket.place())).unwrap();
        opened(&env, &bucket).keep_newest(2).unwrap();
    }
    assert!((500_000..600_000).contains(&bucket.traffic().bytes_out), "{:?}", bucket.traffic());
}

#[test]
fn listing_and_removing_take_requests_in_proportion_to_the_generations() {
    let [few, many] = [10, 100].map(|count| {
        let backed = Backed::new(ContinuousOptions::new());
        for _ in 1..count {
            backed.db.ingest(|writer| writer.put("k", "v")).unwrap();
            backed.wait();
        }
        let before = backed.bucket.traffic().requests;
        assert_eq!(backed.backups().histories().unwrap()[0].number, count);
        backed.backups().remove_many(&Vec::from_iter(1..count / 2)).unwrap();
        backed.bucket.traffic().requests - before
    });
    assert!(many <= 10 * few, "{few} {many}");
}

#[test]
fn a_pruning_that_hangs_delays_neither_log_nor_generations() {
    let env = SimEnv::new().with_background(Background::Threads);
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    let (once, meeting) = (Once::new(), Arc::new(Barrier::new(2)));
    let in_pruning = meeting.clone();
    let place = bucket.place_with(move |folder| {
        if folder == "files" && std::thread::current().name() == Some("esker-prune") {
            once.call_once(|| (0..2).for_each(|_| _ = in_pruning.wait()));
        }
    });
    let backup = db.back_up_continuously(place, for_a_day()).unwrap();
    meeting.wait();
    db.put("logged", "v").and_then(|()| backup.wait(PATIENCE)).unwrap();
    db.ingest(|writer| writer.put("ingested", "v")).and_then(|_| backup.wait(PATIENCE)).unwrap();
    assert_eq!(opened(&env, &bucket).numbers().unwrap(), [1, 2]);
    meeting.wait();
    backup.finish(PATIENCE).unwrap();
}

#[test]
fn nothing_is_removed_if_what_was_to_stay_has_gone_meanwhile() {
    let env = SimEnv::new();
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    (0..2).for_each(|_| drop(db.backup(bucket.place()).unwrap()));
    let (once, other) = (Once::new(), opened(&env, &bucket));
    let place = bucket.place().on_progress(move |_| once.call_once(|| other.remove(2).unwrap()));
    assert!(esker::tools::Backups::open_in(Arc::new(env.clone()), place).unwrap().keep_newest(1).is_err());
    assert_eq!(opened(&env, &bucket).verify(None).unwrap().intact, [1]);
}

#[test]
fn no_single_clock_that_jumps_ends_the_notice_of_a_backup() {
    for jumping in 0..2 {
        let (env, clocks) = (SimEnv::new(), [SimEnv::new(), SimEnv::new()]);
        let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&clocks[0], 0));
        db.backup(bucket.place()).unwrap();
        write_day(&db, 1);
        let remover = opened(&clocks[1], &bucket);
        let place = bucket.place_with(move |name| {
            if name.contains("MANIFEST") {
                clocks[jumping].advance(100 * HOUR);
                remover.remove(1).unwrap();
            }
        });
        db.backup(place).unwrap();
        assert_eq!(bucket.traffic().deleted, 0);
    }
}

#[test]
fn a_backup_fails_if_clocks_that_jump_together_let_a_removal_take_its_files() {
    for moment in ["MANIFEST", "generations/000003"] {
        let (env, clock) = (SimEnv::new(), SimEnv::new());
        let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&clock, 0));
        (0..2).for_each(|_| drop(db.backup(bucket.place()).unwrap()));
        write_day(&db, 1);
        let remover = opened(&clock, &bucket);
        let place = bucket.place_with(move |name| {
            if name.contains(moment) {
                clock.advance(100 * HOUR);
                remover.remove(1).unwrap();
            }
        });
        assert!(db.backup(place).is_err_and(|error| error.to_string().contains("a removal")), "{moment}");
        let check = opened(&env, &bucket).verify(None).unwrap();
        assert!(check.intact == [2] && check.is_intact(), "{moment}: {check:?}");
    }
}

#[test]
fn a_removal_ends_if_clocks_that_jump_together_let_a_backup_use_its_files() {
    let env = SimEnv::new();
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    write_day(&db, 1);
    db.backup(bucket.place()).unwrap();
    let seen = bucket.clone();
    // This is what such a backup does to the notice.
    let place = bucket.place_with(move |folder| {
        if folder == "generations" {
            seen.objects("busy/removal").keys().for_each(|name| seen.delete(name).unwrap());
        }
    });
    assert!(esker::tools::Backups::open_in(Arc::new(env), place).unwrap().remove(1).is_err());
    assert_eq!(bucket.traffic().deleted, 0);
}
