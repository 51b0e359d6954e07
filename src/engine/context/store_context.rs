//! [`StoreContext`]: what all parts of an open store share.

use super::health::Health;
use crate::encryption::Keys;
use crate::event::Events;
use crate::fs::Env;
use crate::manifest::VersionSet;
use crate::metrics::Metrics;
use crate::space::Disk;
use crate::wal::{Follower, LogFiles};
use std::path::PathBuf;
use std::sync::Arc;

/// The state that all parts of a store share: its directory, versions, metrics, event listeners and health.
pub(crate) struct StoreContext {
    pub(crate) env: Arc<dyn Env>,
    pub(crate) dir: PathBuf,
    /// The MANIFEST, and the current version of each keyspace, which is the list of its tables.
    pub(crate) versions: Arc<VersionSet>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) events: Events,
    pub(crate) health: Arc<Health>,
    pub(crate) disk: Arc<Disk>,
}

impl StoreContext {
    pub(crate) fn keys(&self) -> &Keys {
        &self.versions.keys
    }

    pub(crate) fn log_files(&self) -> LogFiles<'_> {
        LogFiles { env: &*self.env, dir: &self.dir, keys: self.keys() }
    }

    /// A reader of the log, at the start of `segment`.
    pub(crate) fn follow_log(&self, segment: u64) -> Follower {
        Follower::new(self.env.clone(), &self.dir, self.keys(), segment)
    }
}
