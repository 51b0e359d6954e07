//! Generations in a bucket.

use super::{Contents, builder, contents, restored, write_day};
use esker::env::Env;
use esker::layers::{BackupSource, ClusterBackup};
use esker::testing::SimEnv;
use esker::tools::{Backups, Bucket};
use esker::{Db, Error};
use esker_tests::bucket::{SimBucket, Weather};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Once};
use std::time::Duration;

pub(super) fn opened(env: &SimEnv, bucket: &SimBucket) -> Backups {
    Backups::open_in(Arc::new(env.clone()), bucket.place()).unwrap()
}

fn from_bucket(env: &SimEnv, bucket: &SimBucket) -> Contents {
    opened(env, bucket).restore(None, "restored").unwrap();
    let found = contents(&builder(env).open("restored").unwrap());
    env.remove_dir_all("restored".as_ref()).unwrap();
    found
}

/// A store with so many tables, and an empty bucket.
fn filled(days: u8) -> (SimEnv, Db, SimBucket) {
    let env = SimEnv::new();
    let db = builder(&env).open("store").unwrap();
    db.pause_compaction().unwrap();
    (1..=days).for_each(|day| write_day(&db, day));
    let bucket = SimBucket::new(&env, 0);
    (env, db, bucket)
}

#[test]
fn a_bucket_and_a_directory_can_be_copied_to_each_other() {
    let (env, db, bucket) = filled(2);
    db.backup(bucket.place()).unwrap();
    for (name, bytes) in bucket.objects("") {
        let path = Path::new("backups").join(name);
        env.create_dir_all(path.parent().unwrap()).and_then(|()| env.write_file(&path, &bytes)).unwrap();
    }
    assert!(restored(&env, None) == contents(&db));

    write_day(&db, 3);
    let (report, other) = (db.backup("backups").unwrap(), SimBucket::new(&env, 0));
    assert!(report.generation.number == 2 && report.copied_files < report.generation.files);
    for (path, len) in env.files() {
        if let Some(name) = path.strip_prefix("/backups/") {
            other.put(name, len, &mut &env.read_file(&path).unwrap()[..]).unwrap();
        }
    }
    assert!(from_bucket(&env, &other) == contents(&db));
    assert_eq!(opened(&env, &other).verify(None).unwrap().intact, [1, 2]);
    assert!(contents(&opened(&env, &other).open_node(2, "", Db::builder()).unwrap()) == contents(&db));
}

#[test]
fn a_backup_sends_only_what_is_new_and_shows_its_progress() {
    let (_env, db, bucket) = filled(5);
    let shown = Arc::new(AtomicU64::new(0));
    let counted = shown.clone();
    let first =
        db.backup(bucket.place().on_progress(move |bytes| _ = counted.fetch_add(bytes, Relaxed))).unwrap();
    assert_eq!(shown.load(Relaxed), first.generation.bytes);
    db.put("one", "more").unwrap();
    let second = db.backup(bucket.place()).unwrap();
    assert!(second.copied_bytes < first.copied_bytes / 5, "{first:?} {second:?}");
    // Only the last catalog comes back.
    assert_eq!(
        bucket.traffic().bytes_out,
        bucket.objects("generations/000001").into_values().flatten().count() as u64
    );
    assert!(bucket.objects("busy/").is_empty());
}

#[test]
fn an_interrupted_transfer_goes_on() {
    let (env, db, bucket) = filled(20);
    bucket.set_weather(Weather::AwayAfter(25));
    assert!(matches!(db.backup(bucket.place()), Err(Error::Io { .. })));
    bucket.set_weather(Weather::Calm);
    let (sent, report) = (bucket.objects("files/").len() as u64, db.backup(bucket.place()).unwrap());
    assert!(sent >= 10 && report.copied_files == report.generation.files - sent, "{sent} {report:?}");

    let backups = opened(&env, &bucket);
    bucket.set_weather(Weather::AwayAfter(15));
    assert!(matches!(backups.restore(None, "restored"), Err(Error::Io { .. })));
    assert!(builder(&env).open("restored").is_err());
    // One of the files that have come is damaged meanwhile.
    let tables = super::files(&env, "/restored/", ".sst");
    env.flip(&tables[0], 10, 1).unwrap();
    bucket.set_weather(Weather::Calm);
    let before = bucket.traffic().requests;
    assert!(from_bucket(&env, &bucket) == contents(&db));
    assert!(tables.len() >= 10 && bucket.traffic().requests - before < report.generation.files);
}

