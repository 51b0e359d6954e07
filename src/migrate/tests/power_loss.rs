//! Cuts the power, kills the process or fails the device at every call of an import, an export, a take-over
//! and a replacement.

use super::*;
use crate::directory::Directory;
use crate::in_place::replace_on;
use crate::{Mode, OldBatches, finish_replacement_in, remove_old_logs, take_over};
use esker::Error;
use esker::testing::{CrashMode, Fault};
use esker_test_depth::by_depth;
use std::path::Path;

const ALL: &str = "a b c z";
const LEVELS: &[u8] = b"[CFOptions \"default\"]\nnum_levels=3\n";

/// Runs `work` on copies of a disk, with a power loss at each call. Quick runs try the other faults only at
/// some calls. `check` gets what is left, and whether the work had succeeded.
fn at_every_call(start: &SimEnv, work: impl Fn(&SimEnv) -> Result<()>, check: impl Fn(&SimEnv, bool)) {
    let whole = start.kill();
    whole.start_trace();
    work(&whole).unwrap();
    check(&whole.power_loss(CrashMode::LoseAll), true);
    for call in whole.trace() {
        for fault in [Fault::Stop, Fault::Io, Fault::NoSpace].into_iter().filter(|fault| fault.meets(call.op))
        {
            if fault != Fault::Stop && !call.number.is_multiple_of(by_depth(5, 1)) {
                continue;
            }
            let env = start.kill();
            env.fail_at(call.number, fault);
            let has_succeeded = work(&env).is_ok();
            let mut modes = vec![CrashMode::LoseAll];
            // Any other call leaves the disk as the one before it did.
            if fault == Fault::Stop && call.op.changes() {
                modes.push(CrashMode::TornLast(call.number));
                modes.extend((0..by_depth(2, 20)).map(|round| CrashMode::Subset(call.number * 100 + round)));
                println!("{call}: killed");
                check(&env.kill(), has_succeeded);
            }
            for mode in modes {
                println!("{call}: {fault:?}, {mode:?}");
                check(&env.power_loss(mode), has_succeeded);
            }
        }
    }
}

fn exists(env: &SimEnv, path: &str) -> bool {
    disk(env).exists(Path::new(path)).unwrap()
}

/// A store of RocksDB with [`ALL`], its logs in `log_dir`, an archived log, and a file of the program.
fn with_logs_in(log_dir: &str) -> SimEnv {
    let env = with_rocksdb();
    disk(&env).create_dir(&Path::new(log_dir).join("archive")).unwrap();
    env.write_file(format!("{log_dir}/archive/000008.log"), &log(1, &["a", "z"])).unwrap();
    env.write_file(format!("{log_dir}/000009.log"), &log(3, &["b", "c"])).unwrap();
    env.write_file("db/OPTIONS-000020", LEVELS).unwrap();
    env.write_file("db/IDENTITY", b"itself").unwrap();
    env.write_file("db/notes.txt", b"the program's own").unwrap();
    env
}

#[test]
fn an_import_is_whole_or_absent_and_can_be_repeated() {
    for mode in [Mode::Attach, Mode::Rewrite] {
        let import = |env: &SimEnv| {
            Source::open_with("db", &options(env))?
                .import("new/store", mode, builder(env), &mut |_, _| ())
                .map(drop)
        };
        at_every_call(&with_logs_in("db"), import, |env, has_succeeded| {
            if !has_succeeded && !exists(env, "new/store") {
                import(env).unwrap();
            }
            assert_eq!(keys(&builder(env).open("new/store").unwrap()), ALL);
            assert_eq!(env.read_file("new/store/OPTIONS").unwrap(), LEVELS);
            assert_eq!(their_keys("db", &options(env)).unwrap(), ALL);
        });
    }
}

#[test]
fn attaching_makes_the_tables_of_a_fresh_copy_durable() {
    let env = with_logs_in("db");
    disk(&env).create_dir(Path::new("copy")).unwrap();
    for (path, _) in env.files().iter().filter(|(path, _)| !path.contains("archive")) {
        let copy = disk(&env).create(Path::new(&path.replace("db", "copy"))).unwrap();
        copy.append(&env.read_file(path).unwrap()).unwrap();
    }
    let source = Source::open_with("copy", &options(&env)).unwrap();
    source.import("new", Mode::Attach, builder(&env), &mut |_, _| ()).unwrap();
    assert_eq!(keys(&builder(&env.power_loss(CrashMode::LoseAll)).open("new").unwrap()), ALL);
}

