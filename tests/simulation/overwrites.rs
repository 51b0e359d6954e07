//! Writes without a context, through coordinators that have missed earlier writes.

use crate::checkers::replaced_writes::REPLACES;
use crate::plan::{FaultKind, Focus, Plan};
use crate::silent_damage::write;
use crate::trace::TraceMode;
use crate::world::World;
use esker_cluster::Protection;
use esker_cluster::causality::ConflictMode;

/// Writers without a context on few keys, while machines are away, lose their disks, or have wrong clocks.
fn plan(seed: u64, unprotected: Option<Protection>) -> Plan {
    let mode = if seed.is_multiple_of(2) { ConflictMode::Causal } else { ConflictMode::LastWriteWins };
    let mut plan = Plan { mode, ..Plan::with(seed, Focus::BlindWriters, unprotected) };
    plan.faults.extend([(FaultKind::Stop, 30), (FaultKind::Wipe, 10), (FaultKind::ClockJump, 30)]);
    plan
}

#[test]
fn overwrites_replace_what_was_acknowledged() {
    crate::all_pass(|seed| plan(seed, None), crate::PLAIN / 4, &[]);
}

#[test]
fn without_reports_a_checker_fails() {
    for mode in [ConflictMode::Causal, ConflictMode::LastWriteWins] {
        let in_mode = |seed, unprotected| Plan { mode, ..plan(seed, unprotected) };
        crate::is_noticed_in(13, Protection::Reports, &[REPLACES], in_mode);
    }
}

#[test]
fn a_coordinator_that_has_missed_nothing_takes_one_round() {
    let mut world = World::new(Plan { mode: ConflictMode::Causal, ..Plan::calm(1, 3) }, TraceMode::Nothing);
    assert!(world.form() && (0..10).any(|_| write(&mut world, 0)));
    assert!((0..20).all(|_| write(&mut world, 0)));
    assert!(world.history.second_rounds.is_empty());
}
