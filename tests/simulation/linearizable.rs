//! Tests of linearizable keyspaces, with all kinds of faults and changes of the ring.

use crate::atomic::LINEARIZABLE;
use crate::plan::{FOCUSES, Focus, NetworkPlan, Plan};
use crate::{ENOUGH_FOR_AVERAGES, all_pass_until, is_noticed_in};
use esker_cluster::Protection;
use esker_cluster::causality::ConflictMode;
use esker_test_depth::by_depth;

pub(crate) const CHANGES: [Focus; 6] =
    [Focus::Growth, Focus::Moves, Focus::Leavers, Focus::Copies, Focus::GoneForGood, Focus::Operators];

pub(crate) fn plan(seed: u64, focuses: &[Focus], unprotected: Option<Protection>) -> Plan {
    let plan = Plan::with(seed, focuses[seed as usize % focuses.len()], unprotected);
    Plan { mode: ConflictMode::Linearizable, chainers: 0, ..plan }
}

/// A plan in which the keyspace becomes linearizable while clients use it.
pub(crate) fn plan_of_change(seed: u64, unprotected: Option<Protection>) -> Plan {
    let focuses = [Focus::PartialWrites, Focus::Absence, Focus::Clocks, Focus::Moves, Focus::Everything];
    let first_mode = [ConflictMode::Causal, ConflictMode::LastWriteWins][seed as usize % 2];
    let plan = plan(seed, &focuses, unprotected);
    // The pause ends only after a time without faults and lost messages.
    let network = NetworkPlan { lost: plan.network.lost / 20, damaged: 0, ..plan.network };
    Plan { first_mode: Some(first_mode), network, fault_every: plan.fault_every * 4, ..plan }
}

#[test]
fn histories_are_linearizable() {
    let focuses = [FOCUSES, &CHANGES].concat();
    are_accepted(2 * focuses.len() as u64, |seed| plan(seed, &focuses, None));
}

#[test]
fn histories_are_linearizable_while_the_ring_changes_with_all_faults() {
    are_accepted(CHANGES.len() as u64, |seed| plan(seed, &CHANGES, None).with_all_faults());
}

#[test]
fn a_keyspace_becomes_linearizable_while_it_is_used() {
    are_accepted(20, |seed| plan_of_change(seed, None));
}

fn are_accepted(count: u64, plan: impl Fn(u64) -> Plan + Sync) {
    let Some(report) = all_pass_until(plan, count, |counts| counts.acknowledged > by_depth(0, 30 * count))
    else {
        return;
    };
    if report.schedules >= ENOUGH_FOR_AVERAGES {
        assert!(report.event_counts.acknowledged > 30 * report.schedules, "too few writes succeeded");
    }
}

fn is_noticed(begin: u64, protection: Protection, focuses: &[Focus]) {
    is_noticed_in(begin, protection, &[LINEARIZABLE], |seed, unprotected| plan(seed, focuses, unprotected));
}

#[test]
fn without_durable_votes_the_checker_fails() {
    is_noticed(36, Protection::DurableVotes, &[Focus::Crashes]);
}

#[test]
fn without_promises_the_checker_fails() {
    is_noticed(475, Protection::Promises, &[Focus::PartialWrites]);
}

#[test]
fn with_votes_on_an_old_epoch_the_checker_fails() {
    is_noticed(202, Protection::VoteEpochs, &[Focus::Operators]);
}

#[test]
fn without_a_pause_before_the_new_mode_the_checker_fails() {
    is_noticed_in(42, Protection::ModePauses, &[LINEARIZABLE], plan_of_change);
}
