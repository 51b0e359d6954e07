//! The cases that compare Esker with its own promises.

use super::Figures;
use super::cases::pair;
use crate::cells::median;
use crate::peer::Result;
use esker::memory::Pool;
use esker::{Db, Durability, Isolation, TransactionOptions, WriteBatch, WriteOptions};
use esker_tools::bench::process::MemoryWatch;
use std::path::Path;
use std::time::Instant;

pub(super) const SUBMITS: u32 = 50;
const REPEATS: u64 = 30;

/// The isolation of each transaction, and whether it reads its own writes.
pub(super) const TRANSACTIONS: [(Isolation, bool); 4] = [
    (Isolation::Serializable, false),
    (Isolation::Serializable, true),
    (Isolation::Snapshot, false),
    (Isolation::Snapshot, true),
];

/// A transaction that reads does so after this many writes.
const READ_EVERY: u64 = 1000;

pub(super) fn submits(count: u32, dir: &Path) -> Result<Figures> {
    let pool = Pool::new(256 << 20, 2)?;
    let open = |n: u32| Db::builder().pool(&pool).open(dir.join(n.to_string()));
    let stores = (0..count).map(open).collect::<esker::Result<Vec<_>>>()?;
    let time = |stores: &[Db], number: u64| -> Result<f64> {
        let ((key, value), mut batch, began) = (pair(number), WriteBatch::new(), Instant::now());
        batch.put(key, value);
        let submit = |db: &Db| db.submit(&batch, WriteOptions::new(Durability::Synced));
        let commits = stores.iter().map(submit).collect::<esker::Result<Vec<_>>>()?;
        commits.iter().try_for_each(|commit| commit.wait())?;
        Ok(began.elapsed().as_secs_f64() * 1e3)
    };
    let mut figures = Figures::new();
    for some in [&stores[..1], &stores] {
        let times = (0..REPEATS).map(|number| time(some, number)).collect::<Result<Vec<_>>>()?;
        let name = format!("ms for a durable submit to each of {} stores", some.len());
        figures.extend(median(times.into_iter()).map(|time| (name, time)));
    }
    Ok(figures)
}

/// The store has enough data to fill its cache before the transaction begins.
pub(super) fn transaction(budget: usize, kind: usize, dir: &Path) -> Result<Figures> {
    let (isolation, reads) = *TRANSACTIONS.get(kind).ok_or("there is no such kind of transaction")?;
    let (db, in_budget) =
        (Db::builder().memory_budget(budget).open(dir)?, (budget / size_of_val(&pair(0))) as u64);
    let (watch, is_there) = (MemoryWatch::start(), |found: bool| found.then_some(()).ok_or("a pair is lost"));
    (0..2 * in_budget).map(pair).try_for_each(|(key, value)| db.put(key, value))?;
    for (key, _) in (0..2 * in_budget).step_by(7).map(pair) {
        is_there(db.contains_key(key)?)?;
    }
    let (tx, numbers) =
        (db.begin_with(TransactionOptions::new().isolation(isolation)), 2 * in_budget..12 * in_budget);
    for number in numbers.clone() {
        let (key, value) = pair(number);
        tx.put(key, value)?;
        if reads && number.is_multiple_of(READ_EVERY) {
            is_there(tx.get(pair(number.midpoint(numbers.start)).0)?.is_some())?;
        }
    }
    tx.commit()?;
    is_there(db.contains_key(pair(numbers.start).0)?)?;
    let name = format!(
        "peak memory of a transaction in budgets: {isolation:?}{}",
        if reads { ", reading" } else { "" }
    );
    Ok(Vec::from_iter(watch.finish().map(|peak| (name, peak.anon as f64 / budget as f64))))
}
