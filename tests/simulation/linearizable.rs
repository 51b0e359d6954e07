//! Tests of linearizable keyspaces, with all kinds of faults and changes of the ring.

use crate::atomic::LINEARIZABLE;
use crate::plan::{FOCUSES, Focus, Plan};
use crate::seeds::{from_environment, run_many};
use crate::{is_noticed_in, print, replay};
use esker_cluster::Protection;
use esker_cluster::causality::ConflictMode;

const CHANGES: [Focus; 5] = [Focus::Growth, Focus::Moves, Focus::Leavers, Focus::Copies, Focus::GoneForGood];

fn plan(seed: u64, focuses: &[Focus], unprotected: Option<Protection>) -> Plan {
    let plan = Plan::with(seed, focuses[seed as usize % focuses.len()], unprotected);
    Plan { mode: ConflictMode::Linearizable, chainers: 0, ..plan }
}

#[test]
fn histories_are_linearizable() {
    let focuses = [FOCUSES, &CHANGES].concat();
    if let Some(seed) = from_environment("ESKER_SIM_SEED") {
        return replay(plan(seed, &focuses, None));
    }
    let count = from_environment("ESKER_SIM_SCHEDULES").unwrap_or(2 * focuses.len() as u64);
    let first = from_environment("ESKER_SIM_FIRST").unwrap_or(1);
    let report = run_many(first, count, |seed| plan(seed, &focuses, None));
    print(&report);
    assert!(report.failing.is_empty(), "seeds {:?} fail", report.failing.keys());
    assert!(report.event_counts.acknowledged > 30 * count, "too few writes succeeded");
}

fn is_noticed(begin: u64, protection: Protection, focuses: &[Focus]) {
    is_noticed_in(begin, protection, &[LINEARIZABLE], |seed, unprotected| plan(seed, focuses, unprotected));
}

#[test]
fn without_durable_votes_the_checker_fails() {
    is_noticed(1, Protection::DurableVotes, &[Focus::Crashes]);
}

#[test]
fn without_promises_the_checker_fails() {
    is_noticed(1, Protection::Promises, &[Focus::PartialWrites]);
}
