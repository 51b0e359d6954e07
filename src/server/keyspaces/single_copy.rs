//! [`SingleCopy`]: a replicated keyspace of which this node has the only copy. Commands use the store
//! directly, under its locks.

use crate::database::ReplicatedKeyspace;
use esker::{Commit, Durability, Slice, WriteOptions};
use esker_cluster::store::{Change, KeyspaceId, Pair, Seen, StoreFailure, Update};
use esker_redis::keyspace::{Local, Put, Watch, Work};
use esker_redis::value::StoredValue;
use esker_redis::{Args, ErrorReply, Options};
use esker_replicated::fetched::{Fetched, Slot, Version};
use esker_replicated::responses::failed;
use std::sync::Arc;

/// A replicated keyspace in this node's store.
pub(super) struct SingleCopy {
    pub(super) keyspace: Arc<ReplicatedKeyspace>,
    pub(super) id: KeyspaceId,
    pub(super) options: Options,
}

fn stored((value, expires_at): (Slice, Option<u64>)) -> StoredValue {
    StoredValue { value, expires_at }
}

fn update_of(slot: Slot<&[u8]>) -> Update {
    match slot.change {
        None => Update::Keep,
        Some(Change::Delete) => Update::Delete,
        Some(Change::Put { value, expires_at }) => Update::Put { value, expires_at },
    }
}

/// Runs `work` on `slots`, and returns whether their changes are to be written. These must be within
/// `limits`, if there are any.
fn run(slots: &mut [Slot<&[u8]>], work: Work<'_>, limits: Option<&Options>) -> Result<bool, ErrorReply> {
    let commits = work(&mut Fetched(&mut *slots));
    limits.map_or(Ok(()), |limits| slots.iter().try_for_each(|slot| slot.check(limits))).map(|()| commits)
}

impl SingleCopy {
    fn now_ms(&self) -> u64 {
        self.keyspace.node.now_ms()
    }

    fn check_is_only_copy(&self) -> Result<(), ErrorReply> {
        let joined = ErrorReply::fixed(
            "TRYAGAIN another node joined while the command ran, and nothing of it was done",
        );
        (self.keyspace.single_copy() == Some(self.id)).then_some(()).ok_or(joined)
    }

    /// Writes become durable in their order, so pages need no wait.
    pub(super) fn write_pages(&self, pages: &[(Vec<u8>, Slice)]) -> Result<(), ErrorReply> {
        self.check_is_only_copy()?;
        let pair = |(key, page): &(Vec<u8>, Slice)| Pair {
            key: key[..].into(),
            value: page.clone(),
            expires_at: None,
        };
        let pairs: Vec<Pair> = pages.iter().map(pair).collect();
        self.keyspace
            .node
            .store()
            .put_all(self.id, &pairs, self.now_ms(), self.keyspace.durability)
            .map(drop)
            .map_err(failed)
    }

    pub(super) fn remove_pages(&self, keys: &[Vec<u8>]) -> Result<(), ErrorReply> {
        keys.iter().try_for_each(|key| {
            self.check_is_only_copy()?;
            self.keyspace.node.store().remove(self.id, key, self.keyspace.durability).map_err(failed)
        })
    }

    /// The connection begins the commit once the others have run their requests. So they share a write of the
    /// log, and a sync.
    fn deferred(&self) -> WriteOptions {
        WriteOptions::new(self.keyspace.durability).deferred(true)
    }

    fn update_all(
        &self,
        keys: &[&[u8]],
        work: Work<'_>,
        limits: Option<&Options>,
    ) -> Result<Option<Commit>, ErrorReply> {
        let decide = |seen: &[Seen]| {
            let mut slots: Vec<_> =
                keys.iter().zip(seen).map(|(key, seen)| Slot::of_seen(*key, self.id, seen)).collect();
            let commits = run(&mut slots, work, limits);
            let update = |slot| if commits == Ok(true) { update_of(slot) } else { Update::Keep };
            Ok::<_, StoreFailure>((slots.into_iter().map(update).collect(), commits))
        };
        let updated =
            self.keyspace.node.store().update_all_with(self.id, keys, self.now_ms(), self.deferred(), decide);
        updated.map_err(failed).and_then(|(commits, commit)| commits.map(|_| commit))
    }
}

impl Local for SingleCopy {
    fn get(&self, key: &[u8]) -> Result<Option<StoredValue>, ErrorReply> {
        Ok(self.keyspace.node.store().get(self.id, key, self.now_ms()).map_err(failed)?.map(stored))
    }

    fn get_all(&self, keys: Args<'_>) -> Result<Vec<Option<StoredValue>>, ErrorReply> {
        if keys.len() == 1 {
            return Ok(vec![self.get(keys.get(0))?]);
        }
        let found =
            self.keyspace.node.store().get_all(self.id, keys.iter(), self.now_ms()).map_err(failed)?;
        Ok(found.into_iter().map(|value| value.map(stored)).collect())
    }

    fn pending_sync(&self, key: Option<&[u8]>) -> Option<Commit> {
        self.keyspace.node.store().pending_sync(self.id, key)
    }

    fn syncs_writes(&self) -> bool {
        self.keyspace.durability == Durability::Synced
    }

    fn put_all(&self, puts: &[Put<'_>]) -> Result<Option<Commit>, ErrorReply> {
        let pair =
            |put: &Put<'_>| Pair { key: put.key.into(), value: put.value.into(), expires_at: put.expires_at };
        let pairs: Vec<Pair> = puts.iter().map(pair).collect();
        self.keyspace
            .node
            .store()
            .put_all(self.id, &pairs, self.now_ms(), self.keyspace.durability)
            .map_err(failed)
    }

    fn remove_expired(&self, key: &[u8]) -> Result<bool, ErrorReply> {
        let now = self.now_ms();
        let decide = |value: Option<&[u8]>, expires_at: Option<u64>| match expires_at {
            Some(at) if at <= now => (Update::Delete, true),
            _ => (Update::Keep, value.is_none()),
        };
        // At the time 0, the store still shows expired values.
        let updated = self.keyspace.node.store().update_with(self.id, key, 0, self.deferred(), decide);
        updated.map(|(is_gone, _)| is_gone).map_err(failed)
    }

    fn watch(&self, key: &[u8]) -> Result<Watch, ErrorReply> {
        let seen = self.keyspace.node.store().see(self.id, key, self.now_ms()).map_err(failed)?;
        Ok(Slot::of_seen(key, self.id, &seen).watch())
    }

    fn transact(&self, keys: &[&[u8]], work: Work<'_>) -> Result<Option<Commit>, ErrorReply> {
        self.check_is_only_copy()?;
        self.update_all(keys, work, None)
    }

    fn update(&self, keys: &[&[u8]], work: Work<'_>) -> Result<Option<Commit>, ErrorReply> {
        let [key] = keys else { return self.update_all(keys, work, Some(&self.options)) };
        let decide = |value: Option<&[u8]>, expires_at| {
            let stored = value.map(|value| StoredValue { value: Slice::copy_from(value), expires_at });
            let mut slot = Slot::new(*key, stored, Version::Unknown);
            let commits = run(std::slice::from_mut(&mut slot), work, Some(&self.options));
            (if commits == Ok(true) { update_of(slot) } else { Update::Keep }, commits)
        };
        let updated =
            self.keyspace.node.store().update_with(self.id, key, self.now_ms(), self.deferred(), decide);
        updated.map_err(failed).and_then(|(commits, commit)| commits.map(|_| commit))
    }
}
