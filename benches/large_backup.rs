//! Measures the backups of a large store, and kills one of them. Needs four times the size of the store on
//! disk.
//!
//! `cargo run --release -p esker-benches --bin large_backup -- DIR [MEGABYTES]`
//!
//! It loads a store of 5,000 MB and backs it up. It then overwrites 1 % of the keys, spread over the whole
//! store, and backs it up again. A third backup runs in a child process, which is killed while it copies.
//! Everything is removed at the end.

use esker::Db;
use esker::tools::Backups;
use std::error::Error;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// 1,000 bytes that do not compress.
fn value(key: u64, version: u64) -> Vec<u8> {
    let word = |i: u64| {
        let mixed = ((key << 16) + (version << 8) + i).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9).to_le_bytes()
    };
    (0..125).flat_map(word).collect()
}

/// Writes every `step`-th key, and flushes.
fn write(db: &Db, keys: u64, step: usize, version: u64) -> Result<()> {
    (0..keys).step_by(step).try_for_each(|key| db.put(key.to_be_bytes(), value(key, version)))?;
    Ok(db.flush()?)
}

fn back_up(db: &Db, dir: &Path, what: &str) -> Result<()> {
    let began = Instant::now();
    let report = db.backup(dir.join("backups"))?;
    let (copied, all) = (report.copied_bytes as f64 / 1e6, report.generation.bytes as f64 / 1e6);
    println!("{what}: {copied:.1} of {all:.1} MB copied in {:.2?}", began.elapsed());
    Ok(())
}

/// Starts a backup in a child process, and kills it once it has added a table to the backups.
fn kill_a_backup(dir: &Path) -> Result<()> {
    let tables = || -> Result<usize> {
        let names = std::fs::read_dir(dir.join("backups/files"))?.flatten().map(|entry| entry.file_name());
        Ok(names.filter(|name| name.to_string_lossy().contains(".sst")).count())
    };
    let before = tables()?;
    let mut child = Command::new(std::env::current_exe()?).arg(dir).arg("child").spawn()?;
    while tables()? == before && child.try_wait()?.is_none() {
        std::thread::sleep(Duration::from_millis(1));
    }
    child.kill()?;
    println!("third backup: {}", child.wait()?);
    Ok(())
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let dir = Path::new(arguments.first().ok_or("give a directory, and perhaps a size in megabytes")?);
    let size = arguments.get(1).map_or("5000", String::as_str);
    if size == "child" {
        return back_up(&Db::open(dir.join("store"))?, dir, "child");
    }
    std::fs::create_dir_all(dir)?;
    let (keys, scratch) = (size.parse::<u64>()? * 1000, tempfile::tempdir_in(dir)?);
    let dir = scratch.path();
    let db = Db::open(dir.join("store"))?;
    write(&db, keys, 1, 0)?;
    back_up(&db, dir, "first backup")?;
    write(&db, keys, 100, 1)?;
    back_up(&db, dir, "after 1 % has changed")?;

    write(&db, keys, 20, 2)?;
    db.close()?;
    kill_a_backup(dir)?;
    let began = Instant::now();
    let generation = Backups::open(dir.join("backups"))?.restore(None, dir.join("restored"))?;
    println!("generation {} restored in {:.2?}", generation.number, began.elapsed());
    assert_eq!(generation.number, 2, "the third backup ended before it was killed; give a larger size");
    let restored = Db::open(dir.join("restored"))?;
    let mut pairs = restored.range(..);
    for key in 0..keys {
        assert!(pairs.next().ok_or("a key is missing")??.1 == value(key, u64::from(key % 100 == 0)));
    }
    println!("it opens, and its {keys} values are right");
    back_up(&Db::open(dir.join("store"))?, dir, "after the kill")
}
