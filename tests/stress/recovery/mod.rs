//! Several stores on one small disk get into trouble: they fill it, readers and checkpoints keep their
//! tables, another program takes what is left, and their process dies. Then their own calls must lead out,
//! and compactions must have cost what they gained.

mod disk;
#[cfg(target_os = "linux")]
mod images;
mod schedule;
mod tenant;
mod way_out;

use crate::campaign::Campaign;
use disk::Disk;
use esker::layers::random::Random;
use esker_test_depth::by_depth;
use esker_tests::tally::Tally;
use schedule::Schedule;

pub(crate) type Check<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// Returns a finding unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($text:tt)*) => {
        if !$holds {
            return Err(format!($($text)*).into());
        }
    };
}
pub(crate) use ensure;

#[test]
fn stores_get_out_of_trouble() {
    let campaign = Campaign { test: "stores_get_out_of_trouble", one: simulated };
    if !campaign.run_on_request() {
        let tally = campaign.run(0..by_depth(8, 60), None);
        println!("{tally}");
        assert!(
            ["refused writes", "kills", "disks that others filled"].iter().all(|event| tally.of(event) > 0)
        );
    }
}

fn simulated(seed: u64) -> Result<Tally, String> {
    let mut random = Random::new(seed);
    let mut schedule = Schedule::new(Disk::simulated(&mut random), random);
    let done = schedule.run().and_then(|()| schedule.get_out());
    done.map(|()| Tally::take()).map_err(|error| format!("{error}\n  {}", schedule.story))
}
