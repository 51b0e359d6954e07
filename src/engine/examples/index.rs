//! Keeps a secondary index, from cities to users, with the change feed. The index catches up after a restart.

use esker::{Change, ChangeKind, Db, Keyspace, KeyspaceOptions, Result, Transaction};

/// Applies one change to the index. The index has a key `city/CITY/USER` for each user, and a key `user/USER` that points to
/// it.
fn apply(tx: &Transaction, index: &Keyspace, change: &Change) -> Result<()> {
    let (ChangeKind::Put { key: user, .. } | ChangeKind::Delete { key: user }) = &change.kind else {
        panic!("this index knows only puts and deletes, not {change:?}")
    };
    let back = [b"user/", &user[..]].concat();
    tx.get_in(index, &back)?.map_or(Ok(()), |old| tx.delete_in(index, old))?;
    let ChangeKind::Put { value: city, .. } = &change.kind else { return tx.delete_in(index, back) };
    let entry = [b"city/", &city[..], b"/", user].concat();
    tx.put_in(index, &entry, user).and_then(|()| tx.put_in(index, back, entry))
}

/// Applies each new change of `users` exactly once: the position is written atomically with the index.
fn catch_up(db: &Db, users: &Keyspace, index: &Keyspace) -> Result<()> {
    let kept = db.keep_changes("index")?;
    let saved = index.get("position")?.and_then(|bytes| bytes.first_chunk().copied());
    let mut feed = db.changes(saved.map_or(kept, u64::from_be_bytes))?.only(users, "")?;
    // `for batch in feed` would wait for further writes until the store is closed.
    while let Some(batch) = feed.try_next()? {
        let tx = db.begin();
        batch.changes.iter().try_for_each(|change| apply(&tx, index, change))?;
        tx.put_in(index, "position", batch.next.to_be_bytes()).and_then(|()| tx.commit())?;
    }
    // Sync the saved position before confirming it, because confirming lets the store drop the earlier changes.
    index.put("position", feed.position().to_be_bytes()).and_then(|()| db.sync())?;
    db.confirm_changes("index", feed.position())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let db = Db::open(dir.path())?;
    let users = db.create_keyspace("users", KeyspaceOptions::new())?;
    let index = db.create_keyspace("index", KeyspaceOptions::new())?;
    db.keep_changes("index")?;
    for (user, city) in [("ada", "London"), ("alan", "London"), ("grace", "New York")] {
        users.put(user, city)?;
    }
    catch_up(&db, &users, &index)?;

    // The index misses these writes for now. The store keeps them, even across a flush and a restart.
    users.put("grace", "London")?;
    users.delete("alan")?;
    db.flush().and_then(|()| db.close())?;

    let db = Db::open(dir.path())?;
    let (users, index) = (db.keyspace("users")?, db.keyspace("index")?);
    catch_up(&db, &users, &index)?;
    let londoners = index.prefix("city/London/").map(|pair| Ok(pair?.1)).collect::<Result<Vec<_>>>()?;
    assert_eq!(londoners, ["ada", "grace"]);
    assert_eq!(index.prefix("city/New York/").count(), 0);
    Ok(())
}
