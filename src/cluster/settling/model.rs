//! A model of settling, for one key on a few replicas. The model checker tries all orders of its steps.
//!
//! A write begins on one replica, and copies bring it to the others in any order. A copy may also arrive very late, like a hint that
//! waited for weeks, or bring back an old state, like a restored backup. Compaction drops what the watermark allows.

use crate::causality::{
    Actor, ConflictMode, Context, Dot, MILLIS_SHIFT, Period, Periods, Sibling, SiblingSet,
};
use stateright::{Checker as _, Model, Property};
use std::hash::{Hash, Hasher};

/// Each period is one millisecond long.
const PERIODS: Periods = Periods { log2_millis: 0 };

/// The size of the model, and the rules that are in force.
#[derive(Clone, Copy)]
struct Settling {
    replicas: usize,
    writes: usize,
    last_period: u32,
    /// Whether a replica that promised a period stops creating writes from before that period.
    keeps_promises: bool,
    /// Whether replicas must verify a period before it counts as settled.
    verifies: bool,
}

/// The sibling set of the key, on a replica or in an old copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Record(SiblingSet);

impl Hash for Record {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.clock().hash(state);
        self.0.siblings().iter().for_each(|sibling| (sibling.dot, sibling.is_tombstone()).hash(state));
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Replica {
    record: Record,
    promised: Period,
    verified: Period,
    settled: Period,
    /// The period that is being verified, and the replicas that were compared for it.
    verifying: Option<(Period, Vec<usize>)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    now: Period,
    replicas: Vec<Replica>,
    /// An earlier copy of a replica's record.
    old: Option<Record>,
    /// All writes so far, each with `true` for a put or `false` for a delete.
    writes: Vec<(Dot, bool)>,
    /// The writes that a later one has replaced.
    replaced: Vec<Dot>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    NextPeriod,
    Put(usize),
    Delete(usize),
    Copy { from: usize, to: usize },
    KeepCopy(usize),
    RestoreCopy(usize),
    Promise(usize),
    Verify(usize),
    Compare { replica: usize, other: usize },
    Settle(usize),
    Compact(usize),
}

impl Replica {
    fn watermark(&self) -> Period {
        self.verified.min(self.settled)
    }

    /// What a reader of this replica sees.
    fn read(&self) -> SiblingSet {
        let (mut set, watermark) = (self.record.0.clone(), self.watermark());
        let has_ended = |sibling: &Sibling| {
            let end = PERIODS.first_after_end(sibling.dot, sibling.is_tombstone(), None);
            end.is_some_and(|end| end <= watermark)
        };
        set.raise_watermark(PERIODS.watermark(watermark), has_ended);
        set
    }

    fn join(&mut self, other: &SiblingSet) {
        let mut set = self.read();
        set.join(other, ConflictMode::Causal);
        self.record = Record(set);
    }
}

impl State {
    /// Returns the join of the sibling sets of all replicas. Leaves out the old copy.
    fn everything(&self) -> SiblingSet {
        let mut all = SiblingSet::new();
        for replica in &self.replicas {
            all.join(&replica.read(), ConflictMode::Causal);
        }
        all
    }

