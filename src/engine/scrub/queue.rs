//! [`Queue`]: the tables that a pass has yet to read. They are listed once, and not for each step.

use crate::manifest::{FileGuard, FileMeta, KeyspaceId};
use std::sync::{Arc, Weak};

/// A table that was live when it was listed. Unlike its `FileMeta`, this does not keep the file.
#[derive(Debug)]
pub(crate) struct Listed {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) number: u64,
    pub(crate) size: u64,
    /// A table may get a new record, but keeps its guard.
    pub(crate) meta: Weak<FileMeta>,
    pub(crate) guard: Weak<FileGuard>,
}

impl Listed {
    pub(crate) fn new(keyspace: KeyspaceId, meta: &Arc<FileMeta>) -> Listed {
        let guard = Arc::downgrade(&meta.guard);
        Listed { keyspace, number: meta.number, size: meta.size, meta: Arc::downgrade(meta), guard }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The scrubber's count of requests when the tables were listed.
    pub(crate) requests: u64,
    /// The next one is last.
    pub(crate) tables: Vec<Listed>,
}
