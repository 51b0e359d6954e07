//! A while without descriptors, inodes or memory gives errors. Afterwards the store goes on by itself.

#[cfg(target_os = "linux")]
mod real;

use esker::layers::random::Random;
use esker::options::TableIo;
use esker::testing::{Fault, Op, SimEnv};
use esker::{Db, Error, KeyspaceOptions};
use std::sync::Arc;
use std::time::Duration;

const KEYS: u32 = 400;
const MINUTE: Duration = Duration::from_secs(60);

fn open(env: &SimEnv, table_io: TableIo) -> Db {
    let builder = Db::builder().env(Arc::new(env.clone())).memory_budget(2 << 20).table_io(table_io);
    builder.keyspace_defaults(KeyspaceOptions::new().keep_unreadable(true)).open("store").unwrap()
}

fn add_table(db: &Db) -> esker::Result<()> {
    let mut random = Random::new(1);
    (0..KEYS).try_for_each(|key| db.put(key.to_be_bytes(), random.bytes(200)))?;
    db.flush()
}

/// Lets a minute pass, and does the background work that is possible.
fn wait(env: &SimEnv, db: &Db) {
    env.advance(MINUTE);
    while db.step_background().unwrap_or(false) {}
}

fn assert_shortage(db: &Db, error: &Error, lack: Fault) {
    assert!(error.is_shortage(), "{lack:?}: {error}");
    assert_eq!(error.is_out_of_space(), lack == Fault::NoInodes, "{error}");
    assert!(lack == Fault::NoInodes || !db.stats().is_disk_full, "{lack:?}");
}

#[test]
fn writes_go_on_after_neither_a_table_nor_a_segment_could_be_created() {
    for lack in [Fault::NoDescriptors, Fault::NoInodes] {
        let env = SimEnv::new();
        let db = open(&env, TableIo::Mmap);
        env.fail_from(env.calls(), lack);
        let put = |key: u32| db.put(key.to_be_bytes(), [7; 200]);
        let (written, error) = (0..100_000).find_map(|key| Some((key, put(key).err()?))).unwrap();
        assert_shortage(&db, &error, lack);
        wait(&env, &db);
        assert_shortage(&db, &db.flush().unwrap_err(), lack);

        env.clear_faults();
        wait(&env, &db);
        assert_eq!((db.stats().read_only, db.stats().sealed_bytes), (None, 0));
        (written..3 * written).try_for_each(put).unwrap();
        db.sync().unwrap();
        assert_eq!(open(&env.kill(), TableIo::Mmap).range(..).count() as u32, 3 * written);
    }
}

#[test]
fn a_stalled_writer_does_not_get_the_error_of_a_past_shortage() {
    for lack in [Fault::NoDescriptors, Fault::NoInodes] {
        let env = SimEnv::new();
        let db = open(&env, TableIo::Mmap);
        env.fail_from(env.calls(), lack);
        assert_shortage(&db, &add_table(&db).unwrap_err(), lack);
        env.clear_faults();
        env.advance(MINUTE);
        // Each of these stops the next one until it is flushed.
        (0..4u8).for_each(|key| db.put([key], vec![7; 3 << 20]).unwrap());
    }
}

/// With room for one descriptor, the inputs are opened again and again in the middle of their reading.
#[test]
fn a_compaction_that_cannot_read_takes_no_table_for_damaged() {
    for (table_io, lack) in [(TableIo::Mmap, Fault::NoMaps), (TableIo::Pread, Fault::NoDescriptors)] {
        let tables = if table_io == TableIo::Mmap { 100 } else { 1 };
        let prepare = || {
            let env = SimEnv::new().with_table_quota(tables, tables);
            let db = open(&env, table_io);
            (0..3).for_each(|_| add_table(&db).unwrap());
            (env, db)
        };
        let (env, db) = prepare();
        env.start_trace();
        db.compact(..).unwrap();
        let mut openings = env.trace();
        openings.retain(|call| matches!(call.op, Op::Open | Op::Map) && lack.meets(call.op));
        assert!(!openings.is_empty());
        for call in openings.iter().take(20) {
            let (env, db) = prepare();
            env.fail_from(call.number, lack);
            if let Err(error) = db.compact(..) {
                assert_shortage(&db, &error, lack);
            }
            env.clear_faults();
            assert_eq!((db.stats().unreadable_tables, db.stats().read_only), (0, None), "{call}");
            db.compact(..).unwrap();
            assert_eq!(db.keyspace_stats().unwrap().entries, u64::from(KEYS));
        }
    }
}

#[test]
fn a_table_that_was_given_up_keeps_its_intact_entries_however_long_it_cannot_be_opened() {
    let env = SimEnv::new();
    let db = open(&env, TableIo::Pread);
    add_table(&db).unwrap();
    let (path, len) = env.files().into_iter().find(|(path, _)| path.ends_with(".sst")).unwrap();
    env.flip(path, len / 2, 1).unwrap();
    db.scrub_now().unwrap();
    wait(&env, &db);
    db.give_up_unreadable(db.unreadable_tables()[0].number);
    env.fail_from(env.calls(), Fault::NoDescriptors);
    (0..20).for_each(|_| wait(&env, &db));
    env.clear_faults();
    wait(&env, &db);
    let left = db.range(..).map(Result::unwrap).count() as u32;
    assert!((KEYS * 3 / 4..KEYS).contains(&left), "{left}");
}

/// The table exceeds the memory that its sort may take. Only failures of the table itself use up attempts.
#[test]
fn a_table_that_was_given_up_keeps_its_intact_entries_however_often_a_spill_fails() {
    const PAIRS: u32 = 3000;
    let prepare = || {
        let (env, mut random) = (SimEnv::new(), Random::new(1));
        let db = open(&env, TableIo::Pread);
        db.ingest(|to| (0..PAIRS).try_for_each(|key| to.put(key.to_be_bytes(), random.bytes(200)))).unwrap();
        let (path, len) = env.files().into_iter().find(|(path, _)| path.ends_with(".sst")).unwrap();
        env.flip(path, len / 2, 1).unwrap();
        db.scrub_now().unwrap();
        wait(&env, &db);
        db.give_up_unreadable(db.unreadable_tables()[0].number);
        (env, db)
    };
    let (env, db) = prepare();
    let start = env.calls();
    env.start_trace();
    wait(&env, &db);
    let intact = db.range(..).map(Result::unwrap).count();
    assert!((PAIRS - 50..PAIRS).contains(&(intact as u32)), "{intact}");
    let mut calls = env.trace();
    calls.retain(|call| call.path.extension().is_some_and(|kind| kind == "spill"));
    let first = |op| calls.iter().find(|call| call.op == op).unwrap();
    let last_read = calls.iter().rfind(|call| call.op == Op::Read).unwrap();
    for call in [first(Op::Create), first(Op::Append), first(Op::Read), last_read] {
        let (env, db) = prepare();
        for _ in 0..10 {
            env.fail_at(env.calls() + call.number - start, Fault::Io);
            wait(&env, &db);
            assert_eq!(db.unreadable_tables().len(), 1, "{call}");
        }
        env.clear_faults();
        wait(&env, &db);
        assert_eq!(db.range(..).map(Result::unwrap).count(), intact, "{call}");
        assert!(env.files().iter().all(|(path, _)| !path.ends_with(".spill")), "{call}");
    }
}
