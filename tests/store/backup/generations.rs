//! What generations have and share, and what happens to damaged files and wrong directories.

use super::{backups, builder, contents, files, restored, write_day};
use esker::env::{Env, LockMode};
use esker::testing::{Op, SimEnv};
use esker::tools::Backups;
use esker::{Db, Durability, Error, KeyspaceOptions, Writable, WriteBatch};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
fn a_backup_neither_copies_nor_reads_the_tables_that_an_earlier_one_has() {
    let (env, mut days) = (SimEnv::new(), Vec::new());
    for day in 1..=3 {
        let db = builder(&env).open("store").unwrap();
        let old = files(&env, "/store/", ".sst");
        write_day(&db, day);
        env.start_trace();
        let report = db.backup("backups").unwrap();
        assert!(env.trace().iter().all(|call| !old.contains(&format!("/{}", call.path.display()))));
        assert_eq!(report.generation.files - report.copied_files, old.len() as u64);
        assert_eq!(backups(&env).generation(day.into()).unwrap(), report.generation);
        assert_eq!(report.generation.seqno, db.snapshot().seqno());
        days.push(contents(&db));
    }
    assert_eq!(files(&env, "/backups/", ".sst").len(), 3);
    assert!((1..=3).all(|day| restored(&env, Some(day)) == days[day as usize - 1]));

    // Without its checksums, the store reads its tables again, and still copies none.
    env.write_file("store/CHECKSUMS", b"damaged").unwrap();
    let db = builder(&env).open("store").unwrap();
    let report = db.backup("backups").unwrap();
    assert!(report.generation.files - report.copied_files >= 3);

    db.compact(..).unwrap();
    db.backup("backups").unwrap();
    backups(&env).remove(2).unwrap();
    assert!(restored(&env, Some(3)) == days[2]);
    assert_eq!(backups(&env).keep_newest(1).unwrap(), [1, 3, 4]);
    assert_eq!(files(&env, "/backups/files/", "").len() as u64, backups(&env).generation(5).unwrap().files);
    assert!(restored(&env, None) == days[2]);
}

#[test]
fn equal_names_sizes_and_times_do_not_make_tables_equal() {
    let (env, mut expected) = (SimEnv::new(), Vec::new());
    let mut back_up = |dir: &str, value: u8| {
        let db = builder(&env).open(dir).unwrap();
        db.put("k", [value]).unwrap();
        db.flush().unwrap();
        db.backup("backups").unwrap();
        expected.push(contents(&db));
    };
    back_up("a", 1);
    back_up("b", 2);
    // Twice, a store is lost and restored in its place, and continues in another way.
    for value in [3, 4] {
        env.remove_dir_all(Path::new("a")).unwrap();
        backups(&env).restore(Some(1), "a").unwrap();
        back_up("a", value);
    }
    let tables = files(&env, "/backups/", ".sst");
    let similar = tables
        .windows(2)
        .filter(|pair| pair[0].rsplit_once('-').unwrap().0 == pair[1].rsplit_once('-').unwrap().0);
    assert_eq!((tables.len(), similar.count()), (4, 2), "{tables:?}");
    assert!((1..=4).all(|number| restored(&env, Some(number)) == expected[number as usize - 1]));
    assert_eq!(backups(&env).keep_newest(1).unwrap(), [0u64; 0], "these are four stores");
}

#[test]
fn a_backup_copies_only_the_new_end_of_the_log() {
    let env = SimEnv::new();
    let db = builder(&env).memory_budget(64 << 20).segment_bytes(16 << 20).open("store").unwrap();
    let mut copied = 0;
    for backup in 1..=70u8 {
        (0..20).for_each(|n| db.put([backup, n], [7; 1000]).unwrap());
        let report = db.backup("backups").unwrap();
        copied += report.copied_bytes;
        // Very many pieces are joined once.
        assert!(
            copied < u64::from(backup) * if backup <= 64 { 21_000 } else { 42_000 },
            "{backup}: {copied}"
        );
        assert!(report.generation.files <= if backup <= 64 { 66 } else { 10 });
    }
    assert!(
        [1, 2, 64, 65, 70].into_iter().all(|number| restored(&env, Some(number)).len() as u64 == 20 * number)
    );

    // A new backup builds on no damaged piece.
    env.flip(
        files(&env, "/backups/files/", ".wal+").iter().max_by_key(|path| (path.len(), *path)).unwrap(),
        9,
        1,
    )
    .unwrap();
    assert_eq!(backups(&env).verify(None).unwrap().damaged, [70]);
    db.put("last", "write").unwrap();
    db.backup("backups").unwrap();
    assert_eq!(backups(&env).keep_newest(1).unwrap().len(), 70);
    assert!(restored(&env, None) == contents(&db));
    assert!(files(&env, "/backups/files/", ".wal").len() < 10);
}

