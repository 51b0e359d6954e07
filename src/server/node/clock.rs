//! [`Clock`]: the clocks of the process, and the cluster's time as the driver has last seen it.

use super::identity::wall_millis;
use esker_cluster::{Moment, TimeOfDay};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::{Duration, Instant};

/// Tells the time to the driver and to connections.
#[derive(Debug)]
pub(super) struct Clock {
    base: Instant,
    agreed: RwLock<TimeOfDay>,
    /// The connections of a single node take no lock.
    has_others: AtomicBool,
}

impl Clock {
    pub(super) fn start() -> Clock {
        Clock { base: Instant::now(), agreed: RwLock::default(), has_others: AtomicBool::new(false) }
    }

    pub(super) fn read(&self) -> Moment {
        Moment { monotonic: self.base.elapsed(), wall_millis: wall_millis() }
    }

    pub(super) fn follow(&self, agreed: TimeOfDay) {
        if agreed != self.agreed() {
            *self.agreed.write().unwrap_or_else(PoisonError::into_inner) = agreed;
            self.has_others.store(agreed != TimeOfDay::default(), Ordering::Relaxed);
        }
    }

    /// Calls a method of [`TimeOfDay`] for the present moment.
    pub(super) fn ask<T>(&self, question: impl FnOnce(TimeOfDay, Moment) -> T) -> T {
        if self.has_others.load(Ordering::Relaxed) {
            question(self.agreed(), self.read())
        } else {
            // A node that goes by its own clock has no use for the monotonic one.
            question(TimeOfDay::default(), Moment { monotonic: Duration::ZERO, wall_millis: wall_millis() })
        }
    }

    /// Whether the node is about to find out the time.
    pub(super) fn is_sought(&self) -> bool {
        self.has_others.load(Ordering::Relaxed) && self.ask(TimeOfDay::is_sought)
    }

    fn agreed(&self) -> TimeOfDay {
        *self.agreed.read().unwrap_or_else(PoisonError::into_inner)
    }
}
