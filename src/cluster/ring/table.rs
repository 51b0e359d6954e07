//! [`Ring`]: which nodes store which part of the token space. A ring never changes after it was made.
//!
//! ```text
//!   tokens      0 ──────────┬───────────┬──  ...  ──┬─────────── 2^64 - 1
//!   partitions        0     │     1     │           │  4095
//!   row           b  a  d      a  c  d                c  b  a
//!                 │  └──┴── the other replicas
//!                 └──────── the first place, which reads prefer
//! ```
//!
//! Invariants:
//! - The number of partitions is a power of two. So all partitions have the same size, and the top bits of a
//!   token are its partition.
//! - Members are sorted by id. A row holds their indexes, each at most once.
//! - Every row has as many places as there are replicas: the requested number, or the number of members if
//!   that is lower.

use super::{Partition, Token, scatter};
use crate::NodeId;

/// A member of the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingMember {
    /// The node.
    pub id: NodeId,
    /// Its share of the data, relative to others. At least 1.
    pub weight: u32,
    /// Its zone: machines that fail together, such as a rack or an availability zone. Zones with the same
    /// name in two data centres are different zones.
    pub zone: String,
    /// The data centre.
    pub dc: String,
}

/// Which nodes store which part of the token space: a table with one row for each partition; see the diagram
/// above.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ring {
    pub(super) partitions: u32,
    pub(super) asked: usize,
    pub(super) members: Vec<RingMember>,
    /// All rows, one after the other. Each has [`Ring::replicas`] indexes into `members`.
    pub(super) places: Vec<u16>,
}

impl Ring {
    /// The default number of partitions. It suits clusters of up to about a hundred nodes.
    pub const DEFAULT_PARTITIONS: u32 = 4096;

    /// The number of partitions.
    pub fn partitions(&self) -> u32 {
        self.partitions
    }

    /// The number of replicas of every partition.
    pub(crate) fn replicas(&self) -> usize {
        self.asked.min(self.members.len())
    }

    /// The requested number of replicas. It is greater than the actual one while there are too few members.
    #[cfg(test)]
    pub(crate) fn replicas_asked(&self) -> usize {
        self.asked
    }

    /// The members, sorted by id.
    pub fn members(&self) -> &[RingMember] {
        &self.members
    }

    /// The member with this id.
    pub(crate) fn member(&self, id: NodeId) -> Option<&RingMember> {
        self.index_of(id).map(|at| &self.members[at])
    }

    /// The partition that contains a token.
    pub fn partition_of(&self, token: Token) -> Partition {
        let bits = self.partitions.trailing_zeros();
        Partition(token.0.checked_shr(u64::BITS - bits).unwrap_or(0) as u32)
    }

    /// The first token of a partition.
    #[cfg(test)]
    pub(crate) fn first_token(&self, p: Partition) -> Token {
        let bits = self.partitions.trailing_zeros();
        Token(u64::from(p.0).checked_shl(u64::BITS - bits).unwrap_or(0))
    }

    /// The last token of a partition, which belongs to it.
    #[cfg(test)]
    pub(crate) fn last_token(&self, p: Partition) -> Token {
        Token(self.first_token(p).0 | self.width_less_one())
    }

    /// The number of tokens in a partition, minus one. (A single partition has 2^64 of them.)
    #[cfg(test)]
    fn width_less_one(&self) -> u64 {
        u64::MAX >> self.partitions.trailing_zeros()
    }

    /// The preference list of a partition: its replicas, which are distinct nodes, in order of preference.
    /// Empty if the ring has no such partition.
    pub fn preference_list(&self, p: Partition) -> impl Iterator<Item = NodeId> + '_ {
        self.row(p).iter().map(|at| self.members[usize::from(*at)].id)
    }

    /// The nodes that store a partition for a keyspace with `count` replicas: the start of the preference
    /// list.
    pub(crate) fn first_replicas(&self, p: Partition, count: u8) -> impl Iterator<Item = NodeId> + '_ {
        self.preference_list(p).take(usize::from(count))
    }

    /// The members that are not replicas of a partition, in the order in which they act as fallbacks. The
    /// order differs between partitions, so that the load of an absent node is spread. Members with a higher
    /// weight tend to come earlier.
    pub(crate) fn fallbacks(&self, p: Partition) -> impl Iterator<Item = NodeId> + '_ {
        let row = self.row(p);
        let mut others: Vec<(u64, &RingMember)> = (self.members.iter().enumerate())
            .filter(|(at, _)| !row.contains(&(*at as u16)))
            .map(|(_, member)| (scatter(member.id.0, u64::from(p.0)), member))
            .collect();
        // Sort the members by their pseudo-random number divided by their weight. Cross-multiplying avoids
        // the division.
        others.sort_by(|(a, x), (b, y)| {
            let left = u128::from(*a) * u128::from(y.weight);
            let right = u128::from(*b) * u128::from(x.weight);
            left.cmp(&right).then(x.id.cmp(&y.id))
        });
        others.into_iter().map(|(_, member)| member.id)
    }

    /// Whether a node is a replica of a partition.
    pub(crate) fn is_replica(&self, p: Partition, node: NodeId) -> bool {
        self.preference_list(p).any(|id| id == node)
    }

    /// Returns for each member, sorted by id: its id, the number of partitions that it stores, and the number
    /// of partitions of which it is the first replica.
    pub(crate) fn shares(&self) -> Vec<(NodeId, u32, u32)> {
        let mut shares: Vec<_> = self.members.iter().map(|member| (member.id, 0, 0)).collect();
        for row in self.places.chunks_exact(self.replicas()) {
            shares[usize::from(row[0])].2 += 1;
            for at in row {
                shares[usize::from(*at)].1 += 1;
            }
        }
        shares
    }

    /// Returns the replicas that need data when this ring replaces `previous`. Each pair has a partition, and
    /// a node that stores the partition now but did not store all of it before.
    #[cfg(test)]
    pub(crate) fn gained<'a>(&'a self, previous: &'a Ring) -> impl Iterator<Item = (Partition, NodeId)> + 'a {
        (0..self.partitions).map(Partition).flat_map(move |p| {
            let first = previous.partition_of(self.first_token(p));
            let last = previous.partition_of(self.last_token(p));
            let had = move |id| (first.0..=last.0).all(|old| previous.is_replica(Partition(old), id));
            self.preference_list(p).filter(move |id| !had(*id)).map(move |id| (p, id))
        })
    }

    pub(super) fn row(&self, p: Partition) -> &[u16] {
        let n = self.replicas();
        let at = (p.0 as usize).saturating_mul(n);
        self.places.get(at..at.saturating_add(n)).unwrap_or_default()
    }

    pub(super) fn index_of(&self, id: NodeId) -> Option<usize> {
        self.members.binary_search_by_key(&id, |member| member.id).ok()
    }
}
