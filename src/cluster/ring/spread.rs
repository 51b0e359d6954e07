//! [`Spread`]: how many replicas of a partition each data centre and each zone takes. [`Tally`]: gives out
//! places within these bounds.
//!
//! The n places of a row are distributed by water-filling: as evenly as possible, with at most one place for
//! each node. Every data centre takes L places, or one for each node if it has fewer than L nodes. L is the
//! greatest number for which these places sum up to at most n. The remaining places go to data centres with
//! more than L nodes, one to each. Within a data centre the places are distributed over its zones in the same
//! way. So each data centre and each zone takes one of at most two numbers, `least` and `most`. These bounds
//! do not depend on the partition:
//!
//! ```text
//!   n = 5           east: zones a (9 nodes), b (1), c (4)     west: zone d (3)
//!   data centres    2..=3                                     2..=3
//!   zones           a 0..=1   b 0..=1   c 0..=1               d 2..=3
//! ```
//!
//! Rows within these bounds are the bases of a matroid, because the bounded sets (data centres, zones, nodes)
//! are nested. The rest of this module depends on two consequences:
//! - Greedy filling finds the best row. A node that cannot take a place can never take one later.
//! - The shares can be computed before the rows. Multiply the bounds by the number of rows. If the shares
//!   satisfy these totals, then there are rows that give every member its share.

use super::RingMember;
use std::collections::BTreeMap;

/// The smallest and the largest number of places.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) least: u32,
    pub(super) most: u32,
}

/// The bounds on how many places of one row each data centre and each zone takes.
#[derive(Debug)]
pub(super) struct Spread {
    /// The number of places of a row.
    pub(super) places: u32,
    zone_of_member: Vec<u16>,
    dc_of_zone: Vec<u16>,
    zones: Vec<Bounds>,
    dcs: Vec<Bounds>,
}

impl Spread {
    /// Computes the bounds for rows of `places` replicas. `places` must not exceed the number of members.
    pub(super) fn new(members: &[RingMember], places: usize) -> Spread {
        let places = places as u32;
        let mut sizes: BTreeMap<&str, BTreeMap<&str, u32>> = BTreeMap::new();
        for member in members {
            *sizes.entry(&member.dc).or_default().entry(&member.zone).or_default() += 1;
        }
        let dc_sizes: Vec<u32> = sizes.values().map(|zones| zones.values().sum()).collect();
        let dcs = pour(&dc_sizes, Bounds { least: places, most: places });
        let mut spread =
            Spread { places, zone_of_member: Vec::new(), dc_of_zone: Vec::new(), zones: Vec::new(), dcs };
        let mut numbers = BTreeMap::new();
        for (dc, (dc_name, zones)) in sizes.iter().enumerate() {
            for (zone, bounds) in
                zones.keys().zip(pour(&Vec::from_iter(zones.values().copied()), spread.dcs[dc]))
            {
                numbers.insert((*dc_name, *zone), spread.zones.len() as u16);
                spread.zones.push(bounds);
                spread.dc_of_zone.push(dc as u16);
            }
        }
        let zone_of = |member: &RingMember| numbers[&(member.dc.as_str(), member.zone.as_str())];
        spread.zone_of_member = members.iter().map(zone_of).collect();
        spread
    }

    pub(super) fn members(&self) -> usize {
        self.zone_of_member.len()
    }

    pub(super) fn zone(&self, member: u16) -> u16 {
        self.zone_of_member[usize::from(member)]
    }

    pub(super) fn dc(&self, member: u16) -> u16 {
        self.dc_of_zone[usize::from(self.zone(member))]
    }

    pub(super) fn zone_bounds(&self, member: u16) -> Bounds {
        self.zones[usize::from(self.zone(member))]
    }

    pub(super) fn dc_bounds(&self, member: u16) -> Bounds {
        self.dcs[usize::from(self.dc(member))]
    }

    /// Whether a row of distinct members is within the bounds.
    pub(super) fn allows(&self, row: &[u16]) -> bool {
        let mut tally = Tally::new(self, 1);
        row.len() == self.places as usize && row.iter().all(|member| tally.add(*member))
    }
}

/// Distributes `amount` places as evenly as possible over groups with the capacities `sizes` (water-filling),
/// and returns the bounds for each group. `amount.most` may exceed `amount.least` by one.
fn pour(sizes: &[u32], amount: Bounds) -> Vec<Bounds> {
    let filled = |level: u32| sizes.iter().map(|size| (*size).min(level)).sum::<u32>();
    let highest = sizes.iter().copied().max().unwrap_or(0);
    let level = (0..=highest).rev().find(|level| filled(*level) <= amount.least).unwrap_or(0);
    let more = filled(level) < amount.most;
    let bounds = |size: &u32| {
        let least = (*size).min(level);
        Bounds { least, most: least + u32::from(more && *size > level) }
    };
    sizes.iter().map(bounds).collect()
}

/// Counts the places given to each member, zone and data centre, in one row or summed over several rows.
pub(super) struct Tally<'a> {
    spread: &'a Spread,
    rows: u32,
    members: Vec<u32>,
    zones: Vec<u32>,
    /// For each data centre, the places that its zones have, plus those that they still need to reach their
    /// minimum.
    dcs: Vec<u32>,
    /// The places that all data centres have, plus those that they still need to reach their minimum.
    bound: u32,
}

impl<'a> Tally<'a> {
    /// Creates an empty tally for `rows` rows, with the bounds of `spread` multiplied by `rows`.
    pub(super) fn new(spread: &'a Spread, rows: u32) -> Tally<'a> {
        let members = vec![0; spread.members()];
        let zones = vec![0; spread.zones.len()];
        let mut tally = Tally { spread, rows, members, zones, dcs: vec![0; spread.dcs.len()], bound: 0 };
        tally.clear();
        tally
    }

    /// Resets the tally, so that no member has a place.
    pub(super) fn clear(&mut self) {
        self.members.fill(0);
        self.zones.fill(0);
        self.dcs.fill(0);
        for (zone, dc) in self.spread.zones.iter().zip(&self.spread.dc_of_zone) {
            self.dcs[usize::from(*dc)] += zone.least * self.rows;
        }
        self.bound = (0..self.dcs.len()).map(|dc| self.taken(dc)).sum();
    }

    fn taken(&self, dc: usize) -> u32 {
        self.dcs[dc].max(self.spread.dcs[dc].least * self.rows)
    }

    /// Gives a place to `member`. Returns false and changes nothing if the rows could then no longer be
    /// completed within the bounds.
    pub(super) fn add(&mut self, member: u16) -> bool {
        let zone = usize::from(self.spread.zone(member));
        let dc = usize::from(self.spread.dc(member));
        let zone_bounds = self.spread.zones[zone];
        if self.members[usize::from(member)] == self.rows || self.zones[zone] == zone_bounds.most * self.rows
        {
            return false;
        }
        // Places up to a zone's minimum are already reserved in `dcs` and `bound`. Only places beyond the
        // minimum need room there.
        if self.zones[zone] >= zone_bounds.least * self.rows {
            let before = self.taken(dc);
            if self.dcs[dc] == self.spread.dcs[dc].most * self.rows {
                return false;
            }
            let more = u32::from(self.dcs[dc] == before);
            if self.bound + more > self.spread.places * self.rows {
                return false;
            }
            self.dcs[dc] += 1;
            self.bound += more;
        }
        self.zones[zone] += 1;
        self.members[usize::from(member)] += 1;
        true
    }

    pub(super) fn of_member(&self, member: u16) -> u32 {
        self.members[usize::from(member)]
    }
}
