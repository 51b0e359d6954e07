//! Leases: values that expire, each under a key of its own, beside the workload.
//!
//! In schedules with leases, one machine has a clock that may be wrong in any way, and all may sleep. No
//! acknowledged lease may end early by the simulation's time, whichever nodes have set and judged it.

use crate::history::{Loss, MachineId, OpId};
use crate::plan::{FaultKind, Focus, Plan};
use crate::random::Random;
use crate::trace::TraceMode;
use crate::workload::KEYSPACE;
use crate::world::{ScheduledEvent, World};
use esker::{Durability, Slice};
use esker_cluster::causality::ConflictMode;
use esker_cluster::request::{Level, Operation, Request, Response};
use esker_cluster::store::Change;
use esker_cluster::{Event, RequestId};
use std::collections::BTreeMap;
use std::time::Duration;

const ENDS_IN_TIME: &str = "no value ends early";

/// The error that the manual allows.
const TOLERANCE: Duration = Duration::from_millis(3_500);

const SHORTEST: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(9);

/// The longest pause between two leases.
const PAUSE: Duration = Duration::from_millis(300);

/// The faults that lose no acknowledged write, with their frequencies.
const FAULTS: &[(FaultKind, u32)] = &[
    (FaultKind::Sleep, 6),
    (FaultKind::Freeze, 6),
    (FaultKind::RestartOfAll, 4),
    (FaultKind::WrongClock, 4),
    (FaultKind::ClockJump, 2),
    (FaultKind::Kill, 4),
    (FaultKind::Isolate, 2),
    (FaultKind::CutOneWay, 2),
    (FaultKind::SlowLinks, 1),
    (FaultKind::Pause, 1),
];

#[derive(Clone, Debug)]
struct Lease {
    key: Slice,
    /// When it ends, by the simulation's time.
    end: Duration,
    /// The machine that has set it.
    machine: MachineId,
}

#[derive(Debug)]
enum Question {
    Take(Lease),
    Look(Lease),
}

/// The leases of a schedule.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    open: BTreeMap<OpId, Question>,
    /// The one that was acknowledged last.
    latest: Option<Lease>,
}

/// A plan in which only one clock is ever wrong.
pub(crate) fn plan(seed: u64) -> Plan {
    let mut random = Random::new(!seed);
    let mut plan = Plan::with(seed, Focus::Clocks, None);
    let suspect = random.index(plan.machines.len());
    for (id, machine) in plan.machines.iter_mut().enumerate() {
        if id != suspect {
            machine.skew_millis %= 20;
        }
    }
    if random.chance(500) {
        plan.mode = ConflictMode::Linearizable;
        plan.chainers = 0;
    }
    Plan {
        only_wrong_clock: Some(suspect),
        faults: FAULTS.to_vec(),
        fault_every: plan.fault_every * 2,
        ..plan
    }
}

impl World {
    /// Lets a client of any machine take a lease, and schedules the next.
    pub(crate) fn next_lease(&mut self) {
        if self.busy {
            let machine = self.random.index(self.machines.len());
            self.after(Duration::ZERO, ScheduledEvent::Lease(machine));
            let pause = self.random.time(Duration::ZERO, PAUSE);
            self.after(pause, ScheduledEvent::NextLease);
        }
    }

    /// Takes a lease through `machine`, as a server would, and looks at the latest one there.
    pub(crate) fn use_leases(&mut self, machine: MachineId) {
        self.use_leases_at(machine, Level::Quorum);
    }

    /// The same with a lease that is taken at `level`. A quorum may miss it until all replicas have it.
    fn use_leases_at(&mut self, machine: MachineId, level: Level) {
        if self.plan.only_wrong_clock.is_none() || !self.machines[machine].is_ready() {
            return;
        }
        if let Some(now_millis) = self.machines[machine].known_time(self.now) {
            let lasting = self.random.time(SHORTEST, LONGEST);
            let key = Slice::from(format!("lease/{}", self.clients.extra_op()).into_bytes());
            let expires_at = Some(now_millis + lasting.as_millis() as u64);
            let change = Change::Put { value: "mine".into(), expires_at };
            let operation = Operation::Write { key: key.clone(), change, context: None };
            let lease = Lease { key, end: self.now + lasting, machine };
            self.ask_about_lease(machine, operation, level, Question::Take(lease));
        }
        if let Some(lease) = self.leases.latest.clone() {
            let operation = Operation::Get { key: lease.key.clone(), context: None };
            self.ask_about_lease(machine, operation, Level::Quorum, Question::Look(lease));
        }
    }

