//! Tells a driver which operations on single keys would wait for the device, so that it can let another
//! thread do the waiting.

use super::keyspace::KeyspaceId;
use super::layout::storage_key_of;
use super::operation::{Copy, Proposed, StoreOperation, StoreOutcome, Vote};
use super::store::Store;
use crate::ring::{Token, slot_of_key};
use esker::Slice;

/// What a store has found of the records that an operation reads.
#[derive(Debug)]
pub enum Probe {
    /// The operation is a read, and this is its outcome.
    Answered(StoreOutcome),
    /// They are in memory. The operation is still to be [executed](Store::execute).
    Warm,
    /// The operation would wait for the device.
    Cold,
}

impl StoreOperation {
    /// The slot of the keys, for a read, a write or a vote on the store's own records. Such operations depend
    /// on each other only within a slot.
    pub fn slot(&self) -> Option<u16> {
        self.reads()?.1.next().map(|key| slot_of_key(key))
    }

    /// The keyspace and the keys whose records it reads, and whether it needs their separate values.
    fn reads(&self) -> Option<(KeyspaceId, impl Iterator<Item = &Slice>, bool)> {
        let one = std::slice::from_ref;
        let (keyspace, keys, writes, bodies): (_, &[_], &[Proposed], _) = match self {
            StoreOperation::Read { keyspace, key, bodies } => (keyspace, one(key), &[], *bodies),
            StoreOperation::Mint { keyspace, key, copy: Copy::Own, .. }
            | StoreOperation::Join { keyspace, key, copy: Copy::Own, .. }
            | StoreOperation::Heal { keyspace, key, .. } => (keyspace, one(key), &[], false),
            StoreOperation::Vote { keyspace, vote: Vote::Prepare { keys, .. } } => {
                (keyspace, keys, &[], true)
            }
            StoreOperation::Vote { keyspace, vote: Vote::Accept { writes, .. } } => {
                (keyspace, &[], writes, false)
            }
            _ => return None,
        };
        Some((*keyspace, keys.iter().chain(writes.iter().map(|write| &write.key)), bodies))
    }
}

impl Store {
    /// Looks for the records of an operation with a [slot](StoreOperation::slot). It waits as little as
    /// [`fetch`](esker::Keyspace::fetch) does. All other operations count as warm.
    pub fn probe(&self, operation: &StoreOperation) -> Probe {
        let Some((keyspace, keys, bodies)) = operation.reads() else { return Probe::Warm };
        let Ok(replicated) = self.records.keyspaces.get(keyspace) else { return Probe::Warm };
        for key in keys {
            match (replicated.read_from_memory(&storage_key_of(Token::of_key(key), key), bodies), operation) {
                (None, _) => return Probe::Cold,
                (Some(set), StoreOperation::Read { .. }) => {
                    return Probe::Answered(StoreOutcome::Set { set });
                }
                (Some(_), _) => {}
            }
        }
        Probe::Warm
    }

    /// Reads the records of a [cold](Probe::Cold) operation into memory, and changes nothing. Returns the
    /// outcome if it is a read.
    pub fn load(&self, operation: &StoreOperation) -> Option<StoreOutcome> {
        let (keyspace, keys, bodies) = operation.reads()?;
        for key in keys {
            let read = self.records.read(keyspace, key, bodies);
            if let StoreOperation::Read { .. } = operation {
                return Some(read.map_or_else(StoreOutcome::Failed, |set| StoreOutcome::Set { set }));
            }
        }
        None
    }
}
