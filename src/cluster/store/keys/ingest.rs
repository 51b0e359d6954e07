//! Joins many records at once; see [`Store::ingest`](crate::store::Store::ingest).

use super::Records;
use super::batch::RecordBatch;
use crate::ring::Token;
use crate::store::engine::{no_stall, uncached};
use crate::store::failure::{self, Result, StoreFailure};
use crate::store::layout;
use crate::store::operation::{CopiedRecords, Record};
use crate::store::replicated::ReplicatedKeyspace;
use esker::{Durability, Keyspace, Readable, Slice};

impl Records {
    pub(crate) fn ingest(&self, copied: CopiedRecords, before_pause: impl FnOnce()) -> Result<()> {
        let (replicated, _stripe) = (self.keyspaces.get(copied.keyspace)?, self.stripes.lock_for_ingest());
        let mut batch = RecordBatch::new(&self.engine.config);
        for page in copied.pages {
            self.join_page(&replicated, page, copied.wall_millis, &mut batch)?;
        }
        if !batch.writes.is_empty() {
            if batch.writes.byte_len() >= copied.least_table_bytes {
                return batch.ingest(&self.engine, &replicated, before_pause);
            }
            batch.submit(&self.engine, &replicated, no_stall(Durability::Buffered))?;
        }
        self.engine.db.sync().map_err(failure::of_write)
    }

    fn join_page(
        &self,
        replicated: &ReplicatedKeyspace,
        page: Vec<Record>,
        wall_millis: u64,
        batch: &mut RecordBatch,
    ) -> Result<()> {
        let (mut storage_key, mut next_stored) = (Vec::new(), NextStored(Some(Slice::default())));
        for Record { key, set: other } in page {
            layout::check_key(&key)?;
            self.check_foreign(&other, wall_millis)?;
            layout::storage_key(&mut storage_key, Token::of_key(&key), &key);
            let joined = if next_stored.may_be(&storage_key, &replicated.heads) {
                replicated.read_joined(&storage_key, &other)
            } else {
                Ok(replicated.joined_with_nothing(&storage_key, &other))
            };
            match joined {
                Ok(Some((before, set))) => batch.put(replicated, &storage_key, &before, &set)?,
                Ok(None) | Err(StoreFailure::Unreadable(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }
}

/// The next storage key that may have a record, if any. Most copied keys are new, so one seek spares many
/// lookups.
struct NextStored(Option<Slice>);

impl NextStored {
    /// The keys must come in ascending order.
    fn may_be(&mut self, storage_key: &[u8], heads: &Keyspace) -> bool {
        if self.0.as_deref().is_some_and(|next| next < storage_key) {
            let found = heads.with(uncached()).range(storage_key..).next();
            self.0 = found.map(|pair| pair.map_or_else(|_| Slice::copy_from(storage_key), |(key, _)| key));
        }
        self.0.as_deref() == Some(storage_key)
    }
}
