//! [`Joined`]: merges the records that the nodes of a backup have for a keyspace, as a read of all replicas
//! would.
//!
//! Two rules keep deleted keys deleted:
//! - Only the key's replicas take part in the merge. A former replica may still have an outdated record of
//!   the key.
//! - A replica takes part even if it has no record of the key. It may know that the other replicas' records
//!   are obsolete, from a clear of the keyspace or from its watermark (the highest counter of the writes that
//!   all nodes are known to have).
//!
//! A forced backup may have no replica of a key, or only some that lack data. Then every record of the key
//! takes part, wherever it is.

use crate::cli::cluster::backup::Owners;
use esker::Slice;
use esker_cluster::NodeId;
use esker_cluster::causality::SiblingSet;
use esker_cluster::ring::Token;
use esker_cluster::store::{KeyspaceDefinition, Offline, Record, StoreFailure};
use std::collections::BTreeSet;

/// A cursor over the records of one node.
struct Cursor<'a> {
    node: NodeId,
    store: &'a Offline,
    current: Option<(Token, Record)>,
    rest: Box<dyn Iterator<Item = Result<Record, StoreFailure>> + 'a>,
}

/// An iterator over the merged records, in token order. It holds one record per node in memory.
pub(super) struct Joined<'a> {
    keyspace: &'a KeyspaceDefinition,
    /// The nodes that had all their data.
    ready: &'a BTreeSet<NodeId>,
    owners: Option<&'a Owners>,
    cursors: Vec<Cursor<'a>>,
}

impl<'a> Joined<'a> {
    pub(super) fn new(
        stores: &'a [(NodeId, Offline)],
        ready: &'a BTreeSet<NodeId>,
        owners: Option<&'a Owners>,
        keyspace: &'a KeyspaceDefinition,
    ) -> Joined<'a> {
        let cursor = |(node, store): &'a (NodeId, Offline)| Cursor {
            node: *node,
            store,
            current: None,
            rest: Box::new(store.records(&keyspace.name).fuse()),
        };
        Joined { keyspace, ready, owners, cursors: stores.iter().map(cursor).collect() }
    }

    fn next_key(&mut self) -> Result<Option<(Token, Slice)>, StoreFailure> {
        for cursor in self.cursors.iter_mut().filter(|cursor| cursor.current.is_none()) {
            cursor.current =
                cursor.rest.next().transpose()?.map(|record| (Token::of_key(&record.key), record));
        }
        let current = self.cursors.iter().filter_map(|cursor| cursor.current.as_ref());
        let least = current.min_by_key(|(token, record)| (token, &record.key));
        Ok(least.map(|(token, record)| (*token, record.key.clone())))
    }

    fn next_record(&mut self) -> Result<Option<Record>, StoreFailure> {
        let Some((token, key)) = self.next_key()? else { return Ok(None) };
        let (mut set, copies) = (SiblingSet::new(), usize::from(self.keyspace.replicas));
        let mut replicas: Vec<NodeId> = match self.owners {
            Some(owners) => owners.of_token(token).take(copies).collect(),
            None => self.ready.iter().copied().collect(),
        };
        replicas.retain(|node| self.ready.contains(node));
        for cursor in &mut self.cursors {
            let found = cursor.current.take_if(|(_, record)| record.key == key);
            if replicas.contains(&cursor.node) || (replicas.is_empty() && found.is_some()) {
                let known = match found {
                    Some((_, record)) => record.set,
                    None => cursor.store.get(&self.keyspace.name, &key)?,
                };
                set.join(&known, self.keyspace.mode);
            }
        }
        Ok(Some(Record { key, set }))
    }
}

impl Iterator for Joined<'_> {
    type Item = Result<Record, StoreFailure>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_record().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker_cluster::causality::{Actor, ConflictMode, Dot, Sibling, VectorClock};
    use esker_cluster::ring::{Ring, RingMember};
    use esker_cluster::store::{
        Continuity, Copy, KeyspaceId, Store, StoreConfig, StoreOperation, StoreOutcome,
    };

    const KEYSPACE: KeyspaceId = KeyspaceId(1);
    const NOW: u64 = 1_704_067_200_000;

    fn dot(actor: u64, counter: u64) -> Dot {
        Dot { actor: Actor(actor), counter }
    }

    fn has(sibling: Sibling) -> Option<StoreOperation> {
        let (key, set) = (Slice::from("k"), SiblingSet::from_parts(VectorClock::new(), vec![sibling]));
        let durability = esker::Durability::Buffered;
        Some(StoreOperation::Join {
            keyspace: KEYSPACE,
            key,
            set,
            copy: Copy::Own,
            durability,
            wall_millis: NOW,
        })
    }

    /// Returns how many values of a key a restore finds. The first two `operations` run on the key's two
    /// replicas, and the third on a node that is not a replica. The first `unready` nodes lack data.
    fn values_with(unready: usize, operations: [Option<StoreOperation>; 3]) -> usize {
        let scratch = tempfile::tempdir().unwrap();
        let member = |id| RingMember { id: NodeId(id), weight: 1, zone: "z".into(), dc: "d".into() };
        let ring = Ring::place(16, 3, &[1, 2, 3].map(member), None).unwrap();
        let keyspace =
            KeyspaceDefinition { id: KEYSPACE, name: "a".into(), mode: ConflictMode::Causal, replicas: 2 };
        let (mut open, mut stores) = (Vec::new(), Vec::new());
        for (node, operation) in ring.preference_list(ring.partition_of(Token::of_key(b"k"))).zip(operations)
        {
            let (path, here) =
                (scratch.path().join(node.to_string()), Continuity { fingerprint: 1, boot: 1 });
            let store = Store::open(path, StoreConfig::default(), here, node.0, NOW).unwrap();
            let keyspaces = vec![keyspace.clone()];
            let define = StoreOperation::KeepClusterState { bytes: Vec::new(), keyspaces, gained: None };
            for operation in [define].into_iter().chain(operation) {
                assert!(!matches!(store.execute(operation).0, StoreOutcome::Failed(_)));
            }
            stores.push((node, Offline::of(store.db()).unwrap()));
            open.push(store);
        }
        let ready = ring.preference_list(ring.partition_of(Token::of_key(b"k"))).skip(unready).collect();
        Joined::new(&stores, &ready, Some(&Owners::of(&ring)), &keyspace)
            .map(|record| record.unwrap().set.visible(NOW).count())
            .sum()
    }

    #[test]
    fn replicas_that_differ_lose_no_value_and_bring_none_back() {
        let value = |actor| has(Sibling::value(dot(actor, 1), Slice::from("v"), None));
        let clock = [dot(1, 1)].into_iter().collect();
        let cleared = Some(StoreOperation::Clear { keyspace: KEYSPACE, clock, wall_millis: NOW });
        let values = |operations| values_with(0, operations);
        assert_eq!(values([None, value(1), None]), 1, "a missed write");
        assert_eq!(values([value(1), value(2), None]), 2, "concurrent writes");
        assert_eq!(values([value(1), has(Sibling::tombstone(dot(1, 2))), None]), 0, "a missed delete");
        assert_eq!(values([value(1), cleared, None]), 0, "a missed clear");
        assert_eq!(values([None, None, value(1)]), 0, "a key that was given away");
        assert_eq!(values_with(1, [value(1), None, None]), 0, "an older copy beside a replica");
        assert_eq!(values_with(2, [value(1), None, value(2)]), 2, "all that is left");
    }
}
