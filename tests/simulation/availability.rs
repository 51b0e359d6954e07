//! Bounds what clients notice when a node dies, stops or is slow under a steady load, in counts and in
//! simulated time.
//!
//! Requests go to the other nodes at fixed times, whatever has become of earlier ones, and none is repeated.
//! So a failure or a wait cannot hide. The suite `cluster` runs the same load on real processes.

use crate::history::{Loss, MachineId};
use crate::plan::Plan;
use crate::trace::TraceMode;
use crate::workload::KEYSPACE;
use crate::world::World;
use esker::Durability;
use esker_cluster::Event;
use esker_cluster::causality::ConflictMode;
use esker_cluster::request::{Level, Operation, Request};
use esker_cluster::store::Change;
use esker_test_depth::by_depth;
use std::time::Duration;

const KEYS: usize = 200;

/// The time between two requests.
const INTERVAL: Duration = Duration::from_millis(5);

/// The server's default.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long the load runs before the fault, and after it. The others count the node as down well within that.
const BEFORE: Duration = Duration::from_secs(2);
const AFTER: Duration = Duration::from_secs(10);

/// The longest time without a success, and the longest that a successful request may take.
const MAX_GAP: Duration = Duration::from_millis(500);

/// A write that was forwarded to a node just before its death has an unknown outcome. It cannot be sent
/// again, or it might happen twice. The load has at most this many writes under way.
const MAX_FAILURES: usize = 1;

/// A cluster without other faults, of which one machine is going to fail.
struct Trial {
    world: World,
    victim: MachineId,
    interval: Duration,
}

/// What became of the requests from some time on.
struct Seen {
    /// When each successful request was sent and answered.
    successes: Vec<(Duration, Duration)>,
    failures: Vec<String>,
}

impl Trial {
    fn new(seed: u64, machines: usize) -> Trial {
        Trial::in_mode(seed, machines, [ConflictMode::Causal, ConflictMode::LastWriteWins][seed as usize % 2])
    }

    fn in_mode(seed: u64, machines: usize, mode: ConflictMode) -> Trial {
        let plan = Plan { mode, hot_keys: KEYS, ..Plan::calm(seed, machines) };
        let mut trial = Trial {
            world: World::new(plan, TraceMode::Nothing),
            victim: seed as usize % machines,
            interval: INTERVAL,
        };
        // The plain history has the time and the outcome of each request, in every mode.
        trial.world.history.atomic = None;
        assert!(trial.world.form(), "seed {seed}: no cluster forms");
        trial.load(BEFORE, true);
        trial
    }

    /// Sends requests for so long. Returns when it began.
    fn load(&mut self, lasting: Duration, has_writes: bool) -> Duration {
        let world = &mut self.world;
        let began = world.now;
        let others = Vec::from_iter((0..world.machines.len()).filter(|machine| *machine != self.victim));
        while world.now < began + lasting {
            world.run_until(world.now + self.interval, |_| false);
            let op = world.clients.extra_op();
            let index = world.random.index(KEYS);
            let key = world.clients.keys()[index].clone();
            let operation = if has_writes && op.is_multiple_of(2) {
                let change = Change::Put { value: op.to_le_bytes().to_vec().into(), expires_at: None };
                Operation::Write { key, change, context: None }
            } else {
                Operation::Get { key, context: None }
            };
            let request = Request {
                keyspace: KEYSPACE,
                operation,
                level: Level::Quorum,
                sloppy: false,
                durability: Durability::Synced,
                timeout: TIMEOUT,
            };
            let machine = others[world.random.index(others.len())];
            world.ask(None, op, index, machine, request);
        }
        began
    }

