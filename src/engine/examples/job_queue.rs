//! A job queue with four workers. A transaction moves a job from `waiting` to `running`, so no two workers
//! take the same job. After a crash, the jobs that were running move back. So each job is done at least once.

use esker::{Atomic, Db, Result, Typed};

type Jobs = Typed<i64, String>;

fn open(path: &std::path::Path) -> Result<(Db, Jobs, Jobs)> {
    let db = Db::open(path)?;
    let jobs = |name| db.typed_keyspace(name, Default::default());
    Ok((db.clone(), jobs("waiting")?, jobs("running")?))
}

/// Moves the oldest job of `from` to `to`. Returns its number and its text.
fn advance(db: &Db, from: &Jobs, to: &Jobs) -> Result<Option<(i64, String)>> {
    db.transaction(|tx| {
        let Some((id, job)) = tx.keyspace(from).pop_first()? else { return Ok(None) };
        tx.keyspace(to).put(id, &job).map(|()| Some((id, job)))
    })
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let (db, waiting, running) = open(dir.path())?;
    (0..10_000)
        .try_for_each(|n| waiting.put(db.increment("last-id", 1, None)?, &format!("send mail {n}")))?;
    advance(&db, &waiting, &running)?; // The program ends in the middle of this job.
    db.close()?;

    let (db, waiting, running) = open(dir.path())?;
    while advance(&db, &running, &waiting)?.is_some() {}
    let work = || {
        let jobs = std::iter::from_fn(|| advance(&db, &waiting, &running).transpose());
        jobs.map(|job| running.delete(job?.0).map(|()| 1)).sum::<Result<u32>>()
    };
    let done = std::thread::scope(|scope| {
        [(); 4]
            .map(|()| scope.spawn(work))
            .into_iter()
            .map(|worker| worker.join().expect("no panic"))
            .sum::<Result<u32>>()
    })?;
    println!("{done} jobs are done");
    assert_eq!((done, running.len()?), (10_000, 0));
    Ok(db.close()?)
}