    fn ask_about_lease(
        &mut self,
        machine: MachineId,
        operation: Operation,
        level: Level,
        question: Question,
    ) {
        let op = self.clients.extra_op();
        self.trace.note(self.now, || format!("machine {machine} is asked {op} {question:?}"));
        self.leases.open.insert(op, question);
        let request = Request {
            keyspace: KEYSPACE,
            operation,
            level,
            sloppy: false,
            durability: Durability::Synced,
            timeout: Duration::from_secs(2),
        };
        self.step(machine, self.machines[machine].life, Event::Request { id: RequestId(op), request });
    }

    /// Handles an answer about a lease. Returns any other.
    pub(crate) fn answer_lease(
        &mut self,
        machine: MachineId,
        op: OpId,
        response: Response,
    ) -> Option<Response> {
        let Some(question) = self.leases.open.remove(&op) else { return Some(response) };
        match (question, response) {
            (Question::Take(lease), Response::Written { .. }) => self.leases.latest = Some(lease),
            (Question::Look(lease), Response::Found { versions, .. })
                if versions.is_empty() && self.now + TOLERANCE < lease.end =>
            {
                let (left, setter) = (lease.end - self.now, lease.machine);
                let what =
                    format!("machine {machine} misses a lease of machine {setter} that has {left:?} left");
                self.violated(ENDS_IN_TIME, what);
            }
            _ => {}
        }
        None
    }
}

#[test]
fn no_lease_ends_early_by_one_clock_or_a_sleep() {
    crate::all_pass_until(plan, crate::PLAIN / 4, |counts| counts.acknowledged > 0);
}

/// Lets `fault` strike machine 0 of three, and clients take leases through all of them afterwards.
fn leases_outlast(fault: impl Fn(&mut World)) {
    for mode in [ConflictMode::Causal, ConflictMode::Linearizable] {
        let plan = Plan { mode, only_wrong_clock: Some(0), ..Plan::calm(1, 3) };
        let mut world = World::new(plan, TraceMode::Nothing);
        assert!(world.form(), "no cluster forms");
        let take_turns = |world: &mut World| {
            for machine in [1, 2, 0].repeat(4) {
                world.run_until(world.now + PAUSE, |_| false);
                world.use_leases(machine);
            }
            world.run_until(world.now + PAUSE, |_| false);
        };
        take_turns(&mut world);
        fault(&mut world);
        let ended = world.now;
        take_turns(&mut world);
        assert_eq!(world.history.seen, [], "{mode:?}");
        let latest = world.leases.latest.unwrap();
        assert!(latest.machine == 0 && latest.end > ended + SHORTEST, "{mode:?}: the machine sets no expiry");
    }
}

#[test]
fn a_machine_that_wakes_grants_no_lease_that_has_ended() {
    const SLEEP: Duration = Duration::from_secs(20);
    for missed_millis in [0, SLEEP.as_millis() as i64] {
        leases_outlast(|world| {
            // Nothing that the others have sent meanwhile tells it the time.
            (1..3).for_each(|other| world.network.cut(other, 0));
            world.sleep_for(0, SLEEP);
            world.machines[0].ahead_millis = -missed_millis;
            world.run_until(world.now + SLEEP, |_| false);
            world.network.heal();
        });
    }
}

#[test]
fn a_machine_whose_clocks_stood_still_grants_no_lease_alone() {
    const SLEEP: Duration = Duration::from_secs(20);
    leases_outlast(|world| {
        (1..3).for_each(|other| world.network.cut(other, 0));
        world.sleep_for(0, SLEEP);
        world.machines[0].ahead_millis = -(SLEEP.as_millis() as i64);
        world.run_until(world.now + SLEEP, |_| false);
        world.network.heal();
        world.leases.latest = None;
        world.use_leases_at(0, Level::One);
        world.run_until(world.now + PAUSE, |_| false);
        assert!(world.leases.latest.is_none(), "the lease had ended before it was granted");

        world.run_until(world.now + SLEEP, |_| false);
        world.use_leases_at(0, Level::One);
        world.run_until(world.now + PAUSE, |_| false);
        assert!(world.leases.latest.is_some(), "the machine knows the time again, and grants no lease");
    });
}

#[test]
fn a_wrong_clock_that_starts_first_ends_no_lease() {
    for ahead_millis in [60_000, -60_000] {
        leases_outlast(|world| {
            (0..3).for_each(|machine| world.crash(machine, Loss::Process));
            world.machines[0].ahead_millis = ahead_millis;
            world.start(0);
            world.use_leases(0);
            world.start(1);
            world.run_until(world.now + PAUSE, |_| false);
            // The two clocks differ, so both nodes give up their search, and must judge without the time.
            for machine in [1, 0].repeat(3) {
                world.use_leases(machine);
                world.run_until(world.now + PAUSE, |_| false);
            }
            world.start(2);
        });
    }
}
