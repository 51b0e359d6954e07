//! All operations that change the files of a store, on several threads at once: writes, ingests, creation and
//! drop of keyspaces, flushes, compactions, verifications, checkpoints, and finally the close.

use esker::options::CompactionStrategy;
use esker::{Db, Durability, Error, Keyspace, KeyspaceOptions, Writable, WriteBatch};
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// How long the threads go on at least, before the store is closed under them.
const TIME: Duration = Duration::from_millis(1500);

/// How long they go on if one of them never gets through its first round.
const PATIENCE: Duration = Duration::from_secs(120);

/// Keyspaces that nobody drops, the last one without a log.
const KEPT: [&str; 3] = ["default", "logged", "unlogged"];

fn open(dir: &Path) -> Db {
    let small = CompactionStrategy::Leveled { l0_trigger: 3, ratio: 4, table_bytes: 64 << 10 };
    let options = KeyspaceOptions::new().compaction(small);
    Db::builder()
        .memory_budget(2 << 20)
        .segment_bytes(64 << 10)
        .keyspace_options("unlogged", options.clone().log(false))
        .keyspace_defaults(options)
        .open(dir)
        .unwrap()
}

/// Whether the operation was done. It may fail only because its keyspace was dropped or the store closed.
fn done<T>(result: Result<T, Error>, what: &str) -> Result<bool, Error> {
    match result {
        Ok(_) => Ok(true),
        Err(Error::NoSuchKeyspace { .. }) => Ok(false),
        Err(Error::Closed) => Err(Error::Closed),
        Err(error) => panic!("{what}: {error}"),
    }
}

/// Repeats `what` until the store is closed. Returns how often it succeeded. The first success adds one to
/// `under_way`.
fn until_closed(under_way: &AtomicUsize, mut what: impl FnMut(u64) -> Result<(), Error>) -> u64 {
    let mut rounds = 0;
    while what(rounds).is_ok() {
        if rounds == 0 {
            under_way.fetch_add(1, Ordering::Relaxed);
        }
        rounds += 1;
    }
    rounds
}

