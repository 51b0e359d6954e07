//! [`Survey`]: tells whether a clear has left a keyspace without values, so that nobody must read its records
//! to learn that.
//!
//! Before a clear, a pass collects the clocks of all records. If the clear covers them, and no value was
//! written since the pass began, nothing is left.

use crate::causality::VectorClock;
use crate::store::failure::Result;
use crate::store::lock::locked;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// The latest pass over the records of a keyspace.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pass: Mutex<Option<Pass>>,
    /// Whether no value was written since the pass began.
    is_current: AtomicBool,
}

#[derive(Debug)]
struct Pass {
    clock: VectorClock,
    /// The storage key at which its next step begins. `None` at the end.
    next: Option<Vec<u8>>,
}

/// What a step of a pass has found: a clock, and where the next step begins.
type Step = (VectorClock, Option<Vec<u8>>);

impl Survey {
    /// Runs the `step` of a pass that begins at the storage key `from`. An empty key begins a new pass.
    pub(crate) fn step(&self, from: &[u8], step: impl FnOnce() -> Result<Step>) -> Result<Step> {
        let mut pass = locked(&self.pass);
        if from.is_empty() {
            *pass = Some(Pass { clock: VectorClock::new(), next: Some(Vec::new()) });
            self.is_current.swap(true, Ordering::AcqRel);
        }
        let (clock, next) = step()?;
        // The steps of an earlier pass may still come.
        if let Some(pass) = pass.as_mut().filter(|pass| pass.next.as_deref() == Some(from)) {
            pass.clock.join(&clock);
            pass.next.clone_from(&next);
        }
        Ok((clock, next))
    }

    /// Notes that a value was written. Call it when the write is visible, and while you hold the stripe of
    /// its key.
    pub(crate) fn note_value(&self) {
        // A pass that begins after this sees the write.
        self.is_current.swap(false, Ordering::AcqRel);
    }

    /// Whether `cleared` is known to cover all values. The caller must hold all stripes.
    pub(crate) fn is_covered_by(&self, cleared: &VectorClock) -> bool {
        let is_covered = |Pass { clock, next }: &Pass| {
            next.is_none() && cleared.covers_all(clock) && cleared.watermark() >= clock.watermark()
        };
        // All writers wait meanwhile, so this does not wait for a step.
        self.pass.try_lock().is_ok_and(|pass| pass.as_ref().is_some_and(is_covered))
            && self.is_current.load(Ordering::Acquire)
    }
}
