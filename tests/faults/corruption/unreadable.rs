//! Tests of a keyspace whose data has copies elsewhere. A damaged table does not stop writes, and its
//! unreadable part can be given up.

use super::STORE;
use esker::env::Env as _;
use esker::options::CompactionStrategy;
use esker::testing::SimEnv;
use esker::{Db, Durability, Error, KeyspaceOptions, ReadOptions, Readable, Writable, WriteBatch};
use std::sync::Arc;

const KEYS: u32 = 400;

fn open(env: &SimEnv, keep_unreadable: bool) -> Db {
    let options = KeyspaceOptions::new()
        .block_bytes(256)
        .compaction(CompactionStrategy::Leveled { l0_trigger: 2, ratio: 4, table_bytes: 1 << 20 })
        .keep_unreadable(keep_unreadable);
    Db::builder().env(Arc::new(env.clone())).keyspace_defaults(options).open(STORE).unwrap()
}

fn key(number: u32) -> String {
    format!("key{number:03}")
}

/// Writes keys with this value, and flushes them.
fn write(db: &Db, keys: impl Iterator<Item = u32>, value: &str) -> esker::Result<()> {
    let mut batch = WriteBatch::new();
    for number in keys {
        batch.put(key(number), format!("{value}{number}"));
    }
    db.write(batch, Durability::Buffered)?;
    db.flush()
}

/// A store with a single table, which has all keys and a damaged block.
fn damaged(keep_unreadable: bool) -> (SimEnv, Db) {
    let env = SimEnv::new();
    let db = open(&env, keep_unreadable);
    write(&db, 0..KEYS, "old").unwrap();
    db.compact(..).unwrap();
    db.close().unwrap();
    let tables: Vec<_> = env.files().into_iter().filter(|(path, _)| path.ends_with(".sst")).collect();
    let [(path, len)] = &tables[..] else { panic!("one table: {tables:?}") };
    env.flip(path, len / 3, 1).unwrap();
    let db = open(&env, keep_unreadable);
    (env, db)
}

fn step(db: &Db) {
    while db.step_background().unwrap() {}
}

#[test]
fn a_compaction_leaves_a_damaged_table_out_until_it_is_given_up() {
    let (_env, db) = damaged(true);
    let lost: Vec<u32> = (0..KEYS).filter(|number| db.get(key(*number)).is_err()).collect();
    assert!(!lost.is_empty() && lost.len() < 50, "{lost:?}");
    for round in 0..4 {
        write(&db, (0..KEYS).step_by(50), &format!("new{round}-")).unwrap();
        step(&db);
    }
    let [table] = &db.unreadable_tables()[..] else { panic!("one table is damaged") };
    assert_eq!((&table.first_key[..], &table.last_key[..]), (&b"key000"[..], &b"key399"[..]));
    assert!(matches!(db.compact(..), Err(Error::Corruption { .. })));
    for number in 0..KEYS {
        let found = db.get(key(number));
        match number {
            _ if number % 50 == 0 => assert_eq!(found.unwrap().unwrap(), format!("new3-{number}")),
            _ if lost.contains(&number) => assert!(found.is_err()),
            _ => assert_eq!(found.unwrap().unwrap(), format!("old{number}")),
        }
    }
    // One of the lost keys is written again, from a copy elsewhere.
    write(&db, lost[..1].iter().copied(), "copied").unwrap();
    assert!(db.range(..).any(|entry| entry.is_err()));
    let readable: Vec<String> = db
        .with(ReadOptions::new().snapshot(&db.snapshot()).skip_damaged(true))
        .range(..)
        .map(|entry| String::from_utf8(entry.unwrap().0.to_vec()).unwrap())
        .collect();
    let is_readable =
        |number: &u32| number.is_multiple_of(50) || *number == lost[0] || !lost.contains(number);
    assert_eq!(readable, (0..KEYS).filter(is_readable).map(key).collect::<Vec<_>>());
    db.give_up_unreadable(table.number);
    step(&db);
    assert_eq!(db.unreadable_tables(), []);
    db.compact(..).unwrap();
    assert!(db.verify().unwrap().is_intact());
    for number in 0..KEYS {
        let expected = match number {
            _ if number == lost[0] => Some(format!("copied{number}")),
            _ if number % 50 == 0 => Some(format!("new3-{number}")),
            _ if lost.contains(&number) => None,
            _ => Some(format!("old{number}")),
        };
        let found = db.get(key(number)).unwrap();
        assert_eq!(found.as_deref(), expected.as_deref().map(str::as_bytes), "{number}");
    }
}

