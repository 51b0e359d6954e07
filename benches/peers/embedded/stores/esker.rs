//! Esker.

use super::{Pair, Subject};
use crate::peer::Result;
use esker::memory::Pool;
use esker::{Db, Durability, Keyspace, KeyspaceOptions, WriteBatch};
use std::path::Path;

struct Esker {
    db: Db,
    keyspaces: Vec<Keyspace>,
}

pub(super) fn open(dir: &Path, pool: Option<&Pool>) -> Result<Box<dyn Subject>> {
    let db = pool.into_iter().fold(Db::builder(), |builder, pool| builder.pool(pool)).open(dir)?;
    Ok(Box::new(Esker { keyspaces: vec![Keyspace::clone(&db)], db }))
}

impl Subject for Esker {
    fn create(&mut self, name: &str) -> Result<()> {
        self.keyspaces.push(self.db.create_keyspace(name, KeyspaceOptions::new())?);
        Ok(())
    }

    fn drop_last(&mut self, name: &str) -> Result<()> {
        self.keyspaces.pop();
        Ok(self.db.drop_keyspace(name)?)
    }

    fn put(&self, keyspace: usize, (key, value): &Pair) -> Result<()> {
        Ok(self.keyspaces[keyspace].put(key, value)?)
    }

    fn write_durably(&self, pairs: &[Pair]) -> Result<()> {
        let mut batch = WriteBatch::new();
        for (key, value) in pairs {
            batch.put(key, value);
        }
        Ok(self.db.write(batch, Durability::Synced)?)
    }

    fn get(&self, keyspace: usize, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.keyspaces[keyspace].get(key)?.map(|value| value.to_vec()))
    }
}
