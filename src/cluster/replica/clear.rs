//! Clearing keyspaces: what a replica does for [`Message::Known`] and [`Message::Clear`].
//!
//! Both read all records, in steps, so that other operations can run in between.

use super::Replica;
use super::pending::{OperationKind, PendingOperation};
use crate::causality::VectorClock;
use crate::component::Component;
use crate::id::Address;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::store::{KeyspaceId, StoreOperation};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// The number of records in one step of collecting a clock. Such a step takes a few milliseconds.
const CLOCK_RECORDS: usize = 10_000;

/// The number of records in one step of removing cleared records. The step blocks all writers, and takes a
/// few milliseconds.
const TIDY_RECORDS: usize = 1000;

/// The step that begins at the key `from`, in collecting a clock that covers every write that this store has
/// as a replica in a keyspace.
pub(super) fn collect_clock(
    keyspace: KeyspaceId,
    clock: VectorClock,
    from: Vec<u8>,
) -> (OperationKind, StoreOperation) {
    let operation = StoreOperation::Known { keyspace, from, records: CLOCK_RECORDS };
    (OperationKind::CollectClock(keyspace, clock), operation)
}

impl Replica {
    pub(super) fn on_clears_read(&mut self, cleared: &[(KeyspaceId, VectorClock)], out: &Outbox<'_>) {
        for (keyspace, clock) in cleared {
            self.note_cleared(*keyspace, clock);
            // The process may have ended before all cleared records were removed.
            self.tidy(*keyspace, Vec::new(), out);
        }
    }

    /// Queues the next step of removing cleared records.
    pub(super) fn tidy(&mut self, keyspace: KeyspaceId, from: Vec<u8>, out: &Outbox<'_>) {
        let operation = StoreOperation::Tidy { keyspace, from, records: TIDY_RECORDS };
        self.steps
            .push_back((operation, PendingOperation::internal(OperationKind::RemoveCleared(keyspace), out)));
    }

    /// Returns this node's *clear digest* for gossip: a hash of all clears that the store knows, or 0 if it
    /// knows none. The first call only starts reading the clears from the store, and returns 0.
    pub(crate) fn clear_digest(&mut self, out: &mut Outbox<'_>) -> u64 {
        let Some(cleared) = &self.cleared else {
            self.cleared = Some(BTreeMap::new());
            self.begin(
                StoreOperation::Cleared,
                PendingOperation::internal(OperationKind::ReadClears, out),
                out,
            );
            return 0;
        };
        let mut bytes = Vec::new();
        for (keyspace, clock) in cleared {
            bytes.extend_from_slice(&keyspace.0.to_le_bytes());
            for dot in clock.entries() {
                bytes.extend_from_slice(&dot.actor.0.to_le_bytes());
                bytes.extend_from_slice(&dot.counter.to_le_bytes());
            }
        }
        if bytes.is_empty() { 0 } else { xxh3_64(&bytes) }
    }

    /// Sends all known clears to a node whose clear digest differs.
    pub(crate) fn tell_cleared(&self, to: &Address, out: &mut Outbox<'_>) {
        for (&keyspace, clock) in self.cleared.iter().flatten() {
            // The answer is not needed: the node's next clear digest shows whether it has the clears.
            let (question, clock) = (out.question(Component::Marks), clock.clone());
            out.send(to, Message::Clear { question, keyspace, clock });
        }
    }

    pub(super) fn note_cleared(&mut self, keyspace: KeyspaceId, clock: &VectorClock) {
        self.cleared.get_or_insert_default().entry(keyspace).or_default().join(clock);
    }
}
