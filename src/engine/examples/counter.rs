//! Counts from four threads, in two ways: visits by `merge`, which reads nothing, and ticket numbers by `update`, which returns
//! the new value.

use esker::operator::Counter;
use esker::{Db, Keyspace, KeyspaceOptions};
use std::sync::Arc;

/// Returns a unique ticket number.
fn next_ticket(db: &Db) -> esker::Result<i64> {
    let next =
        db.update("ticket", |last| Some(Counter::encode(last.and_then(Counter::decode).unwrap_or(0) + 1)))?;
    Ok(next.and_then(Counter::decode).unwrap_or(0))
}

fn serve(db: &Db, visits: &Keyspace) -> esker::Result<()> {
    for page in ["/home", "/home", "/about"].into_iter().cycle().take(3000) {
        visits.merge(page, Counter::encode(1))?;
        next_ticket(db)?;
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let db = Db::open(dir.path())?;
    let visits = db.keyspace_or_create("visits", KeyspaceOptions::new().merge_operator(Arc::new(Counter)))?;

    std::thread::scope(|scope| {
        let threads = [(); 4].map(|()| scope.spawn(|| serve(&db, &visits)));
        threads.into_iter().try_for_each(|thread| thread.join().expect("no thread panics"))
    })?;

    for pair in visits.range(..) {
        let (page, count) = pair?;
        println!("{}: {:?}", page.escape_ascii(), Counter::decode(count));
    }
    assert_eq!(visits.get("/home")?.and_then(Counter::decode), Some(8000));
    assert_eq!(next_ticket(&db)?, 12_001);
    Ok(db.close()?)
}
