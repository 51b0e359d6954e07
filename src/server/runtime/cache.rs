//! A server with `maxmemory` is a cache: it serves a store in memory, and its data directory holds only the
//! node's identity.
//!
//! So nothing durable is ever evicted. The server refuses a directory that has pairs: its clients would not
//! see these pairs, and would wrongly assume that new writes are durable.

use super::ServeError;
use crate::config::Config;
use crate::table_formats;
use esker::Db;
use esker_cluster::formation;
use esker_cluster::store::{Offline, OpenError, Store, is_internal};
use esker_redis::keyspace::owner_of_page;

/// Creates the store in memory, if the server is a cache. `store` is the store in the data directory.
pub(super) fn open(config: &Config, store: &Store) -> Result<Option<Db>, ServeError> {
    if !config.is_cache() {
        return Ok(None);
    }
    let refuse = |why: String| {
        Err(ServeError::Said(format!(
            "`maxmemory` makes the server a cache that keeps its pairs only in memory, but {} {why}; give the cache an empty \
             directory, or use `memory-budget` to limit the memory of a durable server",
            config.data.display()
        )))
    };
    let state = store.cluster_state_bytes().and_then(|bytes| formation::kept(&bytes).ok());
    if state.is_some_and(|(state, _)| state.members.len() > 1) {
        return refuse("belongs to a node of a cluster".to_owned());
    }
    if let Some(name) = keyspace_with_pairs(store.db()).map_err(ServeError::Store)? {
        return refuse(format!("has durable pairs in the keyspace `{name}`"));
    }
    let builder =
        table_formats::builder().memory_budget(usize::try_from(config.memory_budget).unwrap_or(usize::MAX));
    let cache = builder.key_owner(owner_of_page).in_memory_limited(config.maxmemory, config.maxmemory_policy);
    cache.map(Some).map_err(|error| ServeError::Store(OpenError::Engine(error)))
}

/// Returns the name of a plain or replicated keyspace that has pairs or cannot be read, if there is one.
fn keyspace_with_pairs(db: &Db) -> Result<Option<String>, OpenError> {
    let offline = Offline::of(db)?;
    let mut replicated = offline.keyspaces().map(|keyspace| keyspace.name.clone());
    let mut plain = db.keyspaces().into_iter().filter(|name| !is_internal(name));
    let found = replicated.find(|name| !matches!(offline.has_records(name), Ok(false)));
    Ok(found
        .or_else(|| plain.find(|name| !matches!(db.keyspace(name).and_then(|one| one.first()), Ok(None)))))
}
