//! fjall.

use super::{Pair, Subject};
use crate::peer::Result;
use esker::memory::Pool;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use std::path::Path;

struct Fjall {
    keyspaces: Vec<Keyspace>,
    db: Database,
}

pub(super) fn open(dir: &Path, _: Option<&Pool>) -> Result<Box<dyn Subject>> {
    let mut store = Fjall { keyspaces: Vec::new(), db: Database::builder(dir).open()? };
    store.create("default")?;
    Ok(Box::new(store))
}

impl Subject for Fjall {
    fn create(&mut self, name: &str) -> Result<()> {
        self.keyspaces.push(self.db.keyspace(name, KeyspaceCreateOptions::default)?);
        Ok(())
    }

    fn drop_last(&mut self, _: &str) -> Result<()> {
        Ok(self.db.delete_keyspace(self.keyspaces.pop().ok_or("there is no keyspace")?)?)
    }

    fn put(&self, keyspace: usize, (key, value): &Pair) -> Result<()> {
        Ok(self.keyspaces[keyspace].insert(&key[..], &value[..])?)
    }

    fn write_durably(&self, pairs: &[Pair]) -> Result<()> {
        let mut batch = self.db.batch().durability(Some(PersistMode::SyncData));
        for (key, value) in pairs {
            batch.insert(&self.keyspaces[0], &key[..], &value[..]);
        }
        Ok(batch.commit()?)
    }

    fn get(&self, keyspace: usize, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.keyspaces[keyspace].get(key)?.map(|value| value.to_vec()))
    }
}
