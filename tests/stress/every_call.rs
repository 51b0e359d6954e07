//! Makes each file system call of a short case fail in turn, in each way. Background work is stepped, so a
//! call has the same number in every run.

use crate::campaign::{Campaign, check};
use esker::layers::random::Random;
use esker::testing::{CrashMode, Fault};
use esker_test_depth::by_depth;
use esker_tests::op::{Case, Failure, Op, Reopen, Trouble};
use esker_tests::tally::Tally;

/// The bytes of a case of about twenty operations.
const CASE_BYTES: usize = 500;

/// Of an operation with more calls than this, a sample fails.
const MAX_CALLS: usize = 100;

#[test]
fn every_call_fails() {
    let campaign = Campaign { test: "every_call_fails", one: sweep };
    if !campaign.run_on_request() {
        let tally = campaign.run(0..by_depth(2, 3), None);
        println!("{tally}");
        assert!(tally.of("failed operations") > 0);
    }
}

fn sweep(seed: u64) -> Result<Tally, String> {
    let (mut random, mut total) = (Random::new(seed), Tally::default());
    let mut case = Case::decode(&random.bytes(CASE_BYTES));
    for op in &mut case.ops {
        if let Op::Failing(_, plain) = op {
            *op = Op::clone(plain);
        }
    }
    case.ops.extend([Op::Flush(None), Op::Step(4), Op::Reopen(Reopen::Close, case.store, None)]);
    // A seed that is asked for runs whole, so that it repeats the failure of any run.
    let one_in = if crate::number("ESKER_SEED").is_some() { 1 } else { by_depth(67, 3) };
    for at in 0..case.ops.len() {
        let harmless =
            Failure { trouble: Trouble::At(u32::MAX.into(), Fault::Io), then: Reopen::Kill, again: None };
        let calls = check(&failing(&case, at, harmless))?.of("file system calls under a threat");
        let chosen = (0..calls).step_by(1 + calls as usize / MAX_CALLS);
        for failure in chosen.flat_map(failures).filter(|_| random.index(one_in) == 0) {
            total.add(&check(&failing(&case, at, failure))?);
        }
    }
    Ok(total)
}

/// The case up to an operation that fails, and one more power loss.
fn failing(case: &Case, at: usize, failure: Failure) -> Case {
    let end = [
        Op::Failing(failure, Box::new(case.ops[at].clone())),
        Op::Reopen(Reopen::PowerLoss(CrashMode::LoseAll), case.store, None),
    ];
    Case { ops: [&case.ops[..at], &end].concat(), ..*case }
}

fn failures(call: u64) -> Vec<Failure> {
    let mut random = Random::new(call);
    let modes = [CrashMode::LoseAll, CrashMode::KeepAll, CrashMode::Subset(call), CrashMode::TornLast(call)];
    let ends = [&modes.map(Reopen::PowerLoss)[..], &[Reopen::Kill]].concat();
    let stops = ends.iter().map(|&then| (Trouble::At(call, Fault::Stop), then));
    let errors = [
        Trouble::At(call, Fault::Io),
        Trouble::At(call, Fault::NoSpace),
        Trouble::From(call, Fault::FailedSync),
        Trouble::From(call, Fault::NoSpace),
        Trouble::Shortage(call, Fault::NoDescriptors),
        Trouble::Shortage(call, Fault::NoInodes),
        Trouble::Shortage(call, Fault::NoMaps),
    ];
    let errors =
        errors.map(|trouble| (trouble, [Reopen::Drop, ends[random.index(ends.len())]][random.index(2)]));
    stops
        .chain(errors)
        .map(|(trouble, then)| Failure {
            trouble,
            then,
            again: Some((random.index(64) as u64, modes[random.index(modes.len())])),
        })
        .collect()
}