#[test]
fn damage_to_any_file_of_a_backup_is_found_and_never_restored() {
    let whole = SimEnv::new();
    write_day(&builder(&whole).open("store").unwrap(), 1);
    builder(&whole).open("store").unwrap().backup("backups").unwrap();
    let damages: [fn(&SimEnv, &str); 3] = [
        |env, path| env.flip(path, env.read_file(path).unwrap().len() as u64 / 2, 4).unwrap(),
        |env, path| env.truncate(Path::new(path), 7).unwrap(),
        |env, path| env.remove_file(Path::new(path)).unwrap(),
    ];
    let pool = files(&whole, "/backups/files/", "")
        .into_iter()
        .flat_map(|path| damages.map(|damage| (path.clone(), damage)));
    let catalog = damages[..2].iter().map(|&damage| ("/backups/generations/000001".to_owned(), damage));
    for (path, damage) in pool.chain(catalog) {
        let env = whole.kill();
        damage(&env, &path);
        let check = backups(&env).verify(None).unwrap();
        assert!(
            check.damaged == [1]
                && check.problems.len() == 1
                && check.problems[0].to_string().contains(&path[1..]),
            "{check:?}"
        );
        assert!(backups(&env).restore(None, "restored").unwrap_err().is_corruption());
        assert!(builder(&env).create_if_missing(false).open("restored").is_err(), "{path}");
        backups(&env).remove(1).unwrap();
        assert_eq!(files(&env, "/backups/", "/"), [""; 0]);
    }
}

#[test]
fn a_new_backup_replaces_a_lost_file_and_nothing_is_removed_before() {
    let env = SimEnv::new();
    let db = builder(&env).open("store").unwrap();
    for day in 1..=2 {
        write_day(&db, day);
        db.backup("backups").unwrap();
    }
    env.remove_file(Path::new(&files(&env, "/backups/", ".sst")[1])).unwrap();
    assert_eq!(backups(&env).verify(None).unwrap().intact, [1]);
    assert!(backups(&env).keep_newest(1).unwrap_err().is_corruption());
    db.backup("backups").unwrap();
    assert_eq!(backups(&env).verify(None).unwrap().intact, [1, 2, 3]);

    // An unreadable catalog may name any file. It may be readable again later.
    env.flip("backups/generations/000001", 30, 1).unwrap();
    db.backup("backups").unwrap();
    assert!(backups(&env).remove(2).unwrap_err().is_corruption());
    env.flip("backups/generations/000001", 30, 1).unwrap();
    assert_eq!(backups(&env).verify(None).unwrap().intact, [1, 3, 4]);
}

#[test]
fn a_damaged_store_makes_no_generation() {
    for kind in [".sst", ".wal"] {
        let env = SimEnv::new();
        let db = builder(&env).open("store").unwrap();
        write_day(&db, 1);
        env.flip(&files(&env, "/store/", kind)[0], 100, 1).unwrap();
        assert!(db.backup("backups").unwrap_err().is_corruption(), "{kind}");
        assert_eq!(backups(&env).numbers().unwrap(), [0u64; 0]);
    }
}

#[test]
fn a_store_that_was_killed_is_backed_up_read_only() {
    let env = SimEnv::new();
    let db = builder(&env).open("store").unwrap();
    write_day(&db, 1);
    assert!(matches!(db.backup_for("store", "backups"), Err(Error::Invalid { .. })));
    let env = env.kill();
    env.start_trace();
    builder(&env).read_only(true).open("store").unwrap().backup("backups").unwrap();
    assert!(env.trace().iter().all(|call| !call.path.starts_with("store")
        || !call.op.changes()
        || matches!(call.op, Op::Lock | Op::Sync)));
    assert!(restored(&env, None) == contents(&db));
}

#[test]
fn directories_with_other_files_are_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let db = Db::open(path("store")).unwrap();
    db.put("k", "v").unwrap();
    db.flush().unwrap();
    std::fs::create_dir_all(path("mine")).unwrap();
    std::fs::write(path("mine/000001.sst"), "mine").unwrap();
    db.backup(path("backups")).unwrap();
    let backups = Backups::open(path("backups")).unwrap();
    for taken in ["mine", "mine/000001.sst", "store"] {
        assert!(matches!(db.backup(path(taken)), Err(Error::NotEmpty { .. })), "{taken}");
        assert!(matches!(backups.restore(None, path(taken)), Err(Error::NotEmpty { .. })), "{taken}");
    }
    assert!(matches!(Backups::open(path("mine")), Err(Error::NotEmpty { .. })));
    assert!(matches!(Backups::open(path("store")), Err(Error::NotEmpty { .. })));
    assert!(matches!(Backups::open(path("mine/000001.sst")), Err(Error::Io { .. })));
    assert_eq!(std::fs::read_dir(path("mine")).unwrap().count(), 1);
    assert!(matches!(Db::open(path("backups")), Err(Error::NotEmpty { .. })));
    for refused in
        [backups.remove(2), backups.restore(Some(2), path("new")).map(drop), backups.keep_newest(0).map(drop)]
    {
        assert!(matches!(refused, Err(Error::Invalid { .. })));
    }

    let restoring = esker::env::LocalEnv.lock(&path("backups/ESKER-BACKUPS"), LockMode::Shared).unwrap();
    for refused in [db.backup(path("backups")).map(drop), backups.remove(1)] {
        assert!(refused.unwrap_err().to_string().contains("uses these backups"));
    }
    assert!(backups.verify(None).unwrap().is_intact());
    drop(restoring);
    db.keep_changes("reader").unwrap();
    drop(db);
    Db::destroy(path("store")).unwrap();
}

