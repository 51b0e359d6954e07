//! Runs openraft's own storage tests, and checks the state after a restart.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

use esker::Db;
use futures_util::stream;
use openraft::alias::EntryOf;
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::testing::log_id;
use openraft::{RaftLogReader, StorageError, Vote};
use openraft_store::{LogStore, Request, StateMachine, TypeConfig};
use tempfile::TempDir;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let db = Db::builder().memory_budget(8 << 20).open(dir.path()).unwrap();
        let (log, state) = openraft_store::open(&db).unwrap();
        Ok((dir, log, state))
    }
}

#[tokio::test]
async fn openrafts_storage_suite() {
    Suite::test_all(Builder).await.unwrap();
}

fn entry(index: u64, key: &str, value: &str) -> EntryOf<TypeConfig> {
    let request = Request::Set { key: key.to_owned(), value: value.to_owned() };
    RaftEntry::new_normal(log_id::<TypeConfig>(1, 0, index), request)
}

#[tokio::test]
async fn a_restart_finds_everything() {
    let dir = tempfile::tempdir().unwrap();
    let entries = [entry(1, "a", "1"), entry(2, "b", "2"), entry(3, "a", "3")];
    {
        let db = Db::open(dir.path()).unwrap();
        let (mut log, mut state) = openraft_store::open(&db).unwrap();
        log.save_vote(&Vote::new(1, 7)).await.unwrap();
        log.blocking_append(entries.clone()).await.unwrap();
        state.apply(stream::iter(entries.clone().map(|entry| Ok((entry, None))))).await.unwrap();
        log.purge(entries[0].log_id).await.unwrap();
    }
    let db = Db::open(dir.path()).unwrap();
    let (mut log, mut state) = openraft_store::open(&db).unwrap();
    assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(1, 7)));
    assert_eq!(log.try_get_log_entries(..).await.unwrap().len(), 2);
    let found = log.get_log_state().await.unwrap();
    assert_eq!(found.last_purged_log_id, Some(entries[0].log_id));
    assert_eq!(found.last_log_id, Some(entries[2].log_id));
    assert_eq!(state.applied_state().await.unwrap().0, Some(entries[2].log_id));
    assert_eq!(state.get("a").unwrap().as_deref(), Some("3"));
}
