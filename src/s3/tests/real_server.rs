//! Tests with a real server. `tests/buckets/run` starts one, and names its bucket in `ESKER_BUCKET`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker::layers::random::Random;
use esker::tools::{BackupPlace, Backups, ContinuousOptions};
use esker::{Builder, Db, Durability, Error, WriteBatch};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(120);
const KILLS: u64 = 50;

/// A large commit writes so many values of [`LONG`] bytes, which exceeds half of the budget.
const FILLERS: u8 = 150;
const LONG: usize = 20_000;

fn place(prefix: &str) -> BackupPlace {
    esker_s3::place(&format!("{}/{prefix}", std::env::var("ESKER_BUCKET").unwrap())).unwrap()
}

fn builder() -> Builder {
    Db::builder().memory_budget(4 << 20)
}

fn number_at(db: &Db, key: &str) -> u64 {
    db.get(key).unwrap().map_or(0, |bytes| u64::from_be_bytes(bytes[..].try_into().unwrap()))
}

fn value_of(number: u64) -> Vec<u8> {
    Random::new(number).bytes(if number.is_multiple_of(20) { LONG } else { 50 })
}

fn is_large(number: u64) -> bool {
    number % 1000 == 500
}

/// Each write adds its number as a key, and sets the count, in one commit or ingest.
fn write(db: &Db, number: u64) -> esker::Result<()> {
    let (key, value) = (number.to_be_bytes(), value_of(number));
    if is_large(number) {
        db.transaction(|tx| {
            (0..FILLERS).try_for_each(|filler| tx.put([b'f', filler], &value))?;
            tx.put(key, &value).and_then(|()| tx.put("count", key))
        })
    } else if number.is_multiple_of(1000) {
        db.ingest(|writer| writer.put(key, &value).and_then(|()| writer.put("count", key))).map(drop)
    } else {
        let mut batch = WriteBatch::new();
        batch.put(key, &value).put("count", key);
        db.write(batch, Durability::Buffered).map(drop)
    }
}

/// Writes until it is killed. Prints each number that it has waited for.
fn write_for_ever(dir: &Path) -> ! {
    let db = builder().open(dir).unwrap();
    let options = ContinuousOptions::new()
        .interval(Duration::from_millis(100))
        .generation_interval(Duration::from_secs(1))
        .keep_for(Duration::ZERO);
    let backup = db.back_up_continuously(place("killed"), options).unwrap();
    let mut number = number_at(&db, "count");
    loop {
        number += 1;
        write(&db, number).unwrap();
        if number % 170 == 1 {
            backup.wait(PATIENCE).unwrap();
            println!("waited for {number}");
        }
        std::thread::sleep(Duration::from_micros(200));
    }
}

/// Checks that the store has exactly a prefix of the writes, and returns their number.
fn check(db: &Db) -> u64 {
    let count = number_at(db, "count");
    let pairs =
        db.range(.."count").map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap());
    assert!(pairs.eq((1..=count).map(|number| (number.to_be_bytes().to_vec(), value_of(number)))));
    let last_large = (1..=count).rfind(|&number| is_large(number)).map(value_of);
    let fillers = db.prefix("f").map(|pair| pair.unwrap().1.to_vec());
    assert!(fillers.eq(last_large.into_iter().cycle().take(FILLERS.into())));
    assert!(db.verify().unwrap().is_intact());
    count
}

#[test]
#[ignore = "needs a server: tests/buckets/run"]
fn a_writer_loses_its_machine_again_and_again() {
    if let Some(dir) = std::env::var_os("ESKER_WRITER") {
        write_for_ever(dir.as_ref());
    }
    let (scratch, mut random) = (tempfile::tempdir().unwrap(), Random::new(std::process::id().into()));
    let (dir, mut count, mut beyond) = (scratch.path().join("store"), 0, 0);
    for kill in 0..KILLS {
        let mut writer = Command::new(std::env::current_exe().unwrap());
        writer.args(["--ignored", "--nocapture", "a_writer_loses"]).env("ESKER_WRITER", &dir);
        let mut writer = writer.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(writer.stdout.take().unwrap()).lines();
        let mut waits =
            lines.filter_map(|line| line.unwrap().rsplit_once("waited for ")?.1.parse::<u64>().ok());
        // Some kills come before the first generation of a writer.
        let first = if kill % 5 == 4 { None } else { waits.next() };
        std::thread::sleep(Duration::from_millis(random.below(if first.is_some() { 2000 } else { 200 })));
        assert!(writer.try_wait().unwrap().is_none(), "the writer has failed");
        writer.kill().and_then(|()| writer.wait()).unwrap();
        let waited = waits.last().or(first).unwrap_or(0).max(count);
        std::fs::remove_dir_all(&dir).unwrap();

        Backups::open(place("killed")).unwrap().restore(None, &dir).unwrap();
        count = check(&builder().open(&dir).unwrap());
        assert!(count >= waited, "{waited} writes were waited for, and {count} came back");
        beyond += u64::from(count > waited);
    }
    let check = Backups::open(place("killed")).unwrap().verify(None).unwrap();
    assert!(check.is_intact(), "{:?}", check.problems);
    println!(
        "{KILLS} kills, {count} writes, {} intact generations; {beyond} restores had more than was waited for",
        check.intact.len()
    );
}

#[test]
#[ignore = "needs a server: tests/buckets/run"]
fn the_calls_work_inside_a_runtime() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let opened = runtime.block_on(async { Backups::open(place("nothing")) });
    assert!(matches!(opened, Err(Error::Invalid { .. })), "{opened:?}");
}
