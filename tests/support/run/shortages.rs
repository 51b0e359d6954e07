//! A while without descriptors, inodes or maps. Calls may fail meanwhile. Afterwards the store must go on,
//! although nobody opens it again.

use super::World;
use super::failures::{RETRY_SECONDS, tolerate};
use super::halt::{Check, ensure, ok};
use crate::op::{Failure, Trouble};
use crate::settings::Workers;
use crate::tally::count;
use esker::testing::Fault;
use std::time::{Duration, Instant};

/// How often background work tries again while the shortage lasts.
const RETRIES: usize = 2;

/// Threads that have not resumed after this time never do.
const PATIENCE: Duration = Duration::from_secs(60);

impl World {
    /// Whether the store has met no failure, apart from shortages that are over.
    pub(super) fn is_sound(&self) -> bool {
        self.env.faults_fired() == self.outlasted_faults && !self.lacked_room
    }

    /// Takes the `result` of an operation on a store that was sound. If its trouble was a shortage, lets that
    /// last, ends it, and checks that the store recovers.
    pub(super) fn outlast(&mut self, failure: Option<Failure>, result: Check) -> Check {
        let Some(Failure { trouble: Trouble::Shortage(_, lack), .. }) = failure else {
            // An earlier shortage is no excuse. Threads may tell of it late.
            let is_strict = self.is_sound() && self.store.workers == Workers::Stepped;
            return if is_strict { result.map_err(|halt| halt.what.into()) } else { result };
        };
        if let Err(halt) = &result {
            ensure!(halt.is_shortage, "a shortage passes for something else: {}", halt.what);
        }
        if self.db.is_none() {
            return result;
        }
        self.env.fail_from(0, lack);
        for _ in 0..RETRIES {
            self.move_clock(RETRY_SECONDS);
            tolerate(self.settle())?;
        }
        self.note_interruptions();
        self.env.clear_faults();
        ok(format_args!("after {lack:?}"), self.resume().map_err(|halt| halt.what))?;
        self.forget_commits_in_doubt();
        let name = match lack {
            Fault::NoDescriptors => "shortages of descriptors",
            Fault::NoInodes => "shortages of inodes",
            _ => "shortages of maps",
        };
        count(name, u64::from(self.env.faults_fired() > self.outlasted_faults));
        self.outlasted_faults = self.env.faults_fired();
        result
    }

    /// Background work must make the store writable, and flush what has piled up. No table may count as
    /// damaged.
    fn resume(&mut self) -> Check {
        let began = Instant::now();
        self.move_clock(RETRY_SECONDS);
        if self.store.workers == Workers::Stepped {
            self.settle()?;
        }
        loop {
            let stats = self.db()?.stats();
            ensure!(stats.unreadable_tables == 0, "an intact table counts as damaged");
            if stats.read_only.is_none() && stats.sealed_bytes == 0 {
                return Ok(());
            }
            ensure!(
                self.store.workers != Workers::Stepped && began.elapsed() < PATIENCE,
                "{} bytes wait for a flush, and the store is read-only for {:?}",
                stats.sealed_bytes,
                stats.read_only
            );
            std::thread::sleep(Duration::from_millis(20));
            // A thread may have met the shortage before its end, and begun its pause only now.
            self.move_clock(1);
        }
    }
}