#[test]
fn an_interrupted_removal_and_an_interrupted_backup_block_no_backup() {
    for requests in 0.. {
        let (env, db, bucket) = filled(2);
        db.backup(bucket.place())
            .and_then(|_| db.compact(..))
            .and_then(|()| db.backup(bucket.place()))
            .unwrap();
        let backups = opened(&env, &bucket);
        bucket.set_weather(Weather::AwayAfter(requests));
        let is_done = backups.keep_newest(1).and_then(|_| db.backup(bucket.place())).is_ok();
        bucket.set_weather(Weather::Calm);
        write_day(&db, 3);
        let newest = db.backup(bucket.place()).unwrap().generation;
        assert!(from_bucket(&env, &bucket) == contents(&db));

        env.advance(Duration::from_secs(61 * 60));
        backups.keep_newest(1).unwrap();
        assert_eq!((bucket.objects("files/").len() as u64, bucket.objects("busy/").len()), (newest.files, 0));
        assert_eq!(bucket.incomplete(), None);
        if is_done {
            return;
        }
    }
}

#[test]
fn a_backup_needs_no_file_that_an_interrupted_removal_may_still_delete() {
    let (env, db, bucket) = filled(2);
    db.backup(bucket.place()).unwrap();
    let listed = Vec::from_iter(bucket.objects("files/").into_keys());
    let notice = listed.join("\n");
    bucket.put("busy/removal-1", notice.len() as u64, &mut notice.as_bytes()).unwrap();
    bucket.delete("generations/000001").unwrap();
    db.backup(bucket.place()).unwrap();
    listed.iter().for_each(|name| bucket.delete(name).unwrap());
    assert!(from_bucket(&env, &bucket) == contents(&db));
}

#[test]
fn a_slow_backup_gives_way_to_a_later_one_that_has_finished() {
    let (env, db, bucket) = filled(1);
    let (once, store, place) = (Once::new(), db.clone(), bucket.place());
    let slow = bucket.place().on_progress(move |_| {
        once.call_once(|| drop(store.put("later", "v").and_then(|()| store.backup(place.clone())).unwrap()));
    });
    assert!(db.backup(slow).is_err_and(|error| error.to_string().contains("use its generation 1")));
    assert!(from_bucket(&env, &bucket) == contents(&db));
}

#[test]
fn a_generation_that_is_removed_during_a_check_is_no_damage() {
    let (env, db, bucket) = filled(2);
    for _ in 0..3 {
        db.backup(bucket.place()).unwrap();
        write_day(&db, 7);
        db.compact(..).unwrap();
    }
    let (once, other) = (Once::new(), opened(&env, &bucket));
    let place = bucket.place().on_progress(move |_| once.call_once(|| drop(other.keep_newest(1).unwrap())));
    let check = Backups::open_in(Arc::new(env), place).unwrap().verify(None).unwrap();
    assert!(check.intact == [3] && check.is_intact() && check.problems.is_empty(), "{check:?}");
}

#[test]
fn a_generation_that_is_removed_during_another_removal_is_no_damage() {
    let (env, db, bucket) = filled(2);
    for _ in 0..3 {
        db.backup(bucket.place()).unwrap();
        write_day(&db, 7);
        db.compact(..).unwrap();
    }
    let (once, other) = (Once::new(), opened(&env, &bucket));
    let place = bucket.place_with(move |folder| {
        if folder == "files" {
            once.call_once(|| other.remove(2).unwrap());
        }
    });
    assert_eq!(Backups::open_in(Arc::new(env.clone()), place).unwrap().keep_newest(2).unwrap(), [1]);
    assert_eq!(opened(&env, &bucket).verify(None).unwrap().intact, [3]);
}

#[test]
fn a_damaged_catalog_that_may_hide_a_later_state_is_not_passed_over() {
    let (env, db, bucket) = filled(1);
    (0..2).for_each(|_| drop(db.backup(bucket.place()).unwrap()));
    bucket.put("generations/000001", 3, &mut &b"bad"[..]).unwrap();
    let backups = opened(&env, &bucket);
    assert!(backups.restore(None, "restored").unwrap_err().is_corruption());
    backups.restore(Some(2), "restored").unwrap();
    assert!(contents(&builder(&env).open("restored").unwrap()) == contents(&db));
}

