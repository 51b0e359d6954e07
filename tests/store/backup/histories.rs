//! A restore follows a line of descent, and says what it may lack.

use super::backed::{Backed, HOUR};
use super::{backups, builder};
use esker::env::Env;
use esker::testing::{CrashMode, SimEnv};
use esker::tools::{Backups, Bucket, ContinuousOptions, RestoreWarning, Restored, Until};
use esker::{Db, Durability, Error};
use esker_tests::bucket::Weather;
use std::sync::Arc;

const YEARS: i64 = 300_000_000_000;

pub(super) fn with_writes(count: u64) -> Backed {
    let backed = Backed::new(ContinuousOptions::new());
    (0..count).for_each(|key| backed.put(&key.to_string()).unwrap());
    backed
}

/// A store on another machine that is restored from `parent`, and has its first generation.
fn child_of(parent: &Backed, until: Until) -> Backed {
    let env = SimEnv::new();
    env.advance(HOUR);
    let backups = Backups::open_in(Arc::new(env.clone()), parent.bucket.place()).unwrap();
    backups.accept_loss(true).restore_until(None, until, builder(&env), "store").unwrap();
    let child = Backed::start(env, &parent.bucket, ContinuousOptions::new());
    child.wait();
    child
}

pub(super) fn has_rivals(backed: &Backed) -> bool {
    matches!(backed.report(Until::End), Err(Error::Invalid { option: "history", .. }))
}

/// What a restore gives that accepts losses. Checks that any other fails for each warning but `LeftOut`.
pub(super) fn result(backed: &Backed, until: Until) -> (u64, Vec<RestoreWarning>) {
    let Restored { seqno, warnings, .. } = backed.report(until).unwrap();
    let has_loss = warnings.iter().any(|warning| !matches!(warning, RestoreWarning::LeftOut { .. }));
    assert_eq!(backed.is_lossy(until), has_loss, "{warnings:?}");
    (seqno, warnings)
}

#[test]
fn a_store_that_starts_empty_is_a_rival_and_knows_it() {
    let lost = with_writes(3);
    let empty = Backed::start(SimEnv::new(), &lost.bucket, ContinuousOptions::new());
    empty.wait();
    assert!(has_rivals(&empty));
    assert_eq!(empty.db.stats().backup.unwrap().rivals, [1]);
    let [old, new] = &empty.backups().histories().unwrap()[..] else { panic!() };
    assert!(old.spans[0].seqnos == (0..=3) && new.spans[0].seqnos == (0..=0) && old.bytes > new.bytes);
    assert_eq!(empty.backups().restore_history(1, Until::End, builder(&empty.env), "old").unwrap().seqno, 3);

    empty.backups().remove(1).unwrap();
    empty.env.advance(HOUR);
    empty.wait();
    assert!(!has_rivals(&empty) && empty.db.stats().backup.unwrap().rivals.is_empty());
}

#[test]
fn a_restored_store_replaces_its_parent_until_that_writes_on() {
    let parent = with_writes(3);
    let child = child_of(&parent, Until::End);
    child.put("own").unwrap();
    assert_eq!(result(&child, Until::End), (4, vec![]));
    assert_eq!(result(&child, Until::Seqno(2)), (2, vec![]));
    assert_eq!(result(&child, parent.now()), (3, vec![]));
    assert!(child.db.stats().backup.unwrap().rivals.is_empty());
    parent.put("later").unwrap();
    assert!(has_rivals(&child));
}

#[test]
fn a_moment_may_lie_among_the_writes_before_the_first_generation_of_a_child() {
    let (parent, env) = (with_writes(3), SimEnv::new());
    env.advance(HOUR);
    let backups = Backups::open_in(Arc::new(env.clone()), parent.bucket.place()).unwrap();
    backups.restore(None, "store").unwrap();
    builder(&env).open("store").unwrap().put("without a backup", "v").unwrap();
    env.advance(HOUR);
    let child = Backed::start(env, &parent.bucket, ContinuousOptions::new());
    child.wait();
    parent.env.advance(HOUR + HOUR / 2);
    assert_eq!(result(&child, parent.now()), (3, vec![RestoreWarning::BeginsLater { history: 2 }]));
}

