//! Stores with more tables than a process may keep open.

use super::{noise, ordered_key};
use esker::options::{CompactionStrategy, TableIo};
use esker::testing::SimEnv;
use esker::tools::RepairOptions;
use esker::{Builder, Db, Error, KeyspaceOptions, Readable, Writable};
use std::sync::Arc;

const PAIRS: u64 = 400;
const OPEN: usize = 4;
/// Those of the log and the MANIFEST.
const OWN_DESCRIPTORS: usize = 4;
const BOTH: [TableIo; 2] = [TableIo::Mmap, TableIo::Pread];

/// A builder for the stores of a new process.
fn process(env: &SimEnv, io: TableIo, held: usize) -> Builder {
    Db::builder().env(Arc::new(env.clone().with_table_quota(OPEN, held))).table_io(io)
}

fn value(n: u64) -> Vec<u8> {
    noise(n, 512)
}

fn filled(builder: Builder, path: &str) -> Db {
    let small = CompactionStrategy::Leveled { l0_trigger: 4, ratio: 10, table_bytes: 4096 };
    let db = builder.open(path).unwrap();
    db.set_options(KeyspaceOptions::new().compaction(small)).unwrap();
    db.ingest(|writer| (0..PAIRS).try_for_each(|n| writer.put(ordered_key(n), value(n)))).unwrap();
    let tables: u64 = db.keyspace_stats().unwrap().levels.iter().map(|level| level.tables).sum();
    assert!(tables > 5 * OPEN as u64, "{tables}");
    db
}

/// Panics at a wrong or missing pair.
fn scan(range: esker::Range) -> Result<(), Error> {
    let mut count = 0;
    for pair in range {
        assert_eq!(pair?.1[..], value(count)[..]);
        count += 1;
    }
    assert_eq!(count, PAIRS);
    Ok(())
}

fn replace_tables(db: &Db) {
    (0..PAIRS).for_each(|n| db.put(ordered_key(n), "new").unwrap());
    db.flush().unwrap();
    db.compact(..).unwrap();
}

#[test]
fn the_stores_of_a_process_share_one_quota() {
    for io in BOTH {
        let env = SimEnv::new().with_table_quota(OPEN, 0);
        let stores =
            ["a", "b", "c"].map(|path| filled(Db::builder().env(Arc::new(env.clone())).table_io(io), path));
        let before = env.descriptors();
        for db in &stores {
            scan(db.range(..)).unwrap();
            assert!(db.verify().unwrap().is_intact());
        }
        stores[0].checkpoint("checkpoint").unwrap();
        stores[0].backup("backups").unwrap();
        assert!(env.descriptors() <= before + OPEN);
        assert_eq!(stores.iter().map(|db| db.stats().open_tables).sum::<u64>(), 2 * OPEN as u64);
        drop(stores);
        assert!(
            esker::tools::repair("a", RepairOptions::new().env(Arc::new(env.clone()))).unwrap().is_intact()
        );
        assert_eq!(env.descriptors(), 0);
    }
}

#[test]
fn a_hot_table_stays_open_while_others_pass() {
    let env = SimEnv::new();
    let db = filled(process(&env, TableIo::Pread, 0), "store");
    scan(db.range(..)).unwrap();
    let calls_of_get = |n| {
        let before = env.calls();
        db.with(esker::ReadOptions::default().verify(true)).get(ordered_key(n)).unwrap().unwrap();
        env.calls() - before
    };
    let cold = calls_of_get(PAIRS / 2);
    // One of these gets also loads what the table pins.
    let hot = (0..100).map(|_| calls_of_get(PAIRS / 2)).min().unwrap();
    assert!(0 < hot && hot < cold);
    for n in 0..PAIRS {
        calls_of_get(n);
        assert!(calls_of_get(PAIRS / 2) <= hot);
    }
}

#[test]
fn removed_tables_are_readable_as_far_as_they_are_held() {
    for (io, held) in BOTH.into_iter().flat_map(|io| [(io, 2), (io, 1000)]) {
        let env = SimEnv::new();
        let db = filled(process(&env, io, held), "store");
        let reader = process(&env, io, held).open_reader("store").unwrap();
        let ([early, late], old_view) = ([db.range(..), db.range(..)], reader.range(..));
        db.close().unwrap();
        scan(early).unwrap();
        scan(reader.range(..)).unwrap();

        replace_tables(&process(&env, io, held).open("store").unwrap());
        let behind = scan(reader.range(..));
        reader.catch_up().unwrap();
        for result in [behind, scan(old_view), scan(late)] {
            match result {
                Ok(()) => assert_eq!(held, 1000),
                Err(error) => assert!(held == 2 && error.to_string().contains("too many tables"), "{error}"),
            }
        }
        assert_eq!(reader.get(ordered_key(7)).unwrap().unwrap(), b"new");
    }
}

#[test]
fn a_large_commit_keeps_few_files_open() {
    for io in BOTH {
        let env = SimEnv::new();
        let spills = || env.files().iter().filter(|(path, _)| path.contains(".spill")).count();
        let db = process(&env, io, OPEN).memory_budget(1 << 20).open("store").unwrap();
        let tenants =
            ["a", "b", "c", "d", "e"].map(|name| db.create_keyspace(name, KeyspaceOptions::new()).unwrap());
        let tenant = |n: u64| &tenants[n as usize % tenants.len()];
        db.transaction(|tx| {
            (0..5000).try_for_each(|n| tx.keyspace(tenant(n)).put(ordered_key(n), value(n)))?;
            assert!(spills() > 2 * OPEN && env.descriptors() <= 2 * OPEN + OWN_DESCRIPTORS);
            Ok::<_, Error>(())
        })
        .unwrap();
        assert_eq!(spills(), 0);
        (0..5000).for_each(|n| assert_eq!(tenant(n).get(ordered_key(n)).unwrap().unwrap()[..], value(n)[..]));
    }
}
