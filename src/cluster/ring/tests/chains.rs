//! Rules 3 and 4: balance and little movement, while members join, leave and change their weights.

use super::cluster::{Cluster, Draw};
use super::least::min_moved;
use super::reference::best_shares;
use super::rows;
use crate::ring::{Partition, Ring};
use esker_test_depth::by_depth;
use std::collections::BTreeMap;

const PARTITIONS: u32 = Ring::DEFAULT_PARTITIONS;

/// The fraction by which shares may miss the best ones in the forced minimum of rule 4.
const FORCED_SLACK: f64 = 0.045;

/// Panics unless all shares are within the promised tolerance of the best ones.
fn check_shares(ring: &Ring, what: &str) {
    let best = best_shares(ring.members(), ring.replicas(), ring.partitions());
    let weights: f64 = ring.members().iter().map(|member| f64::from(member.weight)).sum();
    for ((member, best), (id, places, first)) in ring.members().iter().zip(best).zip(ring.shares()) {
        let off = (f64::from(places) - best).abs();
        assert!(off <= (best / 20.0).max(1.0), "{what}: {id} has {places} places, best is {best}");
        let best = f64::from(ring.partitions()) * f64::from(member.weight) / weights;
        let off = (f64::from(first) - best).abs();
        assert!(off <= (best / 10.0).max(1.0), "{what}: {id} has {first} first places, best is {best}");
    }
}

/// Returns the number of moved replicas, and the total number of places that members gained.
fn movement(previous: &Ring, ring: &Ring) -> (u32, u32) {
    let before: BTreeMap<_, u32> =
        previous.shares().into_iter().map(|(id, places, _)| (id, places)).collect();
    let grown = |(id, places, _): (_, u32, u32)| places.saturating_sub(before.get(&id).copied().unwrap_or(0));
    (ring.gained(previous).count() as u32, ring.shares().into_iter().map(grown).sum())
}

/// The number of rows whose first replica changed, although both nodes are in the old row and in the new one.
fn reordered(previous: &Ring, ring: &Ring) -> usize {
    let first = |ring: &Ring, p| ring.preference_list(p).next().unwrap();
    let partitions = (0..ring.partitions()).map(Partition);
    let changed = |p: &Partition| {
        let (old, new) = (first(previous, *p), first(ring, *p));
        old != new && ring.is_replica(*p, old) && previous.is_replica(*p, new)
    };
    partitions.filter(changed).count()
}

/// Totals over a sequence of cluster changes.
#[derive(Debug, Default)]
struct Sum {
    steps: u32,
    moved: u32,
    grown: u32,
    /// The number of steps that moved more than 1.05 times as many replicas as members gained places.
    forced: u32,
}

/// Applies random changes to `cluster`, up to `most` members, and checks rules 1 to 4 after each.
fn walk(sum: &mut Sum, mut cluster: Cluster, draw: &mut Draw, most: usize, seed: u64) {
    let mut previous = cluster.ring(PARTITIONS, None);
    rows::check(&previous, cluster.replicas);
    check_shares(&previous, "the first ring");
    for _ in 0..10 {
        let what = format!("seed {seed}, {}", cluster.change(draw, most));
        let ring = cluster.ring(PARTITIONS, Some(&previous));
        rows::check(&ring, cluster.replicas);
        check_shares(&ring, &what);
        let (moved, grown) = movement(&previous, &ring);
        assert!(moved >= grown);
        sum.steps += 1;
        sum.moved += moved;
        sum.grown += grown;
        if moved * 20 > grown * 21 {
            sum.forced += 1;
            let least = min_moved(&previous, &cluster.members, cluster.replicas, FORCED_SLACK);
            assert!(i64::from(moved) * 20 <= least * 21, "{what}: moved {moved}, not {least}");
        }
        assert_eq!(cluster.ring(PARTITIONS, Some(&ring)), ring, "an unchanged cluster moves nothing");
        previous = ring;
    }
}

/// Goes on until the rules have forced extra moves, which few clusters do.
#[test]
fn small_clusters_move_little_or_the_forced_minimum() {
    let mut sum = Sum::default();
    for seed in 0..1000 {
        if seed >= by_depth(3, 30) && sum.forced > 0 {
            break;
        }
        let mut draw = Draw::new(seed);
        let cluster = Cluster::draw(&mut draw, 12);
        walk(&mut sum, cluster, &mut draw, 12, seed);
    }
    println!("{sum:?}");
    assert!(sum.forced > 0, "no cluster tested what the rules force");
}

#[test]
fn large_clusters_move_little_or_the_forced_minimum() {
    let mut sum = Sum::default();
    for seed in 1000..by_depth(1001, 1012) {
        let mut draw = Draw::new(seed);
        let mut cluster = Cluster::draw(&mut draw, 64);
        while cluster.members.len() < 13 {
            cluster.change(&mut draw, 64);
        }
        walk(&mut sum, cluster, &mut draw, 64, seed);
    }
    println!("{sum:?}");
    assert!(sum.moved * 50 <= sum.grown * 51, "{sum:?}");
}

#[test]
fn clusters_with_similar_zones_move_little() {
    for seed in 2000..by_depth(2001, 2008) {
        let mut draw = Draw::new(seed);
        let cluster = Cluster::even(&mut draw);
        let mut previous = cluster.ring(PARTITIONS, None);
        let mut order = 0;
        for step in 0..6 {
            let mut changed = cluster.clone();
            let at = draw.number(0, changed.members.len() - 1);
            match step % 3 {
                0 => drop(changed.members.swap_remove(at)),
                1 => changed.members[at].weight = 7 - 2 * changed.members[at].weight,
                _ => changed.members[at].id.0 ^= 1,
            }
            // Each change is made and then undone.
            for cluster in [&changed, &cluster] {
                let ring = cluster.ring(PARTITIONS, Some(&previous));
                check_shares(&ring, "a change");
                let (moved, grown) = movement(&previous, &ring);
                assert!(moved * 20 <= grown * 21, "seed {seed}, step {step}: moved {moved}, grown {grown}");
                order += reordered(&previous, &ring);
                previous = ring;
            }
        }
        assert!(order <= 12 * PARTITIONS as usize / 20, "seed {seed}: {order} rows changed their order");
    }
}

#[test]
fn splitting_every_partition_moves_nothing() {
    for seed in 3000..3010 {
        let cluster = Cluster::draw(&mut Draw::new(seed), 64);
        let ring = cluster.ring(1024, None);
        let split = cluster.ring(4096, Some(&ring));
        assert_eq!(split.partitions(), 4096);
        assert_eq!(split.gained(&ring).count(), 0);
        let (before, after) = (ring.shares(), split.shares());
        let four = |(id, places, first)| (id, 4 * places, 4 * first);
        assert_eq!(after, Vec::from_iter(before.into_iter().map(four)));
    }
}

#[test]
fn a_higher_replication_factor_keeps_existing_replicas() {
    for seed in 4000..4010 {
        let mut cluster = Cluster::draw(&mut Draw::new(seed), 20);
        cluster.replicas = 2;
        let two = cluster.ring(PARTITIONS, None);
        cluster.replicas = 3;
        let three = cluster.ring(PARTITIONS, Some(&two));
        rows::check(&three, 3);
        check_shares(&three, "a third replica");
        let (moved, grown) = movement(&two, &three);
        let least = min_moved(&two, &cluster.members, 3, 0.05);
        assert!(
            i64::from(moved) * 20 <= i64::from(grown).max(least) * 21,
            "seed {seed}: {moved} for {grown}"
        );
    }
}
