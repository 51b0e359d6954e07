//! Tests that count memory. The peak of a compaction must not grow with the level that it rewrites. The memory of range deletes
//! must not grow with their overlap. The memory of a decoded message must not grow with the lengths that it claims.
//!
//! The allocator counts the bytes that the whole process holds, since compactions run on a thread of the store. That is why
//! this test has a process of its own. Mapped tables are in the page cache and do not count.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker::random::Random;
use esker::{CompactionStrategy, Db, KeyspaceOptions, TableIo};
use esker_cluster::message::Message;
use esker_cluster::message::encoding::testing::{KINDS, envelope};
use esker_cluster::message::encoding::{decode, encode};
use esker_table::codec::checksum::crc32c;
use esker_test_depth::by_depth;
use esker_tests::counting::{Counting, held};
use std::sync::Mutex;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Lets one test run at a time, because the bytes are those of the whole process.
static COUNTING: Mutex<()> = Mutex::new(());

/// Spreads `i` over the key space.
fn key(i: u64) -> [u8; 8] {
    i.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes()
}

const TABLE_BYTES: u64 = 256 << 10;

/// What rewriting a level takes.
#[derive(Debug)]
struct Rewritten {
    /// The number of tables in the level.
    tables: u64,
    /// The most bytes that the compaction held. The bytes that were held before it do not count, and neither does the growth of
    /// the block cache, which has its own limit.
    held: u64,
}

/// Merges one table of 10,000 pairs into a level of `pairs` pairs, all of which is rewritten.
fn rewrite(pairs: u64, table_io: TableIo) -> Rewritten {
    let dir = tempfile::tempdir().unwrap();
    let strategy = CompactionStrategy::Leveled { l0_trigger: 1000, ratio: 10, table_bytes: TABLE_BYTES };
    let db = Db::builder()
        .memory_budget(16 << 20)
        // Each thread has its own buffers, and only a large merge is divided among several.
        .background_threads(1)
        .table_io(table_io)
        .keyspace_defaults(KeyspaceOptions::new().compaction(strategy))
        .open(dir.path())
        .unwrap();
    for i in 0..pairs {
        db.put(key(i), [i as u8; 100]).unwrap();
    }
    db.compact(..).unwrap();
    for i in (0..pairs).step_by(pairs as usize / 10_000) {
        db.put(key(i), [1 + i as u8; 100]).unwrap();
    }
    db.flush().unwrap();
    let before = db.stats();
    assert_eq!(before.keyspaces[0].levels[0].tables, 1, "one table is to be merged into the level");
    let level = before.keyspaces[0].levels.last().unwrap();
    let held = held(|| db.compact(..).unwrap()) as u64;
    let after = db.stats();
    let written = after.compaction_bytes - before.compaction_bytes;
    assert!(written > level.bytes * 9 / 10, "{written} bytes written, the level has {}", level.bytes);
    let cached = after.cache_bytes.saturating_sub(before.cache_bytes);
    Rewritten { tables: level.tables, held: held - cached }
}

#[test]
fn the_memory_of_a_compaction_does_not_grow_with_its_level() {
    let _alone = COUNTING.lock().unwrap();
    for table_io in [TableIo::Mmap, TableIo::Pread] {
        let small = rewrite(by_depth(20_000, 40_000), table_io);
        let large = rewrite(by_depth(320_000, 640_000), table_io);
        println!("{table_io:?}: {small:?}, {large:?}");
        assert!(large.tables >= 10 * small.tables);
        // The lists of the level's tables may grow by 2 KiB for each table.
        let lists = (large.tables - small.tables) * 2048;
        assert!(large.held < small.held + small.held / 2 + lists, "{small:?} against {large:?}");
    }
}

