//! Tests of lists, hashes, sets, sorted sets and streams in a linearizable keyspace, with all faults and
//! changes of the ring.
//!
//! | file | purpose |
//! |---|---|
//! | `clients` | sends commands to the servers of machines, and records the replies |
//! | `server` | the real commands, rounds and pages, on a simulated node |
//! | `runtime` | runs the tasks of a server one at a time, in simulated time |
//! | `model`, `order` | what each command must reply; searches for an order in which all do |

mod clients;
mod model;
mod order;
mod runtime;
mod server;

pub(crate) use clients::CollectionClients;
pub(crate) use order::Transcript;
pub(crate) use server::Flaw;

use crate::atomic::LINEARIZABLE;
use crate::linearizable::{CHANGES, plan as plan_of_keys};
use crate::plan::{FOCUSES, Focus, Plan};
use crate::seeds::run_seed;
use crate::trace::TraceMode;
use crate::{all_pass, all_pass_from, schedule};
use std::time::Duration;

/// A plan with few requests beside the commands. It is short, because a command takes several requests.
pub(crate) fn plan(seed: u64, flaw: Option<Flaw>) -> Plan {
    plan_among(seed, &[FOCUSES, &CHANGES].concat(), flaw)
}

fn plan_among(seed: u64, focuses: &[Focus], flaw: Option<Flaw>) -> Plan {
    let plan = plan_of_keys(seed, focuses, None).with_all_faults();
    let (run_for, fault_every) = (plan.run_for / 3, plan.fault_every / 3);
    let thinking = Duration::from_millis(10) + plan.thinking / 2;
    Plan { has_collections: true, flaw, hot_keys: 1, cold_keys: 0, run_for, fault_every, thinking, ..plan }
}

#[test]
fn collections_and_streams_are_linearizable() {
    let events = [
        "attempts lost",
        "rounds shared",
        "pages fetched",
        "pages with patches",
        "pages collected",
        "receipts read",
        "receipts voided",
    ];
    all_pass(|seed| plan(seed, None), 20, &events);
}

#[test]
fn wrong_clocks_lose_no_page_and_keep_no_garbage() {
    let plan =
        |seed: u64| Plan { is_untagged: seed.is_multiple_of(3), ..plan_among(seed, &[Focus::Clocks], None) };
    all_pass(plan, 6, &["pages collected"]);
}

pub(crate) fn untagged_plan(seed: u64) -> Plan {
    Plan { is_untagged: true, ..plan(seed, None) }
}

#[test]
fn a_collection_that_carries_its_receipts_is_linearizable() {
    all_pass(untagged_plan, 20, &["attempts lost", "headers doomed", "receipts read"]);
}

/// Few schedules have a reader whose page a writer has removed. The search begins where it is short.
#[test]
fn a_reader_that_misses_a_page_stays_linearizable() {
    for first in [470, 522] {
        all_pass_from(first, |seed| plan(seed, None), 1, |counts| counts.has("pages not found"));
    }
}

/// Four of five members move within seconds, after most have promised a claim that failed.
#[test]
fn members_that_have_moved_end_a_failed_election() {
    all_pass_from(211, |seed| plan(seed, None), 1, |_| true);
}

#[test]
fn the_same_seed_gives_the_same_commands_and_pages() {
    let hash = || schedule::run(plan(14, None), TraceMode::Hash).trace.hash();
    assert_eq!(hash(), hash());
}

/// Searches for a schedule, from the seed `first` on, that fails only because of the flaw.
fn is_noticed(first: u64, flaw: Flaw) {
    let noticed = (first..first + crate::PATIENCE).find_map(|seed| {
        let (violations, _) = run_seed(plan(seed, Some(flaw)));
        Some((seed, violations.into_iter().find(|violation| violation.checker == LINEARIZABLE)?))
    });
    let (seed, violation) = noticed.expect("no schedule shows the flaw");
    println!("with {flaw:?} the schedule {seed} fails: {}", violation.what);
    let (sound, _) = run_seed(plan(seed, None));
    assert!(sound.is_empty(), "seed {seed} fails without the flaw too: {sound:?}");
}

#[test]
fn without_the_condition_on_a_header_the_checker_fails() {
    is_noticed(2, Flaw::NoConditions);
}

#[test]
fn without_the_fence_of_the_collector_the_checker_fails() {
    is_noticed(28, Flaw::NoFence);
}

#[test]
fn without_a_look_at_the_receipt_the_checker_fails() {
    is_noticed(53, Flaw::UnreadReceipts);
}

#[test]
fn without_a_look_at_the_claim_the_checker_fails() {
    is_noticed(502, Flaw::UnreadClaims);
}
