//! LMDB, as [the other workloads](crate::peer::lmdb) open it.

use super::{Subject, visit_all};
use crate::mixed::Mixed;
use crate::mixed::record::{Change, Key, stamp};
use crate::peer::lmdb::Lmdb;
use crate::peer::{Order, Result, Visit};
use std::ops::{Bound, Range};
use std::path::Path;

pub(super) fn open(dir: &Path, mixed: &Mixed) -> Result<Box<dyn Subject>> {
    Ok(Box::new(Lmdb::open(dir, false, mixed.memory_limit.is_some())?))
}

fn bounds(range: &Range<Key>) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Included(&range.start), Bound::Excluded(&range.end))
}

impl Subject for Lmdb {
    fn write(&mut self, changes: &[Change]) -> Result<()> {
        let mut transaction = self.env.write_txn()?;
        for change in changes {
            match change {
                Change::Put(key, value) => self.pairs.put(&mut transaction, key, value),
                Change::Mark(key) => self.pairs.put(&mut transaction, key, &[]),
                Change::Delete(key) => self.pairs.delete(&mut transaction, key).map(drop),
                Change::DeleteRange(range) => {
                    self.pairs.delete_range(&mut transaction, &bounds(range)).map(drop)
                }
            }?;
        }
        Ok(transaction.commit()?)
    }

    fn stamp(&self, key: &Key) -> Result<Option<u64>> {
        let transaction = self.env.read_txn()?;
        Ok(self.pairs.get(&transaction, key)?.map(|value| stamp(key, value)))
    }

    fn list(&self, range: &Range<Key>, order: Order, visit: Visit<'_>) -> Result<()> {
        let transaction = self.env.read_txn()?;
        match order {
            Order::Forwards => Ok(visit_all(self.pairs.range(&transaction, &bounds(range))?, visit)?),
            Order::Backwards => Ok(visit_all(self.pairs.rev_range(&transaction, &bounds(range))?, visit)?),
        }
    }
}
