//! A service backs up to one bucket while its machine is restarted, killed, wiped, rolled back and restored.
//! The bucket misbehaves, and the clock jumps. No restore may report plain success while it lacks a write
//! that was waited for, no moment may be pruned early, and shipping must always resume.

mod checks;
mod machine;
mod service;

use crate::campaign::Campaign;
use esker_test_depth::by_depth;
use esker_tests::tally::Tally;
use service::Service;

/// A run that never reaches one of these would prove little.
const EVENTS: &[&str] = &[
    "plain restores",
    "restores with notices",
    "losses refused",
    "rivals refused",
    "bad listings",
    "pruned files",
    "failed waits",
];

#[test]
fn no_restore_falls_short_in_silence() {
    let campaign = Campaign { test: "histories::", one: run };
    if !campaign.run_on_request() {
        let tally = campaign.run(0..by_depth(30, 300), None);
        println!("{tally}");
        assert!(EVENTS.iter().all(|event| tally.of(event) > 0));
    }
}

fn run(seed: u64) -> Result<Tally, String> {
    let mut service = Service::new(seed);
    let outcome = service.run().and_then(|()| service.check_end());
    outcome.map(|()| Tally::take()).map_err(|error| format!("{error}\n  {}", service.story))
}
