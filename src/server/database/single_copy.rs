//! Multi-key reads and writes of a replicated keyspace, for the case that this node has the only copy.

use super::replicated::ReplicatedKeyspace;
use super::value::{StoredValue, now_ms};
use esker::Commit;
use esker_cluster::store::{KeyspaceId, Seen, StoreFailure, Update};

impl ReplicatedKeyspace {
    /// Reads several keys from one state of the store.
    pub(crate) fn get_all_here<'k>(
        &self,
        keyspace: KeyspaceId,
        mut keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<Vec<Option<StoredValue>>, StoreFailure> {
        let (first, second) = (keys.next(), keys.next());
        if let (Some(only), None) = (first, second) {
            return Ok(vec![self.get_here(keyspace, only)?]);
        }
        let keys = first.into_iter().chain(second).chain(keys);
        let found = self.node.store().get_all(keyspace, keys, now_ms())?;
        let stored = |value: Option<_>| value.map(|(value, expires_at)| StoredValue { value, expires_at });
        Ok(found.into_iter().map(stored).collect())
    }

    /// Runs an atomic read-modify-write of `keys` in this node's store. `decide` gets their current values and returns an update
    /// for each. All updates become visible together.
    pub(crate) fn update_all_here<T, E: From<StoreFailure>>(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        decide: impl FnOnce(&[Seen]) -> Result<(Vec<Update>, T), E>,
    ) -> Result<(T, Option<Commit>), E> {
        self.node.store().update_all(keyspace, keys, now_ms(), self.durability, decide)
    }
}
