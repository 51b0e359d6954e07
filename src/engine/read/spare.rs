//! Keeps the buffers of the cursors that a thread has dropped, for its next ones. Otherwise a short range
//! would spend much of its time in the allocator.

use esker_table::Run;
use std::cell::RefCell;

/// The number of batches that a thread keeps, and the largest capacity of one in bytes.
const MAX_BATCHES: usize = 16;
const LARGEST: usize = 16 << 10;

thread_local! {
    static RUNS: RefCell<Vec<Run>> = const { RefCell::new(Vec::new()) };
}

/// An empty batch.
pub(super) fn take_run() -> Run {
    RUNS.try_with(|runs| runs.borrow_mut().pop()).ok().flatten().unwrap_or_default()
}

pub(super) fn give_back(mut run: Run) {
    run.clear();
    // A thread that is ending keeps nothing.
    let _ = RUNS.try_with(|runs| {
        let runs = &mut runs.borrow_mut();
        if runs.len() < MAX_BATCHES && run.capacity() <= LARGEST {
            runs.push(run);
        }
    });
}
