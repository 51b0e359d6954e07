//! Simulated clusters. Each schedule follows from one seed. It runs the nodes and stores of `esker-cluster`
//! on simulated disks, clocks and networks, and injects faults.
//!
//! ```text
//!   seed ──► plan ──► world: machines (node + store + disk + clock), network, clients, faults ──► history ──► checkers
//! ```
//! `docs/testing.md` describes how to run it, how to replay a seed, and what the checkers check.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod atomic;
mod availability;
mod bad_tables;
mod budget;
mod checkers;
mod clocks;
mod collections;
mod copies;
mod driver;
mod faults;
mod fresh;
mod gone_for_good;
mod hindrances;
mod history;
mod leases;
mod leavers;
mod linearizable;
mod machine;
mod modes;
mod moved_cluster;
mod network;
mod operators;
mod outage;
mod overwrites;
mod plan;
mod random;
mod recovery;
mod requests;
mod rewrites;
mod rollbacks;
mod schedule;
mod seeds;
mod silent_damage;
mod trace;
mod upkeep;
mod workload;
mod world;

use esker_cluster::Protection;
use esker_test_depth::{by_depth, is_thorough};
use history::Violation;
use plan::{Focus, Plan};
use seeds::{EventCounts, Report, from_environment, run_many, run_seed};
use trace::TraceMode;

/// The number of schedules in a thorough run.
const PLAIN: u64 = 200;

/// The most schedules that a test searches for a state. The rarest states come about once in 700 schedules.
const PATIENCE: u64 = 5000;

/// An average over fewer schedules than this says more about their seeds than about the cluster.
const ENOUGH_FOR_AVERAGES: u64 = 20;

/// The number of schedules to run, for a test that runs `thorough` of them at full depth.
fn schedules(thorough: u64) -> u64 {
    from_environment("ESKER_SIM_SCHEDULES").unwrap_or(by_depth(thorough.div_ceil(25).max(2), thorough))
}

fn print(report: &Report) {
    let Report { schedules, event_counts, failing, began } = report;
    let per_minute = *schedules as f64 * 60.0 / began.elapsed().as_secs_f64();
    println!("{schedules} schedules, {per_minute:.0} a minute, {} failing", failing.len());
    println!("{} events, {} faults", event_counts.events, event_counts.faults);
    println!(
        "writes: {} acknowledged, {} rejected, {} unknown; reads: {} answered, {} not",
        event_counts.acknowledged,
        event_counts.rejected,
        event_counts.unknown,
        event_counts.reads,
        event_counts.failed_reads
    );
    println!("everything was deleted {} times", event_counts.clears);
    println!("the number of copies changed {} times", event_counts.resizes);
    println!("machines left the cluster {} times", event_counts.leaves);
    println!("nothing was left of a deleted key in {} replicas", event_counts.removed);
    event_counts.changes.iter().for_each(|(what, count)| println!("{what}: {count}"));
    for (seed, violations) in failing {
        println!("seed {seed}, again with ESKER_SIM_SEED={seed}:");
        for violation in violations.iter().take(5) {
            println!("    {}: {}", violation.checker, violation.what);
        }
    }
}

/// Replays one seed with its trace.
fn replay(plan: Plan) {
    let seed = plan.seed;
    println!("{plan:#?}");
    let ended = schedule::run(plan, TraceMode::Lines);
    ended.trace.lines().iter().for_each(|line| println!("{line}"));
    if let Ok(path) = std::env::var("ESKER_SIM_HISTORY") {
        std::fs::write(path, ended.history.json_lines()).unwrap();
    }
    for violation in &ended.violations {
        println!("{}: {}", violation.checker, violation.what);
    }
    assert!(ended.violations.is_empty(), "seed {seed} violates {} checks", ended.violations.len());
}

#[test]
fn no_checker_is_violated() {
    let Some(report) = all_pass_until(Plan::of, PLAIN, |counts| {
        counts.acknowledged > 0 && counts.reads > 0 && (counts.clears > 0 || !is_thorough())
    }) else {
        return;
    };
    let Report { schedules, event_counts: counts, .. } = report;
    if schedules >= ENOUGH_FOR_AVERAGES {
        assert!(counts.acknowledged > 50 * schedules, "too few writes succeeded");
        assert!(counts.reads > 50 * schedules, "too few reads succeeded");
        assert!(counts.removed > schedules / 4, "hardly anything was deleted for good");
    }
}

#[test]
fn nodes_join_a_cluster_with_data() {
    changes_lose_nothing(Focus::Growth, PLAIN / 2, &["join done"]);
}

#[test]
fn partitions_move_to_further_nodes() {
    changes_lose_nothing(Focus::Moves, PLAIN / 2, &["join done"]);
}

