//! [`Owners`]: what a restore needs of a ring. Unlike the ring, it has no names of zones or data centres.

use esker_cluster::NodeId;
use esker_cluster::ring::{Partition, Ring, Token};
use serde::{Deserialize, Serialize};

/// The replicas of each partition.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Owners {
    nodes: Vec<u64>,
    /// The preference list of each partition, as indexes into `nodes`.
    rows: Vec<Vec<usize>>,
}

impl Owners {
    pub(crate) fn of(ring: &Ring) -> Owners {
        let nodes = Vec::from_iter(ring.members().iter().map(|member| member.id.0));
        let index = |node: NodeId| nodes.iter().position(|id| *id == node.0);
        let row = |partition| ring.preference_list(Partition(partition)).filter_map(index).collect();
        let rows = (0..ring.partitions()).map(row).collect();
        Owners { nodes, rows }
    }

    /// Must be true of a decoded value before it is used.
    pub(super) fn is_valid(&self) -> bool {
        !self.rows.is_empty() && self.rows.iter().flatten().all(|index| *index < self.nodes.len())
    }

    pub(super) fn partitions(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn replicas(&self) -> usize {
        self.rows[0].len()
    }

    pub(super) fn of_partition(&self, partition: usize) -> impl Iterator<Item = NodeId> {
        self.rows[partition].iter().map(|index| NodeId(self.nodes[*index]))
    }

    /// The partitions are equal parts of all tokens.
    pub(crate) fn of_token(&self, token: Token) -> impl Iterator<Item = NodeId> {
        let token = u128::from(u64::from_be_bytes(token.to_be_bytes()));
        self.of_partition(((token * self.partitions() as u128) >> u64::BITS) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use esker_cluster::ring::RingMember;

    #[test]
    fn the_owners_of_a_key_are_those_of_the_ring() {
        let member = |id| RingMember { id: NodeId(id), weight: 1, zone: "z".into(), dc: "d".into() };
        let ring = Ring::place(64, 3, &[3, 5, 8, 13, 21].map(member), None).unwrap();
        let owners = Owners::of(&ring);
        for token in (0..1000u32).map(|key| Token::of_key(&key.to_le_bytes())) {
            assert!(owners.of_token(token).eq(ring.preference_list(ring.partition_of(token))));
        }
    }
}
