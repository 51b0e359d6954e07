//! Keeps a secondary index, from cities to users, with the change feed. The index catches up after a restart.

use esker::typed::TypedChange::{Delete, Put};
use esker::{Db, Result, Typed};

/// Applies each new change of `users` exactly once: the position is written atomically with the index.
/// Returns the index.
fn catch_up(db: &Db, users: &Typed<String, String>) -> Result<Typed<(String, String), ()>> {
    let index = db.typed_keyspace("by-city", Default::default())?;
    let indexed = db.typed_keyspace::<String, String>("indexed-city", Default::default())?;
    let positions = db.typed_keyspace::<String, u64>("positions", Default::default())?;
    let kept = db.keep_changes("index")?;
    let mut feed = db.changes(positions.get("index")?.unwrap_or(kept))?.only(users.raw(), "")?;
    // `for batch in feed` would wait for further writes until the store is closed.
    while let Some(batch) = feed.try_next()? {
        let tx = db.begin();
        let (index, indexed) = (tx.keyspace(&index), tx.keyspace(&indexed));
        for change in &batch.changes {
            let (user, city) = match users.decode(change)? {
                Some(Put(user, city, _)) => (user, Some(city)),
                Some(Delete(user)) => (user, None),
                other => panic!("this index knows only puts and deletes, not {other:?}"),
            };
            indexed.get(&user)?.map_or(Ok(()), |old| index.delete((old, &user)))?;
            indexed.update(&user, |_| city.as_deref())?;
            city.map_or(Ok(()), |city| index.put((city, user), &()))?;
        }
        tx.keyspace(&positions).put("index", &batch.next).and_then(|()| tx.commit())?;
    }
    // Sync the saved position before confirming it, because confirming lets the store drop the earlier
    // changes.
    positions.put("index", &feed.position()).and_then(|()| db.sync())?;
    db.confirm_changes("index", feed.position()).map(|()| index)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let db = Db::open(dir.path())?;
    let users = db.typed_keyspace::<String, String>("users", Default::default())?;
    db.keep_changes("index")?;
    for (user, city) in [("ada", "London"), ("alan", "London"), ("grace", "New York")] {
        users.put(user, city)?;
    }
    catch_up(&db, &users)?;

    // The index misses these writes for now. The store keeps them, even across a flush and a restart.
    users.put("grace", "London").and_then(|()| users.delete("alan"))?;
    db.flush().and_then(|()| db.close())?;

    let db = Db::open(dir.path())?;
    let index = catch_up(&db, &db.typed_keyspace("users", Default::default())?)?;
    let londoners = index.prefix("London").map(|pair| Ok(pair?.0.1)).collect::<Result<Vec<_>>>()?;
    assert_eq!(londoners, ["ada", "grace"]);
    assert_eq!(index.prefix("New York").count(), 0);
    Ok(())
}