#[test]
fn nodes_leave_a_cluster_with_more_nodes_than_copies() {
    changes_lose_nothing(Focus::Leavers, PLAIN / 16, &["drain done"]);
}

#[test]
fn members_return_at_new_addresses() {
    changes_lose_nothing(Focus::Addresses, 10, &[]);
}

#[test]
fn the_number_of_copies_changes() {
    changes_lose_nothing(Focus::Copies, PLAIN / 10, &["resize done"]);
}

#[test]
fn a_cluster_goes_on_without_machines_that_are_gone_for_good() {
    changes_lose_nothing(Focus::GoneForGood, PLAIN / 16, &["removal done"]);
}

#[test]
fn two_operators_change_the_cluster_at_once() {
    changes_lose_nothing(
        Focus::Operators,
        PLAIN / 16,
        &["join done", "join aborted", "drain done", "drain aborted"],
    );
}

#[test]
fn another_member_leads_if_the_leader_is_away() {
    changes_lose_nothing(Focus::Leaders, PLAIN / 10, &[]);
}

#[test]
fn the_advice_leads_out_of_any_two_or_three_failures() {
    all_pass(recovery::plan, PLAIN / 8, &["an operator accepted a loss", "faults in join, copying"]);
}

#[test]
fn without_force_and_accepted_losses_a_checker_fails() {
    let is_stuck = |seed| {
        let (violations, _) = run_seed(Plan { is_timid: true, ..recovery::plan(seed) });
        violations.iter().any(|violation| violation.checker == recovery::WAY_OUT)
    };
    assert!((1..=PATIENCE).any(is_stuck), "a timid operator always found a way out");
}

fn changes_lose_nothing(focus: Focus, count: u64, endings: &[&str]) {
    all_pass(|seed| Plan::with(seed, focus, None), count, endings);
}

/// Runs `count` schedules. No checker may fail. A thorough run goes on until each of the `endings` has
/// occurred.
fn all_pass(plan: impl Fn(u64) -> Plan + Sync, count: u64, endings: &[&str]) {
    all_pass_until(plan, count, |counts| !is_thorough() || endings.iter().all(|ending| counts.has(ending)));
}

/// Runs `count` schedules, and more until `is_enough`. Returns `None` if it has replayed `ESKER_SIM_SEED`
/// instead.
fn all_pass_until(
    plan: impl Fn(u64) -> Plan + Sync,
    count: u64,
    is_enough: impl Fn(&EventCounts) -> bool,
) -> Option<Report> {
    all_pass_from(1, plan, schedules(count), is_enough)
}

/// Like [`all_pass_until`], from the seed `first` on, and with `count` schedules at any depth.
fn all_pass_from(
    first: u64,
    plan: impl Fn(u64) -> Plan + Sync,
    count: u64,
    is_enough: impl Fn(&EventCounts) -> bool,
) -> Option<Report> {
    if let Some(seed) = from_environment("ESKER_SIM_SEED") {
        replay(plan(seed));
        return None;
    }
    let first = from_environment("ESKER_SIM_FIRST").unwrap_or(first);
    let mut report = run_many(first, count, &plan);
    // One at a time, so that the same seeds run on every machine.
    while report.failing.is_empty() && !is_enough(&report.event_counts) && report.schedules < count + PATIENCE
    {
        let seed = first + report.schedules;
        report.add(seed, run_seed(plan(seed)));
    }
    println!("seeds {first} to {}", first + report.schedules - 1);
    print(&report);
    assert!(report.failing.is_empty(), "seeds {:?} fail", report.failing.keys());
    assert!(is_enough(&report.event_counts), "no schedule reached what this test is about");
    Some(report)
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let run = |seed| schedule::run(Plan::of(seed), TraceMode::Hash);
    for first in [3, 15, 21].into_iter().take(by_depth(1, 3)) {
        let mut runs = (first..first + PATIENCE).map(|seed| (seed, run(seed)));
        let (seed, ended) = runs.find(|(_, ended)| ended.events > 1_000).expect("all schedules are short");
        assert_eq!(run(seed).trace.hash(), ended.trace.hash(), "seed {seed} went another way");
    }
}

/// The checkers that notice lost writes.
const LOSS: &[&str] =
    &["no acknowledged write lost", "quorum reads see acknowledged writes", "monotonic quorum reads"];

/// Checks that these checkers notice when a safety mechanism is off.
fn is_noticed(protection: Protection, focus: Focus, by: &[&str]) {
    is_noticed_from(1, protection, focus, by);
}

/// Like [`is_noticed`], but begins at a later seed. The lack of some mechanisms shows only after hundreds of
/// schedules, so this saves time. If the behaviour of nodes changes, the search only takes longer.
/// `--nocapture` then prints a better seed.
fn is_noticed_from(begin: u64, protection: Protection, focus: Focus, by: &[&str]) {
    is_noticed_in(begin, protection, by, |seed, unprotected| Plan::with(seed, focus, unprotected));
}

