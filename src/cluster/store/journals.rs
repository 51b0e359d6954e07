//! Completes the transactions of linearizable keyspaces in the store of a cluster's last member.

use super::failure::StoreFailure;
use super::keyspace::KeyspaceId;
use super::layout;
use super::operation::Change;
use super::record::each_record_noting;
use super::single_copy::Update;
use super::store::Store;
use super::votes::journal;
use crate::causality::ConflictMode;
use crate::consensus::is_journal;
use esker::{Durability, Slice};
use std::cell::Cell;

impl Store {
    /// Applies and removes the [journals](crate::consensus) that transactions with an unknown outcome have
    /// left. [`get`](Store::get), [`update`](Store::update) and their kin read no journals. So call this
    /// before them, when the node has become the only member. It reads all records of linearizable keyspaces,
    /// and skips damaged ones. The changes become durable with the next synced write.
    ///
    /// # Errors
    /// Those of [`update`](Store::update), except `Unreadable`. Each transaction is complete or untouched
    /// then.
    pub fn complete_transactions(&self, wall_millis: u64) -> Result<(), StoreFailure> {
        let failed = Cell::new(None);
        let note = |failure: &StoreFailure| {
            if !matches!(failure, StoreFailure::Unreadable(_)) {
                failed.set(Some(failure.clone()));
            }
        };
        for keyspace in self.keyspaces().iter().filter(|keyspace| keyspace.mode == ConflictMode::Linearizable)
        {
            let replicated = self.records.keyspaces.get(keyspace.id)?;
            each_record_noting(
                &replicated.heads,
                &self.db().snapshot(),
                Vec::new(),
                note,
                |storage_key, _| {
                    if let Some(key) = layout::user_key(storage_key).filter(|key| is_journal(key))
                        && let Err(failure) = self.complete_journal(keyspace.id, &key, wall_millis)
                    {
                        note(&failure);
                    }
                    true
                },
            );
        }
        failed.take().map_or(Ok(()), Err)
    }

    fn complete_journal(
        &self,
        id: KeyspaceId,
        journal_key: &Slice,
        wall_millis: u64,
    ) -> Result<(), StoreFailure> {
        let set = self.records.read(id, journal_key, true)?;
        let open = set.newest().and_then(|held| Some((held.dot, journal::decode(held.bytes()?)?)));
        let Some((dot, changes)) = open else { return Ok(()) };
        let (mut keys, mut updates) = (vec![&journal_key[..]], vec![Update::Delete]);
        for (key, change) in &changes {
            // A newer write is this change, or has replaced it: the store may have missed the journal's
            // delete.
            if self.records.read(id, key, false)?.newest().is_none_or(|held| held.dot.counter < dot.counter) {
                keys.push(key);
                updates.push(match change.clone() {
                    Change::Put { value, expires_at } => Update::Put { value, expires_at },
                    Change::Delete => Update::Delete,
                });
            }
        }
        self.update_all(id, &keys, wall_millis, Durability::Buffered, |_| Ok((updates, ()))).map(drop)
    }
}
