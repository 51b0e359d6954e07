//! Disk space and memory that the store gives back, and the block cache, which a long scan must leave to
//! other reads.

use esker::options::{ByLevel, CompactionStrategy, Compression};
use esker::testing::{CrashMode, Fault, SimEnv};
use esker::{Db, Durability, KeyspaceOptions, WriteBatch};
use std::path::Path;
use std::sync::Arc;

const PAIRS: u32 = 40_000;

fn log_bytes(dir: &Path) -> u64 {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap());
    let logs = files.filter(|file| file.path().extension().is_some_and(|ext| ext == "wal"));
    logs.map(|file| file.metadata().unwrap().len()).sum()
}

fn fill(db: &Db) {
    for i in 0..PAIRS {
        db.put(i.to_be_bytes(), [b'.'; 100]).unwrap();
    }
}

#[test]
fn what_a_flush_has_put_into_tables_leaves_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::builder().memory_budget(64 << 20).open(dir.path()).unwrap();
    fill(&db);
    assert!(log_bytes(dir.path()) > 4 << 20);
    db.flush().unwrap();
    assert!(log_bytes(dir.path()) < 1 << 20, "{} bytes of log are left", log_bytes(dir.path()));
    // The next segment takes writes like the one before.
    let mut batch = WriteBatch::new();
    batch.put("after", "the flush");
    db.write(batch, Durability::Synced).unwrap();
    drop(db);
    let db = Db::open(dir.path()).unwrap();
    assert_eq!(db.get("after").unwrap().unwrap(), b"the flush");
    assert_eq!(db.range(..).count(), PAIRS as usize + 1);
}

#[test]
fn a_keyspace_that_was_not_flushed_keeps_its_log() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::builder().memory_budget(64 << 20).open(dir.path()).unwrap();
    let other = db.create_keyspace("other", KeyspaceOptions::new()).unwrap();
    fill(&db);
    other.put("kept", "in the log").unwrap();
    db.keyspace("default").unwrap().flush().unwrap();
    assert!(log_bytes(dir.path()) > 4 << 20);
    // Copies the files as a kill would leave them. A close would flush the memtables.
    let copy = tempfile::tempdir().unwrap();
    for file in std::fs::read_dir(dir.path()).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    let db = Db::open(copy.path()).unwrap();
    assert_eq!(db.keyspace("other").unwrap().get("kept").unwrap().unwrap(), b"in the log");
}

#[test]
fn memory_that_memtables_do_not_take_is_for_blocks() {
    let budget = 28 << 20;
    // In the simulated environment, background work runs only when the test steps it.
    let env = Arc::new(SimEnv::new());
    let db = Db::builder().env(env.clone()).memory_budget(budget).open("store").unwrap();
    let capacity = || db.stats().cache_capacity as usize;
    // Three quarters of the budget, less what the active memtables may take.
    let memtable = budget / 7;
    let most = budget / 4 * 3 - memtable;
    assert_eq!(capacity(), most);
    let mut i = 0u32;
    while db.stats().sealed_bytes == 0 {
        db.put(i.to_be_bytes(), [b'.'; 100]).unwrap();
        i += 1;
    }
    assert!(db.step_background().unwrap(), "a memtable is there to be flushed");
    assert_eq!(capacity(), most - memtable, "it takes its memory from the cache");
    while db.step_background().unwrap() {}
    assert_eq!(capacity(), most - memtable, "and keeps it for the next memtable");
    env.advance(std::time::Duration::from_secs(5));
    while db.step_background().unwrap() {}
    assert_eq!(capacity(), most, "until the writes end");
}

#[test]
fn a_long_scan_leaves_the_cache_to_others() {
    let dir = tempfile::tempdir().unwrap();
    let options = KeyspaceOptions::new().format(ByLevel::all("block".to_owned()));
    let db = Db::builder().memory_budget(64 << 20).keyspace_defaults(options).open(dir.path()).unwrap();
    fill(&db);
    db.compact(..).unwrap();
    assert_eq!(db.range(..).count(), PAIRS as usize);
    let after_scan = db.stats().cache_bytes;
    // The cache keeps the first blocks, because a scan may end soon.
    assert!(after_scan < 512 << 10, "a scan left {after_scan} bytes in the cache");
    for i in (0..PAIRS).step_by(7) {
        assert!(db.get(i.to_be_bytes()).unwrap().is_some());
    }
    let after_gets = db.stats().cache_bytes;
    assert!(after_gets > 4 << 20, "lookups left {after_gets} bytes in the cache");
}

#[test]
fn repeated_scans_decode_zstd_once_while_the_cache_has_room() {
    let dir = tempfile::tempdir().unwrap();
    let options = KeyspaceOptions::new().compression(ByLevel::all(Compression::Zstd(1)));
    let db = Db::builder().memory_budget(64 << 20).keyspace_defaults(options).open(dir.path()).unwrap();
    fill(&db);
    db.compact(..).unwrap();
    let [first, second] = [(); 2].map(|()| {
        assert_eq!(db.range(..).count(), PAIRS as usize);
        db.stats().cache_misses
    });
    assert!(first > 500, "{first}");
    assert_eq!(second, first);
}

#[test]
fn a_drop_gives_back_what_was_reserved_for_the_keyspace() {
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let reserved = || dir.path().join("ESKER-RESERVE").metadata().unwrap().len();
    db.create_keyspace("old", KeyspaceOptions::new()).unwrap().put("key", vec![0; 8 << 20]).unwrap();
    db.drop_keyspace("old").unwrap();
    assert!(reserved() < 4 << 20, "{}", reserved());
}

