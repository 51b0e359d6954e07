//! The first step of the demonstration: the engine as a library in this process. Every result is checked.

use super::narrator::{DemoError, Narrator, StepResult};
use esker::{Db, Keyspace, KeyspaceOptions, Readable, Writable};
use std::path::Path;
use std::time::Instant;

/// The keys of sixteen faces begin with this.
const FACES: &str = "U+01F60";
/// The key of a counter, in the keyspace `counts`.
const CAPITALS: &str = "capital letters";

/// Stores the pairs, whose keys must be sorted, in a new store in `dir`, and uses them.
pub(super) fn show(dir: &Path, pairs: &[(&str, &str)], say: &mut Narrator) -> StepResult<()> {
    say.step("Esker is a library: this process opens a store in a directory, and needs no server")?;
    let db = Db::open(dir)?;
    let (all, began) = (pairs.len(), Instant::now());
    pairs.iter().try_for_each(|(key, value)| db.put(key, value))?;
    say.line(&format!("put           the {all} characters of Unicode, one by one: {}", rate(all, began)))?;

    let began = Instant::now();
    // A prime stride visits every pair once, far from the one before.
    for (key, value) in (0..all).map(|i| pairs[i * 7919 % all]) {
        check(db.get(key)?.is_some_and(|found| found == value), "a get returned something else")?;
    }
    say.line(&format!("get           each of them, in another order: {}", rate(all, began)))?;

    let faces = scan(&db, FACES, pairs)?;
    let name =
        |pair: Option<&(&str, &str)>| pair.and_then(|pair| pair.1.split(';').next()).map(str::to_owned);
    let (first, last) = (name(faces.first()).unwrap_or_default(), name(faces.last()).unwrap_or_default());
    say.line(&format!("prefix        {FACES} has {} keys, in order: {first} to {last}", faces.len()))?;

    let counts = db.keyspace_or_create("counts", KeyspaceOptions::new())?;
    let capitals: Vec<&str> =
        pairs.iter().filter(|pair| pair.1.contains(";Lu;")).map(|pair| pair.0).collect();
    let (half, rest) = capitals.split_at(capitals.len() / 2);
    let began = Instant::now();
    std::thread::scope(|scope| {
        let other = std::thread::Builder::new().spawn_scoped(scope, || count(&db, &counts, half));
        let other = other.map_err(|error| format!("the system gives no thread: {error}"))?;
        count(&db, &counts, rest)?;
        other.join().unwrap_or_else(|_| check(false, "a thread panicked"))
    })?;
    let (counted, rate_of_counts) = (capitals.len(), rate(capitals.len(), began));
    say.line(&format!(
        "transaction   two threads count {counted} capital letters in one key: {rate_of_counts}"
    ))?;

    db.close()?;
    let began = Instant::now();
    let db = Db::open(dir)?;
    let millis = began.elapsed().as_millis();
    let began = Instant::now();
    scan(&db, "", pairs)?;
    say.line(&format!("open again    in {millis} ms, and scan all pairs: {}", rate(all, began)))?;
    check(number(db.keyspace("counts")?.get(CAPITALS)?.as_deref()) == counted, "the counter lost an update")?;
    db.close()?;
    say.line("Every value was as it was written, and the counter lost no update.")?;
    if cfg!(debug_assertions) {
        say.line("This build is not optimised. `cargo run --release -- demo` is much faster.")?;
    }
    Ok(())
}

/// Scans the keys with `prefix`, and checks that they are exactly those among `pairs`. Returns these.
fn scan<'a>(db: &Db, prefix: &str, pairs: &[(&'a str, &'a str)]) -> StepResult<Vec<(&'a str, &'a str)>> {
    let expected: Vec<_> = pairs.iter().copied().filter(|(key, _)| key.starts_with(prefix)).collect();
    let mut found = db.prefix(prefix);
    for (key, value) in &expected {
        let is_same = found.next().transpose()?.is_some_and(|pair| pair.0 == *key && pair.1 == *value);
        check(is_same, "a scan returned something else")?;
    }
    check(found.next().is_none(), "a scan returned too much")?;
    Ok(expected)
}

/// Runs a transaction for each key, which adds 1 to the counter if the key exists. After a conflict, the
/// engine runs it again.
fn count(db: &Db, counts: &Keyspace, keys: &[&str]) -> StepResult<()> {
    for key in keys {
        db.transaction(|tx| {
            let sum =
                number(tx.keyspace(counts).get(CAPITALS)?.as_deref()) + usize::from(tx.get(key)?.is_some());
            tx.keyspace(counts).put(CAPITALS, sum.to_string())
        })?;
    }
    Ok(())
}

fn number(text: Option<&[u8]>) -> usize {
    text.and_then(|text| std::str::from_utf8(text).ok()?.parse().ok()).unwrap_or(0)
}

fn check(is_right: bool, otherwise: &str) -> StepResult<()> {
    if is_right { Ok(()) } else { Err(DemoError::Wrong(format!("in the embedded store, {otherwise}"))) }
}

fn rate(done: usize, began: Instant) -> String {
    format!("{:.0} a second", done as f64 / began.elapsed().as_secs_f64())
}
