//! The same on a real file system, which `.ci/deep disks` mounts at `ESKER_DISK`. A child process runs the
//! steps until it is killed.

use super::disk::Disk;
use super::schedule::Schedule;
use super::{Check, ensure};
use crate::number;
use esker::env::{Env, LocalEnv};
use esker::layers::random::Random;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

const TEST: &str = "recovery::images::on_a_real_disk";

/// What a child prints once a put was refused.
const FULL: &str = "the disk has been full";

const KILLS: u64 = 2;
const LONGEST_LIFE_MILLIS: u64 = 2000;

#[test]
#[ignore = "fills the file system at ESKER_DISK"]
fn on_a_real_disk() {
    let root = PathBuf::from(std::env::var_os("ESKER_DISK").expect("ESKER_DISK names an empty file system"));
    let bytes = number("ESKER_DISK_BYTES").unwrap_or_else(|| LocalEnv.free_space(&root).unwrap());
    assert!(bytes < 4 << 30, "{} is no small disk", root.display());
    let disk =
        Disk { simulated: None, root, bytes, is_roomy: false, description: format!("{} MiB", bytes >> 20) };
    let mut schedule = Schedule::new(disk, Random::new(number("ESKER_SEED").unwrap_or(0)));
    let done = match number("ESKER_CHILD") {
        Some(seed) => schedule.run_until_killed(seed),
        None => schedule.kill_children().and_then(|()| schedule.get_out()),
    };
    done.unwrap_or_else(|error| panic!("{error}\n{}", schedule.story));
}

impl Schedule {
    /// The model has died with the last process.
    fn take_over(&mut self) -> Check {
        self.open_all()?;
        for tenant in &mut self.tenants {
            tenant.rows = tenant.scan()?;
        }
        Ok(())
    }

    fn run_until_killed(&mut self, seed: u64) -> Check {
        self.random = Random::new(seed);
        self.take_over()?;
        while !self.tenants.iter().any(|tenant| tenant.db().stats().is_disk_full) {
            let who = self.random.index(self.tenants.len());
            self.load(who)?;
        }
        println!("{FULL}");
        loop {
            self.step()?;
        }
    }

    fn kill_children(&mut self) -> Check {
        for _ in 0..KILLS {
            let mut child = Command::new(std::env::current_exe()?)
                .args([TEST, "--exact", "--ignored", "--nocapture"])
                .env("ESKER_CHILD", self.random.next_u64().to_string())
                .env("ESKER_DISK_BYTES", self.disk.bytes.to_string())
                .stdout(Stdio::piped())
                .spawn()?;
            let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
            let was_full = lines.any(|line| line.contains(FULL));
            std::thread::sleep(Duration::from_millis(self.random.below(LONGEST_LIFE_MILLIS)));
            let ended = child.try_wait()?;
            child.kill().and_then(|()| child.wait())?;
            ensure!(was_full && ended.is_none(), "the child has ended by itself: {ended:?}");
            if self.random.one_in(3) {
                self.fill_disk(0)?;
            }
        }
        // What the children have deleted may still be compacted.
        self.asked_bytes = super::schedule::SLICED * self.disk.bytes;
        self.take_over()
    }
}
