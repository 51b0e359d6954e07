//! [`OldVersions`]: the replaced versions of a keyspace that somebody still reads. Their tables stay on the
//! disk.

use crate::manifest::Version;
use crate::sync::std_lock;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

/// A busy store always has readers. Those that end within this time after a change are worth waiting for.
const BRIEF: Duration = Duration::from_millis(250);

const LOOK_EVERY: Duration = Duration::from_millis(1);

/// Each version with the time at which it was replaced, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct OldVersions(Mutex<Vec<(Weak<Version>, Instant)>>);

impl OldVersions {
    pub(super) fn add(&self, version: &Arc<Version>) {
        let mut all = std_lock(&self.0);
        all.retain(|(version, _)| version.strong_count() > 0);
        all.push((Arc::downgrade(version), Instant::now()));
    }

    pub(crate) fn all(&self) -> Vec<Arc<Version>> {
        self.older_than(Duration::ZERO)
    }

    /// Those whose readers are not brief.
    pub(crate) fn lasting(&self) -> Vec<Arc<Version>> {
        self.older_than(BRIEF)
    }

    fn older_than(&self, age: Duration) -> Vec<Arc<Version>> {
        let all = std_lock(&self.0);
        all.iter()
            .filter(|(_, at)| at.elapsed() >= age)
            .filter_map(|(version, _)| version.upgrade())
            .collect()
    }

    /// Waits until each of the present ones has ended, or is known to last.
    pub(crate) fn wait_for_brief(&self) {
        let all = std_lock(&self.0).clone();
        while all.iter().any(|(version, at)| version.strong_count() > 0 && at.elapsed() < BRIEF) {
            std::thread::sleep(LOOK_EVERY);
        }
    }
}
