//! Wrong clocks: the faults, their correction, and what must hold during and after them.

use crate::faults::FaultEnd;
use crate::history::{KeyIndex, Loss, MachineId};
use crate::machine::Machine;
use crate::plan::{Focus, Plan};
use crate::schedule::PATIENCE;
use crate::trace::TraceMode;
use crate::workload::KEYSPACE;
use crate::world::{ScheduledEvent, World};
use esker::Durability;
use esker_cluster::causality::ConflictMode;
use esker_cluster::request::{Level, Operation, Request};
use esker_cluster::store::Change;
use esker_test_depth::by_depth;
use std::time::Duration;

const MINUTE: i64 = 60_000;
const YEAR: i64 = 365 * 24 * 60 * MINUTE;

/// How far clocks jump, either way.
const JUMPS: [i64; 6] = [8_000, 11 * MINUTE, 50 * 60 * MINUTE, YEAR, 10 * YEAR, 40 * YEAR];

/// If clocks differ by more milliseconds than this, one of them disagrees with any time of day.
const DISAGREE: u64 = 7_000;

/// How long the nodes may take to report a wrong clock.
const NOTICE_TIME: Duration = Duration::from_secs(10);

const LONGEST_SLEEP: Duration = Duration::from_secs(8);

/// Machines that start together do so within this time.
const LONGEST_START: Duration = Duration::from_millis(600);

impl World {
    /// Sets the clock of `target`, of most machines or of all wrong for some time.
    pub(crate) fn wrong_clocks(&mut self, target: MachineId, lasting: Duration) {
        let count = self.plan.machines.len();
        let wrong = [1, count / 2 + 1, count][self.random.index(3)];
        let machines: Vec<MachineId> = match self.plan.only_wrong_clock {
            Some(machine) => vec![machine],
            None => (target..target + wrong).map(|id| id % count).collect(),
        };
        self.set_clocks(machines, lasting);
    }

    /// Sets the clocks of these machines wrong, all by the same span.
    fn set_clocks(&mut self, machines: Vec<MachineId>, lasting: Duration) {
        let ahead = JUMPS[self.random.index(JUMPS.len())] * if self.random.chance(500) { 1 } else { -1 };
        self.trace.note(self.now, || format!("the clocks of {machines:?} are {ahead} ms ahead"));
        machines.iter().for_each(|id| self.machines[*id].ahead_millis = ahead);
        // A period is settled only under clocks that are wrong for longer.
        let lasting = if self.random.chance(300) { lasting * 5 } else { lasting };
        self.after(lasting, ScheduledEvent::FaultEnd(FaultEnd::Clocks(machines)));
    }

    /// Lets a machine sleep, unless it does or is down.
    pub(crate) fn sleep(&mut self, target: MachineId) {
        let lasting = self.random.time(Duration::ZERO, LONGEST_SLEEP);
        self.sleep_for(target, lasting);
    }

    /// Returns whether the machine was awake.
    pub(crate) fn sleep_for(&mut self, target: MachineId, lasting: Duration) -> bool {
        let (machine, end) = (&mut self.machines[target], self.now + lasting);
        if machine.process.is_none() || machine.paused_until > self.now {
            return false;
        }
        machine.sleeps.push(self.now..end);
        machine.paused_until = end;
        machine.resumed_at = end;
        // This client is served before the node hears anything.
        self.at(end, ScheduledEvent::Lease(target));
        true
    }

    /// Lets a machine sleep, so that its wall clock is behind afterwards.
    pub(crate) fn freeze(&mut self, target: MachineId) {
        let target = self.plan.only_wrong_clock.unwrap_or(target);
        let lasting = self.random.time(Duration::ZERO, LONGEST_SLEEP);
        if self.sleep_for(target, lasting) {
            self.machines[target].ahead_millis -= lasting.as_millis() as i64;
            self.after(2 * lasting, ScheduledEvent::FaultEnd(FaultEnd::Clocks(vec![target])));
        }
    }

    /// Starts all machines again. Each clock that may be wrong gets an error of its own.
    pub(crate) fn restart_all(&mut self) {
        for machine in 0..self.machines.len() {
            self.crash(machine, Loss::Process);
            let is_wrong = match self.plan.only_wrong_clock {
                Some(only) => machine == only,
                None => self.random.chance(500),
            };
            if is_wrong {
                self.set_clocks(vec![machine], LONGEST_SLEEP);
            }
            let delay = self.random.time(Duration::ZERO, LONGEST_START);
            self.after(delay, ScheduledEvent::Start(machine));
            self.after(delay, ScheduledEvent::Lease(machine));
        }
    }

    /// Checks that every node reports clocks that still disagree, and then corrects them.
    pub(crate) fn correct_clocks(&mut self) {
        let machines = 0..self.plan.machines.len();
        let walls = machines.clone().map(|id| self.machines[id].moment(self.now).wall_millis);
        let spread = walls.clone().max().unwrap_or(0) - walls.min().unwrap_or(0);
        let all_report = |world: &World| {
            machines.clone().all(|id| world.problems_at(id).iter().any(|problem| problem.kind == "clock"))
        };
        if spread > DISAGREE && !self.run_until(self.now + NOTICE_TIME, all_report) {
            self.violated("what is wrong is reported", format!("the clocks differ by {spread} ms"));
        }
        for machine in &mut self.machines {
            (machine.plan.skew_millis, machine.ahead_millis) = (machine.plan.skew_millis % 1000, 0);
        }
    }