/// The checkpoint of a node in a directory.
struct Node<'a>(&'a Path);

impl BackupSource for Node<'_> {
    fn files(&self) -> Vec<(String, u64)> {
        let entries = std::fs::read_dir(self.0).unwrap().map(Result::unwrap);
        let files =
            entries.map(|file| (file.file_name().into_string().unwrap(), file.metadata().unwrap().len()));
        files.filter(|(name, _)| name != "LOCK").collect()
    }

    fn read(&self, name: &str, offset: u64, len: usize) -> std::io::Result<Vec<u8>> {
        Ok(std::fs::read(self.0.join(name))?[offset as usize..][..len].to_vec())
    }
}

#[test]
fn a_whole_backup_of_a_cluster_gives_way_to_no_partial_one() {
    let dir = tempfile::tempdir().unwrap();
    let (db, checkpoint) = (Db::open(dir.path().join("store")).unwrap(), dir.path().join("checkpoint"));
    db.put("k", "v").unwrap();
    db.checkpoint(&checkpoint).unwrap();
    for (is_slow_partial, is_later_partial, gives_way) in
        [(false, false, true), (false, true, false), (true, false, true), (true, true, true)]
    {
        let bucket = SimBucket::new(&SimEnv::new(), 0);
        let [slow, later] = [(); 2].map(|()| {
            let backup = ClusterBackup::begin(bucket.place()).unwrap();
            backup.add_node("a", &Node(&checkpoint)).map(|()| backup).unwrap()
        });
        later.complete(7, 2000, is_later_partial, "").unwrap();
        match slow.complete(7, 1000, is_slow_partial, "") {
            Ok(report) => assert!(!gives_way && report.generation.number == 2),
            Err(error) => assert!(gives_way && error.to_string().contains("use its generation 1"), "{error}"),
        }
    }
}

#[test]
fn a_url_is_never_taken_for_a_new_directory() {
    let (env, db, _) = filled(1);
    for url in ["s3://backups/shop", "S3:/backups", " gs://backups"] {
        assert!(db.backup(url).is_err_and(|error| error.to_string().contains("looks like a URL")), "{url}");
    }
    // An earlier release may have made it.
    env.create_dir_all("s3:/old".as_ref()).unwrap();
    ["s3://old", "./s3:/new"].into_iter().for_each(|path| drop(db.backup(path).unwrap()));
}

#[test]
fn a_bucket_that_will_not_do_is_refused() {
    let (env, db, bucket) = filled(1);
    let refusal = || db.backup(bucket.place()).unwrap_err().to_string();
    let none = Backups::open_in(Arc::new(env.clone()), bucket.place()).unwrap_err();
    assert!(none.to_string().contains("sim://bucket has no file ESKER-BACKUPS"), "{none}");
    bucket.put("photos/cat", 0, &mut std::io::empty()).unwrap();
    assert!(refusal().contains("it holds `photos`"));
    bucket.delete("photos/cat").unwrap();
    bucket.set_weather(Weather::IgnoresConditions);
    assert!(refusal().contains("ignores conditional puts") && bucket.objects("files/").is_empty());
}

#[test]
fn damage_in_a_bucket_is_found_but_an_absent_bucket_is_no_damage() {
    let changes: [fn(&mut Vec<u8>); 3] = [|bytes| bytes[9] ^= 1, |bytes| bytes.truncate(9), Vec::clear];
    for change in changes {
        let (env, db, bucket) = filled(1);
        db.backup(bucket.place()).unwrap();
        let (name, mut bytes) =
            bucket.objects("files/").into_iter().find(|(name, _)| name.contains(".sst")).unwrap();
        change(&mut bytes);
        bucket.delete(&name).unwrap();
        if !bytes.is_empty() {
            bucket.put(&name, bytes.len() as u64, &mut &bytes[..]).unwrap();
        }
        let backups = opened(&env, &bucket);
        assert!(backups.restore(None, "restored").unwrap_err().is_corruption());
        let check = backups.verify(None).unwrap();
        assert!(check.damaged == [1] && check.problems[0].to_string().contains(&name), "{check:?}");
        bucket.set_weather(Weather::AwayAfter(4));
        assert!(matches!(backups.verify(None), Err(Error::Io { .. })));
    }
}
