//! A model of settling, for one key on a few replicas. A breadth-first search tries all orders of its steps.
//!
//! A write begins on one replica, and copies bring it to the others in any order. A copy may also arrive very
//! late, like a hint that waited for weeks, or bring back an old state, like a restored backup. Compaction
//! drops what the watermark allows.

use crate::causality::{
    Actor, ConflictMode, Context, Dot, MILLIS_SHIFT, Period, Periods, Sibling, SiblingSet,
};
use std::collections::{HashSet, VecDeque};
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

    fn loses_a_value(&self) -> bool {
        let all = self.everything();
        let is_there = |dot: &Dot| all.siblings().iter().any(|sibling| sibling.dot == *dot);
        let mut values = self.writes.iter().filter(|(_, is_value)| *is_value).map(|(dot, _)| dot);
        !values.all(|dot| is_there(dot) || self.replaced.contains(dot))
    }

    fn has_a_deleted_value(&self) -> bool {
        self.everything().siblings().iter().any(|sibling| self.replaced.contains(&sibling.dot))
    }

    fn has_nothing_left_of_a_delete(&self) -> bool {
        self.writes.len() > 1 && self.replicas.iter().all(|replica| replica.record == Record::default())
    }

    fn write(&mut self, at: usize, is_value: bool, keeps_promises: bool) {
        let replica = &mut self.replicas[at];
        let (mut set, actor) = (replica.read(), Actor(at as u64 + 1));
        let floor = if keeps_promises { replica.promised.max(replica.settled) } else { Period::default() };
        // Simulate clock skew: the clock of replica `at` is `at` periods behind.
        let clock = u64::from(self.now.0.saturating_sub(at as u32)) << MILLIS_SHIFT;
        // The new counter is above this replica's own last counter. It ignores the counters of other
        // replicas.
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

impl Settling {
    /// Visits every state that the steps can reach, the nearest first.
    fn states(self) -> impl Iterator<Item = State> {
        let first = State { replicas: vec![Replica::default(); self.replicas], ..State::default() };
        let (mut seen, mut queue) = (HashSet::from([first.clone()]), VecDeque::from([first]));
        std::iter::from_fn(move || {
            let state = queue.pop_front()?;
            let next = self.steps(&state).into_iter().filter_map(|step| self.next_state(&state, step));
            queue.extend(next.filter(|next| seen.insert(next.clone())));
            Some(state)
        })
    }

    fn steps(&self, state: &State) -> Vec<Step> {
        let mut steps = Vec::new();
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
        steps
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
                if self.verifies {
                    replica.verifying = Some((prepared, Vec::new()))
                } else {
                    replica.verified = prepared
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
}

const MODEL: Settling =
    Settling { replicas: 2, writes: 2, last_period: 1, keeps_promises: true, verifies: true };

#[test]
fn no_order_of_steps_loses_a_write_or_brings_a_deleted_value_back() {
    let states: Vec<State> = MODEL.states().collect();
    println!("{} states", states.len());
    assert_eq!(states.iter().find(|state| state.loses_a_value()), None);
    assert_eq!(states.iter().find(|state| state.has_a_deleted_value()), None);
    assert!(states.iter().any(State::has_nothing_left_of_a_delete));
}

#[test]
fn without_a_rule_the_model_fails() {
    for model in [Settling { keeps_promises: false, ..MODEL }, Settling { verifies: false, ..MODEL }] {
        assert!(model.states().any(|state| state.loses_a_value() || state.has_a_deleted_value()));
    }
}
