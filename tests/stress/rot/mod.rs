//! Bits change in any file at any moment: in blocks that were read before, under open cursors and values that
//! the program holds, and in the middle of compactions and backups. Each read must be right or an error. No
//! damage may get a valid checksum: once the bits are changed back, the store and all its copies must be
//! whole.

#[cfg(target_os = "linux")]
mod device;
mod disk;
#[cfg(target_os = "linux")]
mod kernel;
mod reads;
mod schedule;
mod shape;

use crate::campaign::Campaign;
use esker_test_depth::by_depth;
use esker_tests::tally::Tally;
use schedule::Schedule;

/// A run that never reaches one of these would prove little.
const EVENTS: &[&str] = &[
    "backups that were refused",
    "backups that were restored",
    "checkpoints that were refused",
    "compactions that were refused",
    "flips in logs",
    "flips in tables",
    "reads that were refused",
    "steps of cursors after a flip",
    "value tables",
];

#[test]
fn flipped_bits_give_no_wrong_answer() {
    let campaign = Campaign { test: "flipped_bits_give_no_wrong_answer", one };
    if !campaign.run_on_request() {
        let tally = campaign.run(0..by_depth(40, 200), None);
        println!("{tally}");
        let missing = Vec::from_iter(EVENTS.iter().filter(|event| tally.of(event) == 0));
        assert!(missing.is_empty(), "no case reaches {missing:?}");
    }
}

fn one(seed: u64) -> Result<Tally, String> {
    let mut schedule = Schedule::new(seed);
    match schedule.run() {
        Ok(()) => Ok(Tally::take()),
        Err(error) => Err(format!("{error}\n  {}", schedule.story)),
    }
}
