//! Counts from four threads, in two ways: visits by `merge`, which reads nothing, and ticket numbers by
//! `increment`, which returns the new value.

use esker::{Atomic, Db, KeyspaceOptions, Result, operator::Counter};
use std::sync::Arc;

fn main() -> Result<()> {
    let db = Db::in_memory()?;
    let visits =
        db.typed_keyspace::<String, i64>("visits", KeyspaceOptions::new().merge_operator(Arc::new(Counter)))?;
    let serve = || -> Result<()> {
        for page in ["/home", "/home", "/about"].into_iter().cycle().take(3000) {
            visits.merge(page, &1)?;
            db.increment("ticket", 1, None)?;
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        [(); 4]
            .map(|()| scope.spawn(serve))
            .into_iter()
            .try_for_each(|thread| thread.join().expect("no panic"))
    })?;

    println!("{:?}", visits.range(..).collect::<Result<Vec<_>>>()?);
    assert_eq!((visits.get("/home")?, db.increment("ticket", 1, None)?), (Some(8000), 12_001));
    Ok(())
}
