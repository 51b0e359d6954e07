//! [`PreviousRows`]: where the replicas were before a placement, which moves as few of them as it can.

use super::shares::tolerance;
use super::spread::Spread;
use super::{Partition, Ring, RingMember};

/// The rows of the previous ring. They hold indexes into the new list of members.
pub(super) struct PreviousRows {
    width: usize,
    pub(super) partitions: u32,
    members: usize,
    /// The number of new partitions for each previous one.
    split: u32,
    /// [`GONE`] stands for a previous replica that is no longer a member.
    pub(super) rows: Vec<u16>,
}

/// The index of a node that is no longer a member.
pub(super) const GONE: u16 = u16::MAX;

impl PreviousRows {
    pub(super) fn new(members: &[RingMember], partitions: u32, previous: Option<&Ring>) -> PreviousRows {
        let mut previous_rows =
            PreviousRows { width: 0, partitions, members: members.len(), split: 1, rows: Vec::new() };
        let Some(previous) = previous else { return previous_rows };
        let number = |old: &RingMember| {
            members.binary_search_by_key(&old.id, |member| member.id).map_or(GONE, |at| at as u16)
        };
        let numbers: Vec<u16> = previous.members.iter().map(number).collect();
        previous_rows.width = previous.replicas();
        previous_rows.split = partitions.div_ceil(previous.partitions);
        for p in 0..partitions {
            // A partition that results from splitting or merging begins with the row of the first partition
            // that it overlaps.
            let from = u64::from(p) * u64::from(previous.partitions) / u64::from(partitions);
            previous_rows
                .rows
                .extend(previous.row(Partition(from as u32)).iter().map(|at| numbers[usize::from(*at)]));
        }
        previous_rows
    }

    /// The previous replicas of partition `p`, in their order.
    pub(super) fn row(&self, p: u32) -> &[u16] {
        &self.rows[p as usize * self.width..][..self.width]
    }

    /// Whether there was a previous ring.
    pub(super) fn is_some(&self) -> bool {
        self.width > 0
    }

    /// The number of places that each member had.
    pub(super) fn places(&self) -> Vec<u32> {
        let mut places = vec![0; self.members];
        for at in self.rows.iter().filter(|at| **at != GONE) {
            places[usize::from(*at)] += 1;
        }
        places
    }

    /// Returns whether the previous rows can stay unchanged: they satisfy `spread`, and each member's places
    /// are close enough to its best share. The tolerance is wider after partitions were split, because a
    /// split multiplies the old rounding errors.
    pub(super) fn holds(&self, spread: &Spread, shares: &[u32]) -> bool {
        let close = |(had, best): (u32, &u32)| had.abs_diff(*best) <= tolerance(*best).max(self.split - 1);
        self.places().into_iter().zip(shares).all(close)
            && (0..self.partitions).all(|p| spread.allows(self.row(p)))
    }
}
