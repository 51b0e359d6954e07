//! The mark in the log by which 0.1.0 refuses a store with operands or expiries, instead of calling it
//! damaged.

use esker::operator::Append;
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Db, Durability, KeyspaceOptions, RepairOptions, WriteBatch};
use std::sync::Arc;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

/// Only operands and entries with an expiry have this value.
const LATER: &str = "unknown to 0.1.0";

fn open(env: &SimEnv) -> Db {
    Db::builder().env(Arc::new(env.clone())).open("store").unwrap()
}

/// The segments of the log that have a header, oldest first: the path, and the bytes.
fn segments(env: &SimEnv) -> Vec<(String, Vec<u8>)> {
    let logs = env.files().into_iter().filter(|(path, len)| path.ends_with(".wal") && *len >= 64);
    logs.map(|(path, _)| (path.clone(), env.read_file(path).unwrap())).collect()
}

/// Esker 0.1.0 knows no incompatible feature of a log.
fn is_marked(segment: &[u8]) -> bool {
    segment[16..20] == [2, 0, 0, 0]
}

fn newest_is_marked(env: &SimEnv) -> bool {
    is_marked(&segments(env).pop().unwrap().1)
}

fn find(segment: &[u8], text: &str) -> Option<usize> {
    segment.windows(text.len()).position(|bytes| bytes == text.as_bytes())
}

/// Whether the log has an entry that 0.1.0 does not know. Its segment must be marked.
fn has_later_entry(env: &SimEnv) -> bool {
    let later: Vec<_> = segments(env).into_iter().filter(|(_, bytes)| find(bytes, LATER).is_some()).collect();
    later.iter().for_each(|(path, bytes)| assert!(is_marked(bytes), "{path} has no mark"));
    !later.is_empty()
}

#[test]
fn a_store_without_operands_and_expiries_has_no_mark() {
    let env = SimEnv::new();
    for _ in 0..2 {
        let db = open(&env);
        db.transaction(|tx| tx.put("a", "").and_then(|()| tx.delete("b"))).unwrap();
        db.delete_range("c".."d").unwrap();
        db.begin().put_expiring("never committed", "", HOUR).unwrap();
        db.flush().unwrap();
        assert!(segments(&env).iter().all(|(_, bytes)| bytes[16..20] == [0; 4]));
    }
}

#[test]
fn the_mark_is_durable_before_the_entry_at_every_crash() {
    let expiring = |db: &Db| db.put_expiring("k", LATER, HOUR);
    let operand = |db: &Db| {
        let mut batch = WriteBatch::new();
        db.keyspace("merged")?.merge_to(batch.put("first", ""), "k", LATER);
        db.write(batch, Durability::Synced)
    };
    // The first write of an opening finds a segment without records.
    for (write, is_first) in [(expiring as fn(&Db) -> _, true), (expiring, false), (operand, false)] {
        let mut has_crashed_between = false;
        for call in 0.. {
            let env = SimEnv::new();
            let db = open(&env);
            db.create_keyspace("merged", KeyspaceOptions::new().merge_operator(Arc::new(Append))).unwrap();
            if !is_first {
                db.put("before", "").unwrap();
            }
            env.fail_at(env.calls() + call, Fault::Stop);
            let is_done = write(&db).and_then(|()| db.sync()).is_ok();
            let modes = (0..4).map(CrashMode::Subset).chain([CrashMode::LoseAll, CrashMode::KeepAll]);
            for left in modes.map(|mode| env.power_loss(mode)) {
                let has_entry = has_later_entry(&left);
                assert!(has_entry || !is_done);
                has_crashed_between |= !has_entry && newest_is_marked(&left);
                let db = open(&left);
                let found = db.get("k").unwrap().or(db.keyspace("merged").unwrap().get("k").unwrap());
                assert!(found.is_some() || !is_done);
                assert!(found.is_none() || is_first || db.contains_key("before").unwrap());
                write(&db).unwrap();
                assert!(has_later_entry(&left));
            }
            if is_done {
                break;
            }
        }
        assert!(has_crashed_between);
    }
}

#[test]
fn the_log_is_marked_as_long_as_the_store_holds_such_entries() {
    let env = SimEnv::new();
    open(&env).put_expiring("k", LATER, HOUR).unwrap();
    let db = open(&env);
    assert!(newest_is_marked(&env), "the entry is in the log");
    db.flush().unwrap();
    db.close().unwrap();
    let db = open(&env);
    assert!(newest_is_marked(&env) && !has_later_entry(&env), "the entry is in a table");
    db.delete("k").and_then(|()| db.compact(..)).unwrap();
    db.close().unwrap();
    let db = open(&env);
    assert!(segments(&env).iter().all(|(_, bytes)| !is_marked(bytes)));

    let merged = db.create_keyspace("m", KeyspaceOptions::new().merge_operator(Arc::new(Append))).unwrap();
    merged.merge("k", LATER).and_then(|()| merged.flush()).unwrap();
    db.close().unwrap();
    open(&env).close().unwrap();
    assert!(newest_is_marked(&env) && !has_later_entry(&env), "the operand is in a table");
}

#[test]
fn a_repair_marks_its_copy_of_the_log() {
    let env = SimEnv::new();
    let db = open(&env);
    db.put_expiring("k", LATER, HOUR).and_then(|()| db.put("damaged", "")).unwrap();
    db.close().unwrap();
    let (path, bytes) = segments(&env).pop().unwrap();
    env.flip(&path, find(&bytes, "damaged").unwrap() as u64, 1).unwrap();
    let report = esker::repair("store", RepairOptions::new().env(Arc::new(env.clone()))).unwrap();
    assert_eq!(report.damaged_log.len(), 1);
    let copy = segments(&env).into_iter().find(|(path, _)| !path.contains("lost")).unwrap().1;
    assert!(is_marked(&copy) && find(&copy, LATER).is_some());
}