#[test]
fn a_keyspace_of_plain_tables_answers() {
    let dir = tempfile::tempdir().unwrap();
    let options = KeyspaceOptions::new().format(ByLevel::all("plain".to_owned()));
    let db = Db::builder().keyspace_defaults(options).open(dir.path()).unwrap();
    fill(&db);
    db.delete(7u32.to_be_bytes()).unwrap();
    db.compact(..).unwrap();
    assert_eq!(db.get(6u32.to_be_bytes()).unwrap().unwrap(), [b'.'; 100]);
    assert!(db.get(7u32.to_be_bytes()).unwrap().is_none());
    assert!(db.get("elsewhere").unwrap().is_none());
    assert_eq!(db.range(..).count(), PAIRS as usize - 1);
    assert_eq!(db.range(..).rev().count(), PAIRS as usize - 1);
    assert!(db.verify().unwrap().is_intact());
}

#[test]
fn room_behind_a_segment_that_was_left_is_taken_back_by_background_work() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).segment_bytes(1 << 14).open("store").unwrap();
    let longest = || {
        let mut logs = env.files().into_iter().filter(|(path, _)| path.ends_with(".wal")).collect::<Vec<_>>();
        logs.sort();
        // The last segment is the one being written, and keeps its preallocated space.
        logs.pop();
        logs.iter().map(|(_, len)| *len).max()
    };
    let put = |i: u32| {
        let mut batch = WriteBatch::new();
        batch.put(i.to_be_bytes(), [b'.'; 1000]);
        db.write(batch, Durability::Synced).unwrap();
    };
    let mut i = 0;
    while longest().is_none() {
        put(i);
        i += 1;
    }
    let with_room = longest().unwrap();
    db.checkpoint("copy").unwrap();
    let copied = env.files().into_iter().find(|(path, _)| path == "/copy/000002.wal").unwrap().1;
    assert!(copied < with_room, "room was copied");
    db.step_background().unwrap();
    assert_eq!(longest(), Some(copied));
    assert!(longest().unwrap() < with_room, "{with_room} bytes are left");
    // All records in it are still there. Each has a value of 1000 bytes.
    assert!(longest().unwrap() > u64::from(i - 1) * 1000);
    drop(db);
    for dir in ["store", "copy"] {
        let db = Db::builder().env(Arc::new(env.clone())).open(dir).unwrap();
        assert_eq!(db.range(..).count(), i as usize, "{dir}");
    }
}

#[test]
fn a_store_that_dies_before_room_was_taken_back_has_what_was_written() {
    let losses = [CrashMode::LoseAll, CrashMode::KeepAll, CrashMode::Subset(7), CrashMode::TornLast(7)];
    for loss in losses.map(Some).into_iter().chain([None]) {
        let env = SimEnv::new();
        let open = |env: &SimEnv| {
            Db::builder().env(Arc::new(env.clone())).segment_bytes(1 << 14).open("store").unwrap()
        };
        let db = open(&env);
        for i in 0..60u32 {
            let mut batch = WriteBatch::new();
            batch.put(i.to_be_bytes(), [b'.'; 1000]);
            db.write(batch, Durability::Synced).unwrap();
        }
        let logs = env.files().into_iter().filter(|(path, _)| path.ends_with(".wal"));
        let with_room = logs.filter(|(_, len)| *len > 1 << 14).count();
        assert!(with_room > 2, "only {with_room} segments have room");
        let after = loss.map_or_else(|| env.kill(), |mode| env.power_loss(mode));
        let db = open(&after);
        assert_eq!(db.range(..).count(), 60);
    }
}

#[test]
fn a_writer_takes_room_back_where_background_work_is_far_behind() {
    let env = SimEnv::new();
    let db = Db::builder().env(Arc::new(env.clone())).segment_bytes(1 << 12).open("store").unwrap();
    let logs = || env.files().into_iter().filter(|(path, _)| path.ends_with(".wal")).collect::<Vec<_>>();
    let oldest = || logs().into_iter().min().unwrap().1;
    // 64 full segments may wait for background work, which never runs here, and one is being written.
    let fill = |segments: usize| {
        while logs().len() < segments {
            let mut batch = WriteBatch::new();
            batch.put("key", [b'.'; 1000]);
            db.write(batch, Durability::Synced).unwrap();
        }
    };
    fill(65);
    let with_room = oldest();
    fill(66);
    assert!(oldest() < with_room, "{with_room} bytes are left");
}

/// The closure goes on although entries failed. The failure may be in the middle of a table or at its end.
#[test]
fn an_ingest_that_ignores_its_errors_adds_everything_or_nothing() {
    const ENTRIES: u32 = 3000;
    let strategy = CompactionStrategy::Leveled { l0_trigger: 4, ratio: 10, table_bytes: 64 << 10 };
    let options = KeyspaceOptions::new().compaction(strategy).compression(ByLevel::all(Compression::None));
    let mut failed = 0;
    for call in 0..60 {
        let env = SimEnv::new();
        let open =
            || Db::builder().env(Arc::new(env.clone())).keyspace_defaults(options.clone()).open("store");
        let db = open().unwrap();
        env.fail_at(env.calls() + call, Fault::Io);
        let ingested = db.ingest(|writer| {
            (0..ENTRIES).for_each(|i| drop(writer.put(i.to_be_bytes(), [7; 100])));
            Ok(())
        });
        drop(db);
        env.clear_faults();
        let found = open().unwrap().range(..).count();
        failed += u32::from(ingested.is_err());
        let expected = if ingested.is_ok() { ENTRIES as usize } else { 0 };
        assert!(found == expected || ingested.is_err() && found == ENTRIES as usize, "call {call}: {found}");
    }
    assert!(failed > 20, "{failed}");
}