#[test]
fn an_export_is_whole_or_absent_and_can_be_repeated() {
    let (db, start) = (two_keyspaces(), SimEnv::new());
    disk(&start).create_dir(Path::new("new")).unwrap();
    for (engine, expected) in [(Engine::RocksDb, "a z"), (Engine::LevelDb, "a")] {
        let export = |env: &SimEnv| export_to(env, &db, engine, "new");
        at_every_call(&start, export, |env, has_succeeded| {
            if !has_succeeded && !exists(env, "new/CURRENT") {
                export(env).unwrap();
            }
            assert_eq!(their_keys("new", &options(env)).unwrap(), expected);
        });
    }
}

fn logs_in(env: &SimEnv, log_dir: &str) -> SourceOptions {
    SourceOptions { log_dir: Some(log_dir.into()), ..options(env) }
}

/// What a program does at each start.
fn start_program(env: &SimEnv, log_dir: &str) -> Result<()> {
    finish_replacement_in(disk(env).env(), "db")?;
    remove_old_logs("db", &logs_in(env, log_dir))?;
    if !Directory::list(&disk(env), Path::new("db"))?.has_own_current()? {
        take_over("db", &logs_in(env, log_dir), builder(env))?;
    }
    Ok(())
}

fn check_take_over(env: &SimEnv, log_dir: &str, has_succeeded: bool) {
    // Until the program starts again, each engine finds everything or refuses the directory.
    let copy = env.kill();
    if let Ok(found) = their_keys("db", &logs_in(&copy, log_dir)) {
        assert_eq!(found, ALL);
    }
    match builder(&copy).open("db") {
        Ok(db) => assert_eq!(keys(&db), ALL),
        Err(error) => {
            assert!(!has_succeeded && matches!(error, Error::NotEmpty { .. }), "{error}");
            assert!(
                esker::tools::repair("db", esker::tools::RepairOptions::new().env(disk(&copy).env()))
                    .is_err()
            );
        }
    }
    start_program(env, log_dir).unwrap();
    assert!(!exists(env, "db/esker-new") && !exists(env, "db/archive"));

    let env = &env.power_loss(CrashMode::LoseAll);
    assert_eq!(keys(&builder(env).open("db").unwrap()), ALL);
    assert_eq!(their_keys("db/before-esker", &options(env)).unwrap(), ALL);
    assert!(
        exists(env, "db/notes.txt") && env.read_file("db/OPTIONS").unwrap().starts_with(b"identity=itself\n")
    );
    assert!(env.read_file("db/OPTIONS").unwrap().ends_with(LEVELS));
    let mut old = OldBatches::since("db", &logs_in(env, log_dir), 2).unwrap();
    let seqnos = std::iter::from_fn(|| old.try_next().unwrap()).map(|(seqno, _)| seqno);
    assert_eq!(Vec::from_iter(seqnos), [2, 3, 4]);
}

#[test]
fn a_take_over_loses_nothing() {
    for logs in ["db", "logs"] {
        at_every_call(
            &with_logs_in(logs),
            |env| start_program(env, logs),
            |env, done| check_take_over(env, logs, done),
        );
    }
}

#[test]
fn a_take_over_that_was_killed_at_a_change_of_current_loses_nothing() {
    let start = with_logs_in("db");
    let whole = start.kill();
    whole.start_trace();
    start_program(&whole, "db").unwrap();
    let mut changes = whole.trace();
    changes.retain(|call| {
        call.op == esker::testing::Op::Rename
            && (call.path.ends_with("next step") || call.path.ends_with("CURRENT"))
    });
    assert_eq!(changes.len(), 3);
    for call in changes {
        let killed = start.kill();
        killed.fail_at(call.number, Fault::Stop);
        start_program(&killed, "db").unwrap_err();
        at_every_call(&killed, |env| start_program(env, "db"), |env, done| check_take_over(env, "db", done));
    }
}

#[test]
fn a_replacement_leaves_the_old_store_or_the_new_one() {
    let replace = |env: &SimEnv| {
        replace_on(&disk(env), Path::new("db"), |new| {
            let db = builder(env).create_if_missing(true).open(new)?;
            db.put("new", "new")?;
            db.close()
        })
    };
    at_every_call(&with_logs_in("db"), replace, |env, has_succeeded| {
        finish_replacement_in(disk(env).env(), "db").unwrap();
        match their_keys("db", &options(env)) {
            Ok(found) => assert!(found == ALL && !has_succeeded, "{found}"),
            Err(_) => assert_eq!(keys(&builder(env).open("db").unwrap()), "new"),
        }
    });
}
