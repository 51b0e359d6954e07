//! A job queue with four workers. A transaction moves a job from `waiting/` to `running/`, so no two workers take the same job.
//! After a crash, the jobs that were running move back to `waiting/`. So each job is done at least once.

use esker::operator::Counter;
use esker::{Db, Result, Slice};

/// Builds a job's key. It ends with the job's number in big-endian order, so keys sort numerically.
fn key(state: &str, id: &[u8]) -> Vec<u8> {
    [state.as_bytes(), id].concat()
}

fn push(db: &Db, job: &str) -> Result<()> {
    db.transaction(|tx| {
        let id = Counter::encode(tx.get("last-id")?.and_then(Counter::decode).unwrap_or(0) + 1);
        tx.put("last-id", id)?;
        tx.put(key("waiting/", &id), job)
    })
}

/// Moves the oldest job in the state `from` to the state `to`. Returns the job's number and text.
fn advance(db: &Db, from: &str, to: &str) -> Result<Option<(Slice, Slice)>> {
    db.transaction(|tx| {
        let Some((first, job)) = tx.prefix(from).next().transpose()? else { return Ok(None) };
        let id = first.slice(from.len()..);
        tx.delete(&first)?;
        tx.put(key(to, &id), &job)?;
        Ok(Some((id, job)))
    })
}

fn work(db: &Db) -> Result<usize> {
    let mut done = 0;
    while let Some((id, job)) = advance(db, "waiting/", "running/")? {
        done += usize::from(job.starts_with(b"send mail"));
        db.delete(key("running/", &id))?;
    }
    Ok(done)
}

fn main() -> std::result::Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let db = Db::open(dir.path())?;
    (0..10_000).try_for_each(|n| push(&db, &format!("send mail {n}")))?;
    advance(&db, "waiting/", "running/")?; // The program ends in the middle of this job.
    db.close()?;

    let db = Db::open(dir.path())?;
    while advance(&db, "running/", "waiting/")?.is_some() {}
    let done = std::thread::scope(|scope| {
        let workers = [(); 4].map(|()| scope.spawn(|| work(&db)));
        workers.into_iter().map(|worker| worker.join().expect("no worker panics")).sum::<Result<usize>>()
    })?;
    println!("{done} jobs are done");
    assert_eq!((done, db.prefix("running/").count()), (10_000, 0));
    Ok(db.close()?)
}
