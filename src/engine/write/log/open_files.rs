//! [`OpenFiles`]: the closed segments whose files may still be open.
//!
//! A thread that trims, syncs or prepares a segment holds it without a lock, so the segment may be removed
//! meanwhile. The disk gets its space back only when that thread is done.

use crate::sync::std_lock;
use crate::wal::Segment;
use std::sync::{Mutex, Weak};
use std::time::{Duration, Instant};

/// Each holder lets go after a system call or two. If one of those hangs, a refusal is better than a writer
/// that hangs too.
const PATIENCE: Duration = Duration::from_secs(10);

const LOOK_EVERY: Duration = Duration::from_millis(1);

/// The number of each such segment, with [what ends when its file is closed](Segment::watch_file).
#[derive(Debug, Default)]
pub(crate) struct OpenFiles(Mutex<Vec<(u64, Weak<()>)>>);

impl OpenFiles {
    pub(crate) fn add(&self, segment: &Segment) {
        std_lock(&self.0).push((segment.number(), segment.watch_file()));
    }

    /// Forgets the files that are closed by now.
    pub(crate) fn forget_closed(&self) {
        std_lock(&self.0).retain(|(_, file)| file.strong_count() > 0);
    }

    /// If segments before `oldest` may have outlived their removal, waits until their files are closed, and
    /// then calls `freed`. Other threads find those segments here until that has returned.
    pub(crate) fn wait_for_those_before(&self, oldest: u64, freed: impl FnOnce()) {
        let mut files = std_lock(&self.0).clone();
        files.retain(|(number, _)| *number < oldest);
        if files.is_empty() {
            return;
        }
        let began = Instant::now();
        while files.iter().any(|(_, file)| file.strong_count() > 0) && began.elapsed() < PATIENCE {
            std::thread::sleep(LOOK_EVERY);
        }
        freed();
        std_lock(&self.0).retain(|(number, _)| *number >= oldest);
    }
}
