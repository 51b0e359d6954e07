//! Makes rings: the first one, and those that follow when the members or the number of replicas change.

use super::spread::Spread;
use super::{Partition, Ring, RingError, RingMember, placement};
use crate::NodeId;
use std::collections::BTreeSet;

impl Ring {
    /// Makes a ring with `replicas` replicas of every partition, or fewer if there are fewer members. If
    /// there is a `previous` ring, as few replicas as possible move. This is a pure function: the same
    /// arguments give the same ring on every machine, and the order of the members does not matter. The
    /// [module's documentation](super) describes the result.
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

    /// Returns a ring with `member` added as the last replica of every partition. All other replicas keep
    /// their places. Call this only while there are fewer members than requested replicas.
    ///
    /// # Errors
    /// Fails like [`place`](Ring::place).
    pub(crate) fn with_last(&self, member: RingMember) -> Result<Ring, RingError> {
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

    /// Returns a ring with `member` added, in which the new member has its share of the data. In each row it
    /// replaces at most one replica. All other replicas keep their places.
    ///
    /// # Errors
    /// Fails like [`place`](Ring::place).
    pub(crate) fn with_share(&self, member: RingMember) -> Result<Ring, RingError> {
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

    /// Returns the replica of partition `p` that the member `new` replaces. The candidates are the replicas
    /// that `balanced` drops from the row, which may be several. Prefers a replica in the new member's data
    /// centre and zone, so that the row stays spread over data centres and zones.
    fn leaving(&self, p: Partition, new: &RingMember, balanced: &Ring) -> Option<NodeId> {
        let leaving = self.preference_list(p).filter(|node| !balanced.is_replica(p, *node));
        leaving
            .filter_map(|node| self.member(node))
            .min_by_key(|member| (member.dc != new.dc, member.zone != new.zone))
            .map(|member| member.id)
    }

    /// Returns a ring without the member `id`. In each row that had this member, another member takes its
    /// place, if enough members remain. All other replicas keep their order.
    ///
    /// # Errors
    /// Fails like [`place`](Ring::place).
    pub(crate) fn without(&self, id: NodeId) -> Result<Ring, RingError> {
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

    /// Changes this ring, which follows `previous`, so that the members `absent` keep exactly their places. A
    /// place that one of them would gain goes to the member with the least data among those that keep the row
    /// spread over zones. If there is none, the place stays as it is.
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

    /// Returns a ring with `replicas` replicas of each partition. If the number shrinks, each row keeps its
    /// first replicas. If it grows, the new replicas come last.
    ///
    /// # Errors
    /// Fails like [`place`](Ring::place).
    pub(crate) fn with_replicas(&self, replicas: usize) -> Result<Ring, RingError> {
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
}
