//! Esker, with nothing set but its budget.

use super::{Subject, visit_all};
use crate::mixed::Mixed;
use crate::mixed::record::{Change, Key, stamp};
use crate::peer::{Order, Result, Visit};
use esker::{Db, Durability, Writable, WriteBatch, WriteOptions};
use std::ops::Range;
use std::path::Path;

struct Esker {
    db: Db,
    batch: WriteBatch,
}

pub(super) fn open(dir: &Path, mixed: &Mixed) -> Result<Box<dyn Subject>> {
    let db = Db::builder().memory_budget(mixed.budget << 20).open(dir)?;
    Ok(Box::new(Esker { db, batch: WriteBatch::new() }))
}

impl Subject for Esker {
    fn write(&mut self, changes: &[Change]) -> Result<()> {
        let Esker { db, batch } = self;
        batch.clear();
        for change in changes {
            match change {
                Change::Put(key, value) => batch.keyspace(db).put(key, value)?,
                Change::Mark(key) => batch.keyspace(db).put(key, "")?,
                Change::Delete(key) => batch.keyspace(db).delete(key)?,
                Change::DeleteRange(range) => batch.keyspace(db).delete_range(range.clone())?,
            }
        }
        Ok(db.write_with(batch, WriteOptions::new(Durability::Buffered))?)
    }

    fn stamp(&self, key: &Key) -> Result<Option<u64>> {
        Ok(self.db.get(key)?.map(|value| stamp(key, &value)))
    }

    fn list(&self, range: &Range<Key>, order: Order, visit: Visit<'_>) -> Result<()> {
        let pairs = self.db.range(range.clone());
        match order {
            Order::Forwards => Ok(visit_all(pairs, visit)?),
            Order::Backwards => Ok(visit_all(pairs.rev(), visit)?),
        }
    }
}
