//! Damage that comes after a read has found the bytes intact.

use super::STORE;
use esker::env::Env;
use esker::layers::random::Random;
use esker::options::ByLevel;
use esker::testing::SimEnv;
use esker::tools::{BackupPlace, Backups};
use esker::{Builder, Db, KeyspaceOptions, MIN_MEMORY_BUDGET};
use esker_format_leveldb::LevelDbFormat;
use esker_format_rocksdb::RocksDbFormat;
use esker_migrate::{Engine, Export};
use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Enough that the smallest cache holds few of them.
const PAIRS: u64 = 4000;
const VALUE_LEN: usize = 500;

fn key(number: u64) -> String {
    format!("{number:05}")
}

/// No codec shortens it, so a file has it as it is.
fn value(number: u64) -> Vec<u8> {
    Random::new(number).bytes(VALUE_LEN)
}

fn builder(format: &str) -> Builder {
    Db::builder()
        .table_format(Arc::new(LevelDbFormat::new()))
        .table_format(Arc::new(RocksDbFormat::new()))
        .keyspace_defaults(KeyspaceOptions::new().format(ByLevel::all(format.to_owned())))
        .memory_budget(MIN_MEMORY_BUDGET)
}

fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "sst")
}

/// Flips a bit in the stored value of each of these keys.
fn damage_values(dir: &Path, numbers: &[u64]) {
    let mut flips = 0;
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).filter(|p| is_table(p)) {
        let (bytes, mut file) =
            (std::fs::read(&path).unwrap(), File::options().write(true).open(&path).unwrap());
        for value in numbers.iter().map(|&number| value(number)) {
            if let Some(at) = bytes.windows(16).position(|window| *window == value[200..216]) {
                file.seek(SeekFrom::Start(at as u64)).unwrap();
                file.write_all(&[bytes[at] ^ 1]).unwrap();
                flips += 1;
            }
        }
    }
    assert_eq!(flips, numbers.len());
}

/// Gets every key. Returns how many gets have reported damage. The others must be right.
fn refused_gets(db: &Db) -> usize {
    let is_refused = |&number: &u64| match db.get(key(number)) {
        Ok(found) => {
            assert!(found.is_some_and(|found| found == value(number)), "the get of key {number} is wrong");
            false
        }
        Err(error) => {
            assert!(error.is_corruption(), "{error}");
            true
        }
    };
    (0..PAIRS).filter(is_refused).count()
}

#[test]
#[cfg_attr(windows, ignore = "nobody can write to a mapped file there")]
fn bits_that_change_after_a_read_reach_no_answer_and_no_new_table() {
    let damaged = Vec::from_iter((200..PAIRS).step_by(400));
    for format in ["dict", "block", "plain", "leveldb", "rocksdb"] {
        let dir = tempfile::tempdir().unwrap();
        let db = builder(format).open(dir.path()).unwrap();
        (0..PAIRS).for_each(|number| db.put(key(number), value(number)).unwrap());
        db.flush().and_then(|()| db.compact(..)).unwrap();
        assert_eq!(refused_gets(&db), 0);
        let held = Vec::from_iter(damaged.iter().map(|&number| db.get(key(number)).unwrap().unwrap()));
        assert_eq!(refused_gets(&db), 0);

        damage_values(dir.path(), &damaged);
        assert!(refused_gets(&db) > 0, "{format}: the cache has hidden all damage");
        assert!(damaged.iter().zip(&held).all(|(&number, held)| *held == value(number)), "{format}");

        let (mut export, elsewhere) = (Export::new(Engine::RocksDb), tempfile::tempdir().unwrap());
        export.add(&db, &db.keyspaces()).unwrap();
        let exported = export.write(elsewhere.path().join("export"), &mut |_, _| ());
        assert!(exported.is_err_and(|error| error.is_corruption()), "{format}");
        drop(export);

        (0..PAIRS).step_by(4).for_each(|number| db.put(key(number) + "+", "later").unwrap());
        let compacted = db.flush().and_then(|()| db.compact(..));
        assert!(compacted.is_err_and(|error| error.is_corruption()), "{format}");
        drop(db);
        let db = builder(format).open(dir.path()).unwrap();
        assert!(refused_gets(&db) >= damaged.len(), "{format}");
        assert!(!db.verify().unwrap().is_intact(), "{format}");
    }
}

