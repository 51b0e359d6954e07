//! A run on fresh seeds for a given time. The other tests always run the same seeds, so they miss a new fault
//! that is rare.

use crate::linearizable::CHANGES;
use crate::plan::{FOCUSES, Focus, Plan};
use crate::seeds::{from_environment, run_all};
use crate::{bad_tables, collections, hindrances, leases, linearizable, print, recovery, replay, rollbacks};
use esker::layers::random::Random;
use std::time::{Duration, Instant, SystemTime};

const DEFAULT_SECONDS: u64 = 60;

/// A plan of any kind that the other tests run, with backups and silent damage. The seed decides the kind
/// too.
fn any_plan(seed: u64) -> Plan {
    if bad_tables::is_drawn(seed) {
        return bad_tables::plan(seed);
    }
    let mut random = Random::new(seed);
    let plan = match random.below(16) {
        _ if seed % 10 == 6 => rollbacks::plan(seed),
        2 => return leases::plan(seed),
        3 => hindrances::plan(seed),
        0 | 1 => Plan::of(seed),
        4..8 => Plan::with(seed, random.pick(&CHANGES), None),
        8 => Plan::with(seed, Focus::Leaders, None),
        9 => recovery::plan(seed),
        10..12 => linearizable::plan(seed, &[FOCUSES, &CHANGES].concat(), None),
        12 => linearizable::plan(seed, &CHANGES, None).with_all_faults(),
        13 => linearizable::plan_of_change(seed, None),
        14 => collections::untagged_plan(seed),
        _ => collections::plan(seed, None),
    };
    Plan { has_upkeep: true, ..plan }
}

#[test]
#[ignore = "runs other seeds each time, for ESKER_SIM_SECONDS"]
fn fresh_seeds() {
    if let Some(seed) = from_environment("ESKER_SIM_SEED") {
        return replay(any_plan(seed));
    }
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let first = from_environment("ESKER_SIM_FIRST").unwrap_or(now);
    let time = Duration::from_secs(from_environment("ESKER_SIM_SECONDS").unwrap_or(DEFAULT_SECONDS));
    println!("seeds from {first} on, for {time:?}");
    let began = Instant::now();
    let report = run_all((first..).take_while(|seed| *seed == first || began.elapsed() < time), any_plan);
    print(&report);
    assert!(
        report.failing.is_empty(),
        "seeds {:?} fail. Replay one: ESKER_SIM_SEED=n cargo test -p esker-simulation -- --ignored fresh_seeds",
        report.failing.keys()
    );
}

/// A replica is down when a join looks for other copies of damaged keys, and returns before that search ends.
#[test]
fn a_join_asks_a_replica_that_has_returned_meanwhile() {
    crate::all_pass_from(1_798_737_331_025, any_plan, 1, |_| true);
}

/// After a wrong clock, each of 21 keyspaces needs a recount.
#[test]
fn many_keyspaces_recover_from_a_wrong_clock_in_time() {
    crate::all_pass_from(1_798_740_567_144, any_plan, 1, |_| true);
}

/// Settling follows far behind the time of some nodes.
#[test]
fn recounts_end_while_clocks_differ() {
    crate::all_pass_from(1_798_742_718_179, any_plan, 1, |_| true);
}

/// All other members are forgotten while one gains partitions.
#[test]
fn the_last_member_frees_the_deletes_of_what_it_gained() {
    crate::all_pass_from(1_798_748_864_072, any_plan, 1, |_| true);
}

/// To file all receipts of a collection takes longer than a request may.
#[test]
fn a_collection_with_many_receipts_is_deleted_over_slow_links() {
    crate::all_pass_from(1_798_749_942_239, any_plan, 1, |_| true);
}

/// A node promises a new leader, restarts from a backup, and then stores the last state of the old leader.
#[test]
fn a_node_that_forgot_its_promise_decides_no_keyspace() {
    crate::all_pass_from(1_798_751_690_112, any_plan, 1, |_| true);
}

/// A leader behind slow links is rolled back in place, before its newer state or mark has reached anybody.
#[test]
fn a_rollback_that_nobody_can_see_leaves_one_state() {
    crate::all_pass_from(1_798_750_936_139, any_plan, 1, |_| true);
}

/// A node repeats a generation that had run only briefly, and its heartbeat passes that one's at once.
#[test]
fn a_node_from_a_backup_replaces_its_lost_generation() {
    crate::all_pass_from(1_798_764_793_107, any_plan, 1, |_| true);
}

/// A drained node joins again at its address, and also asks a member that was cut off during the drain.
#[test]
fn a_member_that_missed_a_drain_does_not_revive_the_identity() {
    crate::all_pass_from(1_798_866_169_118, any_plan, 1, |_| true);
}

/// The cluster takes a new node, which moves before it learns of that. An operator then lets it replace a
/// member.
#[test]
fn a_replacement_ends_its_own_earlier_join() {
    crate::all_pass_from(1_798_873_923_479, any_plan, 1, |_| true);
}

/// A wrong clock delays the settling until a damaged table is replaced.
#[test]
fn deletes_are_settled_soon_after_a_table_is_replaced() {
    crate::all_pass_from(1_798_873_925_035, any_plan, 1, |_| true);
}

/// The record of clears is damaged, and the node is first started again when all faults have ended.
#[test]
fn a_node_that_cannot_open_after_the_faults_is_rebuilt() {
    crate::all_pass_from(2_181_564_329, any_plan, 1, |_| true);
}

/// A cut-off leader defines a keyspace, and begins a rebuild. The next leader lacks that keyspace.
#[test]
fn a_rebuild_does_not_wait_for_a_keyspace_that_was_never_decided() {
    crate::all_pass_from(3_381_138_972, any_plan, 1, |_| true);
}

/// A member hands a request to a node that runs on a copy from before the cluster grew.
#[test]
fn an_old_copy_answers_no_request_of_a_member() {
    crate::all_pass_from(1_799_428_756_086, any_plan, 1, |_| true);
}

/// A store finds its damaged table after it has synced records under its watermark.
#[test]
fn a_store_that_finds_damage_late_keeps_its_synced_writes() {
    crate::all_pass_from(1_799_428_756_386, any_plan, 1, |_| true);
}
