//! The log that a continuous backup could not send.

use super::backed::{Backed, PATIENCE};
use super::{builder, files};
use crate::noise;
use esker::env::Background;
use esker::stats::Event;
use esker::testing::{CrashMode, SimEnv};
use esker::tools::{ContinuousOptions, RestoreWarning, Until};
use esker_tests::bucket::{SimBucket, Weather};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Five writes that were not sent, and the time after each.
fn in_outage() -> (Backed, Vec<Until>) {
    let backed = Backed::new(ContinuousOptions::new());
    backed.bucket.set_weather(Weather::Away);
    let write = |key| {
        assert!(backed.put(key).is_err());
        backed.db.flush().unwrap();
        backed.now()
    };
    let moments = ["a", "b", "c", "d", "e"].map(write).to_vec();
    (backed, moments)
}

fn after_power_loss(backed: &Backed) -> Backed {
    Backed::start(backed.env.power_loss(CrashMode::LoseAll), &backed.bucket, ContinuousOptions::new())
}

#[test]
fn unsent_log_survives_two_power_losses() {
    let (first, moments) = in_outage();
    let second = after_power_loss(&first);
    assert!(second.put("f").is_err());
    let third = after_power_loss(&second);
    third.bucket.set_weather(Weather::Calm);
    third.put("g").unwrap();
    assert!(moments.into_iter().map(|until| third.at(until).unwrap().len()).eq(1..=5));
    assert!(files(&third.env, "/store/", "unsent").is_empty());
}

#[test]
fn damage_to_unsent_log_leaves_a_gap_of_which_restores_warn() {
    let (first, moments) = in_outage();
    let path = &files(&first.env, "/store/", "unsent")[0];
    first.env.flip(path, first.env.read_file(path).unwrap().len() as u64 / 2, 1).unwrap();
    first.bucket.set_weather(Weather::Calm);
    let second = Backed::start(first.env.kill(), &first.bucket, ContinuousOptions::new());
    second.put("f").unwrap();
    assert_eq!(second.report(moments[3]).unwrap().warnings, [RestoreWarning::Gap { first: 3, last: 6 }]);
    assert!(second.backups().verify(None).unwrap().is_intact());
}

#[test]
fn sent_log_is_freed_without_a_further_write() {
    for weather in [Weather::Calm, Weather::Away] {
        let backed = Backed::new(ContinuousOptions::new());
        backed.bucket.set_weather(weather);
        // It fills a segment, so the flush begins the next.
        backed.db.put("a", noise(0, 8000)).unwrap();
        assert_eq!(backed.backup.wait(PATIENCE).is_ok(), weather == Weather::Calm);
        backed.db.flush().unwrap();
        backed.bucket.set_weather(Weather::Calm);
        backed.wait();
        assert_eq!(files(&backed.env, "/store/kept-log/", ".wal"), [""; 0]);

        // The archive goes on in the new segment.
        backed.put("b").unwrap();
        assert_eq!(backed.at(Until::End).unwrap().len(), 2);
        assert_eq!(backed.backups().numbers().unwrap().len(), 1);
    }
}

#[test]
fn unsent_log_goes_to_no_other_place() {
    let env = in_outage().0.env.kill();
    let db = builder(&env).open("store").unwrap();
    db.back_up_continuously("elsewhere", ContinuousOptions::new()).unwrap().finish(PATIENCE).unwrap();
    assert!(files(&env, "/elsewhere/trails/", "").is_empty() && files(&env, "/store/", "unsent").is_empty());
}

#[test]
fn the_log_is_saved_while_a_request_hangs() {
    let env = SimEnv::new().with_background(Background::Threads);
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    let gate = Arc::new(Mutex::new(()));
    let in_request = gate.clone();
    let place = bucket.place_with(move |_| drop(in_request.lock()));
    let backup =
        db.back_up_continuously(place, ContinuousOptions::new().interval(Duration::from_millis(1))).unwrap();
    backup.wait(PATIENCE).unwrap();
    let _closed = gate.lock();
    db.put("before the hang", "v").unwrap();
    while files(&env, "/store/", "unsent").is_empty() {
        env.advance(Duration::from_millis(10));
        std::thread::sleep(Duration::from_millis(1));
    }
    db.put("during it", "v").unwrap();
    assert!(backup.finish(Duration::ZERO).is_err());

    let next =
        Backed::start(env.kill().with_background(Background::Stepped), &bucket, ContinuousOptions::new());
    next.put("later").unwrap();
    assert_eq!([1, 2].map(|seqno| next.at(Until::Seqno(seqno)).unwrap().len()), [1, 2]);
}

#[test]
fn the_latest_writes_do_not_wait_for_a_long_backlog() {
    let env = SimEnv::new();
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    let clock = env.clone();
    let place = bucket.place_with(move |_| clock.advance(Duration::from_millis(50)));
    let backup = db.back_up_continuously(place, ContinuousOptions::new()).unwrap();
    let backed = Backed { env, db, bucket, backup };
    backed.wait();
    backed.bucket.set_weather(Weather::Away);
    (0..400).for_each(|_| assert!(backed.put("k").is_err()));
    backed.bucket.set_weather(Weather::Calm);
    (0..2).for_each(|_| backed.put("latest").unwrap());
    assert!(backed.report(Until::End).unwrap().seqno == 402 && backed.bucket.objects("trails/").len() < 50);
    (0..20).for_each(|_| backed.wait());
    assert_eq!(backed.backups().histories().unwrap()[0].spans[0].seqnos, 0..=402);
}

#[test]
fn an_idle_backup_that_has_lost_a_file_reports_and_replaces_it() {
    let (env, events) = (SimEnv::new(), Arc::new(Mutex::new(String::new())));
    let heard = events.clone();
    let listener = move |event: &Event| *heard.lock().unwrap() += &format!("{event:?}");
    let (db, bucket) =
        (builder(&env).listener(Arc::new(listener)).open("store").unwrap(), SimBucket::new(&env, 0));
    let backup = db.back_up_continuously(bucket.place(), ContinuousOptions::new()).unwrap();
    let backed = Backed { env, db, bucket, backup };
    backed.wait();
    backed.put("a").unwrap();
    for name in backed.bucket.objects("files/").keys() {
        esker::tools::Bucket::delete(&backed.bucket, name).unwrap();
    }
    assert!(backed.at(Until::End).is_err());
    backed.env.advance(Duration::from_secs(301));
    backed.wait();
    assert!(events.lock().unwrap().contains("has lost a file"));
    assert_eq!(backed.at(Until::End).unwrap().len(), 1);
    assert_eq!(backed.db.stats().backup.unwrap().error, None);
}

#[test]
fn a_backup_replaces_a_lost_file_before_it_finishes() {
    let Backed { env, db, bucket, backup } = Backed::new(ContinuousOptions::new());
    db.put("a", "v").unwrap();
    for name in bucket.objects("files/").keys() {
        esker::tools::Bucket::delete(&bucket, name).unwrap();
    }
    backup.finish(PATIENCE).unwrap();
    super::buckets::opened(&env, &bucket).restore_until(None, Until::End, builder(&env), "restored").unwrap();
    assert!(builder(&env).open("restored").unwrap().contains_key("a").unwrap());
}
