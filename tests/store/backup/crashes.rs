//! The power fails, the process is killed, or the device fails, at every call of a backup, a removal and a
//! restore.

use super::{Contents, backups, builder, contents, files, restored, write_day};
use esker::operator::Append;
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::tools::Backups;
use esker::{Db, Error, KeyspaceOptions, Result, Writable};
use esker_test_depth::by_depth;
use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Runs `work` once for each of its calls and each fault, and lets `check` look at each disk that a crash can
/// then leave. `check` also learns whether the work has succeeded.
pub(super) fn fail_everywhere<T>(
    prepare: impl Fn(&SimEnv) -> T,
    work: impl Fn(&T) -> Result<()>,
    check: impl Fn(&SimEnv, bool),
) {
    for fault in [Fault::Stop, Fault::Io, Fault::NoSpace] {
        for at in (0..).step_by(by_depth(7, 1)) {
            let env = SimEnv::new();
            let prepared = prepare(&env);
            let number = env.calls() + at;
            env.fail_at(number, fault);
            let has_succeeded = work(&prepared).is_ok();
            let is_past_the_end = env.calls() <= number;
            println!("{fault:?} at call {at}");
            if fault == Fault::Stop {
                let modes = [
                    CrashMode::LoseAll,
                    CrashMode::Subset(at),
                    CrashMode::Subset(!at),
                    CrashMode::TornLast(at),
                ];
                modes.into_iter().for_each(|mode| check(&env.power_loss(mode), has_succeeded));
            }
            if env.is_stopped() || env.faults_fired() > 0 {
                check(&env.kill(), has_succeeded);
            }
            if is_past_the_end {
                assert!(has_succeeded && at > 10);
                break;
            }
        }
    }
}

/// Like `write_day`, with two transactions that write operands and entries that expire. One reaches the
/// tables, and one stays in the log. The contents show an operand that is lost or applied twice, and an
/// expired entry that comes back.
fn write_mixed_day(db: &Db, day: u8) {
    let merged =
        db.keyspace_or_create("merged", KeyspaceOptions::new().merge_operator(Arc::new(Append))).unwrap();
    let transact = |part: u8| {
        db.transaction(|tx| {
            tx.keyspace(&merged).merge("parts", [day, part])?;
            tx.put_expiring([b'e', day, part], "alive", Duration::from_secs(3600))?;
            tx.put_expiring([day, part], "expired", SystemTime::UNIX_EPOCH + Duration::from_millis(1))
        })
    };
    transact(0).unwrap();
    write_day(db, day);
    transact(1).unwrap();
}

/// Backs up a store after each of `days` days. Returns what the generations have.
fn back_up_days(env: &SimEnv, days: u8) -> Vec<Contents> {
    let db = builder(env).open("store").unwrap();
    let back_up = |day| {
        write_mixed_day(&db, day);
        db.backup("backups").unwrap();
        contents(&db)
    };
    (1..=days).map(back_up).collect()
}

#[test]
fn an_interrupted_backup_leaves_the_last_complete_generation() {
    let days = back_up_days(&SimEnv::new(), 2);
    for earlier in [0, 1] {
        let strangers = Cell::new(0);
        let prepare = |env: &SimEnv| {
            back_up_days(env, earlier);
            let db = builder(env).open("store").unwrap();
            write_mixed_day(&db, earlier + 1);
            db
        };
        let check = |env: &SimEnv, has_succeeded: bool| {
            let found = Backups::open_in(Arc::new(env.clone()), "backups")
                .map_or(0, |all| all.numbers().unwrap().len());
            assert!(found == usize::from(earlier) + 1 || (found == usize::from(earlier) && !has_succeeded));
            assert!(found == 0 || restored(env, None) == days[found - 1]);
            // The next backup works, is durable, and leaves nothing of the interrupted one.
            let db = builder(env).open("store").unwrap();
            let generation = db.backup("backups").unwrap().generation;
            assert!(
                files(env, "/backups/incoming/", "").is_empty() && files(env, "/backups/", ".tmp").is_empty()
            );
            let env = &env.power_loss(CrashMode::LoseAll);
            assert_eq!(backups(env).verify(None).unwrap().intact.len(), found + 1);
            assert!(restored(env, None) == contents(&db));
            backups(env).keep_newest(1).unwrap();
            for other in
                backups(env).numbers().unwrap().into_iter().filter(|other| *other != generation.number)
            {
                strangers.set(strangers.get() + 1);
                backups(env).remove(other).unwrap();
            }
            assert_eq!(files(env, "/backups/files/", "").len() as u64, generation.files);
        };
        fail_everywhere(prepare, |db| db.backup("backups").map(drop), check);
        // The store loses its identity only if one of the few calls that read or first write it returns an
        // error.
        assert!(strangers.get() <= 12, "{strangers:?}");
    }
}

#[test]
fn an_interrupted_removal_leaves_only_complete_generations() {
    let days = back_up_days(&SimEnv::new(), 3);
    let prepare = |env: &SimEnv| {
        back_up_days(env, 3);
        backups(env)
    };
    let check = |env: &SimEnv, has_succeeded: bool| {
        let numbers = backups(env).numbers().unwrap();
        assert!(numbers.last() == Some(&3) && (numbers.len() == 1 || !has_succeeded));
        assert!(numbers.into_iter().all(|number| restored(env, Some(number)) == days[number as usize - 1]));
    };
    fail_everywhere(prepare, |backups| backups.keep_newest(1).map(drop), check);
}

#[test]
fn an_interrupted_restore_is_never_opened_and_can_be_repeated() {
    let expected = back_up_days(&SimEnv::new(), 2).pop().unwrap();
    let prepare = |env: &SimEnv| {
        back_up_days(env, 2);
        backups(env)
    };
    let check =
        |env: &SimEnv, has_succeeded: bool| match builder(env).create_if_missing(false).open("restored") {
            Ok(db) => assert!(contents(&db) == expected),
            Err(error) => {
                assert!(
                    !has_succeeded && matches!(error, Error::NoStore { .. } | Error::NotEmpty { .. }),
                    "{error}"
                );
                assert!(restored(env, None) == expected);
            }
        };
    fail_everywhere(prepare, |backups| backups.restore(None, "restored").map(drop), check);
}

/// Such a store gets new data. If it later lost its file CURRENT, the next restore would take that data for
/// its own leftovers.
#[test]
fn a_restored_store_never_keeps_the_mark_of_an_unfinished_restore() {
    let prepare = |env: &SimEnv| {
        back_up_days(env, 1);
        backups(env)
    };
    let check = |env: &SimEnv, _| {
        let has = |name| env.read_file(format!("restored/{name}")).is_ok();
        if has("unfinished-restore") {
            let options = esker::tools::RepairOptions::new().env(std::sync::Arc::new(env.clone()));
            assert!(esker::tools::repair("restored", options).is_err(), "half of a store was repaired");
        }
        assert!(!(has("CURRENT") && has("unfinished-restore")));
    };
    fail_everywhere(prepare, |backups| backups.restore(None, "restored").map(drop), check);
}
