//! Stores and archives that have lost writes, and would look whole without a record of what they had.

use super::backed::{Backed, HOUR, PATIENCE};
use super::buckets::opened;
use super::histories::{has_rivals, result, with_writes};
use super::{backups, builder, files, write_day};
use esker::Error;
use esker::env::Env;
use esker::testing::SimEnv;
use esker::tools::{
    BackupPlace, Backups, Bucket, BucketEntry, ContinuousOptions, RepairOptions, RestoreWarning, Until,
};
use esker_tests::bucket::SimBucket;
use std::io;
use std::ops::Range;
use std::sync::Arc;

#[test]
fn a_rollback_is_found_after_runs_without_a_backup() {
    let next_backups: [fn(&SimEnv, &SimBucket); 3] = [
        |env, bucket| Backed::start(env.clone(), bucket, ContinuousOptions::new()).wait(),
        |env, bucket| drop(builder(env).open("store").unwrap().backup(bucket.place()).unwrap()),
        |env, bucket| {
            let db = builder(env).read_only(true).open("store").unwrap();
            db.backup_for("store", bucket.place()).unwrap();
        },
    ];
    for (kind, back_up) in next_backups.into_iter().enumerate() {
        for is_rolled_back in [true, false] {
            let first = with_writes(1);
            let snapshot = first.env.kill();
            first.put("waited for").unwrap();
            let env = if is_rolled_back { snapshot } else { first.env.kill() };
            (0..3).for_each(|key| builder(&env).open("store").unwrap().put([key], "v").unwrap());
            (0..2).for_each(|_| back_up(&env, &first.bucket));
            assert_eq!(has_rivals(&first), is_rolled_back, "{kind}");
            assert_eq!(first.backups().histories().unwrap().len(), 1 + usize::from(is_rolled_back));
        }
    }
}

#[test]
fn a_rollback_is_found_after_backups_to_another_place() {
    let runs: [fn(&SimEnv, &SimBucket); 3] = [
        |env, bucket| {
            let backed = Backed::start(env.clone(), bucket, ContinuousOptions::new());
            (0..2).for_each(|_| backed.put("k").unwrap());
        },
        |env, bucket| {
            let db = builder(env).open("store").unwrap();
            db.put("k", "v").and_then(|()| db.backup(bucket.place())).unwrap();
        },
        |env, bucket| {
            builder(env).open("store").unwrap().put("k", "v").unwrap();
            builder(env).read_only(true).open("store").unwrap().backup_for("store", bucket.place()).unwrap();
        },
    ];
    for (kind, run) in runs.into_iter().enumerate() {
        for (shared_runs, is_rolled_back) in [(0, true), (1, true), (0, false), (1, false)] {
            let env = SimEnv::new();
            let [first, other] = [0, 1].map(|seed| SimBucket::new(&env, seed));
            (0..shared_runs).for_each(|_| run(&env, &first));
            drop(builder(&env).open("store").unwrap());
            let snapshot = env.kill();
            run(&env, &first);
            let env = if is_rolled_back { snapshot } else { env };
            [&other, &other, &other, &first, &first].into_iter().for_each(|bucket| run(&env, bucket));
            let restored = opened(&env, &first).restore(None, "restored");
            let has_rivals = matches!(restored, Err(Error::Invalid { option: "history", .. }));
            assert_eq!(has_rivals, is_rolled_back, "{kind}, {shared_runs}: {restored:?}");
            assert_eq!(opened(&env, &first).histories().unwrap().len(), 1 + usize::from(is_rolled_back));
        }
    }
}

#[test]
fn lost_log_is_found_after_a_continuous_backup_to_another_place() {
    let first = with_writes(1);
    let snapshot = first.env.kill();
    first.put("waited for").unwrap();
    for bucket in [&SimBucket::new(&snapshot, 0), &first.bucket] {
        let backed = Backed::start(snapshot.clone(), bucket, ContinuousOptions::new());
        (0..3).for_each(|_| backed.put("k").unwrap());
    }
    assert!(has_rivals(&first));
}

#[test]
fn a_backup_that_remembers_nothing_is_no_sign_of_a_rollback() {
    let env = SimEnv::new();
    for is_read_only in [false, true, true, false, true, false] {
        builder(&env).open("store").unwrap().put("k", "v").unwrap();
        builder(&env).read_only(is_read_only).open("store").unwrap().backup("backups").unwrap();
    }
    assert_eq!(backups(&env).keep_newest(1).unwrap(), [1, 2, 3, 4, 5]);
}

#[test]
fn a_store_with_backups_opens_on_a_full_disk() {
    let env = SimEnv::new();
    env.set_capacity(Some(100 << 20));
    builder(&env).open("store").unwrap().backup("backups").unwrap();
    env.set_capacity(Some(env.used_space()));
    builder(&env).open("store").unwrap();
    assert!(String::from_utf8(env.read_file("store/STORE-ORIGIN").unwrap()).unwrap().contains("opened 0"));
}