#[test]
fn a_store_that_goes_back_over_earlier_restores_replaces_the_last_one() {
    let mut last = with_writes(3);
    for key in ["second", "third"] {
        last = child_of(&last, Until::End);
        last.put(key).unwrap();
    }
    let back = child_of(&last, Until::Seqno(2));
    back.put("own").unwrap();
    assert_eq!(
        result(&back, Until::End),
        (3, vec![RestoreWarning::LeftOut { history: 3, first: 3, last: 5 }])
    );
    assert_eq!(result(&back, Until::Seqno(1)), (1, vec![]));
    last.put("still running").unwrap();
    assert!(has_rivals(&back));
}

#[test]
fn a_loss_that_was_accepted_does_not_fail_later_restores() {
    let parent = with_writes(3);
    parent.env.advance(HOUR / 60);
    parent.wait();
    parent.bucket.delete(&parent.bucket.objects("trails/").pop_last().unwrap().0).unwrap();
    assert!(parent.is_lossy(Until::End));
    let child = child_of(&parent, Until::End);
    assert!(!child.is_lossy(Until::End));
    let lost = RestoreWarning::LostLog { history: 1, first: 3, last: 3 };
    assert_eq!(child.report(Until::End).unwrap().warnings, [lost]);
}

#[test]
#[cfg(unix)]
fn stores_and_their_copies_are_private() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let [store, backups, checkpoint, restored] =
        ["store", "backups", "checkpoint", "restored"].map(|name| dir.path().join(name));
    let db = Db::open(&store).unwrap();
    db.backup(&backups).and_then(|_| db.checkpoint(&checkpoint)).unwrap();
    Backups::open(&backups).unwrap().restore(None, &restored).unwrap();
    for path in [store, backups, checkpoint, restored] {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
    }
}

#[test]
fn an_idle_store_that_still_runs_is_a_rival_of_its_copy() {
    let original = with_writes(3);
    child_of(&original, Until::End).put("drill").unwrap();
    for _ in 0..3 {
        original.env.advance(HOUR / 12);
        original.wait();
        assert!(has_rivals(&original));
    }
    assert_eq!(original.backups().numbers().unwrap(), [1, 2, 3]);
}

#[test]
fn writes_that_an_earlier_restore_has_left_out_are_named() {
    let child = child_of(&with_writes(5), Until::Seqno(2));
    let left_out = vec![RestoreWarning::LeftOut { history: 1, first: 3, last: 5 }];
    assert!(left_out[0].to_string().contains("`--history 1`"), "{}", left_out[0]);
    assert_eq!(result(&child, Until::End), (2, left_out.clone()));
    assert_eq!(child.backups().restore(None, "plain").unwrap().warnings, left_out);
}

#[test]
fn a_disk_that_is_rolled_back_makes_a_rival_even_if_its_store_gets_further() {
    let first = with_writes(1);
    let snapshot = first.env.kill();
    first.put("waited for").unwrap();
    let second = Backed::start(snapshot, &first.bucket, ContinuousOptions::new());
    (0..5).for_each(|key| second.db.put([key], "v").unwrap());
    let third = Backed::start(second.env.kill(), &first.bucket, ContinuousOptions::new());
    third.db.backup("elsewhere").unwrap();
    third.wait();
    assert!(third.db.seqno() == 6 && has_rivals(&third));
}

#[test]
fn a_power_loss_after_a_backup_by_another_process_is_no_rollback() {
    for is_by_checkpoint in [false, true] {
        let env = SimEnv::new();
        let db = builder(&env).durability(Durability::Buffered).open("store").unwrap();
        db.put("unsynced", "v").unwrap();
        let mut source = builder(&env).open_reader("store").unwrap();
        if is_by_checkpoint {
            source.checkpoint("checkpoint").unwrap();
            source = builder(&env).read_only(true).open("checkpoint").unwrap();
        }
        assert_eq!(source.backup_for("store", "backups").unwrap().generation.seqno, 1);

        let env = env.power_loss(CrashMode::LoseAll);
        let db = builder(&env).open("store").unwrap();
        assert!(db.contains_key("unsynced").unwrap());
        db.put("later", "v").and_then(|()| db.backup("backups")).unwrap();
        assert_eq!(backups(&env).restore(None, "restored").unwrap().seqno, 2);
    }
}

#[test]
fn a_store_that_has_moved_to_another_disk_goes_on_from_its_backups() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let write_and_back_up = |name| {
        let db = Db::open(path(name)).unwrap();
        db.put(name, "v").and_then(|()| db.backup(path("backups"))).unwrap();
    };
    (0..2).for_each(|_| write_and_back_up("old"));
    super::identities::copy(&path("old"), &path("new"));
    write_and_back_up("new");
    let restored = Backups::open(path("backups")).unwrap().restore(None, path("restored")).unwrap();
    assert!(restored.seqno == 3 && restored.parent.is_some() && restored.warnings.is_empty());
}