#[test]
fn writing_goes_on_while_the_table_waits() {
    let (_env, db) = damaged(true);
    for round in 0..200 {
        write(&db, (0..KEYS).step_by(50), &format!("{round}-")).unwrap();
        step(&db);
        let runs = db.stats().keyspaces[0].levels[0].runs;
        assert!(runs < 10, "{runs} runs wait in L0, and writers would stop at 24");
    }
    assert_eq!(db.stats().unreadable_tables, 1);
}

#[test]
fn runs_that_are_stuck_behind_a_damaged_table_stop_no_writer() {
    let env = SimEnv::new();
    let db = open(&env, true);
    db.pause_compaction().unwrap();
    // Writers stop at 24 runs.
    (0..30).for_each(|_| write(&db, 0..KEYS, "old").unwrap());
    db.close().unwrap();
    for (path, len) in env.files().into_iter().filter(|(path, _)| path.ends_with(".sst")) {
        env.flip(path, len / 3, 1).unwrap();
    }
    let db = open(&env, true);
    for round in 0..100 {
        step(&db);
        let options = esker::WriteOptions::new(Durability::Buffered).no_stall(true);
        db.with(options).put(key(1), round.to_string()).unwrap();
        db.flush().unwrap();
    }
    let runs = db.stats().keyspaces[0].levels[0].runs;
    assert!((30..40).contains(&runs), "newer runs are compacted, but L0 has {runs}");
}

#[test]
fn without_the_option_the_store_becomes_read_only() {
    let (_env, db) = damaged(false);
    let written = (0..4).try_for_each(|_| {
        write(&db, (0..KEYS).step_by(50), "new")?;
        while db.step_background()? {}
        Ok::<(), Error>(())
    });
    assert!(matches!(written, Err(Error::Corruption { .. })), "{written:?}");
    assert!(matches!(db.put("k", "v"), Err(Error::ReadOnly { .. })));
    assert_eq!(db.unreadable_tables(), []);
}

/// A store whose newer table is missing or `is_short`. That table has overwritten every second key, and
/// deleted a range.
fn with_lost_table(is_short: bool) -> SimEnv {
    let env = SimEnv::new();
    let db = open(&env, false);
    db.pause_compaction().unwrap();
    write(&db, 0..KEYS, "old").unwrap();
    db.delete_range(key(1)..key(2)).unwrap();
    write(&db, (0..KEYS / 2).step_by(2), "lost").unwrap();
    db.close().unwrap();
    let tables = env.files().into_iter().filter(|(path, _)| path.ends_with(".sst"));
    let (path, len) = tables.max().unwrap();
    if is_short {
        let bytes = env.read_file(&path).unwrap();
        env.write_file(&path, &bytes[..len as usize / 2]).unwrap();
    } else {
        env.remove_file(path.as_ref()).unwrap();
    }
    env
}

#[test]
fn only_a_writer_that_keeps_unreadable_tables_opens_without_one() {
    for is_short in [false, true] {
        let env = with_lost_table(is_short);
        let builder = || Db::builder().env(Arc::new(env.clone()));
        let keeping = KeyspaceOptions::new().keep_unreadable(true);
        for refusing in [builder(), builder().keyspace_defaults(keeping).read_only(true)] {
            assert!(refusing.open(STORE).unwrap_err().is_corruption());
        }
        assert_eq!(open(&env, true).unreadable_tables().len(), 1);
    }
}

#[test]
fn the_keys_of_a_lost_table_fail_until_it_is_given_up() {
    for is_short in [false, true] {
        let db = open(&with_lost_table(is_short), true);
        write(&db, 4..5, "copied").unwrap();
        step(&db);
        assert!(db.get(key(2)).is_err() && db.get(key(3)).is_err());
        assert_eq!(db.get(key(4)).unwrap().unwrap(), "copied4");
        assert_eq!(db.get(key(300)).unwrap().unwrap(), "old300");
        assert!(db.range(..).any(|entry| entry.is_err()));
        let listed = db
            .with(ReadOptions::new().snapshot(&db.snapshot()).skip_damaged(true))
            .range(..)
            .filter(Result::is_ok)
            .count();
        assert_eq!(listed, KEYS as usize);
        db.give_up_unreadable(db.unreadable_tables()[0].number);
        step(&db);
        assert_eq!(db.unreadable_tables(), []);
        assert_eq!(db.get(key(3)).unwrap().unwrap(), "old3");
        assert!(db.verify().unwrap().is_intact());
    }
}