/// Trims a queue from the front, as a log is purged: all range deletes have the same start, and each ends
/// after the ones before.
#[test]
fn nested_range_deletes_take_memory_by_their_number_alone() {
    let _alone = COUNTING.lock().unwrap();
    let n = 100_000u32;
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let mut half = None;
    let written = held(|| {
        for i in 0..n {
            if i % 100 == 0 {
                db.put(i.to_be_bytes(), "job").unwrap();
            }
            db.delete_range(..=i.to_be_bytes()).unwrap();
            if i == n / 2 {
                half = Some(db.snapshot());
            }
        }
        db.put(n.to_be_bytes(), "the last job").unwrap();
    });
    let half = half.unwrap();
    assert_eq!(db.stats().keyspaces[0].sealed_memtables, 0, "all of them are in one memtable");
    let read = |place: &str| {
        let held = held(|| {
            let (first, _) = db.range(..).next().unwrap().unwrap();
            assert_eq!(*first, n.to_be_bytes(), "{place}");
            assert_eq!(db.range(..).rev().count(), 1, "{place}");
            assert_eq!(db.get((n / 2).to_be_bytes()).unwrap(), None, "{place}");
            assert_eq!(db.get(n.to_be_bytes()).unwrap().unwrap(), "the last job", "{place}");
            assert_eq!(half.range(..).count(), 0, "{place}");
        });
        assert!(held < 256 << 10, "{held} bytes held by reads of a few keys, {place}");
        held
    };
    let in_memory = read("in the memtable");
    let flushed = held(|| db.flush().unwrap());
    let in_table = read("in a table");
    println!("written {written}, flushed {flushed}, read {in_memory} and {in_table}");
    // Merging holds 100,000 ranges, and cutting them into fragments holds their starts and ends too.
    assert!(written < n as usize * 400, "{written} bytes held by writing");
    assert!(flushed < n as usize * 400, "{flushed} bytes held by flushing");
    let table = db.stats().keyspaces[0].levels[0].range_deletes;
    assert_eq!(table, 3, "in the first half readers tell two apart, in the second there is one");
    drop(half);

    // Adjacent range deletes, each over one entry, so that a scan steps through all of them.
    for i in 0..n / 4 {
        db.put(i.to_be_bytes(), "job").unwrap();
    }
    for i in 0..n / 4 {
        db.delete_range(i.to_be_bytes()..(i + 1).to_be_bytes()).unwrap();
    }
    db.put(7u32.to_be_bytes(), "late").unwrap();
    assert_eq!(db.range(..).count(), 2);
    assert_eq!(db.range(..).rev().count(), 2);
}

/// Appends the checksum of a message to it.
fn sealed(mut message: Vec<u8>) -> Vec<u8> {
    let crc = crc32c(&message);
    message.extend_from_slice(&crc.to_le_bytes());
    message
}

/// The message of this kind that belongs to a seed, without its checksum.
fn message(kind: u64, seed: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(&envelope(kind, seed), &mut bytes);
    bytes.truncate(bytes.len() - 4);
    bytes
}

#[test]
fn reading_a_message_takes_a_small_multiple_of_its_bytes() {
    let _alone = COUNTING.lock().unwrap();
    // The densest message there is: records of three bytes, each with an empty key and an empty set.
    let page = (0..KINDS).find(|&kind| matches!(envelope(kind, 0).message, Message::PageAnswer { .. }));
    let mut dense = message(page.unwrap(), 0);
    dense.truncate(6);
    dense.extend_from_slice(&[0; 16 + 8 + 1 + 3]);
    dense.extend_from_slice(&[0x80, 0x80, 4]);
    dense.extend_from_slice(&[0; 65_536 * 3 + 3]);
    let dense = sealed(dense);
    let taken = held(|| assert!(decode(&dense).is_ok()));
    println!("{taken} bytes for a page of {}", dense.len());
    assert!(taken < 40 * dense.len());
    let mut random = Random::new(5);
    let mut most = 0;
    for kind in 0..KINDS {
        for round in 0..400 {
            let mut changed = message(kind, round % 20);
            // Writes a large number at a random place after the header, where it can hit a length or a count.
            let at = 30 + random.index(changed.len() - 30);
            let lie = [&b"\xff\xff\xff\xff\x0f"[..], b"\xff\xff\xff\x1f", b"\xff\xff\x03", b"\xff\x07"]
                [random.index(4)];
            changed.splice(at..at + random.index(2), lie.iter().copied());
            let changed = sealed(changed);
            let taken = held(|| drop(decode(&changed)));
            assert!(taken < 64 * changed.len() + 1024, "{taken} bytes for {} of kind {kind}", changed.len());
            most = most.max(taken);
        }
    }
    println!("{most} bytes for a message that lies, at most");
}
