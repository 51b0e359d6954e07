//! redb, whose keyspaces are tables. A put without a sync is in no file yet.

use super::{Pair, Subject};
use crate::peer::Result;
use esker::memory::Pool;
use redb::{Database, Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use std::path::Path;

struct Redb {
    db: Database,
    names: Vec<String>,
}

fn table(name: &str) -> TableDefinition<'_, &'static [u8], &'static [u8]> {
    TableDefinition::new(name)
}

pub(super) fn open(dir: &Path, _: Option<&Pool>) -> Result<Box<dyn Subject>> {
    std::fs::create_dir_all(dir)?;
    Ok(Box::new(Redb { db: Database::create(dir.join("redb"))?, names: vec!["default".to_owned()] }))
}

impl Redb {
    fn write(&self, name: &str, pairs: &[Pair], durability: Durability) -> Result<()> {
        let mut transaction = self.db.begin_write()?;
        transaction.set_durability(durability)?;
        let mut table = transaction.open_table(table(name))?;
        for (key, value) in pairs {
            table.insert(&key[..], &value[..])?;
        }
        drop(table);
        Ok(transaction.commit()?)
    }
}

impl Subject for Redb {
    fn create(&mut self, name: &str) -> Result<()> {
        self.names.push(name.to_owned());
        self.write(name, &[], Durability::Immediate)
    }

    fn drop_last(&mut self, name: &str) -> Result<()> {
        self.names.pop();
        let transaction = self.db.begin_write()?;
        transaction.delete_table(table(name))?;
        Ok(transaction.commit()?)
    }

    fn put(&self, keyspace: usize, pair: &Pair) -> Result<()> {
        self.write(&self.names[keyspace], &[*pair], Durability::None)
    }

    fn write_durably(&self, pairs: &[Pair]) -> Result<()> {
        self.write(&self.names[0], pairs, Durability::Immediate)
    }

    fn get(&self, keyspace: usize, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let table = self.db.begin_read()?.open_table(table(&self.names[keyspace]))?;
        Ok(table.get(key)?.map(|value| value.value().to_vec()))
    }
}
