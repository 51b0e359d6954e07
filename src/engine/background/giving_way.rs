//! [`GivingWay`]: lets a compaction that no writer needs sleep while a flush has the last spare core.
//!
//! Otherwise the two would take turns with the program's thread. Each turn is a tick of the scheduler, often
//! 4 ms, however low their priority.

use crate::compaction::{Pick, Reason};
use crate::store::Core;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

/// One sleep, and all sleeps of a compaction.
const NAP: Duration = Duration::from_millis(2);
const LONGEST: Duration = Duration::from_secs(5);

pub(super) struct GivingWay<'a> {
    core: &'a Core,
    may_sleep: AtomicBool,
    naps: AtomicU32,
}

impl<'a> GivingWay<'a> {
    pub(super) fn new(core: &'a Core, pick: &Pick) -> GivingWay<'a> {
        let is_optional =
            matches!(pick.reason, Reason::Seeks | Reason::SpaceAmplification) && pick.score < 1.0;
        // In a pool, the writers of another store may need the thread.
        let may_sleep = is_optional && !core.committer.workers.are_shared;
        GivingWay { core, may_sleep: may_sleep.into(), naps: 0.into() }
    }

    /// Called between the entries of the compaction.
    pub(super) fn sleep_if_crowded(&self) {
        if !self.may_sleep.load(Relaxed) || !self.core.committer.workers.flush_has_last_core() {
            return;
        }
        let is_needed = self
            .core
            .keyspaces
            .read()
            .iter()
            .map(|keyspace| keyspace.backlog.debt())
            .any(|debt| debt.nearly_slows_writers() || debt.has_much_dead());
        if is_needed || self.slept() >= LONGEST {
            self.may_sleep.store(false, Relaxed);
        } else {
            std::thread::sleep(NAP);
            self.naps.fetch_add(1, Relaxed);
        }
    }

    pub(super) fn slept(&self) -> Duration {
        NAP * self.naps.load(Relaxed)
    }
}