#[test]
fn each_generation_is_one_moment_of_a_store_that_is_being_written() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let db = Db::builder().memory_budget(1 << 20).segment_bytes(100 << 10).open(path("store")).unwrap();
    let cache = db.create_keyspace("cache", KeyspaceOptions::new().log(false)).unwrap();
    let is_done = AtomicBool::new(false);
    let generations: Vec<_> = std::thread::scope(|scope| {
        scope.spawn(|| {
            for i in (1..20_000u64).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let mut batch = WriteBatch::new();
                batch.keyspace(&cache).put("last", i.to_be_bytes()).unwrap();
                batch.put(i.to_be_bytes(), [7; 200]);
                db.write(batch, Durability::Buffered).unwrap();
            }
        });
        let made: Vec<_> = (0..4).map(|_| db.backup(path("backups"))).collect();
        is_done.store(true, Ordering::Relaxed);
        made.into_iter().map(|report| report.unwrap().generation).collect()
    });
    for generation in generations {
        let to = path(&generation.number.to_string());
        Backups::open(path("backups")).unwrap().restore(Some(generation.number), &to).unwrap();
        let copy = Db::open(to).unwrap();
        let last = copy.keyspace("cache").unwrap().get("last").unwrap();
        let last = last.map_or(0, |bytes| u64::from_be_bytes(bytes[..].try_into().unwrap()));
        assert_eq!((copy.range(..).count() as u64, generation.seqno), (last, 2 * last));
    }
}

#[test]
fn a_read_only_store_that_is_damaged_after_its_opening_makes_no_generation() {
    let made = [".wal", "MANIFEST"].map(|kind| {
        let env = SimEnv::new();
        write_day(&builder(&env).open("store").unwrap(), 1);
        let db = builder(&env).read_only(true).open("store").unwrap();
        env.flip(&files(&env, "/store/", kind)[0], 100, 1).unwrap();
        db.backup("backups").map(drop).map_err(|error| error.is_corruption())
    });
    assert_eq!(made, [Err(true), Err(true)]);
}

#[test]
fn a_backup_replaces_damaged_copies_of_the_log_and_the_manifest() {
    let env = SimEnv::new();
    write_day(&builder(&env).open("store").unwrap(), 1);
    let db = builder(&env).read_only(true).open("store").unwrap();
    db.backup("backups").unwrap();
    for kind in [".wal", "MANIFEST", "CURRENT"] {
        env.flip(&files(&env, "/backups/files/", kind)[0], 10, 1).unwrap();
        let copied = db.backup("backups").unwrap().copied_files;
        assert!(backups(&env).verify(None).unwrap().is_intact() && copied == 1, "{kind}");
    }
}

/// Otherwise the check of a table that is not in the page cache waits for the device at each block.
#[test]
fn the_check_of_a_table_reads_many_blocks_at_a_time() {
    let env = SimEnv::new();
    let db = builder(&env).table_io(esker::options::TableIo::Pread).open("store").unwrap();
    let noise = |i: u32| xxhash_rust::xxh3::xxh3_128(&i.to_le_bytes()).to_le_bytes();
    db.ingest(|table| (0..100_000u32).try_for_each(|i| table.put(i.to_be_bytes(), noise(i)))).unwrap();
    env.start_trace();
    let pages = db.verify().unwrap().table_bytes / 4096;
    let reads = env.trace().iter().filter(|call| call.op == Op::Read).count() as u64;
    assert!(reads < pages / 2, "{reads} reads for {pages} pages");
}

#[test]
fn a_lost_table_is_reported_as_damage_to_the_store() {
    let env = SimEnv::new();
    let db = builder(&env).open("store").unwrap();
    write_day(&db, 1);
    env.remove_file(Path::new(&files(&env, "/store/", ".sst")[0])).unwrap();
    assert!(matches!(db.backup("backups"), Err(Error::MissingFile { .. })));
}
