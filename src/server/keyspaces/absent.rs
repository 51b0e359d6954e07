//! [`Absent`]: a database to which nothing was ever written. The first write creates its keyspace.

use crate::server::Server;
use esker::{Commit, Slice};
use esker_redis::ErrorReply;
use esker_redis::keyspace::{
    Cleared, KeyCounts, Keyspace, Later, Local, Matches, PageList, PageSource, Pages, Put, Reach, Scan,
    ScanPage, ScanPosition, Watch, Work,
};
use esker_redis::value::StoredValue;
use esker_replicated::fetched::{Fetched, Slot, Version};
use esker_replicated::responses::NO_KEYSPACE;
use std::future::ready;
use std::sync::Arc;

/// An empty keyspace. It is never written, because each write waits for its preparation, and then runs on the
/// new keyspace.
pub(super) struct Absent {
    pub(super) server: Arc<Server>,
    pub(super) database: usize,
}

impl Absent {
    /// Returns `nothing`, unless the node is about to join a cluster, which may have the keyspace.
    fn finds<T>(&self, nothing: T) -> Result<T, ErrorReply> {
        self.server.node.cluster_state().map(|_| nothing).ok_or(NO_KEYSPACE)
    }
}

impl PageSource for Absent {
    fn read_page(&self, _key: &[u8]) -> Result<Option<Slice>, ErrorReply> {
        Ok(None)
    }
}

impl Pages for Absent {
    fn write_pages(&self, _pages: &[(Vec<u8>, Slice)]) -> Result<(), ErrorReply> {
        Err(NO_KEYSPACE)
    }

    fn remove_pages(&self, _keys: &[Vec<u8>]) -> Result<(), ErrorReply> {
        Ok(())
    }

    fn list_pages(&self, _from: &[u8]) -> Result<PageList, ErrorReply> {
        Ok(PageList::default())
    }
}

impl Keyspace for Absent {
    fn reach(&self) -> Reach<'_> {
        Reach::Local(self)
    }

    fn preparation(&self) -> Option<Later<()>> {
        Some(Box::pin(create(self.server.clone(), self.database)))
    }

    fn scan(self: Arc<Self>, _scan: Scan) -> Later<ScanPage> {
        Box::pin(ready(self.finds(ScanPage { keys: Vec::new(), next: ScanPosition::Start })))
    }

    fn keys(self: Arc<Self>, matches: Matches) -> Later<Matches> {
        Box::pin(ready(self.finds(matches)))
    }

    fn random_key(self: Arc<Self>, _random: u64) -> Later<Option<Vec<u8>>> {
        Box::pin(ready(self.finds(None)))
    }

    fn count(self: Arc<Self>) -> Later<KeyCounts> {
        Box::pin(ready(self.finds(KeyCounts::default())))
    }

    fn clear(self: Arc<Self>) -> Result<Cleared, ErrorReply> {
        self.finds(Cleared::Now(None))
    }
}

impl Local for Absent {
    fn get(&self, _key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
        self.finds(None)
    }

    fn put_all(&self, _puts: &[Put<'_>]) -> Result<Option<Commit>, ErrorReply> {
        Err(NO_KEYSPACE)
    }

    fn watch(&self, key: &[u8]) -> Result<Watch, ErrorReply> {
        self.finds(Slot::new(key, None, Version::unwritten()).watch())
    }

    fn transact(&self, keys: &[&[u8]], work: Work<'_>) -> Result<Option<Commit>, ErrorReply> {
        self.finds(())?;
        let slots: Vec<_> = keys.iter().map(|key| Slot::new(*key, None, Version::unwritten())).collect();
        work(&mut Fetched(slots));
        Ok(None)
    }
}

/// Creates the keyspace of the database with this number.
async fn create(server: Arc<Server>, number: usize) -> Result<(), ErrorReply> {
    let failed =
        |why: &str| ErrorReply::new(format!("CLUSTERDOWN the database {number} cannot be created: {why}"));
    let database = server.databases.get(number).ok_or(ErrorReply::NO_DATABASE)?;
    let state =
        server.node.cluster_state().ok_or_else(|| failed("this node is not part of a cluster yet"))?;
    let replicas = server.copies_of_new_keyspaces(state.replicas);
    let defined = server.node.define_keyspace(&database.name, server.config.conflicts, replicas).await;
    defined.map_err(|why| failed(&why))?;
    let mut views = server.node.views();
    let is_there = views.wait_for(|view| view.keyspace(&database.name).is_some());
    match tokio::time::timeout(server.config.request_timeout, is_there).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(failed("the cluster did not store its definition in time")),
    }
}