fn key(who: &str, i: u64) -> String {
    format!("{who}{:016x}", i.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn write(db: &Db, keyspace: &Keyspace, i: u64) -> Result<(), Error> {
    let mut batch = WriteBatch::new();
    batch.keyspace(&keyspace).put(key("w", i), [i as u8; 300]).unwrap();
    let synced = i.is_multiple_of(64) && keyspace.name() != "unlogged";
    done(db.write(batch, if synced { Durability::Synced } else { Durability::Buffered }), "write").map(drop)
}

fn ingest(keyspace: &Keyspace, who: &str, i: u64) -> Result<bool, Error> {
    done(
        keyspace
            .ingest(|writer| (0..3).try_for_each(|part| writer.put(format!("{}{part}", key(who, i)), ""))),
        "ingest",
    )
}

/// The keyspace with this number, which another thread creates and drops.
fn passing(db: &Db, number: u64) -> Option<Keyspace> {
    db.keyspace(&format!("passing{number}")).ok()
}

fn check_copy(copy: &Path) {
    let db = open(copy);
    let report = db.verify().unwrap();
    assert!(report.is_intact(), "{}: {:?}", copy.display(), report.problems);
    for name in db.keyspaces() {
        db.keyspace(&name).unwrap().range(..).for_each(|entry| drop(entry.unwrap()));
    }
    db.close().unwrap();
    std::fs::remove_dir_all(copy).unwrap();
}

#[test]
fn whatever_goes_on_at_once_nothing_fails_and_nothing_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    let db = open(&path);
    let options = || KeyspaceOptions::new();
    db.create_keyspace("logged", options()).unwrap();
    db.create_keyspace("unlogged", options().log(false)).unwrap();
    let current = AtomicU64::new(0);
    let under_way = &AtomicUsize::new(0);
    let (mut written, mut ingested) = ([0; KEPT.len()], [0; KEPT.len()]);
    std::thread::scope(|scope| {
        let (db, current, dir) = (&db, &current, dir.path());
        let keep = |name: &str| db.keyspace(name).unwrap();
        let writers = KEPT.map(|name| {
            let keyspace = keep(name);
            scope.spawn(move || until_closed(under_way, |i| write(db, &keyspace, i)))
        });
        let ingesters = KEPT.map(|name| {
            let keyspace = keep(name);
            scope.spawn(move || {
                until_closed(under_way, |i| {
                    std::thread::sleep(Duration::from_millis(3));
                    ingest(&keyspace, "i", i).map(drop)
                })
            })
        });
        let others = [
            scope.spawn(move || {
                until_closed(under_way, |i| {
                    let name = format!("passing{i}");
                    let keyspace = match db.create_keyspace(&name, KeyspaceOptions::new()) {
                        Ok(keyspace) => keyspace,
                        failed => return done(failed, "create").map(drop),
                    };
                    current.store(i, Ordering::Relaxed);
                    for j in 0..20 + i % 50 {
                        done(keyspace.put(key("p", j), [1; 500]), "put")?;
                    }
                    done(db.drop_keyspace(&name), "drop").map(drop)
                })
            }),
            scope.spawn(move || {
                until_closed(under_way, |i| {
                    let Some(keyspace) = passing(db, current.load(Ordering::Relaxed)) else {
                        std::thread::yield_now();
                        return db.sync();
                    };
                    ingest(&keyspace, "x", i)?;
                    done(keyspace.flush(), "flush of what is dropped")?;
                    done(keyspace.compact(..), "compaction of what is dropped").map(drop)
                })
            }),
            scope.spawn(move || {
                until_closed(under_way, |_| {
                    done(db.flush(), "flush")?;
                    done(db.compact(..), "compaction").map(drop)
                })
            }),
            scope.spawn(move || {
                until_closed(under_way, |_| {
                    let report = match db.verify() {
                        Ok(report) => report,
                        failed => return done(failed, "verify").map(drop),
                    };
                    assert!(report.is_intact(), "{:?}", report.problems);
                    Ok(())
                })
            }),
            scope.spawn(move || {
                until_closed(under_way, |i| {
                    let copy = dir.join(format!("copy{i}"));
                    done(db.checkpoint(&copy), "checkpoint")?;
                    check_copy(&copy);
                    Ok(())
                })
            }),
        ];
        let (began, threads) = (Instant::now(), writers.len() + ingesters.len() + others.len());
        let time = || if under_way.load(Ordering::Relaxed) == threads { TIME } else { PATIENCE };
        while began.elapsed() < time() && !others.iter().any(|thread| thread.is_finished()) {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert_eq!(db.stats().read_only, None);
        db.clone().close().unwrap();
        written = writers.map(|thread| thread.join().unwrap());
        ingested = ingesters.map(|thread| thread.join().unwrap());
        let rounds = others.map(|thread| thread.join().unwrap());
        println!("{written:?} writes, {ingested:?} ingests; {rounds:?} of the others");
        assert!(rounds.iter().all(|&rounds| rounds > 0), "{rounds:?}");
    });
    drop(db);
    let db = open(&path);
    let report = db.verify().unwrap();
    assert!(report.is_intact(), "{:?}", report.problems);
    for (name, (written, ingested)) in KEPT.iter().zip(written.iter().zip(&ingested)) {
        let keyspace = db.keyspace(name).unwrap();
        for i in 0..*written {
            let value = keyspace.get(key("w", i)).unwrap();
            assert_eq!(value.as_deref(), Some(&[i as u8; 300][..]), "{name}: write {i} of {written} is lost");
        }
        for i in 0..*ingested {
            for part in 0..3 {
                let key = format!("{}{part}", key("i", i));
                assert!(keyspace.contains_key(key).unwrap(), "{name}: ingest {i} of {ingested} is lost");
            }
        }
    }
    db.put("still", "writable").unwrap();
    db.close().unwrap();
}
