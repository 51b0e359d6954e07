//! The number of places that each member should have: its share.
//!
//! The best shares satisfy the constraints and minimise the sum of `places² / weight` over all members.
//! Without constraints they are proportional to the weights. With constraints they are the result of
//! water-filling: no member has more than one place in each row, each zone and data centre stays within its
//! bounds, and the others share the difference in proportion to their weights.
//!
//! The algorithm gives out places one by one, each to the member for which the sum grows least. One more
//! place adds (2·places + 1) / weight to the sum. Greedy selection is exact because the rows are bases of a
//! matroid. For the same reason a member that cannot take a place can never take one later.

use super::spread::{Spread, Tally};
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// A member that could take the next place.
#[derive(PartialEq, Eq)]
struct Candidate {
    /// 2·places + 1, where `places` is what the member has so far. Giving it one more place adds
    /// `rank / weight` to the sum to minimise.
    rank: u64,
    weight: u64,
    /// The number of places in the previous ring. Among equals the member that had more comes first, so that
    /// fewer replicas move.
    before: u32,
    member: u16,
}

impl Ord for Candidate {
    /// The greatest candidate takes the next place.
    fn cmp(&self, other: &Candidate) -> Ordering {
        let (mine, others) = (self.rank * other.weight, other.rank * self.weight);
        others.cmp(&mine).then(self.before.cmp(&other.before)).then(other.member.cmp(&self.member))
    }
}

impl PartialOrd for Candidate {
    fn partial_cmp(&self, other: &Candidate) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

fn candidates(weights: &[u32], before: &[u32]) -> BinaryHeap<Candidate> {
    let candidate = |(member, (weight, before)): (usize, (&u32, &u32))| Candidate {
        rank: 1,
        weight: u64::from(*weight),
        before: *before,
        member: member as u16,
    };
    weights.iter().zip(before).enumerate().map(candidate).collect()
}

/// Returns the best number of places for each member, in a ring with `rows` rows. `before` has each member's
/// number of places in the previous ring, and breaks ties.
pub(super) fn places(spread: &Spread, weights: &[u32], rows: u32, before: &[u32]) -> Vec<u32> {
    let mut tally = Tally::new(spread, rows);
    let mut candidates = candidates(weights, before);
    while let Some(mut candidate) = candidates.pop() {
        if tally.add(candidate.member) {
            candidate.rank += 2;
            candidates.push(candidate);
        }
    }
    (0..weights.len()).map(|member| tally.of_member(member as u16)).collect()
}

/// Returns for each member the number of rows, out of `rows`, in which it should be the first replica. No
/// member gets more than its entry in `places`.
pub(super) fn first_places(places: &[u32], weights: &[u32], rows: u32, before: &[u32]) -> Vec<u32> {
    let mut first = vec![0; weights.len()];
    let mut candidates = candidates(weights, before);
    let mut left = rows;
    while left > 0
        && let Some(mut candidate) = candidates.pop()
    {
        let member = usize::from(candidate.member);
        if first[member] < places[member] {
            first[member] += 1;
            left -= 1;
            candidate.rank += 2;
            candidates.push(candidate);
        }
    }
    first
}

/// Returns by how many places a member may miss its best share, `share`. This is a little less than the 5 %
/// that `Ring::place` promises.
pub(super) fn tolerance(share: u32) -> u32 {
    (share / 22).saturating_sub(1)
}
