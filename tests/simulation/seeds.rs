//! Runs many seeds on all processors. Each schedule runs on one thread.

use crate::checkers::endings::endings;
use crate::history::{Acknowledged, History, Outcome, Violation};
use crate::plan::Plan;
use crate::schedule::{ScheduleResult, run};
use crate::trace::TraceMode;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::Instant;

/// The results of many seeds.
pub(crate) struct Report {
    pub(crate) schedules: u64,
    pub(crate) event_counts: EventCounts,
    /// The seeds that failed, with their violations.
    pub(crate) failing: BTreeMap<u64, Vec<Violation>>,
    pub(crate) began: Instant,
}

impl Report {
    /// Adds a result of [`run_seed`].
    pub(crate) fn add(&mut self, seed: u64, (violations, counts): (Vec<Violation>, EventCounts)) {
        self.schedules += 1;
        self.event_counts.add(counts);
        if !violations.is_empty() {
            self.failing.insert(seed, violations);
        }
    }
}

/// Counts events, which reveals a run in which little happened.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventCounts {
    pub(crate) events: u64,
    pub(crate) faults: u64,
    pub(crate) reads: u64,
    pub(crate) acknowledged: u64,
    pub(crate) rejected: u64,
    pub(crate) unknown: u64,
    /// Reads that were rejected or not answered.
    pub(crate) failed_reads: u64,
    /// The number of clears.
    pub(crate) clears: u64,
    /// How many replicas had nothing left of a deleted key in the end, added up over all keys.
    pub(crate) removed: u64,
    /// How often a machine left the cluster and joined again.
    pub(crate) leaves: u64,
    /// How often a change of the number of copies ended.
    pub(crate) resizes: u64,
    /// How often changes of the shape ended in each way, and how many faults there were in each phase.
    pub(crate) changes: BTreeMap<String, u64>,
}

impl EventCounts {
    fn of(ended: &ScheduleResult) -> EventCounts {
        let History { writes, reads, clears, .. } = &ended.history;
        let count = |is_it: fn(&Outcome<Acknowledged>) -> bool| {
            writes.values().filter(|write| is_it(&write.outcome)).count() as u64
        };
        let found = reads.iter().filter(|read| read.found().is_some()).count() as u64;
        let mut changes = BTreeMap::new();
        let faults = ended.history.disturbed.iter().map(|phase| format!("faults in {phase}"));
        let warned = ended.history.was_warned.then(|| "an operator accepted a loss".to_owned());
        let upkeep = ended.history.upkeep.iter().map(|what| what.to_string());
        for what in endings(&ended.history).into_iter().flatten().chain(faults).chain(warned).chain(upkeep) {
            *changes.entry(what).or_default() += 1;
        }
        changes
            .extend(ended.history.transcript.counts.iter().map(|(what, count)| (what.to_string(), *count)));
        let mut counts = EventCounts {
            events: ended.events,
            faults: ended.faults,
            reads: found,
            acknowledged: count(|outcome| matches!(outcome, Outcome::Done(_))),
            rejected: count(|outcome| matches!(outcome, Outcome::Refused(_))),
            unknown: count(|outcome| matches!(outcome, Outcome::Unknown(_))),
            failed_reads: reads.len() as u64 - found,
            clears: clears.iter().filter(|clear| clear.outcome == Outcome::Done(())).count() as u64,
            removed: ended.history.removed,
            leaves: ended.history.leaves,
            resizes: ended.history.resizes,
            changes,
        };
        if let Some(atomic) = &ended.history.atomic {
            counts.reads = atomic.count(|call| call.ended.is_some() && call.wrote.is_empty());
            counts.acknowledged = atomic.count(|call| call.ended.is_some() && !call.wrote.is_empty());
            counts.unknown = atomic.count(|call| call.ended.is_none() && !call.wrote.is_empty());
            counts.rejected = atomic.rejected;
        }
        counts
    }

    /// Whether this one of the `changes` has occurred.
    pub(crate) fn has(&self, event: &str) -> bool {
        self.changes.get(event).is_some_and(|count| *count > 0)
    }

    fn add(&mut self, other: EventCounts) {
        self.events += other.events;
        self.faults += other.faults;
        self.reads += other.reads;
        self.acknowledged += other.acknowledged;
        self.rejected += other.rejected;
        self.unknown += other.unknown;
        self.failed_reads += other.failed_reads;
        self.clears += other.clears;
        self.removed += other.removed;
        self.leaves += other.leaves;
        self.resizes += other.resizes;
        for (what, count) in other.changes {
            *self.changes.entry(what).or_default() += count;
        }
    }
}

/// A number from an environment variable.
pub(crate) fn from_environment(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    match text.parse() {
        Ok(number) => Some(number),
        Err(_) => panic!("`{name}={text}`: give a number"),
    }
}

/// Runs a schedule. A panic counts as a violation.
pub(crate) fn run_seed(plan: Plan) -> (Vec<Violation>, EventCounts) {
    let ended: Result<ScheduleResult, _> = catch_unwind(AssertUnwindSafe(|| run(plan, TraceMode::Nothing)));
    match ended {
        Ok(ended) => {
            let event_counts = EventCounts::of(&ended);
            (ended.violations, event_counts)
        }
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let what =
                text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned();
            (vec![Violation { checker: "nothing panics", what }], EventCounts::default())
        }
    }
}

/// Runs `count` seeds from `first` on.
pub(crate) fn run_many(first: u64, count: u64, plan_of: impl Fn(u64) -> Plan + Sync) -> Report {
    run_all(first..first + count, plan_of)
}

/// Runs seeds until `seeds` ends. It takes each seed only when a processor is free.
pub(crate) fn run_all(
    seeds: impl Iterator<Item = u64> + Send,
    plan_of: impl Fn(u64) -> Plan + Sync,
) -> Report {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let seeds = Mutex::new(seeds);
    let next = || seeds.lock().unwrap().next();
    let report = Mutex::new(Report {
        schedules: 0,
        event_counts: EventCounts::default(),
        failing: BTreeMap::new(),
        began: Instant::now(),
    });
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let result = run_seed(plan_of(seed));
                    report.lock().unwrap().add(seed, result);
                }
            });
        }
    });
    report.into_inner().unwrap()
}
