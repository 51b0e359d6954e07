//! A reference for the best shares. It is independent of the ring's algorithm: it uses real numbers and
//! Lagrange multipliers.
//!
//! At the minimum of the sum of `places² / weight`, each member has a *level*, `places / weight`. The levels
//! of two members differ only if a bound limits one of the members, or its zone or data centre. So there is
//! one level for the whole cluster, one for each data centre and one for each zone. A zone or data centre
//! that is at a bound has its own level. Otherwise it has the level of the enclosing data centre or cluster.

use crate::ring::RingMember;
use std::collections::BTreeMap;

/// Distributes `amount` units evenly over groups with the capacities `sizes`. Each unit goes to a group that
/// has the fewest. Ties may go either way, so this returns the smallest and the largest possible result for
/// each group.
pub(super) fn even(sizes: &[usize], amount: usize) -> Vec<(usize, usize)> {
    let pour = |favourite: usize, liked: bool| {
        let mut filled = vec![0; sizes.len()];
        for _ in 0..amount {
            let open = (0..sizes.len()).filter(|at| filled[*at] < sizes[*at]);
            let next = open.min_by_key(|at| (filled[*at], (*at == favourite) != liked)).unwrap();
            filled[next] += 1;
        }
        filled[favourite]
    };
    (0..sizes.len()).map(|at| (pour(at, false), pour(at, true))).collect()
}

/// The members by data centre and zone.
pub(super) fn zones_by_dc(members: &[RingMember]) -> Vec<Vec<Vec<usize>>> {
    let mut tree: BTreeMap<&str, BTreeMap<&str, Vec<usize>>> = BTreeMap::new();
    for (at, member) in members.iter().enumerate() {
        tree.entry(&member.dc).or_default().entry(&member.zone).or_default().push(at);
    }
    tree.into_values().map(|zones| zones.into_values().collect()).collect()
}

struct Zone {
    members: Vec<usize>,
    least: f64,
    most: f64,
}

struct Dc {
    zones: Vec<Zone>,
    least: f64,
    most: f64,
}

/// Returns the level at which the increasing function `places` reaches `wanted`, found by bisection.
fn level(wanted: f64, places: impl Fn(f64) -> f64) -> f64 {
    let (mut low, mut high) = (0.0, 1e9);
    for _ in 0..200 {
        let middle = (low + high) / 2.0;
        if places(middle) < wanted { low = middle } else { high = middle }
    }
    high
}

pub(super) fn best_shares(members: &[RingMember], replicas: usize, partitions: u32) -> Vec<f64> {
    let rows = f64::from(partitions);
    let n = replicas.min(members.len());
    let tree = zones_by_dc(members);
    let sizes: Vec<usize> = tree.iter().map(|zones| zones.iter().map(Vec::len).sum()).collect();
    let mut dcs = Vec::new();
    for (zones, (least, most)) in tree.iter().zip(even(&sizes, n)) {
        let sizes: Vec<usize> = zones.iter().map(Vec::len).collect();
        let (fewest, utmost) = (even(&sizes, least), even(&sizes, most));
        let zone = |(at, members): (usize, &Vec<usize>)| Zone {
            members: members.clone(),
            least: rows * fewest[at].0.min(utmost[at].0) as f64,
            most: rows * fewest[at].1.max(utmost[at].1) as f64,
        };
        let zones = zones.iter().enumerate().map(zone).collect();
        dcs.push(Dc { zones, least: rows * least as f64, most: rows * most as f64 });
    }
    let of_member = |at: usize, level: f64| (level * f64::from(members[at].weight)).min(rows);
    let in_zone = |zone: &Zone, level: f64| zone.members.iter().map(|at| of_member(*at, level)).sum::<f64>();
    let of_zone = |zone: &Zone, level: f64| in_zone(zone, level).clamp(zone.least, zone.most);
    let in_dc = |dc: &Dc, level: f64| dc.zones.iter().map(|zone| of_zone(zone, level)).sum::<f64>();
    let of_dc = |dc: &Dc, level: f64| in_dc(dc, level).clamp(dc.least, dc.most);
    let mut best = vec![0.0; members.len()];
    let top = level(rows * n as f64, |level| dcs.iter().map(|dc| of_dc(dc, level)).sum());
    for dc in &dcs {
        let dc_level = level(of_dc(dc, top), |level| in_dc(dc, level));
        for zone in &dc.zones {
            let zone_level = level(of_zone(zone, dc_level), |level| in_zone(zone, level));
            for at in &zone.members {
                best[*at] = of_member(*at, zone_level);
            }
        }
    }
    best
}