    fn write(&mut self, at: usize, is_value: bool, keeps_promises: bool) {
        let replica = &mut self.replicas[at];
        let (mut set, actor) = (replica.read(), Actor(at as u64 + 1));
        let floor = if keeps_promises { replica.promised.max(replica.settled) } else { Period::default() };
        // Simulate clock skew: the clock of replica `at` is `at` periods behind.
        let clock = u64::from(self.now.0.saturating_sub(at as u32)) << MILLIS_SHIFT;
        // The new counter is above this replica's own last counter. It ignores the counters of other replicas.
        let last = self.writes.iter().filter(|(dot, _)| dot.actor == actor).map(|(dot, _)| dot.counter).max();
        let counter = clock.max(PERIODS.watermark(floor)).max(last.unwrap_or(0)) + 1;
        let dot = Dot { actor, counter };
        if set.clock().covers(dot) {
            // Without promises, the watermark may cover a new write.
            set = SiblingSet::new();
        }
        let sibling = if is_value { Sibling::value(dot, "v".into(), None) } else { Sibling::tombstone(dot) };
        self.replaced.extend(set.siblings().iter().map(|sibling| sibling.dot));
        let seen = Context::from(set.clock().clone());
        set.put(&seen, sibling, ConflictMode::Causal);
        replica.record = Record(set);
        self.writes.push((dot, is_value));
    }
}

impl Model for Settling {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State { replicas: vec![Replica::default(); self.replicas], ..State::default() }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.now.0 < self.last_period {
            steps.push(Step::NextPeriod);
        }
        for at in 0..self.replicas {
            if state.writes.len() < self.writes {
                steps.extend([Step::Put(at), Step::Delete(at)]);
            }
            steps.extend([Step::KeepCopy(at), Step::RestoreCopy(at), Step::Promise(at), Step::Verify(at)]);
            steps.extend([Step::Settle(at), Step::Compact(at)]);
            for other in (0..self.replicas).filter(|other| *other != at) {
                steps.extend([Step::Copy { from: at, to: other }, Step::Compare { replica: at, other }]);
            }
        }
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = before.clone();
        match step {
            Step::NextPeriod => state.now.0 += 1,
            Step::Put(at) => state.write(at, true, self.keeps_promises),
            Step::Delete(at) => state.write(at, false, self.keeps_promises),
            Step::Copy { from, to } => {
                let copy = state.replicas[from].read();
                state.replicas[to].join(&copy);
            }
            Step::KeepCopy(at) => {
                if state.old.is_none() {
                    state.old = Some(Record(state.replicas[at].read()));
                }
            }
            Step::RestoreCopy(at) => state.replicas[at].join(&state.old.clone()?.0),
            Step::Promise(at) => state.replicas[at].promised = state.now,
            Step::Verify(at) => {
                let prepared = state.replicas.iter().map(|replica| replica.promised).min()?;
                let replica = &mut state.replicas[at];
                if prepared <= replica.verified || replica.verifying.is_some() {
                    return None;
                }
                match self.verifies {
                    true => replica.verifying = Some((prepared, Vec::new())),
                    false => replica.verified = prepared,
                }
            }
            Step::Compare { replica, other } => {
                let theirs = state.replicas[other].read();
                let all = self.replicas - 1;
                let replica = &mut state.replicas[replica];
                let (period, compared) = replica.verifying.as_mut()?;
                if compared.contains(&other) {
                    return None;
                }
                compared.push(other);
                compared.sort_unstable();
                let done = (compared.len() == all).then_some(*period);
                replica.join(&theirs);
                if let Some(period) = done {
                    (replica.verified, replica.verifying) = (period, None);
                }
            }
            Step::Settle(at) => {
                state.replicas[at].settled = state.replicas.iter().map(|replica| replica.verified).min()?;
            }
            Step::Compact(at) => {
                let (set, watermark) = (state.replicas[at].read(), state.replicas[at].watermark());
                let mut clock = set.clock().clone();
                clock.drop_up_to(PERIODS.watermark(watermark));
                if set.siblings().is_empty() && clock.is_empty() {
                    state.replicas[at].record = Record::default();
                }
            }
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no value is lost", |_, state: &State| {
                let all = state.everything();
                let is_there = |dot: &Dot| all.siblings().iter().any(|sibling| sibling.dot == *dot);
                let mut values = state.writes.iter().filter(|(_, is_value)| *is_value).map(|(dot, _)| dot);
                values.all(|dot| is_there(dot) || state.replaced.contains(dot))
            }),
            Property::always("no deleted value returns", |_, state: &State| {
                let all = state.everything();
                all.siblings().iter().all(|sibling| !state.replaced.contains(&sibling.dot))
            }),
            Property::sometimes("a delete leaves nothing", |_, state: &State| {
                let is_gone = |replica: &Replica| replica.record == Record::default();
                state.writes.len() > 1 && state.replicas.iter().all(is_gone)
            }),
        ]
    }
}

const MODEL: Settling =
    Settling { replicas: 2, writes: 2, last_period: 1, keeps_promises: true, verifies: true };

#[test]
fn no_order_of_steps_loses_a_write_or_brings_a_deleted_value_back() {
    let checker = MODEL.checker().threads(2).spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn without_a_rule_the_model_fails() {
    for model in [Settling { keeps_promises: false, ..MODEL }, Settling { verifies: false, ..MODEL }] {
        let checker = model.checker().threads(2).spawn_bfs().join();
        let failed = ["no value is lost", "no deleted value returns"];
        assert!(failed.iter().any(|property| checker.discovery(property).is_some()));
    }
}