    /// The latest time that two clocks have shown. One alone must not remove a value.
    pub(crate) fn shown_by_two(&self) -> u64 {
        let mut shown: Vec<u64> = self.machines.iter().map(|machine| machine.shown_millis.get()).collect();
        shown.sort_unstable();
        shown[shown.len() - 2]
    }
}

/// Three machines with last-write-wins, and no faults but those of a test.
struct Trial(World);

impl Trial {
    fn new(seed: u64) -> Trial {
        let plan = Plan { mode: ConflictMode::LastWriteWins, hot_keys: 5, ..Plan::calm(seed, 3) };
        let mut trial = Trial(World::new(plan, TraceMode::Nothing));
        assert!(trial.0.form(), "no cluster forms");
        trial.write(0, 0, Change::Delete);
        trial.wait(3);
        trial
    }

    fn wait(&mut self, seconds: u64) {
        self.0.run_until(self.0.now + Duration::from_secs(seconds), |_| false);
    }

    fn ask(&mut self, machine: MachineId, key: KeyIndex, operation: Operation) {
        let (level, durability, timeout) = (Level::Quorum, Durability::Synced, Duration::from_secs(5));
        let request = Request { keyspace: KEYSPACE, operation, level, sloppy: false, durability, timeout };
        let op = self.0.clients.extra_op();
        self.0.ask(None, op, key, machine, request);
        self.0.run_until(self.0.now + PATIENCE, |world| world.requests.is_over(op));
    }

    fn write(&mut self, machine: MachineId, key: KeyIndex, change: Change) {
        self.ask(
            machine,
            key,
            Operation::Write { key: self.0.clients.keys()[key].clone(), change, context: None },
        );
        assert!(self.0.history.writes.values().all(|write| write.acknowledged().is_some()));
    }

    fn put(&mut self, machine: MachineId, key: KeyIndex, seconds: Option<u64>) {
        let expires_at =
            seconds.map(|seconds| self.0.machines[machine].time_of_day(self.0.now) + seconds * 1000);
        let value = format!("{:?}", self.0.now).into_bytes().into();
        self.write(machine, key, Change::Put { value, expires_at });
    }

    fn has(&mut self, machine: MachineId, key: KeyIndex) -> bool {
        self.ask(machine, key, Operation::Get { key: self.0.clients.keys()[key].clone(), context: None });
        !self.0.history.reads.last().unwrap().found().unwrap().versions.is_empty()
    }

    fn takes_space(&self, key: KeyIndex) -> bool {
        self.0.machines.iter().for_each(Machine::compact);
        self.0.machines.iter().any(|machine| machine.has_record(&self.0.clients.keys()[key]))
    }

    /// Machine 2 misses a value, and deletes its key seconds later.
    fn write_concurrently(&mut self, key: KeyIndex) {
        self.0.crash(2, Loss::Process);
        (0..3).for_each(|_| self.put(0, key, None));
        self.0.crash(0, Loss::Process);
        self.wait(3);
        self.0.start(2);
        self.wait(3);
        self.write(2, key, Change::Delete);
        self.0.start(0);
        self.wait(3);
    }
}

#[test]
fn one_wrong_clock_neither_sets_nor_judges_expiries() {
    for ahead in [11 * MINUTE, -10 * YEAR] {
        let mut trial = Trial::new(1);
        trial.put(1, 0, Some(5));
        trial.0.machines[0].ahead_millis = ahead;
        trial.put(0, 1, Some(5));
        assert!(trial.has(0, 0) && trial.has(1, 1), "{ahead}");
        trial.wait(6);
        assert!(!trial.has(0, 0) && !trial.has(1, 1), "{ahead}");
    }
}

#[test]
fn everything_is_right_again_once_the_clocks_are() {
    let [overwritten, deleted, brief, lasting, earlier] = [0, 1, 2, 3, 4];
    let jumps = by_depth(&JUMPS[4..5], &JUMPS[..]).iter().flat_map(|jump| [*jump, -jump]);
    for (seed, (ahead, wrong)) in (1..).zip(jumps.flat_map(|ahead| [(ahead, 1), (ahead, 2), (ahead, 3)])) {
        println!("{wrong} clocks are {ahead} ms ahead");
        let mut trial = Trial::new(seed);
        trial.put(0, earlier, Some(600));
        trial.0.machines[..wrong].iter_mut().for_each(|machine| machine.ahead_millis = ahead);
        trial.wait(30);
        trial.put(0, overwritten, None);
        trial.write(0, deleted, Change::Delete);
        trial.0.correct_clocks();
        trial.wait(2);
        trial.put(1, brief, Some(20));
        trial.put(1, lasting, Some(600));
        trial.write_concurrently(overwritten);
        assert!(!trial.has(1, overwritten), "the older write has won");
        trial.wait(30);
        (0..3).for_each(|machine| trial.0.crash(machine, Loss::Power));
        (0..3).for_each(|machine| trial.0.start(machine));
        trial.wait(30);
        assert!([overwritten, deleted, brief].iter().all(|key| !trial.takes_space(*key)));
        assert!(trial.has(2, lasting), "a value has ended before its time");
        let all_showed_its_expiry = wrong == 3 && ahead > 10 * MINUTE;
        assert!(trial.has(2, earlier) || all_showed_its_expiry);
        trial.0.end_problems();
        assert_eq!(trial.0.history.seen, []);
    }
}

#[test]
fn clocks_jump_beside_other_faults() {
    crate::changes_lose_nothing(Focus::Clocks, crate::PLAIN / 20, &[]);
}
