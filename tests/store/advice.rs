//! The advice of an error is one that works.

use esker::env::Env;
use esker::testing::{Fault, SimEnv};
use esker::tools::RepairOptions;
use esker::{Advice, Db, Durability, Error, Result, Writable, WriteOptions};
use std::io;
use std::sync::Arc;

fn open(env: &SimEnv) -> Result<Db> {
    Db::builder().env(Arc::new(env.clone())).open("/db")
}

fn advice<T: std::fmt::Debug>(result: Result<T>) -> Advice {
    result.unwrap_err().advice()
}

#[test]
fn the_three_reasons_of_a_read_only_store_have_three_advices() {
    let env = SimEnv::new();
    let db = open(&env).unwrap();
    assert_eq!(advice(open(&env)), Advice::Wait);

    env.fail_from(env.calls(), Fault::NoSpace);
    for _ in 0..2 {
        assert_eq!(advice(db.put("k", [0; 5000])), Advice::Wait);
    }
    env.clear_faults();
    while db.step_background().unwrap_or(true) {}
    db.put("k", "v").unwrap();

    env.fail_from(env.calls(), Fault::FailedSync);
    assert_eq!(advice(db.with(WriteOptions::new(Durability::Synced)).put("k", "w")), Advice::OutcomeUnknown);
    env.clear_faults();
    assert_eq!(advice(db.put("k", "x")), Advice::Reopen);
    drop(db);
    open(&env).unwrap().put("k", "x").unwrap();

    let db = Db::builder().env(Arc::new(env)).read_only(true).open("/db").unwrap();
    assert_eq!(advice(db.put("k", "y")), Advice::GiveUp);
}

#[test]
fn a_missing_table_needs_a_repair_and_its_reader_a_new_opening() {
    let env = SimEnv::new();
    open(&env).and_then(|db| db.put("k", "v").and_then(|()| db.flush())).unwrap();
    let reader = Db::builder().env(Arc::new(env.clone())).open_reader("/db").unwrap();
    let (table, _) = env.files().into_iter().find(|(path, _)| path.ends_with(".sst")).unwrap();
    env.remove_file(table.as_ref()).unwrap();
    let error = open(&env).unwrap_err();
    assert_eq!(error.advice(), Advice::Repair);
    assert_eq!(io::Error::from(error).kind(), io::ErrorKind::InvalidData);
    esker::tools::repair("/db", RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
    open(&env).unwrap();
    assert_eq!(advice(reader.catch_up()), Advice::Reopen);
}

#[test]
fn an_io_error_keeps_the_message_and_the_error() {
    let error = Db::in_memory().unwrap().keyspace("none").unwrap_err();
    let (message, converted) = (error.to_string(), io::Error::from(error));
    assert_eq!((converted.kind(), converted.to_string()), (io::ErrorKind::NotFound, message));
    assert!(matches!(converted.downcast(), Ok(Error::NoSuchKeyspace { .. })));
}
