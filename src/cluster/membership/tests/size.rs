//! The size of gossip on the wire.

use super::simulator::{World, bytes_of, secs};
use crate::membership::Gossip;

#[test]
fn the_size_of_a_message_at_a_hundred_members() {
    let mut world = World::formed(1, 100);
    for victim in 0..10 {
        world.kill(victim * 10);
    }
    world.run_for(secs(6));
    let mut out = Vec::new();
    let node = world.processes[1].node.as_mut().unwrap();
    node.tick(secs(100), 1_764_000_000_000, &mut out);
    let (_, gossip) = out.first().unwrap();
    let whole = bytes_of(gossip).len();
    let suspicions = bytes_of(&Gossip { members: Vec::new(), ..gossip.clone() }).len();
    println!(
        "100 members, 10 of them down: {whole} bytes, {suspicions} of them for the sender and the suspicions"
    );
    assert_eq!((gossip.members.len(), gossip.suspicions.len()), (99, 10));
    assert!(whole < 14_000, "{whole} bytes");
}
