//! Network partitions: complete, one-way and partial ones, and their end.

use super::simulator::{World, secs};
use crate::membership::{Change, Liveness};
use esker_test_depth::by_depth;

#[test]
fn two_halves_that_consider_each_other_down_reunite() {
    for (nodes, seeds) in [(2, 20), (3, 20), (6, 20), (30, 3)] {
        for seed in 0..by_depth(1, seeds) {
            let mut world = World::formed(seed, nodes);
            let (left, right): (Vec<usize>, Vec<usize>) =
                (0..nodes).partition(|process| *process < nodes / 2);
            world.separate(&left, &right);
            world.run_for(secs(20));
            for (us, them) in [(&left, &right), (&right, &left)] {
                for &a in us {
                    assert!(
                        them.iter().all(|b| world.liveness(a, *b) == Some(Liveness::Down)),
                        "seed {seed}"
                    );
                    assert!(us.iter().all(|b| world.liveness(a, *b) == Some(Liveness::Alive)), "seed {seed}");
                }
            }
            world.network.cut.clear();
            let took = world.until(secs(30), World::all_know_all);
            assert!(took.is_some_and(|took| took <= secs(10)), "seed {seed}, {nodes} nodes: {took:?}");
            let since = world.now;
            world.run_for(secs(20));
            assert!(world.downs_since(since).is_empty(), "seed {seed}: it stays healed");
        }
    }
}

#[test]
fn the_end_of_a_partition_does_not_revive_dead_members() {
    for seed in 0..by_depth(4, 20) {
        let mut world = World::formed(seed, 6);
        world.separate(&[0, 1, 2], &[3, 4, 5]);
        world.run_for(secs(20));
        world.kill(5);
        world.run_for(secs(20));
        let since = world.now;
        let dead = world.id(5);
        world.network.cut.clear();
        assert!(world.until(secs(20), World::all_know_all).is_some(), "seed {seed}");
        world.run_for(secs(5));
        let revived = world.log.iter().any(|(at, _, change)| *at >= since && *change == Change::Alive(dead));
        assert!(!revived, "seed {seed}: its last heartbeat was news, but no sign of life");
        assert!(world.down_at_all(5), "seed {seed}");
    }
}

#[test]
fn one_blocked_connection_takes_no_node_down() {
    for seed in 0..by_depth(4, 20) {
        // Process 1 receives nothing from process 0, but the others do.
        let mut world = World::formed(seed, 3 + seed as usize % 4);
        let since = world.now;
        world.network.cut.insert((0, 1));
        world.run_for(secs(60));
        assert!(world.downs_since(since).is_empty(), "seed {seed}: {:?}", world.downs_since(since));
        assert!(world.all_know_all(), "seed {seed}");
    }
}

#[test]
fn a_node_that_receives_nothing_takes_no_other_node_down() {
    for seed in 0..by_depth(4, 20) {
        let mut world = World::formed(seed, 5);
        let since = world.now;
        world.network.cut.extend((1..5).map(|process| (process, 0)));
        world.run_for(secs(60));
        let by_others: Vec<_> =
            world.downs_since(since).into_iter().filter(|(_, process, _)| *process != 0).collect();
        assert!(by_others.is_empty(), "seed {seed}: {by_others:?}");
        assert!((1..5).all(|process| world.liveness(0, process) == Some(Liveness::Down)), "seed {seed}");
        assert!((1..5).all(|process| world.liveness(process, 0) == Some(Liveness::Alive)), "seed {seed}");
        world.network.cut.clear();
        assert!(world.until(secs(10), World::all_know_all).is_some(), "seed {seed}");
    }
}

#[test]
fn a_node_that_can_only_receive_is_down() {
    for seed in 0..by_depth(4, 20) {
        let mut world = World::formed(seed, 5);
        world.network.cut.extend((1..5).map(|process| (0, process)));
        world.run_for(secs(10));
        assert!((1..5).all(|process| world.liveness(process, 0) == Some(Liveness::Down)), "seed {seed}");
        assert!((1..5).all(|process| world.liveness(0, process) == Some(Liveness::Alive)), "seed {seed}");
    }
}

#[test]
fn each_of_two_nodes_decides_by_what_it_receives() {
    for seed in 0..by_depth(4, 20) {
        let mut world = World::formed(seed, 2);
        world.network.cut.insert((0, 1));
        world.run_for(secs(10));
        assert_eq!(world.liveness(1, 0), Some(Liveness::Down), "seed {seed}");
        assert_eq!(world.liveness(0, 1), Some(Liveness::Alive), "seed {seed}");
    }
}

#[test]
fn nodes_that_reach_each_other_only_through_others_are_one_cluster() {
    for seed in 0..30 {
        let nodes = 3 + seed as usize % 6;
        let mut world = World::formed(seed, nodes);
        if nodes <= 4 {
            // Only the last node can reach all others.
            for a in 0..nodes - 1 {
                world.separate(&[a], &(a + 1..nodes - 1).collect::<Vec<_>>());
            }
        } else {
            world.separate(&[0], &[1, 2]);
        }
        let since = world.now;
        world.run_for(secs(120));
        assert_eq!(world.downs_since(since), [], "seed {seed}, {nodes} nodes");
    }
}
