//! [`World`]: memberships, their clocks, and a network that loses, delays, repeats, reorders and blocks
//! messages. Everything follows from one seed.
//!
//! Each process has an address. It can be running, stopped or suspended, and it can use the id of another
//! process. Messages go to the address that their sender knows, as in a real network.

use super::super::{Change, Gossip, GossipConfig, Liveness, MemberInfo, Membership, Status, Target};
use crate::message::encoding::{decode, encode};
use crate::message::{Envelope, Message};
use crate::{NodeId, Random};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

pub(super) const CLUSTER: u128 = 0xc0ffee;
const EPOCH_MS: u64 = 1_700_000_000_000;

pub(super) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub(super) fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// An info with default values, for tests that change some of them.
pub(super) fn info(id: u64, generation: u64, address: &str) -> MemberInfo {
    MemberInfo {
        id: NodeId(id),
        generation,
        incarnation: id << 8,
        peer: address.to_owned(),
        resp: format!("{address}1"),
        http: format!("{address}2"),
        zone: "zone-a".to_owned(),
        dc: "dc1".to_owned(),
        weight: 100,
        status: Status::default(),
        wall_ms: 0,
    }
}

pub(super) fn address(process: usize) -> String {
    format!("10.0.{}.{}:7000", process / 250, process % 250)
}

pub(super) struct Network {
    pub(super) loss_per_mille: u32,
    pub(super) repeat_per_mille: u32,
    pub(super) delay_ms: (u64, u64),
    /// Blocked connections, from process to process.
    pub(super) cut: BTreeSet<(usize, usize)>,
}

pub(super) struct Process {
    pub(super) id: NodeId,
    pub(super) generation: u64,
    pub(super) incarnation: u64,
    pub(super) skew_ms: i64,
    pub(super) node: Option<Membership>,
    started_at: Duration,
    paused_until: Duration,
    /// Grows with each start, so that events for an earlier start are ignored.
    life: u64,
}

enum Event {
    Wake { process: usize, life: u64 },
    Arrive { process: usize, gossip: Rc<Gossip> },
}

pub(super) struct World {
    pub(super) processes: Vec<Process>,
    pub(super) network: Network,
    pub(super) config: GossipConfig,
    pub(super) now: Duration,
    pub(super) random: Random,
    /// Every change that any node reported.
    pub(super) log: Vec<(Duration, usize, Change)>,
    pub(super) messages: u64,
    pub(super) answers: u64,
    /// A digest of all messages with their times. Unchanged if `wire` is false.
    pub(super) trace: u64,
    /// Whether messages are encoded and decoded.
    pub(super) wire: bool,
    queue: BTreeMap<(Duration, u64), Event>,
    sequence: u64,
}

impl World {
    /// Creates a world of `processes` stopped processes. Each has the address of the first process as its
    /// seed.
    pub(super) fn new(seed: u64, processes: usize) -> World {
        let process = |process: usize| Process {
            id: NodeId(1000 + process as u64),
            generation: 0,
            incarnation: 1,
            skew_ms: 0,
            node: None,
            started_at: Duration::ZERO,
            paused_until: Duration::ZERO,
            life: 0,
        };
        World {
            processes: (0..processes).map(process).collect(),
            network: Network {
                loss_per_mille: 0,
                repeat_per_mille: 0,
                delay_ms: (1, 20),
                cut: BTreeSet::new(),
            },
            config: GossipConfig { seeds: vec![address(0)], ..GossipConfig::default() },
            now: secs(1),
            random: Random::new(seed),
            log: Vec::new(),
            messages: 0,
            answers: 0,
            trace: 0,
            wire: processes <= 8,
            queue: BTreeMap::new(),
            sequence: 0,
        }
    }

    /// A world whose processes all started within a second and know each other.
    pub(super) fn formed(seed: u64, processes: usize) -> World {
        let mut world = World::new(seed, processes);
        world.start_all();
        assert!(world.until(secs(30), World::all_know_all).is_some(), "seed {seed}: no cluster came about");
        world
    }

    pub(super) fn start_all(&mut self) {
        for process in 0..self.processes.len() {
            let pause = self.random.below(1000 / self.processes.len() as u64 + 1);
            self.run_for(ms(pause));
            self.start(process);
        }
    }

    pub(super) fn id(&self, process: usize) -> NodeId {
        self.processes[process].id
    }

    /// Starts a process with the next generation.
    pub(super) fn start(&mut self, process: usize) {
        self.processes[process].generation += 1;
        self.start_again(process);
    }

    /// Starts a process with its current generation.
    pub(super) fn start_again(&mut self, process: usize) {
        let seed = self.random.next_u64();
        let place = &mut self.processes[process];
        let mut me = info(place.id.0, place.generation, &address(process));
        me.incarnation = place.incarnation;
        place.node = Some(Membership::new(CLUSTER, me, self.config.clone(), seed, Duration::ZERO).unwrap());
        place.started_at = self.now;
        place.paused_until = self.now;
        place.life += 1;
        let life = place.life;
        self.schedule(self.now, Event::Wake { process, life });
    }

    pub(super) fn kill(&mut self, process: usize) {
        self.processes[process].node = None;
    }

    /// Suspends a process. Its events wait until it resumes.
    pub(super) fn pause(&mut self, process: usize, pause: Duration) {
        self.processes[process].paused_until = self.now + pause;
    }

    /// Blocks all connections between two sets of processes, in both directions.
    pub(super) fn separate(&mut self, left: &[usize], right: &[usize]) {
        for &l in left {
            for &r in right {
                self.network.cut.extend([(l, r), (r, l)]);
            }
        }
    }

