//! Rules 1 and 2, checked by their definitions: distinct nodes, spread over data centres and zones.

use super::cluster::{Cluster, Draw};
use crate::NodeId;
use crate::ring::{Partition, Ring, RingMember};
use std::collections::{BTreeMap, BTreeSet};

/// Panics unless `taken` is spread evenly: a group with room left has at most one replica fewer than any
/// other group.
fn assert_even(taken: &BTreeMap<&str, usize>, sizes: &BTreeMap<&str, usize>) {
    for (name, size) in sizes {
        let has = taken.get(name).copied().unwrap_or(0);
        let most = taken.values().copied().max().unwrap_or(0);
        assert!(has + 1 >= most || has == *size, "{name} has {has} of {size}: {taken:?}");
    }
}

fn count<'a>(names: impl Iterator<Item = &'a str>) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    counts
}

/// Panics unless every row of the ring satisfies both rules.
pub(super) fn check(ring: &Ring, replicas: usize) {
    let members = ring.members();
    let n = replicas.min(members.len());
    let dcs = count(members.iter().map(|member| member.dc.as_str()));
    let zones: BTreeMap<&str, BTreeMap<&str, usize>> = dcs
        .keys()
        .map(|dc| (*dc, count(members.iter().filter(|m| m.dc == *dc).map(|m| m.zone.as_str()))))
        .collect();
    let zone_count: usize = zones.values().map(BTreeMap::len).sum();
    for p in (0..ring.partitions()).map(Partition) {
        let ids: Vec<NodeId> = ring.preference_list(p).collect();
        assert_eq!(BTreeSet::from_iter(&ids).len(), n, "distinct nodes in {ids:?}");
        assert_eq!(ids.len(), n);
        let row: Vec<&RingMember> = ids.iter().map(|id| ring.member(*id).unwrap()).collect();
        let taken = count(row.iter().map(|member| member.dc.as_str()));
        assert_even(&taken, &dcs);
        assert_eq!(taken.len(), n.min(dcs.len()));
        for (dc, zones) in &zones {
            assert_even(&count(row.iter().filter(|m| m.dc == *dc).map(|m| m.zone.as_str())), zones);
        }
        if dcs.len() == 1 {
            let taken = BTreeSet::from_iter(row.iter().map(|member| &member.zone));
            assert_eq!(taken.len(), n.min(zone_count), "different zones");
        }
    }
}

#[test]
fn rows_hold_distinct_nodes_spread_over_data_centres_and_zones() {
    for seed in 0..60 {
        let cluster = Cluster::draw(&mut Draw::new(seed), 64);
        check(&cluster.ring(512, None), cluster.replicas);
    }
}

/// Three replicas, and a small node alone in its zone: balance does not override the spread.
#[test]
fn a_small_node_alone_in_its_zone_is_in_every_row() {
    let member = |id, weight, zone: &str| RingMember {
        id: NodeId(id),
        weight,
        zone: zone.to_owned(),
        dc: String::new(),
    };
    let members =
        [member(1, 1, "a"), member(2, 10, "b"), member(3, 10, "b"), member(4, 10, "c"), member(5, 5, "c")];
    let ring = Ring::place(64, 3, &members, None).unwrap();
    check(&ring, 3);
    let places: Vec<u32> = ring.shares().into_iter().map(|(_, places, _)| places).collect();
    assert_eq!(places, [64, 32, 32, 43, 21]);
}

#[test]
fn a_further_member_takes_its_share_and_nobody_else_gains() {
    for seed in 200..230 {
        let cluster = Cluster::draw(&mut Draw::new(seed), 64);
        let before = cluster.ring(512, None);
        if before.replicas() < before.replicas_asked() {
            continue;
        }
        let new = RingMember { id: NodeId(u64::MAX), ..before.members()[0].clone() };
        let after = before.with_share(new.clone()).unwrap();
        for p in (0..512).map(Partition) {
            let (before, after) = (before.preference_list(p), after.preference_list(p));
            let changed: Vec<NodeId> = before.zip(after).filter(|(a, b)| a != b).map(|(_, b)| b).collect();
            assert!(changed.is_empty() || changed == [new.id], "{changed:?}");
        }
        let members: Vec<RingMember> = before.members().iter().cloned().chain([new.clone()]).collect();
        let balanced = Ring::place(512, before.replicas_asked(), &members, Some(&before)).unwrap();
        assert_eq!(after.shares().last().unwrap().1, balanced.shares().last().unwrap().1);
    }
}

#[test]
fn replicas_stay_spread_while_members_join() {
    for seed in 460..480 {
        let mut draw = Draw::new(seed);
        let cluster = Cluster::draw(&mut draw, 64);
        let mut ring = cluster.ring(128, None);
        if ring.replicas() < ring.replicas_asked() {
            continue;
        }
        for id in (0..3).map(|i| NodeId(u64::MAX - i)) {
            let like = &ring.members()[draw.number(0, ring.members().len() - 1)];
            ring = ring.with_share(RingMember { id, ..like.clone() }).unwrap();
        }
        check(&ring, cluster.replicas);
    }
}

#[test]
fn the_places_of_a_member_that_leaves_go_to_others_and_nothing_else_moves() {
    for seed in 300..330 {
        let mut draw = Draw::new(seed);
        let cluster = Cluster::draw(&mut draw, 64);
        if cluster.members.len() == 1 {
            continue;
        }
        let before = cluster.ring(512, None);
        let leaver = before.members()[draw.number(0, cluster.members.len() - 1)].id;
        let after = before.without(leaver).unwrap();
        assert!(after.member(leaver).is_none() && after.members().len() + 1 == before.members().len());
        for p in (0..512).map(Partition) {
            let row: Vec<NodeId> = before.preference_list(p).collect();
            let stay: Vec<NodeId> = row.iter().copied().filter(|node| *node != leaver).collect();
            let now: Vec<NodeId> = after.preference_list(p).collect();
            let kept: Vec<NodeId> = now.iter().copied().filter(|node| row.contains(node)).collect();
            assert_eq!((kept, now.len()), (stay, after.replicas()));
        }
    }
}

#[test]
fn shares_stay_even_while_a_cluster_grows_and_shrinks() {
    let member = |id| RingMember { id: NodeId(id), weight: 1, zone: "z".to_owned(), dc: "d".to_owned() };
    let members: Vec<RingMember> = (1..=3).map(member).collect();
    let mut ring = Ring::place(4096, 3, &members, None).unwrap();
    for id in 4..=9 {
        ring = ring.with_share(member(id)).unwrap();
    }
    for id in [2, 9, 1, 5, 7, 3] {
        ring = ring.without(NodeId(id)).unwrap();
        let even = 4096 * ring.replicas() / ring.members().len();
        for (id, places, first) in ring.shares() {
            assert!((places as usize).abs_diff(even) * 20 <= even, "{id} has {places} places, not {even}");
            assert!((first as usize).abs_diff(even / 3) * 4 <= even / 3, "{id} has {first} first places");
        }
    }
}

#[test]
fn a_ring_is_a_pure_function() {
    for seed in 100..130 {
        let mut draw = Draw::new(seed);
        let mut cluster = Cluster::draw(&mut draw, 40);
        let first = cluster.ring(256, None);
        draw.shuffle(&mut cluster.members);
        assert_eq!(cluster.ring(256, None), first);
        cluster.change(&mut draw, 40);
        let second = cluster.ring(256, Some(&first));
        draw.shuffle(&mut cluster.members);
        assert_eq!(cluster.ring(256, Some(&first)), second);
    }
}