#[test]
fn a_clock_that_has_jumped_is_passed_over_or_named() {
    for error in [YEARS, HOUR.as_millis() as i64, -YEARS] {
        let backed = with_writes(1);
        let before = backed.now();
        backed.put("mistake").unwrap();
        backed.env.set_clock_error(error);
        backed.put("during").unwrap();
        backed.env.set_clock_error(0);
        backed.put("after").unwrap();
        assert_eq!(backed.report(backed.now()).unwrap().seqno, 4);
        let (seqno, warnings) = result(&backed, before);
        assert!(
            seqno == 1 && (error > 0 || warnings == [RestoreWarning::ClockJumped { last: 4 }]),
            "{error}"
        );
    }
    let backed = with_writes(1);
    backed.env.set_clock_error(YEARS);
    backed.put("last").unwrap();
    backed.env.set_clock_error(0);
    assert_eq!(result(&backed, backed.now()), (1, vec![RestoreWarning::ClockJumped { last: 2 }]));
}

#[test]
fn a_moment_without_log_is_named() {
    let backed = with_writes(1);
    backed.db.ingest(|writer| writer.put("ingested", "v")).unwrap();
    backed.env.advance(HOUR / 60);
    let between = backed.now();
    backed.put("after").unwrap();
    assert_eq!(result(&backed, between), (1, vec![RestoreWarning::Gap { first: 2, last: 3 }]));
    assert_eq!(result(&backed, Until::Seqno(9)), (3, vec![RestoreWarning::Gap { first: 4, last: 9 }]));
    let spans = backed.backups().histories().unwrap().remove(0).spans;
    assert!(spans.into_iter().map(|span| span.seqnos).eq([0..=1, 3..=3]));

    backed.put("last").unwrap();
    backed.bucket.delete("generations/000002").unwrap();
    assert_eq!(result(&backed, Until::End), (1, vec![RestoreWarning::LogWithoutGeneration { last: 4 }]));
    let orphaned_log = || backed.backups().verify(None).unwrap().orphaned_log;
    assert_eq!(orphaned_log(), Some(RestoreWarning::LogWithoutGeneration { last: 4 }));
    backed.wait();
    assert_eq!(orphaned_log(), None);
}

#[test]
fn a_single_backup_does_not_stand_for_the_pruned_log_of_its_millisecond() {
    let backed = with_writes(1);
    backed.db.backup(backed.bucket.place()).unwrap();
    let moment = backed.now();
    backed.db.put("in the same millisecond", "v").unwrap();
    backed.wait();
    backed.env.advance(HOUR / 60);
    backed.db.ingest(|writer| writer.put("ingested", "v")).unwrap();
    backed.wait();
    backed.backups().remove(1).unwrap();
    assert_eq!(result(&backed, moment), (1, vec![RestoreWarning::Gap { first: 2, last: 3 }]));
}

#[test]
fn log_without_a_generation_is_named_after_a_clock_was_ahead() {
    let child = child_of(&with_writes(1), Until::End);
    child.env.set_clock_error(YEARS);
    child.put("ahead").unwrap();
    child.env.set_clock_error(0);
    child.db.ingest(|writer| writer.put("ingested", "v")).unwrap();
    ["after", "last"].into_iter().for_each(|key| child.put(key).unwrap());
    child.bucket.delete("generations/000003").unwrap();
    assert_eq!(result(&child, Until::End), (2, vec![RestoreWarning::LogWithoutGeneration { last: 5 }]));
}

#[test]
fn listings_that_end_early_shorten_no_restore_and_remove_nothing() {
    let backed = with_writes(3);
    (0..2).for_each(|_| drop(backed.db.backup(backed.bucket.place()).unwrap()));
    let (backups, before) = (backed.backups(), backed.bucket.objects(""));
    backed.bucket.set_weather(Weather::BadListings(1));
    assert!(backups.restore(None, "restored").is_err_and(|error| error.to_string().contains("end early")));
    assert!(backups.keep_newest(1).is_err() && backups.remove(2).is_err());
    assert!(backed.bucket.objects("") == before);
}

