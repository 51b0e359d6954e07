//! A document store with typed keys and a unique index: no two users of a tenant have the same address.

use esker::{Db, Transaction, Typed, typed::Json};
use serde::{Deserialize, Serialize};

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct User {
    name: String,
    mail: String,
}

struct Users {
    db: Db,
    by_id: Typed<(String, u64), Json<User>>,
    by_mail: Typed<(String, String), u64>,
}

impl Users {
    fn open(db: Db) -> Outcome<Users> {
        let by_id = db.typed_keyspace("users", Default::default())?;
        let by_mail = db.typed_keyspace("users-by-mail", Default::default())?;
        Ok(Users { db, by_id, by_mail })
    }

    /// Creates or replaces a user. If the address is taken, nothing changes.
    fn save(&self, tenant: &str, id: u64, user: &User) -> Outcome<()> {
        self.db.try_transaction(|tx| {
            self.remove(tx, tenant, id)?;
            if !tx.keyspace(&self.by_mail).insert_if_absent((tenant, &user.mail), &id)? {
                return Err(format!("{} is taken", user.mail).into());
            }
            Ok(tx.keyspace(&self.by_id).put((tenant, id), user)?)
        })
    }

    fn remove(&self, tx: &Transaction, tenant: &str, id: u64) -> esker::Result<()> {
        let Some(old) = tx.keyspace(&self.by_id).get((tenant, id))? else { return Ok(()) };
        tx.keyspace(&self.by_mail).delete((tenant, old.mail))?;
        tx.keyspace(&self.by_id).delete((tenant, id))
    }

    fn find(&self, tenant: &str, mail: &str) -> Outcome<Option<User>> {
        let now = self.db.snapshot();
        let Some(id) = now.keyspace(&self.by_mail).get((tenant, mail))? else { return Ok(None) };
        Ok(now.keyspace(&self.by_id).get((tenant, id))?)
    }
}

fn main() -> Outcome<()> {
    let dir = tempfile::tempdir()?;
    let users = Users::open(Db::open(dir.path())?)?;
    let user = |name: &str, mail: &str| User { name: name.to_owned(), mail: mail.to_owned() };
    users.save("mill", 1, &user("Ada", "ada@example.org"))?;
    users.save("mill", 2, &user("Alan", "alan@example.org"))?;
    users.save("park", 1, &user("Grace", "ada@example.org"))?;
    assert!(users.save("mill", 2, &user("Alan", "ada@example.org")).is_err());
    assert_eq!(users.find("mill", "alan@example.org")?, Some(user("Alan", "alan@example.org")));

    users.db.transaction(|tx| users.remove(tx, "mill", 1))?;
    users.save("mill", 2, &user("Alan", "ada@example.org"))?;
    for pair in users.by_id.prefix("mill") {
        let ((_, id), user) = pair?;
        println!("{id}: {user:?}");
    }
    assert_eq!((users.by_id.len()?, users.by_mail.len()?), (2, 2));
    Ok(users.db.close()?)
}
