//! Every node learns of every other one, even if the network loses, delays and repeats messages. The same
//! seed gives the same trace.

use super::simulator::{World, ms, secs};
use crate::membership::{Change, MEMBERS_MAX};

#[test]
fn all_nodes_know_all_others_within_a_few_rounds() {
    // The number of rounds from the start of the last node until all nodes know all others.
    for (nodes, seeds, rounds) in [(2, 40, 4), (3, 40, 5), (5, 40, 6), (50, 4, 9), (100, 2, 10)] {
        for seed in 0..seeds {
            let mut world = World::new(seed, nodes);
            world.start_all();
            let took = world.until(secs(60), World::all_know_all).expect("all know all");
            let most = world.config.interval * rounds;
            assert!(took <= most, "seed {seed}, {nodes} nodes: {took:?}, and {most:?} is expected");
        }
    }
}

#[test]
fn an_unreliable_network_only_delays_convergence() {
    for seed in 0..30 {
        let mut world = World::new(seed, 7);
        world.network.loss_per_mille = 300;
        world.network.repeat_per_mille = 300;
        world.network.delay_ms = (1, 900);
        world.start_all();
        let took = world.until(secs(60), World::all_know_all);
        assert!(took.is_some_and(|took| took < secs(15)), "seed {seed}: {took:?}");
    }
}

#[test]
fn a_changed_status_reaches_all_nodes() {
    for seed in 0..10 {
        let mut world = World::formed(seed, 20);
        let id = world.id(3);
        world.processes[3].node.as_mut().unwrap().update_me(|status| status.ring_epoch = 9);
        let heard =
            |world: &World| world.running().all(|n| world.node(n).info(id).unwrap().status.ring_epoch == 9);
        let took = world.until(secs(10), heard);
        assert!(took.is_some_and(|took| took <= secs(3)), "seed {seed}: {took:?}");
        let updates = world.log.iter().filter(|(_, _, change)| *change == Change::Updated(id)).count();
        assert_eq!(updates, 19, "seed {seed}: each of the others says so once");
    }
}

#[test]
fn each_push_causes_one_answer_at_most() {
    let mut world = World::formed(5, 8);
    let (messages, answers) = (world.messages, world.answers);
    world.run_for(secs(60));
    let (messages, answers) = (world.messages - messages, world.answers - answers);
    // Each of the eight nodes sends three messages about every half second.
    assert!((2400..3300).contains(&(messages - answers)), "{messages} messages, {answers} answers");
    assert!(answers <= messages - answers, "{messages} messages, {answers} answers");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let run = |seed| {
        let mut world = World::new(seed, 6);
        world.network.loss_per_mille = 100;
        world.network.repeat_per_mille = 100;
        world.network.delay_ms = (1, 300);
        world.start_all();
        world.run_for(secs(10));
        world.kill(2);
        world.run_for(secs(10));
        world.start(2);
        world.separate(&[0, 1, 2], &[3, 4, 5]);
        world.run_for(secs(10));
        world.network.cut.clear();
        world.run_for(secs(10));
        (world.trace, world.messages, format!("{:?}", world.log))
    };
    for seed in 0..5 {
        assert_eq!(run(seed), run(seed), "seed {seed}");
        assert_ne!(run(seed).0, run(seed + 100).0, "seed {seed}");
    }
}

#[test]
fn the_number_of_members_is_bounded() {
    use super::simulator::{CLUSTER, info};
    use crate::membership::{Entry, Gossip, GossipConfig, Membership};
    use std::sync::Arc;
    use std::time::Duration;

    let mut node = Membership::new(CLUSTER, info(1, 1, "a"), GossipConfig::default(), 1, ms(0)).unwrap();
    let entry = |id| Entry { info: Arc::new(info(id, 1, "b")), heartbeat: 1, silent: Duration::ZERO };
    for part in 0..5 {
        let members = (0..500).map(|n| entry(10 + part * 500 + n)).collect();
        let gossip = Gossip { members, ..Gossip::new(CLUSTER, entry(2)) };
        node.receive(ms(1), 0, &gossip, &mut Vec::new()).unwrap();
    }
    assert_eq!(node.members().count(), MEMBERS_MAX);
}
