//! A write that fails has had no effect, or says that its outcome is unknown.

use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Atomic, Builder, Db, Durability, WriteBatch, WriteOptions};
use std::sync::Arc;

fn open(builder: &Builder, env: &SimEnv) -> Db {
    builder.clone().env(Arc::new(env.clone())).open("store").unwrap()
}

fn order(db: &Db) -> String {
    String::from_utf8(db.get("order").unwrap().unwrap().to_vec()).unwrap()
}

#[test]
fn a_write_that_finds_no_space_has_no_effect_and_the_store_goes_on() {
    for builder in [Db::builder(), Db::builder().encryption_key([7; 32])] {
        for durability in [Durability::Buffered, Durability::Synced] {
            // The record that fails is the first of its segment, or a later one.
            for is_first in [true, false] {
                let (builder, env) = (builder.clone().durability(durability), SimEnv::new());
                let mut db = open(&builder, &env);
                db.put("order", "open").unwrap();
                if is_first {
                    db.close().unwrap();
                    db = open(&builder, &env);
                }
                let seqno = db.seqno();
                env.fail_from(env.calls(), Fault::NoSpace);
                let error = db.put("order", "paid").unwrap_err();
                assert!(error.is_out_of_space() && !error.is_outcome_unknown(), "{error}");
                assert_eq!((order(&db), db.seqno()), ("open".to_owned(), seqno));
                env.clear_faults();
                assert_eq!(order(&open(&builder, &env.kill())), "open");
                while db.step_background().unwrap() {}
                db.put("other", "").and_then(|()| db.sync()).unwrap();
                assert_eq!(order(&db), "open");
                let after = open(&builder, &env.power_loss(CrashMode::LoseAll));
                assert!(order(&after) == "open" && after.contains_key("other").unwrap());
            }
        }
    }
}

#[test]
fn a_counter_has_one_step_for_each_call_that_succeeded() {
    // A segment ends every few hundred calls, so some failures meet the creation of a file.
    let (builder, env) = (Db::builder().segment_bytes(4096), SimEnv::new());
    let db = open(&builder, &env);
    let (mut steps, mut failures) = (0, 0);
    for round in 0..2000 {
        if round % 7 == 0 {
            env.fail_from(env.calls() + round / 7 % 5, Fault::NoSpace);
        }
        match db.increment("counter", 1, None) {
            Ok(counter) => {
                steps += 1;
                assert_eq!(counter, steps);
            }
            Err(error) => {
                assert!(error.is_out_of_space() && !error.is_outcome_unknown(), "{error}");
                failures += 1;
                env.clear_faults();
                while db.step_background().unwrap() {}
            }
        }
    }
    assert!(failures > 200, "{failures}");
    assert_eq!(open(&builder, &env.kill()).increment("counter", 0, None).unwrap(), steps);
}

#[test]
fn nobody_sees_a_write_whose_outcome_is_unknown() {
    for (fault, durability) in [(Fault::Io, Durability::Buffered), (Fault::FailedSync, Durability::Synced)] {
        let env = SimEnv::new();
        let db = open(&Db::builder().durability(durability), &env);
        db.put("order", "open").unwrap();
        let mut watch = db.watch("").unwrap();
        env.fail_from(env.calls(), fault);
        let error = db.put("order", "paid").unwrap_err();
        assert!(error.is_outcome_unknown() && error.to_string().contains("outcome unknown"), "{error}");
        env.clear_faults();
        assert_eq!((order(&db), db.seqno()), ("open".to_owned(), 1));
        assert_eq!(db.snapshot().get("order").unwrap().unwrap(), "open");
        assert_eq!(db.last().unwrap().unwrap().1, "open");
        assert!(db.begin().get("order").ok().is_none_or(|value| value.unwrap() == "open"));
        assert!(!matches!(watch.try_next(), Ok(Some(_))));
        let later = db.put("other", "").unwrap_err();
        assert!(!later.is_outcome_unknown(), "{later}");
    }
}

#[test]
fn the_handle_of_a_submitted_write_says_that_its_outcome_is_unknown() {
    let env = SimEnv::new();
    let db = open(&Db::builder(), &env);
    env.fail_from(env.calls(), Fault::FailedSync);
    let commit = db.submit(WriteBatch::new().put("k", "v"), WriteOptions::new(Durability::Synced)).unwrap();
    assert!(commit.wait().unwrap_err().is_outcome_unknown());
    assert!(commit.poll().unwrap().unwrap_err().is_outcome_unknown());
}