#[test]
fn single_backups_of_a_repaired_store_replace_no_earlier_one() {
    let pasts: [fn(&SimEnv); 3] = [
        |_| {},
        // Earlier releases lack this file.
        |env| env.remove_file("store/STORE-ORIGIN".as_ref()).unwrap(),
        |env| {
            env.remove_dir_all("store".as_ref()).unwrap();
            backups(env).restore(None, "store").and_then(|_| builder(env).open("store")).unwrap();
        },
    ];
    for (kind, past) in pasts.into_iter().enumerate() {
        let env = SimEnv::new();
        let run = |day| {
            let db = builder(&env).open("store").unwrap();
            write_day(&db, day);
            db.backup("backups").unwrap();
            backups(&env).keep_newest(1).unwrap()
        };
        run(1);
        past(&env);
        env.remove_file(files(&env, "/store/", ".sst")[0].as_ref()).unwrap();
        esker::tools::repair("store", RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
        assert_eq!([run(2), run(3)], [vec![], vec![2]], "{kind}");
        let restored = backups(&env).restore(None, "restored");
        assert!(matches!(restored, Err(Error::Invalid { option: "history", .. })), "{kind}: {restored:?}");
    }
}

#[test]
fn the_last_chunks_of_a_running_backup_are_missed() {
    let backed = with_writes(3);
    backed.env.advance(HOUR / 60);
    backed.wait();
    for (left, name) in backed.bucket.objects("trails/").into_keys().enumerate().rev() {
        backed.bucket.delete(&name).unwrap();
        let lost = RestoreWarning::LostLog { history: 1, first: left as u64 + 1, last: 3 };
        for until in [Until::End, backed.now()] {
            assert_eq!(result(&backed, until), (left as u64, vec![lost.clone()]));
        }
        assert_eq!(backed.backups().verify(None).unwrap().damaged, [1]);
    }
    backed.backups().remove(1).unwrap();
    assert!(backed.bucket.objects("reached/").is_empty());
}

#[test]
fn the_whole_archive_of_a_finished_backup_is_missed() {
    let env = SimEnv::new();
    let db = builder(&env).open("store").unwrap();
    let backup = db.back_up_continuously("backups", ContinuousOptions::new()).unwrap();
    backup.wait(PATIENCE).unwrap();
    db.put("k", "v").and_then(|()| backup.finish(PATIENCE)).unwrap();
    env.remove_dir_all("backups/trails".as_ref()).unwrap();
    let refused = backups(&env).restore(None, "restored");
    assert!(matches!(refused, Err(Error::Invalid { option: "accept_loss", .. })), "{refused:?}");
    let warnings = backups(&env).accept_loss(true).restore(None, "restored").unwrap().warnings;
    assert_eq!(warnings, [RestoreWarning::LostLog { history: 1, first: 1, last: 1 }]);
    backups(&env).remove(1).unwrap();
    assert!(files(&env, "/backups/reached/", "").is_empty());
}

#[test]
fn a_gap_begins_only_when_the_backup_has_finished() {
    let first = with_writes(1);
    first.env.advance(HOUR / 60);
    let while_idle = first.now();
    first.env.advance(HOUR / 60);
    let at_the_end = first.now();
    first.backup.finish(PATIENCE).unwrap();
    first.db.put("without a backup", "v").and_then(|()| first.db.close()).unwrap();
    first.env.advance(HOUR / 60);
    let second = Backed::start(first.env, &first.bucket, ContinuousOptions::new());
    second.wait();
    assert_eq!(result(&second, while_idle), (1, vec![]));
    assert_eq!(result(&second, at_the_end), (1, vec![RestoreWarning::Gap { first: 2, last: 2 }]));
}

/// A bucket as 0.1.3 has left it, whose listings all end before the second catalog.
#[derive(Debug)]
struct CutShort(SimBucket);

impl Bucket for CutShort {
    fn url(&self) -> String {
        self.0.url()
    }

    fn put(&self, name: &str, len: u64, content: &mut dyn io::Read) -> io::Result<()> {
        self.0.put(name, len, content)
    }

    fn put_if_absent(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.0.put_if_absent(name, bytes)
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        self.0.get(name, range)
    }

    fn list(&self, folder: &str) -> io::Result<Vec<BucketEntry>> {
        Ok(self.0.list(folder)?.into_iter().filter(|entry| entry.name != "000002").collect())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.0.delete(name)
    }
}

#[test]
fn short_listings_hide_no_generation_in_a_folder_without_an_end_mark() {
    let env = SimEnv::new();
    let (db, bucket) = (builder(&env).open("store").unwrap(), SimBucket::new(&env, 0));
    (0..2).for_each(|_| drop(db.backup(bucket.place()).unwrap()));
    bucket.delete("generations/zz-end").unwrap();
    assert_eq!(opened(&env, &bucket).numbers().unwrap(), [1, 2]);
    let backups = Backups::open_in(Arc::new(env), BackupPlace::bucket(Arc::new(CutShort(bucket)))).unwrap();
    assert!(backups.restore(None, "restored").is_err_and(|error| error.to_string().contains("end early")));
}

#[test]
fn no_failed_call_of_an_opening_or_a_backup_hides_a_rollback() {
    for call in 0..200 {
        let first = with_writes(1);
        let env = first.env.kill();
        first.put("waited for").unwrap();
        env.fail_at(env.calls() + call, esker::testing::Fault::Io);
        let run = || {
            let db = builder(&env).open("store")?;
            db.put("a", "v").and_then(|()| db.put("b", "v"))?;
            db.backup(first.bucket.place())
        };
        run().or_else(|_| run()).unwrap();
        assert!(has_rivals(&first), "call {call}");
    }
}
