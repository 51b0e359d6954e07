//! Keeps a secondary index, from cities to users, with the change feed. The index catches up after a restart.
//!
//! `cargo run -p esker --example index`

use esker::{ChangeKind, Db, Durability, Keyspace, KeyspaceOptions, Result, WriteBatch};

/// Applies the changes of `users` that the index does not have yet. The index has the keys `city/CITY/USER`. It also has
/// `user/USER`, which names the user's current key, and `position`, which says how far it has come.
fn catch_up(db: &Db, users: &Keyspace, index: &Keyspace) -> Result<()> {
    let kept = db.keep_changes("index")?;
    let saved = index.get("position")?.and_then(|bytes| bytes.first_chunk().copied());
    let mut feed = db.changes(saved.map_or(kept, u64::from_be_bytes).max(kept))?.only(users, "")?;
    // `for batch in feed` would wait for further writes until the store is closed.
    while let Some(batch) = feed.try_next()? {
        for change in &batch.changes {
            let Some(user) = change.kind.key() else { panic!("build the index anew after {change:?}") };
            let (mut update, back) = (WriteBatch::new(), [b"user/", user].concat());
            if let Some(old) = index.get(&back)? {
                index.delete_to(&mut update, old);
                index.delete_to(&mut update, &back);
            }
            if let ChangeKind::Put { value: city, .. } = &change.kind {
                let entry = [b"city/", &city[..], b"/", user].concat();
                index.put_to(&mut update, &entry, user);
                index.put_to(&mut update, &back, &entry);
            }
            // The position is written atomically with the index. After a crash, a batch is applied again from its start.
            index.put_to(&mut update, "position", (change.seqno + 1).to_be_bytes());
            db.write(update, Durability::Buffered)?;
        }
    }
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

    // The index misses these writes for now. The store keeps them, also over a flush and a restart.
    users.put("grace", "London")?;
    users.delete("alan")?;
    db.flush()?;
    db.close()?;

    let db = Db::open(dir.path())?;
    let (users, index) = (db.keyspace("users")?, db.keyspace("index")?);
    catch_up(&db, &users, &index)?;
    let londoners = index.prefix("city/London/").map(|pair| Ok(pair?.1)).collect::<Result<Vec<_>>>()?;
    assert_eq!(londoners, ["ada", "grace"]);
    assert_eq!(index.prefix("city/New York/").count(), 0);
    println!("in London: {londoners:?}");
    Ok(())
}