#[test]
fn a_restore_needs_about_the_space_of_its_store() {
    const LIVE: u64 = 200_000;
    let backed = with_writes(0);
    let mut random = esker::layers::random::Random::new(1);
    for _ in 0..40 {
        (0..200u8).for_each(|key| backed.db.put([key], random.bytes(1000)).unwrap());
        backed.wait();
    }
    let env = SimEnv::new();
    env.set_capacity(Some(15 * LIVE));
    let backups = Backups::open_in(Arc::new(env.clone()), backed.bucket.place()).unwrap();
    assert_eq!(backups.restore_until(None, Until::End, builder(&env), "store").unwrap().seqno, 8000);
    assert!(env.used_space() < 3 * LIVE, "{:?}", env.files());
}

#[test]
fn a_reader_of_changes_learns_that_its_position_is_of_another_history() {
    let env = SimEnv::new();
    let db = builder(&env).open("store").unwrap();
    db.backup("backups").unwrap();
    let first = db.keep_changes("search").unwrap();
    db.put("read", "v").and_then(|()| db.backup("backups")).unwrap();
    let next = db.changes(first).unwrap().try_next().unwrap().unwrap().next;
    let is_gone =
        |db: &Db, position| matches!(db.resume_changes("search", position), Err(Error::ChangesGone { .. }));
    for generation in [1, 2] {
        backups(&env).restore(Some(generation), "restored").unwrap();
        let restored = builder(&env).open("restored").unwrap();
        (0..3).for_each(|key| restored.put([key], "v").unwrap());
        assert!(is_gone(&restored, next) && !is_gone(&db, next));
        restored.close().unwrap();
        env.remove_dir_all("restored".as_ref()).unwrap();
    }
    db.release_changes("search").and_then(|_| db.keep_changes("search")).unwrap();
    assert!(is_gone(&db, first));
}

#[test]
fn a_repaired_store_does_not_take_the_place_of_its_backups() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let run = |key| {
        let db = Db::open(path("store")).unwrap();
        let backup = db.back_up_continuously(path("backups"), ContinuousOptions::new()).unwrap();
        db.put(key, "v").and_then(|()| db.flush()).and_then(|()| backup.finish(HOUR)).unwrap();
    };
    run("lost");
    let files = std::fs::read_dir(path("store")).unwrap().map(|file| file.unwrap().path());
    files
        .filter(|file| file.extension().is_some_and(|kind| kind == "sst"))
        .try_for_each(std::fs::remove_file)
        .unwrap();
    esker::tools::repair(path("store"), esker::tools::RepairOptions::new()).unwrap();
    run("later");
    run("last");
    let histories = Backups::open(path("backups")).unwrap().histories().unwrap();
    assert!(histories.len() == 2 && !histories[0].is_replaced, "{histories:?}");
}

#[test]
fn files_whose_catalogs_are_missing_outlast_the_start_of_another_store() {
    let lost = with_writes(3);
    let (name, catalog) = lost.bucket.objects("generations/").pop_first().unwrap();
    lost.bucket.delete(&name).unwrap();
    let empty = Backed::start(SimEnv::new(), &lost.bucket, ContinuousOptions::new());
    empty.env.advance(HOUR);
    empty.wait();
    assert_eq!(result(&empty, Until::End), (0, vec![RestoreWarning::LogWithoutGeneration { last: 3 }]));
    lost.bucket.put(&name, catalog.len() as u64, &mut &catalog[..]).unwrap();
    assert_eq!(result(&lost, Until::End), (3, vec![]));
}

#[test]
fn a_restored_store_whose_clock_is_behind_its_parent_is_named() {
    let parent = with_writes(1);
    parent.env.advance(2 * HOUR);
    let before = parent.now();
    parent.put("mistake").unwrap();
    child_of(&parent, Until::End);
    assert_eq!(result(&parent, before), (2, vec![RestoreWarning::ClockJumped { last: 2 }]));
}

#[test]
fn the_last_state_does_not_replace_an_interrupted_restore_of_a_chosen_one() {
    let backed = with_writes(3);
    let restore = |until| backed.backups().restore_until(None, until, builder(&backed.env), "restored");
    let (name, bytes) = backed.bucket.objects("files/").pop_first().unwrap();
    backed.bucket.delete(&name).unwrap();
    for until in [Until::End, Until::Seqno(1)] {
        assert!(restore(until).unwrap_err().is_corruption());
    }
    backed.bucket.put(&name, bytes.len() as u64, &mut &bytes[..]).unwrap();
    assert!(matches!(restore(Until::End), Err(Error::NotEmpty { .. })));
    assert!(matches!(builder(&backed.env).open("restored"), Err(Error::NotEmpty { .. })));
    assert_eq!(restore(Until::Seqno(1)).unwrap().seqno, 1);
}
