//! The stress test of the whole library: random options, operations and failures, compared with a model.
//! `docs/testing.md` has its variables. The cases and the model are in `tests/support`, because the fuzz
//! target `db_operations` runs them too.
//!
//! A case has one writer. `threads`, `writers`, `outcomes`, `transactions` and `serializable` test what
//! several writers do to each other. `recovery` tests whether stores get out of a full disk, and what
//! background work costs. `histories` tests restores after stores were restarted, wiped and restored into one
//! place. `rot` flips bits.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod buckets;
mod campaign;
mod every_call;
mod histories;
mod outcomes;
mod recovery;
mod rot;
mod serializable;
mod surface;
mod tenants;
mod threads;
mod transactions;
mod writers;

use campaign::Campaign;
use esker_test_depth::by_depth;
use esker_tests::op::{Case, Op};

/// A run that never reaches one of these would prove little.
const EVENTS: &[&str] = &[
    "changes from feeds",
    "clipping steps",
    "commits that a crash undid",
    "compactions",
    "crowded disks",
    "failed operations",
    "filled disks",
    "hits of cached pairs",
    "kills",
    "large commits",
    "lost MANIFESTs",
    "power losses during a recovery",
    "refused tables",
    "restores from an archive",
    "retired keys",
    "shortages of descriptors",
    "shortages of inodes",
    "shortages of maps",
    "stores that were encrypted later",
    "trees of five levels or more",
    "unlogged commits",
    "value tables",
    "values that expired, or that hooks, limits or drops took",
    "writes refused as busy",
];

/// Within this many seeds, every method must have been called and every event reached.
const ENOUGH_SEEDS: u64 = 3000;

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text}")))
}

#[test]
fn whole_library() {
    let campaign = Campaign { test: "whole_library", one: |seed| campaign::check(&Case::of_seed(seed)) };
    if campaign.run_on_request() {
        return;
    }
    let mut seeds = by_depth(40, 600);
    let mut tally = campaign.run(0..seeds, None);
    let mut missing = surface::required();
    missing.extend(EVENTS.iter().map(ToString::to_string));
    loop {
        missing.retain(|name| tally.of(name) == 0);
        if missing.is_empty() {
            break;
        }
        assert!(
            seeds < ENOUGH_SEEDS,
            "no case reaches {missing:?}. Call each method by `call!` in tests/support/run, or list it in surface.rs if it changes no store"
        );
        println!("not reached yet: {missing:?}");
        tally.add(&campaign.run(seeds..seeds + 10, None));
        seeds += 10;
    }
    println!("{seeds} seeds\n{tally}");
}

/// The same cases, in which some reads are repeated until they change the store.
#[test]
fn hot_prefixes() {
    let one = |seed| {
        let mut case = Case::of_seed(seed);
        for op in std::mem::take(&mut case.ops) {
            if let Op::Prefix(at, key, _) | Op::Ends(at, key) = &op {
                let hot = Op::HotPrefix(*at, key.clone(), seed);
                case.ops.extend([hot.clone(), Op::Step(2), hot]);
            }
            case.ops.push(op);
        }
        campaign::check(&case)
    };
    let campaign = Campaign { test: "hot_prefixes", one };
    if !campaign.run_on_request() {
        let tally = campaign.run(0..by_depth(10, 40), None);
        assert!(tally.of("bytes of prefix filters") > 0, "{tally}");
    }
}