    pub(super) fn node(&self, process: usize) -> &Membership {
        self.processes[process].node.as_ref().unwrap()
    }

    pub(super) fn liveness(&self, observer: usize, of: usize) -> Option<Liveness> {
        self.node(observer).liveness(self.id(of))
    }

    pub(super) fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.processes.len()).filter(|process| self.processes[*process].node.is_some())
    }

    /// Whether every running node considers every running node alive.
    pub(super) fn all_know_all(&self) -> bool {
        self.running().all(|a| self.running().all(|b| self.liveness(a, b) == Some(Liveness::Alive)))
    }

    /// Whether every running node considers `of` down.
    pub(super) fn down_at_all(&self, of: usize) -> bool {
        self.running().all(|a| a == of || self.liveness(a, of) == Some(Liveness::Down))
    }

    /// Returns the time, the observing process and the member for each `Change::Down` from `since` on.
    pub(super) fn downs_since(&self, since: Duration) -> Vec<(Duration, usize, NodeId)> {
        let down = |(at, process, change): &(Duration, usize, Change)| match change {
            Change::Down(id) if *at >= since => Some((*at, *process, *id)),
            _ => None,
        };
        self.log.iter().filter_map(down).collect()
    }

    pub(super) fn conflicts_seen_by(&self, process: usize) -> usize {
        self.log
            .iter()
            .filter(|(_, s, change)| *s == process && matches!(change, Change::Conflict(_)))
            .count()
    }

    /// Runs until `done` is true, which is checked every 50 ms. Returns how long that took, or `None` after
    /// `limit`.
    pub(super) fn until(&mut self, limit: Duration, done: impl Fn(&World) -> bool) -> Option<Duration> {
        let begin = self.now;
        while !done(self) {
            if self.now - begin > limit {
                return None;
            }
            self.run_for(ms(50));
        }
        Some(self.now - begin)
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(next) = self.queue.first_entry() {
            if next.key().0 > end {
                break;
            }
            let ((at, _), event) = next.remove_entry();
            self.now = at;
            self.handle(event);
        }
        self.now = end;
    }

    fn schedule(&mut self, at: Duration, event: Event) {
        self.sequence += 1;
        self.queue.insert((at, self.sequence), event);
    }

    fn handle(&mut self, event: Event) {
        let (Event::Wake { process, .. } | Event::Arrive { process, .. }) = event;
        if self.processes[process].paused_until > self.now {
            self.schedule(self.processes[process].paused_until, event);
            return;
        }
        let place = &mut self.processes[process];
        let local = self.now - place.started_at;
        let wall_ms = (EPOCH_MS + self.now.as_millis() as u64).saturating_add_signed(place.skew_ms);
        let Some(node) = place.node.as_mut() else { return };
        let mut out = Vec::new();
        let changes = match event {
            Event::Wake { life, .. } => {
                if life != place.life {
                    return;
                }
                let changes = node.tick(local, wall_ms, &mut out);
                let wake = node.next_wake(local).max(ms(1));
                self.schedule(self.now + wake, Event::Wake { process, life });
                changes
            }
            Event::Arrive { gossip, .. } => {
                let changes = node.receive(local, wall_ms, &gossip, &mut out).unwrap();
                assert!(out.len() <= usize::from(!gossip.answer), "an answer is not answered");
                changes
            }
        };
        let now = self.now;
        self.log.extend(changes.into_iter().map(|change| (now, process, change)));
        for (target, gossip) in out {
            self.send(process, &target, gossip);
        }
    }

    fn send(&mut self, from: usize, target: &Target, gossip: Gossip) {
        self.messages += 1;
        self.answers += u64::from(gossip.answer);
        let peer = match target {
            Target::Node(id) => self.node(from).info(*id).unwrap().peer.clone(),
            Target::Address(address) => address.clone(),
        };
        let Some(to) = (0..self.processes.len()).find(|process| address(*process) == peer) else { return };
        let gossip = if self.wire { self.through_bytes(to, gossip) } else { gossip };
        let network = &self.network;
        if network.cut.contains(&(from, to)) || self.random.chance(network.loss_per_mille) {
            return;
        }
        let copies = 1 + u64::from(self.random.chance(network.repeat_per_mille));
        let gossip = Rc::new(gossip);
        let (least, most) = network.delay_ms;
        for _ in 0..copies {
            let delay = ms(least + self.random.below(most - least + 1));
            self.schedule(self.now + delay, Event::Arrive { process: to, gossip: gossip.clone() });
        }
    }

    fn through_bytes(&mut self, to: usize, gossip: Gossip) -> Gossip {
        let bytes = bytes_of(&gossip);
        let at = self.now.as_nanos() as u64;
        self.trace = xxhash_rust::xxh3::xxh3_64_with_seed(&bytes, self.trace ^ at ^ to as u64);
        let Message::Gossip(received) = decode(&bytes).unwrap().message else { panic!("it is no gossip") };
        *received
    }
}

/// Gossip as it is sent.
pub(super) fn bytes_of(gossip: &Gossip) -> Vec<u8> {
    let info = &gossip.from.info;
    let message = Message::Gossip(Box::new(gossip.clone()));
    let mut bytes = Vec::new();
    encode(
        &Envelope {
            cluster: CLUSTER,
            from: info.id,
            reply_to: info.peer.as_str().into(),
            sent_millis: 0,
            message,
        },
        &mut bytes,
    );
    bytes
}
