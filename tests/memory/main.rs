//! Tests that count memory. The peak of a compaction must not grow with the level that it rewrites. The
//! memory of range deletes must not grow with their overlap.
//!
//! The allocator counts the bytes that the whole process holds, since compactions run on a thread of the
//! store. That is why this test has a process of its own. Mapped tables are in the page cache and do not
//! count.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker::options::{ByLevel, CompactionStrategy, TableIo};
use esker::{Db, KeyspaceOptions, Readable};
use esker_test_depth::by_depth;
use esker_tests::counting::{Counting, held, held_now};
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
    /// The most bytes that the compaction held. The bytes that were held before it do not count, and neither
    /// does the growth of the block cache, which has its own limit.
    held: u64,
}

/// Compacts one table of 10,000 pairs into a level of `pairs` pairs, all of which is rewritten.
fn rewrite(pairs: u64, table_io: TableIo) -> Rewritten {
    let dir = tempfile::tempdir().unwrap();
    let strategy = CompactionStrategy::Leveled { l0_trigger: 1000, ratio: 10, table_bytes: TABLE_BYTES };
    let db = Db::builder()
        .memory_budget(16 << 20)
        // Each thread has its own buffers, and only a large compaction is divided among several.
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
    assert_eq!(before.keyspaces[0].levels[0].tables, 1, "one table is to be compacted into the level");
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

/// The table is many times as large as the budget, and is damaged or removed.
#[test]
#[cfg(unix)]
fn scrubbing_and_verifying_stay_within_the_budget_whatever_they_find() {
    use std::os::unix::fs::FileExt;
    const BUDGET: usize = 4 << 20;
    let _alone = COUNTING.lock().unwrap();
    for (format, is_removed) in [("block", false), ("block", true), ("plain", false), ("plain", true)] {
        let dir = tempfile::tempdir().unwrap();
        let options = KeyspaceOptions::new().format(esker::options::ByLevel::all(format.to_owned()));
        let builder = Db::builder().keyspace_defaults(options).background_threads(1);
        let db = builder.clone().memory_budget(512 << 20).open(dir.path()).unwrap();
        let mut random = esker::layers::random::Random::new(1);
        (0..20_000).for_each(|i| db.put(key(i), random.bytes(1000)).unwrap());
        db.close().unwrap();
        let files = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
        let tables = files.filter(|path| path.extension().is_some_and(|kind| kind == "sst"));
        let table = tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
        assert!(table.metadata().unwrap().len() > 3 * BUDGET as u64);

        let db = builder.memory_budget(BUDGET).pause_compaction("default").open(dir.path()).unwrap();
        assert!(db.verify().unwrap().is_intact());
        if is_removed {
            std::fs::remove_file(&table).unwrap();
        } else {
            let file = std::fs::File::options().write(true).open(&table).unwrap();
            file.write_all_at(b"damage", 3 * BUDGET as u64).and_then(|()| file.sync_all()).unwrap();
        }
        let peak = held(|| {
            db.scrub_now().unwrap();
            while db.scrub_stats().is_requested {
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
            assert_eq!(db.verify().unwrap().is_intact(), is_removed);
        });
        println!("{format}, removed: {is_removed}: {peak} bytes");
        assert!(peak < BUDGET, "{format}, removed: {is_removed}: {peak} bytes");
    }
}

/// With values of 10 KB, the damaged table is a value table.
#[test]
#[cfg(unix)]
fn giving_up_a_damaged_table_stays_within_the_budget() {
    use std::os::unix::fs::FileExt;
    const BUDGET: usize = 8 << 20;
    const BYTES: usize = 3 * BUDGET;
    let _alone = COUNTING.lock().unwrap();
    for value_len in [1000, 10_000] {
        let dir = tempfile::tempdir().unwrap();
        let options = KeyspaceOptions::new().keep_unreadable(true);
        let builder = Db::builder().keyspace_defaults(options).background_threads(1);
        let db = builder.clone().memory_budget(512 << 20).open(dir.path()).unwrap();
        let (mut random, pairs) = (esker::layers::random::Random::new(1), BYTES / value_len);
        db.ingest(|to| (0..pairs).try_for_each(|i| to.put(i.to_be_bytes(), random.bytes(value_len))))
            .unwrap();
        db.close().unwrap();
        let files = || std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
        let tables = files().filter(|path| path.extension().is_some_and(|kind| kind == "sst"));
        let table = tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
        assert!(table.metadata().unwrap().len() > 2 * BUDGET as u64);
        let file = std::fs::File::options().write(true).open(&table).unwrap();
        file.write_all_at(b"damage", BUDGET as u64).and_then(|()| file.sync_all()).unwrap();

        let db = builder.memory_budget(BUDGET).open(dir.path()).unwrap();
        db.scrub_now().unwrap();
        while db.unreadable_tables().is_empty() {
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        let peak = held(|| {
            db.give_up_unreadable(db.unreadable_tables()[0].number);
            while !db.unreadable_tables().is_empty() {
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
        });
        println!("values of {value_len} bytes: {peak} bytes");
        assert!(peak < BUDGET, "values of {value_len} bytes: {peak} bytes");
        let kept = db.range(..).map(Result::unwrap).count();
        assert!((pairs - 50..pairs).contains(&kept), "{kept} of {pairs}");
        db.close().unwrap();
        assert!(files().all(|path| path.extension().is_none_or(|kind| kind != "spill")));
    }
}

#[test]
fn a_repair_of_a_damaged_table_stays_within_a_budget_that_is_smaller_than_the_table() {
    const BUDGET: usize = 8 << 20;
    const PAIRS: usize = 24_000;
    let _alone = COUNTING.lock().unwrap();
    for format in ["block", "plain"] {
        let dir = tempfile::tempdir().unwrap();
        let options = KeyspaceOptions::new().format(esker::options::ByLevel::all(format.to_owned()));
        let db = Db::builder().keyspace_defaults(options).open(dir.path()).unwrap();
        let mut random = esker::layers::random::Random::new(1);
        db.ingest(|to| (0..PAIRS).try_for_each(|i| to.put(i.to_be_bytes(), random.bytes(1000)))).unwrap();
        db.close().unwrap();
        let paths = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
        let table = paths
            .max_by_key(|path| (path.extension() == Some("sst".as_ref()), path.metadata().unwrap().len()));
        let table = table.unwrap();
        let mut bytes = std::fs::read(&table).unwrap();
        assert!(bytes.len() > 2 * BUDGET, "{}", bytes.len());
        bytes[100] ^= 1;
        std::fs::write(&table, bytes).unwrap();

        let mut options = esker::tools::RepairOptions::new();
        options.memory_budget = BUDGET;
        let held = held(|| assert!(esker::tools::repair(dir.path(), options).unwrap().has_losses));
        println!("{format}: {held} bytes");
        assert!(held < BUDGET, "{format}: {held} bytes");
        assert!(Db::open(dir.path()).unwrap().range(..).count() > PAIRS - 50);
    }
}

#[test]
fn the_statistics_show_what_keyspaces_take() {
    const KEYSPACES: u64 = 500;
    let _alone = COUNTING.lock().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let db = Db::open(dir.path()).unwrap();
    let shown = || {
        let stats = db.stats();
        stats.keyspace_bytes + stats.memtable_bytes + stats.open_table_bytes + stats.cache_bytes
    };
    let before = (held_now() as u64, shown());
    let compare = |when: &str| {
        let (taken, shown) = ((held_now() as u64 - before.0) / KEYSPACES, (shown() - before.1) / KEYSPACES);
        println!("{when}: {taken} bytes each, of which {shown} are shown");
        assert!((taken * 4 / 5..taken * 3 / 2).contains(&shown), "{when}: {shown} bytes for {taken}");
        taken
    };
    let create = |n| db.create_keyspace(&format!("tenant-{n}"), KeyspaceOptions::new()).unwrap();
    let keyspaces = Vec::from_iter((0..KEYSPACES).map(create));
    assert!(compare("unused") < 2500);
    for (round, pairs) in [1, 30].into_iter().enumerate() {
        for keyspace in &keyspaces {
            (0..pairs).for_each(|n| keyspace.put(key(n), [0; 100]).unwrap());
        }
        compare(&format!("{pairs} pairs in a memtable"));
        db.flush().unwrap();
        compare(&format!("{} tables", round + 1));
    }
}

/// The index of a short pair is many times its size.
#[test]
fn the_index_of_a_transaction_stays_within_the_budget() {
    const BUDGET: usize = 4 << 20;
    const PAIRS: u64 = 250_000;
    let _alone = COUNTING.lock().unwrap();
    let peak = |read_every: u64| {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::builder().memory_budget(BUDGET).open(dir.path()).unwrap();
        let whole_cache = db.stats().cache_capacity;
        let mut shown = 0;
        let peak = held(|| {
            let tx = db.begin();
            for n in 1..=PAIRS {
                tx.put(key(n), n.to_be_bytes()).unwrap();
                if n.is_multiple_of(read_every) {
                    assert_eq!(tx.get(key(n / 2)).unwrap().unwrap(), (n / 2).to_be_bytes());
                }
                if n.is_multiple_of(1000) {
                    let stats = db.stats();
                    assert!(stats.cache_capacity <= whole_cache.saturating_sub(stats.transaction_bytes));
                    shown = shown.max(stats.transaction_bytes as usize);
                }
            }
            tx.commit().unwrap();
        });
        assert!(shown > BUDGET / 4 && shown <= BUDGET / 4 * 3, "{shown} bytes are shown");
        assert_eq!((db.stats().transaction_bytes, db.len().unwrap()), (0, PAIRS));
        peak
    };
    let without_reads = peak(u64::MAX);
    for with_reads in [1000, 80_000].map(peak) {
        assert!(with_reads < without_reads + BUDGET, "{with_reads} bytes against {without_reads}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_store_that_is_larger_than_the_address_space_is_read() {
    const LIMIT_KIB: u64 = 192 << 10;
    const VALUE: usize = 4000;
    let Ok(dir) = std::env::var("ESKER_LIMITED") else {
        let (_alone, dir) = (COUNTING.lock().unwrap(), tempfile::tempdir().unwrap());
        let again = format!("ulimit -v {LIMIT_KIB} && exec \"$0\" larger_than_the_address_space");
        let mut shell = std::process::Command::new("sh");
        // The C library would reserve 64 MiB for each thread.
        shell.env("ESKER_LIMITED", dir.path()).env("MALLOC_ARENA_MAX", "1");
        let output = shell.arg("-c").arg(again).arg(std::env::current_exe().unwrap()).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        return assert!(printed.contains("1 passed"), "{output:?}");
    };
    let options = KeyspaceOptions::new().format(ByLevel::all("plain".to_owned()));
    let db = Db::builder().memory_budget(16 << 20).keyspace_defaults(options).open(&dir).unwrap();
    let pairs = (LIMIT_KIB << 10) / VALUE as u64 * 5 / 4;
    (0..pairs).for_each(|n| db.put(n.to_be_bytes(), [n as u8; VALUE]).unwrap());
    db.flush().unwrap();
    assert!(db.approximate_size(..).unwrap() > LIMIT_KIB << 10);
    for db in [Db::open_reader(&dir).unwrap(), db] {
        let is_right = |n: u64| db.get(n.to_be_bytes()).unwrap().unwrap() == [n as u8; VALUE];
        assert!((0..pairs).step_by(50).all(is_right));
    }
}
