//! [`GivingWay`]: lets a flush have the core of a running compaction, if only the program's is left.
//!
//! Otherwise the two would take turns with the program's thread. Each turn is a tick of the scheduler, often
//! 4 ms, however low their priority.

use crate::compaction::Reason;
use crate::keyspaces::KeyspaceState;
use crate::store::Core;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

const NAP: Duration = Duration::from_millis(2);

/// A compaction sleeps for at most this long and half of its time. A busy keyspace may always have a flush.
const PATIENCE: Duration = Duration::from_secs(1);

pub(super) struct GivingWay<'a> {
    core: &'a Core,
    keyspace: &'a KeyspaceState,
    may_sleep: bool,
    began: Instant,
    naps: AtomicU32,
}

impl<'a> GivingWay<'a> {
    pub(super) fn new(core: &'a Core, keyspace: &'a KeyspaceState, reason: Reason) -> GivingWay<'a> {
        let workers = &core.committer.workers;
        // In a pool, the writers of another store may need the thread.
        let may_sleep = workers.keep_one_for_flushes() && !workers.are_shared && reason != Reason::Manual;
        GivingWay { core, keyspace, may_sleep, began: Instant::now(), naps: 0.into() }
    }

    /// Called between the entries of the compaction.
    pub(super) fn sleep_if_crowded(&self) {
        let Core { committer, store, .. } = self.core;
        if self.may_sleep
            && committer.backpressure.sealed_bytes() > 0
            && !store.disk.is_full()
            && !self.keyspace.backlog.debt().needs_compaction()
            && self.slept() < PATIENCE + self.began.elapsed() / 2
            && let Some(_aside) = committer.workers.step_aside()
        {
            std::thread::sleep(NAP);
            self.naps.fetch_add(1, Relaxed);
        }
    }

    pub(super) fn slept(&self) -> Duration {
        NAP * self.naps.load(Relaxed)
    }
}