    /// The problems that the other machines report.
    fn problems(&self) -> Vec<&'static str> {
        let others = self.world.machines.iter().filter(|machine| machine.id != self.victim);
        let problems =
            others.flat_map(|machine| machine.process.as_ref().unwrap().node.problems(Level::Quorum));
        problems.map(|problem| problem.kind).collect()
    }

    /// The number of requests that were forwarded to the victim.
    fn victims_requests(&self) -> u64 {
        self.world.machines[self.victim].process.as_ref().unwrap().node.status().counters.requests
    }

    /// A percentile of the times that the writes since `since` have taken.
    fn write_latency(&mut self, since: Duration, percentile: usize) -> Duration {
        self.world.run_until(self.world.now + 2 * TIMEOUT, |world| world.requests.are_all_over());
        let writes = self.world.history.writes.values().filter(|write| write.call > since);
        let successes = writes.filter_map(|write| Some((write.call, write.ret?))).collect();
        Seen { successes, failures: Vec::new() }.latency(percentile)
    }

    /// Waits for all answers.
    fn seen_since(&mut self, since: Duration) -> Seen {
        self.world.run_until(self.world.now + 2 * TIMEOUT, |world| world.requests.are_all_over());
        let history = &self.world.history;
        assert_eq!(history.seen, []);
        let mut seen = Seen { successes: Vec::new(), failures: Vec::new() };
        for write in history.writes.values().filter(|write| write.call > since) {
            match write.acknowledged().and(write.ret) {
                Some(ret) => seen.successes.push((write.call, ret)),
                None => seen.failures.push(format!("{write:?}")),
            }
        }
        for read in history.reads.iter().filter(|read| read.call > since) {
            match read.found().and(read.ret) {
                Some(ret) => seen.successes.push((read.call, ret)),
                None => seen.failures.push(format!("{read:?}")),
            }
        }
        seen
    }
}

impl Seen {
    fn latency(&self, percentile: usize) -> Duration {
        let mut latencies = Vec::from_iter(self.successes.iter().map(|&(call, ret)| ret - call));
        latencies.sort_unstable();
        latencies[(latencies.len() - 1) * percentile / 100]
    }

    #[track_caller]
    fn check(&self, seed: u64, max_failures: usize) {
        let failed = self.failures.len();
        assert!(failed <= max_failures, "seed {seed}: {failed} requests failed, first {}", self.failures[0]);
        let mut answers = Vec::from_iter(self.successes.iter().map(|&(_, ret)| ret));
        answers.sort_unstable();
        let gap = answers.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
        let slowest = self.latency(100);
        println!(
            "seed {seed}: {} succeeded, {failed} failed; longest gap {gap:?}, slowest {slowest:?}",
            answers.len()
        );
        assert!(gap <= MAX_GAP && slowest <= MAX_GAP, "seed {seed}");
    }
}

#[test]
fn a_killed_node_fails_only_the_writes_that_it_had() {
    for seed in 0..by_depth(2, 10) {
        let mut trial = Trial::new(seed, 5);
        let began = trial.load(BEFORE, true);
        trial.world.crash(trial.victim, Loss::Process);
        trial.load(AFTER, true);
        trial.seen_since(began).check(seed, MAX_FAILURES);
    }
}

#[test]
fn a_stopped_node_fails_no_read_and_delays_few() {
    // Each of the three nodes stops once, because the others may not be reading from it.
    for seed in 0..by_depth(3, 6) {
        let mut trial = Trial::new(seed, 3);
        let began = trial.load(BEFORE, false);
        let healthy = trial.seen_since(began).latency(99);
        trial.world.machines[trial.victim].paused_until = Duration::MAX;
        let stopped = trial.load(AFTER, false);
        trial.seen_since(began).check(seed, 0);
        let beside = trial.seen_since(stopped).latency(99);
        println!("seed {seed}: p99 {healthy:?} before, {beside:?} after");
        assert!(beside <= 2 * healthy, "seed {seed}");
    }
}