fn is_noticed_in(
    begin: u64,
    protection: Protection,
    by: &[&str],
    plan: impl Fn(u64, Option<Protection>) -> Plan + Sync,
) {
    // Runs in small batches, so that little runs after the first violation.
    let piece = by_depth(1, 4);
    let begin = from_environment("ESKER_SIM_FIRST").unwrap_or(begin);
    for first in (begin..begin + PATIENCE).step_by(piece as usize) {
        let report = run_many(first, piece, |seed| plan(seed, Some(protection)));
        let noticed =
            |violations: &[Violation]| violations.iter().any(|violation| by.contains(&violation.checker));
        let Some((seed, violations)) = report.failing.iter().find(|(_, violations)| noticed(violations))
        else {
            continue;
        };
        println!("without {protection:?} a checker is violated in the schedule {seed}:");
        for violation in violations.iter().filter(|violation| by.contains(&violation.checker)).take(3) {
            println!("    {}: {}", violation.checker, violation.what);
        }
        let (sound, _) = run_seed(plan(*seed, None));
        assert!(sound.is_empty(), "seed {seed} fails with {protection:?} too: {sound:?}");
        return;
    }
    panic!("without {protection:?} none of {by:?} was violated in {PATIENCE} schedules");
}

#[test]
fn without_read_repair_before_the_answer_a_checker_fails() {
    is_noticed_from(10, Protection::ReadRepair, Focus::PartialWrites, &["monotonic quorum reads"]);
}

#[test]
fn without_incarnations_a_checker_fails() {
    is_noticed_from(241, Protection::Incarnations, Focus::LostDirectories, LOSS);
}

#[test]
fn without_marks_a_checker_fails() {
    is_noticed_from(841, Protection::Marks, Focus::OlderCopies, LOSS);
}

#[test]
fn without_rebuilds_after_repairs_a_checker_fails() {
    is_noticed_from(950, Protection::Repairs, Focus::Repairs, LOSS);
}

#[test]
fn without_accepting_counters_of_wrong_clocks_a_checker_fails() {
    is_noticed(Protection::WrongClocks, Focus::Clocks, &["a healed cluster comes back"]);
}

#[test]
fn without_waiting_for_the_previous_rebuild_a_checker_fails() {
    is_noticed_from(258, Protection::WholeBeforeNext, Focus::NewDisks, LOSS);
}

#[test]
fn without_recording_new_addresses_a_checker_fails() {
    is_noticed(Protection::Moves, Focus::Addresses, &["a healed cluster comes back"]);
}

#[test]
fn without_local_context_for_plain_puts_a_checker_fails() {
    is_noticed(Protection::LocalContext, Focus::BlindWriters, &["siblings never exceed concurrent writers"]);
}

#[test]
fn without_exceptions_in_contexts_a_checker_fails() {
    is_noticed(
        Protection::SeenContexts,
        Focus::Absence,
        &["a put's context covers only what its client has seen"],
    );
}

#[test]
fn without_healing_of_damaged_records_a_checker_fails() {
    is_noticed_from(6, Protection::Healing, Focus::Disks, &["a healed cluster comes back"]);
}

#[test]
fn without_anti_entropy_a_checker_fails() {
    is_noticed_from(
        8,
        Protection::AntiEntropy,
        Focus::LostDirectories,
        &["replicas become equal without reads"],
    );
}

#[test]
fn without_joining_hints_a_checker_fails() {
    is_noticed(Protection::MergedHints, Focus::Absence, &["no acknowledged write lost"]);
}

#[test]
fn without_verification_of_settled_periods_a_checker_fails() {
    is_noticed_from(585, Protection::Verification, Focus::Deletes, LOSS);
}

#[test]
fn without_watermarks_a_checker_fails() {
    is_noticed(Protection::Watermarks, Focus::Deletes, &["no acknowledged write lost"]);
}

#[test]
fn without_copying_before_a_node_joins_a_checker_fails() {
    is_noticed_from(23, Protection::CopyBeforeJoin, Focus::Growth, LOSS);
}

#[test]
fn without_care_for_gained_partitions_a_checker_fails() {
    is_noticed(Protection::GainedLeaves, Focus::Leavers, LOSS);
}

#[test]
fn without_quorums_of_both_rings_a_checker_fails() {
    is_noticed_from(16, Protection::BothRings, Focus::Copies, LOSS);
}

#[test]
fn without_fencing_a_checker_fails() {
    is_noticed_from(418, Protection::Fencing, Focus::Operators, LOSS);
}

#[test]
fn without_the_oldest_prev_a_checker_fails() {
    is_noticed_from(354, Protection::OldestPrev, Focus::Deletes, &["replicas become equal without reads"]);
}
