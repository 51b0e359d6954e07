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
//! - The number of partitions is a power of two. So all partitions have the same size, and the top bits of a token are
//!   its partition.
//! - Members are sorted by id. A row holds their indexes, each at most once.
//! - Every row has as many places as there are replicas: the requested number, or the number of members if that is
//!   lower.

use super::spread::Spread;
use super::{Partition, RingError, Token, encoding, placement, scatter};
use crate::NodeId;
use std::collections::BTreeSet;

/// A member of the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingMember {
    /// The node.
    pub id: NodeId,
    /// Its share of the data, relative to others. At least 1.
    pub weight: u32,
    /// Its zone: machines that fail together, such as a rack or an availability zone. Zones with the same name in two
    /// data centres are different zones.
    pub zone: String,
    /// The data centre.
    pub dc: String,
}

/// Which nodes store which part of the token space: a table with one row for each partition; see the diagram above.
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

    /// Makes a ring with `replicas` replicas of every partition, or fewer if there are fewer members. If there is a
    /// `previous` ring, as few replicas as possible move. This is a pure function: the same arguments give the same
    /// ring on every machine, and the order of the members does not matter. The [module's documentation](super)
    /// describes the result.
    ///
    /// # Errors
    /// Fails if the numbers or the members are invalid; see [`RingError`].
    pub fn place(
        partitions: u32,
        replicas: usize,
        members: &[RingMember],
        previous: Option<&Ring>,
    ) -> Result<Ring, RingError> {
        placement::place(partitions, replicas, members, previous)
    }

    /// Returns a ring with `member` added as the last replica of every partition. All other replicas keep their places. Call this
    /// only while there are fewer members than requested replicas.
    ///
    /// # Errors
    /// Fails like [`place`](Ring::place).
    pub fn with_last(&self, member: RingMember) -> Result<Ring, RingError> {
        let (id, mut members) = (member.id, self.members.clone());
        members.push(member);
        let mut ring = Ring::place(self.partitions, self.asked, &members, None)?;
        let rows = self.places.chunks_exact(self.replicas()).flat_map(|row| {
            let before = row.iter().map(|at| self.members[usize::from(*at)].id);
            before.chain([id])
        });
        ring.places = rows.filter_map(|id| ring.index_of(id)).map(|at| at as u16).collect();
        Ok(ring)
    }

    /// Returns a ring with `member` added, in which the new member has its share of the data. In each row it replaces at most one
    /// replica. All other replicas keep their places.
    ///
    /// # Errors
    /// Fails like [`place`](Ring::place).
    pub fn with_share(&self, member: RingMember) -> Result<Ring, RingError> {
        let mut members = self.members.clone();
        members.push(member.clone());
        let balanced = Ring::place(self.partitions, self.asked, &members, Some(self))?;
        let mut ring = balanced.clone();
        for (p, row) in (0..).map(Partition).zip(ring.places.chunks_exact_mut(balanced.replicas())) {
            let gets = balanced.is_replica(p, member.id);
            let leaves = gets.then(|| self.leaving(p, &member, &balanced)).flatten();
            for (place, node) in row.iter_mut().zip(self.preference_list(p)) {
                let node = if leaves == Some(node) { member.id } else { node };
                *place = balanced.index_of(node).unwrap_or_default() as u16;
            }
        }
        Ok(ring)
    }

    /// Returns the replica of partition `p` that the member `new` replaces. The candidates are the replicas that `balanced` drops
    /// from the row, which may be several. Prefers a replica in the new member's data centre and zone, so that the row stays
    /// spread over data centres and zones.
    fn leaving(&self, p: Partition, new: &RingMember, balanced: &Ring) -> Option<NodeId> {
        let leaving = self.preference_list(p).filter(|node| !balanced.is_replica(p, *node));
        leaving
            .filter_map(|node| self.member(node))
            .min_by_key(|member| (member.dc != new.dc, member.zone != new.zone))
            .map(|member| member.id)
    }

    /// Returns a ring without the member `id`. In each row that had this member, another member takes its place, if enough
    /// members remain. All other replicas keep their order.
    ///
    /// # Errors
    /// Fails like [`place`](Ring::place).
    pub fn without(&self, id: NodeId) -> Result<Ring, RingError> {
        let members: Vec<RingMember> =
            self.members.iter().filter(|member| member.id != id).cloned().collect();
        let balanced = Ring::place(self.partitions, self.asked, &members, Some(self))?;
        let mut ring = balanced.clone();
        let nodes = (0..self.partitions).map(Partition).flat_map(|p| {
            let heir = balanced.preference_list(p).find(|node| !self.is_replica(p, *node));
            self.preference_list(p).filter_map(move |node| if node == id { heir } else { Some(node) })
        });
        ring.places = nodes.filter_map(|node| balanced.index_of(node)).map(|at| at as u16).collect();
        Ok(ring)
    }

    /// Changes this ring, which follows `previous`, so that the members `absent` keep exactly their places. A place that one of
    /// them would gain goes to the member with the least data among those that keep the row spread over zones. If there is none,
    /// the place stays as it is.
    pub(crate) fn sparing(mut self, previous: &Ring, absent: &BTreeSet<NodeId>) -> Ring {
        let replicas = self.replicas();
        if absent.is_empty() || replicas != previous.replicas() {
            return self;
        }
        let spread = Spread::new(&self.members, replicas);
        let mut loads: Vec<u32> = self.shares().into_iter().map(|(_, places, _)| places).collect();
        let is_absent = |at: u16| absent.contains(&self.members[usize::from(at)].id);
        let mut places = self.places.clone();
        for (p, row) in (0..).map(Partition).zip(places.chunks_exact_mut(replicas)) {
            for (place, had) in previous.preference_list(p).enumerate() {
                if absent.contains(&had) {
                    row[place] = self.index_of(had).map_or(row[place], |at| at as u16);
                } else if is_absent(row[place]) {
                    let fits = |heir: &u16| {
                        let mut changed = row.to_vec();
                        changed[place] = *heir;
                        !is_absent(*heir) && spread.allows(&changed)
                    };
                    let load = |at: &u16| {
                        (u64::from(loads[usize::from(*at)]) << 16)
                            / u64::from(self.members[usize::from(*at)].weight)
                    };
                    if let Some(heir) = (0..self.members.len() as u16).filter(fits).min_by_key(load) {
                        row[place] = heir;
                        loads[usize::from(heir)] += 1;
                    }
                }
            }
        }
        self.places = places;
        self
    }

    /// Returns a ring with `replicas` replicas of each partition. If the number shrinks, each row keeps its first replicas. If it
    /// grows, the new replicas come last.
    ///
    /// # Errors
    /// Fails like [`place`](Ring::place).
    pub fn with_replicas(&self, replicas: usize) -> Result<Ring, RingError> {
        let balanced = Ring::place(self.partitions, replicas, &self.members, Some(self))?;
        let mut ring = balanced.clone();
        ring.places = (0..self.partitions)
            .map(Partition)
            .flat_map(|p| {
                let (before, row) = (self.row(p), balanced.row(p));
                let further = row.iter().filter(|at| !before.contains(at));
                before.iter().chain(further).take(row.len())
            })
            .copied()
            .collect();
        Ok(ring)
    }

    /// The number of partitions.
    pub fn partitions(&self) -> u32 {
        self.partitions
    }

    /// The number of replicas of every partition.
    pub fn replicas(&self) -> usize {
        self.asked.min(self.members.len())
    }

    /// The requested number of replicas. It is greater than the actual one while there are too few members.
    pub fn replicas_asked(&self) -> usize {
        self.asked
    }

    /// The members, sorted by id.
    pub fn members(&self) -> &[RingMember] {
        &self.members
    }

    /// The member with this id.
    pub fn member(&self, id: NodeId) -> Option<&RingMember> {
        self.index_of(id).map(|at| &self.members[at])
    }

    /// The partition that contains a token.
    pub fn partition_of(&self, token: Token) -> Partition {
        let bits = self.partitions.trailing_zeros();
        Partition(token.0.checked_shr(u64::BITS - bits).unwrap_or(0) as u32)
    }

    /// The first token of a partition.
    pub fn first_token(&self, p: Partition) -> Token {
        let bits = self.partitions.trailing_zeros();
        Token(u64::from(p.0).checked_shl(u64::BITS - bits).unwrap_or(0))
    }

    /// The last token of a partition, which belongs to it.
    pub fn last_token(&self, p: Partition) -> Token {
        Token(self.first_token(p).0 | self.width_less_one())
    }

    /// The number of tokens in a partition, minus one. (A single partition has 2^64 of them.)
    fn width_less_one(&self) -> u64 {
        u64::MAX >> self.partitions.trailing_zeros()
    }

    /// The preference list of a partition: its replicas, which are distinct nodes, in order of preference. Empty if the
    /// ring has no such partition.
    pub fn preference_list(&self, p: Partition) -> impl Iterator<Item = NodeId> + '_ {
        self.row(p).iter().map(|at| self.members[usize::from(*at)].id)
    }

    /// The nodes that store a partition for a keyspace with `count` replicas: the start of the preference list.
    pub(crate) fn first_replicas(&self, p: Partition, count: u8) -> impl Iterator<Item = NodeId> + '_ {
        self.preference_list(p).take(usize::from(count))
    }

    /// The members that are not replicas of a partition, in the order in which they act as fallbacks. The order differs
    /// between partitions, so that the load of an absent node is spread. Members with a higher weight tend to come
    /// earlier.
    pub fn fallbacks(&self, p: Partition) -> impl Iterator<Item = NodeId> + '_ {
        let row = self.row(p);
        let mut others: Vec<(u64, &RingMember)> = (self.members.iter().enumerate())
            .filter(|(at, _)| !row.contains(&(*at as u16)))
            .map(|(_, member)| (scatter(member.id.0, u64::from(p.0)), member))
            .collect();
        // Sort the members by their pseudo-random number divided by their weight. Cross-multiplying avoids the division.
        others.sort_by(|(a, x), (b, y)| {
            let left = u128::from(*a) * u128::from(y.weight);
            let right = u128::from(*b) * u128::from(x.weight);
            left.cmp(&right).then(x.id.cmp(&y.id))
        });
        others.into_iter().map(|(_, member)| member.id)
    }

    /// Whether a node is a replica of a partition.
    pub fn is_replica(&self, p: Partition, node: NodeId) -> bool {
        self.preference_list(p).any(|id| id == node)
    }

    /// Returns for each member, sorted by id: its id, the number of partitions that it stores, and the number of partitions of
    /// which it is the first replica.
    pub fn shares(&self) -> Vec<(NodeId, u32, u32)> {
        let mut shares: Vec<_> = self.members.iter().map(|member| (member.id, 0, 0)).collect();
        for row in self.places.chunks_exact(self.replicas()) {
            shares[usize::from(row[0])].2 += 1;
            for at in row {
                shares[usize::from(*at)].1 += 1;
            }
        }
        shares
    }

    /// Returns the replicas that need data when this ring replaces `previous`. Each pair has a partition, and a node that stores
    /// the partition now but did not store all of it before.
    pub fn gained<'a>(&'a self, previous: &'a Ring) -> impl Iterator<Item = (Partition, NodeId)> + 'a {
        (0..self.partitions).map(Partition).flat_map(move |p| {
            let first = previous.partition_of(self.first_token(p));
            let last = previous.partition_of(self.last_token(p));
            let had = move |id| (first.0..=last.0).all(|old| previous.is_replica(Partition(old), id));
            self.preference_list(p).filter(move |id| !had(*id)).map(move |id| (p, id))
        })
    }

    /// Appends the encoding of the ring, which is described in `encoding.rs`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        encoding::encode(self, out);
    }

    /// Decodes a ring. Nothing may follow it.
    ///
    /// # Errors
    /// Fails if the bytes are damaged, or were written by a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Ring, RingError> {
        encoding::decode(bytes)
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