#[test]
fn a_slow_node_is_avoided_and_reported_until_it_has_recovered() {
    /// Less than gossip and the load need. Only links to the victim are slow, so it never counts as down.
    const RATE: u32 = 1_000;
    /// The time in which the backlog builds up and all nodes notice it.
    const NOTICED_WITHIN: Duration = Duration::from_secs(5);
    /// The writes that the victim gets in four seconds: a third of 25 a second.
    const MAX_EARLY_FAILURES: usize = 33;

    let kinds = [(3, ConflictMode::Linearizable), (5, ConflictMode::Causal), (5, ConflictMode::Linearizable)];
    for (seed, (machines, mode)) in (0..by_depth(2, 6)).zip(kinds.into_iter().cycle()) {
        let mut trial = Trial { interval: 4 * INTERVAL, ..Trial::in_mode(seed, machines, mode) };
        (0..machines).for_each(|other| trial.world.network.throttle(other, trial.victim, RATE));
        let slowed = trial.load(NOTICED_WITHIN, true);
        let noticed = trial.load(AFTER, true);
        assert_eq!(trial.problems(), vec!["node_slow"; machines - 1], "seed {seed}");

        trial.world.network.heal();
        trial.load(AFTER, true);
        let forwarded = trial.victims_requests();
        trial.load(AFTER, true);
        assert_eq!(trial.problems(), [""; 0], "seed {seed}");
        // In other modes, a node takes whichever replica has answered fastest.
        assert!(mode != ConflictMode::Linearizable || trial.victims_requests() > forwarded, "seed {seed}");
        trial.seen_since(noticed).check(seed, 0);
        let failed = trial.seen_since(slowed).failures.len();
        assert!(failed <= MAX_EARLY_FAILURES, "seed {seed}: {failed} requests failed");
    }
}

#[test]
fn a_slow_disk_delays_no_linearizable_write_through_other_nodes() {
    /// A sync then takes 30 to 600 ms, too short for its node to count as slow. Other calls take up to 40 ms.
    const SLOWNESS: u32 = 200;
    /// The time in which the node measures its disk, and the others hear of it.
    const NOTICED_WITHIN: Duration = Duration::from_secs(3);
    /// Two calls to the disk, with their answers. Until then, the node still proposes.
    const WITHOUT_SYNC: Duration = Duration::from_millis(130);

    for seed in 0..by_depth(1, 6) {
        let mut trial =
            Trial { interval: 4 * INTERVAL, ..Trial::in_mode(seed, 3, ConflictMode::Linearizable) };
        let began = trial.load(BEFORE, true);
        let healthy = trial.write_latency(began, 100);
        trial.world.machines[trial.victim].slowness = SLOWNESS;
        let slowed = trial.load(NOTICED_WITHIN, true);
        let at_first = trial.write_latency(slowed, 90);
        let noticed = trial.load(AFTER, true);
        let later = trial.write_latency(noticed, 100);
        println!(
            "seed {seed}: longest {healthy:?} before, p90 {at_first:?} at first, longest {later:?} later"
        );
        assert!(at_first <= WITHOUT_SYNC && later <= 2 * healthy, "seed {seed}");

        trial.world.machines[trial.victim].slowness = 1;
        trial.load(2 * NOTICED_WITHIN, true);
        let forwarded = trial.victims_requests();
        trial.load(BEFORE, true);
        assert!(trial.victims_requests() > forwarded, "seed {seed}");
        assert_eq!(trial.seen_since(began).failures, [""; 0], "seed {seed}");
    }
}

#[test]
fn a_switch_of_mode_is_taken_back_if_a_node_stays_down() {
    // The victim is the leader in the first run.
    for seed in 0..2 {
        let mut trial = Trial::in_mode(seed, 3, ConflictMode::Causal);
        let (world, mode) = (&mut trial.world, Some(ConflictMode::Linearizable));
        let is_paused = |world: &World| world.known_at(2).unwrap().1.resize.is_some();
        world.command(2, Event::ChangeKeyspace { name: "default".to_owned(), mode, replicas: None });
        assert!(world.run_until(world.now + AFTER, is_paused));
        world.crash(trial.victim, Loss::Process);
        assert!(world.run_until(world.now + 2 * AFTER, |world| !is_paused(world)), "seed {seed}");
        assert_eq!(world.known_at(2).unwrap().1.keyspaces[0].mode, ConflictMode::Causal);
        let began = trial.load(BEFORE, true);
        trial.seen_since(began).check(seed, 0);
    }
}