/// A store with one table, and one record in its log. Also returns the paths of both.
fn small_store(env: &SimEnv) -> (Db, [PathBuf; 2]) {
    let db = Db::builder().env(Arc::new(env.clone())).open(STORE).unwrap();
    db.put(key(0), value(0)).and_then(|()| db.flush()).unwrap();
    db.put(key(1), value(1)).and_then(|()| db.sync()).unwrap();
    let last = |ending| env.files().into_iter().rfind(|(path, _)| path.ends_with(ending)).unwrap().0.into();
    (db, [last(".sst"), last(".wal")])
}

/// Flips a bit in the only value of a file of [`small_store`].
fn flip_value(env: &SimEnv, path: &Path) {
    let (bytes, value) = (env.read_file(path).unwrap(), value(u64::from(!is_table(path))));
    let at = bytes.windows(16).position(|window| *window == value[..16]).unwrap();
    env.flip(path, at as u64 + 100, 1).unwrap();
}

#[test]
fn verify_finds_each_changed_byte_of_a_table_that_is_open() {
    for format in ["dict", "plain"] {
        let env = SimEnv::new();
        let db = builder(format).env(Arc::new(env.clone())).open(STORE).unwrap();
        db.put("key", "value").and_then(|()| db.delete_range("a".."b")).and_then(|()| db.flush()).unwrap();
        assert!(db.get("key").unwrap().is_some() && db.verify().unwrap().is_intact());
        let (path, len) = env.files().into_iter().find(|(path, _)| path.ends_with(".sst")).unwrap();
        for at in 0..len {
            env.flip(&path, at, 1).unwrap();
            assert!(!db.verify().unwrap().is_intact(), "byte {at} of {len} in {format}");
            env.flip(&path, at, 1).unwrap();
        }
    }
}

#[test]
fn a_checkpoint_copies_no_damaged_log() {
    let env = SimEnv::new();
    let (db, [_, log]) = small_store(&env);
    flip_value(&env, &log);
    assert!(db.checkpoint("copy").unwrap_err().is_corruption());
    flip_value(&env, &log);
    db.checkpoint("copy").unwrap();
}

#[test]
fn a_backup_has_the_bytes_that_it_has_verified() {
    // The damage comes and goes between any two reads of the backup.
    for (file, from, to) in
        (0..2).flat_map(|file| (0..6).flat_map(move |n| [(file, n, n + 1), (file, n, 99)]))
    {
        let env = SimEnv::new();
        let (db, files) = small_store(&env);
        let (is_damaged, reads) = (Arc::new(AtomicBool::new(false)), std::sync::Mutex::new(0));
        let set_damage = {
            let (env, path) = (env.clone(), files[file].clone());
            move |yes: bool| {
                if is_damaged.swap(yes, Ordering::SeqCst) != yes {
                    flip_value(&env, &path);
                }
            }
        };
        set_damage(from == 0);
        let meddle = set_damage.clone();
        let place = BackupPlace::from(PathBuf::from("backups")).on_progress(move |_| {
            let mut reads = reads.lock().unwrap();
            *reads += 1;
            meddle((from..to).contains(&*reads));
        });
        let made = db.backup(place);
        set_damage(false);
        if let Err(error) = made {
            assert!(error.is_corruption(), "{error}");
            db.backup("backups").unwrap();
        }
        let env: Arc<dyn Env> = Arc::new(env);
        Backups::open_in(env.clone(), "backups").unwrap().restore(None, "restored").unwrap();
        let restored = Db::builder().env(env).open("restored").unwrap();
        assert!(restored.verify().unwrap().is_intact(), "file {file}, damaged from read {from} to {to}");
        assert!((0..2).all(|number| restored.get(key(number)).unwrap().unwrap() == value(number)));
    }
}
