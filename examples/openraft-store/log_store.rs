//! [`LogStore`]: the Raft log, the vote and other persistent state.

use crate::json::{decode, encode};
use crate::{TypeConfig, durable};
use esker::{Db, Keyspace, Writable, WriteBatch};
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};

const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";

/// The Raft log in Esker. All clones use the same log. One clone may read while another writes.
#[derive(Clone, Debug)]
pub struct LogStore {
    db: Db,
    log: Keyspace,
    meta: Keyspace,
}

impl LogStore {
    pub(crate) fn new(db: &Db, log: Keyspace, meta: Keyspace) -> LogStore {
        LogStore { db: db.clone(), log, meta }
    }

    fn read_meta<T: DeserializeOwned>(&self, key: &str) -> io::Result<Option<T>> {
        let found = self.meta.get(key).map_err(io::Error::other)?;
        found.map(|bytes| decode(&bytes)).transpose()
    }

    async fn write_meta<T: Serialize>(&self, key: &str, value: &T) -> io::Result<()> {
        let mut batch = WriteBatch::new();
        batch.keyspace(&self.meta).put(key, encode(value)?).map_err(io::Error::other)?;
        durable::write(&self.db, &batch).await
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        let key = |bound: Bound<&u64>| bound.map(|index| index.to_be_bytes());
        let entries = self.log.range((key(range.start_bound()), key(range.end_bound())));
        entries
            .map(|pair| {
                let (_, bytes) = pair.map_err(io::Error::other)?;
                decode(&bytes)
            })
            .collect()
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<TypeConfig>>> {
        self.read_meta(VOTE)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let last_purged_log_id: Option<LogIdOf<TypeConfig>> = self.read_meta(PURGED)?;
        let last = match self.log.last().map_err(io::Error::other)? {
            Some((_, bytes)) => Some(decode::<EntryOf<TypeConfig>>(&bytes)?.log_id),
            None => last_purged_log_id,
        };
        Ok(LogState { last_purged_log_id, last_log_id: last })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> io::Result<()> {
        self.write_meta(VOTE, vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        self.write_meta(COMMITTED, &committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<TypeConfig>>> {
        Ok(self.read_meta::<Option<LogIdOf<TypeConfig>>>(COMMITTED)?.flatten())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut batch = WriteBatch::new();
        for entry in entries {
            let bytes = encode(&entry)?;
            batch
                .keyspace(&self.log)
                .put(entry.log_id.index.to_be_bytes(), bytes)
                .map_err(io::Error::other)?;
        }
        durable::submit(&self.db, &batch, |result| callback.io_completed(result))
    }

    async fn truncate_after(&mut self, last_kept: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        let first = last_kept.map_or(0, |log_id| log_id.index + 1);
        let mut batch = WriteBatch::new();
        batch.keyspace(&self.log).delete_range(first.to_be_bytes()..).map_err(io::Error::other)?;
        durable::write(&self.db, &batch).await
    }

    async fn purge(&mut self, log_id: LogIdOf<TypeConfig>) -> io::Result<()> {
        let mut batch = WriteBatch::new();
        batch.keyspace(&self.log).delete_range(..=log_id.index.to_be_bytes()).map_err(io::Error::other)?;
        batch.keyspace(&self.meta).put(PURGED, encode(&log_id)?).map_err(io::Error::other)?;
        durable::write(&self.db, &batch).await
    }
}
